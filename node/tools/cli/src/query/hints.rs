//! Explains an empty answer: a misspelt label, a value that no stream has, or the wrong time range.

use std::time::Duration;

use logmesh_logql::{Expr, MatchOp, Matcher, MetricExpr, Selector, Stage, StreamMatcher, parse};
use logmesh_protocol::record::Labels;
use logmesh_settings::config::{nearest, parse_duration, show_duration};
use logmesh_template::units::Nanoseconds;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::super::client::{Client, ClientError};
use super::super::output::printable;

/// The parts of a request that are needed to explain its empty answer.
pub(super) struct Asked<'a> {
    pub(super) client: &'a Client,
    pub(super) logql: &'a str,
    pub(super) tenant: Option<&'a str>,
    /// The parameters of the query.
    pub(super) parameters: Vec<(&'a str, &'a str)>,
}

/// A selector of a query.
struct Source<'a> {
    selector: &'a Selector,
    stages: &'a [Stage],
    /// In a metric query, the time that each result covers.
    range: Option<Nanoseconds>,
}

/// Names or values of labels.
#[derive(Deserialize)]
struct Names {
    data: Vec<String>,
}

/// The result of a log query.
#[derive(Deserialize)]
struct Entries {
    data: Streams,
}

#[derive(Deserialize)]
struct Streams {
    result: Vec<IgnoredAny>,
}

impl Asked<'_> {
    /// Returns the most likely reason why the query found nothing.
    pub(super) fn explain(&self) -> Option<String> {
        let expr = parse(self.logql).ok()?;
        // Ignore errors. Without an explanation, the user still learns that there is no data.
        sources(&expr).into_iter().find_map(|source| self.explain_source(&source).ok())
    }

    fn explain_source(&self, source: &Source<'_>) -> Result<String, ClientError> {
        let selector = source.selector;
        let present = selector.matchers.iter().filter(|matcher| needs_label(matcher));
        let names = self.list("/loki/api/v1/labels")?;
        for matcher in present {
            if !names.contains(&matcher.name) {
                return Ok(format!("no stream has the label {}{}", matcher.name, suggestion(&matcher.name, &names)));
            }
            if matcher.op != MatchOp::Equal {
                continue;
            }
            let values = self.list(&format!("/loki/api/v1/label/{}/values", matcher.name))?;
            if !values.contains(&matcher.value) {
                let (name, value) = (&matcher.name, printable(&matcher.value));
                return Ok(format!("no stream has {name}={value:?}{}", suggestion(&matcher.value, &values)));
            }
        }
        let text = selector.to_string();
        if self.has_entries(&text, self.searched(source))? {
            let why = self.explain_gaps(source).unwrap_or_else(|| {
                let culprit =
                    self.culprit(source).map(|stage| format!(": `{}` removes the last ones", printable(&stage)));
                format!("none passes the rest of the query{}", culprit.unwrap_or_default())
            });
            return Ok(format!("{text} has entries in this time range, but {why}"));
        }
        if self.has_entries(&text, self.wide())? {
            let finds_them = match (self.parameter("step"), source.range) {
                // An instant query has no other time range than that of its aggregation.
                (None, Some(range)) => format!("a longer range than [{range}] finds them"),
                (Some(_), _) | (None, None) => format!("--since {} or --from finds them", show_duration(WIDE)),
            };
            return Ok(format!("{text} has older entries; {finds_them}"));
        }
        Ok(format!("no stream matches {text}"))
    }

    /// Returns the first stage after which no entry is left.
    fn culprit(&self, source: &Source<'_>) -> Option<String> {
        let mut query = source.selector.to_string();
        for stage in source.stages.iter().take(STAGES_MAX).map(ToString::to_string) {
            query = format!("{query} {stage}");
            if !self.has_entries(&query, self.searched(source)).ok()? {
                return Some(stage);
            }
        }
        None
    }

    /// Explains that the results of a metric query do not cover all of its time range, if so.
    fn explain_gaps(&self, source: &Source<'_>) -> Option<String> {
        let (range, typed) = (source.range?, self.parameter("step")?);
        let step = parse_duration(typed).ok()?;
        (u128::try_from(range.0).ok()? < step.as_nanos()).then(|| {
            format!(
                "each result covers only [{range}], and there is one every {typed}; use [{typed}] or --step {range}"
            )
        })
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(other, _)| *other == name).map(|(_, value)| *value)
    }

    /// Returns the time range that the query has searched. An instant query searches the range of its aggregation.
    fn searched(&self, source: &Source<'_>) -> Vec<(&'static str, String)> {
        let known = |name: &'static str| self.parameter(name).map(|value| (name, value.to_owned()));
        let start = known("start").or_else(|| known("since"));
        let start = start.or_else(|| source.range.map(|range| ("since", range.to_string())));
        start.into_iter().chain(self.end()).collect()
    }

    fn wide(&self) -> Vec<(&'static str, String)> {
        [("since", show_duration(WIDE))].into_iter().chain(self.end()).collect()
    }

    fn end(&self) -> Option<(&'static str, String)> {
        let end = self.parameter("end").or_else(|| self.parameter("time"))?;
        Some(("end", end.to_owned()))
    }

    fn has_entries(&self, selector: &str, range: Vec<(&'static str, String)>) -> Result<bool, ClientError> {
        let parameters = [vec![("query", selector.to_owned()), ("limit", "1".to_owned())], range].concat();
        Ok(!self.ask::<Entries>("/loki/api/v1/query_range", &parameters)?.data.result.is_empty())
    }

    fn list(&self, path: &str) -> Result<Vec<String>, ClientError> {
        Ok(self.ask::<Names>(path, &self.wide())?.data)
    }

    fn ask<T: DeserializeOwned>(&self, path: &str, parameters: &[(&'static str, String)]) -> Result<T, ClientError> {
        let parameters: Vec<(&str, &str)> = parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let tenant = self.tenant.map(|tenant| ("X-Scope-OrgID", tenant));
        self.client.get(path, &parameters, tenant.as_slice())?.accepted(self.client)?.json(self.client)
    }
}

/// Returns the selectors of a query.
fn sources(expr: &Expr) -> Vec<Source<'_>> {
    let mut metrics: Vec<&MetricExpr> = match expr {
        Expr::Log(log) => return vec![Source { selector: &log.selector, stages: &log.stages, range: None }],
        Expr::Metric(metric) => vec![metric],
    };
    let mut found = Vec::new();
    while let Some(metric) = metrics.pop() {
        match metric {
            MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => {}
            MetricExpr::Range(range) => {
                found.push(Source {
                    selector: &range.log.selector,
                    stages: &range.log.stages,
                    range: Some(range.range),
                });
            }
            MetricExpr::Vector(vector) => metrics.push(&vector.of),
            MetricExpr::Binary(binary) => metrics.extend([&*binary.right, &*binary.left]),
            MetricExpr::LabelReplace(replace) => metrics.push(&replace.of),
        }
    }
    found
}

/// Returns whether the matcher excludes streams without its label.
fn needs_label(matcher: &Matcher) -> bool {
    let alone = StreamMatcher::new(&Selector { matchers: vec![matcher.clone()] });
    alone.is_ok_and(|alone| !alone.matches(&Labels::new([])))
}

/// Suggests the known name that is most similar to `typed`. If none is similar, lists some known names.
fn suggestion(typed: &str, known: &[String]) -> String {
    if let Some(name) = nearest(typed, known.iter().map(String::as_str)) {
        return format!("; did you mean {}?", printable(name));
    }
    match known {
        [] => "; there are no logs in the last 30 days".to_owned(),
        _ => {
            let some: Vec<String> = known.iter().take(SUGGESTIONS_MAX).map(|name| printable(name)).collect();
            let more = if known.len() > SUGGESTIONS_MAX { ", …" } else { "" };
            format!("; there are {}{more}", some.join(", "))
        }
    }
}

/// How far back to search for labels. Nodes accept this range by default, because `query.range_max` is longer.
const WIDE: Duration = Duration::from_secs(30 * 86_400);
const SUGGESTIONS_MAX: usize = 10;
/// Maximum stages that are tried, each with a query.
const STAGES_MAX: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_selector_of_a_query_is_found() {
        let found = |logql: &str| {
            let expr = parse(logql).unwrap();
            sources(&expr).iter().map(|source| source.selector.to_string()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(found(r#"{a="b"} |= "c""#), r#"{a="b"}"#);
        let binary = r#"sum(rate({a="b"}[5m])) / (vector(1) + count_over_time({c="d"}[5m]))"#;
        assert_eq!(found(binary), r#"{a="b"} {c="d"}"#);
    }

    #[test]
    fn a_label_is_needed_unless_its_matcher_accepts_an_empty_value() {
        for (matcher, needed) in [
            ("b=`x`", true),
            ("b=~`x+`", true),
            ("b=~`x?`", false),
            ("b=~`x|`", false),
            ("b=~`.*`", false),
            ("b=``", false),
            ("b!=``", true),
            ("b!=`x`", false),
            ("b!~`.+`", false),
        ] {
            let Expr::Log(log) = parse(&format!("{{a=`a`, {matcher}}}")).unwrap() else { panic!("{matcher}") };
            assert_eq!(needs_label(&log.selector.matchers[1]), needed, "{matcher}");
        }
    }

    #[test]
    fn the_nearest_name_is_suggested_or_all() {
        let known = ["job".to_owned(), "app".to_owned()];
        assert_eq!(suggestion("jbo", &known), "; did you mean job?");
        assert_eq!(suggestion("hostname", &known), "; there are job, app");
        assert_eq!(suggestion("job", &[]), "; there are no logs in the last 30 days");
    }
}
