//! Rules that drop records or redact text before it is stored. Nodes and `logmesh rules test` use the same code. It must
//! never do I/O.

mod cells;
mod password;
mod pattern;

use std::borrow::Cow;
use std::sync::Arc;

use logmesh_api::hosts::ID_LABEL;
use logmesh_collect::known_value;
use logmesh_ingest::Limits;
use logmesh_logql::{StreamMatcher, parse, parse_selector};
use logmesh_protocol::record::{DETECTED_LEVEL, Labels, metadata_pairs, put_metadata};
use serde::{Deserialize, Serialize};

use self::cells::{Text, redact_copy};
use self::password::{FORMER_PASSWORD, PASSWORD, short_regexes};
use self::pattern::Pattern;
pub use self::pattern::Preset;

/// A rule as an operator writes it. Its JSON is the value of a policy. Unknown fields are errors, because a node that
/// ignores a condition would drop too much.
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
}

/// The effect of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Discards records whose line matches.
    Drop,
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
    selector: Option<StreamMatcher>,
    pattern: Option<Pattern>,
}

impl Definition {
    /// Returns the definition with the preset `password` in place of its regex.
    pub fn abbreviated(self) -> Self {
        match self.regex.as_ref().is_some_and(|regex| [&*PASSWORD, &*FORMER_PASSWORD].contains(&regex)) {
            true => Self { regex: None, preset: Some(Preset::Password), ..self },
            false => self,
        }
    }

    /// Returns the value of the policy, which has only the fields that are set.
    pub(crate) fn to_json(&self) -> String {
        let mut json = serde_json::json!(self);
        json.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
        json.to_string()
    }

    /// Replaces the preset `password` and its former regex by its regex. Release d5ca4a2 would ignore a rule with this preset.
    pub(crate) fn expanded(self) -> Self {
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
            Self::Redact => "redact",
        }
    }
}

impl Rule {
    /// Checks and compiles a rule.
    pub fn new(name: &str, definition: Definition) -> Result<Self, String> {
        let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=TEXT_BYTES_MAX).contains(&name.len()) || !name.bytes().all(in_name) {
            return Err(format!("the name of a rule must have 1 to {TEXT_BYTES_MAX} letters, digits or -_."));
        }
        let definition = definition.expanded();
        let selector = definition.selector.as_deref().map(parse_selector).transpose();
        let selector = selector.map_err(|error| format!("selector: {error}"))?;
        let pattern = match (&definition.regex, definition.preset) {
            (Some(_), Some(_)) => return Err("a rule has either a regex or a preset; add two rules".to_owned()),
            (Some(regex), None) => Some(Pattern::new(regex)?),
            (None, preset) => preset.map(Pattern::of_preset),
        };
        let has_matchers = selector.as_ref().is_some_and(|selector| !selector.selector().matchers.is_empty());
        match (definition.action, &pattern, &definition.replacement) {
            (Action::Redact, None, _) => Err("a rule that redacts needs a regex or a preset".to_owned()),
            (Action::Redact, _, Some(text)) if !(1..=TEXT_BYTES_MAX).contains(&text.len()) => {
                Err(format!("a replacement must have 1 to {TEXT_BYTES_MAX} bytes"))
            }
            (Action::Drop, _, Some(_)) => Err("a rule that drops has no replacement".to_owned()),
            (Action::Drop, None, _) if !has_matchers => {
                Err("this rule would drop all records; add a selector, a regex or a preset".to_owned())
            }
            (Action::Drop | Action::Redact, ..) => Ok(Self { name: name.to_owned(), definition, selector, pattern }),
        }
    }

    /// Returns log queries for the lines that the rule matches and has not redacted, if LogQL can express it.
    pub fn queries(&self) -> Option<Vec<String>> {
        match self.definition.regex.as_deref() {
            Some(regex) if regex == *PASSWORD => short_regexes().iter().map(|regex| self.query(Some(regex))).collect(),
            regex => self.query(regex).map(|query| vec![query]),
        }
    }

    fn query(&self, regex: Option<&str>) -> Option<String> {
        let Definition { action, preset: None, .. } = &self.definition else { return None };
        let quoted = |text: &str| if text.contains('`') { format!("{text:?}") } else { format!("`{text}`") };
        let mut filters = regex.map(|regex| format!(" |~ {}", quoted(regex))).unwrap_or_default();
        if *action == Action::Redact {
            filters += &format!(" != {}", quoted(self.replacement()));
        }
        let own = self.selector.as_ref().map_or_else(|| "{}".to_owned(), ToString::to_string);
        // A query must require a label.
        let narrowed = format!("{{service_name=~\".+\"{}{}", if own == "{}" { "" } else { ", " }, &own[1..]);
        [own, narrowed].into_iter().map(|selector| selector + &filters).find(|query| parse(query).is_ok())
    }

    /// Returns the streams to which the rule applies, or `None` for all.
    pub(crate) fn selector(&self) -> Option<&StreamMatcher> {
        self.selector.as_ref()
    }

    fn replacement(&self) -> &str {
        self.definition.replacement.as_deref().unwrap_or(REPLACEMENT)
    }

    /// Redacts `text`, and returns whether it has changed. The text grows by at most `spare_bytes`, which are reduced
    /// accordingly. If they do not suffice, the replacement is `*`, which is never longer than a match. `name` is
    /// the name of the field whose value is `text`.
    fn redact(&self, name: Option<&str>, text: &mut Cow<'_, str>, spare_bytes: &mut usize) -> bool {
        let Some(pattern) = &self.pattern else { return false };
        // Presets do not depend on names, so they need no second search.
        let name = name.filter(|_| self.definition.preset.is_none());
        let Some(mut redacted) = pattern.replace(name, text, self.replacement()) else { return false };
        let bytes_max = text.len() + *spare_bytes;
        if redacted.len() > bytes_max {
            redacted = pattern.replace(name, text, "*").expect("the pattern has just matched");
        }
        *spare_bytes = bytes_max - redacted.len();
        *text = Cow::Owned(redacted);
        true
    }
}

/// Applies the rules of a tenant to records, and counts their effects. Selectors and drop rules see a record as it was
/// sent. Then the other rules redact it, in order.
pub struct Filter<'a> {
    /// The rules, each with the number of records that it has dropped or changed.
    rules: Vec<(Arc<Rule>, u64)>,
    limits: &'a Limits,
}

/// The rules of one stream, as indexes in its [`Filter`].
#[derive(Default)]
pub struct StreamRules {
    drops: Vec<usize>,
    /// Each index comes with whether the rule has changed the labels.
    redactions: Vec<(usize, bool)>,
}

/// The content of a record.
pub struct Content<'a> {
    /// Canonical metadata bytes.
    pub metadata: Cow<'a, [u8]>,
    /// The log line.
    pub line: Cow<'a, str>,
}

impl<'a> Filter<'a> {
    /// Returns `None` if no rule applies to `tenant`. Redacted records stay within `limits`.
    pub fn new(rules: &[Arc<Rule>], tenant: &str, limits: &'a Limits) -> Option<Self> {
        let own = rules.iter().filter(|rule| rule.definition.tenant.as_ref().is_none_or(|name| name == tenant));
        let rules: Vec<_> = own.map(|rule| (rule.clone(), 0)).collect();
        (!rules.is_empty()).then_some(Self { rules, limits })
    }

    /// Returns whether any of the rules redacts.
    pub(crate) fn redacts(&self) -> bool {
        self.rules.iter().any(|(rule, _)| rule.definition.action == Action::Redact)
    }

    /// Returns the redacted labels of a stream, and the rules for its records.
    pub fn stream(&self, labels: &Labels) -> (Labels, StreamRules) {
        let mut pairs: Vec<_> = labels.iter().map(|(name, value)| (name, Cow::from(value))).collect();
        let mut rules = StreamRules::default();
        for (at, (rule, _)) in self.rules.iter().enumerate() {
            let decide =
                |selector: &StreamMatcher| selector.decide(|name| known_value(name, |name| labels.value(name)));
            // If the match depends on an unknown label, redacting too much is better than leaking or losing a record.
            if !rule.selector.as_ref().map_or(Some(true), decide).unwrap_or(rule.definition.action == Action::Redact) {
                continue;
            }
            let redact = |changed, (name, value): &mut (&str, Cow<'_, str>)| {
                let mut spare_bytes = self.limits.label_value_bytes_max.saturating_sub(value.len());
                // The id of a forwarder is random, so a rule for numbers would change it by chance.
                let is_id =
                    *name == ID_LABEL && value.len() == 16 && value.bytes().all(|byte| byte.is_ascii_hexdigit());
                (!is_id && rule.redact(Some(name), value, &mut spare_bytes)) || changed
            };
            match rule.definition.action {
                Action::Drop => rules.drops.push(at),
                Action::Redact => rules.redactions.push((at, pairs.iter_mut().fold(false, redact))),
            }
        }
        (Labels::new(pairs.into_iter().map(|(name, value)| (name.to_owned(), value.into_owned()))), rules)
    }

    /// Returns the content to store, or `None` if a rule drops the record.
    pub fn record<'r>(&mut self, rules: &StreamRules, content: Content<'r>) -> Option<Content<'r>> {
        for at in &rules.drops {
            let (rule, count) = &mut self.rules[*at];
            if rule.pattern.as_ref().is_none_or(|pattern| pattern.is_match(&content.line)) {
                *count += 1;
                return None;
            }
        }
        Some(if rules.redactions.is_empty() { content } else { self.redact(rules, content) })
    }

    fn redact<'r>(&mut self, rules: &StreamRules, Content { metadata, mut line }: Content<'r>) -> Content<'r> {
        let (sent_pairs, sent_line) = (metadata_pairs(&metadata), line.clone());
        let mut pairs: Vec<_> = sent_pairs.iter().map(|(name, value)| (*name, Cow::from(*value))).collect();
        let mut line_spare_bytes = self.limits.line_bytes_max.saturating_sub(line.len());
        let mut metadata_spare_bytes = self.limits.metadata_bytes_max.saturating_sub(metadata.len());
        for &(at, mut changed) in &rules.redactions {
            let (rule, count) = &mut self.rules[at];
            changed |= rule.redact(None, &mut line, &mut line_spare_bytes);
            pairs
                .iter_mut()
                .for_each(|(name, value)| changed |= rule.redact(Some(name), value, &mut metadata_spare_bytes));
            for ((name, text), (_, sent)) in pairs.iter_mut().zip(&sent_pairs).take_while(|_| changed) {
                if *name != DETECTED_LEVEL {
                    let line = Text { sent: &sent_line, text: &mut line, spare_bytes: &mut line_spare_bytes };
                    redact_copy(line, Text { sent, text, spare_bytes: &mut metadata_spare_bytes }, rule.replacement());
                }
            }
            *count += u64::from(changed);
        }
        if pairs.iter().all(|(_, value)| matches!(value, Cow::Borrowed(_))) {
            return Content { metadata, line };
        }
        let mut redacted = Vec::new();
        pairs.iter().for_each(|(name, value)| put_metadata(&mut redacted, name, value));
        Content { metadata: redacted.into(), line }
    }

    /// Returns each rule with the number of records that it has dropped or changed.
    pub fn finish(self) -> Vec<(Arc<Rule>, u64)> {
        self.rules
    }
}

/// The beginning of the keys of policies that contain rules. The name of the rule follows.
pub(crate) const PREFIX: &str = "rule/";
/// Default replacement.
const REPLACEMENT: &str = "[redacted]";
/// Maximum bytes of a name or a replacement.
const TEXT_BYTES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rule(definition: Value) -> Result<Arc<Rule>, String> {
        Rule::new("r", serde_json::from_value(definition).map_err(|error| error.to_string())?).map(Arc::new)
    }

    #[test]
    fn invalid_rules_are_refused() {
        for (definition, why) in [
            (json!({"action": "drop"}), "all records"),
            (json!({"action": "drop", "selector": "{}"}), "selector"),
            (json!({"action": "drop", "regex": "debug|"}), "empty text"),
            (json!({"action": "drop", "regex": "a", "unless": "b"}), "unknown field"),
            (json!({"action": "redact"}), "needs a regex"),
            (json!({"action": "redact", "regex": "("}), "unclosed"),
            (json!({"action": "redact", "regex": r"\w{900}"}), "size limit"),
            (json!({"action": "redact", "regex": "a", "replacement": ""}), "1 to 64"),
        ] {
            let error = rule(definition).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_rule_becomes_a_query_unless_logql_lacks_its_pattern() {
        for (definition, query) in [
            (json!({"action": "drop", "selector": "{a=`b`}"}), Some(r#"{a="b"}"#)),
            (json!({"action": "drop", "selector": "{a!=`b`}"}), Some(r#"{service_name=~".+", a!="b"}"#)),
            (json!({"action": "redact", "regex": r"a\S"}), Some(r#"{service_name=~".+"} |~ `a\S` != `[redacted]`"#)),
            (json!({"action": "redact", "regex": "(?x) a"}), None),
            (json!({"action": "redact", "preset": "card"}), None),
        ] {
            assert_eq!(rule(definition).unwrap().queries(), query.map(|query| vec![query.to_owned()]));
        }
    }

    #[test]
    fn the_preset_for_passwords_is_stored_as_a_regex() {
        let rule = rule(json!({"action": "redact", "preset": "password"})).unwrap();
        assert_eq!(rule.definition.to_json(), json!({"action": "redact", "regex": *PASSWORD}).to_string());
        assert_eq!(rule.definition.clone().abbreviated().preset, Some(Preset::Password));
        assert!(rule.queries().unwrap().iter().all(|query| query.len() <= logmesh_protocol::deletion::QUERY_BYTES_MAX));
        let former = self::rule(json!({"action": "redact", "regex": *FORMER_PASSWORD})).unwrap();
        assert_eq!(former.definition, rule.definition);
    }

    #[test]
    fn a_cell_is_redacted_in_its_line_and_in_its_field() {
        for pattern in [json!({"preset": "password"}), json!({"regex": "^ann,(?P<secret>[^,]+)"})] {
            let mut definition = pattern;
            definition["action"] = "redact".into();
            let (rules, limits) = ([rule(definition).unwrap()], Limits::default());
            let mut filter = Filter::new(&rules, "t", &limits).unwrap();
            let (stream, mut metadata) = (filter.stream(&Labels::default()).1, Vec::new());
            [("password", "hunter2"), ("n", "2")].iter().for_each(|(name, it)| put_metadata(&mut metadata, name, it));
            let kept =
                filter.record(&stream, Content { metadata: metadata.into(), line: "ann,hunter2,".into() }).unwrap();
            assert_eq!(kept.line, "ann,[redacted],");
            assert_eq!(metadata_pairs(&kept.metadata)[..], [("password", "[redacted]"), ("n", "2")]);
        }
    }

    #[test]
    fn a_redacted_line_stays_within_the_limit() {
        let limits = Limits { line_bytes_max: 12, ..Limits::default() };
        let rules = [rule(json!({"action": "redact", "regex": "x"})).unwrap()];
        let mut filter = Filter::new(&rules, "t", &limits).unwrap();
        let (_, stream) = filter.stream(&Labels::default());
        for (line, expected) in [("a x", "a [redacted]"), ("x x", "* *")] {
            let content = Content { metadata: Cow::default(), line: line.into() };
            assert_eq!(filter.record(&stream, content).unwrap().line, expected);
        }
    }
}
