//! Strangers that open connections and never finish the handshake.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use logmesh_net::{Frame, Identity, Net, Settings};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(60);
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Opens `count` connections from `address` and sends nothing on them.
async fn occupy(address: Ipv4Addr, count: usize, to: SocketAddr) -> Vec<TcpStream> {
    let mut held = Vec::new();
    for _ in 0..count {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((address, 0))).unwrap();
        held.push(socket.connect(to).await.unwrap());
    }
    held
}

/// Returns whether a member can send a frame to a node while `strangers` keep handshakes with this node open. The node
/// expects the member at the address `known_at`.
async fn reaches(known_at: IpAddr, strangers: &[(Ipv4Addr, usize)]) -> bool {
    // Handshakes of strangers must not time out. Otherwise, the member could connect even if the limits did not work.
    let patient = Settings {
        handshakes_max: 8,
        handshakes_per_address_max: 4,
        connect_timeout: 10 * DEADLINE,
        ..Settings::new(SocketAddr::new(LOOPBACK, 0))
    };
    let (attacked, identity) = (Identity::generate(), Identity::generate());
    let (target, node) = (attacked.node(), identity.node());
    let (net, mut incoming) = Net::start(attacked, patient).await.unwrap();
    let (member, _incoming) = Net::start(identity, Settings::new(SocketAddr::new(LOOPBACK, 0))).await.unwrap();
    net.set_members([(node, SocketAddr::new(known_at, member.local_addr().port()))].into());
    let mut held = Vec::new();
    for (address, count) in strangers {
        held.extend(occupy(*address, *count, net.local_addr()).await);
    }
    let frame = Frame { head: b"hello"[..].into(), bodies: Vec::new() };
    member.set_members([(target, net.local_addr())].into());
    // A failed attempt to connect discards the queued frames, so the frame is sent repeatedly until it arrives.
    let sent = async {
        loop {
            let _ = member.try_send(target, frame.clone());
            if let Ok(heard) = timeout(Duration::from_millis(10), incoming.frames.recv()).await {
                return heard;
            }
        }
    };
    let heard = timeout(DEADLINE / 4, sent).await;
    drop(held);
    heard.is_ok_and(|heard| heard == Some((node, frame)))
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_connect_while_strangers_occupy_all_handshakes() {
    let strangers: Vec<_> = (2..10).map(|host| (Ipv4Addr::new(127, 0, 0, host), 4)).collect();
    assert!(reaches(LOOPBACK, &strangers).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_stranger_cannot_occupy_all_handshakes() {
    // The member does not connect from the address at which the node knows it.
    let known_at = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 9));
    assert!(reaches(known_at, &[(Ipv4Addr::new(127, 0, 0, 2), 20)]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_shares_its_address_with_strangers_is_called_back() {
    assert!(reaches(LOOPBACK, &[(Ipv4Addr::LOCALHOST, 20)]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_handshake_times_out() {
    let settings =
        Settings { connect_timeout: Duration::from_millis(200), ..Settings::new(SocketAddr::new(LOOPBACK, 0)) };
    let (net, _incoming) = Net::start(Identity::generate(), settings).await.unwrap();
    let held = occupy(Ipv4Addr::LOCALHOST, 1, net.local_addr()).await.remove(0).into_std().unwrap();
    let ended = tokio::task::spawn_blocking(move || {
        held.set_nonblocking(false).unwrap();
        held.set_read_timeout(Some(DEADLINE)).unwrap();
        (&held).read_to_end(&mut Vec::new())
    });
    ended.await.unwrap().expect("the node closes the connection");
}
