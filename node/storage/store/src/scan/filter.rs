//! Applies the line tests of a scan: to the columns of searchable blocks, and to the text of all other rows.

use std::borrow::Cow;

use logmesh_base::rows::{AutomatonSource, LineCheck, LinePattern, LineTest, Literal, is_searched};
use logmesh_base::varint::pairs;
use logmesh_blocks::{Block, BlockError, Needle, RowSet};
use memchr::memmem::Finder;

/// The compiled line tests of a scan. A line passes if it passes all of them.
pub(crate) struct LineFilter<'a>(Vec<Test<'a>>);

struct Test<'a> {
    negative: bool,
    patterns: Vec<Pattern<'a>>,
    in_metadata: bool,
}

struct Pattern<'a> {
    /// The sign of an escape that every matching line has.
    sign: Option<Text>,
    /// Whether only lines with escaped letters match.
    needs_letters: bool,
    literals: Vec<Text>,
    confirm: Option<&'a LineCheck<'a>>,
    automaton: Option<&'a dyn AutomatonSource>,
}

/// A literal, compiled for columns and for plain text.
struct Text {
    needle: Needle,
    finder: Finder<'static>,
    ignore_case: bool,
}

impl<'a> LineFilter<'a> {
    /// Compiles `tests`.
    pub(crate) fn new(tests: &'a [LineTest<'a>]) -> Self {
        let test = |test: &'a LineTest<'a>| Test {
            negative: test.negative,
            patterns: test.patterns.iter().map(Pattern::new).collect(),
            in_metadata: test.in_metadata,
        };
        Self(tests.iter().map(test).collect())
    }

    /// Whether all lines pass because there are no tests.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a line with this metadata passes.
    pub(crate) fn passes(&self, line: &[u8], metadata: &[u8]) -> bool {
        let matches = |test: &Test<'_>| test.matches(line) || (test.in_metadata && test.matches_metadata(metadata));
        self.0.iter().all(|test| matches(test) != test.negative)
    }

    /// Returns the rows of `rows` whose lines pass. Only the rows `escaped` may have escaped letters.
    pub(crate) fn select(
        &self,
        block: &Block<'_>,
        row_count: usize,
        mut rows: RowSet,
        escaped: &RowSet,
    ) -> Result<RowSet, BlockError> {
        for test in &self.0 {
            if rows.is_empty() {
                break;
            }
            let mut matching = RowSet::none();
            for pattern in test.patterns_for(escaped) {
                let listed = pattern.needs_letters.then(|| rows.clone().intersection(escaped.clone()));
                matching = matching.union(pattern.select(block, row_count, listed.as_ref().unwrap_or(&rows))?);
            }
            if test.in_metadata {
                let others = rows.clone().difference(matching.clone(), row_count);
                matching = matching.union(test.select_by_metadata(block, others, escaped)?);
            }
            rows = if test.negative { rows.difference(matching, row_count) } else { matching };
        }
        Ok(rows)
    }
}

impl<'a> Test<'a> {
    /// Returns the patterns that can match in a block in which the rows `escaped` may have escaped letters.
    fn patterns_for(&self, escaped: &RowSet) -> impl Iterator<Item = &Pattern<'a>> {
        let has_letters = !escaped.is_empty();
        self.patterns.iter().filter(move |pattern| has_letters || !pattern.needs_letters)
    }

    fn matches(&self, text: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(text))
    }

    fn matches_metadata(&self, metadata: &[u8]) -> bool {
        pairs(metadata).any(|(name, value)| is_searched(name) && self.matches(value))
    }

    /// Returns the rows of `rows` whose metadata matches.
    fn select_by_metadata(&self, block: &Block<'_>, rows: RowSet, escaped: &RowSet) -> Result<RowSet, BlockError> {
        let needles = self.patterns_for(escaped).flat_map(Pattern::rare_texts).map(|text| &text.needle);
        let are_certain = self.patterns.iter().all(|pattern| !pattern.rare_texts().is_empty());
        let needles = if are_certain { needles.collect() } else { Vec::new() };
        block.find_metadata(&needles, rows, &|metadata| self.matches_metadata(metadata))
    }
}

impl<'a> Pattern<'a> {
    fn new(pattern: &'a LinePattern<'a>) -> Self {
        let literals = pattern.literals.iter().map(Text::new).collect();
        let sign = pattern.escape.map(|escape| Text::new(&Literal { text: escape.sign.into(), ignore_case: false }));
        let needs_letters = pattern.escape.is_some_and(|escape| escape.needs_letters);
        Self { sign, needs_letters, literals, confirm: pattern.confirm.as_ref(), automaton: pattern.automaton }
    }

    /// Returns texts of which every match has one.
    fn rare_texts(&self) -> &[Text] {
        if self.sign.is_some() { self.sign.as_slice() } else { &self.literals }
    }

    fn matches(&self, line: &[u8]) -> bool {
        // Confirming that a line has no escaped letters is faster than searching it for the literals.
        self.sign.as_ref().is_none_or(|sign| sign.is_in(line))
            && (self.needs_letters || self.literals.is_empty() || self.literals.iter().any(|text| text.is_in(line)))
            && self.confirm.is_none_or(|confirm| confirm(line))
    }

    /// Returns the rows of `rows` whose lines match.
    fn select(&self, block: &Block<'_>, row_count: usize, rows: &RowSet) -> Result<RowSet, BlockError> {
        let escaped = self.sign.as_ref().map(|sign| block.find(&sign.needle, rows.clone())).transpose()?;
        let rows = escaped.as_ref().unwrap_or(rows);
        let mut candidates = if self.literals.is_empty() { rows.clone() } else { RowSet::none() };
        for text in &self.literals {
            candidates = candidates.union(block.find(&text.needle, rows.clone())?);
        }
        let Some(confirm) = self.confirm.filter(|_| !candidates.is_empty()) else { return Ok(candidates) };
        if let Some(automaton) = self.automaton.and_then(|source| source.automaton(candidates.len(row_count))) {
            return block.accepted(automaton, &candidates);
        }
        let lines = block.lines(&candidates)?;
        let mut lines = lines.iter();
        Ok(candidates.filter(row_count, |_| lines.next().is_some_and(confirm)))
    }
}

impl Text {
    fn new(literal: &Literal) -> Self {
        let ignore_case = literal.ignore_case;
        let text = if ignore_case { literal.text.to_ascii_lowercase() } else { literal.text.clone() };
        Self { needle: Needle::new(&text, ignore_case), finder: Finder::new(&text).into_owned(), ignore_case }
    }

    fn is_in(&self, line: &[u8]) -> bool {
        let line = if self.ignore_case { Cow::Owned(line.to_ascii_lowercase()) } else { Cow::Borrowed(line) };
        self.finder.find(&line).is_some()
    }
}
