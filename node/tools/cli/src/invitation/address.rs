//! The address at which `logmesh invite` waits, and the one that it prints.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::str::FromStr;

use logmesh_settings::config::Own;
use tokio::net::TcpListener;
use ureq::http::Uri;

use crate::Failure;
use crate::output::warn;

/// The value of `--address`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// An IP address or a host name.
    host: String,
    port: Option<u16>,
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = "write an IP address or a name of this host, such as 10.0.0.1, or the same with a port";
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        let (host, port) = match (bare.parse::<IpAddr>(), text.parse::<SocketAddr>(), text.split_once(':')) {
            (Ok(ip), ..) => (ip.to_string(), None),
            (_, Ok(address), _) => (address.ip().to_string(), Some(address.port())),
            (.., Some((host, port))) => (host.to_owned(), Some(port.parse().map_err(|_| invalid)?)),
            (.., None) => (text.to_owned(), None),
        };
        let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
            && host.bytes().any(|byte| byte.is_ascii_alphabetic());
        let is_valid = host.parse::<IpAddr>().map_or(is_name, |ip| !ip.is_unspecified());
        if is_valid { Ok(Self { host, port }) } else { Err(invalid) }
    }
}

impl Address {
    /// Returns `url` with this host, and with this port if there is one.
    pub(crate) fn put_into(&self, url: &str) -> String {
        let uri = url.parse::<Uri>().unwrap_or_default();
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        let port = self.port.or(uri.port_u16()).map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{host}{port}", uri.scheme_str().unwrap_or("https"))
    }
}

/// Listens for the new host. Returns the address that it should use. A port in `chosen` replaces `port`.
pub(crate) async fn listen(own: &Own, chosen: Option<&Address>, port: u16) -> Result<(TcpListener, String), Failure> {
    let port = chosen.and_then(|chosen| chosen.port).unwrap_or(port);
    let host = chosen.map_or_else(|| usual_host(own), |chosen| chosen.host.clone());
    let ip = host.parse::<IpAddr>().ok();
    let usual = usual_listener(own, ip);
    let mut listener = TcpListener::bind((ip.filter(|_| chosen.is_some()).unwrap_or(usual), port)).await;
    if chosen.is_some() && listener.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable) {
        warn(&format!("{host} is not an address of this host. Behind NAT, forward the port, and set node.advertise"));
        listener = TcpListener::bind((usual, port)).await;
    }
    let busy =
        |source| Failure::File { what: format!("cannot listen on port {port}; name another with --port"), source };
    let listener = listener.map_err(busy)?;
    let port = listener.local_addr()?.port();
    Ok((listener, ip.map_or_else(|| format!("{host}:{port}"), |ip| SocketAddr::new(ip, port).to_string())))
}

/// Returns the address or the name by which other hosts probably reach this one.
fn usual_host(own: &Own) -> String {
    let known = own.advertise.or(Some(own.mesh).filter(|mesh| !mesh.ip().is_loopback()));
    known
        .map(|address| address.ip())
        .or_else(default_route_source)
        .map_or_else(|| own.name.clone(), |ip| ip.to_string())
}

/// Returns the address to listen on. A host that has no mesh address yet listens on all its networks, so that the user
/// can choose one.
fn usual_listener(own: &Own, shown: Option<IpAddr>) -> IpAddr {
    match shown {
        _ if !own.mesh.ip().is_loopback() => own.mesh.ip(),
        Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Returns the address that this host uses on its default route. Connecting a UDP socket sends no packet, and the targets
/// are reserved for documentation (RFC 5737 and RFC 3849).
fn default_route_source() -> Option<IpAddr> {
    [("0.0.0.0:0", "203.0.113.1:9"), ("[::]:0", "[2001:db8::1]:9")].into_iter().find_map(|(any, target)| {
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(target).ok()?;
        Some(socket.local_addr().ok()?.ip())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_names_are_read_with_and_without_a_port() {
        for (text, host, port) in [
            ("10.0.0.1", "10.0.0.1", None),
            ("10.0.0.1:80", "10.0.0.1", Some(80)),
            ("fd00::1", "fd00::1", None),
            ("[fd00::1]", "fd00::1", None),
            ("[fd00::1]:80", "fd00::1", Some(80)),
            ("web-1.example.org", "web-1.example.org", None),
            ("web:80", "web", Some(80)),
        ] {
            assert_eq!(text.parse(), Ok(Address { host: host.to_owned(), port }));
        }
        for bad in ["", "0.0.0.0", "[::]:80", "10.0.0.256", "web:", "web:99999", "http://web", "a b", "10.0.0.0/8"] {
            assert!(bad.parse::<Address>().is_err(), "{bad}");
        }
    }
}
