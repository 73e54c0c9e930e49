//! Learns the labels and annotations of this host's pods from a watch at the Kubernetes API server.

mod pod;
mod workload;

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use logmesh_base::time::Timestamp;
use logmesh_kubernetes::{Api, ApiError, Detail};
use parking_lot::Mutex;
use serde_json::Value;

pub(crate) use self::pod::{ANNOTATION_PREFIX, Container, Pod, kubelet_uid, text};
use crate::collected::{Collected, Labels, POSITION_VERSION, decode_position};
use crate::containers::PodLog;
use crate::settings::Settings;
use crate::times::between;

/// The pods of this host. The watch ends after this is dropped.
pub(crate) struct Pods {
    known: Arc<Mutex<Known>>,
    /// Stands for all pods that are not known.
    unknown: Arc<Pod>,
    /// Takes the present time, to start a check.
    checks: SyncSender<Timestamp>,
}

/// The result of looking for the pod of a log.
pub(crate) struct Found {
    pub(crate) pod: Arc<Pod>,
    /// Whether the API server has reported the pod since the start.
    pub(crate) is_known: bool,
    /// Whether the pod is unknown, and the API server has not confirmed yet that it lacks the pod.
    pub(crate) is_awaited: bool,
    pub(crate) verdict: Verdict,
}

/// Decides whether the lines of a pod may be read. Its exclusions apply in addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The exclusions are known. Or the API server works and has no such pod, as for a static pod without a mirror.
    Allowed,
    /// They wait in their file, however long the API server takes.
    Pending,
    /// The pod has come and gone while the API server was out of reach, and may have been excluded.
    Skipped,
}

#[derive(Default)]
struct Known {
    /// The pods by the directories of their logs, which contain their uids.
    pods: BTreeMap<String, Entry>,
    /// Whether the exclusions differ from the stored ones.
    is_unsaved: bool,
    /// All pods that existed at this time have been reported.
    checked_at: Option<Timestamp>,
    /// The time at which a request has last failed.
    failed_at: Option<Instant>,
    problem: Option<String>,
}

struct Entry {
    pod: Arc<Pod>,
    /// False if at most the stored exclusions of an earlier run are known.
    is_reported: bool,
    verdict: Verdict,
    seen: Instant,
}

#[derive(Clone)]
struct Watch {
    api: Api,
    selector: String,
    settings: Settings,
    known: Weak<Mutex<Known>>,
}

impl Pods {
    /// Starts the watch and the checks, each on a thread of its own.
    pub(crate) fn watch(settings: &Settings, api: &Api, host: &str) -> Self {
        let known = Arc::<Mutex<Known>>::default();
        let node = if settings.kubernetes_node.is_empty() { host } else { &settings.kubernetes_node };
        let selector = format!("spec.nodeName={node}");
        let watch = Watch { api: api.clone(), selector, settings: settings.clone(), known: Arc::downgrade(&known) };
        let (checker, (checks, wanted)) = (watch.clone(), mpsc::sync_channel(0));
        let thread = || thread::Builder::new().name("collect-pods".to_owned());
        if let Err(error) = thread().spawn(|| watch.run()).and(thread().spawn(|| checker.check(wanted))) {
            known.lock().problem = Some(format!("cannot watch the pods: {error}"));
        }
        Self { known, unknown: Arc::new(Pod::unknown(settings)), checks }
    }

    /// Takes the exclusions that an earlier run has [saved](Pods::save).
    pub(crate) fn restore(&self, positions: &BTreeMap<String, Vec<u8>>) {
        let stored = positions.get(EXCLUSIONS_KEY).and_then(|it| decode_position(EXCLUSIONS_KEY, POSITION_VERSION, it));
        let (stored, mut known): (BTreeMap<String, Labels>, _) = (stored.unwrap_or_default(), self.known.lock());
        for (directory, exclusions) in stored {
            let pod = Arc::new(self.unknown.with_exclusions(exclusions));
            known.pods.entry(directory).or_insert(Entry::unreported(pod));
            known.is_unsaved = true;
        }
    }

    /// Notes that an earlier run has known the pod of a log, so that the restored exclusions are those of the pod.
    pub(crate) fn recall(&self, log: &PodLog<'_>) {
        let entry = || Entry::unreported(self.unknown.clone());
        self.known.lock().pods.entry(log.directory.to_owned()).or_insert_with(entry);
    }

    /// Returns the pod of a log that was opened at `opened_at`. Starts a check if the watch does not report it.
    pub(crate) fn find(&self, log: &PodLog<'_>, opened_at: Timestamp, now: Timestamp) -> Found {
        let mut known = self.known.lock();
        let keys = [directory(log.namespace, log.pod, ""), log.directory.to_owned()];
        let entry = keys.iter().filter_map(|key| known.pods.get(key)).max_by_key(|entry| entry.is_reported);
        let (is_known, waited) = (entry.is_some_and(|entry| entry.is_reported), between(opened_at, now));
        let is_unchecked = known.checked_at < Some(opened_at);
        let verdict = match entry {
            Some(entry) => entry.verdict,
            None if is_unchecked => Verdict::Pending,
            None if known.failed_at.is_some_and(|at| at.elapsed() <= waited + PAUSE_MAX) => Verdict::Skipped,
            None => Verdict::Allowed,
        };
        let is_awaited = !is_known && is_unchecked && (entry.is_none() || waited < OUTAGE_WAIT);
        if is_awaited && waited >= CHECK_AFTER {
            // This fails while a check runs. The next poll asks again.
            let _ = self.checks.try_send(now);
        }
        let pod = entry.map_or(&self.unknown, |entry| &entry.pod).clone();
        if verdict != Verdict::Pending && !is_known {
            // The verdict holds for all logs of the pod, as long as they grow.
            known.pods.insert(log.directory.to_owned(), Entry { verdict, ..Entry::unreported(pod.clone()) });
        }
        Found { pod, is_known, is_awaited, verdict }
    }

    /// Adds the exclusions if they have changed. They keep a pod excluded that the next run cannot learn about.
    pub(crate) fn save(&self, collected: &mut Collected) {
        let mut known = self.known.lock();
        if std::mem::take(&mut known.is_unsaved) {
            let all = known.pods.iter().map(|(directory, entry)| (directory, entry.pod.exclusions()));
            let excluded = BTreeMap::from_iter(all.filter(|(_, exclusions)| !exclusions.is_empty()));
            collected.put_position(EXCLUSIONS_KEY.to_owned(), &excluded);
        }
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
            match self.follow(&known) {
                Ok(()) => pause = PAUSE_MIN,
                Err(error) => {
                    let mut known = known.lock();
                    known.problem = Some(format!("cannot learn about new pods, so their logs wait: {error}"));
                    known.failed_at = Some(Instant::now());
                    pause = (2 * pause).min(PAUSE_MAX);
                }
            }
            thread::sleep(pause);
        }
    }

    /// With version 0, the server first reports all existing pods from its cache. A watch without a version can time out
    /// if etcd is old.
    fn request(&self, duration: Duration) -> Result<logmesh_kubernetes::Watch, ApiError> {
        let query = [("resourceVersion", "0"), ("fieldSelector", &self.selector)];
        self.api.watch("/api/v1/pods", &query, Detail::Metadata, duration)
    }

    /// Follows one request to its end.
    fn follow(&self, known: &Mutex<Known>) -> Result<(), ApiError> {
        let changes = self.request(REQUEST_DURATION)?;
        known.lock().problem = None;
        for change in changes {
            self.add(known, &change?["object"]["metadata"]);
        }
        known.lock().forget(|entry| entry.seen.elapsed() >= FORGET_AFTER);
        Ok(())
    }

    /// Asks for the present pods with short watches, which need no further right. The long one can be dead unnoticed.
    fn check(self, wanted: Receiver<Timestamp>) {
        for at in wanted {
            let Some(known) = self.known.upgrade() else { return };
            let add = |change: Result<Value, _>| change.map(|change| self.add(&known, &change["object"]["metadata"]));
            match self.request(CHECK_DURATION).and_then(|mut changes| changes.try_for_each(add)) {
                Ok(()) => known.lock().checked_at = Some(at),
                Err(_) => {
                    known.lock().failed_at = Some(Instant::now());
                    thread::sleep(PAUSE_MIN);
                }
            }
        }
    }

    fn add(&self, known: &Mutex<Known>, metadata: &Value) {
        let key = directory(text(&metadata["namespace"]), text(&metadata["name"]), kubelet_uid(metadata));
        let (pod, mut known) = (Arc::new(Pod::new(&self.settings, metadata)), known.lock());
        let before = known.pods.insert(key, Entry { is_reported: true, ..Entry::unreported(pod.clone()) });
        known.is_unsaved |= before.map(|entry| entry.pod.exclusions()).unwrap_or_default() != pod.exclusions();
        if known.pods.len() > PODS_MAX {
            let oldest = known.pods.values().map(|entry| entry.seen).min();
            known.forget(|entry| Some(entry.seen) == oldest);
        }
    }
}

impl Entry {
    fn unreported(pod: Arc<Pod>) -> Self {
        Self { pod, is_reported: false, verdict: Verdict::Allowed, seen: Instant::now() }
    }
}

impl Known {
    fn forget(&mut self, is_old: impl Fn(&Entry) -> bool) {
        for (_, entry) in self.pods.extract_if(.., |_, entry| is_old(entry)) {
            self.is_unsaved |= !entry.pod.exclusions().is_empty();
        }
    }
}

fn directory(namespace: &str, pod: &str, uid: &str) -> String {
    format!("{namespace}_{pod}_{uid}")
}

/// The key of the stored exclusions among the positions.
const EXCLUSIONS_KEY: &str = "collect/excluded-pods";
/// The time after which the server ends a watch. It also limits how long a dead connection goes unnoticed.
const REQUEST_DURATION: Duration = Duration::from_secs(300);
/// How long a log waits for the watch before a check begins, and the duration of the check.
const CHECK_AFTER: Duration = Duration::from_secs(2);
const CHECK_DURATION: Duration = Duration::from_secs(2);
/// How long a log whose exclusions an earlier run has stored waits for its labels while no check succeeds. After that, it is read with a mark.
const OUTAGE_WAIT: Duration = Duration::from_secs(30);
/// Bounds of the pause between two requests, which doubles after each failure.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// How long a deleted pod stays known, because its logs may still be unread. No pod is forgotten during an outage.
const FORGET_AFTER: Duration = Duration::from_hours(1);
/// Maximum known pods, including deleted ones. At the limit, the one with the oldest report is forgotten.
const PODS_MAX: usize = 10_000;
