//! Keeps the rows with the smallest hashes of their numbers, so that the order of a file does not matter.

use std::collections::BTreeMap;

use logmesh_api::baselines::FILE_BYTES_MAX;

/// Some rows of a file.
#[derive(Debug)]
pub(super) struct Sample<T> {
    /// Number of rows in the file.
    pub(super) rows: u64,
    /// The number, size and content of each row.
    kept: BTreeMap<u64, (u64, usize, T)>,
    bytes: usize,
    /// The smallest hash that was left out.
    bound: Option<u64>,
}

impl<T> Sample<T> {
    pub(super) fn new() -> Self {
        Self { rows: 0, kept: BTreeMap::new(), bytes: 0, bound: None }
    }

    /// Counts a row. `row` returns its size as JSON and its content, if the sample needs it.
    pub(super) fn add(&mut self, row: impl FnOnce() -> (usize, T)) {
        self.rows += 1;
        let hash = blake3::hash(&self.rows.to_le_bytes());
        let hash = u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"));
        if self.bound.is_some_and(|bound| hash >= bound) {
            return;
        }
        let (bytes, row) = row();
        self.bytes += bytes;
        self.kept.insert(hash, (self.rows, bytes, row));
        while self.kept.len() > ROWS_MAX || self.bytes > FILE_BYTES_MAX / 2 {
            let (hash, (_, bytes, _)) = self.kept.pop_last().expect("only rows have a size");
            (self.bound, self.bytes) = (Some(hash), self.bytes - bytes);
        }
    }

    /// Returns the rows in the order of the file.
    pub(super) fn into_rows(self) -> Vec<T> {
        BTreeMap::from_iter(self.kept.into_values().map(|(number, _, row)| (number, row))).into_values().collect()
    }
}

/// Maximum rows in the sample. Nodes examine no more.
pub(super) const ROWS_MAX: usize = 10_000;
