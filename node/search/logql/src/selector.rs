//! Compiled matchers for the labels of streams and for label filters.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::OnceLock;

use logmesh_base::moved::{self, MOVED_LABELS, may_lack};
use logmesh_base::record::{Labels, metadata_pairs};
use logmesh_base::rows::Rows;
use logmesh_base::selection::{Known, Required};
use logmesh_template::regexes::{TextRegex, anchored};

use crate::ast::{MatchOp, Matcher, Selector};
use crate::error::PlanError;

/// A compiled selector.
#[derive(Clone, Debug)]
pub struct StreamMatcher {
    selector: Selector,
    tests: Vec<TextTest>,
    required: OnceLock<Vec<Required>>,
}

impl StreamMatcher {
    /// Compiles a selector.
    pub fn new(selector: &Selector) -> Result<Self, PlanError> {
        let tests = selector.matchers.iter().map(TextTest::new).collect::<Result<_, _>>()?;
        Ok(Self { selector: selector.clone(), tests, required: OnceLock::new() })
    }

    /// Returns whether the selector matches exactly these labels. To select records, use [`StreamMatcher::may_match`].
    pub fn matches(&self, labels: &Labels) -> bool {
        self.tests.iter().all(|test| test.matches(labels.value(&test.name).unwrap_or_default()))
    }

    /// Returns whether the selector matches all records of a stream or, if it [is open](StreamMatcher::is_open), perhaps some.
    pub fn may_match(&self, labels: &Labels) -> bool {
        self.tests.iter().all(|test| match labels.value(&test.name) {
            Some(value) => test.matches(value),
            None => test.matches("") || may_lack(labels, &test.name),
        })
    }

    /// Returns whether each record of a stream decides, because a label of the selector has become metadata.
    pub fn is_open(&self, labels: &Labels) -> bool {
        labels.value(MOVED_LABELS).is_some()
            && self.tests.iter().any(|test| may_lack(labels, &test.name))
            && self.may_match(labels)
    }

    /// Returns whether the selector matches the labels with which a record was sent. It needs the whole metadata.
    pub fn matches_record(&self, labels: &Labels, metadata: &[u8]) -> bool {
        let pairs = metadata_pairs(metadata);
        let moved = |name: &str| moved::value(&pairs, name).filter(|_| may_lack(labels, name));
        self.tests.iter().all(|it| it.matches(labels.value(&it.name).or_else(|| moved(&it.name)).unwrap_or_default()))
    }

    /// Returns whether the selector matches, or `None` if that depends on a label for which `value_of` returns `None`.
    pub fn decide<'a>(&self, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<bool> {
        self.decide_for_all(&|name| value_of(name).map_or(Known::Nothing, Known::Value))
    }

    /// Returns whether the selector matches all streams of a set or none of them, or `None` if too little is known.
    pub fn decide_for_all<'a>(&self, known: &dyn Fn(&str) -> Known<'a>) -> Option<bool> {
        let mut decision = Some(true);
        for (test, Matcher { op, value, .. }) in self.tests.iter().zip(&self.selector.matchers) {
            let matches = match (known(&test.name), op, value.as_str()) {
                (Known::Value(value), ..) => Some(test.matches(value)),
                (Known::Present, _, "") => Some(!test.matches("")),
                (Known::Present, MatchOp::Match | MatchOp::NotMatch, ".+" | ".*") => Some(*op == MatchOp::Match),
                (Known::Present | Known::Nothing, ..) => None,
            };
            if matches == Some(false) {
                return matches;
            }
            decision = decision.and(matches);
        }
        decision
    }

    /// Returns labels with which all matching records were sent.
    pub fn required(&self) -> &[Required] {
        let of = |Matcher { name, op, value }: &Matcher| match op {
            MatchOp::Equal if !value.is_empty() => Some(Required::one_of(name, [value])),
            MatchOp::Match => crate::conditions::required(name, value),
            MatchOp::Equal | MatchOp::NotEqual | MatchOp::NotMatch => None,
        };
        self.required.get_or_init(|| self.selector.matchers.iter().filter_map(of).collect())
    }

    /// Returns whether the selector tests a label.
    pub fn needs_label(&self, name: &str) -> bool {
        self.tests.iter().any(|test| test.name == name)
    }

    /// Returns the selector.
    pub fn selector(&self) -> &Selector {
        &self.selector
    }

    /// Returns whether every matcher also accepts streams without its label. Such a selector may match all streams.
    pub(crate) fn matches_empty_everywhere(&self) -> bool {
        self.tests.iter().all(|test| test.matches(""))
    }
}

/// Returns labels with which the records of each of these selectors were sent.
pub fn required_by_all(selectors: &[StreamMatcher]) -> Vec<Required> {
    let each = selectors.iter().map(|selector| selector.required().to_vec());
    each.reduce(|all, one| all.into_iter().filter(|label| one.contains(label)).collect()).unwrap_or_default()
}

/// Returns the rows of [open](StreamMatcher::is_open) streams that match none of these selectors.
pub fn unselected(selectors: &[StreamMatcher], rows: &Rows) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    for stream in rows.streams.iter().filter(|stream| selectors.iter().any(|it| it.is_open(&stream.labels))) {
        let matches = |row: usize| selectors.iter().any(|it| it.matches_record(&stream.labels, rows.metadata_of(row)));
        found.extend(stream.rows.clone().filter(|row| !matches(*row)));
    }
    found
}

/// Returns `rows` without the [`unselected`] ones.
pub fn selected<'a>(selectors: &[StreamMatcher], rows: &'a Rows) -> Cow<'a, Rows> {
    let others = unselected(selectors, rows);
    if others.is_empty() { Cow::Borrowed(rows) } else { Cow::Owned(rows.without(&others)) }
}

impl fmt::Display for StreamMatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.selector.fmt(f)
    }
}

/// A compiled matcher.
#[derive(Clone, Debug)]
pub(crate) struct TextTest {
    pub(crate) name: String,
    check: Check,
}

#[derive(Clone, Debug)]
enum Check {
    Equal(String),
    NotEqual(String),
    Match(TextRegex),
    NotMatch(TextRegex),
}

impl TextTest {
    pub(crate) fn new(matcher: &Matcher) -> Result<Self, PlanError> {
        let check = match matcher.op {
            MatchOp::Equal => Check::Equal(matcher.value.clone()),
            MatchOp::NotEqual => Check::NotEqual(matcher.value.clone()),
            MatchOp::Match => Check::Match(anchored(&matcher.value)?),
            MatchOp::NotMatch => Check::NotMatch(anchored(&matcher.value)?),
        };
        Ok(Self { name: matcher.name.clone(), check })
    }

    /// Returns whether the value matches. A missing label has an empty value.
    pub(crate) fn matches(&self, value: &str) -> bool {
        match &self.check {
            Check::Equal(wanted) => value == wanted,
            Check::NotEqual(unwanted) => value != unwanted,
            Check::Match(regex) => regex.is_match(value),
            Check::NotMatch(regex) => !regex.is_match(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::proptest;
    use proptest::sample::select;

    use super::*;

    fn matcher(op: MatchOp, value: &str) -> StreamMatcher {
        StreamMatcher::new(&Selector { matchers: vec![Matcher { name: "a".into(), op, value: value.into() }] }).unwrap()
    }

    #[test]
    fn expressions_require_their_values_or_beginnings() {
        for (regex, texts, is_prefix) in [
            ("(?i)Disks", &["disks"][..], false),
            ("(web|Shop)", &["shop", "web"], false),
            ("^shop-.*", &["shop-"], true),
            ("shop-(a.+|b)-c", &["shop-a", "shop-b"], true),
            ("shop|.*", &[], false),
            ("shop|", &[], false),
        ] {
            let expected = (!texts.is_empty()).then(|| Required { is_prefix, ..Required::one_of("a", texts) });
            assert_eq!(matcher(MatchOp::Match, regex).required(), expected.as_slice(), "{regex}");
        }
    }

    proptest! {
        #[test]
        fn the_facts_for_indexes_agree_with_the_matcher(
            op in select(&[MatchOp::Equal, MatchOp::NotEqual, MatchOp::Match, MatchOp::Match, MatchOp::NotMatch][..]),
            parts in vec(select(&["k", "S", "é", "(?i)", "|", ".+", ".*", "k?", "(k|s.)", "[ks]", "s+", "$"][..]), 0..5),
            values in vec("[kKsSéÉſ\u{212a}]{0,3}", 200),
        ) {
            let matcher = matcher(op, &parts.concat());
            for value in values {
                let matches = matcher.decide(|_| Some(&value)).unwrap();
                assert!(!matches || matcher.required().iter().all(|it| it.admits(&value)), "{matcher} {value}");
                assert!(value.is_empty() || matcher.decide_for_all(&|_| Known::Present) != Some(!matches));
            }
        }
    }
}
