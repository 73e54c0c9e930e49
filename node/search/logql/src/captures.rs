//! Finds the captures of `pattern` and `regexp`: in whole lines, and in the shapes and columns that the store has.

mod automaton;
mod holes;
mod program;

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_base::captures::{ABSENT, CAPTURE_END, CaptureReader, Capturing, Hole, Part, Progress, Status};
use logmesh_base::reading::Reading;
use logmesh_base::rows::{Literal, ValueNeed, ValueUse};
use logmesh_template::regexes::{GroupRegex, grouped};
use parking_lot::Mutex;

use crate::access;
use crate::ast::Stage;
use crate::error::PlanError;
use crate::patterns::CapturePattern;
use automaton::{Automaton, FAILED, GAVE_UP, MATCHED};
use holes::Effects;
use program::Program;

/// The needed captures of a `pattern` or `regexp`.
#[derive(Debug)]
pub(crate) struct Captures {
    expression: Arc<Expression>,
    needed: Vec<(String, ValueNeed)>,
    /// The matchers that no thread uses at the moment.
    idle: Mutex<Vec<Matcher>>,
}

/// Finds captures on one thread.
#[derive(Debug)]
pub(crate) struct Matcher {
    expression: Arc<Expression>,
    automaton: Option<Automaton>,
    effects: Effects,
    /// The result for the last whole line.
    places: Vec<u64>,
    spare: Vec<u64>,
}

#[derive(Debug)]
struct Expression {
    syntax: Syntax,
    /// The number of each needed capture. The first capture has the number 1.
    groups: Vec<usize>,
    /// The distinct names of these captures. In access logs, each format has a capture of its own for a name.
    names: Vec<String>,
    /// The index of each capture's name.
    name_of: Vec<usize>,
    /// `None` if the expression is too large.
    program: Option<Arc<Program>>,
}

#[derive(Debug)]
enum Syntax {
    Pattern(CapturePattern),
    Regexp(Arc<GroupRegex>),
}

/// A matcher that returns to its [`Captures`] after use.
struct Lent<'a> {
    matcher: Option<Matcher>,
    idle: &'a Mutex<Vec<Matcher>>,
}

impl Captures {
    /// Compiles a stage for the captures whose names have a need. Returns `None` unless it is a valid `pattern` or `regexp`.
    pub(crate) fn new(stage: &Stage, need: impl Fn(&str) -> Option<ValueNeed>) -> Option<Self> {
        let expression = Expression::new(Syntax::of(stage)?, |name| need(name).is_some());
        let needed = expression.names.iter().map(|name| Some((name.clone(), need(name)?))).collect::<Option<_>>()?;
        Some(Self { expression: Arc::new(expression), needed, idle: Mutex::default() })
    }

    /// Compiles the fields of access logs that have a need. `presence` is the need of a value that only has to exist.
    pub(crate) fn access(needs: &BTreeMap<String, ValueNeed>, presence: &ValueNeed) -> Self {
        let expression = Expression::access(Reading::PRESENT, |name| match name {
            access::PAIRS => needs.keys().any(|name| access::needs_pairs(name)),
            name => needs.contains_key(name),
        });
        let need = |name: &String| match name.as_str() {
            access::PAIRS => (name.clone(), ValueNeed { tested: ValueUse::Text, ..presence.clone() }),
            _ => (name.clone(), needs.get(name).unwrap_or(presence).clone()),
        };
        Self {
            needed: expression.names.iter().map(need).collect(),
            expression: Arc::new(expression),
            idle: Mutex::default(),
        }
    }
}

/// Returns the names of all captures of a stage, or `None` unless it is a valid `pattern` or `regexp`.
pub(crate) fn capture_names(stage: &Stage) -> Option<Vec<String>> {
    Some(Syntax::of(stage)?.named().into_iter().map(|(_, name)| name).collect())
}

/// Returns whether a scan has returned captures instead of this line.
pub(crate) fn is_captures(line: &[u8]) -> bool {
    line.first() == Some(&CAPTURE_END)
}

/// Calls `take` with the name and the value of each capture that a scan has returned instead of a line.
pub(crate) fn read_captures(excerpt: &[u8], mut take: impl FnMut(&str, &str)) {
    let (mut start, mut unescaped) = (0, String::new());
    for end in memchr::memchr_iter(CAPTURE_END, excerpt) {
        let pair = str::from_utf8(&excerpt[std::mem::replace(&mut start, end + 1)..end]).unwrap_or_default();
        let Some((name, mut value)) = pair.split_once('=') else { continue };
        unescaped.clear();
        while let Some(at) = memchr::memchr(b'\\', value.as_bytes()) {
            unescaped.reserve(value.len());
            unescaped.push_str(&value[..=at]);
            value = value.get(at + 2..).unwrap_or_default();
        }
        if !unescaped.is_empty() {
            unescaped.push_str(value);
            value = &unescaped;
        }
        take(name, value);
    }
}

impl Capturing for Captures {
    fn needed(&self) -> &[(String, ValueNeed)] {
        &self.needed
    }

    fn literals(&self) -> &[Literal] {
        match &self.expression.syntax {
            Syntax::Pattern(_) => &[],
            Syntax::Regexp(regex) => &regex.literals,
        }
    }

    fn reader(&self) -> Box<dyn CaptureReader + '_> {
        let matcher = self.idle.lock().pop().unwrap_or_else(|| Matcher::new(self.expression.clone()));
        Box::new(Lent { matcher: Some(matcher), idle: &self.idle })
    }
}

impl Syntax {
    fn of(stage: &Stage) -> Option<Self> {
        match stage {
            Stage::Pattern(pattern) => CapturePattern::new(pattern).ok().map(Self::Pattern),
            Stage::Regexp(pattern) => grouped(pattern).ok().map(|regex| Self::Regexp(Arc::new(regex))),
            _ => None,
        }
    }

    /// Returns the number and the name of each named capture.
    fn named(&self) -> Vec<(usize, String)> {
        match self {
            Self::Pattern(pattern) => pattern.named().map(|(at, name)| (at + 1, name.to_owned())).collect(),
            Self::Regexp(regex) => regex.groups.clone(),
        }
    }
}

impl Expression {
    fn new(syntax: Syntax, needed: impl Fn(&str) -> bool) -> Self {
        let (mut groups, mut names, mut name_of) = (Vec::new(), Vec::<String>::new(), Vec::new());
        for (group, name) in syntax.named().into_iter().filter(|(_, name)| needed(name)) {
            groups.push(group);
            name_of.push(names.iter().position(|other| *other == name).unwrap_or_else(|| {
                names.push(name);
                names.len() - 1
            }));
        }
        let (nfa, commits) = match &syntax {
            Syntax::Pattern(pattern) => (pattern.nfa(groups.last().copied().unwrap_or(0)), true),
            Syntax::Regexp(regex) => (Some(regex.regex.nfa().clone()), false),
        };
        let program = nfa.and_then(|nfa| Program::new(nfa, groups.clone(), commits)).map(Arc::new);
        Self { syntax, groups, names, name_of, program }
    }

    /// Returns the expression for access logs. It has at least one capture, which tells whether a line is of such a log.
    fn access(reading: Reading, needed: impl Fn(&str) -> bool) -> Self {
        let needs_none = !access::NAMES.iter().any(|name| needed(name));
        let needed = |name: &str| needed(name) || (needs_none && name == access::STATUS);
        Self::new(Syntax::Regexp(access::expression(reading, needed)), needed)
    }

    /// Converts the places of the groups in a match to those of the names. A name whose groups took no part is empty.
    fn finish(&self, places: &mut Vec<u64>) {
        if self.names.len() < self.groups.len() {
            let len = places.len();
            places.resize(len + 2 * self.names.len(), ABSENT);
            for (group, name) in self.name_of.iter().enumerate() {
                if places[2 * group] != ABSENT {
                    places.copy_within(2 * group..2 * group + 2, len + 2 * name);
                }
            }
            places.drain(..len);
        }
        places.iter_mut().filter(|place| **place == ABSENT).for_each(|place| *place = 0);
    }
}

impl Matcher {
    /// Returns a matcher for all named groups of a regular expression.
    pub(crate) fn regexp(pattern: &str) -> Result<Self, PlanError> {
        Ok(Self::new(Arc::new(Expression::new(Syntax::Regexp(Arc::new(grouped(pattern)?)), |_| true))))
    }

    /// Returns a matcher for the needed fields of access logs. It finds at least one in each line of such a log.
    pub(crate) fn access(reading: Reading, needed: impl Fn(&str) -> bool) -> Self {
        Self::new(Arc::new(Expression::access(reading, needed)))
    }

    fn new(expression: Arc<Expression>) -> Self {
        let automaton = expression.program.clone().map(Automaton::new);
        let places = vec![ABSENT; 2 * expression.groups.len()];
        Self { expression, automaton, effects: Effects::default(), places, spare: Vec::new() }
    }

    /// Calls `take` with the name and the value of each capture that the line has.
    pub(crate) fn captures(&mut self, line: &str, mut take: impl FnMut(&str, &str)) {
        self.find(line.as_bytes());
        for (name, [start, end]) in self.expression.names.iter().zip(self.places.as_chunks().0) {
            if *start != ABSENT {
                take(name, line.get(*start as usize..*end as usize).unwrap_or_default());
            }
        }
    }

    fn find(&mut self, line: &[u8]) {
        let Self { expression, automaton, places, .. } = self;
        places.clear();
        places.resize(2 * expression.groups.len(), ABSENT);
        match &expression.syntax {
            Syntax::Pattern(pattern) => {
                let mut spans = (1..).zip(pattern.spans(line));
                for (group, place) in expression.groups.iter().zip(places.as_chunks_mut().0) {
                    let Some((_, span)) = spans.find(|(at, _)| at == group) else { return };
                    *place = [span.start as u64, span.end as u64];
                }
            }
            Syntax::Regexp(regex) => {
                let Some(start) = regex.first_candidate(line) else { return };
                let found = automaton.as_mut().and_then(|automaton| search(automaton, line, start, places));
                if found.unwrap_or_else(|| regex.find(line, &expression.groups, places)) {
                    expression.finish(places);
                }
            }
        }
    }

    /// Derives the status from the state.
    fn settle(&self, progress: &mut Progress) {
        progress.status = match progress.state {
            FAILED => {
                progress.positions.resize(2 * self.expression.names.len(), ABSENT);
                Status::Decided
            }
            MATCHED => {
                if matches!(self.expression.syntax, Syntax::Regexp(_)) {
                    self.expression.finish(&mut progress.positions);
                }
                Status::Decided
            }
            GAVE_UP => Status::NeedsLine,
            _ => Status::Open,
        };
    }
}

/// Returns whether a match begins at or after `start`, and writes its groups. Returns `None` if the automaton gives up.
fn search(automaton: &mut Automaton, line: &[u8], start: usize, places: &mut [u64]) -> Option<bool> {
    let state = automaton.start(line[..start].last().copied());
    let state = automaton.run(state, &line[start..], true);
    if state == MATCHED {
        automaton.trace_back(0, start as u64, places);
    }
    (state != GAVE_UP).then_some(state == MATCHED)
}

impl Lent<'_> {
    fn matcher(&mut self) -> &mut Matcher {
        self.matcher.as_mut().expect("the matcher is returned only at the end")
    }
}

impl CaptureReader for Lent<'_> {
    fn find(&mut self, line: &[u8]) -> &[u64] {
        let matcher = self.matcher();
        matcher.find(line);
        &matcher.places
    }

    fn start(&mut self) -> Progress {
        let matcher = self.matcher();
        let state = matcher.automaton.as_mut().map_or(GAVE_UP, |automaton| automaton.start(None));
        let mut progress = Progress { state, ..Progress::default() };
        matcher.settle(&mut progress);
        progress
    }

    fn read(&mut self, progress: &mut Progress, part: Part<'_>) {
        let matcher = self.matcher();
        let (Some(automaton), Status::Open) = (&mut matcher.automaton, progress.status) else { return };
        let before = (progress.state, &mut progress.positions);
        progress.state = automaton.advance(before, (part.text, part.ends_line), part.position, &mut matcher.spare);
        matcher.settle(progress);
    }

    fn skip(&mut self, progress: &mut Progress, hole: &Hole, position: u64, after: Part<'_>) -> bool {
        let matcher = self.matcher();
        let (Some(automaton), Status::Open) = (&mut matcher.automaton, progress.status) else { return true };
        let skips = matcher.effects.apply(automaton, progress, (hole, position), after);
        matcher.settle(progress);
        skips
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.idle.lock().extend(self.matcher.take());
    }
}

#[cfg(test)]
mod tests;
