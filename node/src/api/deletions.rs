//! Delete requests, in Loki's format.

use serde::{Deserialize, Serialize, Serializer};

use super::open_enum::open_enum;

/// A delete request. `GET` on [`PATH`] answers with a list of these. Times are seconds since the epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// The LogQL query that selects the records.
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

/// Writes whole seconds without a decimal point, as Loki does.
fn whole_if_possible<S: Serializer>(seconds: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    if seconds.fract() == 0.0 { serializer.serialize_i64(*seconds as i64) } else { serializer.serialize_f64(*seconds) }
}

/// The route that lists, creates and cancels delete requests.
pub const PATH: &str = "/loki/api/v1/delete";
