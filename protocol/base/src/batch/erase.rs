//! Removes records from a stored batch, which keeps its id.
//!
//! The remaining records form canonical bytes again, without the streams and chunks that have become empty. These bytes
//! depend only on which records remain, not on the order of the erasures.

use super::{Batch, BatchError, ERASURES_MAX, Erased, Notes, encode_written, id_of};
use crate::id::{BatchId, DeletionId};
use crate::record::{ChunkWriter, RecordRef};

/// Returns an erasure that covers a record, given its tenant and the canonical labels of its stream.
pub type Covers<'a> = dyn Fn(&str, &[u8], &RecordRef<'_>) -> Option<DeletionId> + 'a;

/// Returns a stored batch without the covered records, or `None` if it has none. The caller must have verified `stored`
/// against its id, because the result proves its own bytes.
pub fn erase(stored: &[u8], covers: &Covers<'_>) -> Result<Option<Vec<u8>>, BatchError> {
    let batch = Batch::decode(stored)?;
    let mut by = batch.notes.erased.as_ref().map(|erased| erased.by.clone()).unwrap_or_default();
    let (mut chunks, mut is_changed) = (Vec::new(), false);
    for chunk in &batch.chunks {
        let mut writer = ChunkWriter::new();
        for record in chunk.records() {
            let record = record?;
            let labels = chunk.streams[record.stream as usize];
            if let Some(erasure) = covers(batch.tenant, labels, &record) {
                // At the limit, records are still removed, but their erasures are not listed.
                by.extend((by.len() < ERASURES_MAX).then_some(erasure));
                is_changed = true;
                continue;
            }
            let stream = writer.stream(labels);
            writer.push_bytes(stream, record.timestamp, record.metadata, record.line);
        }
        chunks.extend((writer.record_count() > 0).then_some(writer));
    }
    if !is_changed {
        return Ok(None);
    }
    let canonical = encode_written(&Notes::default(), &batch.segment, batch.seq, batch.tenant, chunks);
    let erased = Erased { id: id_of(stored).ok_or(BatchError::Notes)?, remaining: BatchId::of(&canonical), by };
    let notes = Notes { erased: Some(Box::new(erased)), ..batch.notes };
    Ok(Some([notes.prefix(), canonical].concat()))
}
