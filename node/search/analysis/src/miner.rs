//! Finds patterns in log lines. Similar lines are collected in a cluster, whose pattern has `<_>` in place of the words
//! that differ.
//!
//! The algorithm is based on Drain (He et al., "Drain: An Online Log Parsing Approach with Fixed Depth Tree", ICWS
//! 2017). The number of tokens and the first word of a line select a few candidate clusters, and the line joins the
//! most similar one if it is similar enough. Obvious variables (numbers, times, addresses, ids) are masked first. The
//! patterns of several nodes are merged with the same algorithm.
//!
//! The result is deterministic, and memory is bounded for any input: if there are too many clusters, the smallest one
//! is dropped.

mod runner;
mod tokens;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;
use std::time::Duration;

use logmesh_base::time::{TimeRange, Timestamp};
use regex::Regex;
use serde::{Deserialize, Serialize};

pub use runner::PatternRunner;
use tokens::{ANY, Token, Tokens};

/// Maximum clusters of one miner. Further clusters replace the smallest one, whose lines are no longer counted. Loki
/// keeps 300 per stream.
pub const CLUSTERS_MAX: usize = 300;
/// Maximum distinct first words to distinguish for each number of tokens. Lines with any other first word share one
/// group. A guess.
const FIRST_WORDS_MAX: usize = 64;
/// Maximum levels of one miner. Senders can choose any text as a level. Further levels count as [`UNKNOWN_LEVEL`].
const LEVELS_MAX: usize = 16;
/// Maximum size of the name of a level. Longer ones count as [`UNKNOWN_LEVEL`].
const LEVEL_BYTES_MAX: usize = 64;
/// The level of a line that has none.
const UNKNOWN_LEVEL: &str = "unknown";
/// Maximum samples per pattern. If the requested step would result in more, a longer step is used.
pub const PATTERN_SAMPLES_MAX: u64 = 1_000;
/// Maximum patterns to merge. If there are more, only the most frequent ones are merged.
pub const PATTERNS_MERGED_MAX: usize = 5_000;

/// A pattern with its frequency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pattern {
    /// The text, with `<_>` for variable parts.
    pub pattern: String,
    /// The start of each step (in seconds since 1970) and its number of lines, in ascending order. Steps without lines
    /// are omitted.
    pub samples: Samples,
    /// The samples of each level, the most frequent level first.
    pub levels: Vec<(String, Samples)>,
}

type Samples = Vec<(i64, u64)>;

/// The patterns that one miner has found in the lines of one level, ready to be merged. There are at most [`CLUSTERS_MAX`], each
/// with a few KiB of text and at most [`PATTERN_SAMPLES_MAX`] samples.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelPart {
    level: String,
    patterns: Vec<Found>,
}

/// A pattern as tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Found {
    tokens: Vec<Token>,
    samples: Vec<(i64, u64)>,
}

/// Groups lines into clusters.
#[derive(Clone, Debug)]
pub struct Miner {
    /// The length of a step in nanoseconds.
    step: i64,
    clusters: Vec<Cluster>,
    /// The indices of the clusters for each number of tokens and first word.
    places: HashMap<Place, Vec<usize>>,
    /// The number of distinct first words for each number of tokens.
    first_words: HashMap<usize, usize>,
    /// The names of the levels, beginning with [`UNKNOWN_LEVEL`].
    levels: Vec<String>,
    tokens: Tokens,
}

/// Selects the clusters that a line may join: the number of tokens, and a hash of the first word. The hash is `None` if
/// the first word is variable or missing, or if there are already [`FIRST_WORDS_MAX`] other first words.
type Place = (usize, Option<u64>);

#[derive(Clone, Debug)]
struct Cluster {
    place: Place,
    tokens: Vec<Token>,
    /// The number of lines.
    count: u64,
    /// The number of lines for each index of a level and each step.
    samples: BTreeMap<(usize, i64), u64>,
}

impl Miner {
    /// Creates a miner that counts the lines in `range` for each step.
    pub fn new(range: TimeRange, step: Duration) -> Self {
        Self {
            step: sample_step(range, step),
            clusters: Vec::new(),
            places: HashMap::new(),
            first_words: HashMap::new(),
            levels: vec![UNKNOWN_LEVEL.to_owned()],
            tokens: Tokens::default(),
        }
    }

    /// Adds a line whose level is unknown.
    pub fn add(&mut self, line: &str, timestamp: Timestamp) {
        self.add_with_level(line, timestamp, UNKNOWN_LEVEL);
    }

    fn add_with_level(&mut self, line: &str, timestamp: Timestamp, level: &str) {
        let mut tokens = std::mem::take(&mut self.tokens);
        tokens.read(line);
        let views: Vec<&str> = tokens.views(line).collect();
        if views.iter().any(|view| !view.trim().is_empty()) {
            let sample = timestamp.as_nanos().div_euclid(self.step) * self.step / 1_000_000_000;
            self.insert(&views, level, [(sample, 1)].into_iter());
        }
        self.tokens = tokens;
    }

    /// Adds a line or a pattern to the most similar cluster, or to a new one.
    fn insert(&mut self, views: &[&str], level: &str, samples: impl Iterator<Item = (i64, u64)>) {
        let (place, level) = (self.place(views), self.index_of(level));
        let mut best: Option<(usize, usize, usize)> = None;
        for at in self.places.get(&place).into_iter().flatten() {
            let Some((same, words)) = self.clusters[*at].similarity(views) else { continue };
            if same == words {
                best = Some((*at, same, words));
                break;
            }
            // A larger share of equal words is better. The first of equally good clusters wins.
            if best.is_none_or(|(_, best_same, best_words)| same * best_words > best_same * words) {
                best = Some((*at, same, words));
            }
        }
        let at = match best {
            Some((at, same, words)) if same * SIMILAR_OF >= words * SIMILAR => {
                self.clusters[at].take(views);
                at
            }
            _ => self.open(place, views),
        };
        let cluster = &mut self.clusters[at];
        for (sample, count) in samples {
            cluster.count = cluster.count.saturating_add(count);
            let cell = cluster.samples.entry((level, sample)).or_default();
            *cell = cell.saturating_add(count);
        }
    }

    fn index_of(&mut self, level: &str) -> usize {
        if let Some(at) = self.levels.iter().position(|known| known == level) {
            return at;
        }
        if self.levels.len() == LEVELS_MAX || !(1..=LEVEL_BYTES_MAX).contains(&level.len()) {
            return 0;
        }
        self.levels.push(level.to_owned());
        self.levels.len() - 1
    }

    fn place(&mut self, views: &[&str]) -> Place {
        let first = views.iter().find(|view| tokens::is_word(view)).filter(|view| **view != ANY);
        let digest = first.map(|word| digest(word.as_bytes()));
        let place = (views.len(), digest);
        if digest.is_none() || self.places.contains_key(&place) {
            return place;
        }
        let words = self.first_words.entry(views.len()).or_default();
        if *words >= FIRST_WORDS_MAX {
            return (views.len(), None);
        }
        *words += 1;
        place
    }

    fn open(&mut self, place: Place, views: &[&str]) -> usize {
        let tokens = views.iter().map(|view| Token::new(view)).collect();
        let cluster = Cluster { place, tokens, count: 0, samples: BTreeMap::new() };
        let at = if self.clusters.len() < CLUSTERS_MAX {
            self.clusters.push(cluster);
            self.clusters.len() - 1
        } else {
            self.replace_rarest(cluster)
        };
        self.places.entry(place).or_default().push(at);
        at
    }

    /// Removes the cluster with the fewest lines and puts `cluster` in its place. Returns the index. Among equally
    /// small clusters, removes the first.
    fn replace_rarest(&mut self, cluster: Cluster) -> usize {
        let rarest = self.clusters.iter().enumerate().min_by_key(|(_, cluster)| cluster.count);
        let at = rarest.map_or(0, |(at, _)| at);
        let old = std::mem::replace(&mut self.clusters[at], cluster);
        if let Some(there) = self.places.get_mut(&old.place) {
            there.retain(|other| *other != at);
            if there.is_empty() {
                self.places.remove(&old.place);
                if let (len, Some(_)) = old.place
                    && let Some(words) = self.first_words.get_mut(&len)
                {
                    *words = words.saturating_sub(1);
                }
            }
        }
        at
    }

    /// Returns the patterns of each level that has any.
    pub fn finish(self) -> Vec<LevelPart> {
        let parts = self.levels.into_iter().enumerate().map(|(at, level)| {
            let found = self.clusters.iter().filter_map(|cluster| {
                let samples = cluster.samples_of(at);
                (!samples.is_empty()).then(|| Found { tokens: cluster.tokens.clone(), samples })
            });
            LevelPart { level, patterns: found.collect() }
        });
        parts.filter(|one| !one.patterns.is_empty()).collect()
    }
}

impl Cluster {
    fn samples_of(&self, level: usize) -> Samples {
        let samples = self.samples.range((level, i64::MIN)..=(level, i64::MAX));
        samples.map(|((_, sample), count)| (*sample, *count)).collect()
    }

    fn all_samples(&self) -> Samples {
        let mut sums: BTreeMap<i64, u64> = BTreeMap::new();
        for ((_, sample), count) in &self.samples {
            let sum = sums.entry(*sample).or_default();
            *sum = sum.saturating_add(*count);
        }
        sums.into_iter().collect()
    }

    /// Returns the result for this cluster. `levels` are the names of the miner's levels.
    fn to_pattern(&self, levels: &[String]) -> Pattern {
        let levels = levels.iter().enumerate().map(|(at, level)| (level.clone(), self.samples_of(at)));
        let mut levels: Vec<_> = levels.filter(|(_, samples)| !samples.is_empty()).collect();
        levels.sort_by_cached_key(|(level, samples)| (Reverse(total(samples)), level.clone()));
        Pattern { pattern: tokens::joined(&self.tokens), samples: self.all_samples(), levels }
    }

    /// Returns how many words of the pattern equal those of the line, and how many constant words the pattern has.
    /// Returns `None` if the separators or the statuses differ.
    fn similarity(&self, views: &[&str]) -> Option<(usize, usize)> {
        let (mut same, mut words) = (0, 0);
        let can_vary = |view: &str| tokens::is_word(view) && !tokens::is_decisive(view);
        for (token, view) in self.tokens.iter().zip(views) {
            match token {
                Token::Any if can_vary(view) => {}
                Token::Any => return None,
                Token::Text(text) if text == view => {
                    same += usize::from(tokens::is_word(view));
                    words += usize::from(tokens::is_word(view));
                }
                Token::Text(text) if can_vary(text) && can_vary(view) => words += 1,
                Token::Text(_) => return None,
            }
        }
        Some((same, words))
    }

    /// Adapts the pattern to a new line of the cluster: words that differ from the line become `<_>`.
    fn take(&mut self, views: &[&str]) {
        for (token, view) in self.tokens.iter_mut().zip(views) {
            if matches!(token, Token::Text(text) if text != view) {
                *token = Token::Any;
            }
        }
    }
}

impl Pattern {
    /// Returns the text for the filter `|>`, which allows neither `<name>` nor two captures in a row.
    pub fn for_filter(&self) -> Cow<'_, str> {
        static CAPTURES: LazyLock<Regex> =
            LazyLock::new(|| Regex::new("(<[A-Za-z_][A-Za-z0-9_]*>)+").expect("the expression is valid"));
        CAPTURES.replace_all(&self.pattern, ANY)
    }
}

impl LevelPart {
    /// Returns the approximate size in bytes.
    pub fn size_bytes(&self) -> usize {
        self.level.len() + self.patterns.iter().map(found_bytes).sum::<usize>()
    }
}

fn total(samples: &[(i64, u64)]) -> u64 {
    samples.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

fn found_bytes(found: &Found) -> usize {
    let text: usize = found.tokens.iter().map(|token| token.view().len() + LENGTH_BYTES).sum();
    text + found.samples.len() * SAMPLE_BYTES
}

/// Merges the patterns of several miners. Equal and similar patterns become one. The result does not depend on the
/// order of the parts and begins with the most frequent pattern.
pub fn merge_patterns(parts: Vec<LevelPart>) -> Vec<Pattern> {
    let text = |found: &Found| found.tokens.iter().map(Token::view).collect::<String>();
    let all = parts.iter().flat_map(|one| one.patterns.iter().map(|found| (one.level.as_str(), found)));
    let mut all: Vec<(&str, &Found)> = all.collect();
    all.sort_by_cached_key(|&(level, found)| (Reverse(total(&found.samples)), text(found), &found.samples, level));
    all.truncate(PATTERNS_MERGED_MAX);
    let range = TimeRange { start: Timestamp::MIN, end: Timestamp::MIN };
    let mut miner = Miner::new(range, Duration::from_secs(1));
    for (level, found) in all {
        let views: Vec<&str> = found.tokens.iter().map(Token::view).collect();
        miner.insert(&views, level, found.samples.iter().copied());
    }
    let mut patterns: Vec<(u64, Pattern)> =
        miner.clusters.iter().map(|cluster| (cluster.count, cluster.to_pattern(&miner.levels))).collect();
    patterns.sort_by(|left, right| right.0.cmp(&left.0).then_with(|| left.1.pattern.cmp(&right.1.pattern)));
    patterns.into_iter().map(|(_, pattern)| pattern).collect()
}

/// Returns the step in nanoseconds. It is a whole number of seconds and long enough for at most [`PATTERN_SAMPLES_MAX`]
/// samples.
fn sample_step(range: TimeRange, step: Duration) -> i64 {
    let span = i128::from(range.end.as_nanos()) - i128::from(range.start.as_nanos());
    let least = span.max(0) / i128::from(PATTERN_SAMPLES_MAX);
    let wanted = i128::try_from(step.as_nanos()).unwrap_or(i128::MAX).max(least).max(1);
    let seconds = (wanted - 1) / 1_000_000_000 + 1;
    i64::try_from(seconds.saturating_mul(1_000_000_000)).unwrap_or(MAX_STEP)
}

/// Returns the FNV-1a hash. The result must be equal on all nodes, which the standard library's hasher does not
/// guarantee.
fn digest(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

/// Maximum bytes that the encoding of a token adds to its text, for a tag and a length.
const LENGTH_BYTES: usize = 4;
/// Maximum encoded bytes of a sample: two numbers of up to ten bytes.
const SAMPLE_BYTES: usize = 20;
/// Maximum step: about 292 years in whole seconds.
const MAX_STEP: i64 = 9_223_372_036_000_000_000;
/// Numerator and denominator of the minimum share of equal words for a line to join a cluster.
const SIMILAR: usize = 3;
const SIMILAR_OF: usize = 5;

#[cfg(test)]
mod tests;
