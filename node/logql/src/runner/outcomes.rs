//! Remembers the results of a pipeline for the rows of a block, so that it runs once for all rows with equal excerpts and
//! metadata.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::Rows;

use crate::pipeline::Pipeline;

/// The known results for some rows. The pipeline must not depend on the time of a row.
pub(super) struct Outcomes<'a, T> {
    rows: &'a Rows,
    /// The excerpt of each row. Empty if the rows have no text.
    excerpt_at: &'a [u32],
    /// The metadata of each row. Empty if the pipeline does not need it.
    metadata_at: &'a [u32],
    /// The stream for which the results are valid.
    stream: Option<&'a Labels>,
    /// The results for the first metadata by excerpt, and the excerpts that have one.
    first: (Vec<Option<T>>, Vec<u32>),
    /// The other results, by metadata and excerpt.
    others: HashMap<(u32, u32), T, RandomState>,
}

impl<'a, T: Copy> Outcomes<'a, T> {
    pub(super) fn new(rows: &'a Rows, needs_metadata: bool) -> Self {
        let (excerpt_at, count) = rows.excerpts.as_ref().map_or((&[][..], 1), |all| (&all.at[..], all.ends.len()));
        let metadata_at = if needs_metadata { &rows.metadata_at[..] } else { &[] };
        let first = (vec![None; count], Vec::new());
        Self { rows, excerpt_at, metadata_at, stream: None, first, others: HashMap::default() }
    }

    /// Begins the rows of a stream. Keeps the results if they are valid for this stream, too.
    pub(super) fn begin(&mut self, stream: &'a Labels, pipeline: &Pipeline) {
        if self.stream.replace(stream).is_some_and(|previous| !pipeline.treats_alike(previous, stream)) {
            self.first.1.drain(..).for_each(|excerpt| self.first.0[excerpt as usize] = None);
            self.others.clear();
        }
    }

    /// Returns the result of a row, if it is known.
    #[inline]
    pub(super) fn find(&self, row: usize) -> Option<T> {
        match self.key(row) {
            (0, excerpt) => self.first.0[excerpt as usize],
            key => self.others.get(&key).copied(),
        }
    }

    /// Remembers the result of a row, and returns it.
    pub(super) fn insert(&mut self, row: usize, outcome: T) -> T {
        match self.key(row) {
            (0, excerpt) => {
                self.first.0[excerpt as usize] = Some(outcome);
                self.first.1.push(excerpt);
            }
            key => _ = self.others.insert(key, outcome),
        }
        outcome
    }

    /// Returns the excerpt of a row.
    pub(super) fn text(&self, row: usize) -> &'a [u8] {
        self.rows.excerpts.as_ref().map_or(&[], |excerpts| excerpts.get(excerpts.at[row] as usize))
    }

    #[inline]
    fn key(&self, row: usize) -> (u32, u32) {
        (self.metadata_at.get(row).copied().unwrap_or(0), self.excerpt_at.get(row).copied().unwrap_or(0))
    }
}
