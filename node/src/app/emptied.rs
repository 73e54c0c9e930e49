//! Remembers that the store has lost data together with its list of batches, as when its whole directory is deleted.

use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_store::{Store, WriteError};
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::App;

/// Notes that any record from before this start may be lost.
pub(crate) fn note(store: &Store) -> Result<(), WriteError> {
    tracing::warn!("this node has run before, but its store has lost an unknown part of its data");
    store.put_setting(KEY, &Clock::timestamp().as_nanos().to_be_bytes())
}

impl App {
    /// Makes answers incomplete if a loss is noted. Returns whether one is.
    pub(crate) fn recall_emptied(&self) -> bool {
        let saved = self.store.setting(KEY).ok().flatten().and_then(|bytes| bytes.try_into().ok());
        let at = saved.map(|bytes| Timestamp::from_nanos(i64::from_be_bytes(bytes)));
        self.queries.set_lost_before(at.map(|at| at.saturating_add(DATED_AHEAD)));
        at.is_some()
    }

    /// Ends the loss when the node turns out to have a mesh with copies, from which repair fills it.
    pub(crate) async fn watch_emptied(&self) -> Outcome {
        while self.queries.lost_before().is_some() {
            let members = self.members().await.ok_or_else(Failure::no_state_machine)?;
            if members.len() > 1 && self.settings.current().copies > 1 {
                self.forget_emptied().map_err(|error| Failure::new(error.to_string()))?;
            }
            sleep(self.config.own.gossip_interval).await;
        }
        Ok(())
    }

    /// Ends the loss.
    pub(crate) fn forget_emptied(&self) -> Result<(), WriteError> {
        block_in_place(|| self.store.put_setting(KEY, &[])).map(|()| self.queries.set_lost_before(None))
    }
}

const KEY: &str = "emptied";
/// The time by which a lost record may have been dated ahead: the default of `limits.future_max`.
const DATED_AHEAD: Duration = Duration::from_mins(10);
