//! Describes the records from which a node has copied text, so that their deletion finds the copy.

use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The records that a text, such as the labels of an alert, may come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quoted {
    /// The tenant of the records.
    pub tenant: String,
    /// The stream of each record has all labels of one of these lists.
    pub streams: Vec<Vec<(String, String)>>,
    /// The earliest time of a record.
    pub first: Timestamp,
    /// The latest time of a record.
    pub last: Timestamp,
    /// The [version](super::Masks::version) of the tenant's deletions before the records were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletions: Option<u64>,
}

impl Quoted {
    /// The name of the metadata that has this as JSON, in the history of alerts.
    pub const NAME: &str = "quoted";
    /// The name of the metadata with the ids of the erasures whose records were already hidden. These erasures spare the quote.
    /// Releases before disk format 7 ignore it.
    pub const WITHOUT: &str = "quoted_without";
}
