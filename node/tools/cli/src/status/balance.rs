//! Shows which data moves between nodes because one accepts more than its share or is short of space.

use logmesh_api::problems::NEARLY_FULL;
use logmesh_api::status::{Balance, DiskState, MemberState, NodeState};

use super::super::output::human_bytes;
use super::{Mesh, called, time_left};

/// Returns one line for each reason why data is not where the weights alone would put it.
pub(super) fn show(mesh: &Mesh) -> String {
    let mut lines = Vec::new();
    for member in mesh.remaining().filter(|member| member.shed_percent > 0) {
        let (name, percent) = (called(member), member.shed_percent);
        lines.push(format!("{name} was short of disk or of a budget; other nodes hold {percent} % of its share"));
    }
    let Balance { has_released, moving_bytes, remaining_seconds, .. } = mesh.balance;
    if has_released {
        lines.push("this node keeps only its share of the records that it accepts".to_owned());
    }
    if moving_bytes > 0 && mesh.state != NodeState::Left {
        lines.push(format!(
            "{} on this node are for other nodes, and move to them{}",
            human_bytes(moving_bytes),
            time_left(remaining_seconds)
        ));
    }
    lines.iter().map(|line| format!("placement {line}\n")).collect()
}

/// Returns the problem of a disk that is about to be full.
pub(super) fn problem(mesh: &Mesh) -> Option<String> {
    let has_others = mesh.members.iter().any(|member| !member.own && member.state == MemberState::Live);
    (mesh.balance.is_stuck && has_others && mesh.disk.state == DiskState::Writable).then(|| NEARLY_FULL.to_owned())
}
