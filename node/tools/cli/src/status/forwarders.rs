//! The parts of `logmesh status` about the forwarders of a member, and about the delivery of a forwarder.

use logmesh_api::hosts::{Forwarders, Forwarding};

use super::super::output::{human_bytes, human_count, printable};
use super::Mesh;

/// Returns the summary on a member.
pub(super) fn show(Forwarders { states, notes, .. }: &Forwarders) -> String {
    let states = Vec::from_iter(states.iter().map(|(state, count)| format!("{} {state}", human_count(*count))));
    let states = if states.is_empty() { "none".to_owned() } else { states.join(", ") };
    let summary = format!("hosts     forwarders: {states}; `logmesh hosts` lists them");
    let notes = notes.iter().map(|note| format!("          {note}"));
    [summary].into_iter().chain(notes).map(|line| printable(&line) + "\n").collect()
}

/// Returns the lines that a forwarder has in place of members, copies and repair.
pub(super) fn show_delivery(delivery: &Forwarding) -> String {
    let Forwarding { host, member, unsent_batches, unconfirmed_batches, unconfirmed_bytes, .. } = delivery;
    let name = if host.is_empty() { "not enrolled yet".to_owned() } else { format!("known to the mesh as {host}") };
    let member = member.as_ref().map_or("no member has answered yet".to_owned(), |url| format!("to {url}"));
    let waiting = match unconfirmed_batches {
        0 if delivery.is_outdated => "unknown; the node is too busy to count its batches".to_owned(),
        0 => "nothing; members have confirmed all records".to_owned(),
        count => {
            let (count, bytes) = (human_count(*count), human_bytes(*unconfirmed_bytes));
            format!(
                "{bytes}; batches that members have not confirmed: {count}, of these unsent: {}",
                human_count(*unsent_batches)
            )
        }
    };
    let counted = |count: u64, what: &str| (count > 0).then(|| format!("{} {what}", human_count(count)));
    let lines = [
        Some(format!("role      forwarder, {name}; queries here search only this host")),
        Some(format!("delivery  {member}; {} sent since the start", human_bytes(delivery.sent_bytes))),
        Some(format!("waiting   {waiting}")),
        counted(delivery.refused_records, "records since the start").map(|count| format!("refused   {count}")),
        counted(delivery.lost_batches, "batches, before they were sent").map(|count| format!("lost      {count}")),
    ];
    lines.into_iter().flatten().map(|line| printable(&line) + "\n").collect()
}

/// Returns the problems in either role.
pub(super) fn problems(mesh: &Mesh) -> impl Iterator<Item = String> {
    let of_others = mesh.forwarders.iter().flat_map(|forwarders| &forwarders.problems);
    of_others.chain(mesh.forwarding.iter().flat_map(|delivery| &delivery.problems)).map(|problem| printable(problem))
}
