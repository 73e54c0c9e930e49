//! The messages between the coordinator of a query and the other nodes.
//!
//! A request uses the newest message version that both nodes support, and its answer uses the same version.

use bytes::Bytes;
use logmesh_logql::compare::{Comparison, Samples};
use logmesh_logql::{LevelPart, Part, Partial, PatternPart};
use logmesh_protocol::codec::{self, DecodeError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{OwnScan, SurveyAnswer};
use logmesh_protocol::record::Labels;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_protocol::version::Versions;
use logmesh_store::ReadError;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::tail::Follow;
use super::volume::{VolumeQuery, VolumeSeries};

/// A request of a coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// Asks which batches the node has.
    Survey {
        /// The time range of the records.
        range: TimeRange,
        /// Nodes that scan their own segments. The answer leaves these segments out.
        except: Vec<NodeId>,
    },
    /// Evaluates a query over some of the node's batches.
    Scan(Box<Scan>),
    /// Starts a tail over the records that the node accepts from now on. Answered with a sequence of
    /// [`TailUpdate`](super::tail::TailUpdate)s, which ends only when the request is cancelled or the node stops.
    Follow(Box<Follow>),
    /// Like [`Ask::Scan`], but only for the streams that match a selector. An older release cannot decode this and stays
    /// silent, so it never returns other streams.
    ScanWithin(Box<Scan>, String),
}

/// A request to scan batches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scan {
    /// The tenants. If there are several, each stream gets the name of its tenant as a label.
    pub(crate) tenants: Vec<String>,
    /// What to compute.
    pub(crate) work: Work,
    /// Segments that the node wrote itself.
    pub(crate) own: Option<OwnScan>,
    /// Batches of segments that other nodes wrote.
    pub(crate) assigned: Vec<(SegmentId, SeqSet)>,
}

/// What a scan computes from its rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Work {
    /// Evaluates the distributed part of a query plan.
    Part(Part),
    /// Lists the streams that match at least one selector, or the names or values of their labels.
    Streams {
        /// The time range of the records.
        range: TimeRange,
        /// Stream selectors in LogQL. If there are none, all streams match.
        selectors: Vec<String>,
        /// What to list.
        list: Listing,
    },
    /// Computes the volume of streams.
    Volume(VolumeQuery),
    /// Detects patterns in lines.
    Patterns(PatternsQuery),
    /// Samples two sets of lines. An older release cannot decode this and stays silent, so others scan their copies.
    Compare(Comparison),
}

/// A request for patterns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PatternsQuery {
    /// The time range of the records.
    pub(crate) range: TimeRange,
    /// The time between two samples.
    pub(crate) step: std::time::Duration,
    /// The log query that selects the lines.
    pub(crate) query: String,
}

impl PatternsQuery {
    /// Asks for the level of each pattern. The request is a comment in the query. An older release ignores it, and answers
    /// with [`Outcome::Patterns`].
    pub(super) fn with_levels(self) -> Self {
        Self { query: format!("{WITH_LEVELS}{}", self.query), ..self }
    }

    /// Tells whether the coordinator can decode [`Outcome::LevelPatterns`].
    pub(super) fn wants_levels(&self) -> bool {
        self.query.starts_with(WITH_LEVELS)
    }
}

/// What [`Work::Streams`] lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Listing {
    /// Streams with all their labels.
    Streams,
    /// Label names.
    Names,
    /// Values of the label with this name.
    Values(String),
}

impl Work {
    /// Returns the time range of the records that the scan needs.
    pub(crate) fn range(&self) -> TimeRange {
        match self {
            Self::Part(part) => part.range(),
            Self::Streams { range, .. } => *range,
            Self::Volume(query) => query.range,
            Self::Patterns(query) => query.range,
            Self::Compare(comparison) => comparison.range(),
        }
    }
}

/// An answer to [`Ask::Survey`] or [`Ask::Scan`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The answer to a survey.
    Survey {
        /// The member table of the node, which may contain members that the coordinator does not know yet.
        members: Vec<MemberRow>,
        /// The batches that the node has.
        answer: SurveyAnswer,
    },
    /// The result of a scan.
    Scanned(Box<Scanned>),
    /// The query failed for a reason that applies to every node, such as a limit, or because of a fault of the node
    /// (see [`is_fault_of_node`]).
    Failed(String),
    /// The node may no longer have all segments that it wrote. After it answered the survey, it lost its disk, left the
    /// mesh or began to stop. The coordinator must start the query again. An old coordinator that cannot decode this
    /// answer treats the node as silent.
    Unvouched,
}

/// The result of a scan, or a part of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scanned {
    /// What the scan has computed.
    pub(crate) outcome: Outcome,
    /// Batches that are missing from the result, because they are damaged, unreadable or gone.
    pub(crate) damaged: Vec<(SegmentId, SeqSet)>,
    /// Batches that could not be read but may be intact. Only the scanning node needs this distinction, so it adds them
    /// to `damaged` before it answers.
    #[serde(skip)]
    pub(crate) unreadable: Vec<(SegmentId, SeqSet)>,
    /// Bytes of lines and columns that were read.
    pub(crate) bytes: u64,
    /// Rows that were read.
    pub(crate) rows: u64,
    /// Rows that passed all filters.
    pub(crate) rows_kept: u64,
    /// Sealed blocks that were decompressed.
    pub(crate) blocks: u64,
}

/// What a scan has computed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The result of [`Work::Part`].
    Partial(Partial),
    /// The result of [`Work::Streams`] for [`Listing::Streams`].
    Streams(Vec<Labels>),
    /// The result of [`Work::Streams`] for label names or values.
    Texts(Vec<String>),
    /// The result of [`Work::Volume`].
    Volume(Vec<VolumeSeries>),
    /// The result of [`Work::Patterns`].
    Patterns(PatternPart),
    /// The result of [`Work::Compare`].
    Samples(Samples),
    /// The result of [`Work::Patterns`] if [`PatternsQuery::wants_levels`].
    LevelPatterns(Vec<LevelPart>),
}

impl Outcome {
    /// Returns the approximate size in memory.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Self::Partial(partial) => partial.size_bytes(),
            Self::Streams(list) => list.iter().map(labels_bytes).sum(),
            Self::Texts(list) => list.iter().map(|text| text_bytes(text)).sum(),
            Self::Volume(list) => list.iter().map(VolumeSeries::size_bytes).sum(),
            Self::Patterns(part) => part.size_bytes(),
            Self::Samples(samples) => samples.size_bytes(),
            Self::LevelPatterns(list) => list.iter().map(LevelPart::size_bytes).sum(),
        }
    }
}

fn text_bytes(text: &str) -> usize {
    text.len() + 8
}

fn labels_bytes(labels: &Labels) -> usize {
    labels.iter().map(|(name, value)| name.len() + value.len() + 16).sum()
}

/// Encodes a request in `version`, which must be in [`Versions::PRESENT`]. Requests of all versions differ only in
/// the version number.
pub(crate) fn encode_ask(version: u8, ask: &Ask) -> Bytes {
    codec::encode(version, ask).into()
}

/// Decodes a request of any version in [`Versions::PRESENT`]. Also returns the version, which the answer must use.
pub(crate) fn decode_ask(bytes: &[u8]) -> Result<(u8, Ask), DecodeError> {
    let version = Versions::PRESENT.version_of(bytes);
    Ok((version, codec::decode_large(version, bytes)?))
}

/// Encodes an answer as frames. Splits a large answer into several of about [`PART_BYTES`] each, so that neither node
/// needs the memory to encode or decode all of it at once.
pub(crate) fn encode_answer(version: u8, answer: Answer) -> Vec<Bytes> {
    let answer = if version < 5 { downgraded(answer) } else { answer };
    let mut frames = Vec::new();
    for part in split(answer) {
        let whole = codec::encode(version, &part);
        let mut pieces = whole.chunks(PIECE_BYTES).peekable();
        while let Some(piece) = pieces.next() {
            let kind = if pieces.peek().is_some() { FrameKind::More } else { FrameKind::Last };
            frames.push([&[kind as u8], piece].concat().into());
        }
    }
    frames
}

/// Converts an answer for a node that does not support message version 5.
fn downgraded(answer: Answer) -> Answer {
    let Answer::Scanned(mut scanned) = answer else { return answer };
    if let Outcome::Partial(partial) = scanned.outcome {
        match partial.downgraded() {
            Ok(partial) => scanned.outcome = Outcome::Partial(partial),
            Err(error) => return Answer::Failed(error.to_string()),
        }
    }
    Answer::Scanned(scanned)
}

/// Returns the message of [`Answer::Failed`] for a store that cannot be read.
pub(super) fn unreadable(error: ReadError) -> String {
    format!("{UNREADABLE}{error}")
}

/// Returns whether a scan failed with `message` because its node could not read its store or has a bug.
pub(super) fn is_fault_of_node(message: &str) -> bool {
    [UNREADABLE, UNREADABLE_OF_FIRST_RELEASE, PANICKED].iter().any(|start| message.starts_with(start))
}

/// Returns the frame that a scanning node sends to show that it is still working.
pub(crate) fn progress() -> Bytes {
    Bytes::from_static(&[FrameKind::Progress as u8])
}

/// The kind of a frame, which is its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrameKind {
    /// Part of an answer that continues in the next frame.
    More = 0,
    /// The end of an answer.
    Last = 1,
    /// The node is still working. The frame has no content.
    Progress = 2,
}

/// Splits a large answer. Only the first part has the cost of the scan and the damaged batches.
fn split(answer: Answer) -> Vec<Answer> {
    let Answer::Scanned(scanned) = answer else { return vec![answer] };
    let Scanned { outcome, damaged, unreadable: _, bytes, rows, rows_kept, blocks } = *scanned;
    let outcomes: Vec<Outcome> = match outcome {
        Outcome::Partial(partial) => partial.split(PART_BYTES).into_iter().map(Outcome::Partial).collect(),
        Outcome::Streams(list) => cut(list, labels_bytes).into_iter().map(Outcome::Streams).collect(),
        Outcome::Texts(list) => cut(list, |text| text_bytes(text)).into_iter().map(Outcome::Texts).collect(),
        Outcome::Volume(list) => cut(list, VolumeSeries::size_bytes).into_iter().map(Outcome::Volume).collect(),
        Outcome::Patterns(part) => part.split(PART_BYTES).into_iter().map(Outcome::Patterns).collect(),
        Outcome::Samples(samples) => vec![Outcome::Samples(samples)],
        Outcome::LevelPatterns(list) => {
            cut(list, LevelPart::size_bytes).into_iter().map(Outcome::LevelPatterns).collect()
        }
    };
    let without_cost = |outcome| Scanned {
        outcome,
        damaged: Vec::new(),
        unreadable: Vec::new(),
        bytes: 0,
        rows: 0,
        rows_kept: 0,
        blocks: 0,
    };
    let mut parts: Vec<Scanned> = outcomes.into_iter().map(without_cost).collect();
    if let Some(first) = parts.first_mut() {
        (first.damaged, first.bytes, first.rows) = (damaged, bytes, rows);
        (first.rows_kept, first.blocks) = (rows_kept, blocks);
    }
    parts.into_iter().map(|scanned| Answer::Scanned(Box::new(scanned))).collect()
}

/// Splits a list into parts of about [`PART_BYTES`]. Returns one empty part for an empty list.
fn cut<T>(list: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for item in list {
        let more = bytes_of(&item);
        if bytes > 0 && bytes + more > PART_BYTES {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += more;
        parts.last_mut().expect("the list of parts is never empty").push(item);
    }
    parts
}

/// Decodes answers from frames. Buffers at most [`codec::LARGE_BYTES_MAX`].
#[derive(Debug, Default)]
pub(crate) struct AnswerDecoder {
    answer: Vec<u8>,
    received_bytes: usize,
}

impl AnswerDecoder {
    /// Adds a frame. Returns an answer if this frame completes it.
    pub(crate) fn add(&mut self, frame: &[u8]) -> Result<Option<Answer>, AnswerError> {
        self.received_bytes += frame.len();
        let (kind, piece) = frame.split_first().ok_or(AnswerError::Unknown)?;
        if self.received_bytes > ANSWERS_BYTES_MAX || self.answer.len() + piece.len() > codec::LARGE_BYTES_MAX {
            return Err(AnswerError::TooLarge);
        }
        self.answer.extend_from_slice(piece);
        match *kind {
            kind if kind == FrameKind::More as u8 => Ok(None),
            kind if kind == FrameKind::Progress as u8 && piece.is_empty() => Ok(None),
            kind if kind == FrameKind::Last as u8 => {
                let answer = std::mem::take(&mut self.answer);
                Ok(Some(codec::decode_large(Versions::PRESENT.version_of(&answer), &answer)?))
            }
            _ => Err(AnswerError::Unknown),
        }
    }

    /// Returns whether all answers are complete.
    pub(crate) fn is_at_end(&self) -> bool {
        self.answer.is_empty()
    }
}

/// Why frames cannot be decoded.
#[derive(Debug, Error)]
pub(crate) enum AnswerError {
    /// The answers exceed a limit.
    #[error(
        "the result of a node is larger than {ANSWERS_BYTES_MAX} bytes; narrow the selector or the time range, or use a longer step"
    )]
    TooLarge,
    /// The kind of the frame is unknown.
    #[error("unknown kind of frame")]
    Unknown,
    /// The bytes are not a valid answer.
    #[error("invalid answer: {0}")]
    Malformed(#[from] DecodeError),
}

/// The start of the message for a store that cannot be read. Coordinators recognise this text, so it must not change.
const UNREADABLE: &str = "a node could not read its store: ";
/// Like [`UNREADABLE`], from a node of release d39dcb6.
const UNREADABLE_OF_FIRST_RELEASE: &str = "the store could not be read: ";
/// The start of a query for patterns with their levels. Other nodes recognise this text, so it must not change.
const WITH_LEVELS: &str = "# logmesh: patterns with levels\n";
/// The message of a scan that has panicked.
pub(super) const PANICKED: &str = "a scan failed with an internal error; see the log of the node that ran it";
/// Approximate size of the parts of a large answer.
const PART_BYTES: usize = 8 << 20;
/// Maximum total size of a node's answers to one request. Larger results fail the query. The limits on results in
/// memory are lower: `ENTRIES_BYTES_MAX`, `CELLS_MAX`, `PANES_MAX` and `VALUES_MAX` in `logmesh_logql`, and those of
/// volumes and patterns.
const ANSWERS_BYTES_MAX: usize = 256 << 20;
/// Maximum size of a frame's content. Small enough not to delay other streams of the connection, and large enough to
/// keep the overhead per frame low.
const PIECE_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use logmesh_logql::{Entry, Pane, QueryParams, SeriesLabels, SeriesPart, Summary};
    use logmesh_protocol::id::{Boot, JournalId};
    use logmesh_protocol::segment::Window;
    use logmesh_protocol::time::Timestamp;

    use super::super::volume::{Grouping, VolumeCell};
    use super::*;

    fn scanned(outcome: Outcome) -> Answer {
        Answer::Scanned(Box::new(Scanned {
            outcome,
            damaged: Vec::new(),
            unreadable: Vec::new(),
            bytes: 7,
            rows: 6,
            rows_kept: 5,
            blocks: 4,
        }))
    }

    /// Encodes an answer, decodes it with progress frames in between, and returns its parts.
    fn encode_and_decode(answer: Answer) -> Vec<Scanned> {
        let (mut decoder, mut parts) = (AnswerDecoder::default(), Vec::new());
        for frame in encode_answer(Versions::PRESENT.most(), answer) {
            assert!(frame.len() <= PIECE_BYTES + 1);
            assert!(decoder.add(&progress()).unwrap().is_none());
            match decoder.add(&frame).unwrap() {
                Some(Answer::Scanned(scanned)) => parts.push(*scanned),
                Some(other) => panic!("{other:?}"),
                None => {}
            }
        }
        assert!(decoder.is_at_end());
        parts
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[track_caller]
    fn check_ask(ask: &Ask, expected: &str) {
        assert_eq!(hex(&encode_ask(3, ask)), format!("03{}", expected.replace(' ', "")));
        let (version, read) = decode_ask(&encode_ask(4, ask)).unwrap();
        assert_eq!((version, format!("{read:?}")), (4, format!("{ask:?}")));
    }

    fn check_answer(answer: Answer, expected: &str) {
        let frames = encode_answer(3, answer);
        assert_eq!(hex(&frames.concat()), format!("0103{}", expected.replace(' ', "")));
        assert!(AnswerDecoder::default().add(&frames[0]).unwrap().is_some());
    }

    /// The previous release uses these bytes. To change a type, add a message version and leave this test unchanged.
    #[test]
    fn requests_and_answers_of_version_three_do_not_change() {
        let range = TimeRange { start: Timestamp::from_nanos(-1), end: Timestamp::from_nanos(2) };
        let (node, boot) = (NodeId::from_bytes([1; 32]), Boot::from_bytes([2; 16]));
        let segment = SegmentId { window: Window(3), journal: JournalId { node, boot }, part: 4 };
        let (node_hex, boot_hex) = ("01".repeat(32), "02".repeat(16));
        let segment_hex = format!("03{node_hex}{boot_hex}04");
        check_ask(&Ask::Survey { range, except: vec![node] }, &format!("00 0104 01{node_hex}"));
        let scan = |work| {
            let own = Some(OwnScan { since: boot, except: [(segment, SeqSet::from_range(0..7))].into() });
            Ask::Scan(Box::new(Scan { tenants: vec!["t".into()], work, own, assigned: Vec::new() }))
        };
        let rest = format!("01{boot_hex} 01{segment_hex}020007 00");
        let expr = logmesh_logql::parse(r#"{a="b"}"#).unwrap();
        let mut params = QueryParams::range(range.start, range.end, Duration::from_secs(5));
        (params.limit, params.series_max) = (9, 8);
        let part = logmesh_logql::plan(&expr, &params).unwrap().part().unwrap().clone();
        let part_hex = "07 7b613d2262227d 0104 010500 09 01 00 08";
        check_ask(&scan(Work::Part(part.clone())), &format!("01 010174 00 {part_hex} {rest}"));
        let list = Listing::Values("n".into());
        let streams = Work::Streams { range, selectors: vec!["{}".into()], list };
        check_ask(&scan(streams), &format!("01 010174 01 0104 01027b7d 02016e {rest}"));
        let ask = VolumeQuery { range, selector: None, step: None, grouping: Grouping::Values(vec!["n".into()]) };
        check_ask(&scan(Work::Volume(ask)), &format!("01 010174 02 0104 00 00 0101016e {rest}"));
        let ask = PatternsQuery { range, step: Duration::from_secs(5), query: "{}".into() };
        check_ask(&scan(Work::Patterns(ask)), &format!("01 010174 03 0104 0500 027b7d {rest}"));
        check_ask(&Ask::Follow(Box::new(Follow { tenant: "t".into(), part })), &format!("02 0174 {part_hex}"));
        check_answer(Answer::Failed("x".into()), "02 0178");
        check_answer(Answer::Unvouched, "03");
        let answer = SurveyAnswer { members: [5; 16], rows: Vec::new(), damaged: BTreeMap::new() };
        let row = MemberRow::joining(node, 6, boot, "z".into(), 1);
        let row_hex = format!("{node_hex} 06 00 017a 01 {node_hex} {boot_hex} 00 01{boot_hex}");
        let survey = Answer::Survey { members: vec![row], answer };
        check_answer(survey, &format!("00 01{row_hex} {} 00 00", "05".repeat(16)));
    }

    #[test]
    fn results_of_version_three_do_not_change() {
        let labels = Labels::new([("a".to_owned(), "b".to_owned())]);
        let entry = Entry {
            stream: 0,
            timestamp: Timestamp::from_nanos(2),
            rank: 3,
            line: "l".into(),
            stored: Some("s".into()),
            stored_metadata: None,
            labels: None,
            metadata: vec![("m".into(), "n".into())],
            parsed: Vec::new(),
        };
        let log = Partial::Log { streams: vec![labels.clone()], entries: vec![entry] };
        check_answer(
            scanned(Outcome::Partial(log)),
            "01 00 00 01 01 0161 0162 01 00 04 03 016c 010173 00 01 016d 016e 00 00 07060504",
        );
        let pane = |number, summary| Pane { number, summary };
        let panes = vec![pane(1, Summary::Least(1.0)), pane(2, Summary::Last(-1, 1.0))];
        let labels = SeriesLabels::new([("a".to_owned(), "b".to_owned())]);
        let series = SeriesPart { labels, first: 1, counts: vec![2], bytes: vec![3], panes };
        let metric = Partial::Metric { leaves: vec![vec![series]] };
        let (one, last) = ("000000000000f03f", "05 01 000000000000f03f");
        let expected = format!("01 00 01 01 01 01 0161 0162 01 0102 0103 02 01 02 {one} 02 {last} 00 07060504");
        check_answer(scanned(Outcome::Partial(metric)), &expected);
        check_answer(scanned(Outcome::Texts(vec!["t".into()])), "01 02 01 0174 00 07060504");
        let cells = vec![(1, VolumeCell { bytes: 2, entries: 3, chunks: 4 })];
        let volume = VolumeSeries { group: vec![("a".into(), "b".into())], cells };
        check_answer(scanned(Outcome::Volume(vec![volume])), "01 03 01 01 0161 0162 01 01 020304 00 07060504");
    }

    #[test]
    fn large_metric_results_are_split_without_loss() {
        // 800 of these series exceed the maximum size of a message.
        let series = |number: usize| SeriesPart {
            labels: SeriesLabels::new([("number".to_owned(), number.to_string())]),
            first: 0,
            counts: vec![u64::MAX; 10_000],
            bytes: Vec::new(),
            panes: Vec::new(),
        };
        let sent: Vec<SeriesPart> = (0..800).map(series).collect();
        let parts = encode_and_decode(scanned(Outcome::Partial(Partial::Metric { leaves: vec![sent.clone()] })));
        assert!(parts.len() > 8, "{}", parts.len());
        assert_eq!(parts.iter().map(|part| part.rows).sum::<u64>(), 6);
        let mut arrived = Vec::new();
        for part in parts {
            let Outcome::Partial(Partial::Metric { leaves }) = part.outcome else { panic!("a metric result was sent") };
            arrived.extend(leaves.into_iter().flatten());
        }
        assert_eq!(arrived, sent);
    }

    #[test]
    fn long_lists_are_split_and_short_ones_are_not() {
        let sent: Vec<String> = (0..20_000).map(|at| format!("{at:01000}")).collect();
        let parts = encode_and_decode(scanned(Outcome::Texts(sent.clone())));
        assert_eq!(parts.len(), 3);
        let texts = |part: Scanned| if let Outcome::Texts(texts) = part.outcome { texts } else { Vec::new() };
        assert_eq!(parts.into_iter().flat_map(texts).collect::<Vec<_>>(), sent);
        assert_eq!(encode_and_decode(scanned(Outcome::Streams(Vec::new()))).len(), 1);
        assert_eq!(
            encode_and_decode(scanned(Outcome::Partial(Partial::Log { streams: vec![], entries: vec![] }))).len(),
            1
        );
    }

    #[test]
    fn large_volumes_are_split_without_loss() {
        let series = |number: usize| VolumeSeries {
            group: vec![("number".to_owned(), number.to_string())],
            cells: (0..2_000).map(|step| (step, VolumeCell { bytes: u64::MAX, entries: 1, chunks: 1 })).collect(),
        };
        let sent: Vec<VolumeSeries> = (0..1_000).map(series).collect();
        let parts = encode_and_decode(scanned(Outcome::Volume(sent.clone())));
        assert!(parts.len() > 2, "{}", parts.len());
        let volumes = |part: Scanned| if let Outcome::Volume(series) = part.outcome { series } else { Vec::new() };
        assert_eq!(parts.into_iter().flat_map(volumes).collect::<Vec<_>>(), sent);
        assert_eq!(encode_and_decode(scanned(Outcome::Volume(Vec::new()))).len(), 1);
        assert_eq!(encode_and_decode(scanned(Outcome::Patterns(PatternPart::default()))).len(), 1);
    }

    #[test]
    fn invalid_frames_and_endless_answers_are_rejected() {
        for frame in [&[][..], &[3, 1], &[2, 1], &[1], &[1, 1, 2, 3]] {
            assert!(AnswerDecoder::default().add(frame).is_err(), "{frame:?}");
        }
        let mut decoder = AnswerDecoder::default();
        let endless = vec![FrameKind::More as u8; PIECE_BYTES];
        let error = (0..1_000).find_map(|_| decoder.add(&endless).err());
        assert!(matches!(error, Some(AnswerError::TooLarge)), "{error:?}");
    }
}
