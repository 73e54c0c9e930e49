//! Stops the listeners. Most senders never repeat a message, so the listeners first store what is already on its way.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The tasks of the listeners, and the three phases of their end.
#[derive(Clone, Default)]
pub struct Stop {
    tasks: TaskTracker,
    pub(super) accepting: CancellationToken,
    pub(super) reading: CancellationToken,
    pub(super) storing: CancellationToken,
}

impl Stop {
    /// Stops accepting, then reading, then storing. Returns as soon as all tasks have ended.
    pub async fn drain(&self) {
        self.tasks.close();
        for phase in [&self.accepting, &self.reading, &self.storing] {
            phase.cancel();
            _ = timeout(PHASE_MAX, self.tasks.wait()).await;
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Waits for a read. Returns `None` if the node stops, and the socket is quiet or the time for reading is over.
    pub(super) async fn read<T>(&self, read: impl Future<Output = T>) -> Option<T> {
        let quiet = async {
            self.accepting.cancelled().await;
            sleep(QUIET).await;
        };
        tokio::select! {
            biased;
            () = self.reading.cancelled() => None,
            outcome = read => Some(outcome),
            () = quiet => None,
        }
    }
}

/// Maximum duration of a phase. A guess: enough to store a full receive buffer.
const PHASE_MAX: Duration = Duration::from_secs(3);
/// A socket that receives nothing for this time has no more messages on the way. A guess.
const QUIET: Duration = Duration::from_millis(250);
