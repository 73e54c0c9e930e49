//! Combines the state of a backup with the later one in the archive.

use logmesh_api::transfer::StateRequest;
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::retention::{Definition, Definitions};
use logmesh_runtime::policies::kinds::{Kind, Restore};
use logmesh_runtime::snapshot::Snapshot;

use super::super::TransferError;
use super::retention::CLASS;

/// Returns the state to restore. A mesh that `joins` the archive gets all of it, and any other only its deletions. A rewind
/// leaves out what it would take back.
pub(in crate::transfer) fn with_archived(
    backup: &Snapshot,
    archived: &Snapshot,
    request: &StateRequest,
    joins: bool,
) -> Result<Snapshot, TransferError> {
    let mut state = backup.clone();
    if joins || !request.rewinds {
        let is_rewound = |row: &Deletion| {
            let is_later = backup.deletions.row(row.id()).is_none() && request.range.overlaps(row.start, row.end);
            request.rewinds && is_later && archived.deletions.row(row.erasure().id()).is_none()
        };
        let restored = |row: &Deletion| Deletion { is_cancelled: row.is_cancelled || is_rewound(row), ..row.clone() };
        state.deletions.merge(archived.deletions.rows().map(restored));
        if archived.deletions.rows().any(|row| state.deletions.lacks(row)) {
            let why = "the backup and the archive have more delete requests and erasures than one mesh can apply";
            return Err(TransferError::Conflict(format!("{why}; restore a later backup, or the archive")));
        }
    }
    if joins {
        state.policies = policies(&backup.policies, &archived.policies, request.rewinds);
    }
    if joins && !request.rewinds {
        state.settings = archived.settings.clone();
        state.settings.merge(&backup.settings);
    }
    Ok(state)
}

/// The later row wins, but a class never gets a shorter term than it has in the archive.
fn policies(backup: &PolicyTable, archived: &PolicyTable, rewinds: bool) -> PolicyTable {
    let (old, new) = (Definitions::of(backup), Definitions::of(archived));
    let term = |class: &Definition| (class.wanted.archive, class.wanted.life());
    // For a class that both have: whether the row of the backup stays.
    let stays = |key: &str| {
        let name = key.strip_prefix(CLASS)?;
        let is_longer = term(old.named(name)?) > term(new.named(name)?);
        Some(is_longer && (rewinds || backup.row(key)?.includes(archived.row(key)?)))
    };
    let is_rewound = |row: &PolicyRow| rewinds && matches!(Kind::of(&row.key).declared().restore, Restore::Rewound(_));
    let mut table = PolicyTable::default();
    table.merge(backup.rows().filter(|row| stays(&row.key) != Some(false)).cloned());
    table.merge(archived.rows().filter(|row| stays(&row.key) != Some(true) && !is_rewound(row)).cloned());
    table
}
