//! Counts the stored records of the mesh that meet a criterion, tenant by tenant and within a time limit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::changes::{Impact, TenantImpact};
use logmesh_logql::{LogExpr, MatchOp, Matcher, QueryParams, Selector, Stream, StreamMatcher};
use logmesh_protocol::query::Claim;
use logmesh_protocol::record::Labels;
use logmesh_protocol::retention::used_classes;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Grouping, QueryError, Scope, VolumeCell, VolumeQuery, fitting};
use logmesh_runtime::clock::{Clock, rfc3339};
use logmesh_runtime::facts;
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_settings::config::show_duration;
use tokio::time::{Instant, timeout_at};

use crate::services::Services;

/// A question about stored records.
pub(super) struct Survey {
    /// The effect on the records that meet the criterion.
    pub(super) outcome: &'static str,
    /// `None` for all tenants of clients.
    pub(super) tenant: Option<String>,
    /// Tenants that the change does not concern.
    pub(super) exempt: Vec<String>,
    pub(super) depth: Depth,
    /// Limits the criterion to the records that were sent with such labels.
    pub(super) selector: Option<StreamMatcher>,
    pub(super) criterion: Criterion,
}

/// The result of a survey.
pub(super) struct Surveyed {
    pub(super) impact: Impact,
    /// The times of the records.
    pub(super) range: TimeRange,
    /// Sentences about what could not be examined.
    pub(super) warnings: Vec<String>,
}

/// The records that a survey examines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Those of the first of the `RECENT` periods that has any.
    Recent,
    /// All stored ones.
    All,
    /// Those before a time.
    Before(Timestamp),
}

/// Decides which records are affected.
pub(super) enum Criterion {
    /// Decides by the volumes of the streams, so that no line is read.
    Streams(Arc<StreamTest>),
    /// The same, with one volume for each [`STEP`].
    Rates(Arc<StreamTest>),
    /// Decides by the lines. Many lines are sampled.
    Lines(Arc<LineTest>),
}

/// Takes a tenant and its streams. Returns the number of affected records of each stream.
pub(super) type StreamTest = dyn Fn(&str, &[StreamVolume]) -> Vec<u64> + Send + Sync;
/// Takes a tenant and a stream. Returns the affected lines, as they may be shown.
pub(super) type LineTest = dyn Fn(&str, &Stream) -> Vec<String> + Send + Sync;

/// The amount of records in a stream.
pub(super) struct StreamVolume {
    pub(super) labels: Labels,
    /// The volumes with the numbers of their steps.
    pub(super) cells: Vec<(u32, VolumeCell)>,
}

/// A survey in progress.
struct Run<'a> {
    services: &'a Services,
    survey: &'a Survey,
    began: Instant,
    warnings: BTreeSet<String>,
}

impl Survey {
    /// Returns a survey of the recent records of `tenant`, or of all tenants.
    pub(super) fn recent(outcome: &'static str, tenant: Option<&str>, criterion: Criterion) -> Self {
        Self {
            outcome,
            tenant: tenant.map(str::to_owned),
            exempt: Vec::new(),
            depth: Depth::Recent,
            selector: None,
            criterion,
        }
    }

    /// Examines the records.
    pub(super) async fn run(&self, services: &Services) -> Surveyed {
        let mut run = Run { services, survey: self, began: Instant::now(), warnings: BTreeSet::new() };
        let mut impact = Impact { outcome: self.outcome.to_owned(), ..Impact::default() };
        let mut last = None;
        for (scope, range) in self.depth.ranges(Clock::timestamp()) {
            (impact.scope, impact.tenants, last) = (scope, run.all_tenants(range).await, Some(range));
            if !impact.tenants.is_empty() || run.began.elapsed() >= SAMPLING_MAX {
                break;
            }
        }
        if self.tenant.is_none() && self.depth != Depth::Recent {
            run.note_archive(&mut impact).await;
        }
        Surveyed { impact, range: last.expect("each depth has a range"), warnings: run.warnings.into_iter().collect() }
    }
}

impl Depth {
    /// Returns the time ranges to try, each with its description.
    fn ranges(self, now: Timestamp) -> Vec<(String, TimeRange)> {
        let (epoch, end) = (Timestamp::from_nanos(0), now.saturating_add(AHEAD));
        let recent = |period| {
            (
                format!("records of the last {}", show_duration(period)),
                TimeRange { start: now.saturating_sub(period), end },
            )
        };
        match self {
            Self::Recent => RECENT.map(recent).into(),
            Self::All => vec![("stored records".to_owned(), TimeRange { start: epoch, end })],
            Self::Before(end) => {
                vec![(format!("records from before {}", rfc3339(end)), TimeRange { start: epoch, end: end.max(epoch) })]
            }
        }
    }
}

impl Run<'_> {
    async fn all_tenants(&mut self, range: TimeRange) -> Vec<TenantImpact> {
        let (mut impacts, deadline) = (Vec::new(), self.began + SURVEY_MAX);
        let tenants = self.tenants(range).await;
        for (at, tenant) in tenants.iter().enumerate() {
            if at >= TENANTS_MAX || Instant::now() >= deadline {
                self.warnings.insert(format!("{} further tenants were not examined", tenants.len() - at));
                break;
            }
            let outcome = timeout_at(deadline, self.one_tenant(tenant, range)).await;
            match outcome
                .map_or_else(|_| Err("it takes too long".to_owned()), |done| done.map_err(|why| why.to_string()))
            {
                Ok(impact) => impacts.extend(Some(impact).filter(|impact| impact.records > 0)),
                Err(why) => {
                    _ = self.warnings.insert(format!("the records of tenant {tenant} were not examined: {why}"))
                }
            }
        }
        impacts
    }

    /// Says that the archive can have records of further tenants. No index lists them.
    async fn note_archive(&mut self, impact: &mut Impact) {
        let Some((_, range)) = self.survey.depth.ranges(Clock::timestamp()).pop() else { return };
        let archive =
            self.services.mesh.ask(move |replica, _| (replica.offloaded(&range), replica.is_behind_archive()));
        let hours = match archive.await {
            Some((offloaded, false)) if offloaded.is_informed && offloaded.hours.is_empty() => return,
            Some((offloaded, false)) if offloaded.is_informed => offloaded.hours.len().to_string(),
            Some(_) | None => "an unknown number".to_owned(),
        };
        if impact.tenants.is_empty() {
            impact.scope.push_str(" outside the archive");
        }
        self.warnings.insert(format!(
            "the archive has records of this time ({hours} of its hours); tenants that have records only there may not be counted"
        ));
    }

    /// Returns the tenants that this node has records of, those with a class, and those that have recently used any node.
    async fn tenants(&self, range: TimeRange) -> Vec<String> {
        if let Some(tenant) = &self.survey.tenant {
            return vec![tenant.clone()];
        }
        let held = self.services.mesh.ask(|replica, _| replica.segments()).await.unwrap_or_default();
        let (segments, store): (Vec<_>, _) =
            (held.iter().map(|held| held.segment).collect(), self.services.store.clone());
        let mut tenants =
            self.services.queries.run_blocking(move || store.tenants(range, &segments)).await.unwrap_or_default();
        tenants.extend(self.services.seen.borrow().facts.values().flat_map(|known| facts::tenants(known)));
        tenants.extend(used_classes(&self.services.policies.table()).map(|(tenant, _)| tenant.to_owned()));
        tenants.insert("default".to_owned());
        tenants.retain(|tenant| !RESERVED_TENANTS.contains(&tenant.as_str()) && !self.survey.exempt.contains(tenant));
        tenants.into_iter().collect()
    }

    async fn one_tenant(&mut self, tenant: &str, range: TimeRange) -> Result<TenantImpact, QueryError> {
        let (services, survey) = (self.services, self.survey);
        let mut streams = self.volumes(tenant, range, None).await?;
        let records = streams.iter().map(StreamVolume::records).sum();
        let impact = TenantImpact { tenant: tenant.to_owned(), records, ..TenantImpact::default() };
        if let Some(selector) = &survey.selector {
            // Only a scan with the selector reads the labels that have become metadata.
            if streams.iter().any(|stream| selector.is_open(&stream.labels)) {
                streams = self.volumes(tenant, range, Some(selector.to_string())).await?;
            }
            streams.retain(|stream| selector.may_match(&stream.labels));
        }
        match &survey.criterion {
            Criterion::Streams(test) | Criterion::Rates(test) => {
                let test = test.clone();
                services.queries.run_blocking(move || count_streams(impact, &streams, &*test)).await
            }
            Criterion::Lines(test) => self.count_lines(impact, (&streams, survey.selector.as_ref()), range, test).await,
        }
    }

    async fn volumes(
        &mut self,
        tenant: &str,
        range: TimeRange,
        selector: Option<String>,
    ) -> Result<Vec<StreamVolume>, QueryError> {
        let scope = Scope::new(vec![tenant.to_owned()], None);
        let step = matches!(self.survey.criterion, Criterion::Rates(_)).then_some(STEP);
        let query = VolumeQuery { range, selector, step, grouping: Grouping::Streams };
        let (series, completeness) = self.services.queries.volume(&scope, query).await?.into_parts();
        self.warnings.extend(completeness.objections(Claim::Settled).into_iter().take(DOUBTS_MAX));
        Ok(series.into_iter().map(|one| StreamVolume { labels: Labels::new(one.group), cells: one.cells }).collect())
    }

    /// Reads the newest lines of `streams`, and estimates the others from them.
    async fn count_lines(
        &self,
        mut impact: TenantImpact,
        (streams, selector): (&[StreamVolume], Option<&StreamMatcher>),
        mut range: TimeRange,
        test: &Arc<LineTest>,
    ) -> Result<TenantImpact, QueryError> {
        let Some((log, covered)) = query_for(streams, selector) else { return Ok(impact) };
        let (scope, selected) =
            (Scope::new(vec![impact.tenant.clone()], None), streams.iter().map(StreamVolume::records));
        let (selected, mut read): (u64, u64) = (selected.sum(), 0);
        let lines_max = if self.survey.depth == Depth::Recent { RECENT_LINES_MAX } else { LINES_MAX };
        let (scope, log, mut page_lines) = (&scope, &log, PAGE_LINES);
        loop {
            let read_page = |limit| async move {
                let params = QueryParams { limit, ..QueryParams::range(range.start, range.end, STEP) };
                Ok((self.services.queries.read_streams(scope, log.clone(), &params).await?.0, limit))
            };
            let (page, limit) = fitting(page_lines, read_page).await?;
            page_lines = limit;
            let times = || page.iter().flat_map(|stream| &stream.entries).map(|entry| entry.timestamp);
            let (lines, oldest, test) = (times().count() as u64, times().min(), test.clone());
            let tenant = impact.tenant.clone();
            let find = move || Vec::from_iter(page.iter().flat_map(|stream| test(&tenant, stream)));
            let found = self.services.queries.run_blocking(find).await?;
            impact.affected += found.len() as u64;
            impact.examples.extend(found.iter().take(EXAMPLES_MAX - impact.examples.len()).map(|line| shortened(line)));
            (read, range.end) = (read + lines, oldest.unwrap_or(range.start));
            if lines < u64::from(page_lines) || read >= lines_max || self.began.elapsed() >= SAMPLING_MAX {
                break;
            }
        }
        // Volumes also count repeated records, which a query returns once.
        let is_whole = read >= selected || (read < u64::from(page_lines) && covered == selected);
        impact.sampled = (!is_whole).then_some(read);
        impact.affected = (impact.affected as f64 * selected as f64 / read.max(1) as f64).round() as u64;
        Ok(impact)
    }
}

impl StreamVolume {
    /// Returns the number of records.
    pub(super) fn records(&self) -> u64 {
        self.cells.iter().map(|(_, cell)| cell.entries).sum()
    }
}

/// Returns a test that affects all records of the streams for which `is_affected` holds. It gets the tenant and the labels.
pub(super) fn whole_streams(is_affected: impl Fn(&str, &Labels) -> bool + Send + Sync + 'static) -> Criterion {
    Criterion::Streams(Arc::new(move |tenant, streams| {
        streams.iter().map(|stream| if is_affected(tenant, &stream.labels) { stream.records() } else { 0 }).collect()
    }))
}

fn count_streams(impact: TenantImpact, streams: &[StreamVolume], test: &StreamTest) -> TenantImpact {
    let mut affected: Vec<_> = test(&impact.tenant, streams).into_iter().zip(streams).collect();
    affected.retain(|(records, _)| *records > 0);
    affected.sort_by_key(|(records, _)| Reverse(*records));
    let examples =
        affected.iter().take(EXAMPLES_MAX).map(|(_, stream)| shortened(&stream.labels.to_string())).collect();
    TenantImpact { affected: affected.iter().map(|(records, _)| records).sum(), examples, ..impact }
}

/// Returns a query for the lines of `streams`, and the number of their records that it covers. A query must require a
/// label, so this one requires the most common.
fn query_for(streams: &[StreamVolume], selector: Option<&StreamMatcher>) -> Option<(LogExpr, u64)> {
    let mut records = BTreeMap::<&str, u64>::new();
    for stream in streams {
        stream.labels.iter().for_each(|(name, _)| *records.entry(name).or_default() += stream.records());
    }
    let (name, covered) = records.into_iter().max_by_key(|(_, records)| *records)?;
    let mut matchers = selector.map(|selector| selector.selector().matchers.clone()).unwrap_or_default();
    matchers.push(Matcher { name: name.to_owned(), op: MatchOp::NotEqual, value: String::new() });
    Some((LogExpr { selector: Selector { matchers }, stages: Vec::new() }, covered))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(EXAMPLE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The time over which rates are averaged.
pub(super) const STEP: Duration = Duration::from_mins(1);
/// The periods that count as recent.
const RECENT: [Duration; 3] = [Duration::from_hours(1), Duration::from_hours(24), Duration::from_hours(30 * 24)];
/// Time after the present that is examined, too, because the clocks of senders can be ahead.
const AHEAD: Duration = Duration::from_hours(1);
/// Maximum duration of a survey. The remaining tenants are reported as not examined.
const SURVEY_MAX: Duration = Duration::from_secs(20);
/// Time after which a survey reads only one page for each tenant, and tries no longer period.
const SAMPLING_MAX: Duration = Duration::from_secs(5);
/// Maximum tenants that are examined.
const TENANTS_MAX: usize = 100;
/// Lines in one query. Few enough that long lines stay within the size of an answer.
const PAGE_LINES: u32 = 2000;
/// Maximum recent lines of a tenant that are read.
const RECENT_LINES_MAX: u64 = 10_000;
/// Maximum lines of a tenant that are read if all records are examined.
const LINES_MAX: u64 = 200_000;
/// Maximum doubts about the records of a tenant that are reported.
const DOUBTS_MAX: usize = 3;
/// Maximum examples for each tenant.
const EXAMPLES_MAX: usize = 3;
/// Maximum characters of an example.
const EXAMPLE_CHARS_MAX: usize = 160;
