//! Compiled matchers for the labels of streams and for label filters.

use std::fmt;

use logmesh_base::record::Labels;
use logmesh_template::regexes::{TextRegex, anchored};

use crate::ast::{MatchOp, Matcher, Selector};
use crate::error::PlanError;

/// A compiled selector.
#[derive(Clone, Debug)]
pub struct StreamMatcher {
    selector: Selector,
    tests: Vec<TextTest>,
}

impl StreamMatcher {
    /// Compiles a selector.
    pub fn new(selector: &Selector) -> Result<Self, PlanError> {
        let tests = selector.matchers.iter().map(TextTest::new).collect::<Result<_, _>>()?;
        Ok(Self { selector: selector.clone(), tests })
    }

    /// Returns whether the selector matches a stream with these labels.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.tests.iter().all(|test| test.matches(labels.value(&test.name).unwrap_or_default()))
    }

    /// Returns whether the selector matches, or `None` if that depends on a label for which `value_of` returns `None`.
    pub fn decide<'a>(&self, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<bool> {
        let mut decision = Some(true);
        for test in &self.tests {
            match value_of(&test.name) {
                Some(value) if !test.matches(value) => return Some(false),
                Some(_) => {}
                None => decision = None,
            }
        }
        decision
    }

    /// Returns the names and values of labels that all matching streams have.
    pub fn required(&self) -> Vec<(&str, &str)> {
        let matchers = self.selector.matchers.iter();
        let equal = matchers.filter(|matcher| matcher.op == MatchOp::Equal && !matcher.value.is_empty());
        equal.map(|matcher| (matcher.name.as_str(), matcher.value.as_str())).collect()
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
