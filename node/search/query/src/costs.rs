//! Counts the bytes and lines of a time range and of the one before, by service, host, level and pattern.
//!
//! Patterns are found in a limited number of lines. Each is then counted in all lines, with the filter that a rule would use.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_analysis::words::all_streams;
use logmesh_api::costs::{Amount, Breakdown, Costs, Share};
use logmesh_logql::{
    self as logql, LineFilter, LineOp, LinePattern, MatchOp, Matcher, QueryParams, QueryResult, Selector, SeriesLabels,
};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::clock::rfc3339;
use tokio::time::timeout;

use super::completeness::combine;
use super::error::QueryError;
use super::service::QueryService;
use super::tenants::Scope;
use super::volume::{Grouping, VolumeQuery, VolumeSeries};
use super::wire::PatternsQuery;

/// A request for costs.
pub struct CostsQuery {
    /// The streams to count.
    pub selector: Selector,
    /// The times of their records.
    pub range: TimeRange,
    /// Maximum services, hosts and levels in the answer.
    pub rows_max: usize,
    /// Maximum patterns in the answer.
    pub patterns_max: usize,
}

/// The queries for one answer.
struct Counting<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    query: &'a CostsQuery,
    /// The range and the previous one each have [`STEPS`] of these.
    step: Duration,
    completeness: Completeness,
}

/// The amounts by a label and its value. Lines without the label have the key `None`.
type Groups = BTreeMap<Option<(&'static str, String)>, Amount>;

impl QueryService {
    /// Returns the costs without the disks.
    pub async fn costs(&self, scope: &Scope, query: &CostsQuery) -> Result<(Costs, Completeness), QueryError> {
        let step = Duration::from_nanos(query.range.nanos().div_ceil(STEPS.into()));
        let mut counting = Counting { service: self, scope, query, step, completeness: Completeness::default() };
        if query.range.nanos() < RANGE_NANOS_MIN || counting.time_of(0) < Timestamp::default() {
            return Err(QueryError::invalid("the range must have a second, and the one before it must follow 1970"));
        }
        let volumes = counting.volumes().await?;
        let mut costs = counting.breakdowns().await?;
        costs.steps = vec![0; 2 * STEPS as usize];
        for (at, cell) in volumes.iter().flat_map(|one| &one.cells) {
            costs.steps.get_mut(*at as usize).into_iter().for_each(|bytes| *bytes += cell.bytes);
        }
        let first = costs.steps.iter().position(|bytes| *bytes > 0).unwrap_or_default() as u32;
        if (STEPS / 10..STEPS).contains(&first) {
            let time = rfc3339(Timestamp::from_nanos(counting.time_of(first).as_nanos() / SECOND * SECOND));
            costs.notes.push(format!("the previous range has no lines before {time}, so growth may be overstated"));
        }
        let counted = timeout(PATTERNS_TIME_MAX, counting.add_patterns(&mut costs, &volumes)).await;
        if let Err(error) = counted.unwrap_or(Err(QueryError::TimedOut(PATTERNS_TIME_MAX))) {
            costs.notes.push(format!("patterns are missing; choose a shorter range or one service ({error})"));
        }
        costs.patterns.sort_by_key(|pattern| Reverse(pattern.amount.bytes));
        Ok((costs, counting.completeness))
    }
}

impl Counting<'_> {
    /// Returns the start of a step. Step 0 begins the previous range.
    fn time_of(&self, step: u32) -> Timestamp {
        self.query.range.end.saturating_sub(self.step * (2 * STEPS - step))
    }

    async fn volumes(&mut self) -> Result<Vec<VolumeSeries>, QueryError> {
        let query = VolumeQuery {
            range: TimeRange { start: self.time_of(0), end: self.query.range.end },
            selector: Some(self.query.selector.to_string()),
            step: Some(self.step),
            grouping: Grouping::Values(vec![SERVICE.to_owned()]),
        };
        let (series, completeness) = self.service.volume(self.scope, query).await?.into_parts();
        combine(&mut self.completeness, completeness);
        Ok(series)
    }

    async fn breakdowns(&mut self) -> Result<Costs, QueryError> {
        let all = self.query.selector.to_string();
        let (kinds, hosts) = (self.count(&all, &[SERVICE, DETECTED_LEVEL]).await?, self.count(&all, &HOSTS).await?);
        let mut total = Amount::default();
        kinds.values().for_each(|amount| total += *amount);
        Ok(Costs {
            start: rfc3339(self.time_of(STEPS)),
            end: rfc3339(self.query.range.end),
            tenants: self.scope.tenants.clone(),
            total,
            services: self.largest(grouped(&kinds, &[SERVICE])),
            hosts: self.largest(grouped(&hosts, &HOSTS)),
            levels: self.largest(grouped(&kinds, &[DETECTED_LEVEL])),
            ..Costs::default()
        })
    }

    /// Returns the amounts of a log query by some labels or metadata.
    async fn count(&mut self, log: &str, by: &[&str]) -> Result<BTreeMap<SeriesLabels, Amount>, QueryError> {
        // A window includes its end, and a range does not.
        let [middle, end] = [STEPS, 2 * STEPS].map(|step| self.time_of(step).saturating_sub(Duration::from_nanos(1)));
        let (length, mut amounts) = (self.step * STEPS, BTreeMap::<SeriesLabels, Amount>::new());
        let params = QueryParams { series_max: GROUPS_MAX, ..QueryParams::range(middle, end, length) };
        for function in [BYTES, "count"] {
            let text = format!("sum by ({}) ({function}_over_time({log} [{}ns]))", by.join(", "), length.as_nanos());
            let expr = logql::parse(&text).map_err(QueryError::invalid)?;
            let (result, completeness) = self.service.evaluate_many(self.scope, &expr, &params, |it| it).await?;
            combine(&mut self.completeness, completeness);
            let QueryResult::Matrix(series) = result else { unreachable!("a sum over a range returns a matrix") };
            for one in series {
                let Amount { bytes, lines, previous_bytes, previous_lines } = amounts.entry(one.labels).or_default();
                let (present, previous) =
                    if function == BYTES { (bytes, previous_bytes) } else { (lines, previous_lines) };
                for (time, value) in one.points {
                    *(if time > middle { &mut *present } else { &mut *previous }) = value as u64;
                }
            }
        }
        Ok(amounts)
    }

    fn largest(&self, groups: Groups) -> Breakdown {
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|(_, amount)| Reverse((amount.bytes, amount.previous_bytes)));
        let left_out = groups.len().saturating_sub(self.query.rows_max) as u64;
        let rows = groups.into_iter().take(self.query.rows_max).map(|(key, amount)| {
            let Some((label, name)) = key else { return Share { amount, ..Share::default() } };
            let (selector, filter) = match label {
                SERVICE => (self.selector_of(&name), String::new()),
                _ => (self.query.selector.to_string(), format!("| {}", equal(label, &name))),
            };
            Share { name, amount, selector, filter, ..Share::default() }
        });
        Breakdown { rows: rows.collect(), left_out }
    }

    fn selector_of(&self, service: &str) -> String {
        let (own, all) = (equal(SERVICE, service), all_streams().selector.matchers);
        let others = self.query.selector.matchers.iter().filter(|matcher| **matcher != own && !all.contains(matcher));
        Selector { matchers: others.cloned().chain([own.clone()]).collect() }.to_string()
    }

    async fn add_patterns(&mut self, costs: &mut Costs, volumes: &[VolumeSeries]) -> Result<(), QueryError> {
        if self.query.patterns_max == 0 {
            return Ok(());
        }
        let mut volumes = Vec::from_iter(volumes.iter().filter(|one| bytes_in_range(one) > 0));
        volumes.sort_by_key(|one| Reverse(bytes_in_range(one)));
        let (mut candidates, mut is_partial) = (Vec::new(), volumes.len() > SERVICES_MAX);
        for volume in volumes.into_iter().take(SERVICES_MAX) {
            let (first, end) = busiest_steps(volume);
            is_partial |= end - first < STEPS;
            let range = TimeRange { start: self.time_of(first), end: self.time_of(end) };
            candidates.extend(self.find_patterns(volume, range).await?);
        }
        costs.notes.extend(is_partial.then(|| {
            format!(
                "patterns were looked for in the busiest times of up to {SERVICES_MAX} services, so others may exist"
            )
        }));
        candidates.sort_by_key(|pattern| Reverse(pattern.amount.bytes));
        for pattern in candidates.into_iter().take(self.query.patterns_max) {
            let levels = self.count(&format!("{} {}", pattern.selector, pattern.filter), &[DETECTED_LEVEL]).await?;
            let mut amount = Amount::default();
            levels.values().for_each(|part| amount += *part);
            let main = levels.iter().max_by_key(|(_, part)| part.bytes);
            let level = main.and_then(|(labels, _)| labels.value(DETECTED_LEVEL)).map(str::to_owned);
            costs.patterns.extend((amount.lines > 0).then_some(Share { amount, level, ..pattern }));
        }
        Ok(())
    }

    /// Returns the patterns of a service, each with a guess of its bytes.
    async fn find_patterns(&mut self, volume: &VolumeSeries, range: TimeRange) -> Result<Vec<Share>, QueryError> {
        let Some((_, service)) = volume.group.first() else { return Ok(Vec::new()) };
        let selector = self.selector_of(service);
        let query = PatternsQuery { range, step: self.step * STEPS, query: selector.clone() };
        let (patterns, completeness) = self.service.patterns(self.scope, query).await?.into_parts();
        combine(&mut self.completeness, completeness);
        let weights = Vec::from_iter(
            patterns
                .iter()
                .map(|one| one.samples.iter().map(|(_, lines)| *lines as f64).sum::<f64>() * one.pattern.len() as f64),
        );
        let scale = bytes_in_range(volume) as f64 / weights.iter().sum::<f64>();
        let shares = patterns.iter().zip(weights).map(|(pattern, weight)| {
            let name = pattern.for_filter().into_owned();
            let filter = LineFilter { op: LineOp::Pattern, alternatives: vec![LinePattern::Text(name.clone())] };
            let amount = Amount { bytes: (weight * scale) as u64, ..Amount::default() };
            let (selector, service) = (selector.clone(), Some(service.clone()));
            Share { name, amount, selector, filter: filter.to_string(), service, level: None }
        });
        Ok(shares.collect())
    }
}

/// Adds up the amounts by the first of `labels` that they have.
fn grouped(amounts: &BTreeMap<SeriesLabels, Amount>, labels: &[&'static str]) -> Groups {
    let mut groups = Groups::new();
    for (series, amount) in amounts {
        let value = |label: &str| series.value(label).filter(|value| !value.is_empty()).map(str::to_owned);
        *groups.entry(labels.iter().find_map(|label| Some((*label, value(label)?)))).or_default() += *amount;
    }
    groups
}

fn equal(name: &str, value: &str) -> Matcher {
    Matcher { name: name.to_owned(), op: MatchOp::Equal, value: value.to_owned() }
}

fn bytes_in_range(volume: &VolumeSeries) -> u64 {
    volume.cells.iter().filter(|(at, _)| *at >= STEPS).map(|(_, cell)| cell.bytes).sum()
}

/// Returns the first and the end of the steps around the busiest one that have at most [`MINED_LINES_MAX`] lines.
fn busiest_steps(volume: &VolumeSeries) -> (u32, u32) {
    let cells = BTreeMap::from_iter(volume.cells.iter().copied().filter(|(at, _)| (STEPS..2 * STEPS).contains(at)));
    let mut first = cells.iter().max_by_key(|(_, cell)| cell.bytes).map_or(STEPS, |(at, _)| *at);
    let (mut end, fits) = (first + 1, |first: u32, end: u32| {
        cells.range(first..end).map(|(_, cell)| cell.entries).sum::<u64>() <= MINED_LINES_MAX
    });
    while end < 2 * STEPS && fits(first, end + 1) {
        end += 1;
    }
    while first > STEPS && fits(first - 1, end) {
        first -= 1;
    }
    (first, end)
}

const SERVICE: &str = "service_name";
/// The labels and metadata that name a host, the most exact first.
const HOSTS: [&str; 5] = ["host", "hostname", "host_name", "k8s_node_name", "node_name"];
const BYTES: &str = "bytes";
const SECOND: i64 = 1_000_000_000;
/// Minimum length of a range.
const RANGE_NANOS_MIN: u64 = SECOND as u64;
/// Number of steps in a range.
const STEPS: u32 = 100;
/// Maximum hosts, and maximum pairs of a service and a level. With more, the request fails.
const GROUPS_MAX: u32 = 100_000;
/// Maximum services in which patterns are looked for.
const SERVICES_MAX: usize = 12;
/// Maximum lines of a service in which patterns are looked for, unless one step has more. A guess.
const MINED_LINES_MAX: u64 = 200_000;
/// Time after which the answer leaves out the remaining patterns.
const PATTERNS_TIME_MAX: Duration = Duration::from_secs(30);
