//! `logmesh invite`: prints a join token, and gives the mesh secret to the first host that has it. Saves the secret on this
//! host before it sends it, and restores the files if the other host declines.

use std::io::{self, Write};
use std::net::IpAddr;
use std::time::Duration;

use clap::Args;
use logmesh_api::hosts::KeyTerms;
use logmesh_api::members::NamedMember;
use logmesh_api::rules::{self, ListedRule};
use logmesh_api::status::{MemberState, Status};
use logmesh_gossip::Secret;
use logmesh_settings::config::{Own, parse_duration, show_duration};
use serde_json::{Value, json};

use super::consent::say;
use super::invitation::{self, Address, Channel, Host, HostFlags, JoinToken, Offer, Reply, listen, live_peers};
use super::output::{printable, stdout};
use super::{Exit, Failure, enrolment};

/// Lets one host join the mesh of this host.
#[derive(Debug, Args)]
pub(super) struct Invite {
    /// How long the token is valid, at most 1h
    #[arg(long, default_value = "10m", value_parser = parse_lifetime, value_name = "DURATION")]
    expires: Duration,
    /// The address or name by which the new host reaches this one [default: that of the mesh, or of the default route]
    #[arg(long, value_name = "HOST")]
    address: Option<Address>,
    /// The TCP port on which to wait for the new host
    #[arg(long, default_value_t = invitation::PORT)]
    port: u16,
    /// Invite a forwarder: a host that only sends its own logs, and gets no mesh secret
    #[arg(long, conflicts_with = "port")]
    forwarder: bool,
    #[command(flatten)]
    host: HostFlags,
}

impl Invite {
    /// Runs until a host has joined or the token has expired.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        if self.forwarder {
            return self.invite_forwarder();
        }
        let mut host = Host::open(&self.host)?;
        if host.config.is_forwarder() {
            return Err(Failure::NotDone("this host is a forwarder; run `logmesh invite` on a member".to_owned()));
        }
        running_node(&host)?;
        let (name, address) = invitation::block_on(async {
            let mut channel = self.wait(&host.config.own).await?;
            // Another invitation may have created the secret while this one waited.
            let backup = host.reload()?;
            let offer = offer(&mut host, channel.local_ip()?)?;
            let backup = host.is_changed().then_some(backup);
            host.save()?;
            channel.send(&offer).await.map_err(|source| lost(&host, source))?;
            match channel.receive(REPLY_TIMEOUT).await.map_err(|source| lost(&host, source))? {
                Reply::Accepted { name, address } => Ok((name, address)),
                Reply::Declined { why } => {
                    backup.map_or(Ok(()), |backup| host.restore(&backup))?;
                    Err(Failure::NotDone(format!("the new host did not join. It says: {}", printable(&why))))
                }
            }
        })?;
        say(&format!("{} ({address}) has received the mesh secret.\n", printable(&name)));
        host.meet(&name, address)
    }

    /// Prints the command for a new forwarder. The members check its key, so nothing waits here.
    fn invite_forwarder(&self) -> Result<Exit, Failure> {
        let client = self.host.target.client(enrolment::ANSWER_TIMEOUT)?;
        let terms = KeyTerms { hosts_max: 1, expires: enrolment::expiry_in(self.expires)?, ..KeyTerms::default() };
        let created = enrolment::create(&client, &terms)?;
        let url = enrolment::member_url(&client, &created);
        let url = self.address.as_ref().map_or(url.clone(), |address| address.put_into(&url));
        writeln!(
            stdout(),
            "Run this on the new host within {}. The key works once.\n\n  sudo logmesh join {url} {}\n\n\
             The new host must reach the HTTP API of the members. It needs no open port.",
            show_duration(self.expires),
            printable(created.key.as_deref().unwrap_or_default()),
        )?;
        enrolment::warn_if_local(&url);
        Ok(Exit::Done)
    }

    /// Prints the command for the new host, and waits for its connection.
    async fn wait(&self, own: &Own) -> Result<Channel, Failure> {
        let ((listener, address), token) =
            (listen(own, self.address.as_ref(), self.port).await?, JoinToken::generate());
        let port = listener.local_addr()?.port();
        writeln!(
            stdout(),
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
        rules: offered_rules(host),
        members: offered_members(&running),
        settings: running.mesh_settings.into_iter().map(|(key, setting)| (key, setting.value)).collect(),
        requires_tokens: host.requires_tokens()?,
        node: running.node,
    })
}

/// Returns the rules of the mesh, or `None` if this token cannot list them.
fn offered_rules(host: &Host) -> Option<Vec<ListedRule>> {
    let (mut rules, mut bytes): (Vec<ListedRule>, _) = (host.ask(rules::PATH).ok()?, 0);
    for listed in &mut rules {
        let size = listed.rule.to_string().len();
        match bytes + size <= LIST_BYTES_MAX {
            true => bytes += size,
            false => listed.rule = Value::Null,
        }
    }
    Some(rules)
}

fn offered_members(running: &Status) -> Option<Vec<NamedMember>> {
    let expected = running.members.iter().filter(|member| member.state != MemberState::Departed || member.given_up);
    let members = expected.map(|member| NamedMember {
        node: member.node.clone(),
        name: member.name.clone(),
        is_running: member.state == MemberState::Live,
    });
    Some(members.collect::<Vec<_>>()).filter(|members| json!(members).to_string().len() <= LIST_BYTES_MAX)
}

/// Returns the error for a broken connection. The saved secret stays, because the new host may have it.
fn lost(host: &Host, source: io::Error) -> Failure {
    let restart = if host.is_changed() { "Restart this node, so that it uses the saved settings. " } else { "" };
    Failure::File { what: format!("lost the new host. {restart}If that host has not joined, invite it again"), source }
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
/// Maximum wait for the new host, which examines its logs and may ask its operator.
const REPLY_TIMEOUT: Duration = Duration::from_mins(15);
/// Maximum size of the rules, and of the members, in an offer. A message has at most 64 KiB.
const LIST_BYTES_MAX: usize = 24 << 10;
/// Maximum seeds besides the inviting node.
const OTHER_SEEDS_MAX: usize = 2;
