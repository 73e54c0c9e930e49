//! Exports the position of a file, and adopts it in a new installation. Scans then compare the fingerprints, as after a restart.

use std::collections::HashMap;
use std::time::UNIX_EPOCH;

use logmesh_base::time::Timestamp;

use super::listing::{Listed, Listing};
use super::position::Position;
use super::{FILE_PREFIX, Files};
use crate::collected::Collected;

impl Files {
    /// Adds those exported positions whose logs this host has. Returns false if it doubts one, whose file is then read again.
    pub(crate) fn adopt(&self, now: Timestamp, exported: Vec<(String, Vec<u8>)>, adopted: &mut Collected) -> bool {
        let mut logs = HashMap::<String, Vec<Listed>>::new();
        for file in Listing::search(&self.access, &self.jobs).files {
            logs.entry(hash(&file.log)).or_default().push(file);
        }
        let mut is_certain = true;
        for (key, bytes) in exported {
            let Some(position) = id_of(&key).and_then(|_| Position::decode(&key, &bytes)) else {
                is_certain = false;
                continue;
            };
            let Some(files) = logs.get(&position.log) else { continue };
            // Another host with this name can write the same lines, but not with the same timestamps.
            let is_same = position.times.has_timestamps() || files.iter().any(|file| has_survived(file, &position));
            if is_same && is_verifiable(&position) {
                let (log, written_after) = (files[0].log.clone(), position.written_after.min(now));
                adopted.positions.push((key, Position { log, written_after, ..position }.encode()));
            } else {
                is_certain &= position.offsets == [0; 2];
            }
        }
        is_certain
    }
}

/// Returns the number in the key of a file's position.
pub(crate) fn id_of(key: &str) -> Option<u32> {
    key.strip_prefix(FILE_PREFIX)?.parse().ok()
}

/// Returns the time of the last read, and the position with a hash in place of its path.
pub(crate) fn export(key: &str, bytes: &[u8]) -> Option<(Timestamp, Vec<u8>)> {
    let position = Position::decode(key, bytes)?;
    Some((position.written_after, Position { log: hash(&position.log), ..position }.encode()))
}

/// Tells whether a file is that of a position, or a copy with its time. A new disk can give the same inode to a new file.
fn has_survived(file: &Listed, Position { stamp, written_after, .. }: &Position) -> bool {
    let is_old = || {
        let created = file.path.metadata().and_then(|metadata| metadata.created()).ok();
        match created.and_then(|created| created.duration_since(UNIX_EPOCH).ok()) {
            Some(created) => Timestamp::from_nanos(0).saturating_add(created) <= stamp.modified.max(*written_after),
            None => file.stamp.inode == stamp.inode,
        }
    };
    file.stamp.modified == stamp.modified || (file.stamp.inode.1 == stamp.inode.1 && is_old())
}

/// Tells whether the fingerprint reaches the offsets. Otherwise a position could skip lines that are not written yet.
fn is_verifiable(position: &Position) -> bool {
    let (offset, length) = position.fingerprint.tail();
    let end = if length == 0 { 0 } else { offset.saturating_add(length as u64) };
    position.is_rotated || position.offsets.iter().all(|offset| *offset <= end)
}

fn hash(log: &str) -> String {
    blake3::hash(log.as_bytes()).to_hex()[..16].to_owned()
}
