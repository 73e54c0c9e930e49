//! Changes of a host's role: `logmesh join` with an enrolment key, and the way back to a member. The node itself empties its
//! store at its next start, so these steps must first make sure that others have all its records.

use std::io::Write;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use logmesh_api::hosts::{KEYS_PATH, ListedKey};
use logmesh_api::status::{NodeState, Status};
use logmesh_settings::config::{Config, check_member_url};

use super::Join;
use crate::consent::say;
use crate::invitation::Host;
use crate::output::{human_count, printable, stdout, warn};
use crate::{Exit, Failure, enrolment, leave};

/// Makes this host a forwarder. A member leaves its mesh first, because a forwarder cannot get the name of a member.
pub(super) fn enrol(join: &Join, mut host: Host, key: &str) -> Result<Exit, Failure> {
    let config = config_of_forwarder(join, &host)?;
    let has_secret = !host.config.secrets.is_empty();
    let running = match host.has_run() && !join.force && !host.config.is_forwarder() {
        true if has_secret => Some(host.running()?),
        true => host.running().ok(),
        false => None,
    };
    let must_leave = running.as_ref().is_some_and(|running| running.remaining().any(|member| !member.own));
    if let Some(why) = running.as_ref().filter(|_| !must_leave).and_then(obstacle) {
        return Err(Failure::NotDone(format!("{why}. Nothing has changed")));
    }
    if !agrees(join, &host, running.as_ref().filter(|_| must_leave), key)? {
        return Ok(Exit::Done);
    }
    if must_leave {
        say("Leaving the mesh.\n");
        leave::leave_and_wait(&host.client()?)?;
    }
    let terms = logmesh_intake::forwarding::enrol(&config, key).map_err(|error| {
        let state = if must_leave { HAS_LEFT } else { "" };
        Failure::NotDone(printable(&format!("this host has not enrolled: {error}{state}")))
    })?;
    say(&format!(
        "Enrolled as {}, for the tenants: {}.\n",
        printable(&terms.host),
        printable(&terms.tenants.join(", "))
    ));
    if terms.host != config.own.name {
        warn(&format!("another host has the name {}; `logmesh hosts` on a member says what to do", config.own.name));
    }
    save(&mut host, &config)?;
    if has_secret {
        say(ROTATION);
    }
    start(&host)
}

/// Prepares the settings of a forwarder that becomes a member.
pub(super) fn end(host: &mut Host) {
    ["forward.to", "forward.key_file", "forward.ca"].into_iter().for_each(|key| host.clear(key));
    say(&format!(
        "This host is no forwarder any more. Revoke its credential on a member: logmesh hosts revoke {}\n",
        host.config.own.name
    ));
}

/// Waits until members have confirmed all records of a forwarder.
pub(super) fn wait_until_confirmed(host: &Host) -> Result<(), Failure> {
    let unconfirmed = |running: &Status| running.forwarding.as_ref().map_or(0, |sent| sent.unconfirmed_batches);
    let is_counted = |running: &Status| running.forwarding.as_ref().is_none_or(|sent| !sent.is_outdated);
    match wait_for(host, |running| is_counted(running) && unconfirmed(running) == 0)? {
        running if !is_counted(&running) => Err(Failure::NotDone(
            "this forwarder is too busy to count its unconfirmed batches. Nothing has changed, and the token is still valid"
                .to_owned(),
        )),
        running if unconfirmed(&running) == 0 => Ok(()),
        running => Err(Failure::NotDone(format!(
            "members have not confirmed {} batches of this forwarder, which a member would not keep. `logmesh status` \
             says why, and `logmesh hosts discard` on a member gives up refused ones. Nothing has changed, and the token is still valid",
            human_count(unconfirmed(&running))
        ))),
    }
}

/// Returns the settings with which the host enrols.
fn config_of_forwarder(join: &Join, host: &Host) -> Result<Config, Failure> {
    let mut config = host.config.clone();
    config.forward.to = join.address.split(',').map(with_scheme).collect();
    for url in &config.forward.to {
        check_member_url(url, config.own.insecure).map_err(Failure::Usage)?;
        let (own, address) = (&config.own, url.split('/').nth(2).and_then(|text| text.parse::<SocketAddr>().ok()));
        if [own.http.ip(), own.mesh.ip()].iter().any(|ip| address == Some(SocketAddr::new(*ip, own.http.port()))) {
            return Err(Failure::Usage(format!("{url} is the node of this host; name another member")));
        }
    }
    config.forward.ca = join.members_ca.clone().or(config.forward.ca);
    Ok(config)
}

/// Returns why a node without other members would refuse to start as a forwarder.
fn obstacle(running: &Status) -> Option<&'static str> {
    match running.state {
        NodeState::Left => None,
        _ if running.members.len() > 1 => Some(
            "this is the last member of its mesh, so no other can take its logs. Keep them with `logmesh backup`, stop the \
             node, move its data directory away, and join with --force",
        ),
        _ => (running.deletion_count > 0).then_some(
            "this node has delete requests, and a forwarder would send the logs that they hide. Stop the node, move its \
             data directory away, and join again",
        ),
    }
}

/// Says what the change does to a node that must leave its mesh, and asks. Returns false in a dry run.
fn agrees(join: &Join, host: &Host, member: Option<&Status>, key: &str) -> Result<bool, Failure> {
    if member.is_none_or(|running| running.state == NodeState::Left) {
        return join.consent.is_given(None);
    }
    // Only a key of its own mesh can be checked before the node leaves.
    let keys: Vec<ListedKey> = host.ask(KEYS_PATH).unwrap_or_default();
    let listed = keys.iter().find(|listed| Some(listed.terms.id.as_str()) == enrolment::id_of(key));
    if let Some(reason) = listed.and_then(|listed| listed.closed.as_ref()) {
        return Err(Failure::NotDone(format!("this key is {}; nothing has changed", printable(reason))));
    }
    say(
        "This node is a member. It first copies its data to the other members and leaves the mesh. Then it enrols, and \
         deletes its mesh secret and its stored logs.\n",
    );
    join.consent.is_explicit("Leave the mesh, and become a forwarder?")
}

fn save(host: &mut Host, config: &Config) -> Result<(), Failure> {
    host.set("forward.to", config.forward.to.join(","));
    if let Some(path) = config.forward.ca.as_deref().filter(|_| config.forward.ca != host.config.forward.ca) {
        // The service cannot read home directories or /tmp.
        let copy = host.copy_beside(path, CA_FILE)?;
        host.set("forward.ca", copy.display().to_string());
    }
    for key in ["forward.key_file", "node.secret_file", "node.seeds", "node.replace", "archive.location"] {
        host.clear(key);
    }
    host.save()?;
    host.remove_secret()
}

/// Restarts the service, and waits until a member has answered it.
fn start(host: &Host) -> Result<Exit, Failure> {
    if !host.restart()? {
        writeln!(
            stdout(),
            "`logmesh status` then shows the delivery, and `logmesh hosts` on a member lists this host."
        )?;
        return Ok(Exit::Done);
    }
    let member = |running: &Status| running.forwarding.as_ref()?.member.clone();
    let Some(member) = wait_for(host, |running| member(running).is_some()).ok().as_ref().and_then(member) else {
        let advice = "it keeps trying, so you need no new key. `logmesh status` and `journalctl -u logmesh` say more";
        return Err(Failure::NotDone(format!("no member has answered the service yet; {advice}")));
    };
    let (logs, advice) = match host.config.collect.enabled {
        true => ("of this host", ""),
        false => ("that this node receives", " It collects none of its host; `collect.enabled` turns that on."),
    };
    writeln!(stdout(), "Sending the logs {logs} to {}.{advice}", printable(&member))?;
    Ok(Exit::Done)
}

/// Returns the first status that `is_wanted`, or the last one after [`WAIT_MAX`].
fn wait_for(host: &Host, is_wanted: impl Fn(&Status) -> bool) -> Result<Status, Failure> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let running = host.running()?;
        if is_wanted(&running) || Instant::now() >= deadline {
            return Ok(running);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn with_scheme(address: &str) -> String {
    match address.trim_end_matches('/') {
        url if url.contains("://") => url.to_owned(),
        address => format!("https://{}", super::with_port(address, HTTP_PORT)),
    }
}

const HAS_LEFT: &str = ". Its node has left the mesh, and the other members have its data. Leave it running, and repeat this \
                        command with a valid key and address";
const ROTATION: &str = "\
This host has seen the mesh secret. Its file is deleted, but any copy still gives access to all logs. Change the secret:
  1. Make a new one with `logmesh keygen --out new-secret`.
  2. On each member, add it as a second line to the secret file. Then restart the members one by one.
  3. On each member, remove the old line. Then restart them again.
Members also store the secrets of receivers, and those that sign the credentials of forwarders. If this host may have been
captured, replace the receivers' secrets and all enrolment keys, too.
";
/// The copy of `--members-ca`, next to the configuration file.
const CA_FILE: &str = "members-ca.pem";
/// The default port of a member's HTTP API.
const HTTP_PORT: u16 = 3100;
/// Maximum wait for the first answer of a member, and for the confirmation of the last records.
const WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
