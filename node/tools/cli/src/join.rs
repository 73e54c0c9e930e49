//! `logmesh join`: fetches the mesh secret and the mesh-wide settings from `logmesh invite`, and configures this host.
//! With an enrolment key, it makes the host a forwarder instead.

mod forwarder;
mod hold;
mod stored;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use logmesh_access::lost::find_lost;
use logmesh_api::changes::{HISTORY_PATH, History};
use logmesh_api::forwarding::KEY_PREFIX;
use logmesh_api::status::Status;
use logmesh_gossip::Secret;
use logmesh_ingest::text::{read_file, read_line};
use logmesh_settings::config::{AuthMode, parse_duration, show_duration};

use self::hold::Hold;
use super::consent::{Consent, say};
use super::invitation::{self, Channel, Host, HostFlags, JoinToken, MESSAGE_TIMEOUT, Offer, Reply};
use super::output::{printable, warn};
use super::{Exit, Failure};

/// Adds this host to a mesh.
#[derive(Debug, Args)]
pub(super) struct Join {
    /// The address that `logmesh invite` printed, or another address of that host. For a forwarder, the URL of a member
    address: String,
    /// The token that `logmesh invite` printed, an enrolment key, or - to read either from the standard input
    #[arg(value_name = "TOKEN", required_unless_present = "key_file")]
    join_token: Option<String>,
    /// Read the enrolment key or the token from this file, which keeps it out of the process list
    #[arg(long, value_name = "FILE", conflicts_with = "join_token")]
    key_file: Option<PathBuf>,
    /// For a forwarder: a PEM file with the authorities of the members' certificates. Self-signed certificates need none
    #[arg(long, value_name = "FILE")]
    members_ca: Option<PathBuf>,
    /// Join even if this node brings other members, changed settings, tokens, rules or delete requests into the mesh.
    /// When the role changes, do not ask the node whether others have its records
    #[arg(long)]
    force: bool,
    /// Join although the logs of this node may have lines that the rules of the mesh redact or drop. All members then
    /// serve them as they are
    #[arg(long)]
    with_unredacted_logs: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    host: HostFlags,
}

impl Join {
    /// Joins the mesh in the role that the token or the key stands for.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        let text = self.token()?;
        if text.starts_with(KEY_PREFIX) {
            return forwarder::enrol(&self, Host::open(&self.host)?, &text);
        }
        if self.address.contains("://") || self.members_ca.is_some() {
            return Err(Failure::Usage(format!(
                "a forwarder needs an enrolment key, which begins with {KEY_PREFIX}. Get one on a member with `logmesh \
                 invite --forwarder` or `logmesh enrolment create`"
            )));
        }
        self.join_as_member(text.parse().map_err(Failure::Usage)?)
    }

    /// The node keeps its logs, unless it is a forwarder.
    fn join_as_member(self, token: JoinToken) -> Result<Exit, Failure> {
        let mut host = Host::open(&self.host)?;
        let running = (host.has_run() && !self.force).then(|| host.running()).transpose()?;
        if running.is_some() && host.config.is_forwarder() {
            forwarder::wait_until_confirmed(&host)?;
        }
        let joined = invitation::block_on(async {
            let address = with_port(&self.address, invitation::PORT);
            let mut channel = Channel::connect(&address, &token).await.map_err(|error| explain(&address, error))?;
            let broken =
                |source| Failure::File { what: "lost the other host; invite this one again".to_owned(), source };
            let (offer, ip): (Offer, _) =
                (channel.receive(MESSAGE_TIMEOUT).await.map_err(broken)?, channel.local_ip()?);
            let accepted = self.answer(&mut host, running.as_ref(), &offer, ip);
            let reply = match &accepted {
                Ok(Some(address)) => Reply::Accepted { name: host.config.own.name.clone(), address: *address },
                Ok(None) => Reply::Declined { why: "it was a dry run".to_owned() },
                Err(failure) => Reply::Declined { why: failure.to_string() },
            };
            let sent = channel.send(&reply).await.map_err(broken);
            if matches!(reply, Reply::Declined { .. }) {
                // The other host restores its files first.
                channel.closed().await;
            }
            accepted.and_then(|address| sent.map(|()| address.map(|_| offer)))
        })?;
        joined.map_or(Ok(Exit::Done), |offer| host.meet(&offer.name, offer.address))
    }

    /// Checks what joining would do, and accepts the offer. Returns the mesh address of this node, or `None` in a dry run.
    fn answer(
        &self,
        host: &mut Host,
        running: Option<&Status>,
        offer: &Offer,
        ip: IpAddr,
    ) -> Result<Option<SocketAddr>, Failure> {
        if host.config.is_forwarder() {
            // It brings nothing into the mesh, because it empties its store.
            return self.consent.is_given(None)?.then(|| accept(host, offer, ip)).transpose();
        }
        let is_member = running.is_some_and(|running| running.members.iter().any(|member| member.node == offer.node));
        let conflict = running.and_then(|running| conflict(running, offer)).or_else(|| match is_member {
            true => None,
            false => running.and_then(|_| removed_rule(host, offer)).or_else(|| wrong_replacement(host, offer)),
        });
        if let Some(conflict) = conflict {
            let conflict = printable(&conflict);
            return Err(Failure::NotDone(format!("{conflict}. Nothing has changed, but you need a new token")));
        }
        let has_store = !is_member && host.store_directory().exists();
        let is_exposed = has_store && stored::report(host, offer.rules.as_deref());
        if has_store && !is_exposed && offer.rules.iter().any(|rules| !rules.is_empty()) {
            say("The rules of the mesh match none of the records that this node has stored.\n");
        }
        if !self.agrees(is_exposed)? {
            return Ok(None);
        }
        let hold = has_store.then(|| Hold::begin(host)).transpose()?;
        // The node has stored further records since the check began.
        if has_store && !is_exposed && stored::report(host, offer.rules.as_deref()) && !self.agrees(true)? {
            return Ok(None);
        }
        let address = accept(host, offer, ip)?;
        hold.into_iter().for_each(Hold::keep);
        Ok(Some(address))
    }

    /// Needs consent if the mesh would serve logs against its rules. Returns false in a dry run.
    fn agrees(&self, is_exposed: bool) -> Result<bool, Failure> {
        let agreed = match is_exposed && !self.with_unredacted_logs {
            true => self.consent.is_personal("Join with these logs?", "--with-unredacted-logs"),
            false => self.consent.is_given(None),
        };
        if !matches!(agreed, Ok(true)) {
            say("To join later, you need a new token.\n");
        }
        agreed
    }

    fn token(&self) -> Result<String, Failure> {
        let text = match (&self.key_file, self.join_token.as_deref()) {
            (Some(path), _) => read_file(path).map_err(|source| Failure::File {
                what: format!("cannot read the key in {}", path.display()),
                source,
            })?,
            (None, Some("-") | None) => read_line(io::stdin().lock())?,
            (None, Some(text)) => text.to_owned(),
        };
        Ok(text.trim().to_owned())
    }
}

/// Saves the offer, and returns the mesh address of this node. `ip` is the address of this host.
fn accept(host: &mut Host, offer: &Offer, ip: IpAddr) -> Result<SocketAddr, Failure> {
    let secrets: Result<Vec<Secret>, _> = offer.secrets.iter().map(|line| line.parse()).collect();
    host.set_secrets(&secrets.map_err(|error| Failure::NotDone(format!("the invitation is invalid: {error}")))?);
    let seeds: Vec<String> = [offer.address].iter().chain(&offer.other_seeds).map(SocketAddr::to_string).collect();
    host.set("node.seeds", seeds.join(","));
    // The other host must not change anything else, such as the files that this node collects.
    for (key, value) in offer.settings.iter().filter(|(key, _)| key.starts_with("mesh.")) {
        host.set(key, value.clone());
    }
    // Every node answers for the whole mesh, so one node without tokens would open all logs to the users of its host.
    let token_file = offer.requires_tokens.then(|| host.require_tokens());
    let address = host.listen_on(ip);
    if host.config.is_forwarder() {
        forwarder::end(host);
    }
    host.save()?;
    if let Some(path) = token_file {
        say(&format!(
            "The inviting node requires tokens, so this node will, too. Give its clients tokens of the mesh. Commands can \
             use --token-file {}.\n",
            path.display()
        ));
        if !host.config.has_tls() {
            warn(
                "TLS is off on this node, so its clients send their tokens unencrypted. Keep its HTTP API on loopback, or \
                 run `logmesh keygen --tls`, and set http.tls_cert and http.tls_key",
            );
        }
    } else if host.config.own.auth == AuthMode::Tokens {
        warn("the inviting node requires no tokens, so its clients can read and delete the logs of this host");
    }
    let retention = offer.settings.get("mesh.retention").and_then(|text| parse_duration(text).ok());
    if let Some(shorter) = retention.filter(|retention| *retention < host.config.mesh.retention) {
        warn(&format!(
            "the mesh keeps logs for only {}; older logs of this host will be deleted",
            show_duration(shorter)
        ));
    }
    Ok(address)
}

/// Returns how this node would harm the mesh. Nodes merge their members, settings, policies and delete requests.
fn conflict(running: &Status, offer: &Offer) -> Option<String> {
    if running.node == offer.node {
        return Some(
            "this is the inviting node; run `logmesh join` on the new host. If this host is a clone of the other, delete \
             node.key in its data directory and restart its node"
                .to_owned(),
        );
    }
    if running.members.iter().any(|member| member.node == offer.node) {
        return None;
    }
    if running.members.len() > 1 {
        return Some(
            "this node belongs to another mesh. To add the other host to it, run `logmesh invite` here. To abandon it, add \
             --force"
                .to_owned(),
        );
    }
    for (key, ours) in running.mesh_settings.iter().filter(|(_, ours)| ours.changed) {
        if let Some(theirs) = offer.settings.get(key).filter(|theirs| **theirs != ours.value) {
            return Some(format!(
                "{key} was set to {} on this node, which could replace the value of the whole mesh. Run `logmesh set {key} \
                 {theirs}` here first",
                ours.value
            ));
        }
    }
    if running.policy_count > 0 {
        return Some(
            "the tokens, enrolment keys, limits, rules, retention classes, alerts, silences, baselines, saved fields or dashboards \
             of this node would apply to all other hosts, and could replace theirs. Remove them (`logmesh enrolment revoke --hosts`; \
             baselines and dashboards with --forever), or add --force if that is acceptable"
                .to_owned(),
        );
    }
    let deletions = "the delete requests of this node would also delete matching logs of all other hosts, for good. Check them with \
                     `logmesh delete --list`, and add --force if that is acceptable";
    (running.deletion_count > 0).then(|| deletions.to_owned())
}

/// Returns why this node would remove a rule of the mesh. Its earlier removal of a rule wins against one of the same name.
fn removed_rule(host: &Host, offer: &Offer) -> Option<String> {
    let (rules, history): (_, History) = (offer.rules.as_ref()?, host.ask(HISTORY_PATH).ok()?);
    let was_here =
        |name: &&String| history.changes.iter().any(|change| change.difference.subject == format!("rule {name}"));
    let name = rules.iter().map(|rule| &rule.name).find(was_here)?;
    Some(format!(
        "this node has removed a rule {name}, which could remove the rule of that name from the mesh. Add it to the mesh \
         under another name, and then join with --force"
    ))
}

/// Returns why the node would refuse to start with its setting `node.replace`.
fn wrong_replacement(host: &Host, offer: &Offer) -> Option<String> {
    let members = offer.members.as_ref().filter(|_| !host.config.replace.is_empty())?;
    find_lost(&host.config.replace, members).err().map(|error| error.to_string())
}

/// Adds the default port to an address that has none.
fn with_port(address: &str, port: u16) -> String {
    match address.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) if address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{port}"),
    }
}

/// Says why the connection to `logmesh invite` failed, and what to do.
fn explain(address: &str, error: io::Error) -> Failure {
    Failure::NotDone(match error.kind() {
        io::ErrorKind::ConnectionRefused => format!(
            "no invitation is open at {address}: the token was used, has expired or was cancelled, or a firewall rejects \
             the port. Run `logmesh invite` on that host again, and leave it running"
        ),
        io::ErrorKind::InvalidData => {
            format!(
                "{address} does not know this token; copy the command that the running `logmesh invite` has printed"
            )
        }
        _ => format!(
            "cannot reach `logmesh invite` at {address} ({error}); check the address, the port and the firewalls"
        ),
    })
}
