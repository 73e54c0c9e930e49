//! The section of a block that lists its rows [with escaped letters](logmesh_base::escapes::has_escaped_letters). Most blocks
//! have none, so that a search for words need not look for any.
//!
//! Format: the number of rows, and each row. The number 0 stands for more than [`ROWS_MAX`].

use logmesh_base::varint::put_u64;
use logmesh_blocks::RowSet;

use crate::columns::{take_count, take_u32};
use crate::header::BlockEntry;
use crate::sections::Tag;

/// Adds the section for these rows, which ascend.
pub(crate) fn add(entry: &mut BlockEntry, rows: &[u32]) {
    if rows.is_empty() {
        if !is_list_known(entry) {
            entry.sections.insert(Tag::NoEscapedRows, vec![0]);
        }
        return;
    }
    let (listed, mut bytes) = (if rows.len() > ROWS_MAX { &[] } else { rows }, Vec::new());
    put_u64(&mut bytes, listed.len() as u64);
    listed.iter().for_each(|row| put_u64(&mut bytes, u64::from(*row)));
    entry.sections.insert(Tag::EscapedRows, bytes);
}

/// Returns the rows that may have escaped letters.
pub(crate) fn of(entry: &BlockEntry) -> RowSet {
    let Some(mut input) = entry.sections.get(Tag::EscapedRows) else {
        return if is_list_known(entry) { RowSet::none() } else { RowSet::All };
    };
    let rows = take_count(&mut input).and_then(|count| (0..count).map(|_| take_u32(&mut input)).collect());
    let rows: Vec<u32> = rows.unwrap_or_default();
    let fits = rows.last().is_some_and(|last| (*last as usize) < entry.row_count());
    if fits && rows.is_sorted_by(|one, next| one < next) { RowSet::Some(rows) } else { RowSet::All }
}

/// Whether a missing list means that no row has escaped letters. The releases up to 393e3fe have written no lists, and neither
/// of these sections.
fn is_list_known(entry: &BlockEntry) -> bool {
    [Tag::TallySizes, Tag::NoEscapedRows].into_iter().any(|tag| entry.sections.get(tag).is_some())
}

/// Maximum listed rows, because headers stay in memory. With more, a search looks at all rows that have a percent sign.
const ROWS_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_row_of_a_block_without_sections_may_have_escaped_letters() {
        let mut entry = BlockEntry { stream_rows: vec![3], ..BlockEntry::default() };
        assert_eq!(of(&entry), RowSet::All);
        add(&mut entry, &[]);
        assert_eq!(of(&entry), RowSet::none());
    }
}
