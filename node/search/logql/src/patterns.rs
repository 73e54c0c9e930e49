//! Patterns of literals and captures, such as `<ip> - <_> "<method> <path>"`. The stage `| pattern` extracts labels
//! with them, and `|>` and `!>` compare whole lines. Matching takes linear time.

use std::ops::Range;
use std::sync::OnceLock;

use logmesh_base::rows::Automaton;
use logmesh_template::regexes::LineAutomaton;
use memchr::memmem::Finder;
use regex_automata::nfa::thompson::NFA;
use regex_syntax::hir::{Capture, Dot, Hir, Look, Repetition};

use crate::error::PlanError;

const PATTERN_BYTES_MAX: usize = 16 << 10;
/// Maximum captures of an automaton. Compiling it needs stack for each.
const NESTING_MAX: usize = 64;

/// A pattern for `| pattern`, with at least one named capture.
#[derive(Clone, Debug)]
pub(crate) struct CapturePattern {
    /// The literal at the start of the line.
    start: String,
    /// The captures, each with the literal that follows it. Only the literal after the last capture can be empty.
    captures: Vec<(Option<String>, Finder<'static>)>,
}

impl CapturePattern {
    pub(crate) fn new(pattern: &str) -> Result<Self, PlanError> {
        let parts = parse(pattern)?;
        let names: Vec<&str> = parts.iter().filter_map(Part::name).collect();
        if names.is_empty() {
            return Err(invalid(pattern, "at least one named capture is required, such as <name>"));
        }
        if let Some(twice) = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
            return Err(invalid(pattern, &format!("duplicate capture name {}", twice.1)));
        }
        let mut parts = parts.into_iter().peekable();
        let start = match parts.peek() {
            Some(Part::Text(text)) => text.clone(),
            Some(Part::Capture(_)) | None => String::new(),
        };
        let mut captures: Vec<(Option<String>, Finder<'static>)> = Vec::new();
        for part in parts {
            match part {
                Part::Capture(name) => captures.push((name, Finder::new("").into_owned())),
                Part::Text(text) => {
                    if let Some(last) = captures.last_mut() {
                        last.1 = Finder::new(text.as_bytes()).into_owned();
                    }
                }
            }
        }
        Ok(Self { start, captures })
    }

    /// Calls `take` for each named capture that the line has.
    pub(crate) fn captures<'l>(&self, line: &'l str, mut take: impl FnMut(&str, &'l str)) {
        for ((name, _), span) in self.captures.iter().zip(self.spans(line.as_bytes())) {
            if let Some(name) = name {
                take(name, &line[span]);
            }
        }
    }

    /// Returns the position of each capture. A capture extends to the next literal of the pattern. If the line does not
    /// contain this literal, the capture gets the rest of the line, and the remaining captures get nothing.
    pub(crate) fn spans(&self, line: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let mut next = line.starts_with(self.start.as_bytes()).then_some(self.start.len());
        self.captures.iter().map_while(move |(_, text)| {
            let start = next?;
            let end = if text.needle().is_empty() { None } else { text.find(&line[start..]).map(|at| start + at) };
            next = end.map(|end| end + text.needle().len());
            Some(start..end.unwrap_or(line.len()))
        })
    }

    /// Returns the index and the name of each named capture.
    pub(crate) fn named(&self) -> impl Iterator<Item = (usize, &str)> {
        self.captures.iter().enumerate().filter_map(|(at, (name, _))| Some((at, name.as_deref()?)))
    }

    /// Returns an automaton whose groups are the first `count` captures, or `None` if they are too many.
    pub(crate) fn nfa(&self, count: usize) -> Option<NFA> {
        let captures = self.captures.get(..count).filter(|_| count <= NESTING_MAX)?;
        let rest = (1..count as u32 + 1).zip(captures).rev().fold(Hir::empty(), |rest, (index, (_, text))| {
            let capture = Hir::capture(Capture { index, name: None, sub: Box::new(any_bytes(0)) });
            let found = (!text.needle().is_empty()).then(|| Hir::concat(vec![Hir::literal(text.needle()), rest]));
            Hir::concat(vec![capture, Hir::alternation(found.into_iter().chain([Hir::look(Look::End)]).collect())])
        });
        compile(vec![Hir::literal(self.start.as_bytes()), rest])
    }
}

/// A pattern for `|>` and `!>`. Each `<_>` matches one or more bytes.
#[derive(Clone, Debug)]
pub(crate) struct LineShape {
    start: Vec<u8>,
    /// The literals between captures.
    middle: Vec<Finder<'static>>,
    /// The literal after the last capture, or `None` if there are no captures.
    end: Option<Vec<u8>>,
    /// Built when a scan needs it.
    automaton: OnceLock<Option<LineAutomaton>>,
}

impl LineShape {
    pub(crate) fn new(pattern: &str) -> Result<Self, PlanError> {
        let parts = parse(pattern)?;
        if let Some(name) = parts.iter().find_map(Part::name) {
            return Err(invalid(pattern, &format!("named captures such as <{name}> are not allowed here; use <_>")));
        }
        let mut texts: Vec<Vec<u8>> = vec![Vec::new()];
        for part in parts {
            match part {
                Part::Text(text) => *texts.last_mut().expect("there is always one") = text.into_bytes(),
                Part::Capture(_) => texts.push(Vec::new()),
            }
        }
        let end = if texts.len() > 1 { texts.pop() } else { None };
        let mut texts = texts.into_iter();
        let start = texts.next().unwrap_or_default();
        let middle = texts.map(|text| Finder::new(&text).into_owned()).collect();
        Ok(Self { start, middle, end, automaton: OnceLock::new() })
    }

    /// Returns a literal that every matching line contains, or an empty one.
    pub(crate) fn literal(&self) -> &[u8] {
        let middle = self.middle.iter().map(Finder::needle);
        let texts = middle.chain([&*self.start, self.end.as_deref().unwrap_or_default()]);
        texts.max_by_key(|text| text.len()).unwrap_or_default()
    }

    /// Returns the pattern as an automaton, or `None` if it is too large.
    pub(crate) fn automaton(&self) -> Option<&dyn Automaton> {
        let automaton = self.automaton.get_or_init(|| {
            let texts = self.middle.iter().map(Finder::needle).chain(self.end.as_deref());
            let rest = texts.flat_map(|text| [any_bytes(1), Hir::literal(text)]);
            let parts = [Hir::literal(&self.start[..])].into_iter().chain(rest).chain([Hir::look(Look::End)]);
            LineAutomaton::new(&compile(parts.collect())?)
        });
        automaton.as_ref().map(|automaton| automaton as &dyn Automaton)
    }

    /// Returns whether the whole line matches.
    pub(crate) fn matches(&self, line: &[u8]) -> bool {
        let Some(end) = &self.end else { return line == self.start };
        let Some(mut rest) = line.strip_prefix(&*self.start).and_then(|rest| rest.strip_suffix(&**end)) else {
            return false;
        };
        for text in &self.middle {
            // The preceding capture must match at least one byte.
            let Some(at) = rest.get(1..).and_then(|rest| text.find(rest)) else { return false };
            rest = &rest[1 + at + text.needle().len()..];
        }
        !rest.is_empty()
    }
}

/// Returns an expression for as few bytes as possible, but at least `min`.
fn any_bytes(min: u32) -> Hir {
    Hir::repetition(Repetition { min, max: None, greedy: false, sub: Box::new(Hir::dot(Dot::AnyByte)) })
}

/// Compiles consecutive expressions that must match at the start of a line.
fn compile(mut parts: Vec<Hir>) -> Option<NFA> {
    parts.insert(0, Hir::look(Look::Start));
    NFA::compiler().configure(NFA::config().utf8(false)).build_from_hir(&Hir::concat(parts)).ok()
}

/// A part of a pattern.
enum Part {
    Text(String),
    /// A capture, without a name for `<_>`.
    Capture(Option<String>),
}

impl Part {
    fn name(&self) -> Option<&str> {
        match self {
            Part::Capture(name) => name.as_deref(),
            Part::Text(_) => None,
        }
    }
}

fn parse(pattern: &str) -> Result<Vec<Part>, PlanError> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(invalid(&pattern[..0], &format!("longer than {PATTERN_BYTES_MAX} bytes")));
    }
    let mut parts: Vec<Part> = Vec::new();
    let mut rest = pattern;
    while !rest.is_empty() {
        if let Some((name, behind)) = capture(rest) {
            if matches!(parts.last(), Some(Part::Capture(_))) {
                return Err(invalid(
                    pattern,
                    &format!("found consecutive captures before <{name}>; put a literal between them"),
                ));
            }
            parts.push(Part::Capture((name != "_").then(|| name.to_owned())));
            rest = behind;
            continue;
        }
        // A bracket that does not begin a capture is a literal.
        let next = rest.char_indices().skip(1).find(|(_, c)| *c == '<');
        let (text, behind) = rest.split_at(next.map_or(rest.len(), |(at, _)| at));
        match parts.last_mut() {
            Some(Part::Text(before)) => before.push_str(text),
            Some(Part::Capture(_)) | None => parts.push(Part::Text(text.to_owned())),
        }
        rest = behind;
    }
    Ok(parts)
}

/// Returns the name of the capture at the start of `rest`, and the text after the capture.
fn capture(rest: &str) -> Option<(&str, &str)> {
    let (name, behind) = rest.strip_prefix('<')?.split_once('>')?;
    let first = name.as_bytes().first()?;
    let word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    (word && !first.is_ascii_digit()).then_some((name, behind))
}

fn invalid(pattern: &str, reason: &str) -> PlanError {
    PlanError::Pattern { pattern: pattern.to_owned(), reason: reason.to_owned() }
}
