//! Finds places on the grid for the panels that have none.

use std::collections::BTreeSet;

use super::{Kind, Panel};

#[derive(Clone, Copy)]
struct Area {
    x: u32,
    y: u32,
    w: u32,
    h: u32,
}

impl Area {
    fn of(panel: &Panel) -> Self {
        let (w, h) = match panel.kind {
            Kind::Chart | Kind::Top | Kind::Table | Kind::Patterns | Kind::Other(_) => (COLUMNS / 2, 8),
            Kind::Number => (COLUMNS / 4, 4),
            Kind::Lines => (COLUMNS, 10),
            Kind::Quality => (COLUMNS, 14),
            Kind::Heading => (COLUMNS, 1),
        };
        let x = panel.x.unwrap_or(0);
        let w = panel.w.unwrap_or(w.min(COLUMNS.saturating_sub(x)));
        Self { x, y: panel.y.unwrap_or(0), w, h: panel.h.unwrap_or(h) }
    }

    fn overlaps(self, other: Self) -> bool {
        self.x < other.x + other.w
            && other.x < self.x + self.w
            && self.y < other.y + other.h
            && other.y < self.y + self.h
    }
}

/// Refuses a panel that is not within the grid.
pub(super) fn check(panel: &Panel) -> Result<(), String> {
    let Area { x, y, w, h } = Area::of(panel);
    if w == 0 || x.saturating_add(w) > COLUMNS {
        return Err(format!("w must be at least 1, and x + w at most {COLUMNS}"));
    }
    if h == 0 || h > HEIGHT_MAX || y > ROW_MAX {
        return Err(format!("h must be from 1 to {HEIGHT_MAX}, and y at most {ROW_MAX}"));
    }
    Ok(())
}

/// Gives each panel without a row the first free place that is not above the panel before it. All must have passed [`check`].
pub(super) fn fill(panels: &mut [Panel]) {
    let mut taken = Vec::from_iter(panels.iter().filter(|panel| panel.y.is_some()).map(Area::of));
    let mut top = 0;
    for panel in panels {
        let mut area = Area::of(panel);
        if panel.y.is_none() {
            let rows = BTreeSet::from_iter(taken.iter().map(|other| top.max(other.y + other.h)).chain([top]));
            let columns = panel.x.map_or(0..=COLUMNS - area.w, |x| x..=x);
            let mut places = rows.into_iter().flat_map(|y| columns.clone().map(move |x| Area { x, y, ..area }));
            area =
                places.find(|place| !taken.iter().any(|other| place.overlaps(*other))).expect("the last row is free");
            taken.push(area);
        }
        top = area.y;
        [panel.x, panel.y, panel.w, panel.h] = [area.x, area.y, area.w, area.h].map(Some);
    }
}

/// The width of the grid, as in Grafana.
pub const COLUMNS: u32 = 24;
/// Maximum rows of a panel.
pub const HEIGHT_MAX: u32 = 100;
/// The last row in which a panel can begin. The highest panels fit below each other.
const ROW_MAX: u32 = 10_000;
