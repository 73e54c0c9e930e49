//! Derives the streams and fields without which a query can find nothing. Words and the values of fields are not among
//! them, because the failure that an alert waits for need not have happened yet.

use std::collections::BTreeSet;

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::{Expr, LabelFilter, LogExpr, MatchOp, Matcher, Stage};
use logmesh_template::regexes::anchored;

use crate::grafana::ranges_of;

/// Some lines that a query needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Need {
    /// The query for these lines.
    pub query: LogExpr,
    /// The end of a sentence that begins with "no line", such as `has the field status`.
    pub lack: String,
}

/// Returns the log queries within a query, each with a filter for the label that it unwraps.
pub fn sources(mut expr: Expr) -> Vec<LogExpr> {
    let ranges = match &mut expr {
        Expr::Log(log) => return vec![log.clone()],
        Expr::Metric(metric) => ranges_of(metric),
    };
    let mut logs = Vec::new();
    for range in ranges {
        let mut log = range.log.clone();
        log.stages.extend(range.unwrap.iter().map(|unwrap| Stage::LabelFilter(present(&unwrap.label))));
        logs.extend((!logs.contains(&log)).then_some(log));
    }
    logs
}

/// Returns the needs of a log query: its selector, each filter for one of the streams' `labels`, and each field within
/// the lines that pass these.
pub fn needs(log: &LogExpr, labels: &BTreeSet<String>) -> Vec<Need> {
    let stages = Vec::from_iter(log.stages.iter().flat_map(conjuncts));
    let selects = |stage: &Stage| !label_tests(stage, labels).is_empty();
    let query = |end: usize, replaced: Option<(usize, &Stage)>| {
        let kept = stages[..end].iter().enumerate().filter_map(|(at, stage)| match replaced {
            Some((place, other)) if place == at => Some(other),
            _ => (!stage.is_filter() || selects(stage)).then_some(stage),
        });
        let mut stages = Vec::from_iter(kept.cloned());
        stages.truncate(stages.iter().rposition(Stage::is_filter).map_or(0, |last| last + 1));
        LogExpr { selector: log.selector.clone(), stages }
    };
    let mut needs = vec![Need { query: query(0, None), lack: format!("matches {}", log.selector) }];
    for (at, stage) in stages.iter().enumerate().filter(|(_, stage)| selects(stage)) {
        let lack = format!("matches {}", label_tests(stage, labels).join(" or "));
        needs.push(Need { query: query(at + 1, None), lack });
    }
    for (at, stage) in stages.iter().enumerate().filter(|(_, stage)| !selects(stage)) {
        let mut names = Vec::from_iter(required(stage).into_iter().map(name_of));
        names.dedup();
        let either = |left, right| LabelFilter::Or(Box::new(left), Box::new(right));
        let Some(any) = names.iter().map(|name| present(name)).reduce(either) else { continue };
        let presence = match stage {
            Stage::LabelsOrWords(_, words) => Stage::LabelsOrWords(Some(any), words.clone()),
            _ => Stage::LabelFilter(any),
        };
        let mut seen = BTreeSet::new();
        names.retain(|name| seen.insert(name.to_lowercase()));
        let lack = format!("in the selected streams has the field {}", names.join(" or "));
        needs.push(Need { query: query(stages.len(), Some((at, &presence))), lack });
    }
    needs
}

/// Returns the names of the labels that a stage tests.
pub(crate) fn tested_names(stage: &Stage) -> Vec<&str> {
    tests(stage).into_iter().map(name_of).collect()
}

/// Divides a filter with `and` into stages.
fn conjuncts(stage: &Stage) -> Vec<Stage> {
    let Stage::LabelFilter(LabelFilter::And(left, right)) = stage else { return vec![stage.clone()] };
    [left, right].into_iter().flat_map(|part| conjuncts(&Stage::LabelFilter((**part).clone()))).collect()
}

/// Returns the single tests of a stage.
fn tests(stage: &Stage) -> Vec<&LabelFilter> {
    let (Stage::LabelFilter(filter) | Stage::LabelsOrWords(Some(filter), _)) = stage else { return Vec::new() };
    let (mut tests, mut filters) = (Vec::new(), vec![filter]);
    while let Some(filter) = filters.pop() {
        match filter {
            LabelFilter::And(left, right) | LabelFilter::Or(left, right) => filters.extend([&**right, &**left]),
            LabelFilter::Text(_) | LabelFilter::Compare { .. } | LabelFilter::Ip { .. } => tests.push(filter),
        }
    }
    tests
}

/// Like [`tests`], but returns none if a line can pass without their labels. The node sets the level and the errors.
fn required(stage: &Stage) -> Vec<&LabelFilter> {
    let is_optional = |test: &&LabelFilter| {
        let name = name_of(test);
        name == DETECTED_LEVEL || name.starts_with("__") || matches!(test, LabelFilter::Text(it) if !needs_label(it))
    };
    Some(tests(stage)).filter(|tests| !tests.iter().any(is_optional)).unwrap_or_default()
}

/// Returns the tests with which a stage asks for a value of one of these labels.
fn label_tests(stage: &Stage, labels: &BTreeSet<String>) -> Vec<String> {
    let texts = required(stage).into_iter().filter_map(|test| match test {
        LabelFilter::Text(matcher) if labels.contains(&matcher.name) => Some(matcher.to_string()),
        _ => None,
    });
    texts.collect()
}

/// Returns whether a matcher refuses a line without its label.
pub fn needs_label(Matcher { op, value, .. }: &Matcher) -> bool {
    let accepts_empty = || anchored(value).is_ok_and(|regex| regex.is_match(""));
    match op {
        MatchOp::Equal => !value.is_empty(),
        MatchOp::NotEqual => value.is_empty(),
        MatchOp::Match => !accepts_empty(),
        MatchOp::NotMatch => accepts_empty(),
    }
}

fn name_of(test: &LabelFilter) -> &str {
    match test {
        LabelFilter::Text(Matcher { name, .. }) | LabelFilter::Compare { name, .. } | LabelFilter::Ip { name, .. } => {
            name
        }
        LabelFilter::And(first, _) | LabelFilter::Or(first, _) => name_of(first),
    }
}

fn present(name: &str) -> LabelFilter {
    LabelFilter::Text(Matcher { name: name.to_owned(), op: MatchOp::NotEqual, value: String::new() })
}
