//! The line of `logmesh status` about the level of the mesh.

use std::time::Duration;

use logmesh_api::status::MeshLevel;

use crate::output::{human_duration, printable};

/// Returns the level, and what its rise waits for.
pub(super) fn show(level: &MeshLevel) -> String {
    let MeshLevel { number, next, waits_for, rises_in_seconds } = level;
    let rise = match (next, rises_in_seconds) {
        (None, _) => String::new(),
        (Some(next), Some(seconds)) => {
            format!(
                "; rises to {next} in {}, which ends the way back",
                human_duration(Duration::from_secs(*seconds.max(&1)))
            )
        }
        (Some(next), None) if waits_for.is_empty() => format!("; the rise to {next} waits for the seeds to answer"),
        (Some(next), None) => format!("; the rise to {next} waits for {} to run this release", names(waits_for)),
    };
    format!("level     {number}{rise}\n")
}

fn names(all: &[String]) -> String {
    let named = printable(&all[..all.len().min(NAMED_MAX)].join(", "));
    if all.len() > NAMED_MAX { format!("{named} and {} more", all.len() - NAMED_MAX) } else { named }
}

/// Maximum number of nodes in the line.
const NAMED_MAX: usize = 10;
