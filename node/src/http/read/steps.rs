//! Chooses the first and the last point of a metric query.
//!
//! Loki's documentation puts the points at `start`, `start + step` and so on, up to `end` ("Step versus interval"). Lines
//! after the last point then count nowhere. Grafana expects both times to be rounded to multiples of the step: it
//! rounds the start when it splits a query, and leaves the end to the server.

use std::time::Duration;

use logmesh_logql::POINTS_MAX;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::clock::Clock;

use super::super::refusal::Refused;
use super::client::Client;
use super::request::ReadRequest;

/// How the points of a query relate to its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rounding {
    /// The points begin at the start, and none lies after the end.
    Neither,
    /// The points begin at the start, and the last one lies at or after the end.
    End,
    /// The points are multiples of the step, and cover the whole range.
    Both,
}

/// Returns the times of the first and the last point of a metric query over `range`.
pub(super) fn points_of(request: &ReadRequest, range: TimeRange, step: Duration) -> Result<TimeRange, Refused> {
    let params = &request.params;
    let is_present = range.end.saturating_add(PRESENT_WITHIN) >= Clock::timestamp();
    let rounding = match (params.first("align").is_some(), request.client) {
        (true, _) if params.flag("align")? => Rounding::Both,
        (false, Client::Grafana | Client::Drilldown) => Rounding::Both,
        // The default step is so short that a chart does not show its lack.
        (false, Client::Other) if is_present && params.first("step").is_some() => Rounding::End,
        // An alert rule would take the count of an unfinished step for a drop.
        (true, _) | (false, Client::Alert | Client::Other) => Rounding::Neither,
    };
    let rounded = rounded(range, step, rounding);
    let steps = |range: TimeRange| u128::from(range.nanos()) / step.as_nanos();
    let excess = (steps(rounded) + 1).saturating_sub(POINTS_MAX.into());
    if excess == 0 {
        return Ok(rounded);
    }
    // Grafana's shortest step divides the range into as many steps as a query may have points.
    if request.client.is_grafana() && steps(range) <= POINTS_MAX.into() {
        let skipped = step.saturating_mul(u32::try_from(excess).unwrap_or(u32::MAX));
        return Ok(TimeRange { start: rounded.start.saturating_add(skipped), ..rounded });
    }
    Ok(if rounding == Rounding::Both { rounded } else { range })
}

/// Returns `range` unchanged if a rounded time is not a valid timestamp.
fn rounded(range: TimeRange, step: Duration, rounding: Rounding) -> TimeRange {
    let (start, end) = (i128::from(range.start.as_nanos()), i128::from(range.end.as_nanos()));
    let step = i128::try_from(step.as_nanos()).expect("a duration has fewer than 100 bits");
    let first = match rounding {
        Rounding::Neither => return range,
        Rounding::End => start,
        Rounding::Both => start - start.rem_euclid(step),
    };
    let last = end + (first - end).rem_euclid(step);
    match (i64::try_from(first), i64::try_from(last)) {
        (Ok(first), Ok(last)) => TimeRange { start: Timestamp::from_nanos(first), end: Timestamp::from_nanos(last) },
        _ => range,
    }
}

/// Maximum age of an `end` that stands for the present. It allows for the client's clock and for a slow request.
const PRESENT_WITHIN: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_point_is_not_before_the_end() {
        let range =
            |[start, end]: [i64; 2]| TimeRange { start: Timestamp::from_nanos(start), end: Timestamp::from_nanos(end) };
        for (asked, end_rounded, both_rounded) in [
            ([10, 30], [10, 30], [10, 30]),
            ([10, 31], [10, 40], [10, 40]),
            ([13, 33], [13, 33], [10, 40]),
            ([13, 34], [13, 43], [10, 40]),
            ([13, 13], [13, 13], [10, 20]),
            ([-13, -1], [-13, 7], [-20, 0]),
            ([0, i64::MAX], [0, i64::MAX], [0, i64::MAX]),
            ([i64::MIN, -8], [i64::MIN, -8], [i64::MIN, -8]),
        ] {
            let cases = [(Rounding::Neither, asked), (Rounding::End, end_rounded), (Rounding::Both, both_rounded)];
            for (rounding, expected) in cases {
                let found = rounded(range(asked), Duration::from_nanos(10), rounding);
                assert_eq!(found, range(expected), "{asked:?} {rounding:?}");
            }
        }
    }
}
