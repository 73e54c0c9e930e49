//! Keeps the notes of batches ([`Notes`]) in the header of their extent.

use logmesh_base::batch::{Batch, Notes};

use crate::columns::ColumnError;
use crate::header::Header;
use crate::sections::Tag;

/// Returns the section with the notes of an extent's batches. It is empty if no batch has any.
pub(crate) fn encode(batches: &[Batch<'_>]) -> Vec<u8> {
    let (mut out, mut previous) = (Vec::new(), 0);
    if batches.iter().any(|batch| !batch.notes.is_empty()) {
        batches.iter().for_each(|batch| batch.notes.put(&mut out, &mut previous));
    }
    out
}

/// Returns the notes of each batch of an extent.
pub(crate) fn decode(header: &Header) -> Result<Vec<Notes>, ColumnError> {
    let Some(mut input) = header.sections.get(Tag::Notes) else {
        return Ok(vec![Notes::default(); header.sizes.len()]);
    };
    let mut previous = 0;
    let notes = header.sizes.iter().map(|_| Notes::take(&mut input, &mut previous)).collect::<Result<_, _>>();
    notes.ok().filter(|_| input.is_empty()).ok_or(ColumnError::Length)
}

/// Returns whether a batch of an extent may have lost records.
pub(crate) fn has_erased(header: &Header) -> bool {
    decode(header).ok().is_none_or(|notes| notes.iter().any(|notes| notes.erased.is_some()))
}
