//! Fetches extents for a backup: from this node if it has them, and otherwise from the first peer that sends them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, Stream, StreamExt};
use logmesh_api::transfer::{Head, OBJECT_BYTES, Wanted, framed};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Input;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::object::{EXTENTS_MAX, ExtentCopy};
use tokio::task::spawn_blocking;

use super::{STOPPING, peers, problem};
use crate::services::Services;

/// Returns the body of the answer to a list of [`Wanted`]. It holds only a few extents in memory.
pub fn extents(services: Arc<Services>, bytes_max: u64, mut wanted: Vec<Wanted>) -> impl Stream<Item = Bytes> {
    // The last source is asked first.
    wanted.iter_mut().for_each(|wanted| wanted.sources.sort_by_key(|node| *node == services.node));
    let bytes_max = bytes_max.min(OBJECT_BYTES);
    let fetch =
        Fetch { services, bytes_max, wanted: wanted.into(), failed: BTreeSet::new(), bytes: 0, extents: 0, width: 1 };
    let pieces = stream::unfold(fetch, |mut fetch| async move { Some((stream::iter(fetch.next().await?), fetch)) });
    pieces.flatten().chain(stream::iter([framed(&Head::End).into()]))
}

/// Returns some of the batches `seqs` from this node's store, or none if it has none that is intact. They have no
/// erased records, even if the store still does.
pub(super) async fn read_here(
    services: &Services,
    segment: SegmentId,
    seqs: SeqSet,
) -> Result<Vec<ExtentCopy>, String> {
    let permit = services.transfers.reads.clone().acquire_owned().await.map_err(|_| STOPPING)?;
    let (store, masks) = (services.store.clone(), services.deleted.borrow().masks.clone());
    let gathered = spawn_blocking(move || {
        let _permit = permit;
        let mut gathered = store.extents_for_object(&segment, &seqs, READ_BYTES).map_err(|error| error.to_string())?;
        let eraser = masks.eraser(&masks.erasures())?;
        for extent in gathered.extents.iter_mut().filter(|_| masks.has_erasures()) {
            if let Some(erased) = eraser.erase_extent(&store, extent).map_err(|error| error.to_string())? {
                *extent = erased;
            }
        }
        Ok::<_, String>(gathered)
    });
    let gathered = gathered.await.map_err(|error| error.to_string())??;
    if !gathered.damaged.is_empty() {
        services.mesh.tell(Input::Verified { segment, damaged: gathered.damaged, whole: false }).await;
    }
    Ok(gathered.extents)
}

/// The state of one answer.
struct Fetch {
    services: Arc<Services>,
    /// The size at which the answer ends.
    bytes_max: u64,
    wanted: VecDeque<Wanted>,
    /// The peers that have failed. They are not asked again, because each attempt can take long.
    failed: BTreeSet<NodeId>,
    /// The size and the number of the extents so far.
    bytes: u64,
    extents: usize,
    /// The number of segments that are read at the same time. It grows while they are small.
    width: usize,
}

impl Fetch {
    /// Asks one node for each of the next segments. Returns the next pieces of the answer, or `None` at its end.
    async fn next(&mut self) -> Option<Vec<Bytes>> {
        if self.wanted.is_empty() || self.bytes >= self.bytes_max || self.extents >= EXTENTS_MAX / 2 {
            return None;
        }
        let mut asked = Vec::new();
        while asked.len() < self.width
            && let Some(mut wanted) = self.wanted.pop_front()
        {
            wanted.sources.retain(|node| !self.failed.contains(node));
            asked.extend(wanted.sources.last().copied().filter(|_| !wanted.seqs.is_empty()).map(|node| (node, wanted)));
        }
        let reads = asked.iter().map(|(node, wanted)| read_from(&self.services, *node, wanted));
        let (reads, before, mut pieces) = (join_all(Vec::from_iter(reads)).await, self.bytes, Vec::new());
        for ((node, wanted), read) in asked.iter_mut().zip(reads) {
            pieces.extend(self.take(*node, wanted, read));
        }
        asked.into_iter().rev().for_each(|(_, wanted)| self.wanted.push_front(wanted));
        self.width = if self.bytes - before < READ_BYTES { WIDTH_MAX.min(2 * self.width) } else { 1 };
        Some(pieces)
    }

    /// Notes what a node has sent, and returns it as pieces of the answer.
    fn take(&mut self, node: NodeId, wanted: &mut Wanted, read: Result<Vec<ExtentCopy>, String>) -> Vec<Bytes> {
        let Wanted { seqs, sources, .. } = wanted;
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
                self.failed.extend((node != self.services.node).then_some(node));
                pieces.push(framed(&Head::Problem(problem(&self.services, node, &why))).into());
            }
        }
        if seqs.len() == before {
            sources.pop();
        }
        pieces
    }
}

async fn read_from(services: &Services, node: NodeId, wanted: &Wanted) -> Result<Vec<ExtentCopy>, String> {
    match node == services.node {
        true => read_here(services, wanted.segment, wanted.seqs.clone()).await,
        false => peers::read(services, node, wanted.segment, wanted.seqs.clone()).await,
    }
}

/// The size at which a read ends. Small, so that the bytes are still in the cache of the CPU when they are sent.
const READ_BYTES: u64 = 1 << 20;
/// Maximum segments that one answer reads at the same time, so that tiny ones do not take a round trip each.
const WIDTH_MAX: usize = 8;
