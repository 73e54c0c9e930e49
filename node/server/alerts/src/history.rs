//! The history of alerts. Each change of a phase is a record in a reserved tenant, so it is replicated and expires.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::alerts::states::{Event, show_value};
use logmesh_logql::{LabelFilter, LogExpr, MatchOp, Matcher, QueryParams, Selector, Stage};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Deleted, QueryError, QueryService, Quoted, Scope};
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::slots::id_of;
use logmesh_runtime::recorder::{ALERTS_TENANT, Level, OwnRecord, Recorder};
use tokio::sync::watch;
use tracing::warn;

use super::groups::StoredGroup;
use super::state::{Change, Phase};

/// Records the changes of alerts.
pub struct History {
    /// Stores the events.
    pub recorder: Recorder,
    /// The name of this node.
    pub node: String,
    /// The deletions, whose lines no event may quote.
    pub deleted: watch::Receiver<Deleted>,
}

/// Selects events.
pub struct Wanted<'a> {
    /// The tenants and the selector of the reader. The empty tenant stands for the mesh.
    pub scope: Scope,
    /// The selectors of the reader's groups, which can have its matchers in another order.
    pub teams: BTreeSet<String>,
    /// The name of the rule, or `None` for all.
    pub rule: Option<&'a str>,
    /// The times of the events.
    pub range: TimeRange,
    /// Maximum number of events.
    pub limit: u32,
}

impl History {
    /// Records the changes of an evaluation. Never waits.
    pub(super) fn record(&self, group: &StoredGroup, rule: &str, at: Timestamp, changes: Vec<Change>) {
        let masks = self.deleted.borrow().masks.clone();
        if changes.len() > CHANGES_MAX {
            let (tenant, count) = (tenant_name(&group.tenant), changes.len() - CHANGES_MAX);
            warn!(tenant, rule, count, "the history leaves out changes of a rule, because they are too many");
        }
        for Change { phase, mut alert } in changes.into_iter().take(CHANGES_MAX) {
            alert.strip_if(|quoted| masks.erases(quoted));
            alert.blank(&masks.texts);
            let mut bytes = 0;
            alert.annotations.retain(|_, text| {
                bytes += text.len();
                bytes <= ANNOTATIONS_BYTES_MAX
            });
            let event = Event {
                time: rfc3339(at),
                namespace: group.namespace.clone(),
                group: group.spec.name.clone(),
                rule: rule.to_owned(),
                state: phase.name().to_owned(),
                labels: alert.labels,
                annotations: alert.annotations,
                value: show_value(alert.value),
                node: self.node.clone(),
            };
            let level = if phase == Phase::Firing { Level::Warn } else { Level::Info };
            let line = serde_json::to_string(&event).expect("plain fields can be written as JSON");
            let mut record = OwnRecord::new(level, phase.name(), String::new()).with_details(line).with("rule", rule);
            if let Some(quoted) = &alert.quoted {
                record = record.with(Quoted::NAME, serde_json::json!(quoted));
            }
            let owner = id_of(&group.tenant, group.selector.as_deref(), "");
            self.recorder.record(record.with("tenant", tenant_name(&group.tenant)).with("owner", owner));
        }
    }
}

/// Returns the events that were recorded in a range, the newest first.
pub async fn read(queries: &QueryService, wanted: Wanted<'_>) -> Result<(Vec<Event>, Completeness), QueryError> {
    let Wanted { scope, teams, rule, range, limit } = wanted;
    let is = |name: &str, value: &str| Matcher { name: name.to_owned(), op: MatchOp::Equal, value: value.to_owned() };
    let of_tenant = |tenant: &String| match &scope.owner {
        Some(own) => Vec::from_iter(teams.iter().chain([own]).map(|team| id_of(tenant, Some(team), ""))).join("|"),
        None => regex::escape(tenant_name(tenant)),
    };
    let name = if scope.owner.is_some() { "owner" } else { "tenant" };
    let visible =
        Matcher { op: MatchOp::Match, ..is(name, &Vec::from_iter(scope.tenants.iter().map(of_tenant)).join("|")) };
    let filters = [visible].into_iter().chain(rule.map(|rule| is("rule", rule)));
    let stages = filters.map(|matcher| Stage::LabelFilter(LabelFilter::Text(matcher))).collect();
    let log = LogExpr { selector: Selector { matchers: vec![is("service_name", "logmesh")] }, stages };
    let mut reserved = Scope::new(vec![ALERTS_TENANT.to_owned()], None);
    reserved.charged = scope.charged;
    let params = QueryParams { limit, ..QueryParams::range(range.start, range.end, Duration::from_secs(1)) };
    let (streams, completeness) = queries.read_streams(&reserved, log, &params).await?;
    let entries = streams.iter().flat_map(|stream| &stream.entries);
    let mut events: Vec<Event> = entries.filter_map(|entry| serde_json::from_str(&entry.line).ok()).collect();
    events.sort_by_cached_key(|event| std::cmp::Reverse(event.time.parse::<jiff::Timestamp>().ok()));
    // A takeover or a partition can evaluate the same time twice.
    let mut seen = BTreeSet::new();
    events.retain(|Event { time, namespace, group, state, labels, .. }| {
        seen.insert(serde_json::json!([time, namespace, group, state, labels]).to_string())
    });
    Ok((events, completeness))
}

fn tenant_name(tenant: &str) -> &str {
    if tenant.is_empty() { "logmesh:mesh" } else { tenant }
}

/// Maximum recorded changes of one evaluation of a rule, so that it cannot displace those of other rules.
const CHANGES_MAX: usize = 1000;
/// Maximum size of the annotations of an event. Further ones are left out.
const ANNOTATIONS_BYTES_MAX: usize = 16 << 10;
