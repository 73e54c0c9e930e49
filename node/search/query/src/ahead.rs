//! Finds stored entries that are dated ahead of this node's clock, so that the deletion of a text covers them.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::{Expr, LogExpr, MatchOp, Matcher, MergedEntry, QueryParams, QueryResult, Selector, Stage};
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::limits::Limit;
use tokio::time::timeout;

use crate::error::QueryError;
use crate::fitting::fitting;
use crate::mask::{Quoted, Texts};
use crate::overview::StreamSet;
use crate::service::QueryService;
use crate::tenants::Scope;

impl QueryService {
    /// Returns the time up to which stored entries may have a text, and at least `now`. The stages of `with_text` find its plain form.
    ///
    /// In the near future, any entry counts, because it may have an escaped form. If that search is incomplete, so does each
    /// time that a push may have now. [`Self::may_have_text_after`] notices what these searches have left.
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
        let range = TimeRange { start: last.saturating_add(NANOSECOND), end: now.saturating_add(FAR_MAX) };
        let mut newest = last;
        let search = timeout(SEARCH_MAX, self.raise_to_newest(scope, &[], range, &mut newest));
        range.start < range.end && (!matches!(search.await, Ok(Ok(true))) || newest > last)
    }

    /// Returns whether an entry after the end of a deletion may have its text, in any form that the deletion covers. A search that
    /// is incomplete or takes too long cannot rule that out.
    pub async fn may_have_text_after(&self, scope: &Scope, row: &Deletion) -> bool {
        let Some(texts) = Texts::read(&row.query) else { return true };
        let (first, last) = (row.range().end, row.end.saturating_add(FAR_MAX));
        let later = Quoted { tenant: row.tenant.clone(), streams: vec![Vec::new()], first, last, deletions: None };
        // Hidden entries return if their deletion is cancelled.
        let is_hidden = || self.coordinator.local.deleted.borrow().masks.hides_for_now(&later);
        let search = timeout(SEARCH_MAX, self.rules_out(scope, &texts, TimeRange { start: first, end: last }));
        is_hidden() || !matches!(search.await, Ok(Ok(true))) || is_hidden()
    }

    /// Returns whether all entries were read, and none has the texts. No query can name a text by its hash, so this node tests them.
    async fn rules_out(&self, scope: &Scope, texts: &Texts, range: TimeRange) -> Result<bool, QueryError> {
        let (queries, true) = self.for_all_streams(scope, &[], range).await? else { return Ok(false) };
        let mut pages = Vec::from_iter(queries.iter().map(|log| (log, range.end)));
        while let Some((log, end)) = pages.pop() {
            let read = |limit| async move {
                let (params, texts) =
                    (QueryParams { limit, ..QueryParams::range(range.start, end, NANOSECOND) }, texts.clone());
                let examine = move |page: Vec<MergedEntry>| {
                    // The limit can divide the entries of one time.
                    let next = page.iter().map(|it| it.entry.timestamp.saturating_add(NANOSECOND)).min();
                    (page.iter().any(|it| has_text(&texts, it)), next.filter(|_| page.len() >= limit as usize))
                };
                self.read_entries(scope, log, &params, examine).await
            };
            let ((is_found, next), said) = fitting(PAGE_ENTRIES_MAX, read).await?;
            if is_found || !said.complete || next == Some(end) {
                return Ok(false);
            }
            pages.extend(next.map(|end| (log, end)));
        }
        Ok(true)
    }

    /// Raises `time` to that of the newest entry which passes `stages`. Returns whether the search was complete.
    async fn raise_to_newest(
        &self,
        scope: &Scope,
        stages: &[Stage],
        range: TimeRange,
        time: &mut Timestamp,
    ) -> Result<bool, QueryError> {
        let (queries, mut is_complete) = self.for_all_streams(scope, stages, range).await?;
        let params = QueryParams { limit: 1, ..QueryParams::range(range.start, range.end, NANOSECOND) };
        for log in queries {
            let (QueryResult::Streams(found), read) = self.evaluate(scope, &log, &params).await? else { continue };
            *time = found.iter().flat_map(|stream| &stream.entries).map(|entry| entry.timestamp).fold(*time, Ord::max);
            is_complete &= read.complete;
        }
        Ok(is_complete)
    }

    /// Returns log queries that together read all streams, and whether the list of streams was complete.
    async fn for_all_streams(
        &self,
        scope: &Scope,
        stages: &[Stage],
        range: TimeRange,
    ) -> Result<(Vec<Expr>, bool), QueryError> {
        // No valid selector matches all streams, so those without the usual label need further queries.
        let unusual = StreamSet { range, selectors: vec![format!("{{{USUAL_LABEL}=``}}")] };
        let (streams, listed) = self.streams(scope, unusual).await?.into_parts();
        let mut names = BTreeSet::from_iter(streams.iter().filter_map(|labels| Some(labels.iter().next()?.0)));
        names.insert(USUAL_LABEL);
        let queries = names.into_iter().map(|name| {
            let matchers = vec![Matcher { name: name.to_owned(), op: MatchOp::Match, value: "(?s).+".to_owned() }];
            Expr::Log(LogExpr { selector: Selector { matchers }, stages: stages.to_vec() })
        });
        Ok((queries.collect(), listed.complete))
    }
}

fn has_text(texts: &Texts, MergedEntry { stream, entry, .. }: &MergedEntry) -> bool {
    let is_in_metadata = entry.metadata.iter().any(|(name, value)| texts.are_in(name) || texts.are_in(value));
    is_in_metadata || texts.are_in(&entry.line) || texts.are_in_labels(stream)
}

const NANOSECOND: Duration = Duration::from_nanos(1);
/// Maximum entries of one read. If as many have the same time, the search is incomplete.
const PAGE_ENTRIES_MAX: u32 = 20_000;
const USUAL_LABEL: &str = "service_name";
/// The greatest `limits.future_max`, and an hour for clocks that differ.
const NEAR_MAX: Duration = Duration::from_hours(25);
/// Maximum time ahead that is searched. Only a node with a wrong clock accepts such entries. By default, a query can cover ten years.
const FAR_MAX: Duration = Duration::from_hours(3_600 * 24);
/// Maximum duration of each search, because a deletion is urgent.
const SEARCH_MAX: Duration = Duration::from_secs(10);
