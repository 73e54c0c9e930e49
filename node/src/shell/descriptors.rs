//! Divides the file descriptors of the process among its parts. Otherwise, connections of clients could use up the
//! descriptors that the store and the mesh need. A store that cannot open files cannot flush.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// How many descriptors each part of the node may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Descriptors {
    /// Table files that the store keeps open.
    pub(super) tables: i32,
    /// Connections of HTTP clients.
    pub(super) connections: usize,
    /// Connections for syslog, GELF and Forward.
    pub(super) senders: usize,
}

/// Raises the soft limit of open files to the hard limit. Returns the new soft limit.
pub(super) fn raise_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let now = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(error) => {
            warn!(%error, "the limit of open files cannot be raised");
            limit.current
        }
    };
    now.unwrap_or(u64::MAX)
}

/// Gives collection up to half of the spare descriptors, and lowers its setting to that. Returns the remaining ones.
pub(super) fn reserve(limit: u64, collect: &mut logmesh_collect::Settings) -> u64 {
    if !collect.enabled {
        return limit;
    }
    let reserved = (limit.saturating_sub(DESCRIPTORS_MIN) / 2).min(collect.open_files_max as u64);
    collect.open_files_max = reserved.max(1) as usize;
    limit - reserved
}

impl Descriptors {
    /// Divides `limit` descriptors. Returns `None` if `limit` is less than [`DESCRIPTORS_MIN`].
    pub(super) fn divide(limit: u64, tables_max: i32, connections_max: usize, senders_max: usize) -> Option<Self> {
        let shared = usize::try_from(limit).unwrap_or(usize::MAX).checked_sub(OTHERS)?;
        let tables = usize::try_from(tables_max).unwrap_or(usize::MAX).min(shared / 4);
        let mesh = MESH_MAX.min(shared / 4);
        let senders = senders_max.min((shared - tables - mesh) / 2);
        let connections = connections_max.min(shared - tables - mesh - senders);
        let tables = i32::try_from(tables).unwrap_or(i32::MAX);
        (limit >= DESCRIPTORS_MIN).then_some(Self { tables, connections, senders })
    }
}

/// Minimum limit of open files. With a lower limit, a node does not start.
pub(super) const DESCRIPTORS_MIN: u64 = 256;
/// Descriptors for everything else: the log, listeners, the write-ahead log, and the files that flushes and compactions
/// write. A guess, about twice what a busy node uses.
const OTHERS: usize = 96;
/// Maximum descriptors for peers: two connections with each of 1,000 members, and 256 handshakes.
const MESH_MAX: usize = 2_256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_the_node_has_descriptors_whatever_the_limit() {
        for (limit, expected) in [
            (u64::MAX, Some((512, 4096))),
            (1 << 20, Some((512, 4096))),
            (4096, Some((512, 2488))),
            (1024, Some((232, 464))),
            (256, Some((40, 80))),
            (255, None),
            (0, None),
        ] {
            let divided = Descriptors::divide(limit, 512, 4096, 0);
            assert_eq!(divided.map(|divided| (divided.tables, divided.connections)), expected, "{limit}");
        }
        let shared = Descriptors { tables: 232, connections: 232, senders: 232 };
        assert_eq!(Descriptors::divide(1024, 512, 4096, 1024), Some(shared));
    }
}
