//! Makes the two passes over a forwarded record, on the forwarder and on a member, give the result of one. The forwarder lacks
//! the stamped labels, and the member lacks the redacted text. In doubt, a record is kept.

use logmesh_api::hosts::ID_LABEL;
use logmesh_protocol::record::{Labels, metadata_pairs, put_metadata};

use super::{Action, Content, Filter, Rule, StreamRules, is_secret};

impl Filter<'_> {
    /// Returns the replacements that a forwarder may have put into a stream or its records.
    pub(super) fn replacements(&self, labels: &Labels) -> Vec<String> {
        if labels.value(ID_LABEL).is_none() {
            return Vec::new();
        }
        let rules = self.rules.iter().map(|applied| &applied.rule);
        let shared = rules.filter(|rule| rule.definition.action == Action::Redact && !is_secret(&rule.name));
        let is_in_label = |text: &str| labels.iter().any(|(_, value)| value.contains(text));
        let applied = shared.filter(|rule| rule.applies_to(labels) || is_in_label(rule.replacement()));
        applied.map(|rule| rule.replacement().to_owned()).collect()
    }

    /// Tells whether a rule that matches a record has also matched it before a forwarder redacted it. A filter such as
    /// `!= "ann@example.org"` may have found an exception in the redacted text, and a pattern may match only the replacement.
    pub(super) fn matched_as_sent(&mut self, at: usize, rules: &StreamRules, content: &Content<'_>) -> bool {
        if rules.replacements.is_empty() {
            return true;
        }
        let (rule, pairs) = (&self.rules[at].rule, metadata_pairs(&content.metadata));
        let values = pairs.iter().copied().chain(rules.labels.iter().flat_map(Labels::iter)).map(|(_, value)| value);
        if !values.chain([&*content.line]).any(|value| rules.is_redacted(value)) {
            return true;
        }
        let is_intact = |name: &str| {
            let labels = rules.labels.as_ref();
            labels.is_some_and(|labels| labels.value(name).is_some() && !rules.is_label_redacted(labels, name))
        };
        if rule.condition.as_ref().is_some_and(|condition| condition.has_exceptions(&is_intact)) {
            return false;
        }
        // No forwarder has applied this rule, and a mask could hide the text that it must keep out.
        if is_secret(&rule.name) {
            return true;
        }
        let mask = |text: &str| rules.replacements.iter().fold(text.to_owned(), |text, it| text.replace(it, MASK));
        let mut metadata = Vec::new();
        pairs.iter().for_each(|(name, value)| put_metadata(&mut metadata, name, &mask(value)));
        let line = mask(&content.line).into();
        self.matches(at, rules, &Content { timestamp: content.timestamp, metadata: metadata.into(), line })
    }
}

impl StreamRules {
    /// Tells whether the selector of a rule tests a label that a forwarder has redacted.
    pub(super) fn is_selector_in_doubt(&self, rule: &Rule, labels: &Labels) -> bool {
        let mut matchers = rule.selector.iter().flat_map(|selector| &selector.selector().matchers);
        !self.replacements.is_empty() && matchers.any(|matcher| self.is_label_redacted(labels, &matcher.name))
    }

    fn is_label_redacted(&self, labels: &Labels, name: &str) -> bool {
        let own_name = if labels.value("relayed_by").is_some() { "relayed_by" } else { "host" };
        let is_stamped = [ID_LABEL, own_name].contains(&name);
        !is_stamped && labels.value(name).is_some_and(|value| self.is_redacted(value))
    }

    fn is_redacted(&self, text: &str) -> bool {
        self.replacements.iter().any(|replacement| text.contains(replacement))
    }
}

/// Returns the labels that a filter sees on a member, including the metadata `sent_NAME` for replaced ones.
pub(super) fn stamp(labels: &Labels, stamps: &[(String, String)]) -> Labels {
    let sent = labels.iter().filter_map(|(name, value)| match stamps.iter().find(|(stamped, _)| stamped == name) {
        Some((_, stamp)) => (stamp != value).then(|| (format!("sent_{name}"), value.to_owned())),
        None => Some((name.to_owned(), value.to_owned())),
    });
    Labels::new(sent.chain(stamps.iter().cloned()))
}

/// Stands for redacted text. It has several kinds of characters, so that a pattern such as `^[^@]*$` fails on it.
const MASK: &str = "@7.Qq@";
