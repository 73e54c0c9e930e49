//! Decides which twins are repeats. Twins are rows of a block with the same stream, time and line.
//!
//! The store does not know when a query takes two entries for equal. It relies on one rule: entries differ if their
//! metadata differs in more than the order of its pairs and in what a node may have detected.

use logmesh_base::record::{DETECTED_LEVEL, metadata_pairs};

use crate::sort_rows::Row;

/// Returns the rows that may be the same entry as an earlier row, and whether each of them has even the same bytes as its
/// twin. `rows` must be sorted by stream and time.
pub(crate) fn repeats(rows: &[Row<'_>]) -> (Vec<u32>, bool) {
    let (mut repeated, mut are_identical) = (Vec::new(), true);
    let (mut by_line, mut start) = (Vec::new(), 0);
    for same in rows.chunk_by(|one, other| (one.stream, one.timestamp) == (other.stream, other.timestamp)) {
        by_line.clear();
        by_line.extend((start..).zip(same).map(|(at, row)| (row.line, at, row.metadata)));
        by_line.sort_unstable();
        start += same.len() as u32;
        for twins in by_line.chunk_by(|one, other| one.0 == other.0) {
            if twins.iter().all(|twin| twin.2 == twins[0].2) {
                repeated.extend(twins[1..].iter().map(|twin| twin.1));
                continue;
            }
            let mut by_pairs: Vec<_> =
                twins.iter().map(|(_, at, metadata)| (sent_pairs(metadata), *at, *metadata)).collect();
            by_pairs.sort_unstable();
            for pair in by_pairs.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
                repeated.push(pair[1].1);
                are_identical &= pair[0].2 == pair[1].2;
            }
        }
    }
    repeated.sort_unstable();
    (repeated, are_identical)
}

/// Returns the sorted pairs that no node can have detected.
fn sent_pairs(metadata: &[u8]) -> Vec<(&str, &str)> {
    let mut pairs = metadata_pairs(metadata);
    pairs.retain(|(name, _)| !name.starts_with(DETECTED_LEVEL));
    pairs.sort_unstable();
    pairs
}

#[cfg(test)]
mod tests {
    use logmesh_base::record::put_metadata;

    use super::*;

    /// Checks rows that have one line and time, and metadata such as `a=1 b=2`.
    fn check(metadata: &[&str], expected: (&[u32], bool)) {
        let encode = |pairs: &&str| {
            let (mut bytes, pairs) = (Vec::new(), pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap()));
            pairs.for_each(|(name, value)| put_metadata(&mut bytes, name, value));
            bytes
        };
        let encoded: Vec<Vec<u8>> = metadata.iter().map(encode).collect();
        let mut rows = vec![Row { stream: 0, timestamp: 0, metadata: &[], line: b"x" }];
        rows.extend(encoded.iter().map(|metadata| Row { stream: 0, timestamp: 1, metadata, line: b"x" }));
        let (repeated, are_identical) = repeats(&rows);
        assert_eq!((&repeated[..], are_identical), expected, "{metadata:?}");
    }

    #[test]
    fn twins_are_repeats_only_if_the_sender_gave_them_the_same_metadata() {
        check(&["", "", ""], (&[2, 3], true));
        check(&["a=1", "a=2", "", "a="], (&[], true));
        check(&["a=1", "a=2", "a=1", "a=2"], (&[3, 4], true));
        check(&["a=1", "a=1 a=1"], (&[], true));
        check(&["a=1 b=2", "b=2 a=1"], (&[2], false));
        check(&["a=1 detected_level=info", "a=2", "a=1 detected_level=audit"], (&[3], false));
    }
}
