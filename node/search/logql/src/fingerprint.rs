//! Identifies the metadata that a sender gave an entry. Two entries are equal if their streams, timestamps, lines and
//! fingerprints are.

use logmesh_base::record::{DETECTED_LEVEL, Labels};
use logmesh_base::varint::pairs;
use twox_hash::XxHash3_64;

use crate::pipeline::bare_name;

/// A hash of the sender's metadata. It ignores the order of the pairs, which changes when a client encodes a map again.
/// It also ignores the level that a node has detected, because two nodes can detect different levels in one line.
///
/// Nodes compare fingerprints, and addresses of lines contain them, so the hash must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// The fingerprint of an entry whose sender gave it no metadata.
    pub const NONE: Self = Self(0);

    /// Returns the fingerprint of stored metadata.
    pub fn of(metadata: &[u8]) -> Self {
        Self::of_pairs(pairs(metadata))
    }

    /// Returns the fingerprint of the metadata in a result, provided that no stage has changed it. In a result, the names
    /// that `stream` also has end with `_extracted`.
    pub(crate) fn of_shown(stream: &Labels, metadata: &[(String, String)]) -> Self {
        Self::of_pairs(metadata.iter().map(|(name, value)| {
            let name = bare_name(name).filter(|bare| stream.value(bare).is_some()).unwrap_or(name);
            (name.as_bytes(), value.as_bytes())
        }))
    }

    fn of_pairs<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        // A node stores a level twice if only the sender can have chosen it.
        let mut has_level = false;
        let sent = pairs.filter(|(name, value)| !is_derived(name, value) || std::mem::replace(&mut has_level, true));
        let hashes = sent.map(|(name, value)| XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(name), value));
        Self(hashes.fold(0, u64::wrapping_add))
    }
}

/// Whether a node can have added this pair. Stored metadata does not say who wrote it.
fn is_derived(name: &[u8], value: &[u8]) -> bool {
    name == DETECTED_LEVEL.as_bytes() && DETECTED_LEVELS.iter().any(|level| level.as_bytes() == value)
}

/// All levels that any release detects.
pub const DETECTED_LEVELS: [&str; 8] = ["info", "unknown", "debug", "warn", "error", "trace", "critical", "fatal"];

#[cfg(test)]
mod tests {
    use logmesh_base::record::put_metadata;

    use super::*;

    /// Returns the fingerprint of pairs such as `a=1 b=2`.
    fn of(pairs: &str) -> Fingerprint {
        let mut bytes = Vec::new();
        for (name, value) in pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
            put_metadata(&mut bytes, name, value);
        }
        Fingerprint::of(&bytes)
    }

    #[test]
    fn only_the_pairs_of_the_sender_count() {
        for (one, other, are_equal) in [
            ("user=a", "user=a", true),
            ("user=a pod=1", "pod=1 user=a", true),
            ("", "detected_level=unknown", true),
            ("detected_level=info", "detected_level=fatal", true),
            ("user=a detected_level=info", "user=a detected_level=error", true),
            ("user=a detected_level=warn pod=1", "pod=1 user=a", true),
            ("user=a", "user=b", false),
            ("user=a", "user=A", false),
            ("user=a", "User=a", false),
            ("user=a", "", false),
            ("user=", "", false),
            ("user=a", "user=a pod=", false),
            ("a=1 b=2", "a=2 b=1", false),
            ("a=b", "b=a", false),
            ("ab=c", "a=bc", false),
            ("a=1 a=1", "", false),
            ("a=1 a=2", "a=1 a=3", false),
            ("order=17", "order=17.0", false),
            ("level=info", "level=error", false),
            ("severity_number=9", "severity_number=10", false),
            ("truncated=true", "", false),
            ("detected_level=audit", "detected_level=notice", false),
            ("detected_level=audit", "detected_level=info", false),
            ("detected_level=warn detected_level=warn", "detected_level=info", false),
            ("detected_level=warn detected_level=warn", "detected_level=info detected_level=info", false),
        ] {
            assert_eq!(of(one) == of(other), are_equal, "{one:?} and {other:?}");
        }
    }

    #[test]
    fn the_hash_does_not_change() {
        assert_eq!((of(""), of("user=a pod=1")), (Fingerprint::NONE, Fingerprint(0x24fc_03b4_8d0e_ee7f)));
    }
}
