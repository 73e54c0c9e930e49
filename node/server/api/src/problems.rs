//! The sentences about problems that both `logmesh status` and the alerts about the mesh use. They can contain any text
//! from other nodes, which the caller must make printable.

use std::time::Duration;

use logmesh_base::time::Timestamp;

use super::hosts::{Host, HostState};
use super::status::{DiskState, Member, MemberState};
use super::wording::human_duration;

/// Returns the sentence about a member that is away.
pub fn away(member: &Member) -> String {
    let since = member.since_seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let since = since.map_or_else(String::new, |since| format!(" for {}", human_duration(since)));
    let (name, id) = (called(member), short(&member.node));
    format!(
        "{name} has been away{since}; start it again. If its disk is lost, run `logmesh forget {id}`, or start a new node \
         with --replace {id}"
    )
}

/// Returns a sentence if a forwarder is late or silent.
pub fn forwarder(host: &Host) -> Option<String> {
    let time =
        |seconds: Option<f64>| human_duration(Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default());
    let Host { name, id, .. } = host;
    match host.state {
        HostState::Silent => Some(format!(
            "the forwarder {name} has been silent for {}; start it again. If the host is gone, run `logmesh hosts revoke {id}`",
            time(host.contact_seconds_ago)
        )),
        HostState::Late if !host.problems.is_empty() => {
            Some(format!("some logs of the forwarder {name} do not arrive"))
        }
        HostState::Late => Some(format!(
            "the forwarder {name} is {} behind; check `logmesh status` and the clock on that host",
            time(host.lag_seconds)
        )),
        HostState::Live | HostState::Stopped | HostState::Other(_) => None,
    }
}

/// Returns the sentence about a member that was given up.
pub fn given_up(member: &Member) -> String {
    format!(
        "{} was given up but may have records that no other node has, so answers are incomplete; reconnect it. If it is \
         lost, run `logmesh forget {}`",
        called(member),
        short(&member.node)
    )
}

/// Returns a sentence if the member is known to refuse records.
pub fn disk(member: &Member) -> Option<String> {
    let name = called(member);
    match member.disk {
        DiskState::Writable | DiskState::Unknown => None,
        DiskState::Full => {
            Some(format!("the disk of {name} is full, so it refuses pushes; free some space there. {DELETE_NOW}"))
        }
        DiskState::Failed | DiskState::Other(_) => {
            Some(format!("{name} cannot write to its disk ({}); look at its log", member.disk.word()))
        }
    }
}

/// Returns a sentence if the mesh cannot have `copies` copies even while all members are up.
pub fn too_few_nodes(members: &[Member], copies: u64) -> Option<String> {
    let remaining = || members.iter().filter(|member| member.state != MemberState::Departed);
    let (nodes, holders) = (remaining().count() as u64, remaining().filter(|member| member.weight > 0).count() as u64);
    if holders < nodes && holders < copies && copies > 1 {
        return Some(format!(
            "each record should have {copies} copies, but nodes of weight 0 hold none for others, and only {holders} of \
             {nodes} nodes have a higher weight; add nodes, or raise node.weight"
        ));
    }
    let there = if nodes == 1 { "is only 1 node".to_owned() } else { format!("are only {nodes} nodes") };
    (nodes < copies).then(|| {
        format!("each record should have {copies} copies, but there {there}; add nodes, or run `logmesh set mesh.copies {nodes}`")
    })
}

/// Returns one sentence for each problem of collection.
pub fn collection(status: &logmesh_collect::Status) -> impl Iterator<Item = String> {
    let blocked = status.blocked.iter().map(|reason| format!("collection waits: {reason}"));
    let sources = status.sources.iter();
    blocked.chain(sources.filter_map(|source| Some(format!("source {}: {}", source.name, source.problem.as_ref()?))))
}

/// Returns the name of a member with the end of its id.
pub fn called(member: &Member) -> String {
    let short = short(&member.node);
    if member.name.is_empty() { short.to_owned() } else { format!("{} ({short})", member.name) }
}

/// Returns the end of a node's id, which is enough to name the node in a command.
pub fn short(node: &str) -> &str {
    node.get(node.len().saturating_sub(8)..).unwrap_or(node)
}

/// Returns a time in RFC 3339, without fractions of a second.
pub fn to_the_second(time: Timestamp) -> String {
    jiff::Timestamp::from_second(time.as_nanos().div_euclid(1_000_000_000)).unwrap_or_default().to_string()
}

/// A part of the warning about a node with held records.
pub const HOLDS_BACK: &str = "holds back records until they have passed the rules of its mesh";
/// The advice for a full disk.
pub const DELETE_NOW: &str = "To delete old logs at once, shorten the retention and run `logmesh retention apply`";
/// The problem of a node whose [`Balance`](super::status::Balance) is stuck.
pub const NEARLY_FULL: &str =
    "this node's disk is nearly full, and it cannot move more data to other nodes; add a host or free some space";
/// The problem of a node that [has lost its store](super::status::Repair::has_lost_store).
pub const EMPTIED: &str = "this node has lost its store or a part of it, and may have had records that no other node has, so answers are \
    incomplete; restore a backup if you have one, and then run `logmesh forget --damaged`";
