//! The requests and results of exports.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use logmesh_export::Kind;
use logmesh_logql::Part;
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use serde::{Deserialize, Serialize};

/// A scan for an export.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ExportQuery {
    /// The log query and its range.
    pub(crate) part: Part,
    /// The one tenant of the scope that the scan reads.
    pub(crate) tenant: String,
    /// `None` lists the hours.
    pub(crate) page: Option<PageQuery>,
}

/// A request for rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PageQuery {
    /// The batches to read.
    pub batches: BTreeMap<SegmentId, SeqSet>,
    /// How far earlier pages have read them (see [`logmesh_store::Unread`]).
    pub marks: BTreeMap<u64, u32>,
    /// The seed of the hashes by which the client recognises equal entries.
    pub seed: u64,
    /// The fields that the rows have.
    pub values: Values,
}

/// The fields that rows have.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Values {
    /// These fields have columns, after the standard ones. `stripes` says whether the client takes rows in stripes.
    #[expect(missing_docs, reason = "the variant explains its fields")]
    Columns { fields: Vec<(String, Kind)>, stripes: bool },
    /// All fields are attributes. Returns the first rows of each stream, and then one in this many.
    Sample(u32),
    /// Like `Columns`, but some fields are [keys](logmesh_export::is_key).
    #[expect(missing_docs, reason = "the variant explains its fields")]
    Keys { fields: Vec<(String, Kind)>, stripes: bool },
}

/// The result of an [`ExportQuery`] on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Exported {
    /// The batches and their estimated size. A page lists the requested ones that the node has.
    pub(crate) portions: Vec<(SegmentId, SeqSet, u64)>,
    /// The ids of the deletions that overlap with each hour.
    pub(crate) deletions: BTreeMap<Window, BTreeSet<String>>,
    /// The first hour that a list leaves out.
    pub(crate) next: Option<Window>,
    /// The batches and the marks that are left for the next page. In a list, the portions that only other tenants have.
    pub(crate) unread: (BTreeMap<SegmentId, SeqSet>, BTreeMap<u64, u32>),
    pub(crate) rows: Bytes,
}

impl Exported {
    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let ids = self.deletions.values().flatten().map(|id| size_of_val(id) + id.len());
        self.rows.len() + size_of_val(&self.portions[..]) + ids.sum::<usize>()
    }
}
