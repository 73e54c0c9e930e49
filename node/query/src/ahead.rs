//! Finds stored entries that are dated ahead of this node's clock, so that the deletion of a text covers them.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{Expr, LogExpr, MatchOp, Matcher, QueryParams, QueryResult, Selector, Stage};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::limits::Limit;
use tokio::time::timeout;

use crate::error::QueryError;
use crate::overview::StreamSet;
use crate::service::QueryService;
use crate::tenants::Scope;

impl QueryService {
    /// Returns the time up to which stored entries may have a text, and at least `now`. The stages of `with_text` find its plain form.
    ///
    /// In the near future, any entry counts, because it may have an escaped form. If that search is incomplete, so does each
    /// time that a push may have now. [`Self::may_be_far_ahead`] notices what the search of later times has left.
    pub async fn last_time_of_text(&self, scope: &Scope, with_text: LogExpr, now: Timestamp) -> Timestamp {
        let [near_end, far_end] = [NEAR_MAX, FAR_MAX].map(|ahead| now.saturating_add(ahead));
        let (mut near, mut far) = (now, now);
        let any = self.raise_to_newest(scope, &[], TimeRange { start: now, end: near_end }, &mut near);
        let plain =
            self.raise_to_newest(scope, &with_text.stages, TimeRange { start: near_end, end: far_end }, &mut far);
        let (searched, _) = tokio::join!(timeout(SEARCH_MAX, any), timeout(SEARCH_MAX, plain));
        if !matches!(searched, Ok(Ok(true))) {
            let allowed = Duration::from_millis(self.limiter.readers(&scope.tenants).max(Limit::Future));
            near = near.max(now.saturating_add(allowed.min(NEAR_MAX)));
        }
        near.max(far)
    }

    /// Returns whether entries after `end` may be stored so far ahead that [`Self::last_time_of_text`] can have missed their text
    /// at the time `now`. An incomplete search cannot rule that out.
    pub async fn may_be_far_ahead(&self, scope: &Scope, end: Timestamp, now: Timestamp) -> bool {
        let last = end.max(now.saturating_add(NEAR_MAX));
        let range = TimeRange { start: last.saturating_add(Duration::from_nanos(1)), end: now.saturating_add(FAR_MAX) };
        let mut newest = last;
        let search = timeout(SEARCH_MAX, self.raise_to_newest(scope, &[], range, &mut newest));
        range.start < range.end && (!matches!(search.await, Ok(Ok(true))) || newest > last)
    }

    /// Raises `time` to that of the newest entry which passes `stages`. Returns whether the search was complete.
    async fn raise_to_newest(
        &self,
        scope: &Scope,
        stages: &[Stage],
        range: TimeRange,
        time: &mut Timestamp,
    ) -> Result<bool, QueryError> {
        // No valid selector matches all streams, so those without the usual label need further queries.
        let unusual = StreamSet { range, selectors: vec![format!("{{{USUAL_LABEL}=``}}")] };
        let (streams, listed) = self.streams(scope, unusual).await?.into_parts();
        let mut names = BTreeSet::from_iter(streams.iter().filter_map(|labels| Some(labels.iter().next()?.0)));
        names.insert(USUAL_LABEL);
        let params = QueryParams { limit: 1, ..QueryParams::range(range.start, range.end, Duration::from_nanos(1)) };
        let mut is_complete = listed.complete;
        for name in names {
            let matchers = vec![Matcher { name: name.to_owned(), op: MatchOp::Match, value: "(?s).+".to_owned() }];
            let log = Expr::Log(LogExpr { selector: Selector { matchers }, stages: stages.to_vec() });
            let (QueryResult::Streams(found), read) = self.evaluate(scope, &log, &params).await? else { continue };
            *time = found.iter().flat_map(|stream| &stream.entries).map(|entry| entry.timestamp).fold(*time, Ord::max);
            is_complete &= read.complete;
        }
        Ok(is_complete)
    }
}

const USUAL_LABEL: &str = "service_name";
/// The greatest `limits.future_max`, and an hour for clocks that differ.
const NEAR_MAX: Duration = Duration::from_hours(25);
/// Maximum time ahead that is searched. Only a node with a wrong clock accepts such entries. By default, a query can cover ten years.
const FAR_MAX: Duration = Duration::from_hours(3_600 * 24);
/// Maximum duration of each search, because a deletion is urgent.
const SEARCH_MAX: Duration = Duration::from_secs(10);
