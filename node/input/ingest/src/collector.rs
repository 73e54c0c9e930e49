//! Collects the records of a request. All decoders use this module to check the limits and to encode the records into
//! chunks, separately for each window.

mod adapt;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::mem::{Discriminant, discriminant};

use bytes::Bytes;
use logmesh_base::reading::Reading;
use logmesh_base::record::{ChunkWriter, Labels};
use logmesh_base::segment::Window;
use logmesh_base::time::Timestamp;
use thiserror::Error;

use self::adapt::Moved;
pub(crate) use self::adapt::Restamp;
use crate::accepted::{Accepted, Group, Rejected};
use crate::body::{BodyError, shortened};
use crate::labels::LabelError;
use crate::level::{DETECTED_LEVEL, Level};
use crate::limits::Limits;
use crate::metadata::{EXTRACTED, Metadata};

/// The records of one request during decoding. `'a` is the lifetime of the body. A stream is identified by the bytes of
/// its labels in the body.
pub(crate) struct RecordCollector<'a> {
    limits: &'a Limits,
    now: Timestamp,
    restamp: Restamp,
    first_arrival: Option<i64>,
    is_numbered: bool,
    oldest: i64,
    newest: i64,
    streams: Vec<Stream>,
    seen: HashMap<Cow<'a, [u8]>, StreamAt>,
    surplus: Option<StreamAt>,
    /// The streams whose labels were adapted.
    moved: HashMap<StreamAt, Moved>,
    /// The combinations of stream and error type that already have a message in the response.
    explained: HashSet<(StreamAt, Discriminant<RecordError>)>,
    groups: Vec<OpenGroup>,
    group_at: usize,
    chunks_bytes: usize,
    /// The memory to reserve for the first window.
    expected_bytes: usize,
    accepted: Accepted,
    /// Buffer for a record's metadata with the detected level appended.
    with_level: Vec<u8>,
}

/// The index of a stream in its [`RecordCollector`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct StreamAt(usize);

impl<'a> RecordCollector<'a> {
    pub(crate) fn new(limits: &'a Limits, now: Timestamp) -> Self {
        Self {
            limits,
            now,
            restamp: Restamp::Never,
            first_arrival: None,
            is_numbered: false,
            // Windows start in 1970.
            oldest: now.saturating_sub(limits.past_max).as_nanos().max(0),
            newest: now.saturating_add(limits.future_max).as_nanos(),
            streams: Vec::new(),
            seen: HashMap::new(),
            surplus: None,
            moved: HashMap::new(),
            explained: HashSet::new(),
            groups: Vec::new(),
            group_at: 0,
            chunks_bytes: 0,
            expected_bytes: 0,
            accepted: Accepted::default(),
            with_level: Vec::new(),
        }
    }

    /// Prepares for a body of `bytes` that consists mostly of lines. Its records are then not copied while their chunk grows.
    pub(crate) fn expecting(self, bytes: usize) -> Self {
        // Each record also gets its level.
        Self { expected_bytes: bytes + bytes / 4, ..self }
    }

    /// Makes the result have [`Accepted::numbers`].
    pub(crate) fn numbered(self) -> Self {
        Self { is_numbered: true, ..self }
    }

    pub(crate) fn limits(&self) -> &'a Limits {
        self.limits
    }

    /// Returns the index of the stream whose labels are written as `spelling` in the body. If the stream is new, calls
    /// `read` to decode the labels. A stream with invalid labels also gets an index, but all its records are rejected.
    pub(crate) fn stream(
        &mut self,
        spelling: impl Into<Cow<'a, [u8]>>,
        read: impl FnOnce() -> Result<Labels, LabelError>,
    ) -> StreamAt {
        let spelling = spelling.into();
        if let Some(at) = self.seen.get(&spelling) {
            return *at;
        }
        if self.streams.len() >= self.limits.streams_max {
            if let Some(at) = self.surplus {
                return at;
            }
            let at = StreamAt(self.streams.len());
            let error = LabelError::Streams { max: self.limits.streams_max };
            self.streams.push(Stream::Bad { error, spelling: None });
            self.surplus = Some(at);
            return at;
        }
        let at = StreamAt(self.streams.len());
        self.streams.push(match read() {
            Ok(labels) => {
                let has_suffix = labels.iter().any(|(name, _)| name.ends_with(EXTRACTED));
                Stream::Good { labels: labels.to_bytes(), level: StreamLevel::of(&labels), has_suffix }
            }
            Err(error) => Stream::Bad { error, spelling: Some(shortened(&String::from_utf8_lossy(&spelling))) },
        });
        self.seen.insert(spelling, at);
        at
    }

    /// Accepts, adapts or rejects a record of `stream`. Fails only if the whole request has become too large.
    #[inline]
    pub(crate) fn push(
        &mut self,
        stream: StreamAt,
        timestamp: i64,
        metadata: &Metadata,
        line: &str,
    ) -> Result<(), BodyError> {
        if self.is_plain(stream, timestamp, metadata, line) {
            self.write(stream, timestamp, metadata, line)
        } else {
            self.push_adapted(stream, timestamp, metadata, line)
        }
    }

    /// Accepts or rejects a record whose line and metadata fit the limits.
    fn write(&mut self, stream: StreamAt, timestamp: i64, metadata: &Metadata, line: &str) -> Result<(), BodyError> {
        let Stream::Good { labels, level, .. } = &self.streams[stream.0] else {
            self.reject(stream, &RecordError::Stream);
            return Ok(());
        };
        if let Some(error) = self.check_time(timestamp) {
            let untimely = &mut self.accepted.rejected.untimely;
            if matches!(error, RecordError::TooOld { .. }) {
                untimely.latest_old = untimely.latest_old.max(Some(Timestamp::from_nanos(timestamp)));
            }
            untimely.has_future |= matches!(error, RecordError::TooNew { .. });
            self.reject(stream, &error);
            return Ok(());
        }
        let group = match open_group(&mut self.groups, &mut self.group_at, timestamp, self.limits, self.expected_bytes)
        {
            Ok(group) => group,
            Err(error) => {
                self.reject(stream, &error);
                return Ok(());
            }
        };
        // Queries ignore the first detected level when they compare entries, because a node may have added it. A level
        // that only the sender can have chosen is therefore stored twice. Queries show it once. The first reading decides
        // this, so that all releases give a record the same fingerprint.
        let level = match metadata.detected_level() {
            Some(sent) => {
                Level::named(sent).filter(|sent| level.of_record(metadata, line, Reading::First) != Some(*sent))
            }
            None if self.limits.detect_levels => level.of_record(metadata, line, Reading::PRESENT),
            None => None,
        };
        let metadata = match level {
            None => metadata.bytes(),
            Some(level) if metadata.bytes().is_empty() => level.metadata(),
            Some(level) => {
                self.with_level.clear();
                self.with_level.extend_from_slice(metadata.bytes());
                self.with_level.extend_from_slice(level.metadata());
                &self.with_level
            }
        };
        let grown = group.push((stream, labels), timestamp, metadata, line);
        self.chunks_bytes = self.chunks_bytes.saturating_add(grown);
        self.limits.check_chunks(self.chunks_bytes)?;
        if self.is_numbered {
            let number = self.accepted.record_count + self.accepted.rejected.count;
            self.accepted.numbers.entry(group.window).or_default().push_back(number);
        }
        self.accepted.record_count += 1;
        self.accepted.lines_bytes += line.len() as u64;
        Ok(())
    }

    fn check_time(&self, timestamp: i64) -> Option<RecordError> {
        if timestamp < self.oldest {
            return Some(RecordError::TooOld { timestamp, oldest: self.oldest });
        }
        (timestamp > self.newest).then_some(RecordError::TooNew { timestamp, newest: self.newest })
    }

    /// Rejects a record of `stream`. For each stream and type of error, only the first record gets a message.
    pub(crate) fn reject(&mut self, stream: StreamAt, error: &RecordError) {
        let rejected = &mut self.accepted.rejected;
        rejected.limits.extend(match &self.streams[stream.0] {
            Stream::Good { .. } | Stream::Told => error.limit(),
            Stream::Bad { error, .. } => error.limit(),
        });
        match &self.streams[stream.0] {
            Stream::Good { labels, .. } => {
                let is_full = self.explained.len() >= 2 * Rejected::SENTENCES_MAX;
                if is_full || !self.explained.insert((stream, discriminant(error))) {
                    return rejected.count += 1;
                }
                return rejected.add(|| {
                    let shown = Labels::from_bytes(labels).map(|labels| labels.to_string()).unwrap_or_default();
                    format!("stream {}: {error}", shortened(&shown))
                });
            }
            Stream::Told => return rejected.count += 1,
            Stream::Bad { error, spelling: Some(spelling) } => rejected.add(|| format!("stream {spelling}: {error}")),
            Stream::Bad { error, spelling: None } => rejected.add(|| error.to_string()),
        }
        self.streams[stream.0] = Stream::Told;
    }

    /// Returns the records that were rejected so far.
    pub(crate) fn rejected(&mut self) -> &mut Rejected {
        &mut self.accepted.rejected
    }

    pub(crate) fn finish(self) -> Accepted {
        let mut groups: Vec<Group> = self.groups.into_iter().map(OpenGroup::finish).collect();
        groups.sort_unstable_by_key(|group| group.window);
        Accepted { groups, ..self.accepted }
    }
}

/// The canonical labels of a stream, or the reason why they are invalid.
enum Stream {
    Good {
        labels: Vec<u8>,
        level: StreamLevel,
        /// Whether the name of a label ends with [`EXTRACTED`].
        has_suffix: bool,
    },
    Bad {
        error: LabelError,
        spelling: Option<String>,
    },
    Told,
}

/// The log level that the labels of a stream specify for its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamLevel {
    /// The sender has already detected the level.
    Detected,
    /// The level of all records that do not specify another one.
    Is(Level),
    /// The labels contain no level.
    Open,
}

impl StreamLevel {
    fn of(labels: &Labels) -> Self {
        if labels.value(DETECTED_LEVEL).is_some() {
            return StreamLevel::Detected;
        }
        labels.iter().find_map(|(name, value)| Level::of_field(name, value)).map_or(StreamLevel::Open, StreamLevel::Is)
    }

    /// Returns the level that this node detects in a record, or `None` if its stream has one already.
    fn of_record(self, metadata: &Metadata, line: &str, reading: Reading) -> Option<Level> {
        let given = match self {
            StreamLevel::Detected => return None,
            StreamLevel::Is(level) => metadata.level().or(Some(level)),
            StreamLevel::Open => metadata.level(),
        };
        Some(match reading {
            Reading::First => given.unwrap_or_else(|| Level::first_of_line(line.as_bytes())),
            Reading::Second => metadata.level_of(given, line.as_bytes()),
        })
    }
}

/// The chunks of one window. The last one is still being written.
struct OpenGroup {
    window: Window,
    start: i64,
    end: i64,
    chunks: Vec<Bytes>,
    writer: ChunkWriter,
    last_stream: Option<(StreamAt, u32)>,
    record_count: u64,
    chunk_bytes_max: usize,
}

impl OpenGroup {
    fn new(window: Window, chunk_bytes_max: usize, reserved_bytes: usize) -> Self {
        Self {
            window,
            start: window.start().as_nanos(),
            end: window.end().as_nanos(),
            chunks: Vec::new(),
            writer: ChunkWriter::with_capacity(reserved_bytes.min(chunk_bytes_max)),
            last_stream: None,
            record_count: 0,
            chunk_bytes_max,
        }
    }

    /// Appends a record and returns the number of bytes by which the chunks have grown.
    fn push(&mut self, (stream, labels): (StreamAt, &[u8]), timestamp: i64, metadata: &[u8], line: &str) -> usize {
        let bytes = self.writer.bytes_len() + labels.len() + metadata.len() + line.len() + RECORD_OVERHEAD_BYTES_MAX;
        if bytes > self.chunk_bytes_max && self.writer.record_count() > 0 {
            self.close_chunk();
            self.writer = ChunkWriter::with_capacity(self.chunk_bytes_max);
        }
        let before = self.writer.bytes_len();
        let at = match self.last_stream {
            Some((last, at)) if last == stream => at,
            _ => self.writer.stream(labels),
        };
        self.last_stream = Some((stream, at));
        self.writer.push(at, Timestamp::from_nanos(timestamp), metadata, line);
        self.record_count += 1;
        self.writer.bytes_len() - before
    }

    fn close_chunk(&mut self) {
        self.chunks.push(std::mem::take(&mut self.writer).finish().into());
        self.last_stream = None;
    }

    fn finish(mut self) -> Group {
        self.close_chunk();
        Group { window: self.window, chunks: self.chunks, record_count: self.record_count }
    }
}

/// Returns the group for `timestamp`, and creates it if necessary. Consecutive records usually belong to the same
/// group.
fn open_group<'g>(
    groups: &'g mut Vec<OpenGroup>,
    at: &mut usize,
    timestamp: i64,
    limits: &Limits,
    expected_bytes: usize,
) -> Result<&'g mut OpenGroup, RecordError> {
    if !groups.get(*at).is_some_and(|group| group.start <= timestamp && timestamp < group.end) {
        let window = Window::of(Timestamp::from_nanos(timestamp));
        *at = match groups.iter().position(|group| group.window == window) {
            Some(found) => found,
            None if groups.len() >= limits.windows_max => return Err(RecordError::Windows { max: limits.windows_max }),
            None => {
                let reserved_bytes = if groups.is_empty() { expected_bytes } else { 0 };
                groups.push(OpenGroup::new(window, limits.chunk_bytes_max, reserved_bytes));
                groups.len() - 1
            }
        };
    }
    Ok(&mut groups[*at])
}

/// Why a record is adapted or rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum RecordError {
    /// The labels of the record's stream are invalid. A separate message about the stream contains the reason.
    #[error("its stream was rejected")]
    Stream,
    #[error("a line has {bytes} bytes, more than limits.line_bytes_max ({max})")]
    LineBytes { bytes: usize, max: usize },
    #[error("{}", outside(*timestamp, format_args!("too old; the oldest accepted now is {} (mesh.retention, limits.past_max)", shown(*oldest))))]
    TooOld { timestamp: i64, oldest: i64 },
    #[error("{}", outside(*timestamp, format_args!("too far in the future; the latest accepted now is {} (limits.future_max)", shown(*newest))))]
    TooNew { timestamp: i64, newest: i64 },
    #[error("timestamp {0:?} is not an integer (nanoseconds since 1970)")]
    NotATimestamp(String),
    #[error("ts {0:?} is not an RFC 3339 time")]
    NotRfc3339(String),
    #[error("more metadata entries than limits.metadata_entries_max ({max})")]
    MetadataEntries { max: usize },
    #[error("more bytes of metadata than limits.metadata_bytes_max ({max})")]
    MetadataBytes { max: usize },
    #[error("the records cover more hours than limits.windows_max ({max}); send smaller requests")]
    Windows { max: usize },
    #[error("values are nested more than {max} levels deep")]
    TooDeep { max: usize },
    #[error("a record, resource or scope has more than {max} values")]
    TooManyValues { max: usize },
}

impl RecordError {
    /// Returns the name of the exceeded limit.
    fn limit(&self) -> Option<&'static str> {
        match self {
            Self::LineBytes { .. } => Some("limits.line_bytes_max"),
            Self::TooOld { .. } => Some("limits.past_max"),
            Self::TooNew { .. } => Some("limits.future_max"),
            Self::MetadataEntries { .. } => Some("limits.metadata_entries_max"),
            Self::MetadataBytes { .. } => Some("limits.metadata_bytes_max"),
            Self::Windows { .. } => Some("limits.windows_max"),
            Self::Stream
            | Self::NotATimestamp(_)
            | Self::NotRfc3339(_)
            | Self::TooDeep { .. }
            | Self::TooManyValues { .. } => None,
        }
    }
}

/// Describes a timestamp outside the limits. Says so if it looks like seconds, milliseconds or microseconds, which
/// clients often send by mistake.
fn outside(timestamp: i64, why: fmt::Arguments<'_>) -> String {
    let unit = match timestamp {
        100_000_000..100_000_000_000 => "seconds",
        100_000_000_000..100_000_000_000_000 => "milliseconds",
        100_000_000_000_000..100_000_000_000_000_000 => "microseconds",
        _ => return format!("timestamp {timestamp} ({}) is {why}", shown(timestamp)),
    };
    format!("timestamp {timestamp} looks like {unit}; nanoseconds since 1970 are expected")
}

fn shown(nanos: i64) -> String {
    jiff::Timestamp::from_nanosecond(nanos.into()).map_or_else(|_| nanos.to_string(), |time| format!("{time:.0}"))
}

/// Maximum bytes of a record in a chunk besides its labels, metadata and line: four integers and the length of the
/// labels.
const RECORD_OVERHEAD_BYTES_MAX: usize = 40;
