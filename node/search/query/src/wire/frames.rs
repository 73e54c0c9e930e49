//! Splits the answers of nodes into frames of a limited size, and joins them again.

use bytes::Bytes;
use logmesh_protocol::codec::{self, DecodeError};
use logmesh_protocol::level::Level;
use thiserror::Error;

use super::{Answer, ArchiveNote, Report, Scanned};

/// Encodes an answer as frames. Splits a large answer into several of about `PART_BYTES` each, so that neither node
/// needs the memory to encode or decode all of it at once.
pub fn encode_answer(level: Level, mut answer: Answer) -> Vec<Bytes> {
    let mut frames = Vec::new();
    let report = if let Answer::Scanned(scanned) = &answer { scanned.report.as_ref() } else { None };
    let report = report.map(|report| Answer::Report(encode_report(report)));
    let note = if let Answer::Scanned(scanned) = &mut answer { scanned.note.take().map(Answer::Archive) } else { None };
    let register = if let Answer::Survey { answer, .. } = &mut answer { answer.register.take() } else { None };
    let register = register.map(|coverage| ArchiveNote::Read { coverage, is_reader: false });
    for part in register.map(Answer::Archive).into_iter().chain(split(answer)).chain(report).chain(note) {
        let whole = codec::encode(level.number(), &part);
        let mut pieces = whole.chunks(PIECE_BYTES).peekable();
        while let Some(piece) = pieces.next() {
            let kind = if pieces.peek().is_some() { FrameKind::More } else { FrameKind::Last };
            frames.push([&[kind as u8], piece].concat().into());
        }
    }
    frames
}

/// Encodes a report for the coordinator. It is JSON, so that a release can add fields without a new level.
fn encode_report(report: &Report) -> String {
    serde_json::to_string(report).expect("a report has only numbers and texts")
}

/// Returns the frame that a scanning node sends to show that it is still working.
pub fn progress() -> Bytes {
    Bytes::from_static(&[FrameKind::Progress as u8])
}

/// The kind of a frame, which is its first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameKind {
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
    let Scanned { outcome, mut read, report: _, note: _ } = *scanned;
    let part = |outcome| Answer::Scanned(Box::new(std::mem::take(&mut read).with(outcome)));
    outcome.split().into_iter().map(part).collect()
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
                Ok(Some(codec::decode_large(Level::of_message(&answer).number(), &answer)?))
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

/// Maximum total size of a node's answers to one request. Larger results fail the query. The limits on results in
/// memory are lower: `ENTRIES_BYTES_MAX`, `CELLS_MAX`, `PANES_MAX` and `VALUES_MAX` in `logmesh_logql`, and those of
/// volumes and patterns.
const ANSWERS_BYTES_MAX: usize = 256 << 20;
/// Maximum size of a frame's content. Small enough not to delay other streams of the connection, and large enough to
/// keep the overhead per frame low.
pub(super) const PIECE_BYTES: usize = 256 << 10;
