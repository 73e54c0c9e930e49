//! Gives firing alerts a few of the lines that their series has counted, and a link to these lines on the page.

use std::cmp::Reverse;
use std::time::Duration;

use logmesh_logql::{
    BinaryOp, BinaryOperation, Expr, Grouping, LabelFilter, LogExpr, MatchOp, MatchSide, Matcher, MetricExpr,
    QueryParams, QueryResult, RangeAggregation, RangeOp, Stage,
};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::clock::rfc3339;
use tokio::time::timeout;

use super::evaluation::{Evaluation, between, concurrently};
use crate::alert::{Alert, Pairs};
use crate::rule::Rule;
use crate::state::{RuleState, Tracked};

/// A search for the lines of an alert.
type Search = (LogExpr, TimeRange);

/// Reads the lines of the alerts that have none yet, or only old ones. `at` is the time of the rule's query.
pub(super) async fn attach(turn: &Evaluation<'_>, index: usize, at: Timestamp, state: &mut RuleState) {
    if turn.loaded.built_in.is_some() {
        return;
    }
    let is_due = |tracked: &&mut Tracked| {
        let is_old = |read| tracked.series.is_some() && between(read, at) >= LINES_KEPT;
        tracked.is_active() && tracked.alert.fired_at.is_some() && tracked.lines_at.is_none_or(is_old)
    };
    let mut due: Vec<_> = state.tracked.iter_mut().filter(is_due).collect();
    due.sort_by_key(|tracked| (tracked.lines_at, Reverse(tracked.alert.fired_at)));
    let (rule, mut reads) = (&turn.group.rules[index], Vec::new());
    for tracked in due {
        if reads.len() >= ALERTS_MAX && tracked.alert.link.is_some() {
            continue;
        }
        let searches = searches(rule, &tracked.series.clone().unwrap_or_else(|| own_labels(rule, &tracked.alert)), at);
        tracked.alert.link = searches.first().map(|search| link(turn, search));
        if reads.len() < ALERTS_MAX {
            tracked.lines_at = Some(at);
            reads.push(read(turn, searches, &mut tracked.alert));
        }
    }
    // An alert without its lines is better than a late one.
    let _ = timeout(READING_MAX, concurrently(reads)).await;
}

/// Uses the first search that finds lines.
async fn read(turn: &Evaluation<'_>, searches: Vec<Search>, alert: &mut Alert) {
    for search in searches.into_iter().take(SEARCHES_MAX) {
        let (expr, TimeRange { start, end }) = (Expr::Log(search.0.clone()), search.1);
        let params = QueryParams { limit: LINES_MAX, ..QueryParams::range(start, end, Duration::from_secs(1)) };
        let Ok(QueryResult::Streams(streams)) = turn.query(&expr, &params).await else { return };
        let mut entries: Vec<_> = streams.into_iter().flat_map(|stream| stream.entries).collect();
        entries.sort_by_key(|entry| entry.timestamp);
        if !entries.is_empty() {
            alert.lines = entries.into_iter().map(|entry| shortened(entry.line)).collect();
            alert.link = Some(link(turn, &search));
            return;
        }
    }
}

fn shortened(line: String) -> String {
    if line.len() > LINE_BYTES_MAX { format!("{}…", &line[..line.floor_char_boundary(LINE_BYTES_MAX)]) } else { line }
}

/// Returns the labels that an alert has from its series.
fn own_labels(rule: &Rule, alert: &Alert) -> Pairs {
    let mut labels = alert.labels.clone();
    labels.retain(|name, _| name != "alertname" && rule.labels().all(|(own, _)| own != name));
    labels
}

/// Returns the searches that may find the lines of the series with these labels, the most likely first.
pub(super) fn searches(rule: &Rule, labels: &Pairs, at: Timestamp) -> Vec<Search> {
    match (&rule.condition, &rule.expr) {
        (Some(condition), _) => vec![condition.lines(labels, at)],
        (None, Expr::Metric(metric)) => searches_in(metric, labels.clone(), at),
        (None, Expr::Log(_)) => Vec::new(),
    }
}

/// Follows a series back to its lines. An empty value in `labels` stands for a label that the lines lack.
fn searches_in(expr: &MetricExpr, mut labels: Pairs, at: Timestamp) -> Vec<Search> {
    match expr {
        MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => Vec::new(),
        MetricExpr::Range(range) => vec![search_of(range, with_grouping(labels, range.grouping.as_ref()), at)],
        MetricExpr::Vector(of) => searches_in(&of.of, with_grouping(labels, of.grouping.as_ref()), at),
        MetricExpr::LabelReplace(replace) => {
            labels.remove(&replace.target);
            searches_in(&replace.of, labels, at)
        }
        MetricExpr::Binary(BinaryOperation { op, matching, left, right, .. }) => {
            let group = matching.as_ref().and_then(|matching| matching.group.as_ref());
            labels.retain(|name, _| group.is_none_or(|group| !group.include.contains(name)));
            let is_right = group.is_some_and(|group| group.many == MatchSide::Right);
            let (first, second) = if is_right { (right, left) } else { (left, right) };
            let mut searches = searches_in(first, labels.clone(), at);
            if *op == BinaryOp::Or || searches.is_empty() {
                searches.extend(searches_in(second, labels, at));
            }
            searches
        }
    }
}

fn with_grouping(mut labels: Pairs, grouping: Option<&Grouping>) -> Pairs {
    if let Some(Grouping::By(names)) = grouping {
        for name in names {
            labels.entry(name.clone()).or_default();
        }
    }
    labels
}

fn search_of(range: &RangeAggregation, mut labels: Pairs, at: Timestamp) -> Search {
    let text = |name, op, value| LabelFilter::Text(Matcher { name, op, value });
    let (mut log, mut length) = (range.log.clone(), range.range.0);
    let is_selected = |name: &str| log.selector.matchers.iter().any(|own| own.name == name && own.op == MatchOp::Equal);
    let keeps_labels = !log.stages.iter().any(|stage| matches!(stage, Stage::LabelFormat(_)));
    labels.retain(|name, _| !(keeps_labels && is_selected(name)));
    if range.op == RangeOp::AbsentOverTime {
        // The window has no lines, so the last ones before it are shown.
        (labels, length) = (Pairs::new(), length.saturating_add(BEFORE_ABSENCE_NANOS));
    }
    let unwrapped = range.unwrap.iter().flat_map(|unwrap| {
        unwrap.filters.iter().cloned().chain([text(unwrap.label.clone(), MatchOp::NotEqual, String::new())])
    });
    let of_series = labels.into_iter().map(|(name, value)| text(name, MatchOp::Equal, value));
    log.stages.extend(unwrapped.chain(of_series).map(Stage::LabelFilter));
    // A window includes its end, and a search its start.
    let end = at.as_nanos().saturating_sub(range.offset.0).saturating_add(1);
    (log, TimeRange { start: Timestamp::from_nanos(end.saturating_sub(length)), end: Timestamp::from_nanos(end) })
}

/// Returns the address of a search on the page. Its range is widened to whole seconds.
fn link(turn: &Evaluation<'_>, (log, range): &Search) -> String {
    let second = |time: Timestamp| rfc3339(Timestamp::from_nanos(time.as_nanos() / SECOND_NANOS * SECOND_NANOS));
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("query", &log.to_string()).append_pair("start", &second(range.start));
    query.append_pair("end", &second(range.end.saturating_add(Duration::from_secs(1))));
    query.append_pair("tenant", &turn.loaded.stored.tenant);
    format!("{}/?{}", turn.ruler.parts.settings.external_url, query.finish())
}

/// Maximum lines of an alert. They are the newest of its window.
const LINES_MAX: u32 = 3;
/// Maximum length of such a line. The rest is cut.
const LINE_BYTES_MAX: usize = 500;
/// Maximum alerts of a rule whose lines are read in one evaluation. The others get theirs in the next ones.
const ALERTS_MAX: usize = 20;
/// Maximum searches for one alert, if its query has alternatives.
const SEARCHES_MAX: usize = 3;
/// Maximum time by which reading lines delays the alerts of a rule.
const READING_MAX: Duration = Duration::from_secs(3);
/// The age at which the lines of an alert that still fires are read again.
const LINES_KEPT: Duration = Duration::from_mins(30);
const SECOND_NANOS: i64 = 1_000_000_000;
/// How long before the window of an absence its last lines are searched.
const BEFORE_ABSENCE_NANOS: i64 = 3600 * SECOND_NANOS;
