//! Derives from a query a condition that all passing entries meet, so that a scan can skip blocks.
//!
//! The condition may be too weak, but never too strong: a label with an unknown origin contributes nothing.

mod hints;
mod origins;
mod texts;

use logmesh_base::condition::Condition;

use crate::ast::{CompareOp, LabelFilter, LineFilter, LineOp, LinePattern, MatchOp, Matcher, Quantity, Stage};
use crate::ip::{IpRange, IpSearch};
use crate::phrase::Phrase;
use crate::plan::{Part, Work};
use origins::{Demand, Origins};
pub(crate) use texts::required;
use texts::{literals, values};

impl Part {
    /// Returns a condition that every entry meets if it contributes to the result.
    pub fn condition(&self) -> Condition {
        self.work().condition()
    }
}

impl crate::ast::LogExpr {
    /// Returns a condition that every entry meets if it passes the stages.
    pub fn condition(&self) -> Condition {
        of_stages(&self.stages)
    }
}

impl Work {
    /// Like [`Part::condition`], for the aggregations that are not left out.
    pub(crate) fn condition(&self) -> Condition {
        match self {
            Work::Log(log) => of_stages(&log.stages),
            Work::Metric { leaves, .. } => Condition::any(leaves.iter().filter(|leaf| !leaf.is_left_out).map(|leaf| {
                let filters = leaf.aggregation.unwrap.iter().flat_map(|unwrap| &unwrap.filters);
                of_stages(
                    &[leaf.aggregation.log.stages.clone(), filters.cloned().map(Stage::LabelFilter).collect()].concat(),
                )
            })),
        }
    }
}

/// Returns the condition for the entries that pass these stages.
fn of_stages(stages: &[Stage]) -> Condition {
    let (mut origins, mut conditions) = (Origins::new(), Vec::new());
    for (at, stage) in stages.iter().enumerate().take(STAGES_MAX) {
        match stage {
            Stage::LineFilter(filter) => conditions.push(origins.of_line(of_line_filter(filter))),
            Stage::LabelsOrWords(labels, words) => {
                let labels = labels.iter().map(|labels| of_label_filter(&origins, labels, false));
                let words = words.iter().map(|words| origins.of_line(of_line_filter(words)));
                conditions.push(Condition::any(labels.chain(words)));
            }
            Stage::LabelFilter(filter) => {
                conditions.push(of_label_filter(&origins, filter, drops_errors(&stages[at..])))
            }
            _ => origins.add(stage),
        }
    }
    Condition::all(conditions)
}

fn of_line_filter(filter: &LineFilter) -> Condition {
    let text = |text: &str| Condition::Text(text.into());
    Condition::any(filter.alternatives.iter().map(|pattern| match (filter.op, pattern) {
        (LineOp::NotContains | LineOp::NotMatch | LineOp::NotPattern | LineOp::NotWords, _) => Condition::ALWAYS,
        (_, LinePattern::Ip(range)) => address_text(range).unwrap_or(Condition::ALWAYS),
        (_, LinePattern::Wildcard(word)) => {
            Condition::all(word.split('*').map(|part| Phrase::new(&format!("*{part}*")).condition()))
        }
        (LineOp::Contains, LinePattern::Text(needle)) => text(needle),
        (LineOp::Match, LinePattern::Text(regex)) => literals(regex),
        (LineOp::Pattern, LinePattern::Text(pattern)) => Condition::all(pattern.split("<_>").map(text)),
        (LineOp::Words, LinePattern::Text(words)) => Phrase::new(words).condition(),
    }))
}

/// A comparison keeps a line whose value is no number, with an error, unless a later filter `drops_errors`.
fn of_label_filter(origins: &Origins<'_>, filter: &LabelFilter, drops_errors: bool) -> Condition {
    let both = |parts: [&LabelFilter; 2]| parts.map(|part| of_label_filter(origins, part, drops_errors));
    let (name, demand) = match filter {
        LabelFilter::And(left, right) => return Condition::all(both([left, right])),
        LabelFilter::Or(left, right) => return Condition::any(both([left, right])),
        LabelFilter::Text(matcher) => (&matcher.name, demand_of(matcher)),
        LabelFilter::Compare { name, op, value } => {
            let (least, greatest) = match (op, *value) {
                (CompareOp::Equal, Quantity::Number(number)) if number.is_finite() => (number, number),
                (CompareOp::Greater, Quantity::Number(number)) if number.is_finite() => {
                    (number.next_up(), f64::INFINITY)
                }
                (CompareOp::GreaterOrEqual, Quantity::Number(number)) if number.is_finite() => (number, f64::INFINITY),
                (CompareOp::Less, Quantity::Number(number)) if number.is_finite() => {
                    (-f64::INFINITY, number.next_down())
                }
                (CompareOp::LessOrEqual, Quantity::Number(number)) if number.is_finite() => (-f64::INFINITY, number),
                _ => return origins.of_label(name, &Demand::Exists),
            };
            (name, Some(Demand::Number { numbers: least..=greatest, admits_others: !drops_errors }))
        }
        LabelFilter::Ip { name, negative, pattern } => {
            let address = address_text(pattern).filter(|_| !negative);
            (name, address.map(Demand::Contains))
        }
    };
    demand.map_or(Condition::ALWAYS, |demand| origins.of_label(name, &demand))
}

/// Returns what a matcher demands of a label, or `None` if a line may pass without the label.
fn demand_of(Matcher { op, value, .. }: &Matcher) -> Option<Demand> {
    match op {
        MatchOp::Equal => (!value.is_empty()).then(|| Demand::OneOf(vec![value.clone()])),
        MatchOp::NotEqual => value.is_empty().then_some(Demand::Contains(Condition::ALWAYS)),
        MatchOp::Match => values(value),
        MatchOp::NotMatch => None,
    }
}

/// Returns the condition for a text that all addresses in the argument of `ip()` contain, if there is one.
fn address_text(range: &str) -> Option<Condition> {
    Some(Condition::Text(IpSearch::new(IpRange::new(range).ok()?).literal()?.text))
}

/// Whether these stages drop every line that has an error after the first of them.
pub(crate) fn drops_errors(stages: &[Stage]) -> bool {
    let mut later = stages.iter().enumerate().take_while(|(_, stage)| !matches!(stage, Stage::Drop(_)));
    later.any(|(at, stage)| match stage {
        // Within the first filter, only the last test sees the errors of all others.
        Stage::LabelFilter(LabelFilter::And(_, last)) if at == 0 => requires_no_error(last),
        Stage::LabelFilter(filter) => at > 0 && conjuncts(filter).into_iter().any(requires_no_error),
        _ => false,
    })
}

fn requires_no_error(filter: &LabelFilter) -> bool {
    matches!(filter, LabelFilter::Text(Matcher { name, op: MatchOp::Equal, value }) if name == "__error__" && value.is_empty())
}

/// Returns the filters that must all match for `filter` to match.
pub(crate) fn conjuncts(filter: &LabelFilter) -> Vec<&LabelFilter> {
    match filter {
        LabelFilter::And(left, right) => [conjuncts(left), conjuncts(right)].concat(),
        _ => vec![filter],
    }
}

/// Maximum stages that contribute to a condition.
const STAGES_MAX: usize = 16;
