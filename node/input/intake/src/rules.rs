//! Rules that drop records, keep a sample of them, or redact text before it is stored. Nodes and `logmesh rules test` use the
//! same code. It must never do I/O.

mod cells;
mod condition;
mod forwarded;
pub mod idle;
mod password;
mod pattern;
mod places;
pub mod reach;
mod sample;
pub(crate) mod seams;
mod unfinished;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use logmesh_analysis::capture::Capture;
use logmesh_analysis::words::TEXT_BYTES_MAX as WORDS_BYTES_MAX;
use logmesh_api::hosts::ID_LABEL;
use logmesh_collect::known_value;
use logmesh_ingest::moved::{MOVED_LABELS, may_lack};
use logmesh_ingest::{Limits, TRUNCATED, with_first_level};
use logmesh_logql::{Predicate, StreamMatcher, parse, parse_selector};
use logmesh_protocol::reading::Reading;
use logmesh_protocol::record::{DETECTED_LEVEL, Labels, metadata_pairs, put_metadata};
use logmesh_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use self::cells::{Text, redact_copy};
use self::condition::Condition;
use self::password::{FORMER_PASSWORD, PASSWORD, short_regexes};
pub use self::pattern::Preset;
use self::pattern::{Pattern, Place};
use self::seams::Seam;

/// A rule as an operator writes it. Its JSON is the value of a policy. Unknown fields are errors, because a node that
/// ignores a condition would drop too much. Such a node ignores the whole rule, so a later field is left out unless it is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// What happens to a match.
    pub action: Action,
    /// `None` for all tenants.
    pub tenant: Option<String>,
    /// `None` for all streams.
    pub selector: Option<String>,
    /// The text to look for.
    pub regex: Option<String>,
    /// A built-in pattern to look for, instead of `regex`.
    pub preset: Option<Preset>,
    /// The text that replaces a match. `None` for `[redacted]`.
    pub replacement: Option<String>,
    /// The search from which `filter` was made. Without a filter, [`Rule::new`] translates it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub words: Option<String>,
    /// Stages of LogQL that a record must pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The number of matching records for each one that a sample keeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub one_in: Option<u32>,
    /// The labels that members will stamp on the records. Only the copy for a forwarder has them, and only if its filter tests one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stamps: Option<Vec<(String, String)>>,
    /// The number of the [`Reading`], if the filter depends on one. `None` for the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reading: Option<u8>,
}

/// The effect of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Discards records whose line matches.
    Drop,
    /// Discards all but a share of the records that match.
    Sample,
    /// Replaces matches in lines, metadata values and label values.
    Redact,
}

/// A compiled rule.
#[derive(Debug)]
pub struct Rule {
    /// The name, which is unique in the mesh.
    pub name: String,
    /// The rule as nodes store it.
    pub definition: Definition,
    /// See `idle::id`.
    pub id: String,
    selector: Option<StreamMatcher>,
    pattern: Option<Pattern>,
    condition: Option<Condition>,
    /// The labels and fields that `condition` tests.
    tested: Vec<String>,
}

impl Definition {
    /// Returns the definition with the preset `password` in place of its regex.
    pub fn abbreviated(self) -> Self {
        match self.regex.as_ref().is_some_and(|regex| [&*PASSWORD, &*FORMER_PASSWORD].contains(&regex)) {
            true => Self { regex: None, preset: Some(Preset::Password), ..self },
            false => self,
        }
    }

    /// Returns the filter for a search in words, which can test `saved` fields.
    pub fn filter_for(words: &str, saved: &[Capture]) -> Result<String, String> {
        condition::translate(words, saved)
    }

    /// Returns the definition of a new rule, which reads lines as a search does.
    pub fn with_present_reading(self) -> Self {
        let filter = self.filter.clone().or_else(|| Self::filter_for(self.words.as_ref()?, &[]).ok());
        let reading =
            filter.is_some_and(|filter| condition::depends_on_reading(&filter)).then_some(Reading::PRESENT as u8);
        Self { reading, ..self }
    }

    /// Tells whether adding this definition repeats a stored one, which keeps its reading.
    pub fn repeats(&self, stored: &str) -> bool {
        serde_json::from_str(stored).is_ok_and(|stored| Self { reading: self.reading, ..stored }.expanded() == *self)
    }

    /// Tells whether the rule has a filter or samples.
    fn filters_or_samples(&self) -> bool {
        self.filter.is_some() || self.one_in.is_some()
    }

    /// Returns the names that the filter reads, or `None` if it is invalid or may read any.
    pub(crate) fn tested_names(&self) -> Option<Vec<String>> {
        self.filter.as_deref().map_or(Some(Vec::new()), condition::tested_names)
    }

    /// Fails unless the fields suit the action.
    fn check(&self, has_matchers: bool) -> Result<(), String> {
        let has_pattern = self.regex.is_some() || self.preset.is_some();
        let why = match (self.action, &self.replacement, self.one_in) {
            (Action::Redact, ..) if !has_pattern => "a rule that redacts needs a regex or a preset",
            (Action::Redact, ..) if self.filter.is_some() => "a rule that redacts has neither words nor a filter",
            (Action::Redact, Some(text), _) if !(1..=TEXT_BYTES_MAX).contains(&text.len()) => {
                &format!("a replacement must have 1 to {TEXT_BYTES_MAX} bytes")
            }
            (Action::Drop | Action::Sample, Some(_), _) => "a rule that drops has no replacement",
            (Action::Drop | Action::Redact, _, Some(_)) => "only a rule that samples has one_in",
            (Action::Sample, _, one_in) if one_in.is_none_or(|rate| !(2..=sample::ONE_IN_MAX).contains(&rate)) => {
                &format!("a sample keeps one in 2 to {} records (one_in)", sample::ONE_IN_MAX)
            }
            (Action::Drop | Action::Sample, ..) if !has_matchers && !has_pattern && self.filter.is_none() => &format!(
                "this rule would {} all records; add words, a selector, a regex or a preset",
                self.action.name()
            ),
            (Action::Drop | Action::Sample | Action::Redact, ..) => return Ok(()),
        };
        Err(why.to_owned())
    }

    /// Returns the value of the policy, which has only the fields that are set.
    pub fn to_json(&self) -> String {
        let mut json = serde_json::json!(self);
        json.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
        json.to_string()
    }

    /// Replaces the preset `password` and its former regex by its regex. Stored rules have this form.
    pub fn expanded(self) -> Self {
        match (&self.regex, self.preset) {
            (Some(regex), None) if *regex == *FORMER_PASSWORD => Self { regex: Some(PASSWORD.clone()), ..self },
            (None, Some(Preset::Password)) => Self { regex: Some(PASSWORD.clone()), preset: None, ..self },
            _ => self,
        }
    }
}

impl Action {
    /// Returns the word for metrics and the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Drop => "drop",
            Self::Sample => "sample",
            Self::Redact => "redact",
        }
    }

    /// Tells whether a rule with this action discards records.
    pub fn drops(self) -> bool {
        self != Self::Redact
    }
}

impl Rule {
    /// Checks and compiles a rule.
    pub fn new(name: &str, definition: Definition) -> Result<Self, String> {
        let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=TEXT_BYTES_MAX).contains(&name.len()) || !name.bytes().all(in_name) {
            return Err(format!("the name of a rule must have 1 to {TEXT_BYTES_MAX} letters, digits or -_."));
        }
        let mut definition = definition.expanded();
        if let Some(words) = &definition.words {
            if words.len() > WORDS_BYTES_MAX {
                return Err(format!("words: they have more than {WORDS_BYTES_MAX} bytes"));
            }
            definition.filter = Some(definition.filter.take().map_or_else(|| Definition::filter_for(words, &[]), Ok)?);
        }
        let selector = definition.selector.as_deref().map(parse_selector).transpose();
        let selector = selector.map_err(|error| format!("selector: {error}; {ONLY_LABELS}"))?;
        let pattern = match (&definition.regex, definition.preset) {
            (Some(_), Some(_)) => return Err("a rule has either a regex or a preset; add two rules".to_owned()),
            (Some(regex), None) if *regex == *PASSWORD && definition.action == Action::Redact => {
                Some(Pattern::of_preset(Preset::Password))
            }
            (Some(regex), None) => Some(Pattern::new(regex)?),
            (None, preset) => preset.map(Pattern::of_preset),
        };
        let has_matchers = selector.as_ref().is_some_and(|selector| !selector.selector().matchers.is_empty());
        definition.check(has_matchers)?;
        let reading = definition.reading.map_or(Some(Reading::First), Reading::numbered);
        let reading = reading.ok_or("reading: only a later release knows it")?;
        let condition = definition.filter.as_deref().map(|filter| Condition::new(filter, reading)).transpose()?;
        let tested =
            definition.tested_names().ok_or("filter: a template in a rule must name the labels that it reads")?;
        Ok(Self { name: name.to_owned(), id: idle::id(name), definition, selector, pattern, condition, tested })
    }

    /// Returns log queries for the lines that the rule matches and has not redacted, if LogQL can express it.
    pub fn queries(&self) -> Option<Vec<String>> {
        match self.definition.regex.as_deref() {
            Some(regex) if regex == *PASSWORD => short_regexes(self.definition.action == Action::Redact)
                .iter()
                .map(|regex| self.query(Some(regex)))
                .collect(),
            regex => self.query(regex).map(|query| vec![query]),
        }
    }

    fn query(&self, regex: Option<&str>) -> Option<String> {
        let Definition { action: action @ (Action::Drop | Action::Redact), preset: None, .. } = &self.definition else {
            return None;
        };
        let quoted = |text: &str| if text.contains('`') { format!("{text:?}") } else { format!("`{text}`") };
        let mut filters = regex.map(|regex| format!(" |~ {}", quoted(regex))).unwrap_or_default();
        if *action == Action::Redact {
            filters += &format!(" != {}", quoted(self.replacement()));
        }
        // A query also returns the lines for which a stage fails.
        filters.extend(self.definition.filter.iter().map(|filter| format!(" {filter} | __error__=\"\"")));
        let own = self.selector.as_ref().map_or_else(|| "{}".to_owned(), ToString::to_string);
        // A query must require a label.
        let narrowed = format!("{{service_name=~\".+\"{}{}", if own == "{}" { "" } else { ", " }, &own[1..]);
        [own, narrowed].into_iter().map(|selector| selector + &filters).find(|query| parse(query).is_ok())
    }

    /// Returns the streams to which the rule applies, or `None` for all.
    pub fn selector(&self) -> Option<&StreamMatcher> {
        self.selector.as_ref()
    }

    /// Tells whether the rule applies to a stream. If that depends on an unknown label, redacting too much is better than
    /// leaking or losing a record.
    fn applies_to(&self, labels: &Labels) -> bool {
        let known = |name: &str| known_value(name, |name| labels.value(name)).filter(|_| !may_lack(labels, name));
        let decision = self.selector.as_ref().map_or(Some(true), |selector| selector.decide(known));
        decision.unwrap_or(self.definition.action == Action::Redact) && self.tested.iter().all(|it| known(it).is_some())
    }

    fn replacement(&self) -> &str {
        self.definition.replacement.as_deref().unwrap_or(REPLACEMENT)
    }

    /// Redacts `text`, and returns whether it has changed. The text grows by at most `spare_bytes`, which are reduced
    /// accordingly. If they do not suffice, the replacement is `*`, which is never longer than a match.
    fn redact(&self, place: Place<'_>, text: &mut Cow<'_, str>, spare_bytes: &mut usize) -> bool {
        self.redact_following(place, text, spare_bytes, &mut [])
    }

    /// Like [`Rule::redact`], and moves `parts` of the text to where they are afterwards.
    fn redact_following(
        &self,
        place: Place<'_>,
        text: &mut Cow<'_, str>,
        spare_bytes: &mut usize,
        parts: &mut [Range<usize>],
    ) -> bool {
        let secrets = self.pattern.as_ref().map(|pattern| pattern.places(place, text)).unwrap_or_default();
        if secrets.is_empty() {
            return false;
        }
        let free_bytes = *spare_bytes + secrets.iter().map(Range::len).sum::<usize>();
        let replacement = if secrets.len() * self.replacement().len() > free_bytes { "*" } else { self.replacement() };
        *spare_bytes = free_bytes - secrets.len() * replacement.len();
        *text = Cow::Owned(places::replace(text, &secrets, replacement));
        parts.iter_mut().for_each(|part| *part = places::follow(part, &secrets, replacement));
        true
    }
}

/// Applies the rules of a tenant to records, and counts their effects. Selectors and drop rules see a record as it was
/// sent. Then the other rules redact it, in order.
pub struct Filter<'a> {
    rules: Vec<Applied>,
    /// The compiled filter of each rule that has needed it.
    predicates: Vec<Option<Predicate>>,
    limits: &'a Limits,
    /// Number of records so far.
    records: u64,
    /// The neighbours of the pieces of lines, by the number of their record.
    seams: HashMap<u64, Seam>,
}

/// The effect of a rule on some records.
pub struct Applied {
    /// The rule.
    pub rule: Arc<Rule>,
    /// Number of records that it has dropped or changed.
    pub records: u64,
    /// Whether it drops or samples, and a record has matched.
    pub(crate) has_matched: bool,
    /// The time of the oldest record that it has dropped, or the latest time.
    pub(crate) oldest: Timestamp,
}

/// The rules of one stream, as indexes in its [`Filter`].
#[derive(Default)]
pub struct StreamRules {
    /// The rules that drop, followed by those that sample, the smallest sample first.
    drops: Vec<usize>,
    /// The labels as they were sent. Set if one of `drops` has a filter or samples.
    labels: Option<Labels>,
    /// The labels as a member will see them. Set if one of `drops` has stamps.
    stamped: Option<Labels>,
    /// The replacements that a forwarder may have put into the records.
    replacements: Vec<String>,
    /// Whether a forwarder has seen the records as they were sent, and has applied all rules but the secret ones.
    is_forwarded: bool,
    /// Each index comes with whether the rule has changed the labels.
    redactions: Vec<(usize, bool)>,
}

/// The content of a record.
pub struct Content<'a> {
    /// The time.
    pub timestamp: Timestamp,
    /// Canonical metadata bytes.
    pub metadata: Cow<'a, [u8]>,
    /// The log line.
    pub line: Cow<'a, str>,
}

impl<'a> Filter<'a> {
    /// Returns `None` if no rule applies to `tenant`. Redacted records stay within `limits`.
    pub fn new(rules: &[Arc<Rule>], tenant: &str, limits: &'a Limits) -> Option<Self> {
        let own = rules.iter().filter(|rule| rule.definition.tenant.as_ref().is_none_or(|name| name == tenant));
        let rules: Vec<_> = own
            .map(|rule| Applied { rule: rule.clone(), records: 0, has_matched: false, oldest: Timestamp::MAX })
            .collect();
        let predicates = rules.iter().map(|_| None).collect();
        (!rules.is_empty()).then_some(Self { rules, predicates, limits, records: 0, seams: HashMap::new() })
    }

    /// Tells the filter which of the next records are pieces of lines.
    pub(crate) fn set_seams(&mut self, seams: HashMap<u64, Seam>) {
        (self.records, self.seams) = (0, seams);
    }

    /// Returns whether any of the rules redacts.
    pub(crate) fn redacts(&self) -> bool {
        self.rules.iter().any(|applied| applied.rule.definition.action == Action::Redact)
    }

    /// Returns the redacted labels of a stream, and the rules for its records.
    pub fn stream(&self, labels: &Labels) -> (Labels, StreamRules) {
        self.stream_as_sent(labels, labels)
    }

    /// Like [`Filter::stream`], for the records of the stream `stored` that were sent with `labels`.
    pub(crate) fn stream_as_sent(&self, stored: &Labels, labels: &Labels) -> (Labels, StreamRules) {
        let mut pairs: Vec<_> = stored.iter().map(|(name, value)| (name, Cow::from(value))).collect();
        let (replacements, is_forwarded) = (self.replacements(labels), labels.value(ID_LABEL).is_some());
        let mut rules = StreamRules { replacements, is_forwarded, ..StreamRules::default() };
        for (at, Applied { rule, .. }) in self.rules.iter().enumerate().filter(|(_, it)| it.rule.applies_to(labels)) {
            let redact = |changed, (name, value): &mut (&str, Cow<'_, str>)| {
                let mut spare_bytes = self.limits.label_value_bytes_max.saturating_sub(value.len());
                // The id of a forwarder is random, so a rule for numbers would change it by chance.
                let is_id =
                    *name == ID_LABEL && value.len() == 16 && value.bytes().all(|byte| byte.is_ascii_hexdigit());
                let place = Place { name: Some(name), kept: &rules.replacements, ..Place::default() };
                (!is_id && *name != MOVED_LABELS && rule.redact(place, value, &mut spare_bytes)) || changed
            };
            match rule.definition.action {
                Action::Drop | Action::Sample if rules.is_selector_in_doubt(rule, labels) => {}
                Action::Drop | Action::Sample => rules.drops.push(at),
                Action::Redact => rules.redactions.push((at, pairs.iter_mut().fold(false, redact))),
            }
        }
        let definition = |at: &usize| &self.rules[*at].rule.definition;
        rules.drops.sort_by_key(|at| definition(at).one_in.map(Reverse));
        rules.labels = rules.drops.iter().any(|at| definition(at).filters_or_samples()).then(|| labels.clone());
        let stamps = rules.drops.iter().find_map(|at| definition(at).stamps.as_ref());
        rules.stamped = stamps.map(|stamps| forwarded::stamp(labels, stamps));
        (Labels::new(pairs.into_iter().map(|(name, value)| (name.to_owned(), value.into_owned()))), rules)
    }

    /// Returns the content to store, or `None` if a rule drops the record.
    pub fn record<'r>(&mut self, rules: &StreamRules, mut content: Content<'r>) -> Option<Content<'r>> {
        self.records += 1;
        // No rule may see the rate that a forwarder has added.
        let reads_metadata = rules.labels.is_some() || !rules.redactions.is_empty();
        let mut one_in = if reads_metadata { sample::take_rate(&mut content.metadata) } else { None };
        let applies = |at: &usize| self.matches(*at, rules, &content) && self.matched_as_sent(*at, rules, &content);
        if let Some(at) = rules.drops.iter().copied().find(applies) {
            let applied = &mut self.rules[at];
            applied.has_matched = true;
            match (applied.rule.definition.one_in, &rules.labels) {
                // A second decision would make the rate wrong if the line was redacted after the first.
                (Some(_), _) if one_in.is_some() => {}
                (Some(rate), Some(labels)) if sample::keeps(rate, labels, &content) => one_in = Some(rate),
                _ => {
                    applied.records += 1;
                    applied.oldest = applied.oldest.min(content.timestamp);
                    return None;
                }
            }
        }
        let mut kept = if rules.redactions.is_empty() { content } else { self.redact(rules, content) };
        one_in.into_iter().for_each(|one_in| sample::put_rate(&mut kept.metadata, one_in));
        Some(kept)
    }

    fn matches(&mut self, at: usize, rules: &StreamRules, content: &Content<'_>) -> bool {
        let rule = &self.rules[at].rule;
        if !rule.pattern.as_ref().is_none_or(|pattern| pattern.is_match(&content.line)) {
            return false;
        }
        let (Some(condition), Some(labels)) = (&rule.condition, &rules.labels) else { return true };
        let predicate = self.predicates[at].get_or_insert_with(|| condition.lend());
        let stamped = rules.stamped.as_ref().filter(|_| rule.definition.stamps.is_some());
        let needs_first = rule.definition.reading.is_none() && rule.tested.iter().any(|name| name == DETECTED_LEVEL);
        let first = needs_first.then(|| with_first_level(labels, &content.metadata, content.line.as_bytes())).flatten();
        predicate.accepts(stamped.unwrap_or(labels), first.as_deref().unwrap_or(&content.metadata), &content.line)
    }

    fn redact<'r>(
        &mut self,
        rules: &StreamRules,
        Content { timestamp, metadata, mut line }: Content<'r>,
    ) -> Content<'r> {
        let (sent_pairs, sent_line) = (metadata_pairs(&metadata), line.clone());
        let mut pairs: Vec<_> = sent_pairs.iter().map(|(name, value)| (*name, Cow::from(*value))).collect();
        // A text beyond its limit is cut afterwards.
        let spare = |bytes_max: usize, bytes: usize| bytes_max.checked_sub(bytes).unwrap_or(bytes_max);
        let mut line_spare_bytes = spare(self.limits.line_bytes_max, line.len());
        let (seam, mut is_cut) = (self.seams.remove(&self.records), sent_pairs.contains(&TRUNCATED));
        let mut metadata_spare_bytes = match is_cut && self.limits.keeps_whole {
            true => spare(self.limits.metadata_bytes_max, metadata.len()),
            false => self.limits.metadata_bytes_max.saturating_sub(metadata.len()),
        };
        let is_first_pass = |rule: &Rule| !rules.is_forwarded || is_secret(&rule.name);
        // Only the last rule replaces the doubts, because they may have the name by which a rule finds a secret behind them.
        let mut doubts = Vec::from_iter(seam.iter().flat_map(|seam| seam.doubts(&sent_line)));
        let last = rules.redactions.iter().map(|(at, _)| *at).rfind(|at| is_first_pass(&self.rules[*at].rule));
        for &(at, mut changed) in &rules.redactions {
            let Applied { rule, records, .. } = &mut self.rules[at];
            let (is_first_pass, due) =
                (is_first_pass(rule), if last == Some(at) { take(&mut doubts) } else { Vec::new() });
            let is_cut = is_first_pass && take(&mut is_cut);
            let place = Place { is_cut, kept: &rules.replacements, ..Place::default() };
            changed |= rule.redact_following(
                Place { seam: seam.as_ref().filter(|_| is_first_pass), doubts: &due, ..place },
                &mut line,
                &mut line_spare_bytes,
                &mut doubts,
            );
            pairs.iter_mut().for_each(|(name, value)| {
                changed |= rule.redact(Place { name: Some(name), ..place }, value, &mut metadata_spare_bytes)
            });
            let cells_max = if changed { COMPARED_BYTES_MAX / sent_line.len().max(1) } else { 0 };
            for ((name, text), (_, sent)) in pairs.iter_mut().zip(&sent_pairs).take(cells_max) {
                if *name != DETECTED_LEVEL {
                    let line = Text { sent: &sent_line, text: &mut line, spare_bytes: &mut line_spare_bytes };
                    redact_copy(line, Text { sent, text, spare_bytes: &mut metadata_spare_bytes }, rule.replacement());
                }
            }
            *records += u64::from(changed);
        }
        if pairs.iter().all(|(_, value)| matches!(value, Cow::Borrowed(_))) {
            return Content { timestamp, metadata, line };
        }
        let mut redacted = Vec::new();
        pairs.iter().for_each(|(name, value)| put_metadata(&mut redacted, name, value));
        Content { timestamp, metadata: redacted.into(), line }
    }

    /// Returns the effect of each rule.
    pub fn finish(self) -> Vec<Applied> {
        for (applied, predicate) in self.rules.iter().zip(self.predicates) {
            if let (Some(condition), Some(predicate)) = (&applied.rule.condition, predicate) {
                condition.take_back(predicate);
            }
        }
        self.rules
    }
}

/// Tells whether only members may see the rule with this name.
pub fn is_secret(name: &str) -> bool {
    name.get(..SECRET_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(SECRET_PREFIX))
}

/// The beginning of the keys of policies that contain rules. The name of the rule follows.
pub const PREFIX: &str = logmesh_runtime::policies::kinds::Kind::Rule.prefix();
/// The beginning of the names of rules that no forwarder may see.
const SECRET_PREFIX: &str = "secret";
/// The end of the name of the copy that a forwarder gets for its default tenant.
pub(crate) const COPY_SUFFIX: &str = ".default";
/// Default replacement.
const REPLACEMENT: &str = "[redacted]";
/// Maximum bytes of a name or a replacement.
const TEXT_BYTES_MAX: usize = 64;
/// Maximum bytes in which a rule looks for the copies of a record's cells: its line, once for each field.
const COMPARED_BYTES_MAX: usize = 1 << 31;
const ONLY_LABELS: &str = "it has only labels of streams, and the words or the filter of a rule test lines";

#[cfg(test)]
mod tests;
