//! Snapshots of the state that all nodes share: deletions, policies and mesh-wide settings. Backups and the archive keep
//! them next to the records. This module does no I/O. `node/storage/store/FORMAT.md` describes the bytes.

use std::fmt;
use std::str::FromStr;

use logmesh_protocol::codec;
use logmesh_protocol::deletion::DeletionTable;
use logmesh_protocol::mesh_settings::MeshSettings;
use logmesh_protocol::policy::{PolicyRow, PolicyTable};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::Timestamp;
use logmesh_protocol::varint::{put_bytes, take_bytes, take_str};
use thiserror::Error;

/// The shared state of a mesh, as one node knew it. It has hashes of tokens and the secrets of receivers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The delete requests and erasures.
    pub deletions: DeletionTable,
    /// The policies, with their tombstones.
    pub policies: PolicyTable,
    /// The mesh-wide settings, including the configured ones.
    pub settings: MeshSettings,
    /// The forwarders that a restored mesh must expect. Each has a line with its id, its key and its name.
    pub forwarders: Vec<String>,
}

/// The last part of the name of a snapshot or a manifest: `TIME-HASH`. Names sort by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// When the file was made.
    pub time: Moment,
    /// The BLAKE3 hash of the file.
    pub hash: [u8; 32],
}

/// A time in whole milliseconds, printed like `20261226T230000.123Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Moment(Timestamp);

impl Snapshot {
    /// Returns the state of a node. Returns `None` while the node has lost its deletions.
    pub fn of(replica: &Replica, settings: MeshSettings) -> Option<Self> {
        let (deletions, policies) = (replica.deletions().clone(), PolicyTable::clone(replica.policies()));
        replica.knows_deletions().then_some(Self { deletions, policies, settings, forwarders: Vec::new() })
    }

    /// Returns the bytes. Equal snapshots have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_bytes(&mut out, &self.deletions.encode());
        put_bytes(&mut out, self.settings.to_string().as_bytes());
        self.policies.rows().for_each(|row| put_bytes(&mut out, &codec::encode(VERSION, row)));
        // Older releases pass expired policies on, but do not restore them.
        for (at, lines) in self.forwarders.chunks(FORWARDERS_PER_ROW).enumerate() {
            let row = PolicyRow::new(format!("{FORWARDER_ROWS}{at:04}"), lines.join("\n"));
            put_bytes(&mut out, &codec::encode(VERSION, &PolicyRow { expires: Timestamp::default(), ..row }));
        }
        out
    }

    /// Decodes the result of [`Snapshot::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => Self::take(rest).ok_or(SnapshotError::Damaged),
            Some((version, _)) => Err(SnapshotError::Version(*version)),
            None => Err(SnapshotError::Damaged),
        }
    }

    /// Decodes a file after verifying it against its name.
    pub fn verify(stamp: &Stamp, bytes: &[u8]) -> Result<Self, SnapshotError> {
        if stamp.matches(bytes) { Self::decode(bytes) } else { Err(SnapshotError::Damaged) }
    }

    /// Merges a later snapshot, as nodes merge their tables. Of the configured settings, the later ones win.
    pub fn merge(&mut self, mut later: Self) {
        self.deletions.merge(later.deletions.rows().cloned());
        self.policies.merge(later.policies.rows().cloned());
        later.settings.merge(&self.settings);
        (self.settings, self.forwarders) = (later.settings, later.forwarders);
    }

    fn take(mut input: &[u8]) -> Option<Self> {
        let deletions = DeletionTable::decode(take_bytes(&mut input).ok()?).ok()?;
        let settings = take_str(&mut input).ok()?.parse().ok()?;
        let (mut policies, mut forwarders) = (PolicyTable::default(), Vec::new());
        while !input.is_empty() {
            let row: PolicyRow = codec::decode(VERSION, take_bytes(&mut input).ok()?).ok()?;
            if row.key.starts_with(FORWARDER_ROWS) {
                forwarders.extend(row.value?.lines().map(str::to_owned));
            } else {
                policies.merge([row]);
            }
        }
        Some(Self { deletions, policies, settings, forwarders })
    }
}

impl Stamp {
    /// Returns the stamp of a file with these bytes.
    pub fn of(time: Timestamp, bytes: &[u8]) -> Self {
        Self { time: Moment::of(time), hash: *blake3::hash(bytes).as_bytes() }
    }

    /// Parses a whole name that begins with `prefix`, such as [`PREFIX`].
    pub fn parse(prefix: &str, name: &str) -> Option<Self> {
        let (time, hash) = name.strip_prefix(prefix)?.split_once('-')?;
        let stamp = Self { time: time.parse().ok()?, hash: *blake3::Hash::from_hex(hash).ok()?.as_bytes() };
        (stamp.name(prefix) == name).then_some(stamp)
    }

    /// Returns the whole name of the file.
    pub fn name(&self, prefix: &str) -> String {
        format!("{prefix}{}-{}", self.time, blake3::Hash::from_bytes(self.hash))
    }

    /// Tells whether these are the bytes of the file.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        blake3::hash(bytes) == self.hash
    }
}

impl Moment {
    /// Rounds a time down.
    pub fn of(time: Timestamp) -> Self {
        Self(Timestamp::from_nanos(time.as_nanos().max(0) / MILLISECOND_NANOS * MILLISECOND_NANOS))
    }

    /// Returns the time.
    pub fn timestamp(self) -> Timestamp {
        self.0
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = jiff::Timestamp::from_nanosecond(self.0.as_nanos().into()).unwrap_or_default();
        write!(f, "{}", time.strftime("%Y%m%dT%H%M%S%.3fZ"))
    }
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let nanos = text.parse().ok().and_then(|time: jiff::Timestamp| i64::try_from(time.as_nanosecond()).ok());
        nanos.map(|nanos| Self::of(Timestamp::from_nanos(nanos))).ok_or("not a time like 20261226T230000.123Z")
    }
}

/// Why a snapshot cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The bytes do not match the name, or cannot be decoded.
    #[error("damaged or cut short")]
    Damaged,
    /// A later release has written the snapshot.
    #[error("has the unknown version {0}")]
    Version(u8),
}

/// The beginning of the names of snapshots.
pub const PREFIX: &str = "v1/state/";
const FORWARDER_ROWS: &str = "roster/";
/// Keeps a row below the size limit of a policy.
const FORWARDERS_PER_ROW: usize = 128;
const MILLISECOND_NANOS: i64 = 1_000_000;
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(rows: &[(&str, &str)], settings: &str) -> Snapshot {
        let (policies, settings) = (rows.iter().copied().collect(), settings.parse().unwrap());
        Snapshot { policies, settings, ..Snapshot::default() }
    }

    #[test]
    fn the_bytes_and_the_name_do_not_change() {
        let written = snapshot(&[("a", "b")], "mesh.copies=1:2");
        let bytes = written.encode();
        assert_eq!(
            bytes,
            b"\x01\x02\x01\0\x0fmesh.copies=1:2\x11\x01\x01a\0\0\x01\x01b\xfd\xfe\xff\xff\xff\xff\xff\xff\xff"
        );
        let stamp = Stamp::of(Timestamp::from_nanos(86_400_120_999_999), &bytes);
        assert!(stamp.name(PREFIX).starts_with("v1/state/19700102T000000.120Z-"), "{}", stamp.name(PREFIX));
        assert_eq!(Stamp::parse(PREFIX, &stamp.name(PREFIX)), Some(stamp));
        assert_eq!(Snapshot::verify(&stamp, &bytes), Ok(written));
        for length in 0..bytes.len() {
            assert_eq!(Snapshot::verify(&stamp, &bytes[..length]), Err(SnapshotError::Damaged));
        }
    }

    #[test]
    fn a_merge_keeps_all_changes_and_the_later_configuration() {
        let mut merged = snapshot(&[("a", "1")], "mesh.copies=1:2 mesh.retention=0:5");
        merged.merge(snapshot(&[("b", "2")], "mesh.copies=0:3 mesh.retention=0:4"));
        assert_eq!(merged, snapshot(&[("a", "1"), ("b", "2")], "mesh.copies=1:2 mesh.retention=0:4"));
    }
}
