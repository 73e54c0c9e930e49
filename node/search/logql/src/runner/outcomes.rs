//! Remembers the results of a pipeline for the rows of a block, so that it runs once for all rows with equal excerpts and
//! metadata.

use std::collections::HashMap;
use std::ops::Range;

use foldhash::fast::RandomState;
use logmesh_base::record::Labels;
use logmesh_base::rows::Rows;

use crate::pipeline::Pipeline;

/// The known results for some rows. The pipeline must not depend on the time of a row.
pub(super) struct Outcomes<'a, T> {
    rows: &'a Rows,
    /// The excerpt of each row. Empty if the rows have no text.
    excerpt_at: &'a [u32],
    excerpt_count: usize,
    /// The metadata of each row. Empty if the pipeline does not need it.
    metadata_at: &'a [u32],
    /// The stream for which the results are valid.
    stream: Option<&'a Labels>,
    /// The results, each with its key.
    results: Vec<(T, usize)>,
    /// The index of the result for each of the first keys, or [`UNKNOWN`].
    first: Vec<u32>,
    /// The indexes for the other keys.
    others: HashMap<usize, u32, RandomState>,
}

impl<'a, T: Copy> Outcomes<'a, T> {
    pub(super) fn new(rows: &'a Rows, needs_metadata: bool) -> Self {
        let (excerpt_at, excerpt_count) =
            rows.excerpts.as_ref().map_or((&[][..], 1), |all| (&all.at[..], all.ends.len()));
        let metadata_at = if needs_metadata { &rows.metadata_at[..] } else { &[] };
        let key_count = excerpt_count * if metadata_at.is_empty() { 1 } else { rows.metadata.len() };
        let first = vec![UNKNOWN; key_count.min(excerpt_count + KEYS_PER_ROW * rows.len())];
        let (results, others) = Default::default();
        Self { rows, excerpt_at, excerpt_count, metadata_at, stream: None, results, first, others }
    }

    /// Begins the rows of a stream. Keeps the results if they are valid for this stream, too.
    pub(super) fn begin(&mut self, stream: &'a Labels, pipeline: &Pipeline) {
        if self.stream.replace(stream).is_some_and(|previous| !pipeline.treats_alike(previous, stream)) {
            for (_, key) in self.results.drain(..) {
                self.first.get_mut(key).into_iter().for_each(|at| *at = UNKNOWN);
            }
            self.others.clear();
        }
    }

    /// Returns the result of a row, if it is known.
    #[inline]
    pub(super) fn find(&self, row: usize) -> Option<T> {
        let key = self.key(row);
        let at = self.first.get(key).or_else(|| self.others.get(&key))?;
        self.results.get(*at as usize).map(|(result, _)| *result)
    }

    /// Remembers the result of a row, and returns it.
    pub(super) fn insert(&mut self, row: usize, outcome: T) -> T {
        let (key, at) = (self.key(row), self.results.len() as u32);
        self.results.push((outcome, key));
        match self.first.get_mut(key) {
            Some(place) => *place = at,
            None => _ = self.others.insert(key, at),
        }
        outcome
    }

    /// Returns the end of the first rows of a range that have the same result, because they have the same key.
    #[inline]
    pub(super) fn alike_until(&self, rows: Range<usize>) -> usize {
        let [excerpts, metadata] =
            [self.excerpt_at, self.metadata_at].map(|codes| codes.get(rows.clone()).unwrap_or(&[]));
        let len = match (excerpts, metadata) {
            ([first, ..], [other, ..]) => excerpts.iter().zip(metadata).position(|codes| codes != (first, other)),
            (codes @ [first, ..], []) | ([], codes @ [first, ..]) => codes.iter().position(|code| code != first),
            ([], []) => None,
        };
        len.map_or(rows.end, |len| rows.start + len)
    }

    /// Returns the excerpt of a row.
    pub(super) fn text(&self, row: usize) -> &'a [u8] {
        self.rows.excerpts.as_ref().map_or(&[], |excerpts| excerpts.get(excerpts.at[row] as usize))
    }

    #[inline]
    fn key(&self, row: usize) -> usize {
        let code = |codes: &[u32]| codes.get(row).map_or(0, |code| *code as usize);
        code(self.metadata_at) * self.excerpt_count + code(self.excerpt_at)
    }
}

impl Outcomes<'_, bool> {
    /// Removes rows from the front of `rows` for as long as their results are found quickly, and writes those that pass to
    /// `passing`, from the index `count` on. Returns the new count. `passing` must have space for all rows.
    pub(super) fn take_known(&self, rows: &mut Range<usize>, passing: &mut [u32], mut count: usize) -> usize {
        let codes = match (self.excerpt_count, self.metadata_at) {
            (_, []) => self.excerpt_at,
            (1, metadata_at) => metadata_at,
            _ => return count,
        };
        let (first, results, mut row) = (&self.first[..], &self.results[..], rows.start);
        for code in codes.get(rows.clone()).unwrap_or_default() {
            let Some((passes, _)) = first.get(*code as usize).and_then(|at| results.get(*at as usize)) else { break };
            // Has no branch, because the processor could not predict it.
            passing[count] = row as u32;
            (count, row) = (count + usize::from(*passes), row + 1);
        }
        rows.start = row;
        count
    }
}

const UNKNOWN: u32 = u32::MAX;
/// Number of keys for each row that have a place in a table. Clearing a larger one would cost more than hashing.
const KEYS_PER_ROW: usize = 4;
