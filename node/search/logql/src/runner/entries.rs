//! Runs the pipeline of a log query on single rows, for callers that need all entries and keep none.

use std::sync::Arc;

use logmesh_base::record::{Labels, is_utf8};
use logmesh_base::rows::Rows;
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;
use twox_hash::{XxHash3_64, XxHash3_128};

use crate::ast::{Conversion, Stage};
use crate::error::PlanError;
use crate::fingerprint::Fingerprint;
use crate::pipeline::{Fields, NumberedFields, Output, Pairs, Pipeline, RowLabels, convert};

/// Evaluates rows one by one, without allocating for each. The store must have applied the line tests of the scan.
#[derive(Debug)]
pub struct EntryReader {
    pipeline: Pipeline,
    /// The parser that runs after `pipeline`: the implied one, or the last stage of the query.
    parser: Option<Pipeline>,
    /// Does the work of `parser` for most lines.
    numbered: Option<NumberedFields>,
    is_implied: bool,
    /// The last line that was not UTF-8, with its invalid bytes replaced.
    repaired: String,
    metadata: Pairs,
    fields: Fields,
    seed: u64,
    /// The stream of the rows, and its hashes.
    stream: (Arc<Labels>, [u64; 2]),
    /// The index of the metadata in `metadata`, and its fingerprint.
    metadata_of: Option<(Option<u32>, Fingerprint)>,
}

/// The fields that an [`EntryReader`] extracts as the stage `fields` does, if its query has no parser.
#[derive(Clone, Copy, Debug)]
pub enum Implied<'a> {
    /// None.
    None,
    /// At least those with these names.
    Names(&'a [String]),
    /// All.
    All,
}

/// A row that has passed the pipeline.
#[derive(Debug)]
pub struct ReadEntry<'a> {
    /// The line in UTF-8, as the stages have changed it.
    pub line: &'a [u8],
    /// A hash of the stored stream, line and fingerprint. Entries are equal if this and their timestamps are.
    pub key: [u64; 2],
    labels: RowLabels<'a>,
    /// Has the fields that `labels` lacks.
    numbered: Option<&'a NumberedFields>,
    /// The number of fields that are not implied.
    extracted: usize,
}

/// A field of a [`ReadEntry`].
#[derive(Clone, Copy, Debug)]
pub struct ReadField<'a> {
    /// The name.
    pub name: &'a str,
    /// A small number that stands for the name in all entries of the reader.
    pub number: Option<usize>,
    /// The value in UTF-8.
    pub value: &'a [u8],
    /// Whether the field is only [`Implied`].
    pub is_implied: bool,
}

impl EntryReader {
    pub(crate) fn new(stages: &[Stage], implied: Implied<'_>, now: Timestamp, seed: u64) -> Result<Self, PlanError> {
        let output = match implied {
            _ if stages.iter().any(Stage::is_parser) => None,
            Implied::None => None,
            Implied::Names(names) if names.len() <= SEARCHED_NAMES_MAX => Some(Output::Names(names)),
            Implied::Names(_) | Implied::All => Some(Output::All),
        };
        let (is_implied, only_filter) = (output.is_some(), |stages: &[Stage]| stages.iter().all(Stage::is_filter));
        let any_fields = Stage::Fields(Vec::new());
        let (stages, last) = match (output, stages.split_last()) {
            (Some(output), _) => (stages, Some((&any_fields, output))),
            (None, Some((last, others))) if last.is_parser() && only_filter(others) => {
                (others, Some((last, Output::All)))
            }
            (None, _) => (stages, None),
        };
        let numbered = last.as_ref().filter(|_| only_filter(stages)).and_then(|(stage, _)| NumberedFields::new(stage));
        let parser = last.map(|(stage, output)| Pipeline::new(std::slice::from_ref(stage), &output)).transpose()?;
        let (pipeline, (repaired, metadata, fields, stream, metadata_of)) =
            (Pipeline::new(stages, &Output::All)?.at(now), Default::default());
        Ok(Self { pipeline, parser, numbered, is_implied, repaired, metadata, fields, seed, stream, metadata_of })
    }

    /// Sets the flag that cancels the query. Results are meaningless once it is set.
    pub fn until(self, interrupt: &Interrupt) -> Self {
        Self { pipeline: self.pipeline.until(interrupt.clone()), ..self }
    }

    /// Sets the stream of the following rows, which must belong to one [`Rows`]. `stored` lacks the label of the tenant.
    pub fn begin_stream(&mut self, labels: &Arc<Labels>, stored: &Labels) {
        let bytes = stored.to_bytes();
        self.stream = (labels.clone(), [self.seed, !self.seed].map(|seed| XxHash3_64::oneshot_with_seed(seed, &bytes)));
        self.metadata_of = None;
        self.numbered.iter_mut().for_each(|numbered| numbered.set_stream(labels));
    }

    /// Returns the entry of a row, unless a filter drops it.
    #[inline(always)]
    pub fn read<'a>(&'a mut self, rows: &'a Rows, row: usize) -> Option<ReadEntry<'a>> {
        let Self {
            pipeline, parser, numbered, repaired, metadata, fields, stream: (stream, hashes), metadata_of, ..
        } = self;
        let (at, stored) = (rows.metadata_at.get(row).copied(), rows.line(row));
        let fingerprint = match *metadata_of {
            Some((known, fingerprint)) if known == at => fingerprint,
            Some(_) | None => {
                pipeline.set_metadata(metadata, stream, rows.metadata_of(row));
                numbered.iter_mut().for_each(|numbered| numbered.set_metadata(metadata));
                metadata_of.insert((at, Fingerprint::of(rows.metadata_of(row)))).1
            }
        };
        fields.clear();
        let mut labels = RowLabels { stream, metadata, fields, timestamp: rows.timestamps[row] };
        if !pipeline.keeps(stored, &mut labels) {
            return None;
        }
        let (bytes, extracted) =
            (pipeline.line(stored), if self.is_implied { labels.fields.len() } else { usize::MAX });
        let valid = is_utf8(bytes).then_some(bytes);
        let is_read = numbered.as_mut().zip(valid).is_some_and(|(numbered, line)| numbered.read(line));
        if let Some(parser) = parser.as_mut().filter(|_| !is_read) {
            parser.keeps(bytes, &mut labels);
        }
        if valid.is_none() {
            *repaired = String::from_utf8_lossy(bytes).into_owned();
        }
        let (line, numbered) = (valid.unwrap_or(repaired.as_bytes()), numbered.as_ref().filter(|_| is_read));
        let hash = XxHash3_128::oneshot_with_seed(hashes[0], stored);
        let key = [hash as u64, (hash >> 64) as u64 ^ hashes[1] ^ fingerprint.0];
        Some(ReadEntry { line, key, labels, numbered, extracted })
    }
}

impl ReadEntry<'_> {
    /// Returns whether a stage has changed the labels of the stream.
    pub fn has_changed_labels(&self) -> bool {
        self.labels.stream_changed()
    }

    /// Returns the labels of the stream, as the stages have changed them.
    pub fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.stream_labels()
    }

    /// Returns the metadata, as the stages have changed it.
    pub fn metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels.metadata_labels()
    }

    /// Returns whether the fields lack a value of the line, because an earlier one has its name.
    #[inline]
    pub fn has_equal_names(&self) -> bool {
        self.labels.fields.has_equal_names || self.numbered.is_some_and(NumberedFields::has_equal_names)
    }

    /// Passes the extracted fields and the error to `visit`.
    #[inline(always)]
    pub fn fields(&self, mut visit: impl FnMut(ReadField<'_>)) {
        for (at, (name, value)) in self.labels.fields.iter().enumerate() {
            visit(ReadField { name, number: None, value: value.as_bytes(), is_implied: at >= self.extracted });
        }
        if let Some(numbered) = self.numbered {
            for (number, name, value) in numbered.iter(self.line) {
                visit(ReadField { name, number: Some(number), value, is_implied: self.extracted == 0 });
            }
        }
        let errors = self.labels.fields.error_labels().filter(|(name, _)| self.labels.metadata.value(name).is_none());
        errors.for_each(|(name, value)| {
            visit(ReadField { name, number: None, value: value.as_bytes(), is_implied: false })
        });
    }
}

/// Returns the sample that `unwrap` takes from the value of a label.
pub fn unwrapped(value: &str, conversion: Conversion) -> Option<f64> {
    convert(value, Some(conversion)).ok()
}

/// The number of names up to which comparing each field with them is faster than extracting all fields. A guess.
const SEARCHED_NAMES_MAX: usize = 10;
