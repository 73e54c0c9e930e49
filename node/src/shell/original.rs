//! Remembers where the last run was and how it ended. Keeps a copy of a data directory from running beside its original.
//!
//! Peers take the later start for the node, so a copy would answer for records that only the original has. A node
//! therefore asks its last address before it shows itself. Gossip finds the copies that this misses.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::Path;

use logmesh_net::{Identity, node_at};
use logmesh_protocol::id::NodeId;
use tracing::warn;

use super::RunError;
use super::open::KEY_FILE;
use super::probe::PROBE_TIMEOUT;

/// Fails if `data` is known to be a copy, or if its node still runs where it last ran.
pub(super) async fn refuse_copy(data: &Path, identity: &Identity) -> Result<(), RunError> {
    let node = identity.node();
    if let Some(address) = read(&data.join(VERDICT_FILE), node) {
        return Err(copied(data, address));
    }
    match read(&data.join(ADDRESS_FILE), node) {
        Some(address) if node_at(address, PROBE_TIMEOUT).await == Some(node) => Err(note_copy(data, node, address)),
        Some(_) | None => Ok(()),
    }
}

/// Saves the address at which peers reach this node.
pub(super) fn note_address(data: &Path, node: NodeId, address: SocketAddr) {
    write(&data.join(ADDRESS_FILE), node, address);
}

/// Notes that other nodes have confirmed all records of the store, so that it may be replaced before the next start. The note
/// follows the address, because a start of release 0.3.0 then rewrites the file, and so ends the note too.
pub(super) fn note_clean_stop(data: &Path) {
    let file = File::options().append(true).open(data.join(ADDRESS_FILE));
    if let Err(error) = file.and_then(|mut file| file.write_all(CLEAN_STOP.as_bytes())) {
        warn!(%error, "cannot note the clean stop in the data directory");
    }
}

pub(super) fn has_stopped_cleanly(data: &Path) -> bool {
    fs::read_to_string(data.join(ADDRESS_FILE)).is_ok_and(|text| text.ends_with(CLEAN_STOP))
}

/// Removes the note of a clean stop durably.
pub(super) fn forget_clean_stop(data: &Path) -> io::Result<()> {
    if !has_stopped_cleanly(data) {
        return Ok(());
    }
    let file = File::options().write(true).open(data.join(ADDRESS_FILE))?;
    file.set_len(file.metadata()?.len() - CLEAN_STOP.len() as u64)?;
    file.sync_all()
}

/// Saves that the original runs at `address`. Otherwise, the copy would take its place during its next restart.
pub(super) fn note_copy(data: &Path, node: NodeId, address: SocketAddr) -> RunError {
    write(&data.join(VERDICT_FILE), node, address);
    copied(data, address)
}

fn copied(data: &Path, address: SocketAddr) -> RunError {
    RunError::Copied { address, key: data.join(KEY_FILE), verdict: data.join(VERDICT_FILE) }
}

/// Returns the address in a file, unless the file is about another node.
fn read(file: &Path, node: NodeId) -> Option<SocketAddr> {
    fs::read_to_string(file).ok()?.strip_prefix(&node.to_string())?.trim().parse().ok()
}

fn write(file: &Path, node: NodeId, address: SocketAddr) {
    if read(file, node) != Some(address)
        && let Err(error) = fs::write(file, format!("{node} {address}\n"))
    {
        warn!(file = %file.display(), %error, "cannot save an address");
    }
}

const ADDRESS_FILE: &str = "node.address";
const CLEAN_STOP: &str = "stopped\n";
const VERDICT_FILE: &str = "node.copied";
