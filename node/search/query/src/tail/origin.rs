//! The part of a tail that runs on each origin: evaluates the query on newly stored batches, so only matching entries
//! are sent.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_logql::{Part, Partial};
use logmesh_protocol::batch::Batch;
use logmesh_protocol::record::{Labels, RecordRef};
use logmesh_protocol::rows::{Rows, StreamRows};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_template::Interrupt;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::{Dropped, TailUpdate};
use crate::feed::{Follower, Taken};
use crate::mask::{Deleted, Masks};

/// Evaluates the batches of `follower` and sends the results, until the receiver of `updates` is dropped. If that
/// channel is full, drops the entries, and reports the loss with the next update.
pub(super) async fn evaluate(
    mut follower: Follower,
    (tenant, part): (String, Part),
    deleted: watch::Receiver<Deleted>,
    updates: mpsc::Sender<TailUpdate>,
) {
    let mut evaluator = Evaluator { tenant, part, known: HashMap::new() };
    let mut dropped = Dropped::default();
    // Confirms that the tail has started.
    if updates.send(TailUpdate::default()).await.is_err() {
        return;
    }
    loop {
        let taken = tokio::select! {
            taken = follower.take() => taken,
            () = updates.closed() => return,
            () = sleep(DROPPED_PAUSE), if !dropped.is_empty() => Taken::default(),
        };
        // Wait a moment, so that batches that arrive together are evaluated together.
        let _ = timeout(GROUP_PAUSE, updates.closed()).await;
        if updates.is_closed() {
            return;
        }
        let masks = deleted.borrow().masks.clone();
        let interrupt = Interrupt::default();
        let watched = interrupt.clone();
        let mut evaluated = tokio::task::spawn_blocking(move || {
            let found = watched.within(|| evaluator.run(&taken, (&masks, &watched)));
            (evaluator, found)
        });
        let evaluated = tokio::select! {
            evaluated = &mut evaluated => evaluated,
            _ = timeout(EVALUATION_MAX, updates.closed()) => {
                interrupt.raise();
                evaluated.await
            }
        };
        let Ok((returned, found)) = evaluated else { return };
        evaluator = returned;
        for mut update in found {
            update.dropped.add(std::mem::take(&mut dropped));
            if let Err(mpsc::error::TrySendError::Full(update) | mpsc::error::TrySendError::Closed(update)) =
                updates.try_send(update)
            {
                dropped = update.into_dropped();
            }
        }
    }
}

/// Evaluates the query of one tail.
struct Evaluator {
    tenant: String,
    part: Part,
    /// Cache from the encoded labels of a stream to the decoded ones, or to `None` if the stream does not match the
    /// query.
    known: HashMap<Vec<u8>, Option<Arc<Labels>>>,
}

impl Evaluator {
    fn run(&mut self, taken: &Taken, (masks, interrupt): (&Masks, &Interrupt)) -> Vec<TailUpdate> {
        let (mut updates, mut bytes) = (Vec::new(), 0);
        let mut missed = Dropped { count: taken.missed, ..Dropped::default() };
        for body in &taken.bodies {
            let Some(rows) = self.rows_of(body, masks) else { continue };
            match (bytes < GROUP_BYTES_MAX).then(|| self.partial(&rows, interrupt)).flatten() {
                Some(partial) => {
                    bytes += partial.size_bytes();
                    let parts = partial.split(UPDATE_BYTES).into_iter();
                    updates.extend(parts.map(TailUpdate::of).filter(TailUpdate::has_entries));
                }
                // The result exceeds a limit, or the evaluation took too long.
                None => missed.add(Dropped::of_rows(&rows)),
            }
        }
        if updates.is_empty() {
            updates.push(TailUpdate::default());
        }
        updates[0].dropped.add(missed);
        updates
    }

    fn partial(&self, rows: &Rows, interrupt: &Interrupt) -> Option<Partial> {
        let mut runner = self.part.runner().ok()?.until(interrupt);
        let _ = runner.add_rows(rows).ok()?;
        runner.finish().ok()
    }

    /// Returns the rows of a batch whose streams match, without deleted records. Returns `None` if there are none.
    fn rows_of(&mut self, body: &Bytes, masks: &Masks) -> Option<Rows> {
        // Decoding cannot fail, because this node has just encoded the batch.
        let canonical = lz4::block::decompress(body, None).ok()?;
        let batch = Batch::decode(&canonical).ok()?;
        let mut streams: BTreeMap<&[u8], (Arc<Labels>, Vec<RecordRef<'_>>)> = BTreeMap::new();
        for chunk in &batch.chunks {
            let labels: Vec<_> = chunk.streams.iter().map(|bytes| self.resolve(bytes)).collect();
            for record in chunk.records() {
                let record = record.ok()?;
                let at = record.stream as usize;
                if let Some(labels) = labels.get(at)?.clone() {
                    streams.entry(chunk.streams[at]).or_insert((labels, Vec::new())).1.push(record);
                }
            }
        }
        let mut rows = columns(streams.into_values());
        if let Some(mask) = masks.mask(&self.tenant, bounds(&rows)?) {
            mask.apply(&mut rows);
        }
        (!rows.is_empty()).then_some(rows)
    }

    fn resolve(&mut self, bytes: &[u8]) -> Option<Arc<Labels>> {
        if let Some(known) = self.known.get(bytes) {
            return known.clone();
        }
        let labels = Labels::from_bytes(bytes).ok().filter(|labels| self.part.matches(labels)).map(Arc::new);
        if self.known.len() >= STREAMS_KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(bytes.to_vec(), labels.clone());
        labels
    }
}

/// Converts records to rows, sorted by time within each stream.
fn columns<'a>(streams: impl Iterator<Item = (Arc<Labels>, Vec<RecordRef<'a>>)>) -> Rows {
    let mut rows = Rows::default();
    let mut lines = Vec::new();
    for (labels, mut records) in streams {
        // The sort must be stable, so that records with equal timestamps keep their order.
        records.sort_by_key(|record| record.timestamp);
        let first = rows.timestamps.len();
        for record in records {
            rows.timestamps.push(record.timestamp);
            lines.extend_from_slice(record.line);
            rows.line_ends.push(u32::try_from(lines.len()).expect("batches have a size limit"));
            rows.metadata_at.push(u32::try_from(rows.metadata.len()).expect("batches have a size limit"));
            rows.metadata.push(Bytes::copy_from_slice(record.metadata));
        }
        rows.streams.push(StreamRows { labels, rows: first..rows.timestamps.len() });
    }
    rows.lines = lines.into();
    rows
}

fn bounds(rows: &Rows) -> Option<TimeRange> {
    let (first, last) = (rows.timestamps.iter().min()?, rows.timestamps.iter().max()?);
    Some(TimeRange { start: *first, end: Timestamp::from_nanos(last.as_nanos().saturating_add(1)) })
}

/// How long the evaluator waits for more batches after the first.
const GROUP_PAUSE: Duration = Duration::from_millis(20);
/// Maximum time until dropped entries are reported. Usually the next update reports them. If no batch arrives within
/// this time, the node sends an update without entries.
const DROPPED_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time to evaluate a group of batches. Entries that are not evaluated by then are dropped. A guess: a query
/// that takes longer would never catch up.
const EVALUATION_MAX: Duration = Duration::from_secs(5);
/// Size of the entries of a group of batches from which the other batches are dropped. Templates can make lines much longer.
const GROUP_BYTES_MAX: usize = 32 << 20;
/// Approximate maximum size of an update.
const UPDATE_BYTES: usize = 256 << 10;
/// Maximum streams in the cache of one tail. When the cache is full, it is cleared.
const STREAMS_KNOWN_MAX: usize = 1 << 14;
