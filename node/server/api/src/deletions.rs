//! Delete requests in Loki's format, and the progress of their erasure.

use logmesh_base::time::Timestamp;
use logmesh_logql::{LabelPick, LogExpr, Stage};
use serde::{Deserialize, Serialize, Serializer};

use super::open_enum::open_enum;

/// A delete request. `GET` on [`PATH`] answers with a list of these. Times are seconds since the epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct DeleteRequest {
    /// The id that cancels the request.
    pub request_id: String,
    /// The time of the earliest deleted record.
    #[serde(serialize_with = "whole_if_possible")]
    pub start_time: f64,
    /// The time of the latest deleted record.
    #[serde(serialize_with = "whole_if_possible")]
    pub end_time: f64,
    /// When the request was made.
    #[serde(serialize_with = "whole_if_possible")]
    pub created_at: f64,
    /// The LogQL query that selects the records, or [`SECRET_QUERY`].
    pub query: String,
    /// Whether the request can be cancelled.
    pub status: DeleteStatus,
}

open_enum! {
    /// Whether a delete request can be cancelled.
    DeleteStatus {
        /// The request can be cancelled.
        Received = "received",
        /// The request is final.
        Processed = "processed",
    }
}

/// The answer to `GET` on [`STATUS_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct ErasureStatus {
    /// The requests of the tenant, the oldest first.
    pub requests: Vec<RequestProgress>,
    /// The nodes that may have records of requests whose erasure is ordered.
    pub remains: Vec<NodeRemains>,
    /// The places that these erasures do not reach.
    pub untouched: Vec<Untouched>,
}

/// A place that erasures do not reach.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Untouched {
    /// The kind of place.
    pub place: Place,
    /// A sentence for people.
    pub message: String,
    /// Whether the node has found something there, or has failed to look. If not, it never looks there.
    pub found: bool,
    /// The first of the old versions, each as `NAME VERSION`.
    pub versions: Vec<String>,
}

open_enum! {
    /// A kind of place that erasures do not reach.
    Place {
        /// Copies outside the mesh, and below the files of a node.
        Outside = "outside",
        /// The entries that a request does not cover.
        OtherEntries = "other_entries",
        /// The audit trail, and what people have saved.
        Saved = "saved",
        /// A rule, a receiver or another policy that has the text.
        Policy = "policy",
        /// The query of another delete request.
        Deletion = "deletion",
        /// Old versions of objects in the bucket of the archive.
        Versions = "versions",
        /// The disks of forwarders.
        Forwarders = "forwarders",
        /// The members, if the node that answers is a forwarder.
        Members = "members",
    }
}

/// A delete request, and how far it has come. `POST` on [`STATUS_PATH`] and on [`ERASE_PATH`] answers with one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct RequestProgress {
    /// The request.
    #[serde(flatten)]
    pub request: DeleteRequest,
    /// Whether the nodes have only hashes of the texts in its query.
    pub secret: bool,
    /// Whether it deletes a text wherever that is, instead of the entries of a query.
    pub text: bool,
    /// Whether it also deletes this text where it is written in another case, and in the bytes that a node has stored in Base64.
    pub any_case: bool,
    /// The stage.
    pub stage: ErasureStage,
    /// For how long the request can be cancelled.
    pub seconds_left: Option<u64>,
    /// Why a final request is not erased yet.
    pub obstacle: Option<String>,
    /// Whether the erasure is ordered, and objects of the archive may still have the records.
    pub in_archive: bool,
    /// If only objects that the archive lacks may have them: the start of their first hour and the end of their last, in
    /// RFC 3339.
    pub missing_in_archive: Option<[String; 2]>,
}

open_enum! {
    /// How far a delete request has come. Its records are hidden in all stages.
    ErasureStage {
        /// The request can be cancelled.
        Cancellable = "cancellable",
        /// The request is final, but its erasure is not ordered yet.
        Final = "final",
        /// The erasure is ordered, and records may remain.
        Erasing = "erasing",
        /// All nodes and the archive have erased the records.
        Erased = "erased",
    }
}

/// A node that may have erased records.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct NodeRemains {
    /// The id.
    pub node: String,
    /// The name. Empty if it is unknown.
    pub name: String,
    /// The reason.
    pub reason: RemainsReason,
}

open_enum! {
    /// Why a node may have erased records.
    RemainsReason {
        /// The node has not finished.
        Erasing = "erasing",
        /// Its disk is full or has failed.
        Unwritable = "unwritable",
        /// The node is down or cannot be reached.
        Away = "away",
        /// The node has been away for so long that the others have given it up.
        GivenUp = "given_up",
    }
}

/// The answer of [`PREVIEW_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "DeletionPreview")]
pub struct Preview {
    /// The number of entries that the request would delete. `None` if the token cannot read them.
    pub count: Option<u64>,
    /// Whether all nodes have counted.
    pub complete: bool,
    /// The newest of them, at most [`EXAMPLES_MAX`], as the streams of Loki's answers.
    pub examples: Vec<serde_json::Value>,
}

/// Returns the query that counts, at `end`, the entries that a request with these times covers.
pub fn count_query(mut log: LogExpr, start: Timestamp, end: Timestamp) -> String {
    // Lines with the error of a parser are deleted too, but a metric query over them would fail.
    log.stages
        .push(Stage::Drop(["__error__", "__error_details__"].map(|name| LabelPick::Name(name.to_owned())).into()));
    let nanos = end.as_nanos().saturating_sub(start.as_nanos()).saturating_add(1);
    format!("sum(count_over_time({log} [{nanos}ns]))")
}

/// Writes whole seconds without a decimal point, as Loki does.
fn whole_if_possible<S: Serializer>(seconds: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    if seconds.fract() == 0.0 { serializer.serialize_i64(*seconds as i64) } else { serializer.serialize_f64(*seconds) }
}

/// The route that lists, creates and cancels delete requests.
pub const PATH: &str = "/loki/api/v1/delete";
/// The route that shows the progress of requests. It also creates them, with the further parameters `secret`, `text` and `now`.
pub const STATUS_PATH: &str = "/logmesh/v1/deletions";
/// The route that erases the records of a request at once.
pub const ERASE_PATH: &str = "/logmesh/v1/deletions/erase";
/// The route that shows what a secret request would delete.
pub const PREVIEW_PATH: &str = "/logmesh/v1/deletions/preview";
/// Stands for the query of a secret request, in lists and in the audit trail.
pub const SECRET_QUERY: &str = "(secret)";
/// Maximum entries that a preview shows.
pub const EXAMPLES_MAX: u32 = 5;
