//! Finds out why a rule matches none of the recent records, and proposes similar rules.

use std::collections::BTreeSet;

use logmesh_analysis::words::{all_streams, quote};
use logmesh_api::changes::Impact;
use logmesh_intake::rules::{Definition, Rule};
use logmesh_logql::{MatchOp, Matcher, Selector, StreamMatcher};
use logmesh_protocol::query::Claim;
use logmesh_protocol::record::Labels;
use logmesh_protocol::time::TimeRange;
use logmesh_query::{QueryError, Scope, StreamSet, WordSearch};

use super::super::selector::{NOT_TOGETHER, of_matcher};
use crate::services::Services;

/// The reason why a rule matches nothing.
pub(super) struct Why {
    pub(super) reason: String,
    /// Similar rules, the most likely first. They may match nothing, too.
    pub(super) others: Vec<Definition>,
}

/// Examines the records of `range` that the tenants of `impact` have.
pub(super) async fn examine(
    services: &Services,
    rule: &Rule,
    impact: &Impact,
    range: TimeRange,
) -> Result<Why, QueryError> {
    let scope = Scope::new(impact.tenants.iter().map(|one| one.tenant.clone()).collect(), None);
    let (definition, mut within) = (&rule.definition, all_streams());
    if let Some(selector) = rule.selector() {
        let (streams, listed) =
            services.queries.streams(&scope, StreamSet { range, selectors: Vec::new() }).await?.into_parts();
        let (own, matcher) = (definition.clone(), selector.clone());
        if listed.supports(Claim::Acknowledged)
            && let Some(why) = services.queries.run_blocking(move || of_selector(&own, &matcher, &streams)).await?
        {
            return Ok(why);
        }
        within.selector.matchers.extend(selector.selector().matchers.iter().cloned());
    }
    let Some(words) = &definition.words else { return Ok(of_lines(definition)) };
    let (why, _) = WordSearch::new(&services.queries, &scope, within, range).why(words).await?;
    if !why.message.is_empty() {
        // Leaving a term out would drop much more than was meant.
        let hints = why.hints.into_iter().filter(|hint| hint.replacement.is_some());
        let others = hints.map(|hint| Definition { words: Some(hint.words), filter: None, ..definition.clone() });
        return Ok(Why { reason: why.message, others: others.collect() });
    }
    let has_pattern = definition.regex.is_some() || definition.preset.is_some();
    Ok(if has_pattern { of_lines(definition) } else { Why { reason: ONLY_SEARCHED.to_owned(), others: Vec::new() } })
}

/// Returns `None` if the selector matches a stream.
fn of_selector(definition: &Definition, selector: &StreamMatcher, streams: &BTreeSet<Labels>) -> Option<Why> {
    let is_met = |selector: &StreamMatcher| streams.iter().any(|labels| selector.matches(labels));
    if is_met(selector) {
        return None;
    }
    let alone = |matcher: &Matcher| StreamMatcher::new(&Selector { matchers: vec![matcher.clone()] });
    let (matchers, unmet): (Vec<_>, Vec<_>) =
        selector.selector().matchers.iter().cloned().partition(|matcher| alone(matcher).is_ok_and(|it| is_met(&it)));
    // Another stream can have the label that the selected ones have only as a field.
    let (matchers, unmet) = match unmet.is_empty() {
        true => matchers.into_iter().partition(|matcher| !LEVEL_NAMES.contains(&matcher.name.as_str())),
        false => (matchers, unmet),
    };
    let lacking = unmet.first().filter(|first| !alone(first).is_ok_and(|it| is_met(&it)));
    let reason = lacking.map_or_else(|| NOT_TOGETHER.to_owned(), |matcher| of_matcher(matcher, streams));
    let selector = (!matchers.is_empty()).then(|| Selector { matchers }.to_string());
    let terms = unmet.iter().map(as_term).collect::<Option<Vec<_>>>().filter(|terms| !terms.is_empty());
    let other = terms.map(|terms| with_words(Definition { selector, ..definition.clone() }, terms.join(" ")));
    Some(Why { reason, others: Vec::from_iter(other) })
}

/// Explains a rule whose selector matches streams.
fn of_lines(definition: &Definition) -> Why {
    let reason = match (&definition.filter, &definition.regex) {
        (Some(_), Some(_)) => "no examined line passes both the filter and the regex",
        (Some(_), None) => "no examined line passes the filter without an error",
        (None, Some(_)) => "no examined line has a match of the regex, which minds case and sees no metadata",
        (None, None) => "no examined line has a match of the preset",
    };
    let mut others = Vec::new();
    if let Some(filter) = definition.filter.as_ref().filter(|_| definition.words.is_none()) {
        others.push(Definition { filter: Some(format!("| fields {filter}")), ..definition.clone() });
    }
    if let Some(regex) = &definition.regex {
        others.push(Definition { regex: Some(format!("(?i){regex}")), ..definition.clone() });
        let without = || Definition { regex: None, ..definition.clone() };
        others.extend([regex.replacen('=', ":", 1), quote(regex)].map(|words| with_words(without(), words)));
    }
    Why { reason: reason.to_owned(), others }
}

/// Returns the words that test a field as a matcher tests a label, if they can.
fn as_term(Matcher { name, op, value }: &Matcher) -> Option<String> {
    let name = if LEVEL_NAMES.contains(&name.as_str()) { "level" } else { name };
    let is_plain = |text: &str| !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || "_-/".contains(it));
    match op {
        MatchOp::Equal if is_plain(value) => Some(format!("{name}:{value}")),
        MatchOp::Equal => Some(format!("{name}:{}", quote(value))),
        MatchOp::Match => {
            let choices = value.trim_start_matches("(?i)").trim_matches(['(', ')']).split('|');
            let term = |choice: &str| {
                let choice = choice.replace(".*", "*").replace(".+", "*").replace('.', "?");
                is_plain(&choice.replace(['*', '?'], "")).then(|| format!("{name}:{choice}"))
            };
            Some(choices.map(term).collect::<Option<Vec<_>>>()?.join(" OR "))
        }
        MatchOp::NotEqual | MatchOp::NotMatch => None,
    }
}

/// Returns a rule that also needs `terms`.
fn with_words(definition: Definition, terms: String) -> Definition {
    match (&definition.words, &definition.filter) {
        (Some(words), _) => Definition { words: Some(format!("{terms} {words}")), filter: None, ..definition },
        (None, None) => Definition { words: Some(terms), ..definition },
        (None, Some(filter)) => {
            let filter = Definition::filter_for(&terms, &[]).map(|after| format!("{filter} {after}"));
            // An empty filter is invalid, so the rule is not proposed.
            Definition { filter: Some(filter.unwrap_or_default()), ..definition }
        }
    }
}

const ONLY_SEARCHED: &str = "a search finds lines with these words, but they are older than the examined ones, or it has \
    guessed another reading. A rule guesses nothing, so give it the stages that the search shows as its filter";
/// The labels by which people mean the level.
const LEVEL_NAMES: [&str; 6] = ["level", "detected_level", "severity", "lvl", "loglevel", "log_level"];
