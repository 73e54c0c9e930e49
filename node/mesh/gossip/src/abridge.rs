//! Shortens the digests of chitchat's messages to a ninth, and restores them.
//!
//! A digest has an entry for each run of a node. Most of an entry is the id, which the recipient usually knows. An
//! abridged message has a [`Key`] instead, and its numbers have variable length. After the four bytes that begin every
//! message, it has two lists, each with a count: the entries with ids, and those with keys. The rest is unchanged.
//!
//! A recipient skips the entries with unknown keys. It learns their ids in three ways:
//!
//! - A SYN has the id of its sender.
//! - The first [`TOLD_TIMES`] SYNs of a node that mention a run have its id.
//! - A SYN-ACK has the ids of all runs that its SYN did not mention. So each call teaches the caller all missing ids.

use std::collections::{HashMap, HashSet};

use logmesh_base::varint::{put_u64, take_u64};

use crate::message::{self, Entry, HEAD_BYTES, Key, Kind, VERSION_AT};

/// The ids that this node knows, and what the last caller knows.
pub(crate) struct Abridger {
    own: Key,
    /// The ids in this node's recent digests. At most twice as many as in its last one.
    known: HashMap<Key, Known>,
    /// The keys of the last SYN that arrived, if it was abridged. Chitchat answers a SYN before it receives the next.
    asked: Option<HashSet<Key>>,
}

struct Known {
    id: Box<[u8]>,
    /// How many abridged SYNs have contained the id.
    told: u8,
}

/// A message as chitchat reads it.
pub(crate) struct Restored {
    pub(crate) message: Vec<u8>,
    /// Upper bound of the bytes by which the message enlarges this node's digest.
    pub(crate) new_bytes: usize,
}

impl Abridger {
    /// Creates the state of the node with the serialized id `own`.
    pub(crate) fn new(own: &[u8]) -> Self {
        Self { own: Key::of(own), known: HashMap::new(), asked: None }
    }

    /// Returns the abridged form of an outgoing message, or none if it must stay plain. A SYN-ACK gets the form of
    /// its SYN, because the previous release sends plain ones to its seeds.
    pub(crate) fn abridge(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        let (entries, rest) = message::digest(message)?;
        self.learn(&entries);
        let asked = match message::kind(message)? {
            Kind::Syn => None,
            Kind::SynAck => Some(self.asked.take()?),
            Kind::Ack => return None,
        };
        let (with_ids, with_keys): (Vec<Entry<'_>>, _) = entries.into_iter().partition(|entry| match &asked {
            Some(asked) => !asked.contains(&entry.key),
            None => self.must_tell(entry.key),
        });
        let mut abridged = message[..HEAD_BYTES].to_vec();
        abridged[VERSION_AT] = ABRIDGED_VERSION;
        put_entries(&mut abridged, &with_ids, |entry, out| out.extend_from_slice(entry.id));
        put_entries(&mut abridged, &with_keys, |entry, out| out.extend_from_slice(&entry.key.0));
        abridged.extend_from_slice(rest);
        Some(abridged)
    }

    /// Returns the plain form of an incoming message, or none if it is malformed.
    pub(crate) fn restore(&mut self, message: Vec<u8>) -> Option<Restored> {
        self.asked = None;
        if message.get(VERSION_AT) != Some(&ABRIDGED_VERSION) {
            return Some(Restored { new_bytes: message.len(), message });
        }
        let (head, mut rest) = message.split_at_checked(HEAD_BYTES)?;
        let mut entries = Vec::new();
        for _ in 0..take_u64(&mut rest).ok()? {
            let id = message::take_id(&mut rest)?;
            entries.push(Entry { id, key: Key::of(id), numbers: take_numbers(&mut rest)? });
        }
        let new_bytes = UNSEEN_BYTES + entries.iter().map(Entry::plain_bytes).sum::<usize>();
        for _ in 0..take_u64(&mut rest).ok()? {
            let key = Key(*rest.split_off(..size_of::<Key>())?.first_chunk()?);
            let numbers = take_numbers(&mut rest)?;
            entries.extend(self.known.get(&key).map(|known| Entry { id: &known.id, key, numbers }));
        }
        let mut message = message::with_digest(head, &entries, rest)?;
        message[VERSION_AT] = 0;
        if message::kind(&message) == Some(Kind::Syn) {
            self.asked = Some(entries.iter().map(|entry| entry.key).collect());
        }
        Some(Restored { message, new_bytes })
    }

    fn learn(&mut self, entries: &[Entry<'_>]) {
        for entry in entries {
            self.known.entry(entry.key).or_insert_with(|| Known { id: entry.id.into(), told: 0 });
        }
        if self.known.len() > 2 * entries.len() {
            let present: HashSet<Key> = entries.iter().map(|entry| entry.key).collect();
            self.known.retain(|key, _| present.contains(key));
        }
    }

    /// Tells whether a SYN needs the id of a run, and counts the SYN if so.
    fn must_tell(&mut self, key: Key) -> bool {
        let new = self.known.get_mut(&key).filter(|known| known.told < TOLD_TIMES);
        new.map(|known| known.told += 1).is_some() || key == self.own
    }
}

fn put_entries(out: &mut Vec<u8>, entries: &[Entry<'_>], put_name: fn(&Entry<'_>, &mut Vec<u8>)) {
    put_u64(out, entries.len() as u64);
    for entry in entries {
        put_name(entry, out);
        entry.numbers.iter().for_each(|number| put_u64(out, *number));
    }
}

fn take_numbers(input: &mut &[u8]) -> Option<[u64; 3]> {
    Some([take_u64(input).ok()?, take_u64(input).ok()?, take_u64(input).ok()?])
}

/// The fact without which the previous release sends plain digests, at the pace of a small mesh. It sorts before the fact
/// with the boot, and so arrives first.
pub(crate) const ABRIDGED_KEY: &str = "\0abridged";
/// Replaces the version of chitchat's format, which is 0.
const ABRIDGED_VERSION: u8 = 0x80;
/// Number of SYNs that contain a new id. With this number, nearly all nodes receive it without asking.
const TOLD_TIMES: u8 = 6;
/// Allows for a hundred runs that this node has learned since it last sent a digest. A guess.
const UNSEEN_BYTES: usize = 10_000;

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use chitchat::{ChitchatId, ChitchatMessage, Deserializable, Serializable};
    use logmesh_base::id::NodeId;
    use proptest::prelude::{any, proptest};

    use super::*;

    fn id(number: u8) -> Vec<u8> {
        let address = if number.is_multiple_of(2) { "127.0.0.1:1" } else { "[::1]:1" };
        ChitchatId::new(NodeId::from_bytes([number; 32]).to_string(), 7, address.parse().unwrap()).serialize_to_vec()
    }

    fn message(kind: u8, nodes: Range<u8>) -> Vec<u8> {
        let ids: Vec<_> = nodes.map(id).collect();
        let entries: Vec<_> = ids.iter().map(|id| Entry { id, key: Key::of(id), numbers: [99_999, 0, 300] }).collect();
        let rest: &[u8] = if kind == 0 { b"\x07\0logmesh" } else { &[0] };
        message::with_digest(&[0x53, 0xb0, 0, kind], &entries, rest).unwrap()
    }

    fn decoded(message: &[u8]) -> ChitchatMessage {
        ChitchatMessage::deserialize(&mut &message[..]).unwrap()
    }

    /// Returns the first of `nodes`, which has known all of them for long.
    fn settled(nodes: Range<u8>) -> Abridger {
        let mut abridger = Abridger::new(&id(nodes.start));
        (0..TOLD_TIMES).for_each(|_| drop(abridger.abridge(&message(0, nodes.clone()))));
        abridger
    }

    /// Sends a message. Returns its length on the way, and the message that arrives.
    fn send(from: &mut Abridger, to: &mut Abridger, message: &[u8]) -> (usize, ChitchatMessage) {
        let abridged = from.abridge(message).unwrap();
        (abridged.len(), decoded(&to.restore(abridged).unwrap().message))
    }

    #[test]
    fn an_exchange_among_a_hundred_nodes_is_short_and_loses_nothing() {
        let (mut one, mut two) = (settled(0..100), settled(0..100));
        let (syn, answer) = (message(0, 0..100), message(1, 0..100));
        let (there, back) = (send(&mut one, &mut two, &syn), send(&mut two, &mut one, &answer));
        assert_eq!((there.1, back.1), (decoded(&syn), decoded(&answer)));
        assert!(there.0 + back.0 < 2_600, "{} and {} bytes", there.0, back.0);
    }

    #[test]
    fn a_call_teaches_the_id_of_the_caller_and_returns_all_ids_that_it_lacks() {
        let (mut one, mut two) = (settled(0..1), settled(1..9));
        assert_eq!(send(&mut one, &mut two, &message(0, 0..1)).1, decoded(&message(0, 0..1)));
        assert_eq!(send(&mut two, &mut one, &message(1, 0..9)).1, decoded(&message(1, 0..9)));
    }

    #[test]
    fn new_ids_are_told_and_unknown_keys_skipped() {
        let (mut one, mut two) = (settled(0..3), settled(0..3));
        for _ in 0..TOLD_TIMES {
            assert_eq!(send(&mut one, &mut two, &message(0, 0..5)).1, decoded(&message(0, 0..5)));
        }
        assert_eq!(send(&mut one, &mut two, &message(0, 0..5)).1, decoded(&message(0, 0..3)));
    }

    #[test]
    fn a_plain_call_gets_a_plain_answer() {
        let (mut one, mut two) = (settled(0..3), settled(0..3));
        send(&mut one, &mut two, &message(0, 0..3));
        assert_eq!(two.restore(message(0, 0..3)).unwrap().message, message(0, 0..3));
        assert_eq!(two.abridge(&message(1, 0..3)), None);
    }

    #[test]
    fn former_ids_are_forgotten() {
        let mut one = settled(0..3);
        (1..200).for_each(|first| drop(one.abridge(&message(0, first..first + 3))));
        assert!(one.known.len() <= 6);
    }

    #[test]
    fn the_bytes_do_not_change() {
        let abridged = settled(0..2).abridge(&message(0, 0..2)).unwrap();
        let numbers = [0x9f, 0x8d, 6, 0, 0xac, 2];
        let key = [241, 204, 111, 153, 6, 187];
        let parts = [&[0x53, 0xb0, 0x80, 0, 1][..], &id(0), &numbers, &[1], &key, &numbers, b"\x07\0logmesh"];
        assert_eq!(abridged, parts.concat());
    }

    proptest! {
        #[test]
        fn damaged_messages_never_panic(at in 0_usize..400, byte in any::<u8>()) {
            let mut abridged = settled(0..2).abridge(&message(0, 0..5)).unwrap();
            let at = at % abridged.len();
            let _ = settled(0..5).restore(abridged[..at].to_vec());
            abridged[at] = byte;
            let _ = settled(0..5).restore(abridged);
        }
    }
}
