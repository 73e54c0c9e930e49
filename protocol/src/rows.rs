//! Records as columns: what the store returns to the query engine, both from sealed blocks and from the tail.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::record::Labels;
use crate::time::Timestamp;

/// Rows of one tenant as columns. The rows of a stream are consecutive and in order of time.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    /// The rows of each stream. The ranges are consecutive and cover all rows. Only with [`Rows::counts`] can a stream
    /// have several ranges.
    pub streams: Vec<StreamRows>,
    /// The timestamp of each row.
    pub timestamps: Vec<Timestamp>,
    /// All lines, concatenated without separators. Each line is UTF-8.
    pub lines: Bytes,
    /// The offset in `lines` at which each line ends. A line starts where the previous one ends. Empty if the caller needs
    /// neither the lines nor their lengths.
    pub line_ends: Vec<u32>,
    /// The distinct metadata of the rows, as canonical bytes (see [`crate::record::metadata_pairs`]).
    pub metadata: Vec<Bytes>,
    /// For each row, the index of its metadata in `metadata`. Empty if no row has metadata.
    pub metadata_at: Vec<u32>,
    /// Shortened lines, if the caller asked for them with [`LineText::Excerpts`]. `lines` is then empty.
    pub excerpts: Option<Excerpts>,
    /// For each row, the number of entries that it stands for. Empty if each stands for one.
    pub counts: Vec<u32>,
}

/// The rows of one stream within [`Rows`].
#[derive(Clone, Debug)]
pub struct StreamRows {
    /// The labels of the stream.
    pub labels: Arc<Labels>,
    /// The rows.
    pub rows: Range<usize>,
}

impl Rows {
    /// Returns how many rows there are.
    pub fn len(&self) -> usize {
        self.timestamps.len()
    }

    /// Tells whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.timestamps.is_empty()
    }

    /// Returns the number of entries that `row` stands for.
    #[inline]
    pub fn count_of(&self, row: usize) -> u64 {
        self.counts.get(row).map_or(1, |count| u64::from(*count))
    }

    /// Returns the length of the line of `row`, or 0 if the lengths were not requested.
    #[inline]
    pub fn line_len(&self, row: usize) -> usize {
        if self.line_ends.is_empty() { 0 } else { self.line_range(row).len() }
    }

    /// Returns all rows that are not in `removed`.
    pub fn without(&self, removed: &BTreeSet<usize>) -> Self {
        let mut kept = Self { metadata: self.metadata.clone(), excerpts: self.excerpts.clone(), ..Self::default() };
        if let Some(excerpts) = &mut kept.excerpts {
            remove(&mut excerpts.at, removed);
            remove(&mut excerpts.numbers, removed);
        }
        let mut lines = Vec::new();
        let mut end = 0;
        for stream in &self.streams {
            let first = kept.timestamps.len();
            for row in stream.rows.clone().filter(|row| !removed.contains(row)) {
                kept.timestamps.push(self.timestamps[row]);
                kept.metadata_at.extend(self.metadata_at.get(row));
                kept.counts.extend(self.counts.get(row));
                if !self.line_ends.is_empty() {
                    let range = self.line_range(row);
                    end += range.len();
                    lines.extend_from_slice(self.lines.get(range).unwrap_or_default());
                    kept.line_ends.push(u32::try_from(end).expect("removing rows makes the text shorter"));
                }
            }
            let rows = first..kept.timestamps.len();
            if !rows.is_empty() {
                kept.streams.push(StreamRows { labels: stream.labels.clone(), rows });
            }
        }
        kept.lines = Bytes::from(lines);
        kept
    }

    /// Returns the position of the line of `row` in [`Rows::lines`].
    #[inline]
    pub fn line_range(&self, row: usize) -> Range<usize> {
        let start = if row == 0 { 0 } else { self.line_ends[row - 1] as usize };
        start..self.line_ends[row] as usize
    }

    /// Returns the line of `row`.
    #[inline]
    pub fn line(&self, row: usize) -> &[u8] {
        &self.lines[self.line_range(row)]
    }

    /// Returns the canonical metadata bytes of `row`, empty if it has none.
    #[inline]
    pub fn metadata_of(&self, row: usize) -> &[u8] {
        self.metadata_at.get(row).map_or(&[], |at| &self.metadata[*at as usize])
    }
}

/// Removes the values of the rows `removed`.
fn remove<T>(values: &mut Vec<T>, removed: &BTreeSet<usize>) {
    let mut rows = 0..;
    values.retain(|_| rows.next().is_some_and(|row| !removed.contains(&row)));
}

/// The text of lines that a scan returns.
#[derive(Clone, Copy)]
pub enum LineText<'a> {
    /// No text, only the lengths of the lines.
    Lengths,
    /// Excerpts.
    Excerpts(&'a Shorten<'a>),
    /// The lines.
    Lines,
    /// The lines, but the scan may leave out rows that cannot be in the result.
    Picked(&'a dyn Picking),
}

/// How a query picks the lines of its result. A scan can then avoid rebuilding other lines.
pub trait Picking: Sync {
    /// Returns the maximum number of lines in the result, if these are the first ones in the order of the scan.
    fn limit(&self) -> Option<usize>;

    /// Returns what [`Picking::passing`] must know about a row. Returns `None` if all rows pass.
    fn needs(&self) -> Option<Needs>;

    /// Returns how to shorten lines with this structure, like [`Shorten`].
    fn shorten(&self, structure: &Structure<'_>) -> Option<Template>;

    /// Returns the rows that pass the filters of the query, in ascending order.
    fn passing(&self, rows: &Rows) -> Vec<u32>;
}

/// The text that the filters of a query need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// No text, because they only test labels and metadata.
    Metadata,
    /// Excerpts.
    Excerpts,
    /// The lines.
    Lines,
}

/// Shortened lines. A query has the same result for an excerpt as for the line. Equal excerpts are stored once.
#[derive(Clone, Debug, Default)]
pub struct Excerpts {
    /// The distinct excerpts, concatenated without separators.
    pub text: Vec<u8>,
    /// The offset in `text` at which each excerpt ends.
    pub ends: Vec<u32>,
    /// For each row, the index of its excerpt.
    pub at: Vec<u32>,
    /// For each row, the value with [`KeptValue::is_sample`], or NaN if the value in the excerpt is that of the row. Empty
    /// if all would be NaN. A row that stands for several entries has one number for each.
    pub numbers: Vec<f64>,
}

/// Returns how to shorten lines with the same structure. Returns `None` if the query needs the whole lines.
pub type Shorten<'a> = dyn Fn(&Structure<'_>) -> Option<Template> + Sync + 'a;

/// The structure of lines that differ only in their values.
#[derive(Clone, Copy, Debug)]
pub struct Structure<'a> {
    /// The syntax of the lines. All are valid.
    pub syntax: Syntax,
    /// A line with this structure. Each value is replaced by its index.
    pub sample: &'a [u8],
    /// The positions of the values in `sample`, without quotes. Arrays are single values.
    pub values: &'a [Range<usize>],
}

/// The syntax of a line with fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// A JSON object.
    Json,
    /// Pairs such as `key=value` and `key="value"`.
    Logfmt,
}

/// The form of the excerpts of lines with the same structure: the kept values and the constant text around them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Template {
    /// The kept values.
    pub values: Vec<KeptValue>,
    /// The text after the last value.
    pub end: Vec<u8>,
}

/// A value that is kept in an excerpt.
#[derive(Clone, Debug, PartialEq)]
pub struct KeptValue {
    /// The text between the previous value and this one.
    pub before: Vec<u8>,
    /// The index of the value in [`Structure::values`].
    pub value: usize,
    /// The property of the value that the query needs.
    pub needed: ValueUse,
    /// Whether the query also needs the value as a number. The scan can return it in [`Excerpts::numbers`]. At most one
    /// value of a template is a sample.
    pub is_sample: bool,
}

/// The property of a value that a query needs. A scan may replace the value by another one with the same property.
#[derive(Clone, Debug, PartialEq)]
pub enum ValueUse {
    /// The exact text.
    Text,
    /// For numbers, how they compare to each of these finite numbers. For other values, the exact text.
    Order(Vec<f64>),
    /// Whether the value equals each of these texts, after its escapes are decoded.
    Equality(Vec<String>),
}

/// How a query counts entries. A scan can then combine those that count alike.
pub trait Counting: Sync {
    /// Returns the latest time at which an entry counts like an equal one at `time`. Returns `None` if the query needs
    /// each entry at `time` separately.
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp>;

    /// Returns whether the labels of a stream determine how its entries count, without their metadata.
    fn is_settled(&self, labels: &Labels) -> bool;

    /// Returns whether the query reads any of this metadata.
    fn reads_metadata(&self, metadata: &[u8]) -> bool;

    /// Returns whether the query needs the lengths of lines.
    fn needs_lengths(&self) -> bool;
}

/// A condition on the text of lines. A scan applies it before returning rows, and reads only the data that the
/// condition needs.
pub struct LineTest<'a> {
    /// Whether matching lines are dropped instead of kept.
    pub negative: bool,
    /// The alternatives. A line matches if it matches one of them.
    pub patterns: Vec<LinePattern<'a>>,
}

/// One alternative of a [`LineTest`].
pub struct LinePattern<'a> {
    /// Every matching line contains at least one of these texts. Empty if there are no such texts.
    pub literals: Vec<Literal>,
    /// Tells whether a line that contains one of the literals matches. `None` if every such line matches.
    pub confirm: Option<LineCheck<'a>>,
    /// Gives the same answers as `confirm`, but can read a line in parts. A scan prefers it where it stores lines in
    /// parts.
    pub automaton: Option<&'a dyn Automaton>,
}

/// Reads a line byte by byte, and then tells whether it matches. Everything that was read so far determines the state, a
/// number.
pub trait Automaton: Sync {
    /// Returns the state at the start of a line.
    fn start(&self) -> u32;

    /// Returns the state after reading `text`.
    fn read(&self, state: u32, text: &[u8]) -> u32;

    /// Returns whether the line matches if it ends here.
    fn matches(&self, state: u32) -> bool;

    /// Returns a number that is greater than all states.
    fn states_end(&self) -> u32;
}

/// Tells whether a line matches.
pub type LineCheck<'a> = Box<dyn Fn(&[u8]) -> bool + Sync + 'a>;

/// A text that lines can contain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Literal {
    /// The text, not empty.
    pub text: Vec<u8>,
    /// Whether the case of ASCII letters is ignored.
    pub ignore_case: bool,
}

impl Excerpts {
    /// Returns the excerpt with the index `at`.
    #[inline]
    pub fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at - 1] as usize };
        &self.text[start..self.ends[at] as usize]
    }
}

impl fmt::Debug for LinePattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let confirm = self.confirm.as_ref().map(|_| "Fn");
        f.debug_struct("LinePattern")
            .field("literals", &self.literals)
            .field("confirm", &confirm)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for LineTest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LineTest").field("negative", &self.negative).field("patterns", &self.patterns).finish()
    }
}
