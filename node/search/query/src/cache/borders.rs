//! Divides the panes of a query into cells. A later scan uses a cell whole or not at all, and each cell takes time and memory for
//! each group. So cells are short where changes are likely: near the present, and after a border that slides.

use logmesh_protocol::time::Timestamp;

/// Returns the borders of all cells, which include `panes`. With `slides`, the next query probably has these a little later.
/// Returns `None` if there would be too many.
pub(super) fn of_cells(panes: &[Timestamp], now: Timestamp, slides: bool) -> Option<Vec<Timestamp>> {
    let marks = marks(now.min(*panes.last()?).as_nanos());
    divide(panes, &marks, slides).or_else(|| divide(panes, &marks, false))
}

/// Returns the borders near the present, in ascending order.
fn marks(now: i64) -> Vec<i64> {
    let earlier = UNITS.iter().rev().filter(|unit| **unit <= HOUR).map(|unit| floor(now - unit, *unit));
    earlier.chain([floor(now, UNITS[0]), floor(now, UNITS[0]) + UNITS[0]]).collect()
}

fn divide(panes: &[Timestamp], marks: &[i64], slides: bool) -> Option<Vec<Timestamp>> {
    let mut borders = vec![*panes.first()?];
    for pane in panes.windows(2) {
        let (start, end) = (pane[0].as_nanos(), pane[1].as_nanos());
        let mut at = start;
        while at < end {
            let suits = |unit: &&i64| !slides || floor(at, **unit) - start >= **unit / 4;
            let unit = *UNITS.iter().rev().find(suits).unwrap_or(&UNITS[0]);
            let mark = marks.iter().copied().find(|mark| *mark > at + SLIVER);
            at = mark.unwrap_or(i64::MAX).min(floor(at + SLIVER, unit) + unit);
            if at + SLIVER >= end {
                at = end;
            }
            borders.push(Timestamp::from_nanos(at));
            if borders.len() > CELLS_MAX {
                return None;
            }
        }
    }
    Some(borders)
}

fn floor(nanos: i64, unit: i64) -> i64 {
    nanos - nanos.rem_euclid(unit)
}

/// The lengths of cells. Each divides the next. Tallies and windows have the same borders, so counts read no further blocks.
const UNITS: [i64; 6] = [30 * SECOND, 120 * SECOND, 600 * SECOND, HOUR, 6 * HOUR, 24 * HOUR];
/// No border is added this near to another. The ranges of steps end a nanosecond after a round time.
const SLIVER: i64 = SECOND / 1_000;
/// Maximum cells of a query. Enough for two panes for each step.
const CELLS_MAX: usize = 24_000;
const HOUR: i64 = 3_600 * SECOND;
const SECOND: i64 = 1_000_000_000;
