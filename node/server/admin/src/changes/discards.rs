//! Tells queries which rules drop or sample lines, and which did so in the past.

use std::time::Duration;

use logmesh_analysis::words::all_streams;
use logmesh_intake::rules::{Action, Definition, PREFIX, reach};
use logmesh_logql::{Expr, LineFilter, LineOp, LinePattern, Stage, parse, parse_selector};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{Conditions, Discard};
use logmesh_runtime::policies::PolicyTable;

use super::history::History;
use super::subject::Subject;

/// Returns the present rules that drop or sample, and the former ones in the history.
pub fn discards(table: &PolicyTable) -> Vec<Discard> {
    let unknown = |end| Discard {
        tenant: None,
        conditions: None,
        samples: true,
        period: TimeRange { start: Timestamp::MIN, end },
    };
    if !table.rows().any(|row| row.key.starts_with(PREFIX)) {
        return Vec::from_iter(reach::of_restored(table).map(unknown));
    }
    let history = History::of(table);
    let changes = Vec::from_iter(history.kept().filter_map(|record| {
        let Subject::Rule { name } = record.subject()? else { return None };
        Some((name, record))
    }));
    let added = |name: &str, skipped: usize| changes[skipped..].iter().find(|it| it.0 == name).map(|it| it.1.time);
    let present = table.with_prefix(PREFIX).filter_map(|(key, text)| {
        let name = &key[PREFIX.len()..];
        discard(
            table,
            name,
            text,
            TimeRange { start: added(name, 0).unwrap_or(table.row(key)?.version), end: Timestamp::MAX },
        )
    });
    let former = changes.iter().enumerate().filter_map(|(at, (name, record))| {
        // The history rounds its times down.
        let end = record.time.saturating_add(Duration::from_secs(1));
        discard(
            table,
            name,
            record.before.as_ref()?,
            TimeRange { start: added(name, at + 1).unwrap_or(Timestamp::MIN), end },
        )
    });
    present.chain(former).chain(history.forgotten_before().max(reach::of_restored(table)).map(unknown)).collect()
}

fn discard(table: &PolicyTable, name: &str, text: &str, mut period: TimeRange) -> Option<Discard> {
    period.start = period.start.min(reach::of(table, name));
    let definition = serde_json::from_str::<Definition>(text).ok().filter(|it| it.action.drops())?;
    // A warning would confirm a guess at the text of a secret rule.
    let conditions = conditions(&definition).filter(|_| !logmesh_intake::rules::is_secret(name));
    Some(Discard { tenant: definition.tenant, conditions, samples: definition.action == Action::Sample, period })
}

/// Returns the conditions of a rule.
pub(super) fn conditions(Definition { selector, filter, regex, preset, .. }: &Definition) -> Option<Conditions> {
    let text = format!("{}\n{}", all_streams(), filter.as_deref().unwrap_or_default());
    let Expr::Log(mut log) = parse(&text).ok()? else { return None };
    if let Some(selector) = selector {
        log.selector = parse_selector(selector).ok()?.selector().clone();
    }
    // LogQL cannot express a preset, so it becomes a condition that no query has.
    if let Some(regex) = regex.clone().or(preset.map(|preset| format!("(?P<{preset}>)"))) {
        log.stages
            .push(Stage::LineFilter(LineFilter { op: LineOp::Match, alternatives: vec![LinePattern::Text(regex)] }));
    }
    Some(Conditions::of(&log))
}
