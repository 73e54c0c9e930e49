//! Derives the workload of a pod from its own metadata, so that the node needs no right to read its owners.

use serde_json::Value;

/// Returns the kind and the name of the workload.
pub(super) fn of(pod: &Value) -> (&str, &str) {
    let owners = pod["ownerReferences"].as_array().map_or(&[][..], Vec::as_slice);
    let owner = owners.iter().find(|owner| owner["controller"] == true).or(owners.first());
    let own_name = pod["name"].as_str().unwrap_or_default();
    let Some((kind, name)) = owner.and_then(|owner| owner["kind"].as_str().zip(owner["name"].as_str())) else {
        return ("Pod", pod["generateName"].as_str().map_or(own_name, |prefix| prefix.trim_end_matches('-')));
    };
    let hashed = |kind, label: &str| Some((kind, without_suffix(name, pod["labels"][label].as_str()?)?));
    let outer = match kind {
        "ReplicaSet" => hashed("Rollout", "rollouts-pod-template-hash").or(hashed("Deployment", "pod-template-hash")),
        "Job" => cron_job(name, &pod["creationTimestamp"]).map(|name| ("CronJob", name)),
        "Node" => Some(("StaticPod", without_suffix(own_name, name).unwrap_or(own_name))),
        _ => None,
    };
    outer.unwrap_or((kind, name))
}

/// Returns the CronJob of a Job. It appends the scheduled time in minutes since 1970, which must fit the time of the pod.
fn cron_job<'a>(job: &'a str, created: &Value) -> Option<&'a str> {
    let (name, scheduled) = job.rsplit_once('-')?;
    let created = created.as_str()?.parse::<jiff::Timestamp>().ok()?.as_second() / 60;
    let delay = created - i64::from(scheduled.parse::<u32>().ok()?);
    (-SKEW_MINUTES_MAX..=DELAY_MINUTES_MAX).contains(&delay).then_some(name)
}

fn without_suffix<'a>(name: &'a str, suffix: &str) -> Option<&'a str> {
    name.strip_suffix(suffix)?.strip_suffix('-')
}

/// Maximum time by which a pod of a CronJob can precede its schedule, because clocks differ.
const SKEW_MINUTES_MAX: i64 = 10;
/// Maximum time by which it can follow, as after retries or a suspension. A later pod counts as that of a Job.
const DELAY_MINUTES_MAX: i64 = 31 * 24 * 60;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn owners_give_the_workload() {
        for (owner, label, expected) in [
            (("ReplicaSet", "check-out-5d9f"), "pod-template-hash", ("Deployment", "check-out")),
            (("ReplicaSet", "canary-5d9f"), "rollouts-pod-template-hash", ("Rollout", "canary")),
            (("ReplicaSet", "bare-5d9f"), "other", ("ReplicaSet", "bare-5d9f")),
            (("ReplicaSet", "bare-v2"), "pod-template-hash", ("ReplicaSet", "bare-v2")),
            (("StatefulSet", "db-5d9f"), "pod-template-hash", ("StatefulSet", "db-5d9f")),
            (("Job", "nightly-2-30000000"), "", ("CronJob", "nightly-2")),
            (("Job", "backup-2024"), "", ("Job", "backup-2024")),
            (("Job", "import-20270115"), "", ("Job", "import-20270115")),
            (("Job", "import-31122026"), "", ("Job", "import-31122026")),
            (("Job", "run-1800000000"), "", ("Job", "run-1800000000")),
            (("Node", "n-1"), "", ("StaticPod", "etcd")),
            (("Workflow", "train"), "", ("Workflow", "train")),
        ] {
            let owners =
                json!([{ "kind": "A", "name": "a" }, { "kind": owner.0, "name": owner.1, "controller": true }]);
            let pod = json!({
                "name": "etcd-n-1",
                "creationTimestamp": "2027-01-15T08:00:03Z",
                "labels": { label: "5d9f" },
                "ownerReferences": owners,
            });
            assert_eq!(of(&pod), expected);
        }
        assert_eq!(of(&json!({ "name": "debug-1" })), ("Pod", "debug-1"));
        assert_eq!(of(&json!({ "name": "runner-x7k2p", "generateName": "runner-" })), ("Pod", "runner"));
    }
}
