//! Translates a search in plain words. Where a term has several readings, small queries show which one finds lines.

mod why;

use std::collections::BTreeSet;
use std::time::Duration;

use logmesh_logql::words::{Test, Value, Words};
use logmesh_logql::{LogExpr, MatchOp, Matcher, QueryParams, Stage};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::TimeRange;

use super::completeness::combine;
use super::error::QueryError;
use super::overview::StreamSet;
use super::service::QueryService;
use super::tenants::Scope;
use crate::api::words::Translation;

/// The lines within which words are searched. All its queries run for the scope of the client.
pub(crate) struct WordSearch<'a> {
    service: &'a QueryService,
    scope: &'a Scope,
    within: LogExpr,
    range: TimeRange,
    /// The names of the labels of the streams, once they are known.
    labels: Option<BTreeSet<String>>,
    /// The number of terms whose readings may still be tried.
    tries_left: usize,
    notes: Vec<String>,
    /// The completeness of all queries so far.
    completeness: Completeness,
}

impl<'a> WordSearch<'a> {
    /// Returns a search within the lines of a query.
    pub(crate) fn new(service: &'a QueryService, scope: &'a Scope, within: LogExpr, range: TimeRange) -> Self {
        let (labels, notes, completeness) = Default::default();
        Self { service, scope, within, range, labels, tries_left: TRIES_MAX, notes, completeness }
    }

    /// Returns the query for a text.
    pub(crate) async fn translate(mut self, text: &str) -> Result<Translation, QueryError> {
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
        words.narrowed(is_in_text).query(&self.within)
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
            if self.finds(&Words::of(other.clone())).await? {
                return Ok(other);
            }
        }
        Ok(first)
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
        let params = QueryParams { limit: 1, ..QueryParams::range(self.range.start, self.range.end, Duration::ZERO) };
        let (streams, completeness) = self.service.read_streams(self.scope, self.query(words), &params).await?;
        combine(&mut self.completeness, completeness);
        Ok(!streams.is_empty())
    }

    fn has_older_nodes(&self) -> bool {
        let seen = self.service.coordinator.seen.borrow();
        let mut live = seen.view.peers.iter().filter(|(_, peer)| peer.live);
        live.any(|(node, _)| seen.version_with(*node).is_some_and(|version| version < WORDS_VERSION))
    }
}

const OLDER_NODES: &str = "some nodes run an older release that cannot search for words; if only they have some lines, \
                           the answer is marked as incomplete";
/// The first message version whose nodes read `|*` and `fields`.
const WORDS_VERSION: u8 = 6;
/// Maximum terms whose readings are tried, because each try is a query. Further terms have their first reading.
const TRIES_MAX: usize = 12;
