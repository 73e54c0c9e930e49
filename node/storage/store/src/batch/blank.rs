//! Replaces the text of records in a stored batch, which keeps its id like one that has lost records.

use bytes::Bytes;
use logmesh_base::batch::{self, Batch, BatchError, Covers, ERASURES_MAX, Erased, Notes, encode_with, id_of};
use logmesh_base::id::{BatchId, DeletionId};
use logmesh_base::record::{ChunkWriter, RecordRef};

/// Returns a record of a tenant without an erased text, or `None` if the record stays as it is.
pub type Blanks<'a> = dyn Fn(&str, &RecordRef<'_>) -> Option<Blanked> + Sync + 'a;

/// The new content of a record. It must not be longer than the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blanked {
    /// The erasure.
    pub by: DeletionId,
    /// The canonical bytes of the metadata.
    pub metadata: Vec<u8>,
    /// The line.
    pub line: String,
}

/// Returns a verified batch without the covered records and the blanked texts, or `None` if it has neither.
pub(crate) fn erase_and_blank(
    stored: &[u8],
    covers: &Covers<'_>,
    blanks: &Blanks<'_>,
) -> Result<Option<Vec<u8>>, BatchError> {
    let erased = batch::erase(stored, covers)?;
    Ok(blank(erased.as_deref().unwrap_or(stored), blanks)?.or(erased))
}

fn blank(stored: &[u8], blanks: &Blanks<'_>) -> Result<Option<Vec<u8>>, BatchError> {
    let Batch { segment, seq, tenant, chunks, notes } = Batch::decode(stored)?;
    if chunks.iter().flat_map(|chunk| chunk.records()).flatten().all(|record| blanks(tenant, &record).is_none()) {
        return Ok(None);
    }
    let (mut by, mut written) = (notes.erased.map(|erased| erased.by).unwrap_or_default(), Vec::new());
    for chunk in &chunks {
        let mut writer = ChunkWriter::new();
        for record in chunk.records() {
            let record = record?;
            let stream = writer.stream(chunk.streams[record.stream as usize]);
            let Some(blanked) = blanks(tenant, &record) else {
                writer.push_bytes(stream, record.timestamp, record.metadata, record.line);
                continue;
            };
            by.extend((by.len() < ERASURES_MAX).then_some(blanked.by));
            writer.push(stream, record.timestamp, &blanked.metadata, &blanked.line);
        }
        written.push(Bytes::from(writer.finish()));
    }
    let remaining = BatchId::of(&batch::encode(&segment, seq, tenant, &written));
    let erased = Some(Box::new(Erased { id: id_of(stored).ok_or(BatchError::Notes)?, remaining, by }));
    Ok(Some(encode_with(&Notes { accepted: notes.accepted, erased }, &segment, seq, tenant, &written)))
}
