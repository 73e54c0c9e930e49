//! Finds the parts of a query that make it read more than another spelling would.

use super::origins::Origins;
use super::{STAGES_MAX, conjuncts, drops_errors};
use crate::ast::{CompareOp, Grouping, LabelFilter, LineFilter, LineOp, LinePattern, MatchOp, Quantity, Stage};
use crate::plan::{Leaf, Part, Work};

impl Part {
    /// Returns advice for a query that reads many blocks. It depends on the text of the query alone.
    pub fn hints(&self) -> Vec<String> {
        let mut hints: Vec<String> = match self.work() {
            Work::Log(log) => of_stages(&log.stages),
            Work::Metric { leaves, .. } => {
                let of_leaf =
                    |leaf: &Leaf| of_stages(&leaf.aggregation.log.stages).into_iter().chain(of_grouping(leaf));
                leaves.iter().flat_map(of_leaf).collect()
            }
        };
        hints.sort();
        hints.dedup();
        hints.truncate(HINTS_MAX);
        hints
    }
}

fn of_stages(stages: &[Stage]) -> Vec<String> {
    let (mut origins, mut hints) = (Origins::new(), Vec::new());
    let has_label_filter = stages.iter().any(|stage| matches!(stage, Stage::LabelFilter(_)));
    for (at, stage) in stages.iter().enumerate().take(STAGES_MAX) {
        match stage {
            Stage::LineFilter(filter) => hints.extend(of_line_filter(filter).filter(|_| !has_label_filter)),
            Stage::LabelFilter(filter) => {
                let drops_errors = drops_errors(&stages[at..]);
                hints.extend(conjuncts(filter).into_iter().filter_map(|test| of_test(&origins, test, drops_errors)));
            }
            _ => origins.add(stage),
        }
    }
    hints
}

/// Returns a hint for the search for a short value with a digit, for which an index has no key.
fn of_line_filter(filter: &LineFilter) -> Option<String> {
    let (LineOp::Contains, [LinePattern::Text(text)]) = (filter.op, &filter.alternatives[..]) else { return None };
    let is_short = text.len() < ID_BYTES && text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_short && text.bytes().any(|byte| byte.is_ascii_digit())).then(|| {
        format!(
            "`|= \"{text}\"` skips few blocks, because the text can be part of a longer word; search for the whole word \
             with `|* \"{text}\"`, or for the value of a field, as in `| json | FIELD=\"{text}\"`"
        )
    })
}

fn of_test(origins: &Origins<'_>, test: &LabelFilter, drops_errors: bool) -> Option<String> {
    match test {
        LabelFilter::Text(matcher) if matcher.op == MatchOp::Equal && origins.is_computed(&matcher.name) => {
            Some(format!(
                "the filter on `{}` skips no blocks, because a stage before it computes the label or changes the line; filter \
             on the stored field or text before that stage",
                matcher.name
            ))
        }
        LabelFilter::Compare { name, op, value: Quantity::Number(_) }
            if *op != CompareOp::NotEqual && !drops_errors && origins.has_default(name) =>
        {
            Some(format!(
                "the comparison of `{name}` skips no blocks, because lines without the field pass it with an error; add \
                 `| __error__=\"\"` after it"
            ))
        }
        _ => None,
    }
}

/// Returns a hint for an aggregation that makes a label of each field.
fn of_grouping(leaf: &Leaf) -> Option<String> {
    let stages = &leaf.aggregation.log.stages;
    let extracts_all =
        |stage: &Stage| matches!(stage, Stage::Json(fields) | Stage::Logfmt { fields, .. } if fields.is_empty());
    let keeps_few = stages.iter().any(|stage| matches!(stage, Stage::Keep(_)));
    (!matches!(leaf.key, Grouping::By(_)) && stages.iter().any(extracts_all) && !keeps_few).then(|| {
        "each field of a line becomes a label of its series, so whole lines are read; group by the labels that you need, as \
         in `sum by (level) (…)`"
            .to_owned()
    })
}

/// Minimum length of the tokens with a digit that a line filter can look up in an index.
const ID_BYTES: usize = 12;
const HINTS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use logmesh_base::time::Timestamp;

    use crate::{QueryParams, parse, plan};

    #[test]
    fn only_slow_spellings_get_a_hint() {
        let cases = [
            (r#"{a="b"} |= "u8""#, Some("FIELD=\"u8\"")),
            (r#"{a="b"} |= "u8" | json | user="u8""#, None),
            (r#"{a="b"} |= "timeout" |= "4bf92f3577b34da6""#, None),
            (r#"{a="b"} | json | label_format u="{{.user}}!" | u="u8!""#, Some("filter on `u`")),
            (r#"{a="b"} | json | label_format u=user | u="u8" | __error__="""#, None),
            (r#"{a="b"} | json s="status" | s >= 500"#, Some("comparison of `s`")),
            (r#"{a="b"} | json s="status" | s >= 500 | __error__="""#, None),
            (r#"{a="b"} | json | status >= 500"#, None),
            (r#"count_over_time({a="b"} | logfmt [1m])"#, Some("sum by")),
            (r#"sum by (level) (count_over_time({a="b"} | logfmt [1m]))"#, None),
        ];
        let params = QueryParams::range(Timestamp::from_nanos(0), Timestamp::from_nanos(1), Duration::from_secs(1));
        for (query, expected) in cases {
            let hints = plan(&parse(query).unwrap(), &params).unwrap().part().unwrap().hints();
            let is_expected = hints.iter().zip(expected).all(|(hint, expected)| hint.contains(expected));
            assert!(is_expected && hints.len() == expected.iter().count(), "{query}: {hints:?}");
        }
    }
}
