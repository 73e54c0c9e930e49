//! Encodes log entries as a push in Loki's protocol: protobuf compressed with snappy, which most log shippers send. Also reads the answer.
//!
//! The fields and their numbers: `PushRequest { streams = 1 }`, `Stream { labels = 1, entries = 2 }`,
//! `Entry { timestamp = 1 { seconds = 1, nanos = 2 }, line = 2, metadata = 3 { name = 1, value = 2 } }`.

use ureq::http::StatusCode;

use super::client::Answer;

/// The entries of one stream.
#[derive(Clone, Debug)]
pub struct StreamBody(Vec<u8>);

impl StreamBody {
    /// Returns a stream without entries.
    pub fn new(labels: &[(impl AsRef<str>, String)]) -> Self {
        let pairs: Vec<String> =
            labels.iter().map(|(name, value)| format!("{}={}", name.as_ref(), quoted(value))).collect();
        let mut stream = Vec::new();
        put_bytes(&mut stream, 1, format!("{{{}}}", pairs.join(", ")).as_bytes());
        Self(stream)
    }

    /// Adds an entry. `nanos` is its time in nanoseconds since 1970.
    pub fn add(&mut self, nanos: i64, line: &[u8]) {
        self.add_with(nanos, line, []);
    }

    /// Adds an entry with structured metadata.
    pub fn add_with<'a>(&mut self, nanos: i64, line: &[u8], metadata: impl IntoIterator<Item = (&'a str, &'a str)>) {
        let mut time = Vec::with_capacity(16);
        put_number(&mut time, 1, nanos.div_euclid(SECOND_NANOS) as u64);
        put_number(&mut time, 2, nanos.rem_euclid(SECOND_NANOS) as u64);
        let mut entry = Vec::with_capacity(line.len() + 32);
        put_bytes(&mut entry, 1, &time);
        put_bytes(&mut entry, 2, line);
        for (name, value) in metadata {
            let mut pair = Vec::with_capacity(name.len() + value.len() + 8);
            put_bytes(&mut pair, 1, name.as_bytes());
            put_bytes(&mut pair, 2, value.as_bytes());
            put_bytes(&mut entry, 3, &pair);
        }
        put_bytes(&mut self.0, 2, &entry);
    }
}

/// Returns the body of a request.
pub fn body<'a>(streams: impl IntoIterator<Item = &'a StreamBody>) -> Vec<u8> {
    let mut message = Vec::new();
    streams.into_iter().for_each(|stream| put_bytes(&mut message, 1, &stream.0));
    snap::raw::Encoder::new().compress_vec(&message).expect("a request is far below 4 GiB")
}

/// The records of a push that a node has rejected, while it has kept the others.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rejections {
    /// The number of rejected records.
    pub count: u64,
    /// The node's explanation, for the user.
    pub reasons: String,
    /// Whether some records are known to be too old.
    pub too_old: bool,
}

impl Rejections {
    /// Reads the answer to a push. Returns `None` if the push was refused, or if the answer does not say what was kept.
    pub fn of(answer: &Answer) -> Option<Self> {
        match (answer.status, answer.records) {
            (status, _) if status.is_success() => Some(Self::default()),
            (StatusCode::BAD_REQUEST, Some(counts)) => Some(Self {
                count: counts.rejected,
                reasons: answer.text_from(counts.reasons_at.unwrap_or(0)),
                too_old: counts.too_old,
            }),
            _ => None,
        }
    }
}

/// Returns `value` as a LogQL string in quotes.
fn quoted(value: &str) -> String {
    let mut text = String::from('"');
    for letter in value.chars() {
        match letter {
            '"' | '\\' => text.extend(['\\', letter]),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            _ => text.push(letter),
        }
    }
    text + "\""
}

/// Appends a protobuf field with a whole number.
pub fn put_number(out: &mut Vec<u8>, field: u8, number: u64) {
    out.push(field << 3);
    put_varint(out, number);
}

/// Appends a protobuf field with a text or a message.
pub fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    out.push(field << 3 | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

const SECOND_NANOS: i64 = 1_000_000_000;
