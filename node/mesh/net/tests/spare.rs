//! Requests share streams if the member allows it. The member is plain libp2p, so that the tests see its streams.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::net::SocketAddr;
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, PeerId, Stream, StreamProtocol, SwarmBuilder, noise, tcp, yamux};
use libp2p_stream::Control;
use logmesh_base::id::NodeId;
use logmesh_net::{Identity, Incoming, Net, Settings, node_of};
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
async fn consecutive_requests_share_a_stream() {
    assert_eq!(streams_of_requests(usize::MAX).await, [0, 0, 0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_version_gets_a_stream_for_each_request() {
    assert_eq!(streams_of_requests(1).await, [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_answers_further_requests_of_a_stream() {
    let mut pair = Pair::connect().await;
    let mut stream = pair.control.open_stream(pair.node, REQUESTS).await.unwrap();
    for number in 0..3 {
        stream.write_all(&[1, 0, 0, 0, number]).await.unwrap();
        let request = timeout(DEADLINE, pair.incoming.requests.recv()).await.unwrap().unwrap();
        request.reply.send(request.body).await.unwrap();
        request.reply.finish().await.unwrap();
        let mut heard = [0; 10];
        stream.read_exact(&mut heard).await.unwrap();
        assert_eq!(heard, response(number));
    }
}

/// Sends requests to a member that answers at most `requests_max` on a stream. Returns the number of the stream of each.
async fn streams_of_requests(requests_max: usize) -> Vec<u8> {
    let mut pair = Pair::connect().await;
    let streams = pair.control.accept(REQUESTS).unwrap().enumerate();
    tokio::spawn(streams.for_each_concurrent(None, move |(at, (_, stream))| answer(stream, at as u8, requests_max)));
    let mut numbers = Vec::new();
    // The long request exceeds the window of a stream, so its writer must notice that the stream closes.
    for bytes in [1, 0, 1 << 20, 1] {
        let mut response = pair.net.request(pair.member, vec![7; bytes].into()).await.unwrap();
        while let Some(piece) = timeout(DEADLINE, response.next()).await.unwrap().unwrap() {
            numbers.extend(piece);
        }
    }
    numbers
}

/// Answers requests with `number`. Then closes the stream at the next byte, as released versions do.
async fn answer(mut stream: Stream, number: u8, requests_max: usize) {
    for _ in 0..requests_max {
        let mut length = [0; 4];
        let Ok(()) = stream.read_exact(&mut length).await else { return };
        stream.read_exact(&mut vec![0; u32::from_le_bytes(length) as usize]).await.unwrap();
        stream.write_all(&response(number)).await.unwrap();
    }
    let _ = stream.read(&mut [0]).await;
}

/// Returns the byte that accepts a request, a piece with `number`, and the end.
fn response(number: u8) -> [u8; 10] {
    [1, 1, 0, 0, 0, number, 0xff, 0xff, 0xff, 0xff]
}

/// A node, and a member that has connected to it.
struct Pair {
    node: PeerId,
    net: Net,
    incoming: Incoming,
    member: NodeId,
    control: Control,
}

impl Pair {
    async fn connect() -> Self {
        let unbound = SocketAddr::from(([127, 0, 0, 1], 0));
        let (net, incoming) = Net::start(Identity::generate(), Settings::new(unbound)).await.unwrap();
        let swarm = SwarmBuilder::with_new_identity().with_tokio();
        let swarm = swarm.with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default).unwrap();
        let mut swarm = swarm.with_behaviour(|_| libp2p_stream::Behaviour::new()).unwrap().build();
        let (member, control) = (node_of(swarm.local_peer_id()).unwrap(), swarm.behaviour().new_control());
        net.set_members([(member, unbound)].into());
        let address: Multiaddr = format!("/ip4/127.0.0.1/tcp/{}", net.local_addr().port()).parse().unwrap();
        swarm.dial(address).unwrap();
        let connect = async {
            let node = loop {
                if let SwarmEvent::ConnectionEstablished { peer_id, .. } = swarm.select_next_some().await {
                    break peer_id;
                }
            };
            tokio::spawn(swarm.count());
            let mut ticks = tokio::time::interval(Duration::from_millis(2));
            while !net.counters().peers[&member].connected {
                ticks.tick().await;
            }
            node
        };
        Self { node: timeout(DEADLINE, connect).await.unwrap(), net, incoming, member, control }
    }
}

const REQUESTS: StreamProtocol = StreamProtocol::new("/logmesh/requests/1");
const DEADLINE: Duration = Duration::from_secs(60);
