//! Protection against replays: proves that a datagram is new, without comparing clocks.
//!
//! Gossip draws a random session number at each start. The nonce of a datagram contains the session of the sender, the
//! session of the recipient as known to the sender, and a counter. A datagram is new if it contains the recipient's
//! current session and an unused counter. If an attacker replays a recorded datagram, other nodes therefore reject it,
//! and so does the recipient, even after a restart.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use rand::RngExt;

use crate::encryption::Nonce;

/// The current session of this node, and those of its peers.
pub(crate) struct Session {
    own: u64,
    sent: u64,
    peers: BTreeMap<SocketAddr, PeerSession>,
    counters: BTreeMap<u64, Window>,
}

/// The session and secret that a peer used last, and when.
struct PeerSession {
    session: u64,
    secret: usize,
    at: Instant,
}

/// Whether a datagram is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The datagram is new. Contains the session of its sender.
    New(u64),
    /// The datagram has arrived before, or comes from this node itself.
    Repeated,
    /// The datagram does not contain this node's current session. It is a first contact or a replay.
    Unproven(DatagramId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatagramId {
    pub(crate) session: u64,
    pub(crate) counter: u64,
}

impl Session {
    /// Starts a session that no peer knows yet.
    pub(crate) fn new() -> Self {
        Self { own: rand::rng().random(), sent: 0, peers: BTreeMap::new(), counters: BTreeMap::new() }
    }

    pub(crate) fn next_counter(&self) -> u64 {
        self.sent
    }

    /// Returns the counter for a new datagram. Each datagram of this node has a different counter.
    pub(crate) fn take_counter(&mut self) -> u64 {
        self.sent += 1;
        self.sent - 1
    }

    /// Returns an id for the next message. No other message of this node has the same id.
    pub(crate) fn message_id(&self) -> u64 {
        self.own.wrapping_add(self.sent)
    }

    /// Returns the nonce of a datagram for the node at `to`. It never repeats, because sessions are random and counters
    /// grow.
    pub(crate) fn nonce(&self, to: SocketAddr, counter: u64) -> Nonce {
        self.nonce_to(self.peers.get(&to).map_or(0, |peer| peer.session), counter)
    }

    /// Returns the nonce of a datagram for the session `recipient`.
    pub(crate) fn nonce_to(&self, recipient: u64, counter: u64) -> Nonce {
        let mut nonce = Nonce::default();
        for (part, number) in nonce.as_chunks_mut().0.iter_mut().zip([self.own, recipient, counter]) {
            *part = number.to_le_bytes();
        }
        nonce
    }

    /// Checks by its nonce whether a correctly encrypted datagram is new, and marks its counter as used.
    pub(crate) fn judge(&mut self, nonce: &Nonce) -> Freshness {
        let [sender, recipient, counter] = parts(nonce);
        if sender == self.own || counter >= COUNTERS_END {
            return Freshness::Repeated;
        }
        if recipient == self.own && self.counters.len() >= SESSIONS_MAX && !self.counters.contains_key(&sender) {
            self.reset();
        }
        if recipient != self.own {
            return Freshness::Unproven(DatagramId { session: sender, counter });
        }
        if self.counters.entry(sender).or_default().take(counter) {
            Freshness::New(sender)
        } else {
            Freshness::Repeated
        }
    }

    /// Records the `session` of the node at `address` and the secret that it uses.
    pub(crate) fn learn(&mut self, address: SocketAddr, session: u64, secret: usize, now: Instant) {
        if self.peers.len() >= SESSIONS_MAX && !self.peers.contains_key(&address) {
            self.reset();
        }
        self.peers.insert(address, PeerSession { session, secret, at: now });
    }

    /// Returns the indices of the secrets that must encrypt datagrams for the address `to`. Only the first
    /// `count` may be used. Usually, only the secret that the peer used last is needed. After a silence, the peer may
    /// have restarted with another secret, so all indices are returned.
    pub(crate) fn secrets(&self, to: SocketAddr, count: usize, now: Instant) -> Range<usize> {
        match self.peers.get(&to) {
            Some(peer) if peer.secret < count && now.saturating_duration_since(peer.at) < SECRET_KNOWN_FOR => {
                peer.secret..peer.secret + 1
            }
            _ => 0..count,
        }
    }

    /// Forgets all peers and starts a new session. All datagrams sent to the old session are then invalid.
    fn reset(&mut self) {
        *self = Self { sent: self.sent, ..Self::new() };
    }
}

/// Returns the session of the sender, that of the recipient, and the counter.
pub(crate) fn parts(nonce: &Nonce) -> [u64; 3] {
    [0, 1, 2].map(|at| u64::from_le_bytes(nonce.as_chunks().0[at]))
}

/// The counters of one session that were used recently.
#[derive(Default)]
struct Window {
    end: u64,
    /// Bit `n` is set if the counter `end - 1 - n` was used.
    used: u128,
}

impl Window {
    /// Marks `counter` as used. Returns false if it was used before, or is too old to tell.
    fn take(&mut self, counter: u64) -> bool {
        if counter >= self.end {
            let shift = u32::try_from(counter - self.end + 1).unwrap_or(u32::MAX);
            self.used = self.used.checked_shl(shift).unwrap_or(0);
            self.end = counter + 1;
        }
        let age = u32::try_from(self.end - 1 - counter).unwrap_or(u32::MAX);
        let Some(bit) = 1_u128.checked_shl(age) else { return false };
        let is_new = self.used & bit == 0;
        self.used |= bit;
        is_new
    }
}

/// Upper bound of counters, enough for a million datagrams per second during 12 days. Datagrams beyond it are dropped.
const COUNTERS_END: u64 = 1 << 40;
/// Maximum number of peers' sessions to remember. At the limit, this node forgets them all and starts a new session. A
/// guess: enough for several restarts of each member.
const SESSIONS_MAX: usize = 8_192;
/// Time after a peer's last datagram during which it is assumed to use the same secret. A guess: restarting a node with
/// another secret takes longer.
const SECRET_KNOWN_FOR: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    /// Returns two sessions that know each other, at the addresses 1 and 2.
    fn connected_sessions() -> (Session, Session) {
        let (mut one, mut two) = (Session::new(), Session::new());
        one.learn(address(2), two.own, 0, Instant::now());
        two.learn(address(1), one.own, 0, Instant::now());
        (one, two)
    }

    #[test]
    fn a_datagram_is_accepted_once_and_only_by_its_recipient() {
        let (one, mut two) = connected_sessions();
        let nonce = one.nonce(address(2), 5);
        assert_eq!(two.judge(&nonce), Freshness::New(one.own));
        assert_eq!(two.judge(&nonce), Freshness::Repeated);
        let refused = Freshness::Unproven(DatagramId { session: one.own, counter: 5 });
        assert_eq!(Session::new().judge(&nonce), refused, "another node, or the same node after a restart");
        let (mut one, reflected) = (one, nonce);
        assert_eq!(one.judge(&reflected), Freshness::Repeated);
    }

    #[test]
    fn datagrams_may_arrive_out_of_order() {
        let mut window = Window::default();
        let order = [(3, true), (0, true), (1, true), (3, false), (1, false), (130, true), (2, false), (3, false)];
        for (counter, expected) in order.into_iter().chain([(4, true), (4, false), (1 << 39, true), (129, false)]) {
            assert_eq!(window.take(counter), expected, "{counter}");
        }
    }

    #[test]
    fn memory_is_bounded_and_forgotten_sessions_cannot_be_replayed() {
        let (one, mut two) = connected_sessions();
        let nonce = one.nonce(address(2), 0);
        assert_eq!(two.judge(&nonce), Freshness::New(one.own));
        for _ in 0..SESSIONS_MAX {
            let _ = two.judge(&Session::new().nonce_to(two.own, 0));
        }
        assert!(two.counters.len() <= SESSIONS_MAX);
        assert!(matches!(two.judge(&nonce), Freshness::Unproven(_)));
    }

    #[test]
    fn a_peer_not_heard_recently_is_sent_every_secret() {
        let (mut one, now) = (Session::new(), Instant::now());
        assert_eq!(one.secrets(address(2), 2, now), 0..2);
        one.learn(address(2), 7, 1, now);
        assert_eq!(one.secrets(address(2), 2, now), 1..2);
        assert_eq!(one.secrets(address(2), 2, now + SECRET_KNOWN_FOR), 0..2);
    }
}
