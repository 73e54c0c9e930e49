//! Says how far a command reaches: all nodes, or only the host of a forwarder. The client notes this for all commands.

use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use logmesh_api::scope::{HEADER, describe};
use ureq::http::HeaderMap;

use super::output::{printable, warn};

/// Notes the headers of an answer, and warns at the first one of a forwarder.
pub(super) fn note(headers: &HeaderMap) {
    if let Some(member) = headers.get(HEADER) {
        IS_ONE_HOST.store(true, Ordering::Relaxed);
        WARNING.call_once(|| warn(&describe(&printable(&String::from_utf8_lossy(member.as_bytes())))));
    }
}

/// Leaves out the warning, for a command that is about this host anyway, or whose records reach the mesh.
pub fn omit_warning() {
    WARNING.call_once(|| ());
}

/// Tells whether a forwarder has answered.
pub fn is_one_host() -> bool {
    IS_ONE_HOST.load(Ordering::Relaxed)
}

/// Returns where a change applies.
pub fn nodes() -> &'static str {
    if is_one_host() { "on this host only" } else { "on all nodes" }
}

/// Returns when a change reaches the other nodes.
pub fn others() -> &'static str {
    if is_one_host() { "the mesh is not changed" } else { "the other nodes follow within seconds" }
}

static IS_ONE_HOST: AtomicBool = AtomicBool::new(false);
static WARNING: Once = Once::new();
