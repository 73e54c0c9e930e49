//! Performs the state machine's orders to erase records. The functions block, and only one runs at a time.

use logmesh_intake::forget_given_times;
use logmesh_protocol::deletion::{DeletionId, ErasureRows};
use logmesh_protocol::query::overlaps;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_query::{Masks, clean_cross_checks};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::mesh::Mesh;
use logmesh_store::{Erased, Erasure, PurgeError, Reach, Store};
use tracing::{info, warn};

use super::quotes::clean_settings;
use crate::archive::late::Uninformed;

/// The parts of the node that an erasure needs.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Erasing<'a> {
    pub store: &'a Store,
    pub mesh: &'a Mesh,
    pub masks: &'a Masks,
}

impl Erasing<'_> {
    /// Removes the records of `erasures` from batches.
    pub fn erase(&self, segment: SegmentId, seqs: &SeqSet, erasures: &ErasureRows) -> Input {
        let reaching = erasures.iter().filter(|(_, row)| overlaps(segment.window, &row.reach()));
        match self.remove(&segment, seqs, &Vec::from_iter(reaching.map(|(id, _)| *id))) {
            Ok(Erased { damaged, has_changed }) => {
                let is_done = damaged.is_empty();
                if has_changed {
                    info!(%segment, "records erased");
                }
                if !is_done {
                    self.mesh.tell_blocking(Input::Verified { segment, damaged, whole: false });
                }
                Input::Erased { segment, is_done, has_changed }
            }
            Err(error) => {
                warn!(%segment, error, "records not erased; the node tries again");
                Input::Erased { segment, is_done: false, has_changed: false }
            }
        }
    }

    fn remove(&self, segment: &SegmentId, seqs: &SeqSet, ids: &[DeletionId]) -> Result<Erased, String> {
        let eraser = self.masks.eraser(ids)?;
        let erasure = Erasure {
            ids,
            may_cover: &|seqs, ids| self.masks.eraser(ids).map_or(true, |open| open.finds(self.store, segment, seqs)),
            covers: &|tenant, labels, record| eraser.covers(tenant, labels, record),
            blanks: &|tenant, record| eraser.blanks(tenant, record),
        };
        self.store.erase(segment, seqs, &erasure).map_err(|error| error.to_string())
    }

    /// Removes the quotes of erased records from the saved states of alerts and from policies, and then all files with old bytes. Fails
    /// while this node must search its own uploads to the archive.
    pub fn purge(&self, erasures: &ErasureRows) -> Input {
        let reach = erasures.iter().map(|(id, row)| (*id, Window::of(row.start)..=Window::of(row.reach().end)));
        let purged = self.clean_and_purge(&reach.collect::<Vec<_>>());
        if let Err(error) = &purged {
            warn!(%error, "files with erased records not removed; the node tries again");
        }
        if let Err(PurgeError::Damaged(segment, damaged)) = purged.clone() {
            self.mesh.tell_blocking(Input::Verified { segment, damaged, whole: false });
        }
        let has_uploads = Uninformed::read(self.store).is_some_and(|uploads| uploads.predates(erasures.values()));
        Input::Purged { is_done: purged.is_ok() && !has_uploads }
    }

    fn clean_and_purge(&self, erasures: &[Reach]) -> Result<(), PurgeError> {
        if !self.store.has_purged(erasures)? {
            clean_cross_checks(self.store, self.masks, Clock::timestamp())?;
            clean_settings(self.store, self.mesh, self.masks)?;
            forget_given_times(self.store)?;
        }
        self.store.purge(erasures)
    }
}
