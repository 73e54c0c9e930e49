//! Compares the two log queries of a ratio by their text.

use logmesh_logql::{CompareOp, ERROR, LabelFilter, LineFilter, LineOp, LogExpr, MatchOp, Matcher, Stage};

/// Returns whether `part` has all matchers and stages of `whole`, and a further condition.
pub(super) fn is_part(part: &LogExpr, whole: &LogExpr) -> bool {
    let (own, others) = (&part.selector.matchers, &whole.selector.matchers);
    let has_more = own.iter().any(|matcher| !others.contains(matcher))
        || part.stages.iter().any(|stage| stage.is_filter() && !whole.stages.contains(stage));
    has_more
        && others.iter().all(|matcher| own.contains(matcher))
        && whole.stages.iter().all(|stage| part.stages.contains(stage))
}

/// Returns queries for the lines of `whole` that `part` lacks: one for each further condition, the last first.
pub(super) fn remainders(part: &LogExpr, whole: &LogExpr) -> Vec<LogExpr> {
    // A filter on errors of a parser is no reason for an alert, and keeps the next filters right.
    let is_about_errors =
        |stage: &Stage| matches!(stage, Stage::LabelFilter(LabelFilter::Text(it)) if it.name == ERROR);
    let is_further = |stage: &Stage| stage.is_filter() && !whole.stages.contains(stage) && !is_about_errors(stage);
    let with = |at: Option<usize>, negation: Stage| {
        let kept = part.stages.iter().enumerate().filter(|(own, stage)| Some(*own) == at || !is_further(stage));
        let kept = kept.map(|(own, stage)| if Some(own) == at { &negation } else { stage });
        let stages = at.is_none().then_some(&negation).into_iter().chain(kept).cloned().collect();
        LogExpr { selector: whole.selector.clone(), stages }
    };
    let stages = part.stages.iter().enumerate().rev().filter(|(_, stage)| is_further(stage));
    let matchers = part.selector.matchers.iter().filter(|matcher| !whole.selector.matchers.contains(matcher));
    let matchers = matchers.map(|matcher| with(None, Stage::LabelFilter(negated(&LabelFilter::Text(matcher.clone())))));
    stages.filter_map(|(at, stage)| Some(with(Some(at), negated_stage(stage)?))).chain(matchers).collect()
}

fn negated_stage(stage: &Stage) -> Option<Stage> {
    use LineOp::{Contains, Match, NotContains, NotMatch, NotPattern, NotWords, Pattern, Words};
    match stage {
        Stage::LabelFilter(filter) => Some(Stage::LabelFilter(negated(filter))),
        Stage::LineFilter(filter) => {
            let pairs = [(Contains, NotContains), (Match, NotMatch), (Pattern, NotPattern), (Words, NotWords)];
            Some(Stage::LineFilter(LineFilter { op: opposite(filter.op, &pairs), ..filter.clone() }))
        }
        _ => None,
    }
}

fn negated(filter: &LabelFilter) -> LabelFilter {
    use CompareOp::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
    match filter.clone() {
        LabelFilter::Text(matcher) => {
            let pairs = [(MatchOp::Equal, MatchOp::NotEqual), (MatchOp::Match, MatchOp::NotMatch)];
            LabelFilter::Text(Matcher { op: opposite(matcher.op, &pairs), ..matcher })
        }
        LabelFilter::Compare { name, op, value } => {
            let op = opposite(op, &[(Equal, NotEqual), (Greater, LessOrEqual), (Less, GreaterOrEqual)]);
            LabelFilter::Compare { name, op, value }
        }
        LabelFilter::Ip { name, negative, pattern } => LabelFilter::Ip { name, negative: !negative, pattern },
        LabelFilter::And(one, other) => LabelFilter::Or(negated(&one).into(), negated(&other).into()),
        LabelFilter::Or(one, other) => LabelFilter::And(negated(&one).into(), negated(&other).into()),
    }
}

fn opposite<Op: Copy + PartialEq>(op: Op, pairs: &[(Op, Op)]) -> Op {
    let mut both_ways = pairs.iter().flat_map(|&(one, other)| [(one, other), (other, one)]);
    both_ways.find(|(own, _)| *own == op).expect("the pairs have all operators").1
}
