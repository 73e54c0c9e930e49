//! Looks up the object of an event, to give the event the labels that the object's logs have.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use logmesh_kubernetes::{Api, ApiError, Detail};
use serde_json::{Value, json};

use crate::pods::{Pod, kubelet_uid, text};
use crate::settings::Settings;

/// The objects that were looked up.
pub(super) struct Objects {
    api: Api,
    /// The results by path and uid, each with the time of its lookup.
    cache: HashMap<(String, String), (Instant, Arc<Pod>)>,
    /// The last path that the service account may not read.
    refused: Option<String>,
    failing_since: Option<Instant>,
}

impl Objects {
    pub(super) fn new(api: Api) -> Self {
        Self { api, cache: HashMap::new(), refused: None, failing_since: None }
    }

    /// Returns the pod that `reference` names, or one that its workload would create, or `None` for other kinds. Fails if
    /// a later attempt may know more, because a stored event cannot get further labels.
    pub(super) fn find(
        &mut self,
        settings: &Settings,
        namespace: &str,
        reference: &Value,
    ) -> Result<Option<Arc<Pod>>, ApiError> {
        let Some((path, template)) = locate(namespace, reference) else { return Ok(None) };
        let key = (path, text(&reference["uid"]).to_owned());
        let cached = self.cache.get(&key).cloned();
        if let Some((_, pod)) = cached.as_ref().filter(|(at, _)| at.elapsed() < REFRESH_AFTER) {
            return Ok(Some(pod.clone()));
        }
        // Another object may have the name by now.
        let is_same = |it: &Value| ["", text(&it["metadata"]["uid"]), kubelet_uid(&it["metadata"])].contains(&&*key.1);
        let object = self.get(&key.0, if template.is_empty() { Detail::Metadata } else { Detail::Whole })?;
        let found = object.filter(is_same).map(|object| Pod::new(settings, &as_pod(&object, reference, template)));
        let unknown = || Arc::new(Pod::unknown(settings));
        let pod = found.map(Arc::new).or(cached.map(|(_, pod)| pod)).unwrap_or_else(unknown);
        if self.cache.len() >= OBJECTS_MAX {
            self.cache.clear();
        }
        if self.refused.as_ref() != Some(&key.0) {
            self.cache.insert(key, (Instant::now(), pod.clone()));
        }
        Ok(Some(pod))
    }

    /// Repeats the last refused lookup, and returns its error if it is still refused.
    pub(super) fn refusal(&mut self) -> Option<ApiError> {
        let error = self.api.get(self.refused.as_ref()?, &[], Detail::Metadata).err();
        let error = error.filter(|error| matches!(error, ApiError::Forbidden(_)));
        self.refused.take_if(|_| error.is_none());
        error
    }

    fn get(&mut self, path: &str, detail: Detail) -> Result<Option<Value>, ApiError> {
        match self.api.get(path, &[], detail) {
            Err(ApiError::Forbidden(_)) => self.refused = Some(path.to_owned()),
            answer @ (Ok(_) | Err(ApiError::NotFound(_) | ApiError::Other { status: 400 | 404, .. })) => {
                self.failing_since = None;
                return Ok(answer.ok());
            }
            Err(error) if self.failing_since.get_or_insert_with(Instant::now).elapsed() < FAILING_MAX => {
                return Err(error);
            }
            Err(_) => {}
        }
        Ok(None)
    }
}

/// Returns the path of an object, and the pointer to its template of pods. Anyone who may create events writes the reference,
/// so it leads only to objects in the namespace of the event.
fn locate(namespace: &str, reference: &Value) -> Option<(String, &'static str)> {
    let is_kind = |kind: &str, version: &str| {
        reference["kind"] == kind && ["", version].contains(&text(&reference["apiVersion"]))
    };
    let (kind, version, template) = KINDS.into_iter().find(|(kind, version, _)| is_kind(kind, version))?;
    let name = text(&reference["name"]);
    let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    let is_near = !namespace.is_empty() && ["", namespace].contains(&text(&reference["namespace"]));
    let (root, resource) = (if version == "v1" { "api" } else { "apis" }, kind.to_ascii_lowercase());
    (is_name && is_near && text(&reference["uid"]).len() <= NAME_BYTES_MAX)
        .then(|| (format!("/{root}/{version}/namespaces/{namespace}/{resource}s/{name}"), template))
}

/// Returns the metadata of a pod, or that of a pod which a workload would create.
fn as_pod(object: &Value, reference: &Value, template: &str) -> Value {
    let metadata = &object.pointer(template).unwrap_or(&Value::Null)["metadata"];
    if template.is_empty() {
        return metadata.clone();
    }
    json!({
        "labels": metadata["labels"],
        "annotations": metadata["annotations"],
        "creationTimestamp": object["metadata"]["creationTimestamp"],
        "ownerReferences": [reference],
    })
}

/// The kinds that are looked up, each with its `apiVersion` and the pointer to its template.
const KINDS: [(&str, &str, &str); 7] = [
    ("Pod", "v1", ""),
    ("Deployment", "apps/v1", "/spec/template"),
    ("ReplicaSet", "apps/v1", "/spec/template"),
    ("StatefulSet", "apps/v1", "/spec/template"),
    ("DaemonSet", "apps/v1", "/spec/template"),
    ("Job", "batch/v1", "/spec/template"),
    ("CronJob", "batch/v1", "/spec/jobTemplate/spec/template"),
];
/// Maximum size of a name in Kubernetes.
const NAME_BYTES_MAX: usize = 253;
/// The age at which an object is looked up again. If it is gone by then, it keeps its labels.
const REFRESH_AFTER: Duration = Duration::from_secs(60);
/// How long failing lookups hold up the events. After that, their objects count as unknown.
const FAILING_MAX: Duration = Duration::from_secs(30);
/// Maximum cached objects. At the limit, the cache is emptied.
const OBJECTS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_leads_only_to_known_kinds_in_the_namespace_of_its_event() {
        for (reference, path) in [
            (json!({"kind": "Pod", "name": "a.b"}), Some("/api/v1/namespaces/shop/pods/a.b")),
            (json!({"kind": "CronJob", "name": "a"}), Some("/apis/batch/v1/namespaces/shop/cronjobs/a")),
            (json!({"kind": "Job", "name": "a", "apiVersion": "batch.volcano.sh/v1alpha1"}), None),
            (json!({"kind": "Pod", "name": "a", "namespace": "bank"}), None),
            (json!({"kind": "Pod", "name": "a/log"}), None),
            (json!({"kind": "Pod", "name": ".."}), None),
            (json!({"kind": "Secret", "name": "a"}), None),
        ] {
            assert_eq!(locate("shop", &reference).map(|(path, _)| path).as_deref(), path, "{reference}");
        }
    }
}
