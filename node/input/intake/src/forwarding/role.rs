//! Changes a data directory from a member's to a forwarder's, and back. It must never delete a record that exists only here.

use std::path::{Path, PathBuf};
use std::{fs, io};

use logmesh_collect::POSITION_PREFIX;
use logmesh_protocol::forwarding::{LOST_KEY, Outbox, SETTINGS_PREFIX};
use logmesh_settings::config::Config;
use logmesh_store::{Recovered, Store};
use thiserror::Error;
use tracing::{info, warn};

use super::saved::{self, Saved, read_private, write_private};

/// Why a node does not start in the role that its settings ask for.
#[derive(Debug, Error)]
pub enum RoleError {
    /// A member that has not left would become a forwarder.
    #[error(
        "forward.to makes this node a forwarder, but it is still a member, and may have the only copies of some logs. \
         Start it without forward.to, run `logmesh leave`, and then start it as a forwarder"
    )]
    IsMember,
    /// A single node with delete requests would become a forwarder.
    #[error(
        "forward.to makes this node a forwarder, which would send the logs that its delete requests hide. Let it join the \
         mesh as a member and leave again, or give the forwarder another data directory"
    )]
    HasDeletions,
    /// A forwarder would become a mesh of its own.
    #[error(
        "this data directory belongs to a forwarder, but forward.to is not set. Set it again, or make this node a member \
         with `logmesh join`, which sets node.seeds"
    )]
    HasNoSeeds,
    /// A forwarder would become a member before members have its records.
    #[error(
        "this forwarder cannot become a member yet, because members have not confirmed {0} of its batches. Start it with \
         forward.to until `logmesh status` shows none, and stop it cleanly. `logmesh hosts discard` on a member gives \
         up those that members refuse"
    )]
    Unconfirmed(u64),
    /// The change would delete held records.
    #[error(
        "this node cannot change its role yet, because it holds back records until they have passed the rules of its mesh. \
         Start it in its former role until it has passed them on"
    )]
    HoldsRecords,
    /// The data directory cannot be changed.
    #[error("cannot change the role of the node in {}: {source}", data.display())]
    Data {
        /// The directory.
        data: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// The relation of a store to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names explain themselves")]
pub enum Past {
    /// The node has never met another one, and has only its own records.
    Alone { has_deletions: bool },
    /// The node has handed over its records.
    Left,
    /// The node is a member.
    Member,
}

#[derive(Debug, PartialEq, Eq)]
enum Change {
    /// The records stay, because no mesh has any of them.
    Keep,
    /// The records go, because the mesh has all of them.
    Empty,
}

/// Checks the role against the store. Returns true if the caller must close the store, and call [`open`] again.
pub fn settle(
    config: &Config,
    store: &Store,
    found: &Recovered,
    past: Past,
    holds_records: bool,
) -> Result<bool, RoleError> {
    let data = &config.own.data;
    let of_data = |source| RoleError::Data { data: data.clone(), source };
    let settings = store.settings(SETTINGS_PREFIX).map_err(|error| of_data(io::Error::other(error)))?;
    let change = match (settings.contains_key(LOST_KEY), config.is_forwarder()) {
        (true, true) | (false, false) => return Ok(false),
        (false, true) => to_forwarder(past)?,
        (true, false) => {
            let holdings = found.segments.iter().map(|segment| (segment.segment, segment.held.clone(), 0));
            let mut holdings = Vec::from_iter(holdings);
            holdings.sort_by_key(|(segment, ..)| *segment);
            let outbox = Outbox::new(&settings, holdings);
            let has_enrolled = outbox.has_delivered() || Saved::read(data).map_err(of_data)?.credential.is_some();
            let unconfirmed = outbox.unconfirmed().1.batches;
            to_member(has_enrolled, !config.own.seeds.is_empty(), unconfirmed)?
        }
    };
    let mark = if config.is_forwarder() { &b"0"[..] } else { &[] };
    if change == Change::Keep {
        return store.put_setting(LOST_KEY, mark).map(|()| false).map_err(|error| of_data(io::Error::other(error)));
    }
    if holds_records {
        return Err(RoleError::HoldsRecords);
    }
    let mut kept = store.settings(POSITION_PREFIX).map_err(|error| of_data(io::Error::other(error)))?;
    kept.insert(LOST_KEY.to_owned(), mark.to_vec());
    let kept = serde_json::to_vec(&Vec::from_iter(kept)).expect("plain fields can be written as JSON");
    write_private(data, CHANGE_FILE, &kept).map_err(of_data)?;
    match config.is_forwarder() {
        true => warn!("this member becomes a forwarder. This host has seen the mesh secret, so change the secret"),
        false => info!("this forwarder becomes a member"),
    }
    Ok(true)
}

/// Opens the store in the directory `logs` with `open_store`. If a change of the role has begun, empties it first, and
/// deletes the files `of_identity`. A crash only repeats this.
pub fn open<E: From<RoleError>>(
    (data, logs): (&Path, &Path),
    of_identity: &[&str],
    open_store: impl FnOnce() -> Result<(Store, Recovered), E>,
) -> Result<(Store, Recovered), E> {
    let (of_data, path) = (|source| RoleError::Data { data: data.to_owned(), source }, data.join(CHANGE_FILE));
    if !path.exists() {
        return open_store();
    }
    let kept = read_private(&path).and_then(|text| Ok(serde_json::from_str::<Vec<(String, Vec<u8>)>>(&text)?));
    let kept = kept.map_err(of_data)?;
    let is_member = kept.contains(&(LOST_KEY.to_owned(), Vec::new()));
    let files = of_identity.iter().chain(is_member.then_some(&saved::FILE)).map(|name| data.join(name));
    empty(logs, files).map_err(of_data)?;
    let (store, found) = open_store()?;
    let restored = kept.iter().try_for_each(|(key, value)| store.put_setting(key, value)).map_err(io::Error::other);
    restored.and_then(|()| fs::remove_file(&path)).and_then(|()| fs::File::open(data)?.sync_all()).map_err(of_data)?;
    Ok((store, found))
}

fn to_forwarder(past: Past) -> Result<Change, RoleError> {
    match past {
        Past::Alone { has_deletions: false } => Ok(Change::Keep),
        Past::Alone { has_deletions: true } => Err(RoleError::HasDeletions),
        Past::Left => Ok(Change::Empty),
        Past::Member => Err(RoleError::IsMember),
    }
}

fn to_member(has_enrolled: bool, has_seeds: bool, unconfirmed: u64) -> Result<Change, RoleError> {
    match () {
        () if !has_enrolled => Ok(Change::Keep),
        () if !has_seeds => Err(RoleError::HasNoSeeds),
        () if unconfirmed > 0 => Err(RoleError::Unconfirmed(unconfirmed)),
        () => Ok(Change::Empty),
    }
}

/// Deletes `files`, and the content of `logs`, which can be a link or the root of a file system.
fn empty(logs: &Path, files: impl Iterator<Item = PathBuf>) -> io::Result<()> {
    let content = fs::read_dir(logs)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    for path in content.into_iter().chain(files).filter(|path| path.exists() && !path.ends_with("lost+found")) {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    }
    Ok(())
}

/// Exists while the role changes. It has the settings that the empty store gets.
const CHANGE_FILE: &str = "role-change.json";
