//! `logmesh invite`: prints a join token, and gives the mesh secret to the first host that has it. Changes nothing on this
//! host until the other one has accepted.

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use clap::Args;
use logmesh::api::status::Status;
use logmesh::config::{Own, parse_duration, show_duration};
use logmesh_gossip::Secret;
use tokio::net::TcpListener;

use super::invitation::{self, Channel, Host, HostFlags, JoinToken, Offer, Reply, live_peers};
use super::output::printable;
use super::{Exit, Failure};

/// Lets one host join the mesh of this host.
#[derive(Debug, Args)]
pub(super) struct Invite {
    /// How long the token is valid, at most 1h
    #[arg(long, default_value = "10m", value_parser = parse_lifetime, value_name = "DURATION")]
    expires: Duration,
    /// The TCP port on which to wait for the new host
    #[arg(long, default_value_t = invitation::PORT)]
    port: u16,
    #[command(flatten)]
    host: HostFlags,
}

impl Invite {
    /// Runs until a host has joined or the token has expired.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let mut host = Host::open(&self.host)?;
        running_node(&host)?;
        let reply = invitation::block_on(async {
            let mut channel = self.wait(&host.config.own).await?;
            let offer = offer(&mut host, channel.local_ip()?)?;
            let broken = |source| Failure::File { what: "lost the new host; invite it again".to_owned(), source };
            channel.send(&offer).await.map_err(broken)?;
            channel.receive().await.map_err(broken)
        })?;
        match reply {
            Reply::Accepted { name, address } => {
                writeln!(io::stdout(), "{} ({address}) has received the mesh secret.", printable(&name))?;
                host.save()?;
                host.meet(&name, address)
            }
            Reply::Declined { why } => {
                Err(Failure::NotDone(format!("the new host did not join. It says: {}", printable(&why))))
            }
        }
    }

    /// Prints the command for the new host, and waits for its connection.
    async fn wait(&self, own: &Own) -> Result<Channel, Failure> {
        let (bind, shown) = addresses(own);
        let listener = TcpListener::bind((bind, self.port)).await.map_err(|source| Failure::File {
            what: format!("cannot listen on port {}; name another with --port", self.port),
            source,
        })?;
        let (token, port) = (JoinToken::generate(), listener.local_addr()?.port());
        let address = shown.map_or_else(|| format!("{}:{port}", own.name), |ip| SocketAddr::new(ip, port).to_string());
        writeln!(
            io::stdout(),
            "Run this on the new host within {}. The token works once.\n\n  sudo logmesh join {address} {}\n\n\
             Firewalls must allow port {port} (TCP) for this, and port {} (TCP and UDP) between all nodes.\n\
             Waiting; Ctrl-C cancels the token.",
            show_duration(self.expires),
            token.reveal(),
            own.mesh.port(),
        )?;
        let expired = |_| Failure::NotDone("the token has expired; run `logmesh invite` again".to_owned());
        Ok(tokio::time::timeout(self.expires, Channel::accept(listener, &token)).await.map_err(expired)??)
    }
}

/// Returns the state of the node. Fails if it does not use the configuration file, because the file's secret would then
/// not be that of its mesh.
fn running_node(host: &Host) -> Result<Status, Failure> {
    let running = host.running()?;
    let has_address = running.members.first().is_some_and(|own| own.address == host.config.own.mesh.to_string());
    let lacks_secret = host.config.secrets.is_empty() && !host.config.own.mesh.ip().is_loopback();
    if !host.path.exists() || !has_address || lacks_secret {
        let path = host.path.display();
        return Err(Failure::Usage(format!(
            "the running node does not use the settings in {path}. Restart it with `logmesh run --config {path}` and \
             without --mesh and --secret-file, or name its file with --config"
        )));
    }
    Ok(running)
}

/// Returns the offer for a host that has connected to `ip`. The first host of a mesh gets its secret and address here.
fn offer(host: &mut Host, ip: IpAddr) -> Result<Offer, Failure> {
    // Another invitation may have created the secret while this one waited.
    host.reload()?;
    let running = running_node(host)?;
    let mut secrets = host.config.secrets.clone();
    if secrets.is_empty() {
        secrets.push(Secret::generate());
        host.set_secrets(&secrets);
    }
    Ok(Offer {
        name: host.config.own.name.clone(),
        address: host.listen_on(ip),
        other_seeds: live_peers(&running).take(OTHER_SEEDS_MAX).collect(),
        secrets: secrets.iter().map(Secret::reveal).collect(),
        settings: running.mesh_settings.into_iter().map(|(key, setting)| (key, setting.value)).collect(),
        requires_tokens: host.requires_tokens()?,
        node: running.node,
    })
}

/// Returns the address to listen on, and the address to print if one is known. A host that has no mesh address yet
/// listens on all its networks, so that the user can choose one.
fn addresses(own: &Own) -> (IpAddr, Option<IpAddr>) {
    if !own.mesh.ip().is_loopback() {
        return (own.mesh.ip(), Some(own.advertise.unwrap_or(own.mesh).ip()));
    }
    let shown = own.advertise.map(|address| address.ip()).or_else(default_route_source);
    match shown {
        Some(IpAddr::V6(_)) => (Ipv6Addr::UNSPECIFIED.into(), shown),
        Some(IpAddr::V4(_)) | None => (Ipv4Addr::UNSPECIFIED.into(), shown),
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

fn parse_lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = parse_duration(text)?;
    if lifetime > LIFETIME_MAX {
        return Err(format!("a join token is valid for at most {}", show_duration(LIFETIME_MAX)));
    }
    Ok(lifetime)
}

/// Maximum lifetime of a token, which gives access to all logs.
const LIFETIME_MAX: Duration = Duration::from_secs(3600);
/// Maximum seeds besides the inviting node.
const OTHER_SEEDS_MAX: usize = 2;
