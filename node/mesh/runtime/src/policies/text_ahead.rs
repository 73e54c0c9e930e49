//! The policy of a deletion whose text may stay in entries after its end. Older releases store it, and do not read it.

use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::kinds::Kind;

/// The value of the policy.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Doubt {
    /// Whether a restore has brought it. No search ends it then, because a further part of the backup can follow at any time.
    pub is_restored: bool,
    /// The id of a later erasure of the same text. Once it is ordered, only its own doubt counts.
    pub repeated_by: Option<String>,
}

impl Doubt {
    /// Returns the doubt about a deletion. One that cannot be read counts as restored.
    pub fn read(table: &PolicyTable, deletion: &Deletion) -> Option<Self> {
        let value = table.get(&Self::key(deletion))?;
        Some(serde_json::from_str(value).unwrap_or(Self { is_restored: true, repeated_by: None }))
    }

    /// Returns the key, which a request shares with its erasure.
    pub fn key(deletion: &Deletion) -> String {
        format!("{}{}", Kind::TextAhead.prefix(), deletion.erasure().id())
    }

    /// Returns a row that wins against the one in `table`, and against its removal by a search that is still running.
    pub fn to_row(&self, table: &PolicyTable, deletion: &Deletion, now: Timestamp) -> PolicyRow {
        let key = Self::key(deletion);
        let generation = table.row(&key).map_or(0, |known| known.generation.saturating_add(1));
        PolicyRow { generation, version: now, ..PolicyRow::new(key, json!(self).to_string()) }
    }
}
