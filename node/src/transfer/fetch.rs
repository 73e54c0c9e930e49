//! Fetches extents for a backup: from this node if it has them, and otherwise from the first peer that sends them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use logmesh_api::transfer::{Head, OBJECT_BYTES, Wanted, framed};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::object::{EXTENTS_MAX, ExtentCopy};
use tokio::task::spawn_blocking;

use super::{STOPPING, peers, problem};
use crate::app::{App, SharedApp};

/// Returns the body of the answer to a list of [`Wanted`]. It holds only a few extents in memory.
pub(crate) fn extents(app: SharedApp, bytes_max: u64, mut wanted: Vec<Wanted>) -> impl Stream<Item = Bytes> {
    // The last source is asked first.
    wanted.iter_mut().for_each(|wanted| wanted.sources.sort_by_key(|node| *node == app.node));
    let bytes_max = bytes_max.min(OBJECT_BYTES);
    let fetch = Fetch { app, bytes_max, wanted: wanted.into(), failed: BTreeSet::new(), bytes: 0, extents: 0 };
    let pieces = stream::unfold(fetch, |mut fetch| async move { Some((stream::iter(fetch.next().await?), fetch)) });
    pieces.flatten().chain(stream::iter([framed(&Head::End).into()]))
}

/// Returns some of the batches `seqs` from this node's store, or none if it has none that is intact.
pub(super) async fn read_here(app: &App, segment: SegmentId, seqs: SeqSet) -> Result<Vec<ExtentCopy>, String> {
    let permit = app.transfers.reads.clone().acquire_owned().await.map_err(|_| STOPPING)?;
    let store = app.store.clone();
    let gathered = spawn_blocking(move || {
        let _permit = permit;
        store.extents_for_object(&segment, &seqs, READ_BYTES)
    });
    let gathered = gathered.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    if !gathered.damaged.is_empty() {
        app.mesh.tell(Input::Verified { segment, damaged: gathered.damaged, whole: false }).await;
    }
    Ok(gathered.extents)
}

/// The state of one answer.
struct Fetch {
    app: SharedApp,
    /// The size at which the answer ends.
    bytes_max: u64,
    wanted: VecDeque<Wanted>,
    /// The peers that have failed. They are not asked again, because each attempt can take long.
    failed: BTreeSet<NodeId>,
    /// The size and the number of the extents so far.
    bytes: u64,
    extents: usize,
}

impl Fetch {
    /// Asks one node. Returns the next pieces of the answer, or `None` at its end.
    async fn next(&mut self) -> Option<Vec<Bytes>> {
        let Wanted { segment, seqs, sources } = self.wanted.front_mut()?;
        if self.bytes >= self.bytes_max || self.extents >= EXTENTS_MAX / 2 {
            return None;
        }
        sources.retain(|node| !self.failed.contains(node));
        let Some(node) = sources.last().copied().filter(|_| !seqs.is_empty()) else {
            self.wanted.pop_front();
            return Some(Vec::new());
        };
        let read = match node == self.app.node {
            true => read_here(&self.app, *segment, seqs.clone()).await,
            false => peers::read(&self.app, node, *segment, seqs.clone()).await,
        };
        let (mut pieces, before) = (Vec::new(), seqs.len());
        match read {
            Ok(extents) => {
                for ExtentCopy { id, bytes, ledger } in extents {
                    *seqs = seqs.difference(&id.seqs());
                    (self.bytes, self.extents) = (self.bytes + bytes.len() as u64, self.extents + 1);
                    let head = Head::Extent { id, ledger, bytes: u32::try_from(bytes.len()).unwrap_or(u32::MAX) };
                    pieces.extend([framed(&head).into(), bytes]);
                }
            }
            Err(why) => {
                self.failed.extend((node != self.app.node).then_some(node));
                pieces.push(framed(&Head::Problem(problem(&self.app, node, &why))).into());
            }
        }
        if seqs.len() == before {
            sources.pop();
        }
        Some(pieces)
    }
}

/// The size at which a read ends. Small, so that the bytes are still in the cache of the CPU when they are sent.
const READ_BYTES: u64 = 1 << 20;
