//! Estimates the size of a result as JSON, so that its memory can be charged before it is written. Escapes, repeated labels and
//! numbers without an exponent can make it many times larger than the result.

use super::{QueryResult, Stream};

impl QueryResult {
    /// Returns the approximate size as JSON, in the longer encoding.
    pub fn json_bytes(&self) -> usize {
        match self {
            Self::Streams(streams) => streams.iter().map(stream_bytes).sum(),
            Self::Matrix(series) => {
                let points = series.iter().flat_map(|one| &one.points).map(|(_, value)| point_bytes(*value));
                series.iter().map(|one| object_bytes(one.labels.iter())).chain(points).sum()
            }
            Self::Vector(samples) => {
                samples.iter().map(|one| object_bytes(one.labels.iter()) + point_bytes(one.value)).sum()
            }
            Self::Scalar { value, .. } => point_bytes(*value),
        }
    }
}

/// Returns the size of a text as a JSON string with a separator.
pub fn json_string_bytes(text: &str) -> usize {
    // Has no branch and narrow sums, so that the compiler vectorises it.
    let escape = |byte: &u8| {
        let is_short = (*byte == b'"') | (*byte == b'\\') | (*byte == b'\n') | (*byte == b'\r') | (*byte == b'\t');
        u8::from(is_short) | (5 * u8::from((*byte < 0x20) & !is_short))
    };
    let escapes =
        text.as_bytes().chunks(32).map(|chunk| usize::from(chunk.iter().map(escape).fold(0, u8::wrapping_add)));
    text.len() + escapes.sum::<usize>() + 3
}

fn stream_bytes(stream: &Stream) -> usize {
    let runs = stream.entries.chunk_by(|one, other| one.metadata == other.metadata && one.parsed == other.parsed);
    let entries = stream.entries.iter().map(|entry| {
        let pairs = entry.metadata.iter().chain(&entry.parsed).map(|(name, value)| (name.as_str(), value.as_str()));
        json_string_bytes(&entry.line) + object_bytes(pairs)
    });
    runs.count() * object_bytes(stream.labels.iter()) + entries.sum::<usize>()
}

fn object_bytes<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> usize {
    FRAME_BYTES + pairs.map(|(name, value)| json_string_bytes(name) + json_string_bytes(value)).sum::<usize>()
}

fn point_bytes(value: f64) -> usize {
    let exponent = (value.abs().to_bits() >> 52).abs_diff(1023) as usize;
    FRAME_BYTES + if value.is_finite() && value != 0.0 { exponent / 3 } else { 0 }
}

/// Approximate size of the timestamp and the punctuation of an entry, a series or a point.
const FRAME_BYTES: usize = 32;
