//! The ledgers that the store is loading. The state machine cannot vouch for a segment without its ledger, so queries wait
//! for them.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_protocol::segment::SegmentId;
use tokio::sync::watch;
use tokio::time::timeout;

/// The ledgers that the store is loading. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledgers(watch::Sender<State>);

#[derive(Default)]
struct State {
    loading: BTreeSet<SegmentId>,
    /// Whether the state machine has not got the ledgers of the last run yet.
    is_starting: bool,
}

impl Ledgers {
    /// Notes that the state machine is about to ask for all ledgers.
    pub fn on_start(&self) {
        self.0.send_modify(|state| state.is_starting = true);
    }

    /// Notes that the state machine has asked for a ledger.
    pub fn on_requested(&self, segment: SegmentId) {
        self.0.send_modify(|state| _ = state.loading.insert(segment));
    }

    /// Notes that the state machine has got a ledger, or has learned that it cannot be read.
    pub fn on_answered(&self, segment: &SegmentId) {
        self.0.send_if_modified(|state| state.loading.remove(segment) && state.is_loaded());
    }

    /// Notes that the state machine has asked for all ledgers that it wants now.
    pub fn on_idle(&self) {
        self.0.send_if_modified(|state| state.loading.is_empty() && std::mem::take(&mut state.is_starting));
    }

    /// Returns whether the ledgers of the last run are still being loaded.
    pub fn is_starting(&self) -> bool {
        self.0.borrow().is_starting
    }

    /// Waits until no ledger is being loaded, but only briefly.
    pub async fn wait(&self) {
        let wait_max = if self.is_starting() { START_WAIT_MAX } else { WAIT_MAX };
        let _ = timeout(wait_max, self.0.subscribe().wait_for(State::is_loaded)).await;
    }
}

impl State {
    fn is_loaded(&self) -> bool {
        !self.is_starting && self.loading.is_empty()
    }
}

/// Maximum wait after a start. Shorter than the time after which a coordinator counts this node as silent.
const START_WAIT_MAX: Duration = Duration::from_secs(2);
/// Maximum wait at other times, when a quiet segment gets a new batch. Short, because a repair can load ledgers for long.
const WAIT_MAX: Duration = Duration::from_millis(100);
