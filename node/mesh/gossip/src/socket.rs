//! Chitchat's transport: encrypted messages over one UDP socket. Invalid input is counted and dropped.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatId, ChitchatMessage, Deserializable, Serializable};
use parking_lot::Mutex;
use tracing::{debug, error, warn};

use crate::counters::Counts;
use crate::datagrams::{Datagrams, Received};
use crate::detector::Detectors;
use crate::encryption::is_encrypted;
use crate::former::Admitted;
use crate::fragment::DATAGRAM_BYTES_MAX;
use crate::message;
use crate::port::Port;
use crate::secret::Secret;

/// Opens encrypted sockets on a UDP socket that is already bound, so that chitchat can restart on the same port.
pub(crate) struct EncryptedTransport {
    pub(crate) udp: Arc<dyn Port>,
    pub(crate) exchanges: Arc<Mutex<Exchanges>>,
    pub(crate) secrets: Vec<Secret>,
    pub(crate) former_secrets: Vec<Secret>,
    pub(crate) admitted: Arc<Mutex<Admitted>>,
    pub(crate) counts: Arc<Counts>,
    /// The chitchat instance that the next socket belongs to.
    pub(crate) own: ChitchatId,
}

/// The state that the rounds and the socket share.
#[derive(Default)]
pub(crate) struct Exchanges {
    /// The calls that the rounds have asked chitchat to make. The socket drops all other SYNs.
    pub(crate) calls: VecDeque<SocketAddr>,
    /// The heartbeats that the socket has received.
    pub(crate) detectors: Detectors,
    /// The highest heartbeat of this instance of chitchat that a peer has reported.
    pub(crate) own_heartbeat: u64,
}

#[async_trait]
impl Transport for EncryptedTransport {
    async fn open(&self, _bound_already: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let datagrams = Datagrams::new(&self.secrets, &self.former_secrets, self.admitted.clone(), &self.own);
        let datagrams = datagrams.ok_or_else(|| anyhow::anyhow!("no mesh secret"))?;
        self.exchanges.lock().own_heartbeat = 0;
        Ok(Box::new(EncryptedSocket {
            own: self.own.serialize_to_vec(),
            udp: self.udp.clone(),
            exchanges: self.exchanges.clone(),
            datagrams,
            counts: self.counts.clone(),
            received: vec![0; DATAGRAM_BYTES_MAX + 1],
            message: Vec::new(),
            refused_warning: Warning::default(),
            oversized_warning: Warning::default(),
        }))
    }
}

struct EncryptedSocket {
    own: Vec<u8>,
    udp: Arc<dyn Port>,
    exchanges: Arc<Mutex<Exchanges>>,
    datagrams: Datagrams,
    counts: Arc<Counts>,
    received: Vec<u8>,
    message: Vec<u8>,
    refused_warning: Warning,
    oversized_warning: Warning,
}

#[async_trait]
impl Socket for EncryptedSocket {
    /// Sends `message`. Never returns an error, because chitchat would log every one. Gossip repeats lost messages
    /// anyway.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        if matches!(message, ChitchatMessage::Syn { .. }) && self.take_call(to).is_none() {
            return Ok(());
        }
        self.message.clear();
        message.serialize(&mut self.message);
        if message::is_empty_ack(&self.message) {
            return Ok(());
        }
        let Some(datagrams) = self.datagrams.encode(to, &self.message, Instant::now()) else {
            self.counts.oversized.add(1);
            if self.oversized_warning.is_due() {
                let bytes = self.message.len();
                error!(bytes, "too many nodes for gossip: remove nodes, or find those that restart repeatedly");
            }
            return Ok(());
        };
        for datagram in datagrams {
            let sent = self.udp.send_to(&datagram, to).await;
            if !self.count_sent(to, sent) {
                break;
            }
        }
        Ok(())
    }

    /// Waits for a complete message. Cancel safe.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            match self.udp.recv_from(&mut self.received).await {
                Ok((bytes, from)) => {
                    if let Some(message) = self.handle_datagram(bytes, from) {
                        return Ok((from, message));
                    }
                }
                Err(error) => {
                    self.counts.socket_errors.add(1);
                    if !tells_of_an_earlier_send(&error) {
                        // Prevents a busy loop if the error persists.
                        tokio::time::sleep(ERROR_PAUSE).await;
                    }
                }
            }
        }
    }
}

impl EncryptedSocket {
    fn take_call(&self, to: SocketAddr) -> Option<SocketAddr> {
        let calls = &mut self.exchanges.lock().calls;
        calls.remove(calls.iter().position(|call| *call == to)?)
    }

    fn handle_datagram(&mut self, bytes: usize, from: SocketAddr) -> Option<ChitchatMessage> {
        self.counts.datagrams_in.add(1);
        self.counts.bytes_in.add(bytes);
        let datagram = self.received.get(..bytes).filter(|datagram| datagram.len() <= DATAGRAM_BYTES_MAX);
        let received =
            datagram.map_or(Received::Foreign, |datagram| self.datagrams.decode(from, datagram, Instant::now()));
        match received {
            Received::Message(message) => {
                self.counts.undecryptable.lock().forget(from);
                let decoded = decode(&message);
                if decoded.is_none() {
                    self.counts.malformed.add(1);
                } else if let Some((entries, _)) = message::digest(&message) {
                    let mut exchanges = self.exchanges.lock();
                    exchanges.detectors.hear(&entries, tokio::time::Instant::now());
                    let own = entries.iter().find(|entry| entry.id == self.own).map_or(0, |entry| entry.numbers[0]);
                    exchanges.own_heartbeat = exchanges.own_heartbeat.max(own);
                }
                return decoded;
            }
            Received::Part => {}
            Received::Answer(to, datagrams) => self.answer(to, &datagrams),
            Received::Unproven(datagrams) => {
                self.counts.unproven.add(1);
                self.answer(from, &datagrams);
            }
            Received::Repeated => self.counts.unproven.add(1),
            Received::Malformed => self.counts.malformed.add(1),
            Received::Foreign => {
                self.counts.refused.add(1);
                if datagram.is_some_and(is_encrypted) {
                    self.counts.undecryptable.lock().note(from, Instant::now());
                }
                if self.refused_warning.is_due() {
                    let refused = self.counts.refused.read();
                    warn!(%from, refused, "rejected a datagram: its sender has another mesh secret or is not a node");
                }
            }
        }
        None
    }

    /// Sends without waiting, because `recv` calls this and must be cancel safe. If the socket's buffer is full,
    /// datagrams are lost.
    fn answer(&self, to: SocketAddr, datagrams: &[Vec<u8>]) {
        for datagram in datagrams {
            if !self.count_sent(to, self.udp.try_send_to(datagram, to)) {
                break;
            }
        }
    }

    fn count_sent(&self, to: SocketAddr, sent: io::Result<usize>) -> bool {
        match sent {
            Ok(bytes) => {
                self.counts.datagrams_out.add(1);
                self.counts.bytes_out.add(bytes);
                true
            }
            Err(error) => {
                self.counts.socket_errors.add(1);
                debug!(%to, %error, "datagram not sent");
                false
            }
        }
    }
}

/// Limits a warning to once per minute.
#[derive(Default)]
struct Warning {
    last: Option<Instant>,
}

impl Warning {
    fn is_due(&mut self) -> bool {
        let is_due = self.last.is_none_or(|last| last.elapsed() > WARNING_INTERVAL);
        if is_due {
            self.last = Some(Instant::now());
        }
        is_due
    }
}

/// Decodes a message. Fails if bytes remain.
fn decode(mut bytes: &[u8]) -> Option<ChitchatMessage> {
    let message = ChitchatMessage::deserialize(&mut bytes).ok()?;
    bytes.is_empty().then_some(message)
}

// Returns whether `error` was caused by an earlier datagram that could not be delivered. Linux and Windows report this
// at the next call.
fn tells_of_an_earlier_send(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset)
}

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const ERROR_PAUSE: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};
    use tokio::net::UdpSocket;

    use super::*;
    use crate::encryption::Cipher;
    use crate::fragment::split;
    use crate::gossip::Gossip;
    use crate::message::CLUSTER;
    use crate::session::{Freshness, Session};
    use crate::settings::Settings;
    use logmesh_base::id::{Boot, NodeId};

    const DEADLINE: Duration = Duration::from_secs(60);

    /// Returns a SYN-ACK or ACK in chitchat's format: a digest if needed, then a delta of `operations` in one
    /// uncompressed block.
    fn message(kind: u8, digest: &[u8], operations: &[u8]) -> Vec<u8> {
        let length = u16::try_from(operations.len()).unwrap().to_le_bytes();
        [&[0x53, 0xb0, 0, kind][..], digest, &[2], &length, operations, &[0]].concat()
    }

    fn chitchat_id() -> Vec<u8> {
        [&[1, 0, b'x'][..], &[0; 8], &[4, 127, 0, 0, 1, 1, 0]].concat()
    }

    /// Returns a message that makes chitchat panic: it sets a node's fact to version 10 and its highest version to 1.
    fn poison() -> Vec<u8> {
        let digest = [&[1, 0][..], &chitchat_id(), &[1; 24]].concat();
        let fact = [&[1, 1, 0, b'k', 1, 0, b'v'][..], &10_u64.to_le_bytes(), &[0]].concat();
        let lower = [&[2][..], &1_u64.to_le_bytes()].concat();
        message(1, &digest, &[&[0][..], &chitchat_id(), &[0; 16], &fact, &lower].concat())
    }

    async fn encrypted_socket() -> (Box<dyn Socket>, SocketAddr, Arc<Counts>) {
        let udp = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let (address, counts) = (udp.local_addr().unwrap(), Arc::new(Counts::default()));
        let own = ChitchatId::new("node", 1, address);
        let (secrets, exchanges) = (vec![Secret::development()], Arc::default());
        let (former_secrets, admitted) = (Vec::new(), Arc::default());
        let transport =
            EncryptedTransport { udp, exchanges, secrets, former_secrets, admitted, counts: counts.clone(), own };
        (transport.open(address).await.unwrap(), address, counts)
    }

    /// A faulty member that sends arbitrary datagrams.
    struct FaultyMember {
        udp: UdpSocket,
        to: SocketAddr,
        session: Session,
        cipher: Cipher,
    }

    impl FaultyMember {
        /// Exchanges sessions with the node at `to`, which must be receiving.
        async fn meet(to: SocketAddr) -> Self {
            let (udp, cipher) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), Cipher::new(&[Secret::development()]));
            let mut member = Self { udp, to, session: Session::new(), cipher: cipher.unwrap() };
            let (mut datagram, mut plain) = ([0; DATAGRAM_BYTES_MAX], Vec::new());
            let greeted = async {
                loop {
                    // Repeated, because a busy machine may lose datagrams.
                    member.send(b"hello").await;
                    let answer = tokio::time::timeout(Duration::from_secs(1), member.udp.recv(&mut datagram)).await;
                    if let Ok(answer) = answer {
                        return answer.unwrap();
                    }
                }
            };
            let greeting = tokio::time::timeout(DEADLINE, greeted).await.unwrap();
            let (nonce, _) = member.cipher.decrypt(&datagram[..greeting], &mut plain).unwrap();
            let Freshness::New(session) = member.session.judge(&nonce) else { panic!("the greeting is new") };
            member.session.learn(to, session, 0, Instant::now());
            member
        }

        async fn send(&mut self, plain: &[u8]) {
            let counter = self.session.take_counter();
            let datagram = self.cipher.encrypt(0, &self.session.nonce(self.to, counter), plain);
            self.udp.send_to(&datagram, self.to).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_valid_message_arrives_after_malformed_ones() {
        let (mut socket, address, counts) = encrypted_socket().await;
        let whole = |message: &[u8]| [&[7; 8][..], &[0, 1], message].concat();
        let bad = [&b""[..], b"short", &[0; 10], &[255; 100], &whole(b"not chitchat"), &whole(&poison()[1..])];
        let good = whole(&poison());
        let saying = async {
            let mut member = FaultyMember::meet(address).await;
            for plain in bad.iter().chain([&&good[..]]) {
                member.send(plain).await;
            }
        };
        let both = async { tokio::join!(saying, socket.recv()).1 };
        let (_, message) = tokio::time::timeout(DEADLINE, both).await.unwrap().unwrap();
        assert!(matches!(message, ChitchatMessage::SynAck { .. }));
        assert_eq!((counts.malformed.read(), counts.refused.read()), (bad.len() as u64, 0));
    }

    fn settings(number: u8) -> Settings {
        let bind = SocketAddr::from(([127, 0, 0, 1], 0));
        let interval = Duration::from_millis(20);
        let node = NodeId::from_bytes([number; 32]);
        let defaults = Settings::new(node, Boot::from_bytes([number; 16]), Secret::development());
        Settings { bind, advertise: bind, gossip_interval: interval, ..defaults }
    }

    async fn poll_until(holds: impl Fn() -> bool) {
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        let poll = async {
            while !holds() {
                ticks.tick().await;
            }
        };
        tokio::time::timeout(DEADLINE, poll).await.expect("condition not met before the deadline");
    }

    #[tokio::test]
    async fn chitchat_is_restarted_after_a_panic() {
        let one = Gossip::start(settings(1)).await.unwrap();
        one.set_fact("kept", "yes".to_owned()).unwrap();
        FaultyMember::meet(one.local_addr()).await.send(&[&[7; 8][..], &[0, 1], &poison()].concat()).await;
        poll_until(|| one.counters().restarts > 0).await;
        let two = Gossip::start(Settings { seeds: vec![one.local_addr().to_string()], ..settings(2) }).await.unwrap();
        let is_heard = || two.watch().borrow().peers.iter().any(|peer| peer.live && peer.facts.contains_key("kept"));
        poll_until(is_heard).await;
    }

    #[tokio::test]
    async fn a_node_is_rewound_if_a_peer_has_a_heartbeat_that_it_has_not_reached() {
        let one = Gossip::start(settings(1)).await.unwrap();
        let two = Gossip::start(Settings { seeds: vec![one.local_addr().to_string()], ..settings(2) }).await.unwrap();
        poll_until(|| two.watch().borrow().peers.iter().any(|peer| peer.live)).await;
        assert!(!one.is_rewound());
        let config = crate::chitchat_task::chitchat_config(&Settings { advertise: one.local_addr(), ..settings(1) }, 0);
        let syn = message::short_syn(&config.chitchat_id.serialize_to_vec(), 1_000_000);
        FaultyMember::meet(one.local_addr()).await.send(&[&[7; 8][..], &[0, 1], &syn].concat()).await;
        poll_until(|| one.is_rewound()).await;
    }

    /// Returns a SYN whose digest contains `count` nodes.
    fn large_syn(count: u16) -> Vec<u8> {
        let mut message = [&[0x53, 0xb0, 0, 0][..], &count.to_le_bytes()].concat();
        for number in 0..count {
            let mut bytes = [7; 32];
            bytes[..2].copy_from_slice(&number.to_le_bytes());
            ChitchatId::new(NodeId::from_bytes(bytes).to_string(), 1, ([127, 0, 0, 1], 9).into())
                .serialize(&mut message);
            message.extend_from_slice(&[1; 8]);
            message.extend_from_slice(&[0; 16]);
        }
        CLUSTER.serialize(&mut message);
        message
    }

    #[tokio::test]
    async fn gossip_works_with_a_thousand_nodes_in_the_digest() {
        let one = Gossip::start(settings(1)).await.unwrap();
        let two = Gossip::start(Settings { seeds: vec![one.local_addr().to_string()], ..settings(2) }).await.unwrap();
        let hears = |one: &Gossip, fact| one.watch().borrow().peers.iter().any(|peer| peer.facts.contains_key(fact));
        one.set_fact("before", String::new()).unwrap();
        poll_until(|| hears(&two, "before")).await;
        for gossip in [&one, &two] {
            let mut member = FaultyMember::meet(gossip.local_addr()).await;
            let before = gossip.counters().bytes_out;
            let tell = async {
                for id in 7..u64::MAX {
                    for plain in split(id, &large_syn(1_000)).unwrap() {
                        member.send(&plain).await;
                    }
                    tokio::time::sleep(Duration::from_secs(2)).await;
                }
            };
            tokio::select! {
                () = tell => {}
                () = poll_until(|| gossip.counters().bytes_out > before + 300_000) => {}
            }
        }
        one.set_fact("after", String::new()).unwrap();
        two.set_fact("after", String::new()).unwrap();
        poll_until(|| hears(&one, "after") && hears(&two, "after")).await;
        let three = Gossip::start(Settings { seeds: vec![one.local_addr().to_string()], ..settings(3) }).await.unwrap();
        three.set_fact("new", String::new()).unwrap();
        poll_until(|| hears(&three, "after") && hears(&one, "new") && hears(&two, "new")).await;
        for gossip in [&one, &two, &three] {
            assert_eq!((gossip.counters().restarts, gossip.counters().oversized), (0, 0));
        }
    }

    proptest! {
        #[test]
        fn decoding_never_panics(
            noise in proptest::collection::vec(any::<u8>(), 0..300), at in 0_usize..300, kind in 0_u8..4
        ) {
            let _ = decode(&noise);
            let _ = decode(&[&[0x53, 0xb0, 0, kind][..], &noise].concat());
            let _ = decode(&message(2, &[], &noise));
            let mut changed = poison();
            let at = at % changed.len();
            let _ = decode(&changed[..at]);
            changed[at] = kind;
            let _ = decode(&changed);
        }
    }
}
