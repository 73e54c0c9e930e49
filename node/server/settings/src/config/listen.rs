//! The settings of the listeners for syslog, GELF and Forward.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use ipnet::IpNet;
use jiff::tz::TimeZone;
use logmesh_ingest::syslog::Clocks;
use logmesh_ingest::timestamps::{Doubt, TimestampFormat, zone_named};

use super::check::Problem;
use super::{Own, TlsFiles, check_tenant};

/// The settings in the section `listen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The sockets.
    pub endpoints: Vec<Endpoint>,
    /// The networks that may send. Empty means all.
    pub(crate) allowed_networks: Vec<Network>,
    pub(crate) tls_client_ca: Option<PathBuf>,
    /// Maximum connections of each endpoint.
    pub connections_max: usize,
    /// Maximum size of one message.
    pub message_bytes_max: usize,
    /// The name of a time zone. Empty means that of the host.
    pub(crate) syslog_timezone: String,
    /// A [`TimestampFormat`], or `none`.
    pub(crate) syslog_time_format: String,
}

/// A socket that receives logs, written like `syslog+udp://0.0.0.0:514/tenant`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The protocol and the transport, such as `syslog+udp`.
    pub scheme: &'static str,
    /// The format of the messages.
    pub protocol: Protocol,
    /// How the messages arrive.
    pub transport: Transport,
    /// The local address.
    pub address: SocketAddr,
    /// The tenant of the records.
    pub tenant: String,
}

/// The format of the messages that an endpoint receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Syslog (RFC 3164 and 5424).
    Syslog,
    /// The Graylog Extended Log Format.
    Gelf,
    /// The forward protocol of Fluentd.
    Forward,
}

/// How messages reach an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// In datagrams.
    Udp,
    /// Over plain connections.
    Tcp,
    /// Over encrypted connections.
    Tls,
}

/// A range of IP addresses, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network(IpNet);

impl Listen {
    /// Returns whether this address may send.
    pub fn allows(&self, sender: IpAddr) -> bool {
        self.allowed_networks.is_empty() || self.allowed_networks.iter().any(|network| network.0.contains(&sender))
    }

    /// Returns the files for TLS, which default to those of the HTTP API.
    pub fn tls(&self, http: &TlsFiles) -> TlsFiles {
        TlsFiles { client_ca: self.tls_client_ca.clone().or_else(|| http.client_ca.clone()), ..http.clone() }
    }

    /// Returns the maximum connections of all endpoints together.
    pub fn all_connections_max(&self) -> usize {
        self.connections_max * self.endpoints.iter().filter(|endpoint| endpoint.transport != Transport::Udp).count()
    }

    /// Returns how the times of syslog messages are read.
    pub fn clocks(&self) -> Clocks {
        let zone = zone_named(&self.syslog_timezone).unwrap_or_else(|_| TimeZone::system());
        Clocks { zone, format: self.time_format().expect("the settings were checked") }
    }

    fn time_format(&self) -> Result<Option<TimestampFormat>, String> {
        if self.syslog_time_format == "none" { Ok(None) } else { self.syslog_time_format.parse().map(Some) }
    }

    /// Checks that each endpoint can work, and that the operator has decided who may send to it.
    pub(super) fn check(&self, own: &Own) -> Result<(), Problem> {
        if !self.syslog_timezone.is_empty() && zone_named(&self.syslog_timezone).is_err() {
            let why = format!("this host knows no time zone {:?}; write it like Europe/Berlin", self.syslog_timezone);
            return Err(Problem { key: "listen.syslog_timezone", why });
        }
        self.time_format().map_err(|why| Problem { key: "listen.syslog_time_format", why })?;
        let refuse = |why| Err(Problem { key: "listen.endpoints", why });
        if self.endpoints.len() > ENDPOINTS_MAX {
            return refuse(format!("at most {ENDPOINTS_MAX} are allowed"));
        }
        for endpoint in &self.endpoints {
            let has_tls = endpoint.transport == Transport::Tls;
            if has_tls && !own.tls.is_on() {
                return refuse(format!("{endpoint} needs a certificate; add --tls-cert and --tls-key"));
            }
            let is_restricted = endpoint.address.ip().to_canonical().is_loopback()
                || !self.allowed_networks.is_empty()
                || (has_tls && self.tls(&own.tls).client_ca.is_some());
            if !is_restricted && !own.insecure {
                return refuse(format!(
                    "{endpoint} cannot check tokens, so every host could write to it; name the senders with \
                     --listen-allow 10.0.0.0/8, or use TLS with --listen-client-ca, or accept the risk with --insecure"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the setting or header that removes a doubt about the times of a protocol, if it has one.
pub fn setting_against(protocol: &str, doubt: Doubt) -> Option<&'static str> {
    let (zone, format) = match protocol.split('+').next()? {
        "syslog" => ("listen.syslog_timezone", "listen.syslog_time_format"),
        "lines" => ("the header Logmesh-Time-Zone", "the header Logmesh-Time-Format"),
        _ => return None,
    };
    Some(if doubt.is_about_zone() { zone } else { format })
}

impl Default for Listen {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            allowed_networks: Vec::new(),
            tls_client_ca: None,
            // A guess: one connection for each sending host.
            connections_max: 1024,
            // Twice the default size of Fluentd's chunks in memory.
            message_bytes_max: 16 << 20,
            syslog_timezone: String::new(),
            syslog_time_format: "auto".to_owned(),
        }
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(typed: &str) -> Result<Self, String> {
        let (scheme, rest) = typed.split_once("://").unwrap_or_default();
        let Some((scheme, protocol, transport)) = SCHEMES.into_iter().find(|known| known.0 == scheme) else {
            let schemes = SCHEMES.map(|known| known.0).join(", ");
            return Err(format!("write {typed:?} like syslog+udp://127.0.0.1:5514, with one of {schemes}"));
        };
        let (address, tenant) = rest.split_once('/').unwrap_or((rest, "default"));
        check_tenant(tenant).map_err(|why| format!("{typed:?}: {why}"))?;
        let address = super::kind::address::read(address)?;
        Ok(Self { scheme, protocol, transport, address, tenant: tenant.to_owned() })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme, self.address, self.tenant)
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(typed: &str) -> Result<Self, String> {
        let network = typed.parse().or_else(|_| typed.parse::<IpAddr>().map(IpNet::from));
        network.map(Self).map_err(|_| format!("{typed:?} is neither an IP address nor a network such as 10.0.0.0/8"))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

const SCHEMES: [(&str, Protocol, Transport); 8] = [
    ("syslog+udp", Protocol::Syslog, Transport::Udp),
    ("syslog+tcp", Protocol::Syslog, Transport::Tcp),
    ("syslog+tls", Protocol::Syslog, Transport::Tls),
    ("gelf+udp", Protocol::Gelf, Transport::Udp),
    ("gelf+tcp", Protocol::Gelf, Transport::Tcp),
    ("gelf+tls", Protocol::Gelf, Transport::Tls),
    ("forward+tcp", Protocol::Forward, Transport::Tcp),
    ("forward+tls", Protocol::Forward, Transport::Tls),
];
/// Maximum endpoints, because each needs a file descriptor and its own buffers.
const ENDPOINTS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_beyond_loopback_needs_a_decision() {
        for (endpoint, decisions, is_allowed) in [
            ("syslog+udp://127.0.0.1:1", "", true),
            ("syslog+udp://0.0.0.0:1", "", false),
            ("syslog+udp://0.0.0.0:1", "networks", true),
            ("gelf+tcp://[::]:1/team", "insecure", true),
            ("gelf+tcp://[::]:1", "cert client_ca", false),
            ("forward+tls://10.0.0.1:1", "cert", false),
            ("forward+tls://10.0.0.1:1", "cert client_ca", true),
            ("forward+tls://127.0.0.1:1", "", false),
        ] {
            let file = |name| decisions.contains(name).then(PathBuf::new);
            let listen = Listen {
                endpoints: vec![endpoint.parse().unwrap()],
                allowed_networks: decisions.matches("networks").map(|_| "10.0.0.7".parse().unwrap()).collect(),
                tls_client_ca: file("client_ca"),
                ..Listen::default()
            };
            let tls = TlsFiles { cert: file("cert"), ..TlsFiles::default() };
            let own = Own { insecure: decisions == "insecure", tls, ..Own::default() };
            assert_eq!(listen.check(&own).is_ok(), is_allowed, "{endpoint} {decisions}");
        }
    }

    #[test]
    fn the_format_of_times_is_checked() {
        for (format, is_valid) in [("auto", true), ("none", true), ("dmy", true), ("%d.%m. %T", true), ("soon", false)]
        {
            let listen = Listen { syslog_time_format: format.to_owned(), ..Listen::default() };
            assert_eq!(listen.check(&Own::default()).is_ok(), is_valid, "{format}");
        }
    }

    #[test]
    fn an_endpoint_cannot_write_to_a_reserved_tenant() {
        assert!("syslog+udp://127.0.0.1:1/logmesh:audit".parse::<Endpoint>().is_err());
    }
}
