//! Converts OTLP's fields to labels, metadata and a line.

use std::borrow::Cow;

use logmesh_base::record::Labels;
use logmesh_base::time::Timestamp;

use super::model::{Attributes, LogRecord, Scope};
use super::value::Value;
use crate::accepted::Accepted;
use crate::body::BodyError;
use crate::collector::{RecordCollector, RecordError, Restamp, StreamAt};
use crate::labels::{SERVICE_NAME, UNKNOWN_SERVICE, with_service_name};
use crate::limits::Limits;
use crate::metadata::{Metadata, sanitised};
use crate::moved;
use crate::order::Order;

/// Converts the records of one request.
pub(super) struct Mapping<'a> {
    collector: RecordCollector<'a>,
    /// The timestamp for the next record that has none.
    now: i64,
    order: Order,
    metadata: Metadata,
    text_bytes_max: usize,
    /// Total size of the shared metadata that scopes and records have copied. Rejected records copy it, too.
    copied_bytes: usize,
}

/// The stream and metadata that all records of a resource, or of a scope within it, share.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    stream: StreamAt,
    shared: Metadata,
    resource_entries: usize,
}

impl<'a> Mapping<'a> {
    pub(super) fn new(limits: &'a Limits, now: Timestamp) -> Self {
        Self {
            collector: RecordCollector::new(limits, now).restamping(Restamp::NearFuture),
            now: now.as_nanos(),
            order: Order::default(),
            metadata: Metadata::new(limits),
            text_bytes_max: match limits.keeps_whole {
                true => WHOLE_TEXT_BYTES_MAX,
                false => limits.line_bytes_max.max(limits.metadata_bytes_max),
            },
            copied_bytes: 0,
        }
    }

    /// Converts the attributes of a resource. `spelling` is the text of the resource in the body, which identifies the
    /// stream. Attributes that do not fit into the labels become metadata.
    pub(super) fn resource(
        &mut self,
        spelling: &'a [u8],
        attributes: &Attributes<'_>,
        error: Option<RecordError>,
    ) -> Origin {
        let mut shared = Metadata::new(self.collector.limits());
        let (labels, mut moved) = (labels_of(attributes, self.collector.limits()), Vec::new());
        for (key, value) in attributes {
            let name = sanitised(key);
            if is_label(key) && labels.value(&name) == Some(&*value.to_text(self.text_bytes_max)) {
                continue;
            }
            if is_label(key) && labels.value(&name).is_none() && !value.to_text(self.text_bytes_max).is_empty() {
                moved.push(name);
            }
            value.put_metadata(key, &mut shared, self.text_bytes_max);
        }
        let labels = if moved.is_empty() { labels } else { moved::mark(&labels, moved.iter().map(String::as_str)) };
        error.into_iter().for_each(|error| shared.note_excess(error));
        let shared = shared.fitted();
        Origin { stream: self.collector.stream(spelling, || Ok(labels)), resource_entries: shared.len(), shared }
    }

    /// Adds the fields of a scope to those of its `resource`.
    pub(super) fn scope(&mut self, resource: &Origin, scope: &Scope<'_>, error: Option<RecordError>) -> Origin {
        if self.count_copy(resource).is_err() {
            // The next record fails the request.
            return Origin { shared: Metadata::new(self.collector.limits()), ..*resource };
        }
        let (mut shared, mut own) = (resource.shared.clone(), Metadata::new(self.collector.limits()));
        for (name, value) in [("scope_name", &scope.name), ("scope_version", &scope.version)] {
            if !value.is_empty() {
                own.put_own(name, value);
            }
        }
        for (key, value) in &scope.attributes {
            value.put_metadata(key, &mut own, self.text_bytes_max);
        }
        error.into_iter().for_each(|error| own.note_excess(error));
        shared.put_shared(&own.fitted(), |_| "scope_");
        Origin { shared: shared.fitted(), ..*resource }
    }

    /// Converts a record of the scope `origin`. `error` says that values were skipped.
    pub(super) fn record(
        &mut self,
        origin: &Origin,
        record: &LogRecord<'_>,
        error: Option<RecordError>,
    ) -> Result<(), BodyError> {
        self.count_copy(origin)?;
        self.gather(origin, record);
        error.into_iter().for_each(|error| self.metadata.note_excess(error));
        let timestamp = [record.time_unix_nano, record.observed_time_unix_nano].into_iter().find(|time| *time != 0);
        let line = match &record.body {
            Value::Text(text) => Cow::Borrowed(&**text),
            other => other.to_text(self.text_bytes_max),
        };
        let timestamp = match timestamp {
            Some(time) => self
                .order
                .refine((origin.stream, self.metadata.bytes(), &line), i64::try_from(time).unwrap_or(i64::MAX)),
            None => {
                let next = self.now.saturating_add(1);
                std::mem::replace(&mut self.now, next)
            }
        };
        self.collector.push(origin.stream, timestamp, &self.metadata, &line)
    }

    fn count_copy(&mut self, origin: &Origin) -> Result<(), BodyError> {
        self.copied_bytes = self.copied_bytes.saturating_add(origin.shared.bytes().len());
        self.collector.limits().check_chunks(self.copied_bytes)
    }

    /// Collects the metadata of a record: its own fields, its attributes, and the shared entries of its `origin`. If a
    /// name already exists, the shared entry gets the prefix `resource_` or `scope_`.
    fn gather(&mut self, origin: &Origin, record: &LogRecord<'_>) {
        let metadata = &mut self.metadata;
        metadata.clear();
        for (name, number) in [
            ("observed_timestamp", record.observed_time_unix_nano),
            ("severity_number", u64::from(record.severity_number)),
            ("flags", u64::from(record.flags)),
            ("dropped_attributes_count", u64::from(record.dropped_attributes_count)),
        ] {
            if number != 0 {
                metadata.put_own(name, itoa::Buffer::new().format(number));
            }
        }
        for (name, text) in [
            ("severity_text", &record.severity_text),
            ("trace_id", &record.trace_id),
            ("span_id", &record.span_id),
            ("event_name", &record.event_name),
        ] {
            if !text.is_empty() {
                metadata.put_own(name, text);
            }
        }
        for (key, value) in &record.attributes {
            value.put_metadata(key, metadata, self.text_bytes_max);
        }
        metadata.put_shared(&origin.shared, |at| if at < origin.resource_entries { "resource_" } else { "scope_" });
    }

    pub(super) fn finish(self) -> Accepted {
        self.collector.finish()
    }
}

/// Returns the labels for a resource. If no attribute becomes a label, `service_name` is added, because a stream needs
/// at least one label.
fn labels_of(attributes: &Attributes<'_>, limits: &Limits) -> Labels {
    let mut pairs: Vec<(String, String)> = Vec::new();
    for wanted in LABEL_ATTRIBUTES {
        let Some((_, value)) = attributes.iter().find(|(key, _)| key == wanted) else { continue };
        let (name, value) = (sanitised(wanted), value.to_text(limits.label_value_bytes_max));
        if value.is_empty() || value.len() > limits.label_value_bytes_max || name.len() > limits.label_name_bytes_max {
            continue;
        }
        // Leave space for `service_name`, which is added below if it is missing. If present, it is the first label.
        let kept = usize::from(name != SERVICE_NAME && pairs.first().is_none_or(|(first, _)| first != SERVICE_NAME));
        if pairs.len() + kept < limits.label_names_max {
            pairs.push((name, value.into_owned()));
        }
    }
    if pairs.is_empty() {
        pairs.push((SERVICE_NAME.to_owned(), UNKNOWN_SERVICE.to_owned()));
    }
    with_service_name(Labels::new(pairs), limits)
}

fn is_label(key: &str) -> bool {
    LABEL_ATTRIBUTES.contains(&key)
}

/// Half of the size beyond which lists and maps are cut even before the rules, because escapes can multiply it.
const WHOLE_TEXT_BYTES_MAX: usize = 8 << 20;
/// The resource attributes that become labels: Loki's defaults (`default_resource_attributes_as_index_labels`). The
/// most useful ones come first, because the list is longer than the default `label_names_max`.
const LABEL_ATTRIBUTES: [&str; 18] = [
    "service.name",
    "service.namespace",
    "service.instance.id",
    "deployment.environment",
    "deployment.environment.name",
    "cloud.region",
    "cloud.availability_zone",
    "k8s.cluster.name",
    "k8s.namespace.name",
    "k8s.pod.name",
    "k8s.container.name",
    "container.name",
    "k8s.deployment.name",
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
    "k8s.replicaset.name",
];
