//! Reads and writes the parts of chitchat's message format (0.11, `message.rs` and `digest.rs`) that this crate needs.
//!
//! Every message begins with four bytes: magic number (two bytes), version and kind. SYN and SYN-ACK continue with a
//! digest: a count and, for each node, its id, heartbeat and two versions.

use chitchat::Serializable;

/// The three messages of a gossip exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Syn,
    SynAck,
    Ack,
}

/// The entry of a digest for one run of a node.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    /// The serialized id.
    pub(crate) id: &'a [u8],
    pub(crate) key: Key,
    /// The heartbeat and the two versions.
    pub(crate) numbers: [u64; 3],
}

impl Entry<'_> {
    /// Returns the size in chitchat's format.
    pub(crate) fn plain_bytes(&self) -> usize {
        self.id.len() + size_of_val(&self.numbers)
    }
}

/// A hash of a serialized id. Among 1,000 runs, two have the same key with a probability of 2 in a billion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key(pub(crate) [u8; 6]);

impl Key {
    /// Returns the key of an id. Nodes exchange keys, so the result must not change. Only members choose ids, so a fast
    /// hash is enough: each word is mixed in as in splitmix64.
    pub(crate) fn of(id: &[u8]) -> Self {
        let mut hash = id.len() as u64;
        for chunk in id.chunks(8) {
            hash ^= chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
            hash = (hash ^ hash >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            hash = (hash ^ hash >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
            hash ^= hash >> 31;
        }
        let [key @ .., _, _] = hash.to_le_bytes();
        Self(key)
    }
}

/// Returns the kind of `message`, or `None` if it is neither a SYN, a SYN-ACK nor an ACK.
pub(crate) fn kind(message: &[u8]) -> Option<Kind> {
    match message.get(KIND_AT)? {
        0 => Some(Kind::Syn),
        1 => Some(Kind::SynAck),
        2 => Some(Kind::Ack),
        _ => None,
    }
}

/// Returns the entries of the digest in `message`, and the bytes after it. Returns `None` if there is no valid digest.
pub(crate) fn digest(message: &[u8]) -> Option<(Vec<Entry<'_>>, &[u8])> {
    kind(message).filter(|kind| *kind != Kind::Ack)?;
    let (count, mut rest) = message[HEAD_BYTES..].split_first_chunk()?;
    let mut entries = Vec::new();
    for _ in 0..u16::from_le_bytes(*count) {
        let id = take_id(&mut rest)?;
        let mut number = || Some(u64::from_le_bytes(*rest.split_off(..8)?.first_chunk()?));
        entries.push(Entry { id, key: Key::of(id), numbers: [number()?, number()?, number()?] });
    }
    Some((entries, rest))
}

/// Returns a message with a digest of `entries`, or `None` if they are too many.
pub(crate) fn with_digest(head: &[u8], entries: &[Entry<'_>], rest: &[u8]) -> Option<Vec<u8>> {
    let mut message = [head, &u16::try_from(entries.len()).ok()?.to_le_bytes()].concat();
    message.reserve(entries.iter().map(Entry::plain_bytes).sum::<usize>() + rest.len());
    for entry in entries {
        message.extend_from_slice(entry.id);
        entry.numbers.iter().for_each(|number| message.extend_from_slice(&number.to_le_bytes()));
    }
    message.extend_from_slice(rest);
    Some(message)
}

/// Takes a serialized id from the front of `input`: a name with its length, a generation, an IP version, an IP address and
/// a port.
pub(crate) fn take_id<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let version_at = 2 + usize::from(u16::from_le_bytes(*input.first_chunk()?)) + 8;
    let address_bytes = if *input.get(version_at)? == 4 { 4 } else { 16 };
    input.split_off(..version_at + 1 + address_bytes + 2)
}

/// Tells whether `message` is an ACK without facts, which changes nothing at its recipient.
pub(crate) fn is_empty_ack(message: &[u8]) -> bool {
    kind(message) == Some(Kind::Ack) && message[HEAD_BYTES..] == [DELTA_END]
}

/// Returns a SYN whose digest contains a single node.
#[cfg(test)]
pub(crate) fn short_syn(id: &[u8], heartbeat: u64) -> Vec<u8> {
    let mut message = vec![0x53, 0xb0, 0, 0, 1, 0];
    message.extend_from_slice(id);
    message.extend_from_slice(&heartbeat.to_le_bytes());
    // Two version numbers of the node's facts. Both are zero, because this SYN asks for no facts.
    message.extend_from_slice(&[0; 16]);
    CLUSTER.serialize(&mut message);
    message
}

/// Turns a SYN into a SYN-ACK with the same digest and no facts. Chitchat answers a SYN with a digest and facts, but a
/// SYN-ACK only with facts.
pub(crate) fn ask_for_delta_only(syn: &mut Vec<u8>) {
    if kind(syn) == Some(Kind::Syn) && syn.ends_with(CLUSTER.as_bytes()) {
        syn.truncate(syn.len() - CLUSTER.serialized_len());
        syn[KIND_AT] = 1;
        syn.push(DELTA_END);
    }
}

/// The name of chitchat's cluster. All meshes use the same name, because their secrets already separate them.
pub(crate) const CLUSTER: &str = "logmesh";
/// Bytes before the digest.
pub(crate) const HEAD_BYTES: usize = 4;
/// The position of the format's version in a message.
pub(crate) const VERSION_AT: usize = 2;
const KIND_AT: usize = 3;
const DELTA_END: u8 = 0;

#[cfg(test)]
mod tests {
    use chitchat::{ChitchatId, ChitchatMessage, Deserializable};

    use super::*;

    #[test]
    fn chitchat_decodes_the_encoded_messages() {
        let id = ChitchatId::new("node", 7, ([127, 0, 0, 1], 1).into()).serialize_to_vec();
        let mut syn = short_syn(&id, 9);
        let heartbeat = |message: &[u8]| Some(digest(message)?.0[0].numbers[0]);
        assert_eq!((kind(&syn), heartbeat(&syn)), (Some(Kind::Syn), Some(9)));
        assert!(matches!(ChitchatMessage::deserialize(&mut &syn[..]), Ok(ChitchatMessage::Syn { .. })));
        ask_for_delta_only(&mut syn);
        assert_eq!((kind(&syn), heartbeat(&syn)), (Some(Kind::SynAck), Some(9)));
        let mut rest = &syn[..];
        assert!(matches!(ChitchatMessage::deserialize(&mut rest), Ok(ChitchatMessage::SynAck { .. })));
        assert!(rest.is_empty());
    }
}
