//! Accepts messages from nodes of release d39dcb6. Their datagrams contain no proof that they are not replays.
//! Remove this module when no supported release sends such datagrams.
//!
//! The digest in a message serves as proof instead. It contains the generation and heartbeat of every node that the
//! sender knows. A message is new if it contains this node's current generation and one of this node's heartbeats of
//! the last minute. Messages without a digest need no proof, because chitchat ignores outdated facts.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chitchat::{ChitchatId, Serializable};

use crate::fragment::{Malformed, Reassembly};
use crate::message::{self, Kind};

/// The data that proves a message to be new: this node's generation, and its heartbeats of the last minute.
pub(crate) struct OldRelease {
    own: Vec<u8>,
    heartbeats: VecDeque<(Instant, u64)>,
    /// Separate from that of other nodes, so that replayed fragments cannot displace theirs.
    reassembly: Reassembly,
}

/// What to do with a message of an old node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    /// The message is new, or would be harmless as a replay.
    Accept,
    /// The message may be a replay.
    Refuse,
    /// The message may be a replay, or its sender does not know this node yet. This node must answer with this SYN. The
    /// sender's response will contain a proof.
    Ask(Vec<u8>),
}

impl OldRelease {
    pub(crate) fn new(own: &ChitchatId) -> Self {
        Self { own: own.serialize_to_vec(), heartbeats: VecDeque::new(), reassembly: Reassembly::default() }
    }

    /// Returns the message that this fragment completes, if any, and what to do with it.
    pub(crate) fn handle_fragment(
        &mut self,
        from: SocketAddr,
        plain: &[u8],
    ) -> Result<Option<(Judgement, Vec<u8>)>, Malformed> {
        Ok(self.reassembly.handle_fragment(from, plain)?.map(|message| (self.judge(&message), message)))
    }

    /// Records this node's heartbeat from its outgoing SYN `message`.
    pub(crate) fn note_own_syn(&mut self, message: &[u8], now: Instant) {
        let is_due = self.heartbeats.back().is_none_or(|(at, _)| now.saturating_duration_since(*at) >= NOTED_EVERY);
        if is_due && let Some(heartbeat) = message::heartbeat(message, &self.own) {
            self.heartbeats.push_back((now, heartbeat));
        }
        // Keeps one heartbeat that is older than a minute, because it was still the current one a minute ago.
        while self.heartbeats.get(1).is_some_and(|(at, _)| now.saturating_duration_since(*at) >= RECENT) {
            self.heartbeats.pop_front();
        }
    }

    fn judge(&self, message: &[u8]) -> Judgement {
        let oldest = self.heartbeats.front().map_or(0, |(_, heartbeat)| *heartbeat);
        let is_proven = || message::heartbeat(message, &self.own).is_some_and(|heartbeat| heartbeat >= oldest);
        match message::kind(message) {
            Some(Kind::Syn | Kind::SynAck) if is_proven() => Judgement::Accept,
            Some(Kind::Syn) => {
                let latest = self.heartbeats.back().map_or(1, |(_, heartbeat)| *heartbeat);
                Judgement::Ask(message::short_syn(&self.own, latest))
            }
            Some(Kind::SynAck) => Judgement::Refuse,
            Some(Kind::Ack) | None => Judgement::Accept,
        }
    }
}

const RECENT: Duration = Duration::from_secs(60);
const NOTED_EVERY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use chitchat::transport::{Socket, Transport};
    use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatMessage, Deserializable, spawn_chitchat};
    use logmesh_base::id::{Boot, NodeId};
    use rand::random;
    use tokio::net::UdpSocket;

    use super::*;
    use crate::chitchat_task::chitchat_config;
    use crate::encryption::Cipher;
    use crate::fragment::split;
    use crate::gossip::Gossip;
    use crate::secret::Secret;
    use crate::settings::Settings;

    #[test]
    fn a_digest_is_accepted_for_a_minute_and_only_by_the_same_generation() {
        let id = |generation| ChitchatId::new("node", generation, ([127, 0, 0, 1], 1).into());
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let mut present = OldRelease::new(&id(2));
        let syn = |generation, heartbeat| message::short_syn(&id(generation).serialize_to_vec(), heartbeat);
        for beat in 0..100 {
            present.note_own_syn(&syn(2, u64::from(beat) * 10 + 1), now + beat * second);
        }
        assert_eq!(present.judge(&syn(2, 991)), Judgement::Accept);
        assert_eq!(present.judge(&syn(2, 500)), Judgement::Accept);
        assert_eq!(present.judge(&syn(2, 300)), Judgement::Ask(syn(2, 991)));
        assert_eq!(present.judge(&syn(1, 991)), Judgement::Ask(syn(2, 991)));
        assert!(present.heartbeats.len() < 70);
    }

    /// The transport of release d39dcb6: random nonces, and no protection against replays.
    struct OldTransport(Arc<UdpSocket>);

    struct OldSocket {
        udp: Arc<UdpSocket>,
        cipher: Cipher,
        reassembly: Reassembly,
    }

    #[async_trait]
    impl Transport for OldTransport {
        async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
            let cipher = Cipher::new(&[Secret::development()]).unwrap();
            Ok(Box::new(OldSocket { udp: self.0.clone(), cipher, reassembly: Reassembly::default() }))
        }
    }

    #[async_trait]
    impl Socket for OldSocket {
        async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
            for plain in split(random(), &message.serialize_to_vec()).unwrap() {
                self.udp.send_to(&self.cipher.encrypt(0, &random(), &plain), to).await?;
            }
            Ok(())
        }

        async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
            let (mut datagram, mut plain) = ([0; 2_000], Vec::new());
            loop {
                let (bytes, from) = self.udp.recv_from(&mut datagram).await?;
                self.cipher.decrypt(&datagram[..bytes], &mut plain).unwrap();
                if let Ok(Some(message)) = self.reassembly.handle_fragment(from, &plain) {
                    return Ok((from, ChitchatMessage::deserialize(&mut &message[..])?));
                }
            }
        }
    }

    fn settings(number: u8) -> Settings {
        let bind = SocketAddr::from(([127, 0, 0, 1], 0));
        let boot = Boot::from_bytes([number; 16]);
        let defaults = Settings::new(NodeId::from_bytes([number; 32]), boot, Secret::development());
        Settings { bind, advertise: bind, gossip_interval: Duration::from_millis(20), ..defaults }
    }

    async fn start_old(number: u8) -> ChitchatHandle {
        let udp = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let address = udp.local_addr().unwrap();
        let settings = Settings { bind: address, advertise: address, ..settings(number) };
        let facts = vec![("\0boot".to_owned(), settings.boot.to_string()), ("fact".to_owned(), "old".to_owned())];
        let config = ChitchatConfig { gossip_interval: settings.gossip_interval, ..chitchat_config(&settings, 0) };
        spawn_chitchat(config, facts, &OldTransport(udp)).await.unwrap()
    }

    #[tokio::test]
    async fn nodes_of_both_releases_discover_each_other_from_either_side() {
        for old_calls in [true, false] {
            let old = start_old(1).await;
            let old_address = old.chitchat_id().gossip_advertise_addr;
            let seeds = if old_calls { Vec::new() } else { vec![old_address.to_string()] };
            let new = Gossip::start(Settings { seeds, ..settings(2) }).await.unwrap();
            new.set_fact("fact", "new".to_owned()).unwrap();
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            let mutual = async {
                loop {
                    ticks.tick().await;
                    if old_calls {
                        old.gossip(new.local_addr()).unwrap();
                    }
                    let hears_old =
                        new.watch().borrow().peers.iter().any(|peer| peer.live && peer.facts["fact"] == "old");
                    let hears_new = |chitchat: &mut chitchat::Chitchat| {
                        let mut live = chitchat.live_nodes().filter_map(|id| chitchat.node_state(id));
                        live.any(|state| state.get("fact") == Some("new"))
                    };
                    if hears_old && old.with_chitchat(hears_new).await {
                        return;
                    }
                }
            };
            tokio::time::timeout(Duration::from_secs(60), mutual).await.expect("the nodes did not discover each other");
        }
    }
}
