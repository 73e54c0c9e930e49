//! The state of a group between two evaluations, and the bytes in which nodes hand it over and save it.
//!
//! The bytes are JSON, compressed with zstd if it is long. Fields can be added: unknown ones are ignored, and missing ones
//! have defaults. Bytes that cannot be read count as an empty state.

use logmesh_api::alerts::groups::{GroupSpec, RuleSpec};
use logmesh_protocol::time::Timestamp;
use logmesh_query::{Masks, Quoted, Texts};
use serde::{Deserialize, Serialize};

use crate::alert::blank_quoted;
use crate::duties::STATE_BYTES_MAX;
use crate::groups::StoredGroup;
use crate::notifier::Sent;
use crate::state::RuleState;

/// The state of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct GroupState {
    /// The time of the last evaluation.
    pub(super) at: Option<Timestamp>,
    /// The duration of that evaluation.
    pub(super) seconds: f32,
    /// The name of the node that has done it.
    pub(super) node: Option<String>,
    /// The [`StoredGroup::lineage`] of the group that was evaluated.
    pub(super) lineage: Option<String>,
    /// After [`GroupState::align`], one for each rule of the group.
    pub(super) rules: Vec<RuleMemory>,
    pub(super) sent: Sent,
}

/// The state of a rule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RuleMemory {
    pub(super) name: String,
    pub(super) is_alert: bool,
    /// The number of earlier rules with this name.
    pub(super) namesake: usize,
    /// A hash of the rule's labels, which tells rules of the same name apart when their order changes.
    labels: u32,
    pub(super) alerts: RuleState,
    /// The time of the last evaluation.
    pub(super) at: Option<Timestamp>,
    /// The duration of that evaluation.
    pub(super) seconds: f32,
    /// Why it failed, and since when evaluations fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<(String, Timestamp)>,
    /// The records that the error may quote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) quoted: Option<Quoted>,
}

/// Returns an encoded state without the alerts and errors that may quote erased records, or `None` if it has none. Only such
/// a state may reach the disk.
pub fn without_erased(masks: &Masks, bytes: &[u8]) -> Option<Vec<u8>> {
    let mut state = masks.has_erasures().then(|| GroupState::decode(bytes))?;
    (state.remove(|quoted| masks.erases(quoted)) | state.blank(&masks.erased_texts)).then(|| state.encode())
}

impl GroupState {
    /// Removes the alerts and errors for whose source `is_erased` holds. Returns whether there were any.
    pub(super) fn remove(&mut self, is_erased: impl Fn(&Quoted) -> bool) -> bool {
        let mut has_changed = false;
        for rule in &mut self.rules {
            let erased = rule.alerts.tracked.extract_if(.., |it| it.alert.quoted.as_ref().is_some_and(&is_erased));
            has_changed |= erased.count() > 0;
            if rule.quoted.take_if(|quoted| is_erased(quoted)).is_some() {
                (rule.error, has_changed) = (rule.error.take().map(|(_, since)| (ERASED.to_owned(), since)), true);
            }
        }
        has_changed
    }

    /// Blanks deleted texts, and returns whether there were any.
    fn blank(&mut self, texts: &Texts) -> bool {
        let mut has_changed = false;
        for RuleMemory { alerts, error, quoted, .. } in &mut self.rules {
            alerts.tracked.iter_mut().for_each(|tracked| has_changed |= tracked.alert.blank(texts));
            alerts.tracked.sort_by(|one, other| one.alert.labels.cmp(&other.alert.labels));
            has_changed |= blank_quoted(texts, quoted) | error.as_mut().is_some_and(|(error, _)| texts.blank(error));
        }
        has_changed
    }

    /// Returns the state as people may see it. An alert that may quote erased records shows only its name, until the next
    /// evaluation confirms or removes it.
    pub(super) fn shown(mut self, masks: &Masks) -> Self {
        let tracked = self.rules.iter_mut().flat_map(|rule| &mut rule.alerts.tracked);
        tracked.for_each(|tracked| tracked.alert.strip_if(|quoted| masks.outdates(quoted)));
        self.remove(|quoted| masks.outdates(quoted));
        self.blank(&masks.texts);
        self
    }

    /// Decodes the state of a group. That of a removed group with the same name counts as empty.
    pub(super) fn of(group: &StoredGroup, bytes: &[u8]) -> Self {
        Some(Self::decode(bytes)).filter(|state| group.continues(state.lineage.as_deref())).unwrap_or_default()
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        if bytes.first().is_none_or(|first| *first == b'{') {
            return serde_json::from_slice(bytes).unwrap_or_default();
        }
        let reader = zstd::Decoder::with_buffer(bytes).map(|json| std::io::Read::take(json, JSON_BYTES_MAX as u64));
        reader.ok().and_then(|json| serde_json::from_reader(std::io::BufReader::new(json)).ok()).unwrap_or_default()
    }

    /// Returns at most [`STATE_BYTES_MAX`]. A larger state loses its annotations, which the next evaluation makes again,
    /// and then the alerts of its largest rules.
    pub(super) fn encode(&self) -> Vec<u8> {
        if let Some(bytes) = self.encode_whole() {
            return bytes;
        }
        let mut smaller = self.clone();
        let tracked = smaller.rules.iter_mut().flat_map(|rule| &mut rule.alerts.tracked);
        tracked.for_each(|tracked| tracked.alert.annotations.clear());
        loop {
            let most = smaller.rules.iter().map(|rule| rule.alerts.tracked.len()).max().unwrap_or(0);
            match smaller.encode_whole() {
                None if most > 0 => smaller.rules.iter_mut().for_each(|rule| rule.alerts.tracked.truncate(most / 2)),
                bytes => return bytes.unwrap_or_default(),
            }
        }
    }

    fn encode_whole(&self) -> Option<Vec<u8>> {
        let json = serde_json::to_vec(self).expect("plain fields can be written as JSON");
        match json.len() {
            0..=PLAIN_BYTES_MAX => Some(json),
            bytes if bytes > JSON_BYTES_MAX => None,
            _ => zstd::bulk::compress(&json, 1).ok().filter(|bytes| bytes.len() <= STATE_BYTES_MAX),
        }
    }

    pub(super) fn has_alerts(&self) -> bool {
        self.rules.iter().any(|rule| rule.alerts.alerts().next().is_some())
    }

    /// Gives each rule of `spec` its state, and returns the states of removed rules. An edited rule keeps its alerts.
    pub(super) fn align(&mut self, spec: &GroupSpec) -> Vec<RuleMemory> {
        let mut old: Vec<_> = std::mem::take(&mut self.rules).into_iter().map(Some).collect();
        let new: Vec<_> = spec.rules.iter().map(RuleMemory::new).collect();
        let mut found: Vec<_> = new.iter().map(|rule| take(&mut old, |known| known.is_same(rule))).collect();
        for (rule, found) in new.iter().zip(&mut found).filter(|(_, found)| found.is_none()) {
            *found = take(&mut old, |known| known.is_namesake(rule));
        }
        let kept =
            new.into_iter().zip(found).map(|(rule, found)| RuleMemory { labels: rule.labels, ..found.unwrap_or(rule) });
        let mut counts = std::collections::BTreeMap::<String, usize>::new();
        for mut rule in kept.chain(old.into_iter().flatten()) {
            let count = counts.entry(rule.name.clone()).or_default();
            (rule.namesake, *count) = (*count, *count + 1);
            self.rules.push(rule);
        }
        self.rules.split_off(spec.rules.len())
    }

    /// Adds a state that has grown apart from this one. See [`RuleState::absorb`].
    pub(super) fn absorb(&mut self, rival: Self, is_recent: bool) {
        for other in rival.rules {
            let is_same = |own: &&mut RuleMemory| own.is_namesake(&other) && own.namesake == other.namesake;
            match self.rules.iter_mut().find(is_same) {
                Some(own) => own.alerts.absorb(other.alerts, is_recent),
                None => self.rules.push(other),
            }
        }
    }

    /// Moves all later times to `at`. They come from a clock that was ahead.
    pub(super) fn clamp(&mut self, at: Timestamp) {
        self.at = self.at.map(|last| last.min(at));
        self.rules.iter_mut().for_each(|rule| rule.alerts.clamp(at));
    }

    /// Notes that no rule can be evaluated.
    pub(super) fn fail(&mut self, at: Timestamp, error: &str) {
        self.at = Some(at);
        self.rules.iter_mut().for_each(|rule| rule.finish(at, 0.0, Some(error)));
    }
}

impl RuleMemory {
    fn new(spec: &RuleSpec) -> Self {
        let mut hasher = blake3::Hasher::new();
        for text in spec.labels.iter().flat_map(|(name, value)| [name, value]) {
            hasher.update(text.as_bytes()).update(&[0]);
        }
        let [a, b, c, d, ..] = *hasher.finalize().as_bytes();
        let (name, labels) = (spec.name().to_owned(), u32::from_le_bytes([a, b, c, d]));
        Self { name, is_alert: spec.alert.is_some(), labels, ..Self::default() }
    }

    /// Notes the end of an evaluation.
    pub(super) fn finish(&mut self, at: Timestamp, seconds: f32, error: Option<&str>) {
        let since = self.error.as_ref().map_or(at, |(_, since)| at.min(*since));
        let error = error.map(|error| (error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned(), since));
        (self.at, self.seconds, self.error) = (Some(at), seconds, error);
    }

    fn is_namesake(&self, other: &Self) -> bool {
        self.is_alert == other.is_alert && self.name == other.name
    }

    fn is_same(&self, other: &Self) -> bool {
        self.labels == other.labels && self.is_namesake(other)
    }
}

fn take(rules: &mut [Option<RuleMemory>], is_wanted: impl Fn(&RuleMemory) -> bool) -> Option<RuleMemory> {
    rules.iter_mut().find_map(|rule| rule.take_if(|rule| is_wanted(rule)))
}

/// Maximum size of a state that is not compressed.
const PLAIN_BYTES_MAX: usize = 2 << 10;
/// Maximum size of a state before its compression.
const JSON_BYTES_MAX: usize = 32 << 20;
/// Maximum length of the error of a rule. The rest is cut.
const ERROR_BYTES_MAX: usize = 1 << 10;
/// Replaces an error that may quote erased records.
const ERASED: &str = "the evaluation has failed; its error is erased, because it may quote deleted lines";
