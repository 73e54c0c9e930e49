//! Opens the data directory, and reads what the last run saved.

use std::fs::{DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use logmesh_api::problems::EMPTIED;
use logmesh_intake::Held;
use logmesh_intake::forwarding::role::{self, Past};
use logmesh_net::Identity;
use logmesh_protocol::deletion::DeletionTable;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::{Recovered, RecoveredSegment};
use logmesh_protocol::segment::{ExtentId, SegmentId};
use logmesh_runtime::shared_settings::SETTINGS_KEY;
use logmesh_settings::config::Config;
use logmesh_store::{Settings as StoreSettings, Store};
use tracing::info;

use super::contacts::Contacts;
use super::remembered::{self, STATE_KEY, VITAL_PREFIXES};
use super::{RunError, original};

/// The store, the identity, and what the last run saved: its state, its contacts and changed mesh-wide settings.
pub(super) type Opened = (Store, Identity, Recovered, Contacts, Vec<u8>);

pub(super) fn open(config: &Config, settings: StoreSettings) -> Result<Opened, RunError> {
    let (data, logs) = (&config.own.data, config.own.data.join("store"));
    own_directory(data, &logs).map_err(|source| RunError::Data { path: data.to_owned(), source })?;
    let settings = StoreSettings { vital_prefixes: VITAL_PREFIXES, ..settings };
    let open_store = || Store::open(&logs, settings.clone()).map_err(RunError::from);
    let (store, found) = role::open((data, &logs), &[KEY_FILE, "deletions.damaged"], open_store)?;
    let has_run = data.join(KEY_FILE).exists();
    note_loss(config, &store, &found)?;
    let identity = Identity::load_or_create(&data.join(KEY_FILE))?;
    original::forget_clean_stop(data).map_err(|source| RunError::Data { path: data.to_owned(), source })?;
    let remembered = remembered::read(&store, data)?;
    let contacts = Contacts::read(&store).map_err(|error| RunError::Read(error.to_string()))?;
    let segments = found.segments.iter().map(|segment| RecoveredSegment {
        segment: segment.segment,
        held: segment.held.clone(),
        extents: segment.extents.iter().map(|extent| extent_of(segment.segment, extent.clone())).collect(),
        summary: segment.summary,
    });
    let recovered = Recovered {
        state: remembered.state.into(),
        expiry: remembered.expiry.into(),
        deletions: remembered.deletions.into(),
        has_lost_deletions: remembered.has_lost_deletions,
        policies: remembered.policies,
        classes: remembered.classes.into(),
        share: remembered.share.into(),
        absences: remembered.absences.into(),
        requests: remembered.requests.into(),
        scrub: remembered.scrub.into(),
        level: remembered.level.into(),
        is_first_start: !has_run && found.segments.is_empty(),
        segments: segments.collect(),
    };
    if role::settle(config, &store, &found, past(&recovered, &contacts, identity.node()), Held::exist_in(&store))? {
        drop(store);
        return open(config, settings);
    }
    let settings = store.setting(SETTINGS_KEY).map_err(|error| RunError::Read(error.to_string()))?;
    Ok((store, identity, recovered, contacts, settings.unwrap_or_default()))
}

/// Replaces the saved state after a loss, because it claims that the node has everything that it wrote earlier. A new store gets
/// a state before the node gets its key, so a key beside a store without a state shows that the store was lost.
fn note_loss(config: &Config, store: &Store, found: &logmesh_store::Recovered) -> Result<(), RunError> {
    let (saved, data) = (store.setting(STATE_KEY), &config.own.data);
    let is_unlisted = match found.has_lost_data {
        true => !found.is_witnessed || Held::is_witnessed(store),
        // Members notice the new store of a forwarder.
        false if matches!(saved, Ok(None)) => !config.is_forwarder(),
        false => return Ok(()),
    };
    let is_unknown = is_unlisted && data.join(KEY_FILE).exists() && !original::has_stopped_cleanly(data);
    if is_unknown {
        tracing::warn!("{EMPTIED}");
    }
    let state = Recovered::state_after_loss(&saved.ok().flatten().unwrap_or_default(), found.lost.clone(), is_unknown);
    store.put_setting(STATE_KEY, &state).map_err(|error| RunError::Read(error.to_string()))?;
    store.forget_loss().map_err(|error| RunError::Read(error.to_string()))
}

fn past(recovered: &Recovered, contacts: &Contacts, node: NodeId) -> Past {
    let has_met = !contacts.names.is_empty() || !(recovered.is_new() || Recovered::has_been_alone(&recovered.state));
    match () {
        () if recovered.has_left(node) => Past::Left,
        () if has_met || recovered.segments.iter().any(|segment| segment.segment.origin() != node) => Past::Member,
        () => {
            let hides = |table: DeletionTable| table.rows().any(|row| !row.is_cancelled);
            Past::Alone {
                has_deletions: recovered.has_lost_deletions
                    || DeletionTable::decode(&recovered.deletions).is_ok_and(hides),
            }
        }
    }
}

/// Creates the data directory and its subdirectory `logs` if they do not exist, inaccessible to other users of this
/// host. Keeps the mode of an existing data directory, because it may have other uses, but protects the logs in it.
fn own_directory(data: &Path, logs: &Path) -> std::io::Result<()> {
    if !data.exists() {
        std::fs::create_dir_all(data.parent().unwrap_or(data))?;
        DirBuilder::new().mode(0o700).create(data)?;
    }
    if !logs.exists() {
        return DirBuilder::new().mode(0o700).create(logs);
    }
    if std::fs::metadata(logs)?.permissions().mode() & 0o077 == 0 {
        return Ok(());
    }
    match std::fs::set_permissions(logs, Permissions::from_mode(0o700)) {
        Ok(()) => info!(path = %logs.display(), "other users could read the stored logs; now only this user can"),
        Err(error) => tracing::warn!(path = %logs.display(), %error, "other users can read the stored logs"),
    }
    Ok(())
}

fn extent_of(segment: SegmentId, seqs: std::ops::Range<u32>) -> ExtentId {
    ExtentId { segment, from: seqs.start, to: seqs.end }
}

/// The name of the file in the data directory that holds the node's identity.
pub(super) const KEY_FILE: &str = "node.key";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_users_cannot_read_the_logs() {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let mode = |path: &Path| std::fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
        let (fresh, open) = (directory.path().join("new/data"), directory.path().join("open"));
        own_directory(&fresh, &fresh.join("store")).expect("it can be created");
        assert_eq!((mode(&fresh), mode(&fresh.join("store"))), (0o700, 0o700));
        std::fs::create_dir(&open).expect("it can be created");
        std::fs::set_permissions(&open, Permissions::from_mode(0o755)).expect("it is ours");
        own_directory(&open, &open.join("store")).expect("it can be kept");
        assert_eq!((mode(&open), mode(&open.join("store"))), (0o755, 0o700), "others may use an existing directory");
        std::fs::set_permissions(open.join("store"), Permissions::from_mode(0o750)).expect("it is ours");
        own_directory(&open, &open.join("store")).expect("it can be kept");
        assert_eq!(mode(&open.join("store")), 0o700);
    }
}
