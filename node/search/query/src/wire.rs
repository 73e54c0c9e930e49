//! The messages between the coordinator of a query and the other nodes.
//!
//! A request has the level of the mesh, and its answer has the same level.

mod export;
mod frames;
mod join;
mod previous;
mod tally;
mod work;

use std::collections::BTreeMap;

use bytes::Bytes;
use logmesh_api::explain::ScanReport;
use logmesh_logql::Part;
use logmesh_protocol::codec::{self, DecodeError};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::level::{Feature, Level};
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{BriefSurvey, Coverage, OwnScan, SurveyAnswer};
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_store::{Located, ReadError, ScanOutcome};
use serde::{Deserialize, Serialize};

use super::compared::{SavedChecks, SentCheck};
use crate::archive::catalog::Fault;
pub(crate) use export::{ExportQuery, Exported};
pub use export::{PageQuery, Values};
pub(crate) use frames::{AnswerDecoder, AnswerError};
pub use frames::{encode_answer, progress};
pub(crate) use join::{CasePiece, CaseScan, Head, KEYS, Method, Piece, UnitScan};
pub(crate) use tally::Tally;
pub use work::PatternsQuery;
pub(crate) use work::{EqualEntries, Listing, Outcome, Work, labels_bytes, text_bytes};

/// A request of a coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ask {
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
    /// `TailUpdate`s, which ends only when the request is cancelled or the node stops.
    Follow(Box<Follow>),
    /// Like [`Ask::Scan`], but only for the streams that match a selector.
    ScanWithin(Box<Scan>, String),
    /// Like [`Ask::Survey`], but only for a node with the coordinator's member table.
    Brief(BriefSurvey),
    /// Evaluates a query over extents of the archive.
    ScanArchive(Box<ArchiveScan>),
    /// Asks for the cross-checks from a window on that are newer than those of a list.
    CrossChecks(SavedChecks, Window),
}

impl Ask {
    /// Returns whether the request reads records, which can take long.
    pub fn is_scan(&self) -> bool {
        matches!(self, Self::Scan(_) | Self::ScanWithin(..) | Self::ScanArchive(_))
    }
}

/// A request to scan extents of the archive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ArchiveScan {
    /// See [`Scan::tenants`].
    pub(crate) tenants: Vec<String>,
    /// The scan reads only the streams that match this selector.
    pub(crate) selector: Option<String>,
    /// What to compute.
    pub(crate) work: Work,
    /// The names of the objects, by their numbers in `extents`.
    pub(crate) objects: Vec<String>,
    /// The batches to read.
    pub(crate) extents: Vec<Located>,
}

/// The part of a scan's result that only a mesh with an archive needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ArchiveNote {
    /// The node has scanned its own data.
    Read {
        /// What it has read, and what it has left to the archive.
        coverage: Coverage,
        /// Whether it can answer [`Ask::ScanArchive`].
        is_reader: bool,
    },
    /// The node has scanned the archive, and requests for the objects with these numbers have failed.
    Faults(BTreeMap<u32, Fault>),
}

/// A request to scan batches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scan {
    /// The tenants. If there are several, each stream gets the name of its tenant as a label.
    pub(crate) tenants: Vec<String>,
    /// What to compute.
    pub(crate) work: Work,
    /// Segments that the node wrote itself.
    pub(crate) own: Option<OwnScan>,
    /// Batches of segments that other nodes wrote.
    pub(crate) assigned: Vec<(SegmentId, SeqSet)>,
    /// Whether the node may use the aggregates of earlier scans, and keep those of this one.
    pub(crate) uses_cache: bool,
}

/// A request for the matching records that a node accepts from now on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Follow {
    /// The tenant.
    pub tenant: String,
    /// The log query.
    pub part: Part,
}

/// An answer to [`Ask::Survey`] or [`Ask::Scan`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The answer to a survey.
    Survey {
        /// The member table of the node, which may contain members that the coordinator does not know yet. Empty in the
        /// answer to [`Ask::Brief`].
        members: Vec<MemberRow>,
        /// The batches that the node has.
        answer: SurveyAnswer,
    },
    /// The result of a scan.
    Scanned(Box<Scanned>),
    /// The query failed for a reason that applies to every node, such as a limit, or because of a fault of the node
    /// (see `is_fault_of_node`).
    Failed(String),
    /// The node may no longer have all segments that it wrote. After it answered the survey, it lost its disk, left the
    /// mesh, restarted or began to stop. The coordinator must start the query again.
    Unvouched,
    /// The node's report of a scan (see `super::explain`). It follows [`Answer::Scanned`].
    /// Reports before the result tell the effort of the node (see `super::effort`).
    Report(String),
    /// The node cannot answer [`Ask::Brief`], because its member table differs.
    OtherMembers,
    /// It follows [`Answer::Scanned`] in a mesh with an archive. It also precedes the
    /// [`Answer::Survey`] of a node that lists its own segments.
    Archive(ArchiveNote),
    /// The answer to [`Ask::CrossChecks`].
    CrossChecks(Vec<SentCheck>),
}

impl Answer {
    /// Returns whether encoding the answer takes less time than passing it to another thread.
    pub fn is_short(&self) -> bool {
        match self {
            Self::Survey { members, answer } => {
                members.len() + answer.rows.len() + answer.damaged.len() <= SHORT_ROWS_MAX
            }
            Self::Scanned(scanned) => {
                scanned.note.is_none()
                    && scanned.read.damaged.is_empty()
                    && scanned.outcome.size_bytes() <= SHORT_BYTES_MAX
            }
            Self::Failed(_) | Self::Unvouched | Self::Report(_) | Self::OtherMembers => true,
            Self::Archive(_) => false,
            Self::CrossChecks(checks) => checks.is_empty(),
        }
    }
}

/// The result of a scan, or a part of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scanned {
    /// What the scan has computed.
    pub(crate) outcome: Outcome,
    /// Its fields are encoded like fields of this struct.
    pub(crate) read: ReadStats,
    /// The node's report of the scan. It is sent as [`Answer::Report`].
    #[serde(skip)]
    pub(crate) report: Option<Report>,
    /// It is sent as [`Answer::Archive`].
    #[serde(skip)]
    pub(crate) note: Option<ArchiveNote>,
}

/// The cost of a scan, and the batches that it could not read.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReadStats {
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

impl ReadStats {
    pub(crate) fn with(self, outcome: Outcome) -> Scanned {
        Scanned { outcome, read: self, report: None, note: None }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.damaged.extend(other.damaged);
        self.unreadable.extend(other.unreadable);
        self.bytes += other.bytes;
        self.rows += other.rows;
        self.rows_kept += other.rows_kept;
        self.blocks += other.blocks;
    }

    /// Adds the batches that the store could not read.
    pub(crate) fn add_missing(&mut self, outcome: ScanOutcome) {
        self.damaged.extend(outcome.damaged);
        self.unreadable.extend(outcome.unreadable);
    }
}

/// Everything that a node tells the coordinator about a scan, apart from the result.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The part that clients get.
    #[serde(flatten)]
    pub(super) scan: ScanReport,
    /// The hashes of the streams that a metric query has read, if they are few.
    pub(super) streams: Option<Vec<u64>>,
    /// Whether a listing lacks items.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_cut: bool,
}

/// Encodes a request at a level.
pub(crate) fn encode_ask(level: Level, ask: &Ask) -> Bytes {
    let plain =
        if level.has(Feature::TypedOptions) { codec::encode(level.number(), ask) } else { previous::encode(ask) };
    // A list of segments repeats a few journals. Uncompressed, that of a month could exceed the limit of a request.
    let compressed = (plain.len() >= COMPRESSED_BYTES_MIN).then(|| zstd::bulk::compress(&plain, 1));
    compressed.and_then(Result::ok).unwrap_or(plain).into()
}

/// Returns a request and its level. Decodes a query on another thread, because that compiles its regular expressions.
pub async fn receive_ask(bytes: Bytes) -> Result<(Level, Ask), DecodeError> {
    if bytes.get(1).is_some_and(|variant| SURVEY_VARIANTS.contains(variant)) {
        return decode_ask(&bytes);
    }
    // Unlike the threads for the work of users, these have no queue, in which the node would seem silent.
    match tokio::task::spawn_blocking(move || decode_ask(&bytes)).await {
        Ok(decoded) => decoded,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The process is ending.
        Err(_) => std::future::pending().await,
    }
}

/// Decodes a request. Also returns its level, which the answer must use.
pub(super) fn decode_ask(bytes: &[u8]) -> Result<(Level, Ask), DecodeError> {
    let plain = match zstd::zstd_safe::get_frame_content_size(bytes) {
        Ok(Some(size)) => Some(zstd::bulk::decompress(bytes, size.min(codec::LARGE_BYTES_MAX as u64) as usize)),
        Ok(None) | Err(_) => None,
    };
    let plain = plain.transpose().map_err(|error| DecodeError::Malformed(error.to_string()))?;
    let bytes = plain.as_deref().unwrap_or(bytes);
    let level = Level::of_message(bytes);
    let is_typed = level.has(Feature::TypedOptions);
    Ok((level, if is_typed { codec::decode_large(level.number(), bytes)? } else { previous::decode(bytes)? }))
}

/// Returns the message of [`Answer::Failed`] for a store that cannot be read.
pub(super) fn unreadable(error: ReadError) -> String {
    format!("{UNREADABLE}{error}")
}

/// Returns whether a scan failed with `message` because its node could not read its store or has a bug.
pub(super) fn is_fault_of_node(message: &str) -> bool {
    [UNREADABLE, PANICKED].iter().any(|start| message.starts_with(start))
}

/// The byte after the level in [`Ask::Survey`] and [`Ask::Brief`].
const SURVEY_VARIANTS: [u8; 2] = [0, 4];
/// Size from which a request is sent as a zstd frame, whose first byte is no level.
const COMPRESSED_BYTES_MIN: usize = 64 << 10;
/// The start of the message for a store that cannot be read. Coordinators recognise this text, so it must not change.
const UNREADABLE: &str = "a node could not read its store: ";
/// The message of a scan that has panicked.
pub(super) const PANICKED: &str = "a scan failed with an internal error; see the log of the node that ran it";

/// Maximum size of the result of a short answer. A guess.
const SHORT_BYTES_MAX: usize = 16 << 10;
/// Maximum rows of a short answer to a survey. They have about the same size.
const SHORT_ROWS_MAX: usize = 128;

#[cfg(test)]
mod tests;
