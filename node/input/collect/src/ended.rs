//! Tells which containers have ended. Their logs get no further lines, so a pause of collection cannot lose any.

use std::collections::HashSet;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use logmesh_kubernetes::{Api, Detail};
use serde_json::Value;

use crate::access::Access;
use crate::containers::docker_config;

/// Returns the logs of the ended containers on the host `node`, as [`name_of`] names them. Returns fewer if the API server
/// is slow or fails. It uses a watch, because a node needs no right to list pods.
pub(crate) fn of_pods(api: &Api, node: &str) -> HashSet<String> {
    let (api, selector, deadline) = (api.clone(), format!("spec.nodeName={node}"), Instant::now() + ANSWER_WAIT);
    let (sender, logs) = mpsc::sync_channel(0);
    let ask = move || {
        let query = [("resourceVersion", "0"), ("fieldSelector", &selector)];
        let changes = api.watch("/api/v1/pods", &query, Detail::Whole, ANSWER_WAIT).ok()?;
        changes.map_while(Result::ok).try_for_each(|change| sender.send(of_pod(&change["object"])).ok())
    };
    _ = std::thread::Builder::new().name("collect-ended".to_owned()).spawn(ask);
    std::iter::from_fn(|| logs.recv_timeout(deadline.checked_duration_since(Instant::now())?).ok()).flatten().collect()
}

/// Returns `NAMESPACE_POD_UID/CONTAINER/0.log` for the log of a pod.
pub(crate) fn name_of(log: &Path) -> String {
    let name = log.ancestors().nth(3).and_then(|pods| log.strip_prefix(pods).ok());
    name.unwrap_or(log).to_string_lossy().into_owned()
}

/// Returns whether `logs` has the log of the next run of a pod's container, such as `1.log` for `0.log`.
pub(crate) fn has_successor(log: &str, logs: &HashSet<String>) -> bool {
    let next = || {
        let (directory, name) = log.rsplit_once('/').filter(|_| log.contains("/pods/"))?;
        Some(format!("{directory}/{}.log", u64::from(name.strip_suffix(".log")?.parse::<u32>().ok()?) + 1))
    };
    next().is_some_and(|next| logs.contains(&next))
}

/// Returns whether Docker says that the container of a log has exited, and does not start it again.
pub(crate) fn is_docker_stopped(access: &Access, log: &Path) -> bool {
    docker_config(access, log).is_some_and(|config| config["State"]["Running"] == false)
}

fn of_pod(pod: &Value) -> Vec<String> {
    let [namespace, name, uid] = ["namespace", "name", "uid"].map(|key| pod["metadata"][key].as_str().unwrap_or(""));
    let lists = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];
    let containers = lists.into_iter().filter_map(|list| pod["status"][list].as_array()).flatten();
    let log = |container: &Value| {
        Some(format!("{namespace}_{name}_{uid}/{}/{}.log", container["name"].as_str()?, container["restartCount"]))
    };
    containers.filter(|container| container["state"]["terminated"].is_object()).filter_map(log).collect()
}

/// The time by which the API server delays a stop.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
