//! Converts between messages and encrypted datagrams. Does no I/O.
//!
//! Each datagram must contain the recipient's current session, which proves that it is not a replay (see `session`). A
//! peer does not know this session at the first contact, or after the recipient has restarted. The recipient then drops
//! the datagram and answers with a greeting, which contains its session and the counter of the dropped datagram. The
//! peer sends its message again. A greeting is never longer than the dropped datagram, so it cannot amplify an attack.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use chitchat::{ChitchatId, Serializable};
use parking_lot::Mutex;

use crate::abridge::{Abridger, Restored};
use crate::encryption::Cipher;
use crate::former::Admitted;
use crate::fragment::{Reassembly, split};
use crate::message::{self, Kind};
use crate::secret::Secret;
use crate::session::{self, DatagramId, Freshness, Session};

/// The state needed to encode and decode datagrams.
pub(crate) struct Datagrams {
    /// Has the present secrets, and then the former ones.
    cipher: Cipher,
    present_secrets: usize,
    admitted: Arc<Mutex<Admitted>>,
    session: Session,
    reassembly: Reassembly,
    abridger: Abridger,
    /// The most recent SYNs of this node, which are the first messages of a gossip exchange. If a peer drops a SYN and
    /// answers with a greeting, this node sends the SYN again.
    syns: VecDeque<Sent>,
    /// The length of the most recent SYN.
    own_syn_bytes: usize,
    plain: Vec<u8>,
}

struct Sent {
    to: SocketAddr,
    counters: Range<u64>,
    message: Vec<u8>,
}

/// The result of decoding a datagram.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The datagram completes this message.
    Message(Vec<u8>),
    /// The datagram is part of an incomplete message.
    Part,
    /// The datagram was a greeting. This node must now send these datagrams to this address.
    Answer(SocketAddr, Vec<Vec<u8>>),
    /// The datagram may be a replay. This node must now send these datagrams to the sender, to ask for a proof.
    Unproven(Vec<Vec<u8>>),
    /// The datagram is a duplicate.
    Repeated,
    /// The datagram is not encrypted with a secret of this mesh.
    Foreign,
    /// The datagram is encrypted correctly but has invalid content.
    Malformed,
}

impl Datagrams {
    /// Starts a new session of the node `own`. Returns `None` if there is no secret.
    pub(crate) fn new(
        secrets: &[Secret],
        former: &[Secret],
        admitted: Arc<Mutex<Admitted>>,
        own: &ChitchatId,
    ) -> Option<Self> {
        Some(Self {
            cipher: Cipher::new(&[secrets, former].concat())?,
            present_secrets: secrets.len(),
            admitted,
            session: Session::new(),
            reassembly: Reassembly::default(),
            abridger: Abridger::new(&own.serialize_to_vec()),
            syns: VecDeque::new(),
            own_syn_bytes: 0,
            plain: Vec::new(),
        })
    }

    /// Returns the datagrams that carry `message` to the node at `to`, or `None` if it is too long.
    pub(crate) fn encode(&mut self, to: SocketAddr, message: &[u8], now: Instant) -> Option<Vec<Vec<u8>>> {
        let first = self.session.next_counter();
        let sent = self.abridger.abridge(message).unwrap_or_else(|| message.to_vec());
        let datagrams = self.wrap(to, &sent, now)?;
        if message::kind(message) == Some(Kind::Syn) {
            self.own_syn_bytes = message.len();
            self.syns.truncate(SYNS_MAX - 1);
            let counters = first..self.session.next_counter();
            self.syns.push_front(Sent { to, counters, message: sent });
        }
        Some(datagrams)
    }

    /// Decrypts and checks a datagram that came from the address `from`.
    pub(crate) fn decode(&mut self, from: SocketAddr, datagram: &[u8], now: Instant) -> Received {
        let Some((nonce, secret)) = self.cipher.decrypt(datagram, &mut self.plain) else { return Received::Foreign };
        if secret >= self.present_secrets {
            let mut admitted = self.admitted.lock();
            if !admitted.hear(from, session::parts(&nonce)[0], now) {
                return if admitted.has_address(from) { Received::Unproven(Vec::new()) } else { Received::Foreign };
            }
        }
        match self.session.judge(&nonce) {
            Freshness::New(session) => {
                self.session.learn(from, session, secret, now);
                match self.plain[..].try_into().map(u64::from_le_bytes) {
                    Ok(counter) => self.on_greeting(counter, (session, secret), now),
                    Err(_) => self.on_fragment(from),
                }
            }
            Freshness::Repeated => Received::Repeated,
            Freshness::Unproven(refused) => Received::Unproven(vec![self.greeting(refused, secret)]),
        }
    }

    fn wrap(&mut self, to: SocketAddr, message: &[u8], now: Instant) -> Option<Vec<Vec<u8>>> {
        let usable = if self.admitted.lock().has_address(to) { self.cipher.secrets() } else { self.present_secrets };
        let secrets = self.session.secrets(to, usable, now);
        let mut datagrams = Vec::new();
        for plain in split(self.session.message_id(), message)? {
            let counter = self.session.take_counter();
            let nonce = self.session.nonce(to, counter);
            // If the peer's secret is unknown, this creates one datagram for each secret. The peer drops duplicates.
            datagrams.extend(secrets.clone().map(|secret| self.cipher.encrypt(secret, &nonce, &plain)));
        }
        Some(datagrams)
    }

    fn greeting(&mut self, refused: DatagramId, secret: usize) -> Vec<u8> {
        let counter = self.session.take_counter();
        let nonce = self.session.nonce_to(refused.session, counter);
        self.cipher.encrypt(secret, &nonce, &refused.counter.to_le_bytes())
    }

    /// Handles a greeting: resends the SYN that the peer dropped, which had this `counter`. The SYN goes to the same
    /// address as before, even if the greeting came from another one.
    fn on_greeting(&mut self, counter: u64, (session, secret): (u64, usize), now: Instant) -> Received {
        let Some(at) = self.syns.iter().position(|sent| sent.counters.contains(&counter)) else {
            return Received::Part;
        };
        let Some(Sent { to, message, .. }) = self.syns.remove(at) else { return Received::Part };
        self.session.learn(to, session, secret, now);
        self.wrap(to, &message, now).map_or(Received::Part, |datagrams| Received::Answer(to, datagrams))
    }

    fn on_fragment(&mut self, from: SocketAddr) -> Received {
        match self.reassembly.handle_fragment(from, &self.plain) {
            Ok(Some(message)) => self.on_message(message),
            Ok(None) => Received::Part,
            Err(_) => Received::Malformed,
        }
    }

    /// Restores a complete message. Replaces a SYN that would make chitchat fail. Chitchat answers a SYN with a digest of all nodes, and fails if
    /// this answer exceeds the size of a UDP datagram, at about 700 nodes. Near this limit, the SYN is replaced by a
    /// message that chitchat answers without a digest. Peers still get the digest from this node's own SYNs.
    fn on_message(&mut self, message: Vec<u8>) -> Received {
        let Some(Restored { mut message, new_bytes }) = self.abridger.restore(message) else {
            return Received::Malformed;
        };
        if self.own_syn_bytes + new_bytes > DIGESTS_BYTES_MAX {
            message::ask_for_delta_only(&mut message);
        }
        Received::Message(message)
    }
}

/// Maximum SYNs to remember. A guess: this covers the last two rounds of gossip.
const SYNS_MAX: usize = 16;
/// If the new part of a received SYN and this node's own SYN together have more bytes than this, chitchat must not answer with a
/// digest. The answer might not fit into a UDP datagram (65,507 bytes).
const DIGESTS_BYTES_MAX: usize = 65_000;

#[cfg(test)]
mod tests {
    use super::*;

    struct Node {
        address: SocketAddr,
        datagrams: Datagrams,
    }

    fn node(port: u16, secrets: &[Secret]) -> Node {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let id = ChitchatId::new(format!("node {port}"), 1, address);
        Node { address, datagrams: Datagrams::new(secrets, &[], Arc::default(), &id).unwrap() }
    }

    fn syn(length: usize) -> Vec<u8> {
        message::short_syn(&vec![7; length], 1)
    }

    impl Node {
        fn encode(&mut self, to: &Node, message: &[u8]) -> Vec<Vec<u8>> {
            self.datagrams.encode(to.address, message, Instant::now()).unwrap()
        }

        /// Receives datagrams of the node `from`, and delivers all responses in both directions. Returns the messages
        /// that arrived at this node.
        fn receive(&mut self, from: &mut Node, datagrams: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
            let mut messages = Vec::new();
            for datagram in datagrams {
                match self.datagrams.decode(from.address, &datagram, Instant::now()) {
                    Received::Message(message) => messages.push(message),
                    Received::Unproven(answers) | Received::Answer(_, answers) => {
                        for answer in answers {
                            let answered = from.datagrams.decode(self.address, &answer, Instant::now());
                            if let Received::Answer(_, again) | Received::Unproven(again) = answered {
                                messages.extend(self.receive(from, again));
                            }
                        }
                    }
                    Received::Part | Received::Repeated | Received::Foreign | Received::Malformed => {}
                }
            }
            messages
        }
    }

    #[test]
    fn a_first_message_of_any_length_arrives_once() {
        let secrets = [Secret::generate()];
        for length in [10, 5_000, 100_000] {
            let (mut one, mut two) = (node(1, &secrets), node(2, &secrets));
            let datagrams = one.encode(&two, &syn(length));
            assert_eq!(two.receive(&mut one, datagrams).len(), 1, "{length}");
            let datagrams = one.encode(&two, &syn(length));
            let answers = datagrams.iter().filter(|datagram| {
                matches!(two.datagrams.decode(one.address, datagram, Instant::now()), Received::Unproven(_))
            });
            assert_eq!(answers.count(), 0, "{length}: the sessions are known now");
        }
    }

    #[test]
    fn a_replayed_datagram_is_refused_by_every_node_and_after_a_restart() {
        let secrets = [Secret::generate()];
        let (mut one, mut two, mut three) = (node(1, &secrets), node(2, &secrets), node(3, &secrets));
        for other in [&mut two, &mut three] {
            let datagrams = one.encode(other, &syn(10));
            assert_eq!(other.receive(&mut one, datagrams).len(), 1);
        }
        let recorded = one.encode(&two, &syn(10)).remove(0);
        let attacker = SocketAddr::from(([10, 0, 0, 1], 1));
        let now = Instant::now();
        let open = |node: &mut Node| node.datagrams.decode(attacker, &recorded, now);
        assert!(matches!(open(&mut two), Received::Message(_)), "it is new the first time, from any address");
        assert_eq!(open(&mut two), Received::Repeated);
        assert_eq!(open(&mut one), Received::Repeated);
        for stranger in [&mut three, &mut node(2, &secrets)] {
            let Received::Unproven(answers) = open(stranger) else { panic!("a replay is not proven to be new") };
            assert!(answers.iter().map(Vec::len).sum::<usize>() <= recorded.len(), "no amplification");
        }
    }

    #[test]
    fn a_former_secret_is_neither_sent_nor_answered_without_a_proof() {
        let former = [Secret::development()];
        let (mut upgraded, mut older, admitted) =
            (node(1, &former), node(2, &former), Arc::<Mutex<Admitted>>::default());
        let id = ChitchatId::new("upgraded", 1, upgraded.address);
        upgraded.datagrams = Datagrams::new(&[Secret::generate()], &former, admitted.clone(), &id).unwrap();
        for (addresses, arriving) in [(&[][..], 0), (&[older.address], 1), (&[], 0)] {
            let later = Instant::now() + std::time::Duration::from_secs(60);
            admitted.lock().set(Default::default(), addresses, later);
            let datagrams = older.encode(&upgraded, &syn(10));
            assert_eq!(upgraded.receive(&mut older, datagrams).len(), arriving);
            let datagrams = upgraded.encode(&older, &syn(10));
            assert_eq!(older.receive(&mut upgraded, datagrams).len(), arriving);
        }
    }

    #[test]
    fn each_peer_is_sent_datagrams_with_its_own_secret() {
        let (old, new) = (Secret::generate(), Secret::generate());
        let both = [new.clone(), old.clone()];
        for theirs in [vec![old.clone()], vec![new.clone()], vec![old, new]] {
            let (mut one, mut two) = (node(1, &both), node(2, &theirs));
            let datagrams = one.encode(&two, &syn(10));
            assert_eq!(datagrams.len(), 2, "one for each secret until the peer's is known");
            assert_eq!(two.receive(&mut one, datagrams).len(), 1);
            let datagrams = two.encode(&one, &syn(10));
            assert_eq!(one.receive(&mut two, datagrams).len(), 1);
            let datagrams = one.encode(&two, &syn(10));
            assert_eq!(datagrams.len(), 1);
            assert_eq!(two.receive(&mut one, datagrams).len(), 1);
        }
    }
}
