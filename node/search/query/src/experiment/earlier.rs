//! Warns if an experiment began before its time range, which then lacks some of its units.

use std::time::Duration;

use logmesh_api::wording::human_count;
use logmesh_experiment::{Design, Note};
use logmesh_logql::FieldScan;
use logmesh_protocol::query::{Claim, Completeness};
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::rfc3339;
use tokio::time::timeout;

use super::Experiment;
use crate::service::QueryService;
use crate::tenants::Scope;

impl QueryService {
    /// Returns a note if units have exposures shortly before `range`, or if that is unknown. `exposures` returns their scan
    /// for a time range.
    pub async fn earlier_exposures(
        &self,
        scope: &Scope,
        range: TimeRange,
        exposures: impl FnOnce(TimeRange) -> Option<FieldScan>,
    ) -> Option<Note> {
        let length = Duration::from_nanos(range.nanos()).clamp(LENGTH_MIN, LENGTH_MAX);
        let length = self.limiter.readers(&scope.tenants).range_within(length);
        let range = TimeRange { start: range.start.saturating_sub(length), end: range.start };
        let (design, sources) = (Design::default(), vec![exposures(range)?]);
        let experiment =
            Experiment { design, range, sources, logs: Vec::new(), has_groups: false, gaps: Completeness::default() };
        let found = timeout(TIME_MAX, self.experiment(scope, experiment)).await.ok().and_then(Result::ok);
        let (start, advice) = (rfc3339(range.start), "begin the range (--from) with the experiment");
        let found = found
            .map(|found| (found.result.units + found.result.mixed_units, !found.completeness.supports(Claim::Settled)));
        let (kind, count, text) = match found {
            Some((0, false)) => return None,
            Some((units @ 1.., _)) => {
                let counted = format!("{} unit{}", human_count(units), if units == 1 { "" } else { "s" });
                let text = format!("exposures of {counted} precede the time range, counted back to {start}; {advice}");
                ("earlier_exposures", units, text)
            }
            Some((0, true)) | None => {
                ("unknown_start", 0, format!("it is unknown whether exposures precede the time range; {advice}"))
            }
        };
        Some(Note { kind: kind.to_owned(), count, text })
    }
}

/// The search goes back by the length of the range, but at least this far.
const LENGTH_MIN: Duration = Duration::from_hours(24);
/// It goes back at most this far.
const LENGTH_MAX: Duration = Duration::from_hours(14 * 24);
/// Maximum time for the search.
const TIME_MAX: Duration = Duration::from_secs(10);
