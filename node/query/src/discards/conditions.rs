//! Compares the conditions of a rule with those of a query, without any lines.

use logmesh_logql::{
    LabelFilter, LineFilter, LineOp, LinePattern, LogExpr, MatchOp, Matcher, Selector, Stage, StreamMatcher,
};
use logmesh_protocol::record::DETECTED_LEVEL;

/// The conditions of a log query or a rule. A line must meet all.
pub struct Conditions {
    selector: Option<StreamMatcher>,
    /// Those about the source of a line.
    sources: Vec<Condition>,
    /// Those about its content.
    contents: Vec<Condition>,
}

/// Alternatives, of which a line must pass one.
type Condition = Vec<Test>;

enum Test {
    /// The line has this text, which is in lower case.
    Text(String),
    /// A label or a field has this value.
    Value(String, String),
    Matcher(StreamMatcher),
    /// Any other test, which implies only itself.
    Other(String),
}

impl Conditions {
    /// Returns the conditions of `log`. Compiles regular expressions.
    pub fn of(log: &LogExpr) -> Self {
        let narrows = |matcher: &&Matcher| !(matcher.name == SERVICE && matcher.value == ".+");
        let mut sources = Vec::from_iter(log.selector.matchers.iter().filter(narrows).map(of_matcher));
        let mut contents = Vec::new();
        for stage in &log.stages {
            if let Stage::LabelFilter(filter) = stage {
                add_conjuncts(filter, &mut contents);
            } else if let Stage::LabelsOrWords(labels, words) = stage {
                contents.push(labels.iter().flat_map(of_labels).chain(words.iter().flat_map(of_line)).collect());
            } else if let Stage::LineFilter(filter) = stage {
                contents.extend((!filter.keeps_all()).then(|| of_line(filter)));
            }
        }
        sources.extend(contents.extract_if(.., |condition| is_about(condition, &[SERVICE, "host"])));
        Self { selector: StreamMatcher::new(&log.selector).ok(), sources, contents }
    }

    /// Tells whether this rule matches all lines of `query`, or names the content that the query asks for. A query for a
    /// whole source or level does not ask for the noise that a rule removes from it.
    pub fn aim_at(&self, query: &Self) -> bool {
        let covers_sources = query.imply(&self.sources);
        if self.contents.is_empty() {
            return covers_sources;
        }
        let is_specific = query.contents.iter().any(|condition| !is_about(condition, &[DETECTED_LEVEL]));
        (covers_sources || self.imply(&query.sources))
            && (query.imply(&self.contents) || (is_specific && self.imply(&query.contents)))
    }

    /// Tells whether no stream can match both selectors.
    pub(crate) fn exclude(&self, other: &Self) -> bool {
        let refutes = |one: &StreamMatcher, other: &StreamMatcher| {
            let equal = || one.selector().matchers.iter().filter(|matcher| matcher.op == MatchOp::Equal);
            other.decide(|name| equal().find(|it| it.name == name).map(|it| it.value.as_str())) == Some(false)
        };
        let both = self.selector.as_ref().zip(other.selector.as_ref());
        both.is_some_and(|(own, other)| refutes(own, other) || refutes(other, own))
    }

    fn imply(&self, others: &[Condition]) -> bool {
        others.iter().all(|other| {
            let implies = |own: &Condition, is_content: bool| {
                own.iter().all(|test| other.iter().any(|wanted| test.implies(wanted, is_content)))
            };
            self.sources.iter().any(|own| implies(own, false)) || self.contents.iter().any(|own| implies(own, true))
        })
    }
}

impl Test {
    /// The value of a field that `is_content` is also a text of the line.
    fn implies(&self, other: &Self, is_content: bool) -> bool {
        match (self, other) {
            (Self::Text(text), Self::Text(part)) => has_words(text, part),
            (Self::Value(_, value), Self::Text(part)) => is_content && has_words(&value.to_lowercase(), part),
            (Self::Value(name, value), Self::Value(other, wanted)) => {
                name == other && value.eq_ignore_ascii_case(wanted)
            }
            (Self::Value(name, value), Self::Matcher(matcher)) => {
                matcher.decide(|other| (other == name).then_some(value.as_str())) == Some(true)
            }
            (Self::Matcher(own), Self::Matcher(other)) => own.selector() == other.selector(),
            (Self::Other(own), Self::Other(other)) => own == other,
            (Self::Text(_) | Self::Value(..) | Self::Matcher(_) | Self::Other(_), _) => false,
        }
    }
}

fn has_words(text: &str, part: &str) -> bool {
    text.match_indices(part).any(|(at, _)| {
        !text[..at].ends_with(char::is_alphanumeric) && !text[at + part.len()..].starts_with(char::is_alphanumeric)
    })
}

fn is_about(condition: &Condition, names: &[&str]) -> bool {
    condition.iter().all(|test| match test {
        Test::Value(name, _) => names.contains(&name.as_str()),
        Test::Matcher(matcher) => names.iter().any(|name| matcher.needs_label(name)),
        Test::Text(_) | Test::Other(_) => false,
    })
}

fn add_conjuncts(filter: &LabelFilter, all: &mut Vec<Condition>) {
    if let LabelFilter::And(left, right) = filter {
        add_conjuncts(left, all);
        add_conjuncts(right, all);
    } else {
        all.push(of_labels(filter));
    }
}

fn of_labels(filter: &LabelFilter) -> Condition {
    match filter {
        LabelFilter::Text(matcher) => of_matcher(matcher),
        LabelFilter::Or(left, right) => of_labels(left).into_iter().chain(of_labels(right)).collect(),
        LabelFilter::And(..) | LabelFilter::Compare { .. } | LabelFilter::Ip { .. } => {
            vec![Test::Other(format!("{filter:?}"))]
        }
    }
}

fn of_matcher(matcher: &Matcher) -> Condition {
    // Words and queries have two names for each of these labels.
    let name = match matcher.name.as_str() {
        "service" => SERVICE,
        "level" => DETECTED_LEVEL,
        name => name,
    };
    let value = |value: &str| Test::Value(name.to_owned(), value.to_owned());
    let list = matcher.value.trim_start_matches("(?i)");
    match matcher.op {
        MatchOp::Equal => vec![value(&matcher.value)],
        MatchOp::Match if is_list(list) => list.split('|').map(value).collect(),
        MatchOp::Match | MatchOp::NotEqual | MatchOp::NotMatch => {
            let selector = Selector { matchers: vec![Matcher { name: name.to_owned(), ..matcher.clone() }] };
            vec![StreamMatcher::new(&selector).map_or_else(|_| Test::Other(selector.to_string()), Test::Matcher)]
        }
    }
}

fn of_line(filter: &LineFilter) -> Condition {
    let texts = |pattern: &LinePattern| {
        let LinePattern::Text(text) = pattern else { return None };
        let (text, test) = (text.trim_start_matches("(?i)"), |text: &str| Test::Text(text.to_lowercase()));
        match filter.op {
            LineOp::Contains | LineOp::Words => Some(vec![test(text.trim_matches('*'))]),
            LineOp::Match => is_list(text).then(|| text.split('|').map(test).collect()),
            LineOp::Pattern | LineOp::NotContains | LineOp::NotMatch | LineOp::NotPattern | LineOp::NotWords => None,
        }
    };
    match filter.alternatives.iter().map(texts).collect::<Option<Vec<_>>>() {
        Some(all) => all.into_iter().flatten().collect(),
        None => vec![Test::Other(format!("{filter:?}"))],
    }
}

/// Tells whether a regular expression is a list of plain texts.
fn is_list(regex: &str) -> bool {
    !regex.contains(|letter| r"\.+*?()[]{}^$".contains(letter))
}

const SERVICE: &str = "service_name";

#[cfg(test)]
mod tests {
    use logmesh_logql::{Expr, parse};

    use super::*;

    #[test]
    fn a_rule_aims_at_the_queries_that_ask_for_its_lines() {
        let read = |text: &str| match parse(&text.replace("ALL", "{service_name=~`.+`}")).unwrap() {
            Expr::Log(log) => Conditions::of(&log),
            Expr::Metric(_) => unreachable!(),
        };
        for (rule, query, expected) in [
            ("{app=~`a.*`}", "{app=`api`} |= `x`", true),
            ("{app=`a`}", "ALL", false),
            ("ALL |* `timeout`", "{app=`a`} | json | event=~`(?i)Timeout`", true),
            ("{app=`a`} |~ `upstream timeout`", "ALL |* `timeout`", true),
            ("{app=`a`} |* `timeout`", "{app=`b`} |* `timeout`", false),
            ("ALL |* `time`", "ALL |* `timeout`", false),
            ("ALL |* `api`", "{app=`api`}", false),
            ("ALL | detected_level=~`debug|trace`", "{app=`a`} | logfmt | level=`debug`", true),
            ("ALL |* `ping` | detected_level=`info`", "ALL | detected_level=`info`", false),
            ("ALL |* `ping` | detected_level!=`error`", "ALL |* `ping` | detected_level=`error`", false),
        ] {
            assert_eq!(read(rule).aim_at(&read(query)), expected, "{rule} and {query}");
        }
    }
}
