//! Supervises the background jobs of a node. Each job has a name and a state. A job that panics or fails is started
//! again after a pause, unless it is essential: then the node must end.

mod failure;
#[cfg(feature = "testing")]
mod panics;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

pub use self::failure::Failure;

/// The jobs of a node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Jobs(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    states: Mutex<BTreeMap<String, JobState>>,
    /// Ends the pauses before restarts.
    hurry: Notify,
    closed: CancellationToken,
    essential_ended: CancellationToken,
    /// Carries the name of a job that must panic.
    #[cfg(feature = "testing")]
    doomed: tokio::sync::watch::Sender<String>,
}

/// How a run of a job ends. `Ok` means that its work is complete, so it does not run again.
pub type Outcome = Result<(), Failure>;

/// What is known about a job.
#[derive(Clone, Debug, Default)]
pub struct JobState {
    /// Whether it runs.
    pub phase: Phase,
    /// How often it was started again.
    pub restarts: u64,
    /// The time and the cause of the latest failure.
    pub last_failure: Option<(Instant, Failure)>,
}

/// Whether a job runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The job runs.
    #[default]
    Running,
    /// The job has failed. It waits for its restart, or the node is about to end.
    Down,
    /// The job's work is complete.
    Finished,
}

impl Jobs {
    /// Runs a job, and runs it again whenever it fails. `kept` outlives a panic, so it holds what cannot be made again,
    /// such as sockets and the receivers of channels. It must be usable wherever `run` is interrupted.
    pub fn spawn<K: Send + 'static>(
        &self,
        name: &str,
        mut kept: K,
        run: for<'a> fn(&'a mut K) -> BoxFuture<'a, Outcome>,
    ) -> JoinHandle<()> {
        let job = self.register(name);
        tokio::spawn(async move {
            let mut pause = PAUSE_MIN;
            loop {
                let started = Instant::now();
                let Some(failure) = job.attempt(async { run(&mut kept).await }).await else { return };
                if started.elapsed() >= STABLE_AFTER {
                    pause = PAUSE_MIN;
                }
                error!(job = job.name, error = failure.details(), ?pause, "a background job failed; restarting it");
                _ = timeout(pause, job.jobs.0.hurry.notified()).await;
                pause = PAUSE_MAX.min(2 * pause);
                job.update(|state| (state.phase, state.restarts) = (Phase::Running, state.restarts + 1));
                info!(job = job.name, "background job restarted");
            }
        })
    }

    /// Runs a job that cannot be restarted, and without which the node cannot work. See [`Jobs::essential_ended`].
    pub fn spawn_essential(&self, name: &str, run: impl Future<Output = ()> + Send + 'static) {
        let job = self.register(name);
        tokio::spawn(async move {
            if let Some(failure) = job.attempt(run.map(|()| Err(Failure::new("it ended")))).await {
                error!(job = job.name, error = failure.details(), "an essential job failed; this is a bug");
                job.jobs.0.essential_ended.cancel();
            }
        });
    }

    /// Waits until an essential job has ended. The node must then end, or it would keep running without answering.
    pub async fn essential_ended(&self) {
        self.0.essential_ended.cancelled().await;
    }

    /// Restarts the jobs that are down without waiting for the end of their pauses.
    pub fn restart_now(&self) {
        self.0.hurry.notify_waiters();
    }

    /// Announces the end of the node. Its channels and threads close in any order, so jobs that end have not failed.
    pub fn close(&self) {
        self.0.closed.cancel();
    }

    /// Returns the state of each job by its name.
    pub fn states(&self) -> BTreeMap<String, JobState> {
        self.0.states.lock().clone()
    }

    /// Adds a job. If its name is taken, appends a number.
    fn register(&self, wanted: &str) -> Job {
        let mut states = self.0.states.lock();
        let mut names = std::iter::once(wanted.to_owned()).chain((2..).map(|number: u64| format!("{wanted} {number}")));
        let name = names.find(|name| !states.contains_key(name)).expect("there are more numbers than jobs");
        states.insert(name.clone(), JobState::default());
        Job { jobs: self.clone(), name }
    }
}

struct Job {
    jobs: Jobs,
    name: String,
}

impl Job {
    /// Runs the job once, and records how it ended. Returns its failure, if any.
    async fn attempt(&self, run: impl Future<Output = Outcome>) -> Option<Failure> {
        #[cfg(feature = "testing")]
        let run = self.or_panic(run);
        let outcome =
            AssertUnwindSafe(run).catch_unwind().await.unwrap_or_else(|panic| Err(Failure::of_panic(&*panic)));
        let failure = outcome.err().filter(|_| !self.jobs.0.closed.is_cancelled());
        self.update(|state| match &failure {
            Some(failure) => (state.phase, state.last_failure) = (Phase::Down, Some((Instant::now(), failure.clone()))),
            None => state.phase = Phase::Finished,
        });
        failure
    }

    fn update(&self, change: impl FnOnce(&mut JobState)) {
        change(self.jobs.0.states.lock().get_mut(&self.name).expect("jobs are never removed"));
    }
}

/// The pause before the first restart. It doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// Maximum pause before a restart.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// After a run of this length, the pause begins at [`PAUSE_MIN`] again. A guess.
const STABLE_AFTER: Duration = Duration::from_secs(60);
