//! Line filters. They search the text of all lines at once and then look up the line of each match. Matches that cross
//! the end of a line are ignored.

use std::ops::Range;
use std::sync::Arc;

use logmesh_base::reading::Reading;
use logmesh_base::rows::{self, Automaton, AutomatonSource, LineCheck, Literal, Rows};
use logmesh_base::stencil::{Letters, open_ends};
use logmesh_template::Interrupt;
use logmesh_template::regexes::{LineRegex, line_regex};
use memchr::memmem::Finder;

use super::labels::Pairs;
use crate::ast::{LineFilter, LineOp, LinePattern};
use crate::error::PlanError;
use crate::ip::{IpRange, IpSearch};
use crate::patterns::LineShape;
use crate::phrase::{Escaped, Phrase, Wildcard};

/// A compiled line filter.
#[derive(Debug)]
pub struct LineTest {
    /// Whether to drop matching lines instead of keeping them.
    negative: bool,
    /// Whether a line also matches if a value of its metadata does.
    in_metadata: bool,
    /// The alternatives. A line must match one of them.
    patterns: Vec<Pattern>,
    /// See [`rows::LineTest::open_ends`].
    open_ends: Option<Vec<Letters>>,
}

#[derive(Debug)]
enum Pattern {
    Needle(Finder<'static>),
    /// A regular expression, and a finder for a literal that every match contains (empty if there is none).
    Regex(Arc<LineRegex>, Finder<'static>),
    /// A pattern, and a finder for its longest literal.
    Shape(Box<LineShape>, Finder<'static>),
    /// An IP range, and a finder for the text with which all its addresses begin (empty if there is none).
    Ip(Box<IpSearch>, Finder<'static>),
    /// A phrase in lines with one kind of escape, and a finder for the sign of this kind.
    Escaped(Box<Escaped>, Finder<'static>),
    /// A wildcard, in the lines that have one spelling of its longest part.
    Wildcard(Wildcard, Box<Pattern>),
}

impl LineTest {
    /// Compiles a filter.
    pub fn new(filter: &LineFilter) -> Result<Self, PlanError> {
        Self::reading(filter, Reading::PRESENT)
    }

    /// Compiles a filter with this reading of words.
    pub(super) fn reading(filter: &LineFilter, reading: Reading) -> Result<Self, PlanError> {
        let negative = match filter.op {
            LineOp::Contains | LineOp::Match | LineOp::Pattern | LineOp::Words => false,
            LineOp::NotContains | LineOp::NotMatch | LineOp::NotPattern | LineOp::NotWords => true,
        };
        let (in_metadata, mut patterns) = (filter.searches_metadata(), Vec::new());
        let mut ends = Vec::new();
        for alternative in &filter.alternatives {
            let own = Pattern::all_of(filter.op, alternative, reading)?;
            ends.push(match (filter.op, alternative) {
                (_, LinePattern::Wildcard(word)) => Wildcard::open_ends(word),
                (LineOp::Words | LineOp::NotWords, LinePattern::Text(text)) => Phrase::new(text).open_ends(),
                _ => own.first().and_then(Pattern::open_ends),
            });
            patterns.extend(own);
        }
        let open_ends = Option::<Vec<_>>::from_iter(ends).map(|ends| ends.concat());
        Ok(Self { negative, in_metadata, patterns, open_ends })
    }

    /// Returns the approximate relative cost of the filter. Long literals are cheap, because they exclude most lines.
    pub(crate) fn cost(&self) -> usize {
        usize::from(self.negative) * 100_000 + self.patterns.iter().map(Pattern::cost).sum::<usize>()
    }

    /// Returns the filter in the form that a scan of the store applies. `interrupt` cancels it.
    pub fn for_scan<'a>(&'a self, interrupt: &'a Interrupt) -> rows::LineTest<'a> {
        let patterns = self.patterns.iter().map(|pattern| pattern.for_scan(interrupt)).collect();
        rows::LineTest {
            negative: self.negative,
            patterns,
            in_metadata: self.in_metadata,
            open_ends: self.open_ends.clone(),
        }
    }

    /// Returns whether a line with this metadata passes.
    pub(super) fn passes(&self, line: &[u8], metadata: &Pairs) -> bool {
        let has_match = |text: &[u8]| self.patterns.iter().any(|pattern| pattern.matches(text));
        let is_found = |(name, value): (&str, &str)| rows::is_searched(name.as_bytes()) && has_match(value.as_bytes());
        (has_match(line) || (self.in_metadata && metadata.iter().any(is_found))) != self.negative
    }

    /// Returns whether a line without metadata passes.
    pub fn matches(&self, line: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(line)) != self.negative
    }

    /// Returns the rows of `range` that pass, in ascending order. After a cancellation, the result is meaningless.
    pub(crate) fn scan(&self, rows: &Rows, range: Range<usize>, interrupt: &Interrupt) -> Vec<usize> {
        let mut marks = vec![false; range.len()];
        for pattern in &self.patterns {
            pattern.mark(rows, range.clone(), &mut marks, interrupt);
        }
        let passes = |(_, mark): &(usize, &bool)| **mark != self.negative;
        marks.iter().enumerate().filter(passes).map(|(at, _)| range.start + at).collect()
    }
}

impl Pattern {
    /// Returns the patterns of which a line must match one to match an alternative.
    fn all_of(op: LineOp, alternative: &LinePattern, reading: Reading) -> Result<Vec<Self>, PlanError> {
        let pattern = match (op, alternative) {
            (_, LinePattern::Ip(pattern)) => {
                let search = IpSearch::new(IpRange::new(pattern)?);
                let text = search.literal().filter(|literal| !literal.ignore_case).map(|literal| literal.text);
                Pattern::Ip(Box::new(search), finder(&text.unwrap_or_default()))
            }
            (_, LinePattern::Wildcard(word)) => {
                let (whole, parts) = (Wildcard::new(word)?, Self::of_phrase(&Wildcard::longest_part(word), reading)?);
                return Ok(parts.into_iter().map(|part| Pattern::Wildcard(whole.clone(), part.into())).collect());
            }
            (LineOp::Words | LineOp::NotWords, LinePattern::Text(text)) => return Self::of_phrase(text, reading),
            (LineOp::Contains | LineOp::NotContains, LinePattern::Text(text)) => {
                Pattern::Needle(finder(text.as_bytes()))
            }
            (LineOp::Match | LineOp::NotMatch, LinePattern::Text(text)) => Self::of_regex(line_regex(text)?),
            (LineOp::Pattern | LineOp::NotPattern, LinePattern::Text(text)) => {
                let shape = LineShape::new(text)?;
                let finder = finder(shape.literal());
                Pattern::Shape(Box::new(shape), finder)
            }
        };
        Ok(vec![pattern])
    }

    fn of_phrase(written: &str, reading: Reading) -> Result<Vec<Self>, PlanError> {
        let phrase = Phrase::new(written).reading(reading);
        let regex = phrase.compile()?;
        let escaped = phrase.escaped(&regex).into_iter().map(|escaped| {
            let finder = Finder::new(escaped.sign);
            Pattern::Escaped(Box::new(escaped), finder)
        });
        Ok([Self::of_regex(regex)].into_iter().chain(escaped).collect())
    }

    fn of_regex(regex: Arc<LineRegex>) -> Self {
        let finder = finder(regex.literal());
        Pattern::Regex(regex, finder)
    }

    /// Returns the open ends of a pattern that only looks for literal texts.
    fn open_ends(&self) -> Option<Vec<Letters>> {
        match self {
            Pattern::Needle(finder) => open_ends(finder.needle(), [true; 2]),
            Pattern::Regex(regex, _) if regex.literals.are_exact => {
                let ends = regex.literals.texts.iter().map(|literal| open_ends(&literal.text, [true; 2]));
                Some(Option::<Vec<_>>::from_iter(ends)?.concat())
            }
            Pattern::Regex(..)
            | Pattern::Shape(..)
            | Pattern::Ip(..)
            | Pattern::Escaped(..)
            | Pattern::Wildcard(..) => None,
        }
    }

    fn cost(&self) -> usize {
        match self {
            Pattern::Escaped(..) => 0,
            Pattern::Wildcard(_, part) => part.cost(),
            Pattern::Needle(finder) => 1_000_usize.saturating_sub(finder.needle().len()),
            Pattern::Regex(_, finder) | Pattern::Shape(_, finder) | Pattern::Ip(_, finder) => match finder.needle() {
                [] => 10_000,
                needle => 2_000_usize.saturating_sub(needle.len()),
            },
        }
    }

    fn for_scan<'a>(&'a self, interrupt: &'a Interrupt) -> rows::LinePattern<'a> {
        let (mut literals, is_exact) = match self {
            Pattern::Regex(regex, _) => (regex.literals.texts.clone(), regex.literals.are_exact),
            Pattern::Ip(search, _) => (search.literal().into_iter().collect(), false),
            Pattern::Escaped(escaped, _) => (escaped.literals.clone(), false),
            Pattern::Wildcard(_, part) => (part.for_scan(interrupt).literals, false),
            Pattern::Needle(finder) | Pattern::Shape(_, finder) => {
                let text = finder.needle().to_vec();
                let literal = (!text.is_empty()).then_some(Literal { text, ignore_case: false });
                (literal.into_iter().collect(), matches!(self, Pattern::Needle(_)))
            }
        };
        // The threads of a scan do not know the flag. Only searches in long lines need it, because they can take long.
        let confirms = |line: &[u8]| match line.len() {
            _ if interrupt.is_raised() => false,
            ..LONG_LINE_BYTES => self.confirms(line),
            _ => interrupt.within(|| self.confirms(line)),
        };
        let confirm = (!is_exact).then(|| Box::new(confirms) as LineCheck<'_>);
        let automaton = (!is_exact).then_some(self as &dyn AutomatonSource);
        // A single character occurs in too many columns to save the automaton any work.
        if !is_exact && literals.iter().any(|literal| literal.text.len() == 1) && self.automaton(MANY_LINES).is_some() {
            literals.clear();
        }
        rows::LinePattern { literals, confirm, automaton, escape: self.escape() }
    }

    fn escape(&self) -> Option<rows::Escape<'_>> {
        match self {
            Pattern::Escaped(escaped, _) => {
                let Escaped { sign, condition, needs_letters, .. } = &**escaped;
                Some(rows::Escape { sign, condition, needs_letters: *needs_letters })
            }
            Pattern::Wildcard(_, part) => part.escape(),
            Pattern::Needle(_) | Pattern::Regex(..) | Pattern::Shape(..) | Pattern::Ip(..) => None,
        }
    }

    fn finder(&self) -> &Finder<'static> {
        match self {
            Pattern::Needle(finder)
            | Pattern::Regex(_, finder)
            | Pattern::Shape(_, finder)
            | Pattern::Ip(_, finder)
            | Pattern::Escaped(_, finder) => finder,
            Pattern::Wildcard(_, part) => part.finder(),
        }
    }

    fn matches(&self, line: &[u8]) -> bool {
        let finder = self.finder();
        (finder.needle().is_empty() || finder.find(line).is_some()) && self.confirms(line)
    }

    /// Returns whether a line that contains the finder's literal matches the whole pattern.
    fn confirms(&self, line: &[u8]) -> bool {
        match self {
            Pattern::Needle(_) => true,
            Pattern::Regex(regex, _) => regex.is_match(line),
            Pattern::Shape(shape, _) => shape.matches(line),
            Pattern::Ip(search, _) => search.range.is_in(line),
            Pattern::Escaped(escaped, _) => escaped.matches(line),
            Pattern::Wildcard(whole, part) => part.confirms(line) && whole.is_in(line),
        }
    }

    /// Sets the marks of the matching rows. `marks[0]` belongs to the first row of `range`.
    fn mark(&self, rows: &Rows, range: Range<usize>, marks: &mut [bool], interrupt: &Interrupt) {
        let finder = self.finder();
        let needle_len = finder.needle().len();
        if needle_len == 0 {
            for row in range.clone() {
                if interrupt.is_raised() {
                    return;
                }
                marks[row - range.start] |= self.confirms(rows.line(row));
            }
            return;
        }
        let Some(last) = range.end.checked_sub(1).filter(|last| *last >= range.start) else { return };
        let lines = &rows.lines[..rows.line_range(last).end];
        let mut row = range.start;
        let mut at = rows.line_range(row).start;
        while let Some(found) = finder.find(&lines[at..]) {
            at += found;
            row = row_at(rows, row, range.end, at);
            let end = rows.line_ends[row] as usize;
            if at + needle_len > end {
                // The match crosses the end of the line. Another match may start within the same line.
                at += 1;
                continue;
            }
            let mark = &mut marks[row - range.start];
            *mark = *mark || self.confirms(rows.line(row));
            row += 1;
            at = end;
            if row == range.end || interrupt.is_raised() {
                return;
            }
        }
    }
}

impl AutomatonSource for Pattern {
    fn automaton(&self, lines: usize) -> Option<&dyn Automaton> {
        match self {
            Pattern::Regex(regex, _) => regex.automaton_for(lines),
            Pattern::Shape(shape, _) => shape.automaton(),
            Pattern::Ip(search, _) => search.automaton(),
            Pattern::Needle(_) | Pattern::Escaped(..) | Pattern::Wildcard(..) => None,
        }
    }
}

fn finder(text: &[u8]) -> Finder<'static> {
    Finder::new(text).into_owned()
}

/// Returns the row in `from..end` whose line contains byte `at`. The exponential search is fast for near rows and takes
/// logarithmic time for distant ones.
fn row_at(rows: &Rows, from: usize, end: usize, at: usize) -> usize {
    let ends = &rows.line_ends[from..end];
    let mut step = 1;
    while step < ends.len() && ends[step - 1] as usize <= at {
        step *= 2;
    }
    let low = step / 2;
    let high = step.min(ends.len());
    from + low + ends[low..high].partition_point(|line_end| *line_end as usize <= at)
}

/// Length from which a search in a line can take so long that it must be cancellable. A guess.
const LONG_LINE_BYTES: usize = 1 << 10;
/// A number of lines for which any automaton is worth building.
const MANY_LINES: usize = 1 << 24;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert_eq, proptest};
    use proptest::sample::select;

    use super::*;

    fn rows(lines: &[String]) -> Rows {
        let mut rows = Rows::default();
        let mut end = 0;
        for line in lines {
            end += u32::try_from(line.len()).unwrap();
            rows.line_ends.push(end);
        }
        rows.lines = lines.concat().into();
        rows
    }

    #[test]
    fn a_word_gets_its_automaton_only_after_many_lines() {
        let filter = LineFilter { op: LineOp::Words, alternatives: vec![LinePattern::Text("seldom".to_owned())] };
        let (test, interrupt) = (LineTest::new(&filter).unwrap(), Interrupt::default());
        let has_automaton = |lines| test.for_scan(&interrupt).patterns[0].automaton.unwrap().automaton(lines).is_some();
        assert!(!has_automaton(50));
        assert!((0..20).any(|_| has_automaton(50)) && has_automaton(1));
    }

    proptest! {
        #[test]
        fn searching_the_column_equals_searching_each_line(
            lines in vec("[ab]{0,6}", 1..40),
            op in select(vec![LineOp::Contains, LineOp::NotContains, LineOp::Match, LineOp::NotMatch]),
            alternatives in vec("[ab]{0,4}", 1..3),
            from in 0usize..40,
            len in 0usize..40,
        ) {
            let rows = rows(&lines);
            let start = from.min(lines.len());
            let range = start..(start + len).min(lines.len());
            let patterns = alternatives.iter().cloned().map(LinePattern::Text).collect();
            let test = LineTest::new(&LineFilter { op, alternatives: patterns }).unwrap();
            let contains = |line: &&usize| alternatives.iter().any(|text| lines[**line].contains(text));
            let negative = matches!(op, LineOp::NotContains | LineOp::NotMatch);
            let wanted: Vec<usize> = range.clone().collect::<Vec<_>>().iter().filter(|row| contains(row) != negative).copied().collect();
            prop_assert_eq!(test.scan(&rows, range.clone(), &Interrupt::default()), wanted.clone());
            let one_by_one: Vec<usize> = range.filter(|row| test.matches(lines[*row].as_bytes())).collect();
            prop_assert_eq!(one_by_one, wanted);
        }
    }
}
