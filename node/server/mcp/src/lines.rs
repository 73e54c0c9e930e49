//! Prints log lines. Labels that all lines share are printed once, and the others once for each stream.

use std::collections::BTreeMap;

use logmesh_base::time::Timestamp;
use serde::{Deserialize, Deserializer};

use crate::answer::Row;
use crate::call::Call;
use crate::text::{pairs, quoted, time};

/// Names with their values.
pub(crate) type Labels = BTreeMap<String, String>;

/// A line as the routes for addresses return it.
#[derive(Deserialize)]
pub(crate) struct Line {
    #[serde(deserialize_with = "nanoseconds")]
    pub(crate) time: Timestamp,
    pub(crate) stream: Labels,
    pub(crate) metadata: Labels,
    pub(crate) line: String,
}

/// Prints the lines of one answer.
pub(crate) struct Printer {
    shared: Labels,
    /// The other labels of the streams so far. Their positions are their names.
    streams: Vec<String>,
}

impl Printer {
    /// Adds the labels and the metadata that all `lines` have to the answer.
    pub(crate) fn new<'a>(call: &mut Call, lines: impl IntoIterator<Item = &'a Line>) -> Self {
        let mut lines = lines.into_iter();
        let first = lines.next().into_iter().flat_map(|line| line.metadata.iter().chain(&line.stream));
        let mut shared: Labels = first.map(|(name, value)| (name.clone(), value.clone())).collect();
        for line in lines {
            shared.retain(|name, value| line.stream.get(name).or(line.metadata.get(name)) == Some(&*value));
        }
        if !shared.is_empty() {
            call.fact("labels of all lines below", pairs(&shared));
        }
        Self { shared, streams: Vec::new() }
    }

    /// Returns the row for a line, whose text takes about `bytes_max` at most.
    pub(crate) fn row(&mut self, line: &Line, bytes_max: usize) -> Row {
        let own = |labels: &Labels| pairs(labels.iter().filter(|(name, value)| self.shared.get(*name) != Some(*value)));
        let (stream, metadata) = (own(&line.stream), own(&line.metadata));
        let (mut parts, mut legend) = (vec![time(line.time)], None);
        if !stream.is_empty() {
            let at = self.streams.iter().position(|other| *other == stream).unwrap_or_else(|| {
                self.streams.push(stream.clone());
                self.streams.len() - 1
            });
            parts.push(format!("s{}", at + 1));
            legend = Some(format!("stream s{}: {stream}", at + 1));
        }
        parts.push(quoted(&line.line, bytes_max));
        parts.extend((!metadata.is_empty()).then_some(metadata));
        Row { text: parts.join(" "), legend, rest: None }
    }
}

/// Reads a time that is a number in a string.
pub(crate) fn nanoseconds<'de, D: Deserializer<'de>>(json: D) -> Result<Timestamp, D::Error> {
    String::deserialize(json)?.parse().map(Timestamp::from_nanos).map_err(serde::de::Error::custom)
}

/// The text of a line in a list takes at most one in this many bytes of the budget.
pub(crate) const LINE_SHARE: usize = 8;
