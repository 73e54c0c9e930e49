//! The label matchers of receivers and silences.

use std::fmt;

use logmesh_logql::{MatchOp, Matcher, ParseError, RegexAllowance, StreamMatcher, parse_selector};

use super::alert::Pairs;

/// Matchers that must all hold.
#[derive(Clone, Debug)]
pub(crate) struct Matchers(StreamMatcher);

impl Matchers {
    /// Parses a selector, whose braces and quotes are optional. Text without an operator is the name of a rule.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Self::parse_with(text, parse_selector)
    }

    /// The same for matchers that are not stored yet. All nodes will keep their regular expressions compiled.
    pub(crate) fn parse_new(text: &str) -> Result<Self, String> {
        Self::parse_with(text, |text| RegexAllowance::new(REGEXES_COST_MAX).parse_selector(text))
    }

    fn parse_with(text: &str, parse_selector: fn(&str) -> Result<StreamMatcher, ParseError>) -> Result<Self, String> {
        let text = text.trim();
        let parsed = if text.starts_with('{') {
            parse_selector(text)
        } else if !text.contains(['=', '~']) && !text.is_empty() {
            parse_selector(&format!("{{alertname={}}}", quote(text)))
        } else if text.contains(['"', '`']) {
            parse_selector(&format!("{{{text}}}"))
        } else {
            parse_selector(&format!("{{{}}}", text.split(',').map(quote_value).collect::<Vec<_>>().join(",")))
        };
        match parsed {
            Ok(matcher) if matcher.selector().matchers.is_empty() => Err(format!("there is no matcher; {ADVICE}")),
            Ok(matcher) => Ok(Self(matcher)),
            Err(error) => Err(format!("{error}; {ADVICE}")),
        }
    }

    /// Returns whether all matchers hold. A missing label counts as empty.
    pub(crate) fn matches(&self, labels: &Pairs) -> bool {
        self.decide(|name| Some(labels.get(name).map_or("", String::as_str))) == Some(true)
    }

    /// Returns whether all matchers hold, or `None` if that depends on a label whose value is not known.
    pub(crate) fn decide<'a>(&self, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<bool> {
        self.0.decide(value_of)
    }

    /// Returns whether the matchers for the name of an alert hold.
    pub(crate) fn allows_name(&self, name: &str) -> bool {
        self.decide(|label| (label == NAME).then_some(name)) != Some(false)
    }

    /// Returns the matchers as text, with exactly this name in place of those for the name.
    pub(crate) fn with_name(&self, name: &str) -> String {
        let mut selector = self.0.selector().clone();
        selector.matchers.retain(|matcher| matcher.name != NAME);
        selector.matchers.insert(0, Matcher { name: NAME.to_owned(), op: MatchOp::Equal, value: name.to_owned() });
        selector.to_string()
    }

    /// Returns whether only alerts with this name can match.
    pub(crate) fn requires_name(&self, name: &str) -> bool {
        self.0.selector().matchers.iter().any(|it| it.name == NAME && it.op == MatchOp::Equal && it.value == name)
    }
}

impl fmt::Display for Matchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

fn quote_value(matcher: &str) -> String {
    let Some(at) = matcher.find(['=', '!']) else { return matcher.to_owned() };
    let operator = ["=~", "!~", "!=", "=", "!"].into_iter().find(|operator| matcher[at..].starts_with(operator));
    let (head, value) = matcher.split_at(at + operator.map_or(0, str::len));
    format!("{head}{}", quote(value.trim()))
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

const NAME: &str = "alertname";
/// Maximum cost of the regular expressions of new matchers.
const REGEXES_COST_MAX: usize = 1 << 20;
const ADVICE: &str = r#"write matchers like {alertname="HighErrors", host=~"web.*"}"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn braces_and_quotes_are_optional() {
        for (text, expected) in [
            ("Disk full", Some(r#"{alertname="Disk full"}"#)),
            ("a=b, c=~d.*,e!=", Some(r#"{a="b", c=~"d.*", e!=""}"#)),
            (r#"a="b,c""#, Some(r#"{a="b,c"}"#)),
            (r#" {a!~"b"} "#, Some(r#"{a!~"b"}"#)),
            ("", None),
            ("{}", None),
            ("a=~(", None),
            (r#"{a="b"} |= "c""#, None),
        ] {
            assert_eq!(Matchers::parse(text).ok().map(|found| found.to_string()).as_deref(), expected, "{text}");
        }
        let large = format!("{{{}}}", r"a=~`(?i)[\W_]`,".repeat(5));
        assert!(Matchers::parse(&large).is_ok() && Matchers::parse_new(&large).is_err());
    }
}
