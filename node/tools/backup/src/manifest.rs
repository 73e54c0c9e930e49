//! The manifest of a backup: its objects, and the state of the mesh. `node/storage/store/FORMAT.md` describes the bytes.

use std::io::Read;

use logmesh_api::transfer::Batches;
use logmesh_protocol::codec;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::varint::{put_bytes, take_bytes};
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::{Footer, Name};

/// Everything that a restore of one backup needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Why acknowledged records may be missing. Empty if the backup is complete.
    pub gaps: Vec<String>,
    /// The members of the mesh.
    pub(crate) members: Vec<NodeId>,
    /// The state at the end of the backup. Its deletions include those that the mesh has forgotten, but the objects need.
    pub(crate) state: Snapshot,
    /// The objects, in the order of their hours.
    pub objects: Vec<Entry>,
    /// Whether the objects are known to have no records of the erasures in `state`.
    pub(crate) is_erased: bool,
}

/// An object and its contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name of the object.
    pub name: Name,
    /// Its size.
    pub bytes: u64,
    pub(crate) batches: Batches,
}

impl Manifest {
    /// Returns the size of all objects.
    pub fn bytes(&self) -> u64 {
        self.objects.iter().map(|entry| entry.bytes).sum()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut plain = Vec::new();
        put_bytes(&mut plain, &codec::encode(VERSION, &(&self.gaps, &self.members)));
        put_bytes(&mut plain, &self.state.encode());
        for Entry { name, bytes, batches } in &self.objects {
            put_bytes(&mut plain, &codec::encode(VERSION, &(name.to_string(), bytes, batches)));
        }
        let frame = zstd::bulk::compress(&plain, 1).expect("zstd compresses any bytes");
        [&[VERSION][..], &frame, if self.is_erased { ERASED } else { &[] }].concat()
    }

    /// Returns `None` for the manifest of a later release.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut plain = Vec::new();
        zstd::Decoder::new(bytes.strip_prefix(&[VERSION])?).ok()?.take(PLAIN_BYTES_MAX).read_to_end(&mut plain).ok()?;
        let mut input = Some(&plain[..]).filter(|plain| (plain.len() as u64) < PLAIN_BYTES_MAX)?;
        let (gaps, members) = codec::decode(VERSION, take_bytes(&mut input).ok()?).ok()?;
        let (state, mut objects) = (Snapshot::decode(take_bytes(&mut input).ok()?).ok()?, Vec::new());
        while !input.is_empty() {
            let (name, bytes, batches): (String, _, _) = codec::decode(VERSION, take_bytes(&mut input).ok()?).ok()?;
            objects.push(Entry { name: Name::parse(&name)?, bytes, batches });
        }
        Some(Self { gaps, members, state, objects, is_erased: bytes.ends_with(ERASED) })
    }
}

impl Entry {
    pub(crate) fn new(name: Name, bytes: u64, footer: &Footer) -> Self {
        Self { name, bytes, batches: footer.entries().iter().map(|entry| entry.id).collect() }
    }
}

/// Returns the batches of all objects.
pub(crate) fn batches_of<'a>(objects: impl IntoIterator<Item = &'a Entry>) -> Batches {
    objects.into_iter().flat_map(|entry| entry.batches.iter()).map(|(id, seqs)| (id, seqs.clone())).collect()
}

/// Maximum size of a manifest after decompression. It suffices for several million objects.
const PLAIN_BYTES_MAX: u64 = 1 << 30;
const VERSION: u8 = 1;
/// A skippable frame (RFC 8878, section 3.1.2), which releases without [`Manifest::is_erased`] ignore.
const ERASED: &[u8] = b"\x50\x2a\x4d\x18\x06\0\0\0erased";

#[cfg(test)]
mod tests {
    use logmesh_protocol::segment::SegmentId;
    use logmesh_protocol::seq_set::SeqSet;

    use super::*;

    #[test]
    fn the_bytes_of_version_one_do_not_change() {
        let name = Name::parse(&format!("v1/0/1970-01-01/00/mesh-{}", "0".repeat(64))).unwrap();
        let batches = [(SegmentId::from_bytes(&[0; 56]), SeqSet::from_range(2..5))].into_iter().collect();
        let (gaps, members) = (vec!["away".to_owned()], vec![NodeId::from_bytes([1; 32])]);
        let manifest =
            Manifest { gaps, members, objects: vec![Entry { name, bytes: 7, batches }], ..Manifest::default() };
        let bytes = manifest.encode();
        let text = name.to_string();
        let head: [&[u8]; 3] = [b"\x28\x01\x01\x04away\x01", &[1; 32], b"\x05\x01\x02\x01\0\0"];
        let entry: [&[u8]; 5] = [b"\x91\x01\x01\x58", text.as_bytes(), &[7, 1], &[0; 50], &[2, 4, 3]];
        assert_eq!(zstd::decode_all(&bytes[1..]).unwrap(), [head.concat(), entry.concat()].concat());
        let erased = Manifest { is_erased: true, ..manifest.clone() };
        assert_eq!([&bytes, &erased.encode()].map(|bytes| Manifest::decode(bytes)), [Some(manifest), Some(erased)]);
        assert!((0..bytes.len()).all(|length| Manifest::decode(&bytes[..length]).is_none()));
    }
}
