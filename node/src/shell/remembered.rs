//! Reads the state that the last run saved in addition to the batches. If a part is damaged, moves its bytes to a file
//! next to the store, so that the node can start without it.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use bytes::Bytes;
use logmesh_intake::Held;
use logmesh_protocol::policy::{PolicyTable, SHARDS};
use logmesh_protocol::replica::{Persistent, Recovered};
use logmesh_runtime::shared_settings::SETTINGS_KEY;
use logmesh_store::{ReadError, Store};
use tracing::{error, warn};

use super::RunError;
use super::contacts::Contacts;

/// The persisted state with which the state machine starts.
pub(super) struct Remembered {
    /// The saved state of the state machine. Empty if there is none or if it was damaged. In both cases, the node joins
    /// as a new member.
    pub(super) state: Vec<u8>,
    /// The saved retention and the sure time (a time that has certainly passed). Empty if they are missing or were
    /// damaged. In both cases, expiry uses the time of the last start.
    pub(super) expiry: Vec<u8>,
    /// The deletions; empty if there are none, or if they were damaged.
    pub(super) deletions: Vec<u8>,
    /// Whether the saved deletions were damaged and this node has not received them from other members yet. Survives
    /// restarts.
    pub(super) has_lost_deletions: bool,
    /// The shards of the policies. Damaged ones are empty.
    pub(super) policies: Vec<Bytes>,
    /// The notice periods of retention classes. If they were damaged, they begin again.
    pub(super) classes: Vec<u8>,
    /// The placement by which budgets count. If it was damaged, the present one counts.
    pub(super) share: Vec<u8>,
    /// How long members have been away. If this was damaged, their absences begin again.
    pub(super) absences: Vec<u8>,
    /// The progress of delete requests. If it was damaged, they count as those of an older release.
    pub(super) requests: Vec<u8>,
    /// How far the scrub has come. If this was damaged, it begins again.
    pub(super) scrub: Vec<u8>,
    /// The level. If it was damaged, the node takes it from its peers, or rises again.
    pub(super) level: Vec<u8>,
}

/// Reads all parts of the state. Fails if the disk cannot be read: the saved state may be intact, so the node must not
/// start without it.
pub(super) fn read(store: &Store, data: &Path) -> Result<Remembered, RunError> {
    let (state, is_damaged) = take(store, data, Persistent::State)?;
    if is_damaged {
        warn!("the saved mesh state is damaged; the node joins as a new member. The bytes are in mesh.damaged");
    }
    let (expiry, is_damaged) = take(store, data, Persistent::Expiry)?;
    if is_damaged {
        warn!("the saved time is damaged; expiry goes by the time of the last start. The bytes are in expiry.damaged");
    }
    let (deletions, _) = take(store, data, Persistent::Deletions)?;
    let has_lost_deletions = deletions.is_empty() && data.join(file_of(Persistent::Deletions)).exists();
    if has_lost_deletions {
        error!(
            "the saved deletions are damaged; this node shows no records until it has them from other members. \
             Without other members, delete deletions.damaged, restart the node, and repeat the delete requests"
        );
    }
    let mut policies = Vec::new();
    let is_alone =
        Recovered::has_been_alone(&state) && Contacts::read(store).is_ok_and(|known| known.addresses.is_empty());
    for what in (0..SHARDS).map(Persistent::Policies) {
        let (shard, is_damaged) = take(store, data, what)?;
        if is_damaged {
            error!(
                file = file_of(what),
                "some saved tokens, limits, rules or retention classes are damaged; they are missing until another \
                 member sends them. Without other members, create them again"
            );
        }
        policies.push(if is_alone { forget_removals(store, what, shard) } else { shard }.into());
    }
    let (classes, _) = take(store, data, Persistent::Classes)?;
    let (share, _) = take(store, data, Persistent::Share)?;
    let (absences, _) = take(store, data, Persistent::Absences)?;
    let (requests, _) = take(store, data, Persistent::Requests)?;
    let (scrub, _) = take(store, data, Persistent::Scrub)?;
    let (level, _) = take(store, data, Persistent::Level)?;
    Ok(Remembered {
        state,
        expiry,
        deletions,
        has_lost_deletions,
        policies,
        classes,
        share,
        absences,
        requests,
        scrub,
        level,
    })
}

/// Returns a shard of policies without its tombstones, and saves it. They protect nothing on a node that has never met
/// another, and would remove the limits and rules of the same names from a mesh that it joins.
fn forget_removals(store: &Store, what: Persistent, shard: Vec<u8>) -> Vec<u8> {
    let Some(values) = PolicyTable::shard_without_tombstones(&shard) else { return shard };
    match store.put_setting(&key_of(what), &values) {
        Ok(()) => values,
        Err(error) => {
            warn!(%error, "cannot forget removed limits and rules; restart this node before it joins a mesh");
            shard
        }
    }
}

/// Returns the saved bytes, and whether they were damaged. Moves damaged bytes to a file and returns an empty vector in
/// their place.
fn take(store: &Store, data: &Path, what: Persistent) -> Result<(Vec<u8>, bool), RunError> {
    let key = &key_of(what);
    let damaged = match store.setting(key) {
        Ok(bytes) => {
            let bytes = bytes.unwrap_or_default();
            if what.decodes(&bytes) {
                return Ok((bytes, false));
            }
            bytes
        }
        // The store does not return damaged bytes, so the file that is created below will be empty.
        Err(ReadError::Damaged) => Vec::new(),
        Err(error) => return Err(RunError::Read(error.to_string())),
    };
    let path = data.join(file_of(what));
    let written = File::create(&path).and_then(|mut file| file.write_all(&damaged).and_then(|()| file.sync_all()));
    written.map_err(|source| RunError::Data { path, source })?;
    store.put_setting(key, &[]).map_err(|error| RunError::Read(error.to_string()))?;
    Ok((Vec::new(), true))
}

/// Returns the key under which the store keeps this part of the state.
pub(super) fn key_of(what: Persistent) -> String {
    match what {
        Persistent::State => STATE_KEY.to_owned(),
        Persistent::Expiry => EXPIRY_KEY.to_owned(),
        Persistent::Deletions => DELETIONS_KEY.to_owned(),
        Persistent::Classes => CLASSES_KEY.to_owned(),
        Persistent::Share => "share".to_owned(),
        Persistent::Absences => "absences".to_owned(),
        Persistent::Requests => "delete_requests".to_owned(),
        Persistent::Scrub => "scrub".to_owned(),
        Persistent::Level => "level".to_owned(),
        Persistent::Policies(shard) => format!("{POLICIES_PREFIX}{shard}"),
    }
}

fn file_of(what: Persistent) -> String {
    format!("{}.damaged", key_of(what))
}

/// The beginnings of the keys that a node without peers cannot get back, and whose loss would reveal or delete logs, or hide a loss.
pub(super) const VITAL_PREFIXES: &[&str] =
    &[DELETIONS_KEY, EXPIRY_KEY, SETTINGS_KEY, CLASSES_KEY, POLICIES_PREFIX, Held::WITNESS_KEY];
const CLASSES_KEY: &str = "classes";
/// The number of a shard follows.
const POLICIES_PREFIX: &str = "policies-";
/// The key under which the store keeps the state machine's state.
pub(super) const STATE_KEY: &str = "mesh";
/// The key under which the store keeps the sure time and the retention.
const EXPIRY_KEY: &str = "expiry";
/// The key under which the store keeps the deletions.
const DELETIONS_KEY: &str = "deletions";
