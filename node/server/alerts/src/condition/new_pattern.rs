//! The condition `new_pattern`: the window has a pattern of lines that the baseline before it lacks.
//!
//! The nodes that store the lines count them by `linePattern`, so no line is sampled, and few bytes travel.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use logmesh_logql::{FormatValue, LabelFormat, LogExpr, Stage};
use logmesh_query::{QueryError, combine};
use logmesh_settings::config::show_duration;

use super::counts::{Counted, Counts, Key, Reader, Times, observed, pairs};
use super::options::{BASELINE, LEARN_FOR, Options};
use super::sightings::Sightings;
use super::variants::{Patterns, are_similar};
use crate::alert::{Observation, Observed, Pairs};

/// The settings of the condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NewPattern {
    /// Counts by the labels of the rule and by the pattern.
    patterns: Counted,
    /// Counts all lines of the selected streams by the labels of the rule.
    sources: Counted,
    baseline: Duration,
    /// How long a source must have had lines before its patterns can be new.
    learn_for: Duration,
}

/// The past of a rule.
#[derive(Default)]
pub(super) struct Memory {
    baseline: Sightings,
    /// The sources that are old enough.
    sources: Sightings,
    /// The decisions about the keys of the last window that its baseline lacks. They last while a key is in the window.
    verdicts: HashMap<Key, Verdict>,
}

#[derive(Clone, PartialEq)]
enum Verdict {
    Old,
    /// The key counts for the alert of this key, which can be itself.
    New(Key),
    /// The source has too many new patterns at once.
    Further,
}

impl NewPattern {
    pub(super) fn new(counted: Counted, options: &mut Options<'_>) -> Result<Self, String> {
        let baseline = options.duration(BASELINE)?.unwrap_or(Duration::from_hours(7 * 24));
        let learn_for = options.duration(LEARN_FOR)?.unwrap_or(Duration::from_hours(1).min(baseline / 4));
        if learn_for >= baseline {
            return Err(format!("{LEARN_FOR} must be shorter than {BASELINE}"));
        }
        if counted.by.iter().any(|label| label == PATTERN || label == COUNTED_PATTERN) {
            return Err(format!("the condition new_pattern sets the label {PATTERN} itself; remove it from `by`"));
        }
        let (mut patterns, mut sources) = (counted.clone(), counted);
        let value = FormatValue::Template("{{ linePattern __line__ }}".to_owned());
        patterns.log.stages.push(Stage::LabelFormat(vec![LabelFormat { label: COUNTED_PATTERN.to_owned(), value }]));
        patterns.by.push(COUNTED_PATTERN.to_owned());
        // The first error of a source that has long been healthy is new.
        sources.log.stages.clear();
        sources.by.retain(|label| !LEVELS.contains(&label.as_str()));
        let mut selector = sources.log.selector.clone();
        selector.matchers.retain(|matcher| !LEVELS.contains(&matcher.name.as_str()));
        if logmesh_logql::parse(&selector.to_string()).is_ok() {
            sources.log.selector = selector;
        }
        Ok(Self { patterns, sources, baseline, learn_for })
    }

    /// Returns the new patterns. The value of each is its number of lines in the window.
    pub(super) async fn observe(
        &self,
        reader: Reader<'_>,
        memory: &mut Memory,
        times: Times,
    ) -> Result<Vec<Observation>, QueryError> {
        let window = self.patterns.window;
        let (ends, old_enough) = (times.before(window), times.before(window + self.learn_for));
        let patterns = memory.baseline.read(reader, &self.patterns, self.baseline, ends).await?;
        let sources = memory.sources.read(reader, &self.sources, self.baseline - self.learn_for, old_enough).await?;
        let (recent, mut completeness) = reader.count(&self.patterns, window, times).await?;
        if recent.iter().flatten().any(|(key, _)| !memory.baseline.contains(key)) {
            memory.baseline.require_whole().and(memory.sources.require_whole())?;
        }
        combine(&mut completeness, memory.baseline.completeness().clone());
        let (rule, mut owned) = (self.clone(), std::mem::take(memory));
        let judge = move || {
            let mut observations = Vec::new();
            for (at, (end, old_enough)) in ends.iter().zip(old_enough.iter()).enumerate() {
                owned.baseline.advance(&patterns[at], end);
                owned.sources.advance(&sources[at], old_enough);
                owned.judge(&recent[at]);
                let series = rule.series(&owned.verdicts, &recent[at]);
                // Missing records can make a pattern seem new, but a delay could outlast the window and lose the alert.
                observations.push(Observation { series, completeness: completeness.clone(), reports_absence: false });
            }
            (observations, owned)
        };
        let (observations, owned) = reader.queries.run_blocking(judge).await?;
        *memory = owned;
        Ok(observations)
    }

    /// Returns the query for the lines with the pattern of an alert, and how far back they can be.
    pub(super) fn lines(&self, labels: &Pairs) -> (LogExpr, Duration) {
        let (mut counted, mut labels) = (self.patterns.clone(), labels.clone());
        match labels.remove(PATTERN).filter(|pattern| pattern != FURTHER) {
            Some(pattern) => _ = labels.insert(COUNTED_PATTERN.to_owned(), pattern),
            None => _ = counted.by.pop(),
        }
        (counted.lines(&labels), counted.window)
    }

    fn series(&self, verdicts: &HashMap<Key, Verdict>, recent: &Counts) -> Vec<Observed> {
        let mut lines: BTreeMap<Pairs, f64> = BTreeMap::new();
        for (key, count) in recent {
            let pattern = match verdicts.get(key) {
                Some(Verdict::New(first)) if verdicts.contains_key(first) => pattern_of(first),
                Some(Verdict::Further) => FURTHER,
                Some(Verdict::New(_) | Verdict::Old) | None => continue,
            };
            let mut labels = source_of(key);
            labels.insert(PATTERN.to_owned(), pattern.to_owned());
            *lines.entry(labels).or_default() += count;
        }
        let series = lines.into_iter().map(|(labels, count)| {
            let finding = format!("not seen in the {} before: {}", show_duration(self.baseline), labels[PATTERN]);
            observed(labels, count, finding)
        });
        series.collect()
    }
}

impl Memory {
    /// Decides about the keys that have entered the window, and forgets those that have left it or entered the baseline.
    fn judge(&mut self, recent: &Counts) {
        let mut before = std::mem::take(&mut self.verdicts);
        let mut undecided: BTreeMap<Pairs, Vec<&Key>> = BTreeMap::new();
        for (key, _) in recent.iter().filter(|(key, _)| !self.baseline.contains(key)) {
            match before.remove(key) {
                Some(verdict) => _ = self.verdicts.insert(key.clone(), verdict),
                None => undecided.entry(source_of(key)).or_default().push(key),
            }
        }
        let mut comparisons_left = COMPARISONS_MAX;
        for (source, mut keys) in undecided {
            let is_part = |old: &Key| pairs(old).iter().all(|(name, value)| source.get(name) == Some(value));
            if self.sources.iter().any(|(old, _)| is_part(old)) {
                keys.sort();
                self.judge_source(&keys, &mut comparisons_left);
            }
        }
    }

    /// Decides about keys of one source. Those for which no comparisons are left wait for the next evaluation.
    fn judge_source(&mut self, keys: &[&Key], comparisons_left: &mut usize) {
        let is_own = |key: &Key| source_labels(key).eq(source_labels(keys[0]));
        let (mut known, mut size) = (Patterns::default(), 1);
        for (key, _) in self.baseline.iter().filter(|(key, _)| is_own(key)) {
            known.add(pattern_of(key));
            size += 1;
        }
        let alerting =
            self.verdicts.iter().filter(|(key, verdict)| is_own(key) && **verdict == Verdict::New(Key::clone(key)));
        let mut alerting: Vec<Key> = alerting.map(|(key, _)| key.clone()).collect();
        alerting.sort();
        for key in keys.iter().copied().take(comparisons_left.div_ceil(size)) {
            *comparisons_left = comparisons_left.saturating_sub(size);
            let pattern = pattern_of(key);
            let verdict = match alerting.iter().find(|first| are_similar(pattern_of(first), pattern)) {
                _ if known.explain(pattern) => Verdict::Old,
                Some(first) => Verdict::New(first.clone()),
                None if alerting.len() >= ALERTS_MAX => Verdict::Further,
                None => {
                    alerting.push(key.clone());
                    Verdict::New(key.clone())
                }
            };
            self.verdicts.insert(key.clone(), verdict);
        }
    }
}

fn pattern_of(key: &Key) -> &str {
    key.value(COUNTED_PATTERN).unwrap_or_default()
}

fn source_labels(key: &Key) -> impl Iterator<Item = (&str, &str)> {
    key.iter().filter(|(name, value)| *name != COUNTED_PATTERN && !value.is_empty())
}

fn source_of(key: &Key) -> Pairs {
    source_labels(key).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The label of an alert that has the pattern.
const PATTERN: &str = "pattern";
/// The same label in queries, where `pattern` is a keyword.
const COUNTED_PATTERN: &str = "line_pattern";
/// The pattern of the alert that stands for all beyond [`ALERTS_MAX`]. No line has it, because of the brackets.
const FURTHER: &str = "(further patterns)";
/// The labels with which selectors pick errors.
const LEVELS: &[&str] = &["level", "detected_level", "severity", "priority"];
/// Maximum new patterns of one source with alerts of their own.
const ALERTS_MAX: usize = 10;
/// Maximum comparisons of two patterns in one evaluation.
const COMPARISONS_MAX: usize = 5_000_000;
