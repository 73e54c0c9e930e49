//! The history of alerts. Each change of a phase is a record in a reserved tenant, so it is replicated and expires.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_api::alerts::states::{Event, show_value};
use logmesh_logql::{LabelFilter, LogExpr, MatchOp, Matcher, QueryParams, Selector, Stage};
use logmesh_protocol::query::{Completeness, Doubt};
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

/// The number of things that the history of a rule lacks.
pub(super) enum Gap {
    /// The changes of one evaluation beyond [`CHANGES_MAX`].
    Changes(usize),
    /// The evaluations that were skipped.
    Evaluations(u64),
}

impl History {
    /// Records the changes of an evaluation. Never waits.
    pub(super) fn record(&self, group: &StoredGroup, rule: &str, at: Timestamp, changes: Vec<Change>) {
        let masks = self.deleted.borrow().masks.clone();
        if changes.len() > CHANGES_MAX {
            let (tenant, count) = (tenant_name(&group.tenant), changes.len() - CHANGES_MAX);
            warn!(tenant, rule, count, "the history leaves out changes of a rule, because they are too many");
            self.record_gap(group, rule, at, Gap::Changes(count));
        }
        for Change { phase, mut alert } in changes.into_iter().take(CHANGES_MAX) {
            alert.strip_if(|quoted| masks.erases(quoted));
            alert.blank(&masks.texts);
            let mut bytes = 0;
            alert.annotations.retain(|_, text| {
                bytes += text.len();
                bytes <= ANNOTATIONS_BYTES_MAX
            });
            let (state, value) = (phase.name().to_owned(), show_value(alert.value));
            let (labels, annotations) = (alert.labels, alert.annotations);
            let event = Event { state, labels, annotations, value, ..self.event(group, rule, at) };
            let level = if phase == Phase::Firing { Level::Warn } else { Level::Info };
            let mut record = record_of(group, &event, level);
            if let Some(quoted) = &alert.quoted {
                record = record.with(Quoted::NAME, serde_json::json!(quoted));
            }
            self.recorder.record(record);
        }
    }

    /// Records that the history of a rule lacks something. Never waits.
    pub(super) fn record_gap(&self, group: &StoredGroup, rule: &str, at: Timestamp, gap: Gap) {
        let (state, count, summary) = match gap {
            Gap::Changes(count) => ("omitted", count as u64, "changes of this evaluation that are not listed"),
            Gap::Evaluations(count) => ("skipped", count, "evaluations before this one that were too late"),
        };
        let event = Event {
            state: state.to_owned(),
            labels: [("alertname".to_owned(), rule.to_owned())].into(),
            annotations: [("summary".to_owned(), format!("{summary}: {count}"))].into(),
            value: show_value(count as f64),
            ..self.event(group, rule, at)
        };
        self.recorder.record(record_of(group, &event, Level::Warn));
    }

    /// Returns the fields that all events of an evaluation share.
    fn event(&self, group: &StoredGroup, rule: &str, at: Timestamp) -> Event {
        let (namespace, group) = (group.namespace.clone(), group.spec.name.clone());
        Event {
            time: rfc3339(at),
            namespace,
            group,
            rule: rule.to_owned(),
            node: self.node.clone(),
            ..Event::default()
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
    // The recorder does not know whose events it has dropped.
    let dropped = Box::new(LabelFilter::Text(is("event", "dropped")));
    let or_dropped = |matcher| LabelFilter::Or(Box::new(LabelFilter::Text(matcher)), dropped.clone());
    let stages = filters.map(or_dropped).map(Stage::LabelFilter).collect();
    let log = LogExpr { selector: Selector { matchers: vec![is("service_name", "logmesh")] }, stages };
    let mut reserved = Scope::new(vec![ALERTS_TENANT.to_owned()], None);
    reserved.charged = scope.charged;
    let params = QueryParams { limit, ..QueryParams::range(range.start, range.end, Duration::from_secs(1)) };
    let (streams, mut completeness) = queries.read_streams(&reserved, log, &params).await?;
    let entries = streams.iter().flat_map(|stream| &stream.entries);
    let mut events: Vec<Event> = entries.clone().filter_map(|entry| serde_json::from_str(&entry.line).ok()).collect();
    if events.len() < entries.count() {
        completeness.note_doubt(Doubt::Unsearched, "changes may be missing, because a node had too many at once");
    }
    events.sort_by_cached_key(|event| std::cmp::Reverse(event.time.parse::<jiff::Timestamp>().ok()));
    // A takeover or a partition can evaluate the same time twice.
    let mut seen = BTreeSet::new();
    events.retain(|Event { time, namespace, group, state, labels, .. }| {
        seen.insert(serde_json::json!([time, namespace, group, state, labels]).to_string())
    });
    Ok((events, completeness))
}

fn record_of(group: &StoredGroup, event: &Event, level: Level) -> OwnRecord {
    let line = serde_json::to_string(event).expect("plain fields can be written as JSON");
    let record = OwnRecord::new(level, &event.state, String::new()).with_details(line).with("rule", &event.rule);
    record.with("tenant", tenant_name(&group.tenant)).with("owner", id_of(&group.tenant, group.selector.as_deref(), ""))
}

fn tenant_name(tenant: &str) -> &str {
    if tenant.is_empty() { "logmesh:mesh" } else { tenant }
}

/// Maximum recorded changes of one evaluation of a rule, so that it cannot displace those of other rules.
const CHANGES_MAX: usize = 1000;
/// Maximum size of the annotations of an event. Further ones are left out.
const ANNOTATIONS_BYTES_MAX: usize = 16 << 10;
