//! Compares the conditions of a rule with those of a query, without any lines.

mod text;

use logmesh_logql::{
    LabelFilter, LineFilter, LineOp, LinePattern, LogExpr, MatchOp, Matcher, Selector, Stage, StreamMatcher,
};
use logmesh_protocol::record::DETECTED_LEVEL;

use self::text::Text;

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
    Text(Text),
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
                let implies = |test: &Test| other.iter().any(|wanted| test.implies(wanted, is_content));
                // Each alternative of a content is asked for.
                if is_content { own.iter().any(implies) } else { own.iter().all(implies) }
            };
            self.sources.iter().any(|own| implies(own, false)) || self.contents.iter().any(|own| implies(own, true))
        })
    }
}

impl Test {
    /// The value of a field that `is_content` is also a text of the line.
    fn implies(&self, other: &Self, is_content: bool) -> bool {
        match (self, other) {
            (Self::Text(text), Self::Text(part)) => text.meets(part),
            (Self::Value(_, value), Self::Text(part)) => is_content && part.finds(&value.to_lowercase()),
            (Self::Value(name, value), Self::Value(other, wanted)) => {
                name == other && value.eq_ignore_ascii_case(wanted)
            }
            (Self::Value(name, value), Self::Matcher(matcher)) => {
                matcher.decide(|other| (other == name).then_some(value.as_str())) == Some(true)
            }
            (Self::Matcher(own), Self::Text(part)) => {
                let regexes = own.selector().matchers.iter().filter(|it| is_content && it.op == MatchOp::Match);
                regexes.filter_map(|it| Text::of(LineOp::Match, &it.value)).any(|text| text.meets(part))
            }
            (Self::Matcher(own), Self::Matcher(other)) => own.selector() == other.selector(),
            (Self::Other(own), Self::Other(other)) => own == other,
            (Self::Text(_) | Self::Value(..) | Self::Matcher(_) | Self::Other(_), _) => false,
        }
    }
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
    let test = |pattern: &LinePattern| {
        let (LinePattern::Text(text) | LinePattern::Wildcard(text)) = pattern else { return None };
        Text::of(filter.op, text).map(Test::Text)
    };
    filter
        .alternatives
        .iter()
        .map(test)
        .collect::<Option<_>>()
        .unwrap_or_else(|| vec![Test::Other(format!("{filter:?}"))])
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
            ("ALL |* `ping`", r"ALL |~ `^ping \d+ (ok|lost)$`", true),
            ("ALL |* `ping`", "ALL |~ `[Pp].ng`", true),
            ("ALL |* `ping`", "ALL |> `<_> ping <_>`", true),
            ("ALL |* `ping`", "ALL |= `pin`", true),
            ("ALL |* `ping`", "ALL |= `ping` or `login` |= `web`", true),
            ("ALL |* `ping`", "ALL | logfmt | event=~`ping.*`", true),
            ("ALL |* `ping`", "ALL |~ `^shipping.*`", false),
            ("ALL |* `ping`", "ALL !~ `^ping`", false),
            ("ALL |~ `GET /(health|ready)z?`", "ALL |* `readyz`", true),
            ("ALL |~ `^ping$`", "ALL |* `pi*`", true),
            ("ALL |~ `(?P<card>)`", "ALL |* `ping`", false),
            ("ALL |* `api`", "{app=`api`}", false),
            ("ALL | detected_level=~`debug|trace`", "{app=`a`} | logfmt | level=`debug`", true),
            ("ALL |* `ping` | detected_level=`info`", "ALL | detected_level=`info`", false),
            ("ALL |* `ping` | detected_level!=`error`", "ALL |* `ping` | detected_level=`error`", false),
        ] {
            assert_eq!(read(rule).aim_at(&read(query)), expected, "{rule} and {query}");
        }
    }
}
