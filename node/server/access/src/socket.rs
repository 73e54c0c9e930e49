//! Asks the kernel which Unix user owns the other end of a TCP connection on this host (`sock_diag(7)`). It must never
//! guess: without proof, the user is unknown.

use std::net::SocketAddr;
use std::{fs, io};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_ESTABLISHED};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use netlink_sys::Socket;
use tokio::net::TcpStream;

/// The id of a Unix user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserId(pub u32);

/// A connection to the kernel. Each question is one look-up in its hash table of sockets.
pub struct SocketOwners {
    kernel: Socket,
    /// Whether this process is in a user namespace that shows some users as [`OVERFLOW`].
    hides_users: bool,
}

impl SocketOwners {
    /// Fails if the process may not use netlink.
    pub fn open() -> io::Result<Self> {
        let kernel = Socket::new(NETLINK_SOCK_DIAG)?;
        // A connected socket receives from no other sender. The kernel answers before `send` returns.
        kernel.connect(&netlink_sys::SocketAddr::new(0, 0))?;
        kernel.set_nonblocking(true)?;
        let hides_users = fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.contains(ALL_USERS));
        Ok(Self { kernel, hides_users })
    }

    /// Returns the user whose process holds the other end of an accepted connection.
    pub fn client_of(&mut self, accepted: &TcpStream) -> Option<UserId> {
        let client = self.find(accepted.peer_addr().ok()?, accepted.local_addr().ok()?)?;
        // A socket that its process has closed has no inode, and can report root. Without a connection between the two
        // addresses, the kernel describes a listener.
        let is_held = client.state == TCP_ESTABLISHED && client.inode != 0;
        // After a reset, another user can have connected from the same port. Our end then has no peer any more.
        let is_same = accepted.peer_addr().is_ok();
        Some(UserId(client.uid)).filter(|user| is_held && is_same && !(self.hides_users && *user == OVERFLOW))
    }

    fn find(&mut self, from: SocketAddr, to: SocketAddr) -> Option<InetResponseHeader> {
        let socket_id = SocketId {
            source_address: from.ip().to_canonical(),
            source_port: from.port(),
            destination_address: to.ip().to_canonical(),
            destination_port: to.port(),
            interface_id: LOOPBACK_INTERFACE,
            cookie: ANY_COOKIE,
        };
        let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
            family: if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: StateFlags::all(),
            socket_id,
        }));
        request.header.flags = NLM_F_REQUEST;
        request.finalize();
        let mut buffer = [0; MESSAGE_BYTES_MAX];
        request.serialize(&mut buffer);
        self.kernel.send(&buffer[..request.buffer_len()], 0).ok()?;
        let length = self.kernel.recv(&mut buffer, 0).ok()?;
        match NetlinkMessage::<SockDiagMessage>::deserialize(buffer.get(..length)?).ok()?.payload {
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => {
                Some(found.header).filter(|found| found.socket_id.source_port == from.port())
            }
            _ => None,
        }
    }
}

const NETLINK_SOCK_DIAG: i32 = 4;
/// The user that stands for all those that a user namespace does not map.
const OVERFLOW: UserId = UserId(65_534);
/// The length of the range in `uid_map` outside user namespaces.
const ALL_USERS: &str = "4294967295";
/// Finds sockets that are bound to no interface, and those that are bound to this one.
const LOOPBACK_INTERFACE: u32 = 1;
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// An answer without extensions has about 130 bytes.
const MESSAGE_BYTES_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_a_socket_that_a_process_holds_has_a_user() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        runtime.block_on(async {
            let (mut owners, own) = (SocketOwners::open().unwrap(), UserId(uzers::get_effective_uid()));
            // Some hosts have no IPv6.
            for address in ["127.0.0.1:0", "[::1]:0", "[::ffff:127.0.0.1]:0"] {
                let Ok(listener) = TcpListener::bind(address).await else { continue };
                for end in ["close", "reset"] {
                    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
                    let (accepted, _) = listener.accept().await.unwrap();
                    assert_eq!(owners.client_of(&accepted), Some(own), "{address}");
                    if end == "reset" {
                        client.set_zero_linger().unwrap();
                    }
                    drop(client);
                    assert_eq!(owners.client_of(&accepted), None, "{address} after a {end}");
                }
            }
        });
    }
}
