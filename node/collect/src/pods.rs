//! Learns the labels of this host's pods from one watch at the Kubernetes API server.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use logmesh_kubernetes::{Api, ApiError, Detail};
use parking_lot::Mutex;
use serde_json::Value;

use crate::collected::{Labels, labels_of};
use crate::settings::Settings;
use crate::unknown;

/// The pods of this host. The watch ends after this is dropped.
pub(crate) struct Pods {
    known: Arc<Mutex<Known>>,
    /// The mark of a stream whose pod is unknown.
    mark: Labels,
}

#[derive(Default)]
struct Known {
    /// The labels for streams, by namespace and pod.
    current: BTreeMap<(String, String), Labels>,
    /// The pods of the previous request. Deleted pods stay that long, because their logs may still be unread.
    previous: BTreeMap<(String, String), Labels>,
    problem: Option<String>,
}

struct Watch {
    api: Api,
    node: String,
    wanted: Vec<String>,
    known: Weak<Mutex<Known>>,
}

impl Pods {
    /// Starts the watch on a thread of its own.
    pub(crate) fn watch(settings: &Settings, api: &Api, host: &str) -> Self {
        let known = Arc::<Mutex<Known>>::default();
        let watch = Watch {
            api: api.clone(),
            node: if settings.kubernetes_node.is_empty() { host } else { &settings.kubernetes_node }.to_owned(),
            wanted: settings.pod_labels.clone(),
            known: Arc::downgrade(&known),
        };
        if let Err(error) = std::thread::Builder::new().name("collect-pods".to_owned()).spawn(|| watch.run()) {
            known.lock().problem = Some(format!("cannot watch the pods: {error}"));
        }
        let wanted = settings.pod_labels.iter().map(|name| label_name(name)).filter(|name| name != "app");
        Self { known, mark: unknown::mark(["app".to_owned()].into_iter().chain(wanted)) }
    }

    /// Returns further labels for a stream with `namespace` and `pod`, or `None` if the pod is not known yet.
    pub(crate) fn labels(&self, stream: &Labels) -> Option<Labels> {
        let key = (stream.get("namespace")?.clone(), stream.get("pod")?.clone());
        let known = self.known.lock();
        known.current.get(&key).or_else(|| known.previous.get(&key)).cloned()
    }

    /// Returns the mark of a stream for which [`Pods::labels`] has none.
    pub(crate) fn mark(&self, stream: &Labels) -> Option<Labels> {
        stream.contains_key("pod").then(|| self.mark.clone())
    }

    /// Returns the reason why the watch does not work.
    pub(crate) fn problem(&self) -> Option<String> {
        self.known.lock().problem.clone()
    }
}

impl Watch {
    fn run(self) {
        let mut pause = PAUSE_MIN;
        while let Some(known) = self.known.upgrade() {
            match self.request(&known) {
                Ok(()) => pause = PAUSE_MIN,
                Err(error) => {
                    known.lock().problem = Some(format!("logs lack the labels of their pods: {error}"));
                    pause = (2 * pause).min(PAUSE_MAX);
                }
            }
            std::thread::sleep(pause);
        }
    }

    /// Follows one request to its end. With version 0, the server first reports all existing pods from its cache.
    fn request(&self, known: &Mutex<Known>) -> Result<(), ApiError> {
        let query = [("resourceVersion", "0"), ("fieldSelector", &format!("spec.nodeName={}", self.node))];
        let changes = self.api.watch("/api/v1/pods", &query, Detail::Metadata, REQUEST_DURATION)?;
        known.lock().begin_request();
        for change in changes {
            let event = change?;
            let pod = &event["object"]["metadata"];
            let text = |name: &str| pod[name].as_str().unwrap_or_default().to_owned();
            let mut known = known.lock();
            known.current.insert((text("namespace"), text("name")), self.stream_labels(&pod["labels"]));
            if known.current.len() >= PODS_MAX {
                break;
            }
        }
        Ok(())
    }

    fn stream_labels(&self, pod: &Value) -> Labels {
        let app = APP_LABELS.iter().find_map(|name| pod[name].as_str());
        let mut labels = labels_of([("app", app.unwrap_or_default())]);
        for name in &self.wanted {
            labels.extend(pod[name].as_str().map(|value| (label_name(name), value.to_owned())));
        }
        labels
    }
}

impl Known {
    fn begin_request(&mut self) {
        *self = Self { previous: std::mem::take(&mut self.current), ..Self::default() };
    }
}

/// Returns the name that a label of a pod has in its streams.
fn label_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

/// The labels of a pod that can name its application, in order of preference.
const APP_LABELS: [&str; 3] = ["app.kubernetes.io/name", "app", "k8s-app"];
/// The time after which the server ends a watch. It also limits how long a dead connection goes unnoticed.
const REQUEST_DURATION: Duration = Duration::from_secs(300);
/// Bounds of the pause between two requests, which doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Maximum pods of one request, including deleted ones. At the limit, a new request begins.
const PODS_MAX: usize = 10_000;
