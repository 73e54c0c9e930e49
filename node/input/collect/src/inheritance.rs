//! Carries positions to a new installation of a host, which still has the logs but not the data directory. An exported position
//! has no path and no label, because rules may redact these. A position is adopted only if its source is the same one.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use logmesh_base::codec;
use logmesh_base::time::Timestamp;

use crate::collected::{Collected, POSITION_VERSION};
use crate::collector::Collector;
use crate::files::{DAMAGE_PREFIX, FILE_PREFIX, FOUND_PREFIX, JOB_PREFIX, inherited};
use crate::journal;

/// Positions in [`SHARDS`] parts, so that a change of one file changes only a small one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The encoded parts. One without positions is empty.
    pub shards: Vec<Vec<u8>>,
    /// Whether positions are left out, because of [`SHARD_BYTES_MAX`].
    pub is_partial: bool,
}

/// Tells whether [`export`] includes the position with this key.
pub fn is_exported(key: &str) -> bool {
    [FILE_PREFIX, JOB_PREFIX, FOUND_PREFIX, DAMAGE_PREFIX, journal::KEY].iter().any(|prefix| key.starts_with(prefix))
}

/// Encodes stored positions. Prefers the files that were read last.
pub fn export(positions: &BTreeMap<String, Vec<u8>>) -> Exported {
    let entries = positions.iter().filter(|(key, _)| is_exported(key)).filter_map(|(key, value)| {
        let Some(id) = inherited::id_of(key) else { return Some((Timestamp::MAX, 0, key, value.clone())) };
        inherited::export(key, value).map(|(time, value)| (time, 1 + id % u32::from(SHARDS - 1), key, value))
    });
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|(time, ..)| Reverse(*time));
    let (mut shards, mut is_partial) = (vec![(FRAMING_BYTES, BTreeMap::new()); SHARDS.into()], false);
    for (_, at, key, value) in entries {
        let (bytes, shard) = &mut shards[at as usize];
        *bytes += key.len() + value.len() + FRAMING_BYTES;
        is_partial |= *bytes > SHARD_BYTES_MAX;
        shard.extend((*bytes <= SHARD_BYTES_MAX).then_some((key, value)));
    }
    let encoded =
        shards.iter().map(|(_, it)| if it.is_empty() { Vec::new() } else { codec::encode(POSITION_VERSION, it) });
    Exported { shards: encoded.collect(), is_partial }
}

impl Collector {
    /// Returns the positions from which a new collector should start, and whether lines before the given ones may be read again.
    pub fn adopt(&self, now: Timestamp, shards: &[Vec<u8>]) -> (Collected, bool) {
        let (mut positions, mut may_repeat) = (BTreeMap::new(), false);
        for shard in shards.iter().filter(|shard| !shard.is_empty()) {
            let decoded = codec::decode::<BTreeMap<String, Vec<u8>>>(POSITION_VERSION, shard);
            may_repeat |= decoded.is_err();
            positions.extend(decoded.unwrap_or_default().into_iter().filter(|(key, _)| is_exported(key)));
        }
        let mut adopted = Collected::default();
        if let Some((journal, bytes)) = self.journal.as_ref().zip(positions.remove(journal::KEY)) {
            may_repeat |= !journal.adopt(now, &bytes, &mut adopted);
        }
        let (files, others): (Vec<_>, Vec<_>) =
            positions.into_iter().partition(|(key, _)| key.starts_with(FILE_PREFIX));
        may_repeat |= !self.files.adopt(now, files, &mut adopted);
        adopted.positions.extend(others);
        (adopted, may_repeat)
    }
}

/// Number of shards. The first one has all that is not the position of a file.
pub const SHARDS: u8 = 64;
/// Maximum size of a shard. Together they hold about 3,000 files. A successor reads further ones again.
pub const SHARD_BYTES_MAX: usize = 8 << 10;
/// Maximum size of the lengths and the version around an entry or a shard.
const FRAMING_BYTES: usize = 8;
