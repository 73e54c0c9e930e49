//! Describes a change of a dashboard for its history. Titles are never cut, because an erasure would not find part of a text.

use logmesh_api::dashboards::{Dashboard, Panel};

/// Returns words such as `added the panel Errors, moved panels`.
pub(super) fn describe(before: Option<&Dashboard>, after: &Dashboard) -> String {
    let Some(before) = before else { return "created".to_owned() };
    let (added, gone) = (only_in(after, before), only_in(before, after));
    let is_replaced = added.len() == gone.len();
    let settings = |it: &Dashboard| [&it.description, &it.since, &it.refresh].map(String::clone);
    let parts = [
        (before.name != after.name, format!("renamed from {}", before.name)),
        (before.shared != after.shared, if after.shared { "shared" } else { "stopped sharing" }.to_owned()),
        (!added.is_empty(), format!("{} {}", if is_replaced { "changed" } else { "added" }, name(&added))),
        (!gone.is_empty() && !is_replaced, format!("removed {}", name(&gone))),
        (added.is_empty() && gone.is_empty() && before.panels != after.panels, "moved panels".to_owned()),
        (before.variables != after.variables, "changed variables".to_owned()),
        (settings(before) != settings(after), "changed settings".to_owned()),
    ];
    Vec::from_iter(parts.into_iter().filter(|(applies, _)| *applies).map(|(_, words)| words)).join(", ")
}

/// Returns the panels that `other` lacks, wherever they are on the grid.
fn only_in(one: &Dashboard, other: &Dashboard) -> Vec<Panel> {
    let unplaced = |panel: &Panel| Panel { x: None, y: None, w: None, h: None, ..panel.clone() };
    let mut panels = Vec::from_iter(one.panels.iter().map(unplaced));
    for known in other.panels.iter().map(unplaced) {
        if let Some(at) = panels.iter().position(|panel| *panel == known) {
            panels.remove(at);
        }
    }
    panels
}

fn name(panels: &[Panel]) -> String {
    match panels {
        [panel] if panel.title.is_empty() => "a panel".to_owned(),
        [panel] => format!("the panel {}", panel.title),
        _ => format!("{} panels", panels.len()),
    }
}
