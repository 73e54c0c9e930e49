//! Adds the readings of a term that trial searches find: other spellings of its name, pasted text, and fields within messages.

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_analysis::words::{Clause, Term, Test, Value, Words};
use logmesh_logql::{LineFilter, LineOp, LinePattern, LogExpr, Stage, Stream, label_of};
use logmesh_protocol::reading::MESSAGES;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::TimeRange;

use super::super::error::QueryError;
use super::{WordSearch, last_word, read_messages};

/// The result of the trial search for a term.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sighting {
    /// A line passes the term.
    Term,
    /// No line passes it, but one may pass another reading.
    Possible,
    /// No line contains its value.
    Nothing,
}

impl WordSearch<'_> {
    /// Adds other readings to the test of a field that finds nothing. It keeps its own, so that a saved query finds the lines
    /// that arrive later.
    pub(super) async fn complete(&mut self, term: &mut Term) -> Result<(), QueryError> {
        let value = term.tests.iter().find_map(Test::value).cloned();
        let is_exact = matches!(value, Some(Value::Exact(_) | Value::Present)) && term.others.is_empty();
        let is_saved = term.tests.iter().any(|test| matches!(test, Test::Field(name, _) if self.is_saved(name)));
        let sighting = if is_exact || is_saved { Sighting::Term } else { self.look_for(term).await? };
        if sighting == Sighting::Term {
            return Ok(());
        }
        let (mut found, may_occur) = (Vec::new(), sighting == Sighting::Possible);
        for other in term.others.iter().filter(|_| may_occur) {
            let mark = if let Test::Item(path, _) = other { Some(last_word(path)) } else { None };
            let query = self.trial(other, mark.map(|name| format!(r#"{name}_*"\s*:\s*\["#)))?;
            found.extend(self.has_line(query).await?.then(|| other.clone()));
        }
        let is_set = |test: &Test| matches!(test, Test::Label(..)) || is_level(test);
        let is_always_set = term.tests.iter().any(is_set);
        let mut is_known = is_always_set || self.finds_likely(&Words::of(term.presence())).await?;
        // With its value, the search for a known field can skip blocks.
        let tests = if is_known { term.tests.clone() } else { term.presence() };
        if let Some(test @ Test::Field(key, _)) = tests.iter().find(|test| test.value().is_some())
            && key != DETECTED_LEVEL
        {
            let (name, may_pass) = (&label_of(key), may_occur || !is_known);
            let sample = if may_pass { self.sample_of_spellings(name, test).await? } else { Vec::new() };
            is_known |= self.add_spellings(term, name, &sample);
            is_known |= may_pass && self.find_in_messages(name, test).await?;
        }
        if !is_known {
            is_known = self.add_cases(term).await?;
        }
        // Nothing tells yet which reading is meant.
        let is_unknown = !is_known && found.is_empty();
        let is_open = (is_unknown && matches!(value, Some(Value::Like(_)))) || self.outlasts_gap();
        let may_be_hidden = !is_always_set && self.outlasts_gap();
        self.has_unknown_name |= is_unknown;
        self.reads_messages |= may_be_hidden;
        let marked = Vec::from_iter(term.tests.iter().filter(|_| may_be_hidden).filter_map(with_leading_mark));
        if (is_unknown && self.is_lasting) || may_be_hidden {
            term.tests.extend(missing_cases(term));
        }
        term.tests.extend(marked);
        term.tests.extend(if is_open { term.others.clone() } else { found });
        Ok(())
    }

    /// Looks for a line that passes a term. If the value must be in the text of a line, one search of the index usually decides
    /// for all readings.
    async fn look_for(&mut self, term: &Term) -> Result<Sighting, QueryError> {
        let (query, mut ranges) = (self.query(&Words::of(term.tests.clone()))?, Vec::from_iter(self.newest()));
        let is_in_line = |test: &&Test| !self.is_label(test) && !is_level(test) && !self.computes();
        let texts = term.tests.iter().chain(&term.others).map(|test| Some(test).filter(is_in_line)?.as_text());
        if let Some(texts) = texts.map(|text| text.map(Test::Text)).collect::<Option<Vec<_>>>() {
            if self.has_line_within(&query, std::mem::take(&mut ranges)).await? {
                return Ok(Sighting::Term);
            }
            let streams = self.lines(self.query(&Words::of(texts))?, self.range, 1).await?;
            let Some(entry) = streams.iter().flat_map(|stream| &stream.entries).next() else {
                return Ok(Sighting::Nothing);
            };
            ranges.push(TimeRange {
                start: entry.timestamp,
                end: entry.timestamp.saturating_add(Duration::from_nanos(1)),
            });
        }
        ranges.push(self.range);
        Ok(if self.has_line_within(&query, ranges).await? { Sighting::Term } else { Sighting::Possible })
    }

    /// Returns some lines that pass a test, or would with another spelling of its name.
    async fn sample_of_spellings(&mut self, name: &str, test: &Test) -> Result<Vec<Stream>, QueryError> {
        let mut query = self.trial(test, Some(format!(r#"(?i){}_*"?\s*[:=]"#, last_word(name))))?;
        query.stages.retain(|stage| self.within.stages.contains(stage) || !matches!(stage, Stage::LabelFilter(_)));
        self.lines(query, self.range, SAMPLE_LINES).await
    }

    /// Adds the names that differ from that of a term in case or in a leading `@`. Returns whether labels or the `sample` have one.
    fn add_spellings(&self, term: &mut Term, name: &str, sample: &[Stream]) -> bool {
        let parsed = sample.iter().flat_map(|stream| &stream.entries).flat_map(|entry| &entry.parsed);
        let mut names = BTreeSet::from_iter(parsed.map(|(other, _)| other).chain(self.labels.iter().flatten()));
        names.retain(|other| other.trim_start_matches('_').eq_ignore_ascii_case(name.trim_start_matches('_')));
        let values = term.tests.iter().filter(|test| matches!(test, Test::Field(key, _) if label_of(key) == name));
        let values = Vec::from_iter(values.filter_map(Test::value).cloned());
        for other in names.iter().filter(|other| other.as_str() != name) {
            term.tests.extend(values.iter().map(|value| Test::Field((*other).clone(), value.clone())));
        }
        !names.is_empty()
    }

    /// Adds the usual cases of a name that lines have. The text of a line shows neither the columns of a table nor other
    /// metadata, so [`Self::add_spellings`] misses them. Returns whether there are any.
    async fn add_cases(&mut self, term: &mut Term) -> Result<bool, QueryError> {
        let presence = |tests: Vec<Test>| Words::of(Term { tests, others: Vec::new() }.presence());
        let cases = missing_cases(term);
        if cases.is_empty() || !self.finds(&presence(cases.clone())).await? {
            return Ok(false);
        }
        for test in cases {
            if self.finds(&presence(vec![test.clone()])).await? {
                term.tests.push(test);
            }
        }
        Ok(true)
    }

    /// Adds the cases of a name that only some streams have, if they are metadata, or if the streams of the `selecting` clauses lack it.
    pub(super) async fn add_rival_cases(&mut self, term: &mut Term, selecting: &[Clause]) -> Result<(), QueryError> {
        let cases = Term { tests: missing_cases(term), others: Vec::new() };
        if cases.tests.is_empty()
            || term.tests.iter().any(|it| self.is_label(it) || is_level(it) || matches!(it, Test::Label(..)))
        {
            return Ok(());
        }
        let mut selected = Words::of(term.presence());
        selected.clauses.extend_from_slice(selecting);
        // Without a parser, the index answers this.
        let mut in_metadata = self.query(&Words::of(cases.presence()))?;
        in_metadata.stages.retain(|stage| self.within.stages.contains(stage) || !stage.is_parser());
        if self.has_line(in_metadata).await? || (selected.clauses.len() > 1 && !self.finds(&selected).await?) {
            self.add_cases(term).await?;
        }
        if self.outlasts_gap() {
            term.tests.extend(missing_cases(term));
        }
        Ok(())
    }

    /// Returns whether lines pass the test of a field within their message, which the search then reads.
    async fn find_in_messages(&mut self, name: &str, test: &Test) -> Result<bool, QueryError> {
        let mut query = self.trial(
            test,
            Some(format!(r#""(?:{})"\s*:\s*"(?:[^"\\]|\\.)*{}_*[\\=]"#, MESSAGES.join("|"), last_word(name))),
        )?;
        read_messages(&mut query);
        let is_found = self.has_line(query).await?;
        self.reads_messages |= is_found;
        Ok(is_found)
    }

    /// Returns the query for one test. If its reading needs whole lines, only those are parsed that have its value and
    /// pass the filter `mark`.
    fn trial(&self, test: &Test, mark: Option<String>) -> Result<LogExpr, QueryError> {
        let mut words = Words::of(vec![test.clone()]);
        let Some(mark) = mark else { return self.query(&words) };
        words.clauses.extend(test.as_text().into_iter().flat_map(|text| Words::of(vec![Test::Text(text)]).clauses));
        let mut query = self.query(&words)?;
        let filter = LineFilter { op: LineOp::Match, alternatives: vec![LinePattern::Text(mark)] };
        query.stages.insert(0, Stage::LineFilter(filter));
        Ok(query)
    }

    /// Whether the query will meet records that its trial searches have missed. It then needs the readings that they could add.
    fn outlasts_gap(&self) -> bool {
        self.is_lasting && !self.completeness.complete
    }
}

/// Returns the tests for the usual cases of a name that a term lacks.
fn missing_cases(term: &Term) -> Vec<Test> {
    let mut cases = Vec::new();
    for case in term.tests.iter().flat_map(Test::other_cases) {
        cases.extend((!term.tests.contains(&case) && !cases.contains(&case)).then_some(case));
    }
    cases
}

/// Returns the test for the name of a field with a leading `@`.
fn with_leading_mark(test: &Test) -> Option<Test> {
    let Test::Field(key, value) = test else { return None };
    Some(label_of(key)).filter(|name| !name.starts_with('_')).map(|name| Test::Field(format!("_{name}"), value.clone()))
}

fn is_level(test: &Test) -> bool {
    matches!(test, Test::Field(name, _) if name == DETECTED_LEVEL)
}

/// Number of lines in which other spellings of a name are looked for.
const SAMPLE_LINES: u32 = 8;
