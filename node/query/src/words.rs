//! Translates a search in plain words. Where a term has several readings, small queries show which one finds lines.

mod why;

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_analysis::words::{Test, Value, Words};
use logmesh_api::words::Translation;
use logmesh_logql::{LineFilter, LineOp, LinePattern, LogExpr, MatchOp, Matcher, QueryParams, Stage};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::TimeRange;

use super::completeness::combine;
use super::error::QueryError;
use super::overview::StreamSet;
use super::service::QueryService;
use super::tenants::Scope;

/// The lines within which words are searched. All its queries run for the scope of the client.
pub struct WordSearch<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    within: LogExpr,
    range: TimeRange,
    /// The names of the labels of the streams, once they are known.
    labels: Option<BTreeSet<String>>,
    /// The number of terms whose readings may still be tried.
    tries_left: usize,
    /// Whether colour codes must be removed before the fields are read.
    removes_colours: bool,
    notes: Vec<String>,
    /// The completeness of all queries so far.
    completeness: Completeness,
}

impl<'a> WordSearch<'a> {
    /// Returns a search within the lines of a query.
    pub fn new(service: &'a QueryService, scope: &'a Scope, within: LogExpr, range: TimeRange) -> Self {
        let (labels, notes, completeness) = Default::default();
        Self {
            service,
            scope,
            within,
            range,
            labels,
            tries_left: TRIES_MAX,
            removes_colours: false,
            notes,
            completeness,
        }
    }

    /// Returns the query for a text.
    pub async fn translate(mut self, text: &str) -> Result<Translation, QueryError> {
        let words = self.read(text).await?;
        let query = self.query(&words);
        if query.stages.iter().any(Stage::is_addition) && self.has_older_nodes() {
            self.notes.push(OLDER_NODES.to_owned());
        }
        Ok(Translation { query: query.to_string(), is_logql: false, highlights: words.highlights(), notes: self.notes })
    }

    fn query(&self, words: &Words) -> LogExpr {
        let computes = |stage: &Stage| !matches!(stage, Stage::LineFilter(_) | Stage::LabelFilter(_) | Stage::Fields);
        let is_in_text = |name: &str| {
            let is_label = self.labels.as_ref().is_none_or(|labels| labels.contains(name));
            !is_label && !name.starts_with(DETECTED_LEVEL) && !self.within.stages.iter().any(computes)
        };
        let mut query = words.narrowed(is_in_text).query(&self.within);
        if self.removes_colours {
            remove_colours(&mut query);
        }
        query
    }

    /// Reads a text, and chooses the reading of each term.
    async fn read(&mut self, text: &str) -> Result<Words, QueryError> {
        let mut words = Words::read(text).map_err(QueryError::invalid)?;
        if words.may_be_pasted() && self.finds(&Words::phrase(text)).await? {
            self.notes.push("lines contain this text with its minus, so it is searched as a phrase".to_owned());
            return Ok(Words::phrase(text));
        }
        for term in words.clauses.iter_mut().flat_map(|clause| &mut clause.terms) {
            let others = std::mem::take(&mut term.others);
            term.test = self.choose(term.test.clone(), others).await?;
        }
        Ok(words)
    }

    /// Returns the first reading that finds lines, or else `first`.
    async fn choose(&mut self, first: Test, others: Vec<Test>) -> Result<Test, QueryError> {
        if self.tries_left == 0 || (matches!(first, Test::Text(_)) && others.is_empty()) {
            return Ok(first);
        }
        self.tries_left -= 1;
        let first = self.as_label(first).await?;
        if others.is_empty() || self.finds(&Words::of(first.clone())).await? {
            return Ok(first);
        }
        for other in others {
            let other = self.as_label(other).await?;
            let list = if let Test::Item(path, _) = &other { Some(last_word(path)) } else { None };
            if self.has_line(self.trial(&other, list.map(|name| format!(r#"{name}_*"\s*:\s*\["#)))).await? {
                return Ok(other);
            }
        }
        if let Test::Field(name, _) = &first
            && name != DETECTED_LEVEL
            && !self.removes_colours
        {
            let mut query = self.trial(&first, Some(format!("{}_*=?{COLOUR}", last_word(name))));
            remove_colours(&mut query);
            self.removes_colours = self.has_line(query).await?;
        }
        Ok(first)
    }

    /// Returns the query for one test. If its reading needs whole lines, only those are parsed that have its value and
    /// pass the filter `mark`.
    fn trial(&self, test: &Test, mark: Option<String>) -> LogExpr {
        let mut words = Words::of(test.clone());
        let Some(mark) = mark else { return self.query(&words) };
        words.clauses.extend(test.as_text().into_iter().flat_map(|text| Words::of(text).clauses));
        let mut query = self.query(&words);
        let filter = LineFilter { op: LineOp::Match, alternatives: vec![LinePattern::Text(mark)] };
        query.stages.insert(0, Stage::LineFilter(filter));
        query
    }

    /// Converts the test of a field to one of a label, if all streams have this label.
    async fn as_label(&mut self, test: Test) -> Result<Test, QueryError> {
        let Test::Field(name, value) = &test else { return Ok(test) };
        if self.labels.is_none() {
            self.labels = Some(self.list(None, None).await?);
        }
        let lacking = Matcher { name: name.clone(), op: MatchOp::Equal, value: String::new() };
        if self.labels.as_ref().is_none_or(|labels| !labels.contains(name))
            || !self.list(Some(lacking), None).await?.is_empty()
        {
            return Ok(test);
        }
        if let Value::Like(parts) = value
            && let [typed] = &parts[..]
            && let [only] = &self.spellings(name, typed).await?[..]
        {
            return Ok(Test::Label(name.clone(), Value::Exact(only.clone())));
        }
        Ok(Test::Label(name.clone(), value.clone()))
    }

    /// Returns the values of a label that differ from `typed` at most in case.
    async fn spellings(&mut self, label: &str, typed: &str) -> Result<Vec<String>, QueryError> {
        let (values, typed) = (self.list(None, Some(label)).await?, typed.to_lowercase());
        Ok(values.into_iter().filter(|value| value.to_lowercase() == typed).collect())
    }

    /// Returns the values of a label or the names of all labels, in the streams that also pass `matcher`.
    async fn list(&mut self, matcher: Option<Matcher>, label: Option<&str>) -> Result<BTreeSet<String>, QueryError> {
        let mut selector = self.within.selector.clone();
        selector.matchers.extend(matcher);
        let set = StreamSet { range: self.range, selectors: vec![selector.to_string()] };
        let (texts, completeness) = self.service.labels(self.scope, set, label.map(str::to_owned)).await?.into_parts();
        combine(&mut self.completeness, completeness);
        Ok(texts)
    }

    /// Returns whether a search finds a line.
    async fn finds(&mut self, words: &Words) -> Result<bool, QueryError> {
        self.has_line(self.query(words)).await
    }

    async fn has_line(&mut self, query: LogExpr) -> Result<bool, QueryError> {
        let params = QueryParams { limit: 1, ..QueryParams::range(self.range.start, self.range.end, Duration::ZERO) };
        let (streams, completeness) = self.service.read_streams(self.scope, query, &params).await?;
        combine(&mut self.completeness, completeness);
        Ok(!streams.is_empty())
    }

    fn has_older_nodes(&self) -> bool {
        let seen = self.service.coordinator.seen.borrow();
        let mut live = seen.view.peers.iter().filter(|(_, peer)| peer.live);
        live.any(|(node, _)| seen.version_with(*node).is_some_and(|version| version < WORDS_VERSION))
    }
}

/// Removes colour codes before the parser `fields`. The filters before it can still use the index.
fn remove_colours(query: &mut LogExpr) {
    if let Some(at) = query.stages.iter().position(|stage| *stage == Stage::Fields) {
        query.stages.insert(at, Stage::Decolorize);
    }
}

/// Returns the last letters and digits of a name. A line has them even if it nests the field or spells its name otherwise.
fn last_word(name: &str) -> &str {
    name.rsplit(|letter: char| !letter.is_ascii_alphanumeric()).find(|word| !word.is_empty()).unwrap_or_default()
}

/// The expression for the start of a colour code.
const COLOUR: &str = r"\x1b\[";
const OLDER_NODES: &str = "some nodes run an older release that cannot search for words; if only they have some lines, \
                           the answer is marked as incomplete";
/// The first message version whose nodes read `|*` and `fields`.
const WORDS_VERSION: u8 = 6;
/// Maximum terms whose readings are tried, because each try is a query. Further terms have their first reading.
const TRIES_MAX: usize = 12;
