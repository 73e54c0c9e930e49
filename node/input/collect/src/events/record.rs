//! Turns an event into a record. It must not depend on the node or on the time of reading, so that a repeat counts once.

use std::sync::Arc;

use logmesh_base::time::Timestamp;
use serde_json::Value;

use crate::collected::{Record, labels_of};
use crate::containers::parse_time;
use crate::pods::{Pod, text};
use crate::settings::Settings;
use crate::tenants::is_namespace;

/// An object of the kind `Event` in the core group.
pub(super) struct Event<'a>(pub(super) &'a Value);

impl<'a> Event<'a> {
    /// Returns the reference to the object that the event is about.
    pub(super) fn object(&self) -> &'a Value {
        &self.0["involvedObject"]
    }

    /// Returns the namespace, which is empty for objects without one. Kubernetes keeps their events in `default`.
    pub(super) fn namespace(&self) -> &'a str {
        let namespace = text(&self.0["metadata"]["namespace"]);
        let is_global = namespace == "default" && text(&self.object()["namespace"]).is_empty();
        if is_namespace(namespace) && !is_global { namespace } else { "" }
    }

    /// Returns the record. `pod` has the labels of the object.
    pub(super) fn record(&self, settings: &Settings, pod: Option<Arc<Pod>>) -> Record {
        let (event, object) = (self.0, self.object());
        let (kind, name, reason) = (text(&object["kind"]), text(&object["name"]), text(&event["reason"]));
        let container = text(&object["fieldPath"]).split(['{', '}']).nth(1).unwrap_or_default();
        let own = labels_of([
            ("job", EVENTS_JOB),
            ("namespace", self.namespace()),
            ("kind", kind),
            ("pod", if kind == "Pod" { name } else { "" }),
            ("container", container),
            ("host", if kind == "Node" { name } else { text(&event["source"]["host"]) }),
        ]);
        let of_object = pod.into_iter().flat_map(|pod| pod.container(container).labels);
        let labels = of_object.chain(settings.labels.clone()).chain(own).collect();
        let level = if event["type"] == "Warning" { "warn" } else { "info" };
        let reporter = event["source"]["component"].as_str().unwrap_or(text(&event["reportingComponent"]));
        let metadata = labels_of([("level", level), ("reason", reason), ("object", name), ("reporter", reporter)]);
        let count = event["series"]["count"].as_u64().or(event["count"].as_u64()).unwrap_or(1);
        let times = if count > 1 { format!(" ({count} times)") } else { String::new() };
        let line = format!("{kind} {name}: {reason}: {}{times}", text(&event["message"]).trim_end());
        Record { labels: Arc::new(labels), time: self.time(count), metadata, line, is_cut: false }
    }

    /// Returns the time of the last occurrence. Most events have whole seconds, so this fills the missing digits, which
    /// then tell the updates of all events apart.
    fn time(&self, count: u64) -> Timestamp {
        let stated = TIMES.iter().find_map(|pointer| parse_time(self.0.pointer(pointer)?.as_str()?));
        let (nanos, name) = (stated.unwrap_or_default().as_nanos(), text(&self.0["metadata"]["name"]));
        // Go's client ends a name with the nanoseconds of the first occurrence, which order the events of a second.
        let suffix = name.rsplit('.').next().and_then(|suffix| i64::from_str_radix(suffix, 16).ok());
        let first = suffix.filter(|first| first / SECOND_NANOS == nanos / SECOND_NANOS).map(i64::unsigned_abs);
        let hash = blake3::hash(format!("{name} {}", self.0["metadata"]["uid"]).as_bytes());
        let filler = first.unwrap_or(u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("it has 32 bytes")));
        let unit = if nanos % SECOND_NANOS == 0 { SECOND_NANOS } else { 1000 };
        Timestamp::from_nanos(nanos.saturating_add((filler.wrapping_add(count) % unit.unsigned_abs()) as i64))
    }
}

/// The label `job` of events, and the name of their source in the status.
pub const EVENTS_JOB: &str = "kubernetes-events";
/// The fields that can have the time of the last occurrence, in order of preference.
const TIMES: [&str; 5] =
    ["/series/lastObservedTime", "/lastTimestamp", "/eventTime", "/firstTimestamp", "/metadata/creationTimestamp"];
const SECOND_NANOS: i64 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_time_is_that_of_the_last_occurrence() {
        let (early, second) = ("2027-01-15T07:00:00Z", 1_800_000_000 * SECOND_NANOS);
        let named = json!({ "name": format!("web.{:x}", second + 700) });
        let series = json!({ "count": 4, "lastObservedTime": "2027-01-15T08:00:00.000002Z" });
        for (event, nanos) in [
            (json!({ "metadata": named, "lastTimestamp": "2027-01-15T08:00:00Z", "count": 2 }), 702..703),
            (json!({ "firstTimestamp": early, "lastTimestamp": "2027-01-15T08:00:00Z" }), 0..SECOND_NANOS),
            (json!({ "lastTimestamp": null, "eventTime": early, "series": series }), 2000..3000),
            (json!({ "metadata": { "creationTimestamp": "2027-01-15T08:00:00Z" } }), 0..SECOND_NANOS),
        ] {
            let time = Event(&event).record(&Settings::default(), None).time;
            assert!(nanos.contains(&(time.as_nanos() - second)), "{event}: {time}");
        }
    }
}
