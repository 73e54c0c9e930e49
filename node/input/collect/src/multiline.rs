//! Joins the lines of a record, such as those of a stack trace. Collection and `logmesh push` share this module.

#[cfg(test)]
mod tests;
mod traces;

use std::collections::VecDeque;
use std::sync::Arc;

use logmesh_ingest::text::without_colours;
use regex::bytes::{Regex, RegexBuilder};

pub(crate) use self::traces::is_frame;
use self::traces::{LANGUAGES, Language, Phase};

/// A rule that joins lines.
#[derive(Clone, Debug)]
pub struct Multiline(Rule);

#[derive(Clone, Debug)]
enum Rule {
    /// The stack traces of one language, or of all.
    Traces(Option<Language>),
    /// A line that matches begins a record, and all others continue it.
    FirstLine(Arc<Regex>),
}

/// A line, or several that are joined.
pub trait Joinable {
    /// Returns the text.
    fn text(&self) -> &str;
    /// Appends a line feed and `line`.
    fn append(&mut self, line: Self);
    /// Notes that this part of a record continues in `rest`.
    fn mark_cut(&mut self, rest: &mut Self);
}

/// Joins the lines of one stream. The result depends only on the lines since the beginning of the unfinished record.
#[derive(Debug)]
pub struct Joiner<T> {
    record: Option<T>,
    /// Lines that belong to the record only if a later line does, such as the rest of an exception's message.
    held: Vec<T>,
    phase: Phase,
}

/// The relation of a line to the record before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Continues,
    /// A later line decides.
    Open,
    Begins,
}

impl Multiline {
    /// Reads the name of a preset or a regular expression. Returns `None` if lines are not joined.
    pub fn parse(typed: &str) -> Result<Option<Self>, String> {
        Self::parse_with(typed, &RegexBuilder::new(typed))
    }

    /// Like [`Multiline::parse`], but bounds memory and time. Classes such as `\w` match only ASCII, which keeps them small.
    pub(crate) fn parse_untrusted(typed: &str) -> Result<Option<Self>, String> {
        let mut regex = RegexBuilder::new(typed);
        Self::parse_with(typed, regex.unicode(false).size_limit(REGEX_BYTES_MAX).dfa_size_limit(REGEX_CACHE_BYTES_MAX))
    }

    fn parse_with(typed: &str, regex: &RegexBuilder) -> Result<Option<Self>, String> {
        let language = LANGUAGES.iter().find(|(name, _)| *name == typed).map(|(_, language)| *language);
        Ok(Some(Self(match typed {
            "" | "none" => return Ok(None),
            name if name == "auto" || language.is_some() => Rule::Traces(language),
            word if word.chars().all(char::is_alphabetic) => {
                let names = LANGUAGES.map(|(name, _)| name).join(", ");
                return Err(format!(
                    "{word:?} is not none, auto or one of {names}; write a regular expression as \"^{word}\""
                ));
            }
            _ => Rule::FirstLine(Arc::new(regex.build().map_err(|error| error.to_string())?)),
        })))
    }

    /// Returns the verdict on a line that is not blank, and the phase after the line.
    fn judge(&self, before: traces::Before<'_>, line: &str) -> (Verdict, Phase) {
        let plain = without_colours(line.as_bytes());
        match &self.0 {
            Rule::Traces(language) => traces::judge(*language, before, &plain),
            Rule::FirstLine(first) => {
                let begins = first.is_match(&plain) || (plain.len() < line.len() && first.is_match(line.as_bytes()));
                (if begins { Verdict::Begins } else { Verdict::Continues }, Phase::Text)
            }
        }
    }
}

impl PartialEq for Multiline {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Rule::Traces(one), Rule::Traces(other)) => one == other,
            (Rule::FirstLine(one), Rule::FirstLine(other)) => one.as_str() == other.as_str(),
            (Rule::Traces(_) | Rule::FirstLine(_), _) => false,
        }
    }
}

impl<T: Joinable> Joiner<T> {
    /// Adds a line, and appends the records that it finishes to `finished`. Blank lines are kept only within a record.
    pub fn add(&mut self, rule: &Multiline, line: T, finished: &mut Vec<T>) {
        let mut again = self.step(rule, line, finished);
        while let Some(line) = again.pop_front() {
            let earlier = self.step(rule, line, finished);
            earlier.into_iter().rev().for_each(|line| again.push_front(line));
        }
    }

    /// Appends all unfinished records to `finished`.
    pub fn finish(&mut self, rule: &Multiline, finished: &mut Vec<T>) {
        while self.record.is_some() {
            self.close(finished).into_iter().for_each(|line| self.add(rule, line, finished));
        }
    }

    /// Returns the unfinished record and the lines after it, in order.
    pub(crate) fn parts(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.record.iter().chain(&self.held)
    }

    pub(crate) fn parts_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.record.iter_mut().chain(&mut self.held)
    }

    /// Handles one line. Returns the lines that must be judged again, because they have proved not to be in the record.
    fn step(&mut self, rule: &Multiline, line: T, finished: &mut Vec<T>) -> VecDeque<T> {
        let record = self.record.as_ref().map_or("", T::text);
        let has_held_text = self.held.iter().any(|held| !held.text().trim_ascii_start().is_empty());
        let (verdict, phase) = match line.text().trim_ascii_start() {
            "" if self.record.is_none() => return VecDeque::new(),
            "" => (Verdict::Open, self.phase),
            _ => rule.judge(traces::Before { record, phase: self.phase, has_held_text }, line.text()),
        };
        let has_room = || {
            let bytes: usize = self.held.iter().map(|held| held.text().len()).sum();
            self.held.len() < HELD_LINES_MAX && bytes + line.text().len() < RECORD_BYTES_MAX
        };
        match verdict {
            _ if self.record.is_none() => (self.record, self.phase) = (Some(line), phase),
            Verdict::Continues => {
                for line in std::mem::take(&mut self.held).into_iter().chain([line]) {
                    self.append(line, finished);
                }
                self.phase = phase;
            }
            Verdict::Open if has_room() => self.held.push(line),
            // The end of a trace must not change how the next record begins, so its first line is judged again below.
            Verdict::Begins if self.held.is_empty() && self.phase == Phase::Text => {
                finished.extend(self.record.replace(line));
                self.phase = phase;
            }
            Verdict::Open | Verdict::Begins => return self.close(finished).into_iter().chain([line]).collect(),
        }
        VecDeque::new()
    }

    /// Finishes the record, and returns the lines after it.
    fn close(&mut self, finished: &mut Vec<T>) -> Vec<T> {
        finished.extend(self.record.take());
        self.phase = Phase::Text;
        std::mem::take(&mut self.held)
    }

    fn append(&mut self, mut line: T, finished: &mut Vec<T>) {
        let Some(record) = &mut self.record else { return };
        if record.text().len() + line.text().len() < RECORD_BYTES_MAX {
            return record.append(line);
        }
        record.mark_cut(&mut line);
        finished.extend(self.record.replace(line));
    }
}

impl<T> Default for Joiner<T> {
    fn default() -> Self {
        Self { record: None, held: Vec::new(), phase: Phase::Text }
    }
}

/// Maximum size of an untrusted regular expression after compilation, which bounds its time for a byte, and of its cache.
const REGEX_BYTES_MAX: usize = 16 << 10;
const REGEX_CACHE_BYTES_MAX: usize = 256 << 10;
/// The size at which a record ends. The next line begins a new one.
const RECORD_BYTES_MAX: usize = 128 << 10;
/// Maximum lines that wait for a later line to decide about them. A guess: enough for a statement of SQL in a message.
const HELD_LINES_MAX: usize = 100;
