//! Ranks the sections of the manual with BM25 (Robertson and Zaragoza, "The Probabilistic Relevance Framework", 2009).

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

use crate::files::{File, OTHERS};
use crate::markdown::sections;

/// A section that a search can find.
pub(crate) struct Entry {
    /// With the anchor.
    pub(crate) address: String,
    pub(crate) title: String,
    /// Empty for the first section of a page.
    pub(crate) heading: String,
    text: String,
    /// The number of its words.
    length: usize,
    weight: f64,
}

/// A result.
pub(crate) struct Hit {
    pub(crate) entry: &'static Entry,
    /// The words of the line that fits best, and whether each was searched for.
    pub(crate) excerpt: Vec<(&'static str, bool)>,
}

/// Returns the best sections first.
pub(crate) fn find(question: &str) -> Vec<Hit> {
    let (index, wanted) = (&*INDEX, BTreeSet::from_iter(stems(question).map(|stem| INDEX.corrected(stem))));
    let mut scores = vec![(0.0, 0); index.entries.len()];
    for counts in wanted.iter().filter_map(|stem| index.counts.get(stem)) {
        let rarity = (index.entries.len() as f64 / counts.len() as f64).ln_1p();
        for &(at, count) in counts {
            let length = 1.0 - LENGTH_SHARE + LENGTH_SHARE * index.entries[at].length as f64 / USUAL_WORDS;
            scores[at] = (scores[at].0 + rarity * count / (count + SATURATION * length), scores[at].1 + 1);
        }
    }
    // A section with all words beats one that only repeats the rarest.
    let scored =
        scores.into_iter().zip(&index.entries).map(|((sum, words), it)| (sum * f64::from(words) * it.weight, it));
    let mut scored = Vec::from_iter(scored.filter(|(score, _)| *score > 0.0));
    scored.sort_by(|one, other| other.0.total_cmp(&one.0));
    let hit = |(_, entry): (f64, &'static Entry)| Hit { entry, excerpt: excerpt(&entry.text, &wanted) };
    scored.into_iter().take(HITS_MAX).map(hit).collect()
}

#[derive(Default)]
struct Index {
    entries: Vec<Entry>,
    /// For each stem, the entries that have it, and how often.
    counts: HashMap<String, Vec<(usize, f64)>>,
}

impl Index {
    fn build() -> Self {
        let (mut index, first) = (Self::default(), File::index());
        let rows = sections(&first.markdown()).into_iter().flat_map(|section| section.rows);
        let purposes = HashMap::<_, _>::from_iter(rows.filter_map(|row| Some((first.resolve(&row.target)?, row.rest))));
        for file in File::all().filter(|file| file.picture_type().is_none()) {
            let address = file.address();
            // The settings are the only listed file that is not a page.
            if purposes.contains_key(&address) && (!address.starts_with(OTHERS) || address.ends_with(".toml")) {
                index.add_page(&file, &purposes[&address]);
            }
        }
        index
    }

    /// Replaces an unknown stem by the most frequent one that differs in one letter.
    fn corrected(&self, stem: String) -> String {
        if stem.len() < CORRECTED_BYTES_MIN || self.counts.contains_key(&stem) {
            return stem;
        }
        let is_near = |known: &str| known.len().abs_diff(stem.len()) <= 1 && strsim::osa_distance(known, &stem) == 1;
        let best =
            self.counts.iter().filter(|(known, _)| is_near(known)).max_by_key(|(known, all)| (all.len(), *known));
        best.map_or_else(|| stem.clone(), |(known, _)| known.clone())
    }

    /// `purpose` is the page's row in the index.
    fn add_page(&mut self, file: &File, purpose: &str) {
        let (page, all) = (file.address(), sections(&file.markdown()));
        let title = all.first().map(|section| section.heading.clone()).unwrap_or_default();
        let weight = WEIGHTS.iter().find(|(part, _)| page.starts_with(part)).map_or(1.0, |(_, weight)| *weight);
        for section in all {
            let (address, heading, about) = match section.level {
                1 => (page.clone(), String::new(), format!("{title} {purpose}")),
                _ => (format!("{page}#{}", section.anchor), section.heading.clone(), section.heading),
            };
            // Each setting is a paragraph, and the file has no headings.
            let texts =
                if page.starts_with(OTHERS) { section.text.split("\n\n").collect() } else { vec![&*section.text] };
            for text in texts {
                let about = if page.starts_with(OTHERS) { "" } else { &about };
                let (address, title, heading) = (address.clone(), title.clone(), heading.clone());
                self.add(
                    Entry { address, title, heading, text: text.to_owned(), length: stems(text).count(), weight },
                    about,
                );
            }
        }
    }

    fn add(&mut self, entry: Entry, about: &str) {
        let mut counts = HashMap::<String, f64>::new();
        for (text, count) in [(&*entry.text, 1.0), (&entry.title, 1.0), (about, HEADING_COUNT)] {
            stems(text).for_each(|stem| *counts.entry(stem).or_default() += count);
        }
        for (stem, count) in counts {
            self.counts.entry(stem).or_default().push((self.entries.len(), count));
        }
        self.entries.push(entry);
    }
}

fn excerpt(text: &'static str, wanted: &BTreeSet<String>) -> Vec<(&'static str, bool)> {
    let found = |text: &str| BTreeSet::from_iter(stems(text).filter(|stem| wanted.contains(stem))).len();
    let line = text.lines().filter(|line| !line.is_empty()).rev().max_by_key(|line| found(line)).unwrap_or_default();
    let words = Vec::from_iter(line.split_whitespace().map(|word| (word, found(word) > 0)));
    let first = words.iter().position(|(_, is_found)| *is_found).unwrap_or(0);
    let start = first.saturating_sub(EXCERPT_WORDS / 4).min(words.len().saturating_sub(EXCERPT_WORDS));
    let end = words.len().min(start + EXCERPT_WORDS);
    let [before, after] = [start > 0, end < words.len()].map(|is_cut| is_cut.then_some(("…", false)));
    before.into_iter().chain(words[start..end].iter().copied()).chain(after).collect()
}

/// Returns the words that matter, in lower case and without their endings.
fn stems(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|letter: char| !letter.is_alphanumeric()).map(str::to_lowercase);
    words.filter(|word| !word.is_empty() && !FILLERS.split(' ').any(|filler| filler == word)).map(|word| {
        let stems = ENDINGS.iter().filter_map(|ending| word.strip_suffix(ending));
        let mut stem = stems.into_iter().find(|stem| stem.len() >= STEM_BYTES_MIN).unwrap_or(&word).to_owned();
        // As in "dropped" and "address".
        if let [_, _, .., before, last] = stem.as_bytes()
            && before == last
            && last.is_ascii_alphabetic()
        {
            stem.pop();
        }
        stem
    })
}

static INDEX: LazyLock<Index> = LazyLock::new(Index::build);

/// Maximum results. Worse ones are left out.
const HITS_MAX: usize = 20;
const EXCERPT_WORDS: usize = 40;
/// The parameters `k1` and `b` of BM25, and the mean length of a section.
const SATURATION: f64 = 1.2;
const LENGTH_SHARE: f64 = 0.5;
const USUAL_WORDS: f64 = 120.0;
/// How often a word of a heading counts. A guess.
const HEADING_COUNT: f64 = 5.0;
/// Most questions are about a task. Guesses.
const WEIGHTS: [(&str, f64); 4] = [("start/", 1.3), ("guides/", 1.3), ("evidence/", 0.8), ("reference/releases", 0.6)];
const FILLERS: &str =
    "a an and are can do does for from how i in is it me my of on or the to we what when which why with";
const ENDINGS: [&str; 12] = ["ions", "ings", "ion", "ing", "ies", "ied", "ure", "es", "ed", "s", "e", "y"];
/// Shorter stems have too many neighbours.
const CORRECTED_BYTES_MIN: usize = 5;
const STEM_BYTES_MIN: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_of_a_word_are_equal() {
        for forms in
            ["drop dropped drops", "erase erasure erasing", "query queries", "delete deletions", "address addresses"]
        {
            assert_eq!(BTreeSet::from_iter(stems(forms)).len(), 1, "{forms}");
        }
    }

    #[test]
    fn a_task_is_among_the_first_three_results() {
        for (question, page) in [
            ("How do I add a host?", "guides/operating"),
            ("password in the logs", "guides/erasing"),
            ("keep logs longer", "guides/retention"),
            ("keep logs for a year", "guides/retention"),
            ("alerts to slack", "guides/receivers"),
            ("disk full", "guides/troubleshooting"),
            ("restore a backup", "guides/restoring"),
            ("getting started", "start/first-steps"),
            ("uninstall", "start/installing"),
            ("nginx logs", "guides/collecting"),
            ("journald", "guides/collecting"),
            ("import log file", "guides/files"),
            ("live tail", "guides/page"),
            ("count errors by service", "guides/charts"),
            ("enable tls authentication", "guides/security"),
            ("retension", "guides/retention"),
            ("helm", "start/kubernetes"),
            ("scrub_period", "files/deploy/logmesh.toml"),
        ] {
            let found = Vec::from_iter(find(question).iter().take(3).map(|hit| &hit.entry.address));
            assert!(found.iter().any(|address| address.starts_with(page)), "{question}: {found:?}");
        }
        assert!(find("xyzzy").is_empty() && find("how do I").is_empty());
    }
}
