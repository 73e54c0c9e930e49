//! The messages of the state machine, with their versioned encoding.
//!
//! | message | answer |
//! |---|---|
//! | batches and extents (sent separately, see [`crate::envelope`]) | `Held`, if the sender is their origin |
//! | `Ask` | `Held` for each segment |
//! | `Members` | `Members` if the sender lacks rows, else `MembersKnown` |
//! | `Compare` | `Same`, `Later`, `Members`, or `Differ` |
//! | `Differ` | the next level of `Differ`, and finally the answers to `Have` |
//! | `Have` | `Want`, `Have`, `Confirm` or `Tree`, depending on the sets, the roots and the intent |
//! | `Want` | batches or extents, or `Unavailable` |
//! | `Tree` | `Tree` one level lower, and finally `Suspect` |
//! | `Offer` | `Take`, and then the extent |
//! | `Deletions` | `DeletionsKnown`, or `Deletions` if the sender lacks rows |
//! | `PolicyDigests` | `Policies` with the shards that differ, and `PolicyDigests` if the sender asks |
//!
//! Every message can be lost, duplicated or delayed. Nothing depends on a single message, because the sender asks
//! again.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, DecodeError};
use crate::deletion::Deletion;
use crate::id::{Boot, NodeId};
use crate::level;
use crate::member::MemberRow;
use crate::merkle::Path;
use crate::policy::PolicyRow;
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;

mod ascending;
mod compact;

pub use self::compact::by_journal;

/// A message from one node to another. Batches and extents are sent separately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The sender durably holds these batches of a segment.
    Held {
        /// The segment.
        segment: SegmentId,
        /// The batches.
        held: SeqSet,
    },
    /// The sender asks which batches of these segments the receiver has. At most [`SEGMENTS_MAX`] segments.
    Ask {
        /// The segments.
        segments: Vec<SegmentId>,
    },
    /// Rows of the sender's member table.
    Members {
        /// The digest of the whole table.
        digest: [u8; 16],
        /// All its rows. A sender that expects the receiver to have the same table sends none.
        rows: Vec<MemberRow>,
        /// Whether this message is the answer to a `Members` message. If so, the receiver does not answer it.
        answer: bool,
    },
    /// The sender has merged the receiver's rows, and its table now has this digest. If the receiver's table has the
    /// same digest, both tables are equal, so the sender has the latest row about the receiver.
    MembersKnown {
        /// The digest of the whole table.
        digest: [u8; 16],
    },
    /// Starts a repair round. Contains a digest of the sender's batches in all segments that both nodes should have.
    Compare {
        /// Identifies the round, and salts all its fingerprints.
        salt: Salt,
        /// The digest of the sender's member table. A receiver with a different table answers with its rows, because
        /// the two nodes would compare different segments.
        members: [u8; 16],
        /// The fingerprint of everything.
        digest: Fingerprint,
        /// The members that the sender believes to have departed.
        believed_departed: Vec<NodeId>,
    },
    /// Nothing differs.
    Same {
        /// The round.
        salt: Salt,
    },
    /// The sender cannot confirm anything now, because it is stopping or is still loading its ledgers after a start.
    Later {
        /// The round.
        salt: Salt,
    },
    /// Something differs. This is the next level.
    Differ {
        /// The round.
        salt: Salt,
        /// What the sender holds, one level lower.
        level: Level,
    },
    /// Lists the sender's batches in some segments, at most [`SEGMENTS_MAX`]. Batches that may still be in flight are
    /// left out, except with [`Intent::Drop`] and [`Intent::Handoff`].
    Have {
        /// Salts the roots.
        salt: Salt,
        /// Why the sender shows this.
        intent: Intent,
        /// The segments.
        #[serde(with = "compact")]
        segments: Vec<Has>,
    },
    /// The sender durably holds all batches that the receiver has listed in a `Have` for these segments, with the same
    /// ids. At most [`SEGMENTS_MAX`] segments.
    Confirm {
        /// The salt under which it was shown.
        salt: Salt,
        /// The intent of the `Have` that this message answers. A stopping node ignores confirmations of messages that
        /// it sent before it began to stop.
        intent: Intent,
        /// The segments with the roots that were shown.
        #[serde(with = "compact")]
        segments: Vec<(SegmentId, Fingerprint)>,
    },
    /// The sender requests these batches of at most [`SEGMENTS_MAX`] segments.
    Want {
        /// The segments with the batches.
        #[serde(with = "compact")]
        segments: Vec<(SegmentId, SeqSet)>,
    },
    /// Both nodes hold the same batch numbers of a segment, but their Merkle roots differ. The message contains nodes
    /// of the sender's tree, at most [`NODES_MAX`].
    Tree {
        /// The segment.
        segment: SegmentId,
        /// Salts the fingerprints.
        salt: Salt,
        /// The nodes with their children.
        nodes: Vec<(Path, Vec<(u8, Fingerprint)>)>,
    },
    /// Some batches have different ids on the two nodes, so one of the two copies is damaged. Both nodes check their
    /// own copies.
    Suspect {
        /// The segment.
        segment: SegmentId,
        /// The batches.
        seqs: SeqSet,
    },
    /// The sender has sealed batches that the receiver holds, and offers the extent.
    Offer {
        /// The extent.
        extent: ExtentId,
        /// Its size.
        bytes: u64,
    },
    /// The sender accepts the offered extent.
    Take {
        /// The extent.
        extent: ExtentId,
    },
    /// Rows of the sender's table of deletions.
    Deletions {
        /// The digest of the whole table.
        digest: [u8; 16],
        /// All its rows, or some.
        rows: Vec<Deletion>,
        /// Whether the receiver should answer with its own rows if the tables still differ.
        asks: bool,
    },
    /// The sender has merged the receiver's rows. Its table of deletions now has this digest and is durable.
    DeletionsKnown {
        /// The digest of the whole table.
        digest: [u8; 16],
    },
    /// The receiver has requested these batches, but the sender does not hold them or cannot read them.
    Unavailable {
        /// The segment.
        segment: SegmentId,
        /// The batches.
        seqs: SeqSet,
    },
    /// Rows of the sender's table of policies.
    Policies {
        /// The rows.
        rows: Vec<PolicyRow>,
    },
    /// The sender requests the shards of the table of policies that differ from its own.
    PolicyDigests {
        /// The digest of each shard.
        digests: Vec<[u8; 16]>,
        /// Whether the receiver should also answer with its own digests.
        asks: bool,
    },
    /// Accompanies a comparison that has found differences, so that the receiver can tell how much it lacks.
    Volume {
        /// Number of the sender's batches in the segments that both should hold.
        batches: u64,
    },
}

/// One level of a comparison. Describes the sender's batches in the segments that both nodes should have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Level {
    /// All days.
    Days(#[serde(with = "ascending")] Vec<(u32, Fingerprint)>),
    /// All windows of some days.
    Windows {
        /// Days that differ, at most [`DAYS_MAX`].
        #[serde(with = "ascending")]
        days: Vec<u32>,
        /// Their windows.
        #[serde(with = "ascending")]
        windows: Vec<(u32, Fingerprint)>,
    },
    /// The batches of all segments in some windows, as in [`Message::Have`]. Sent instead of [`Level::Segments`] if it
    /// takes no more space.
    Held {
        /// Windows that differ, at most [`WINDOWS_MAX`].
        #[serde(with = "ascending")]
        windows: Vec<u32>,
        /// The sender's batches in these windows, for each segment that both nodes should have.
        #[serde(with = "compact")]
        segments: Vec<Has>,
    },
    /// All segments of some windows.
    Segments {
        /// Windows that differ, at most [`WINDOWS_MAX`].
        #[serde(with = "ascending")]
        windows: Vec<u32>,
        /// The shortened id of each segment, and a fingerprint of its id and root.
        segments: Vec<(ShortName, Fingerprint)>,
    },
    /// The sender does not know these segments, and asks the receiver to list their batches.
    Unknown {
        /// Their windows.
        #[serde(with = "ascending")]
        windows: Vec<u32>,
        /// Their names from the receiver's message.
        segments: Vec<ShortName>,
    },
}

/// What a node holds of one segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Has {
    /// The segment.
    pub segment: SegmentId,
    /// The batches, except those that may still be in flight.
    pub held: SeqSet,
    /// The salted Merkle root over exactly these batches. None if the sender holds more batches than these, or does not
    /// know the root.
    pub root: Option<Fingerprint>,
}

/// Why a node sends a [`Message::Have`]. The receiver's answer depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// It answers, and expects nothing.
    Answer,
    /// The sender compares its data with the receiver's. The receiver requests the batches that it lacks, and lists its
    /// own if it has more.
    Repair,
    /// The sender wants to drop its copy. The receiver confirms if it holds all batches.
    Drop,
    /// The sender is stopping; [`Boot`] identifies the run that ends. The receiver confirms if it holds all batches.
    /// Otherwise, it requests what it lacks, even if it is not a holder.
    Handoff(Boot),
}

/// Identifies a repair round and salts its messages. Generated for each round, partly from the starts of both nodes.
pub type Salt = [u8; 8];

/// A digest, shortened for messages.
pub type Fingerprint = [u8; 8];

/// A segment's id, shortened for messages. Two ids can have the same short name by chance, but not again in the next
/// round, which has another salt.
pub type ShortName = [u8; 4];

impl compact::OfSegment for Has {
    type Rest = (SeqSet, Option<Fingerprint>);

    fn split(&self) -> (SegmentId, Self::Rest) {
        (self.segment, (self.held.clone(), self.root))
    }

    fn join(segment: SegmentId, (held, root): Self::Rest) -> Self {
        Self { segment, held, root }
    }
}

/// Encodes a message at a level of the mesh. Both levels have the same messages.
pub fn encode(level: level::Level, message: &Message) -> Bytes {
    codec::encode(level.number(), message).into()
}

/// Decodes a message of either level, within the limits of [`codec`].
pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    codec::decode(level::Level::of_message(bytes).number(), bytes)
}

/// Maximum segments in one `Ask`, `Have`, `Confirm` or `Want`. Further segments follow in the next message.
pub const SEGMENTS_MAX: usize = 256;

/// Maximum days that one round compares. The others wait for later rounds.
pub const DAYS_MAX: usize = 64;

/// Maximum windows that one round compares. The others wait for later rounds.
pub const WINDOWS_MAX: usize = 96;

/// Maximum fingerprints of segments in one message. With the short names, they take 384 KiB.
pub const FINGERPRINTS_MAX: usize = 32_768;

/// Maximum nodes of a Merkle tree in one message. Further differences are found once these are repaired.
pub const NODES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::id::{Boot, JournalId};
    use crate::segment::Window;

    fn segment() -> SegmentId {
        let journal = JournalId { node: NodeId::from_bytes([1; 32]), boot: Boot::from_bytes([2; 16]) };
        SegmentId { window: Window(300), journal, part: 4 }
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn check(message: &Message, expected: &str) {
        let ids = format!("fb2c01{}{}", "01".repeat(32), "02".repeat(16));
        let expected = expected.replace("SEGMENT", &format!("{ids}04"));
        for (level, first) in [(level::Level::PREVIOUS, "07"), (level::Level::PRESENT, "08")] {
            let bytes = encode(level, message);
            assert_eq!(hex(&bytes), format!("{first}{expected}"), "{message:?}");
            assert_eq!(decode(&bytes).as_ref(), Ok(message));
        }
    }

    #[test]
    fn the_bytes_do_not_change() {
        let held = SeqSet::from_range(0..7);
        let (salt, root) = ([9; 8], [3; 8]);
        let extent = ExtentId { segment: segment(), from: 1, to: 3 };
        check(&Message::Held { segment: segment(), held: held.clone() }, "00SEGMENT020007");
        check(&Message::Ask { segments: vec![segment()] }, "0101SEGMENT");
        check(&Message::MembersKnown { digest: [5; 16] }, &format!("03{}", "05".repeat(16)));
        let compare = Message::Compare { salt, members: [5; 16], digest: [6; 8], believed_departed: Vec::new() };
        check(&compare, &format!("04{}{}{}00", "09".repeat(8), "05".repeat(16), "06".repeat(8)));
        check(&Message::Same { salt }, &format!("05{}", "09".repeat(8)));
        check(&Message::Later { salt }, &format!("06{}", "09".repeat(8)));
        let level = Level::Segments { windows: vec![8], segments: vec![([7; 4], [6; 8])] };
        check(
            &Message::Differ { salt, level },
            &format!("07{}03010801{}{}", "09".repeat(8), "07".repeat(4), "06".repeat(8)),
        );
        let has = Has { segment: segment(), held: held.clone(), root: Some(root) };
        let other = SegmentId { window: Window(299), part: 5, ..segment() };
        let more = Has { segment: other, held: held.clone(), root: None };
        let journal = format!("{}{}", "01".repeat(32), "02".repeat(16));
        let shown = format!("0201{journal}fb2c0104020007 01{}00fcffffffff0502000700", "03".repeat(8)).replace(' ', "");
        let salted = "09".repeat(8);
        let have = Message::Have { salt, intent: Intent::Drop, segments: vec![has.clone(), more.clone()] };
        check(&have, &format!("08{salted}02{shown}"));
        let level = Level::Held { windows: vec![299, 300], segments: vec![has, more] };
        check(&Message::Differ { salt, level }, &format!("07{salted}0202fb2b0101{shown}"));
        let boot = "09".repeat(16);
        let confirm = Message::Confirm {
            salt,
            intent: Intent::Handoff(Boot::from_bytes([9; 16])),
            segments: vec![(segment(), root)],
        };
        check(&confirm, &format!("09{salted}03{boot}0101{journal}fb2c0104{}", "03".repeat(8)));
        let want = Message::Want { segments: vec![(segment(), held.clone())] };
        check(&want, &format!("0a0101{journal}fb2c0104020007"));
        let tree = Message::Tree { segment: segment(), salt, nodes: vec![(Path::ROOT, vec![(2, [6; 8])])] };
        check(&tree, &format!("0bSEGMENT{}0104000102{}", "09".repeat(8), "06".repeat(8)));
        check(&Message::Suspect { segment: segment(), seqs: held }, "0cSEGMENT020007");
        check(&Message::Offer { extent, bytes: 9 }, "0dSEGMENT010309");
        check(&Message::Take { extent }, "0eSEGMENT0103");
        let deletions = Message::Deletions { digest: [5; 16], rows: Vec::new(), asks: true };
        check(&deletions, &format!("0f{}0001", "05".repeat(16)));
        check(&Message::DeletionsKnown { digest: [5; 16] }, &format!("10{}", "05".repeat(16)));
        check(&Message::Unavailable { segment: segment(), seqs: SeqSet::from_range(0..7) }, "11SEGMENT020007");
        check(&Message::Policies { rows: Vec::new() }, "1200");
        check(&Message::PolicyDigests { digests: Vec::new(), asks: true }, "130001");
        check(&Message::Volume { batches: 5 }, "1405");
    }

    #[test]
    fn unknown_versions_are_rejected() {
        let mut bytes = encode(level::Level::PRESENT, &Message::MembersKnown { digest: [5; 16] }).to_vec();
        for found in [0, 6, 9, 255] {
            bytes[0] = found;
            assert_eq!(decode(&bytes), Err(DecodeError::Version { found, known: 8 }));
        }
    }

    proptest! {
        #[test]
        fn noise_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200), version in 7u8..=8, tag in 0u8..23) {
            let _ = decode(&bytes);
            let _ = decode(&[&[version, tag], &bytes[..]].concat());
        }

        #[test]
        fn truncated_messages_are_refused(seqs in proptest::collection::btree_set(0u32..1000, 0..20), cut in 0usize..200) {
            let whole = encode(level::Level::PRESENT, &Message::Want { segments: vec![(segment(), seqs.into_iter().collect())] });
            let cut = cut % whole.len();
            prop_assert_eq!(decode(&whole[..cut]).is_err(), true);
        }
    }
}
