//! Cuts the records that were decoded with [`Limits::keeps_whole`], after the rules have seen them.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use logmesh_base::record::{Chunk, ChunkWriter, metadata_pairs, put_metadata};
use logmesh_base::segment::Window;

use crate::accepted::Accepted;
use crate::cut::{cut, pieces};
use crate::limits::Limits;
use crate::metadata::shrunk;

/// Runs a decoder that splits long lines. With [`Limits::keeps_whole`], it leaves this to [`Accepted::fit`].
pub fn decode_unsplit<E>(limits: &Limits, decode: impl FnOnce(&Limits) -> Result<Accepted, E>) -> Result<Accepted, E> {
    let line_bytes_max = if limits.keeps_whole { usize::MAX } else { limits.line_bytes_max };
    Ok(Accepted { splits: true, ..decode(&Limits { line_bytes_max, ..limits.clone() })? })
}

impl Accepted {
    /// Makes all lines and metadata fit the limits. The decoder has already marked and counted the records that are cut.
    pub fn fit(&mut self, limits: &Limits) {
        for group in &mut self.groups {
            for bytes in std::mem::take(&mut group.chunks) {
                if bytes.len() <= limits.line_bytes_max && self.adapted.cut == 0 {
                    group.chunks.push(bytes);
                    continue;
                }
                let chunk = Chunk::decode(&bytes).expect(VALID);
                let lines_bytes: usize = chunk.records().map(|record| record.expect(VALID).line.len()).sum();
                for writer in fitted(&chunk, group.window, limits, self.splits) {
                    group.record_count += u64::from(writer.record_count());
                    self.lines_bytes += writer.lines_bytes() as u64;
                    group.chunks.push(Bytes::from(writer.finish()));
                }
                group.record_count -= u64::from(chunk.record_count());
                self.lines_bytes -= lines_bytes as u64;
            }
        }
        self.record_count = self.groups.iter().map(|group| group.record_count).sum();
    }
}

fn fitted(chunk: &Chunk<'_>, window: Window, limits: &Limits, splits: bool) -> Vec<ChunkWriter> {
    let (mut full, mut writer, bytes_max) = (Vec::new(), ChunkWriter::new(), limits.line_bytes_max);
    let latest = window.end().saturating_sub(Duration::from_nanos(1));
    for record in chunk.records().map(|record| record.expect(VALID)) {
        let (labels, line) = (chunk.streams[record.stream as usize], str::from_utf8(record.line).expect(VALID));
        let whole = shrunk(record.metadata, limits);
        let lines = match splits {
            false => vec![cut(line, bytes_max)],
            true => pieces(line, bytes_max).map(Cow::from).collect(),
        };
        for (at, line) in lines.iter().enumerate() {
            let (mut marked, nanos) = (Vec::new(), at as u64);
            if lines.len() > 1 {
                let pairs = CutAt::mark_piece(&metadata_pairs(&whole), at, lines.len());
                pairs.into_iter().for_each(|(name, value)| put_metadata(&mut marked, name, value));
            }
            let metadata = if lines.len() > 1 { &marked[..] } else { &whole[..] };
            let bytes = writer.bytes_len() + labels.len() + metadata.len() + line.len();
            if bytes > limits.chunk_bytes_max && writer.record_count() > 0 {
                full.push(std::mem::take(&mut writer));
            }
            let stream = writer.stream(labels);
            writer.push(
                stream,
                record.timestamp.saturating_add(Duration::from_nanos(nanos)).min(latest),
                metadata,
                line,
            );
        }
    }
    full.push(writer);
    full
}

/// The sides on which a collected record continues in another one, which the rules may not see together with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CutAt {
    /// Whether an earlier record has its beginning.
    pub start: bool,
    /// Whether a later record has its rest.
    pub end: bool,
}

impl CutAt {
    /// The name of the metadata.
    pub const NAME: &str = "cut_at";

    /// Reads the value of the metadata.
    pub fn parse(value: &str) -> Self {
        Self { start: matches!(value, "start" | "both"), end: matches!(value, "end" | "both") }
    }

    /// Returns the metadata of the piece with the index `at`, if a record with the metadata `whole` becomes `count` pieces.
    /// A forwarder can send them to different members, whose rules must know that a neighbour is missing.
    pub fn mark_piece<'a>(whole: &[(&'a str, &'a str)], at: usize, count: usize) -> Vec<(&'a str, &'a str)> {
        let earlier = whole.iter().find(|(name, _)| *name == Self::NAME);
        let Self { start, end } = Self::parse(earlier.map_or("", |(_, sides)| sides));
        let sides = Self { start: start || at > 0, end: end || at + 1 < count }.value();
        let others = whole.iter().copied().filter(|(name, _)| ![PIECE.0, Self::NAME].contains(name));
        [PIECE].into_iter().chain(sides.map(|sides| (Self::NAME, sides))).chain(others).collect()
    }

    /// Returns the value of the metadata, unless the record is whole.
    pub fn value(self) -> Option<&'static str> {
        match (self.start, self.end) {
            (false, false) => None,
            (true, false) => Some("start"),
            (false, true) => Some("end"),
            (true, true) => Some("both"),
        }
    }
}

/// The metadata of a collected record that is only a part of the original.
pub const PIECE: (&str, &str) = ("cut", "true");
/// The size up to which collection joins the parts of a line, so that the rules see it whole.
pub const JOINED_BYTES_MAX: usize = 4 << 20;
const VALID: &str = "decoders write valid chunks";

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::records::Records;
    use crate::sample::{NOW, plain_limits, rows};

    fn decoded(limits: &Limits, fields: &[(String, String)], line: &str) -> Accepted {
        let mut records = Records::new(limits, NOW);
        let stream = records.stream(&[("app", "a")]);
        records.push(stream, NOW, fields, line).unwrap();
        records.finish()
    }

    #[test]
    fn a_split_line_loses_nothing() {
        let limits = Limits { line_bytes_max: 9, keeps_whole: true, ..plain_limits() };
        let mut accepted =
            decode_unsplit(&limits, |limits| Ok::<_, ()>(decoded(limits, &[], "one two three"))).unwrap();
        accepted.fit(&limits);
        let found = Vec::from_iter(rows(&accepted).into_iter().map(|row| (row.1 - NOW.as_nanos(), row.2.len(), row.3)));
        assert_eq!(found, [(0, 2, "one two ".to_owned()), (1, 2, "three".to_owned())]);
        assert_eq!(Vec::from_iter(rows(&accepted).into_iter().map(|row| row.2[1].1.clone())), ["end", "start"]);
    }

    #[test]
    fn a_piece_keeps_the_cuts_of_its_record() {
        for (earlier, expected) in [("start", ["both", "both", "start"]), ("end", ["end", "both", "both"])] {
            let found = [0, 1, 2].map(|at| CutAt::mark_piece(&[PIECE, ("a", "b"), (CutAt::NAME, earlier)], at, 3));
            assert_eq!(found, expected.map(|sides| vec![PIECE, (CutAt::NAME, sides), ("a", "b")]));
        }
    }

    proptest! {
        #[test]
        fn a_record_is_the_same_whenever_it_is_cut(fields in vec(("[a-z]{1,4}", "[a-z ]{0,99}"), 0..9), line in ".{0,200}") {
            let limits = Limits { line_bytes_max: 150, metadata_bytes_max: 200, metadata_entries_max: 5, ..plain_limits() };
            let mut later = decoded(&Limits { keeps_whole: true, ..limits.clone() }, &fields, &line);
            prop_assert_eq!(&rows(&later)[0].3, &line);
            later.fit(&limits);
            prop_assert_eq!(rows(&later), rows(&decoded(&limits, &fields, &line)));
        }
    }
}
