//! Exports. The client lists the batches of each hour, and then asks for their rows in pages. Nodes keep nothing between
//! pages. They return an entry as often as they have it, and the client sorts the rows and removes equal ones.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use logmesh_api::export::{Batches, DeletedTime, Deletions, Hour, Hours, PageHead, Portion, range_of_hour};
use logmesh_logql::{Expr, LogExpr, Part, QueryParams, plan};
use logmesh_protocol::deletion::DeletionTable;
use logmesh_protocol::query::{Arrival, Claim, Completeness, Forwarded};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::recorder::ALERTS_TENANT;
use tokio::time::{Instant, sleep};

use super::discarded::Lines;
use super::error::QueryError;
use super::service::{Evaluated, QueryService};
use super::tenants::Scope;
use super::wire::{ExportQuery, Exported, Outcome, PageQuery, Work};

impl QueryService {
    /// Lists the batches of the hours that `range` touches, or of the first ones. Only `with_others` lists those after the
    /// tenant's last one. The states of exports by older releases can name them, and would take them for expired.
    pub async fn export_hours(
        &self,
        (scope, tenant): (&Scope, &str),
        log: LogExpr,
        range: TimeRange,
        with_others: bool,
    ) -> Result<Hours, QueryError> {
        let own = Scope { tenants: vec![tenant.to_owned()], ..scope.clone() };
        check_tenant(scope, tenant)?;
        let forwarded = self.await_reports(&own, &log, range).await?;
        let discarded = self.discarded(&own, Lines::all(vec![log.clone()], range)).await?;
        let [first, last] = [range.start, range.end.saturating_sub(Duration::from_nanos(1))].map(Window::of);
        let range = TimeRange { start: range_of_hour(first.0).start, end: last.max(first).end() };
        let (answers, listed) = self.export((scope, tenant), log, range, None).await?.doubting(discarded).into_parts();
        let (next, mut hours) = (answers.iter().filter_map(|answer| answer.next).min(), BTreeMap::<_, Hour>::new());
        for Exported { mut portions, deletions, unread: (of_others, _), .. } in answers {
            portions.retain(|(segment, seqs, _)| with_others || of_others.get(segment) != Some(seqs));
            for (window, ids) in deletions {
                let deletions = Deletions { ids, is_unsettled: false };
                let hour = hours.entry(window).or_insert_with(|| Hour {
                    hour: window.0,
                    deletions: deletions.clone(),
                    portions: Vec::new(),
                });
                hour.deletions = std::mem::take(&mut hour.deletions).merged(deletions);
            }
            for (segment, seqs, bytes) in portions {
                let portion = Portion { batches: Batches([(segment, seqs)].into()), bytes };
                hours.entry(segment.window).and_modify(|hour| hour.portions.push(portion));
            }
        }
        hours.retain(|window, hour| !hour.portions.is_empty() && next.is_none_or(|next| *window < next));
        let (complete, warnings) = verdict(&Completeness { forwarded, ..listed });
        let tenant = tenant.to_owned();
        let deletions = self.coordinator.mesh.ask(move |replica, _| deleted_times(replica.deletions(), &tenant, range));
        let deletions = deletions.await.ok_or(QueryError::Stopping)?;
        Ok(Hours { hours: hours.into_values().collect(), deletions, next: next.map(|next| next.0), complete, warnings })
    }

    /// Returns a page of rows. `range` must lie within one hour.
    pub async fn export_page(
        &self,
        (scope, tenant): (&Scope, &str),
        log: LogExpr,
        range: TimeRange,
        page: PageQuery,
    ) -> Result<Evaluated<(PageHead, Vec<Bytes>)>, QueryError> {
        let Evaluated { result: answers, completeness, admitted } =
            self.export((scope, tenant), log, range, Some(page)).await?;
        // The listing has judged the forwarders.
        let completeness = Completeness { forwarded: None, ..completeness };
        let (complete, warnings) = verdict(&completeness);
        let mut head = PageHead { complete, warnings, ..PageHead::default() };
        let (mut rows, mut marks, mut applied) = (Vec::new(), BTreeMap::new(), Vec::new());
        for answer in answers.into_iter().filter(|answer| !answer.portions.is_empty()) {
            head.found.add(&Batches(answer.portions.into_iter().map(|(segment, seqs, _)| (segment, seqs)).collect()));
            head.batches.add(&Batches(answer.unread.0));
            marks.extend(answer.unread.1);
            applied.extend(answer.deletions.into_values().map(|ids| Deletions { ids, is_unsettled: false }));
            rows.push(answer.rows);
        }
        head.deletions = applied.into_iter().reduce(Deletions::merged).unwrap_or_default();
        head.marks = marks.iter().map(|(mark, rows)| format!("{mark:x}:{rows:x},")).collect();
        Ok(Evaluated { result: (head, rows), completeness, admitted })
    }

    /// Waits until each forwarder has sent the past part of `range`, or one is late.
    async fn await_reports(
        &self,
        scope: &Scope,
        log: &LogExpr,
        range: TimeRange,
    ) -> Result<Option<Forwarded>, QueryError> {
        let end = range.end.min(Clock::timestamp());
        let work = Work::Part(self.check_export(log.clone(), TimeRange { start: range.start.min(end), end })?);
        let deadline = Instant::now() + REPORTS_WAIT_MAX;
        loop {
            let horizon = self.horizon.lock().clone();
            let forwarded = horizon.judge(scope, &work)?.forwarded;
            if forwarded.as_ref().is_none_or(|it| it.arrival != Arrival::Recent) || Instant::now() >= deadline {
                return Ok(forwarded);
            }
            sleep(REPORTS_PAUSE).await;
        }
    }

    /// Fails unless `log` can be exported.
    pub fn check_export(&self, log: LogExpr, range: TimeRange) -> Result<Part, QueryError> {
        let params = QueryParams { limit: u32::MAX, ..QueryParams::range(range.start, range.end, Window::LENGTH) };
        let plan = plan(&Expr::Log(log), &params).map_err(QueryError::invalid)?;
        let part = plan.part().expect("a log query reads records");
        part.runner().map_err(QueryError::invalid)?;
        Ok(part.clone())
    }

    /// Lists the batches of `range`, or reads a page of them. Returns the answer of each scan.
    pub(super) async fn export(
        &self,
        (scope, tenant): (&Scope, &str),
        log: LogExpr,
        range: TimeRange,
        page: Option<PageQuery>,
    ) -> Result<Evaluated<Vec<Exported>>, QueryError> {
        check_tenant(scope, tenant)?;
        let query = ExportQuery { part: self.check_export(log, range)?, tenant: tenant.to_owned(), page };
        let exported = |outcome| if let Outcome::Export(exported) = outcome { Some(exported) } else { None };
        self.scan_and_merge(scope, Work::Export(Box::new(query)), move |all| {
            Ok(all.into_iter().filter_map(exported).collect())
        })
        .await
    }
}

impl PageQuery {
    /// Parses [`PageHead::marks`].
    pub fn parse_marks(text: &str) -> Option<BTreeMap<u64, u32>> {
        let parse = |(mark, rows)| Some((u64::from_str_radix(mark, 16).ok()?, u32::from_str_radix(rows, 16).ok()?));
        text.split_terminator(',').map(|pair| pair.split_once(':').and_then(parse)).collect()
    }
}

fn check_tenant(scope: &Scope, tenant: &str) -> Result<(), QueryError> {
    if !scope.tenants.iter().any(|other| other == tenant) {
        return Err(QueryError::invalid("parameter tenant: must be one of the tenants of the request"));
    }
    Ok(())
}

/// Returns the deletions that concern a tenant in `range`. A request has the id of its erasure, as in [`Deletions`].
fn deleted_times(table: &DeletionTable, tenant: &str, range: TimeRange) -> BTreeMap<String, DeletedTime> {
    let mut times = BTreeMap::new();
    for row in table.rows().filter(|row| row.tenant == tenant || tenant == ALERTS_TENANT) {
        let TimeRange { start, end } = if row.tenant == tenant { row.range() } else { row.reach() };
        if start < range.end && range.start < end {
            let time = DeletedTime { start: start.as_nanos(), end: end.as_nanos(), is_cancelled: true };
            times.entry(row.erasure().id().to_string()).or_insert(time).is_cancelled &= !row.applies();
        }
    }
    times
}

/// Returns whether an export may call itself complete, and its warnings.
fn verdict(said: &Completeness) -> (bool, Vec<String>) {
    (said.supports(Claim::Exported), said.doubts().into_iter().map(|(_, sentence)| sentence).collect())
}

/// Maximum wait for the reports of forwarders. It exceeds the largest `forward.report_interval`.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(75);
const REPORTS_PAUSE: Duration = Duration::from_millis(250);
