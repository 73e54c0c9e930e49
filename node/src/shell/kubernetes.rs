//! Lets a member follow its StatefulSet and its hosts. A failure of the API server never removes a member.

mod forget;
pub(super) mod zone;

use std::ops::Range;
use std::time::Duration;

use futures::FutureExt;
use logmesh_kubernetes::{Api, ApiError, Detail};
use logmesh_runtime::mesh::NodeState;
use logmesh_runtime::recorder::Recorder;
use serde_json::Value;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::app::{App, SharedApp};

/// The pods that a StatefulSet should have.
struct Set {
    name: String,
    /// Empty if the set is deleted or has no replicas.
    ordinals: Range<u64>,
}

/// Starts the job that looks for members whose hosts are gone.
pub(super) fn start(app: &SharedApp, recorder: Recorder) {
    let settings = &app.config.kubernetes;
    if !settings.forget_hosts && settings.stateful_set.is_empty() {
        return;
    }
    let Some(api) = app.config.kubernetes_api() else {
        return warn!("kubernetes.forget_hosts and kubernetes.stateful_set have no effect outside a pod");
    };
    app.jobs.spawn(forget::JOB, forget::Watcher::new(app.clone(), api, recorder), |watcher| watcher.run().boxed());
}

/// Tells whether the API server says that the StatefulSet goes on without this member.
pub(super) async fn is_scaled_away(app: &App) -> bool {
    let asked = ask_whether_excluded(app).await;
    asked.inspect_err(|error| warn!(%error, "cannot read the StatefulSet; this node stays a member")).unwrap_or(false)
}

/// Leaves the mesh. Returns early if the StatefulSet needs this member again, or is deleted.
pub(super) async fn leave(app: &App) {
    if app.leave().await != Some(true) {
        return warn!("the StatefulSet was scaled down, but no other member can take the logs; keep this volume");
    }
    info!("the StatefulSet was scaled down; moving all data to the other members");
    let (mut state, mut awaited) = (app.state.subscribe(), Vec::new());
    let is_called_off = async {
        while !matches!(ask_whether_excluded(app).await, Ok(false)) {
            let members = app.mesh.ask(|replica, _| replica.members()).await.unwrap_or_default();
            let away = members.iter().filter(|member| member.state.is_member() && !member.live);
            let away = Vec::from_iter(away.map(|member| app.seen.borrow().called(member.node)));
            if away != awaited && !away.is_empty() {
                warn!(
                    "leaving may have to wait for {}: start it again, or run `logmesh forget` if it is lost",
                    away.join(", ")
                );
            }
            awaited = away;
            sleep(ASK_EVERY).await;
        }
    };
    tokio::select! {
        _ = state.wait_for(|state| *state == NodeState::Left).map(drop) => {}
        () = is_called_off => info!("the StatefulSet has changed again; this node stays a member"),
    }
}

async fn ask_whether_excluded(app: &App) -> Result<bool, ApiError> {
    let name = &app.config.kubernetes.stateful_set;
    match app.config.kubernetes_api().filter(|_| !name.is_empty() && app.forwarding.is_none()) {
        Some(api) => Ok(Set::read(&api, name).await?.excludes(&app.config.own.name)),
        None => Ok(false),
    }
}

impl Set {
    async fn read(api: &Api, name: &str) -> Result<Self, ApiError> {
        let path = format!("/apis/apps/v1/namespaces/{}/statefulsets/{name}", api.namespace()?);
        match get(api, path, Detail::Whole).await {
            Err(ApiError::NotFound(_)) => Ok(Self::of(name, &Value::Null)),
            object => Ok(Self::of(name, &object?)),
        }
    }

    fn of(name: &str, object: &Value) -> Self {
        let start = object["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        let replicas =
            object["spec"]["replicas"].as_u64().filter(|_| object["metadata"]["deletionTimestamp"].is_null());
        Self { name: name.to_owned(), ordinals: start..start.saturating_add(replicas.unwrap_or(0)) }
    }

    /// Tells whether `member` is the name of a pod of this set, and the set goes on without it.
    fn excludes(&self, member: &str) -> bool {
        let ordinal = member.strip_prefix(&self.name).and_then(|rest| rest.strip_prefix('-')?.parse().ok());
        !self.ordinals.is_empty() && ordinal.is_some_and(|ordinal: u64| !self.ordinals.contains(&ordinal))
    }
}

async fn get_node(api: &Api, name: &str) -> Result<Value, ApiError> {
    get(api, format!("/api/v1/nodes/{name}"), Detail::Metadata).await
}

async fn get(api: &Api, path: String, detail: Detail) -> Result<Value, ApiError> {
    let api = api.clone();
    tokio::task::spawn_blocking(move || api.get(&path, &[], detail)).await.expect("a request does not panic")
}

/// The pause before a question to the API server is repeated.
const ASK_EVERY: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_set_that_goes_on_excludes_its_own_pods() {
        let excluded = |object: Value| {
            let members = ["s-0", "s-2", "s-3", "s-x", "s-b-9", "t-9"].into_iter();
            Vec::from_iter(members.filter(|member| Set::of("s", &object).excludes(member))).join(" ")
        };
        assert_eq!(excluded(json!({"spec": {"replicas": 3}})), "s-3");
        assert_eq!(excluded(json!({"spec": {"replicas": 2, "ordinals": {"start": 2}}})), "s-0");
        assert_eq!(excluded(json!({"spec": {"replicas": 0}})), "");
        assert_eq!(excluded(json!({"spec": {"replicas": 1}, "metadata": {"deletionTimestamp": "now"}})), "");
        assert_eq!(excluded(Value::Null), "");
    }
}
