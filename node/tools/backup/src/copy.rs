//! Copies batches from the mesh into new objects.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use logmesh_api::transfer::{self, Batches, Head, Inventory, Wanted};
use logmesh_bucket::{BucketError, Draft};
use logmesh_protocol::codec::LARGE_BYTES_MAX;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::object::{Encoder, Ending, ExtentCopy};
use parking_lot::Mutex;

use super::link::{Link, Setback};
use super::manifest::Entry;
use super::site::Site;
use super::work::{Progress, WORKERS, in_parallel};

/// One attempt to copy batches.
pub(super) struct Round<'a> {
    link: &'a Link,
    site: &'a Site,
    progress: &'a Progress,
    /// The objects that were written.
    pub(super) written: Mutex<Vec<Entry>>,
    /// Why nodes have not sent batches.
    pub(super) problems: Mutex<BTreeSet<String>>,
}

/// An object that is being written.
#[derive(Default)]
struct Unfinished {
    encoder: Encoder,
    /// Begins with the first bytes.
    draft: Option<Draft>,
}

impl<'a> Round<'a> {
    pub(super) fn new(link: &'a Link, site: &'a Site, progress: &'a Progress) -> Self {
        Self { link, site, progress, written: Mutex::default(), problems: Mutex::default() }
    }

    /// Copies those of `batches` that a live node sends.
    pub(super) fn copy(&self, batches: &Batches, inventory: &Inventory) -> Result<(), Setback> {
        self.progress.expect(batches.len());
        in_parallel(jobs(batches, inventory), |mut wanted| {
            while !wanted.is_empty() {
                let received = self.copy_some(&wanted)?;
                if received.is_empty() {
                    break;
                }
                wanted.iter_mut().for_each(|one| one.seqs = received.lacking(&one.segment, &one.seqs));
                wanted.retain(|one| !one.seqs.is_empty());
            }
            Ok(())
        })
    }

    /// Writes the extents of one answer, which usually become one object. Returns their batches.
    fn copy_some(&self, wanted: &[Wanted]) -> Result<Batches, Setback> {
        // Objects grow with the backup. Restoring a small one then touches little new memory, and keeps all workers busy.
        let bytes_max = (self.progress.bytes() / GROWTH_DIVISOR).max(FIRST_OBJECT_BYTES);
        let mut answer = self.progress.time("receive", || self.link.extents(bytes_max, wanted))?;
        let (mut object, mut received) = (Unfinished::default(), Batches::default());
        let broken = |error| Setback::passing(format!("the answer of the node broke off: {error}"));
        while let Some(extent) = self.progress.time("receive", || self.next_extent(&mut answer)).map_err(broken)? {
            if !object.encoder.fits(&extent) {
                self.finish(std::mem::take(&mut object))?;
            }
            match self.progress.time("hash", || object.encoder.add(&extent)) {
                Ok(pieces) => {
                    pieces.iter().try_for_each(|piece| self.append(&mut object.draft, piece))?;
                    received.add(extent.id.segment, &extent.id.seqs());
                }
                Err(error) => {
                    _ = self.problems.lock().insert(format!("an extent of {} arrived {error}", extent.id.segment))
                }
            }
        }
        self.finish(object).map(|()| received)
    }

    fn next_extent(&self, answer: &mut impl Read) -> io::Result<Option<ExtentCopy>> {
        loop {
            let mut length = [0; 4];
            answer.read_exact(&mut length)?;
            match transfer::decode(&read_bytes(answer, u32::from_le_bytes(length))?).map_err(io::Error::other)? {
                Head::Extent { id, ledger, bytes } => {
                    return Ok(Some(ExtentCopy { id, ledger, bytes: read_bytes(answer, bytes)?.into() }));
                }
                Head::Problem(why) => _ = self.problems.lock().insert(why),
                // The connection is used again only if its answer was read to the end.
                Head::End => return answer.read(&mut [0]).map(|_| None),
            }
        }
    }

    fn append(&self, draft: &mut Option<Draft>, bytes: &[u8]) -> Result<(), Setback> {
        let append = || match draft {
            Some(draft) => draft.append(bytes),
            None => draft.insert(self.site.draft()?).append(bytes),
        };
        self.progress.time("write", append).map_err(lasting)
    }

    fn finish(&self, Unfinished { encoder, draft }: Unfinished) -> Result<(), Setback> {
        let (Some(Ending { bytes, object_bytes, name, footer }), Some(mut draft)) = (encoder.finish(), draft) else {
            return Ok(());
        };
        let put = || draft.append(&bytes).and_then(|()| self.site.put_draft(&name, draft));
        self.progress.time("commit", put).map_err(lasting)?;
        let entry = Entry::new(name, object_bytes, &footer);
        self.progress.advance(entry.batches.len(), entry.bytes);
        self.written.lock().push(entry);
        Ok(())
    }
}

/// The bucket has repeated its request already.
fn lasting(error: BucketError) -> Setback {
    Setback::Lasting(error.into())
}

/// Divides the batches into lists of one hour and class, the oldest first, because it expires first. A large hour is divided
/// among the workers.
fn jobs(batches: &Batches, inventory: &Inventory) -> Vec<Vec<Wanted>> {
    let mut hours: BTreeMap<_, Vec<Wanted>> = BTreeMap::new();
    for (segment, seqs) in batches.iter() {
        let has_some = |(_, held): &&(NodeId, SeqSet)| !held.intersection(seqs).is_empty();
        let mut sources: Vec<_> = inventory.sources.get(&segment).into_iter().flatten().filter(has_some).collect();
        // The last one is asked first. The origin seals first, so its extents need no work.
        sources.sort_by_key(|(node, held)| (held.is_superset(seqs), *node == segment.origin()));
        let sources = sources.into_iter().map(|(node, _)| *node).collect();
        hours.entry((segment.window, segment.class())).or_default().push(Wanted {
            segment,
            seqs: seqs.clone(),
            sources,
        });
    }
    let divide = |hour: Vec<Wanted>| {
        let is_large = hour.iter().map(|wanted| wanted.seqs.len()).sum::<u64>() > SMALL_HOUR_BATCHES_MAX;
        let length = hour.len().div_ceil(if is_large { WORKERS } else { 1 });
        Vec::from_iter(hour.chunks(length.min(SEGMENTS_MAX)).map(<[Wanted]>::to_vec))
    };
    hours.into_values().flat_map(divide).collect()
}

fn read_bytes(answer: &mut impl Read, length: u32) -> io::Result<Vec<u8>> {
    if length as usize > LARGE_BYTES_MAX {
        return Err(io::Error::other("a part is too large"));
    }
    let mut bytes = Vec::with_capacity(length as usize);
    let read = answer.take(length.into()).read_to_end(&mut bytes)?;
    if read == length as usize { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// The size of the first objects of a backup.
const FIRST_OBJECT_BYTES: u64 = 8 << 20;
/// Later objects have this fraction of what was copied, up to [`transfer::OBJECT_BYTES`].
const GROWTH_DIVISOR: u64 = 16;
/// An hour with at most this many batches is one job. A guess.
const SMALL_HOUR_BATCHES_MAX: u64 = 256;
/// Maximum segments in one request.
const SEGMENTS_MAX: usize = 1024;
