//! Learns the labels of this host's pods from one watch at the Kubernetes API server.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use ureq::Agent;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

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
    url: String,
    node: String,
    account: PathBuf,
    wanted: Vec<String>,
    known: Weak<Mutex<Known>>,
}

impl Pods {
    /// Starts the watch on a thread of its own.
    pub(crate) fn watch(settings: &Settings, url: &str, host: &str) -> Self {
        let known = Arc::<Mutex<Known>>::default();
        let watch = Watch {
            url: format!("{url}/api/v1/pods"),
            node: if settings.kubernetes_node.is_empty() { host } else { &settings.kubernetes_node }.to_owned(),
            account: settings.kubernetes_account.clone(),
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
                    known.lock().problem = Some(format!(
                        "logs lack the labels of their pods, because the watch at {} failed: {error}; the service \
                         account needs the right to watch pods",
                        self.url
                    ));
                    pause = (2 * pause).min(PAUSE_MAX);
                }
            }
            std::thread::sleep(pause);
        }
    }

    /// Follows one request to its end. With version 0, the server first reports all existing pods from its cache.
    fn request(&self, known: &Mutex<Known>) -> Result<(), Box<dyn Error>> {
        // The kubelet replaces the token regularly.
        let token = self.read("token")?;
        let response = (self.agent()?.get(&self.url))
            .query_pairs([("watch", "true"), ("resourceVersion", "0")])
            .query("timeoutSeconds", REQUEST_DURATION.as_secs().to_string())
            .query("fieldSelector", format!("spec.nodeName={}", self.node))
            .header("Authorization", format!("Bearer {}", token.trim()))
            .header("Accept", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json")
            .call()?;
        known.lock().begin_request();
        let mut body = BufReader::new(response.into_body().into_reader());
        let mut line = String::new();
        while body.by_ref().take(EVENT_BYTES_MAX).read_line(&mut line)? > 0 {
            let event: Value = serde_json::from_str(&std::mem::take(&mut line))?;
            if event["type"] == "ERROR" {
                return Err(event["object"]["message"].to_string().into());
            }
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

    fn agent(&self) -> Result<Agent, Box<dyn Error>> {
        let mut roots = Vec::new();
        for item in parse_pem(self.read("ca.crt")?.as_bytes()) {
            if let PemItem::Certificate(certificate) = item? {
                roots.push(certificate);
            }
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = TlsConfig::builder().root_certs(RootCerts::from(roots)).unversioned_rustls_crypto_provider(provider);
        let config = Agent::config_builder().tls_config(tls.build()).proxy(None).timeout_connect(Some(CONNECT_TIMEOUT));
        Ok(config.timeout_global(Some(REQUEST_DURATION + 2 * CONNECT_TIMEOUT)).build().into())
    }

    fn read(&self, name: &str) -> Result<String, String> {
        let path = self.account.join(name);
        logmesh_ingest::text::read_file(&path).map_err(|error| format!("{}: {error}", path.display()))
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
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds of the pause between two requests, which doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Maximum size of an event. A larger one fails the request. By default, etcd stores objects of up to 1.5 MiB.
const EVENT_BYTES_MAX: u64 = 4 << 20;
/// Maximum pods of one request, including deleted ones. At the limit, a new request begins.
const PODS_MAX: usize = 10_000;
