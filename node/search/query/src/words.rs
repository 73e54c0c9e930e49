//! Translates a search in plain words. Where a term has several readings, small queries show which ones to add.

mod readings;
mod why;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_analysis::capture::Capture;
use logmesh_analysis::dialects;
use logmesh_analysis::needs::needs_label;
use logmesh_analysis::question::Question;
use logmesh_analysis::words::{Clause, Node, Term, Test, Value, Words, is_meant_as_logql, with_parsers};
use logmesh_api::words::Translation;
use logmesh_logql::{
    LineFilter, LineOp, LinePattern, LogExpr, MatchOp, Matcher, QueryParams, RegexAllowance, Stage, Stream, label_of,
};
use logmesh_protocol::level::{Feature, FeatureOff};
use logmesh_protocol::query::Completeness;
use logmesh_protocol::reading::MESSAGES;
use logmesh_protocol::record::DETECTED_LEVEL;
use logmesh_protocol::time::TimeRange;
use parking_lot::Mutex;

use super::completeness::combine;
use super::error::QueryError;
use super::overview::StreamSet;
use super::saved_fields::SavedFields;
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
    /// Whether fields must also be read within the messages of JSON lines.
    reads_messages: bool,
    /// Whether the query must also be right for other lines than those of `range`.
    is_lasting: bool,
    /// Whether the caller translates the words again if their query finds no line.
    is_hopeful: bool,
    /// Whether the test of a label also finds a field with its name. Rules must not, because a line can forge a field.
    sees_hidden: bool,
    /// Whether no line shows what a name of the search means.
    has_unknown_name: bool,
    /// The fields that the client needs beside those of the words.
    fields: Vec<String>,
    /// The saved fields that the client may use.
    saved: Vec<Capture>,
    notes: Vec<String>,
    /// The completeness of all queries so far.
    completeness: Completeness,
    /// Collects the completeness of the queries that have missed records.
    gaps: Arc<Mutex<Completeness>>,
}

impl<'a> WordSearch<'a> {
    /// Returns a search within the lines of a query.
    pub fn new(service: &'a QueryService, scope: &'a Scope, within: LogExpr, range: TimeRange) -> Self {
        let saved = SavedFields::of(&service.policies.table()).visible(&scope.tenants, scope.owner.as_deref());
        Self {
            service,
            scope,
            within,
            range,
            labels: None,
            reads_messages: false,
            is_lasting: false,
            is_hopeful: false,
            sees_hidden: true,
            has_unknown_name: false,
            fields: Vec::new(),
            saved: saved.into_iter().map(|(_, capture)| capture).collect(),
            notes: Vec::new(),
            completeness: Completeness::default(),
            gaps: Arc::default(),
        }
    }

    /// Returns the search for a query that is kept, as in a rule. It takes no shortcut that holds only for the streams of
    /// the range, so each name can be a label, metadata or a field. The lines of the range only add readings.
    pub fn lasting(self) -> Self {
        Self { is_lasting: true, sees_hidden: false, ..self }
    }

    /// Returns the search for a question, which may be kept. With `is_hopeful`, it skips the trial searches for
    /// required terms. An answer with lines shows that they occur.
    pub(super) fn asking(self, is_lasting: bool, is_hopeful: bool) -> Self {
        Self { is_lasting, is_hopeful, ..self }
    }

    /// Returns the search that adds to `gaps` what its queries have missed. An answer that rests on them has these gaps, too.
    pub(super) fn reporting_to(self, gaps: &Arc<Mutex<Completeness>>) -> Self {
        Self { gaps: gaps.clone(), ..self }
    }

    /// Returns the search whose query also extracts these fields, so that the caller can group by them.
    pub fn with_fields(self, fields: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { fields: fields.into_iter().map(Into::into).collect(), ..self }
    }

    /// Returns the query for a text, and the gaps of the queries that have chosen its readings. Its answers have these gaps, too.
    pub async fn translate(mut self, text: &str) -> Result<(Translation, Completeness), QueryError> {
        let (query, words) = self.understand(text).await?;
        let (query, highlights, gaps) = (query.to_string(), words.highlights(), self.gaps.lock().clone());
        Ok((Translation { query, highlights, notes: self.notes, ..Translation::default() }, gaps))
    }

    /// Like [`WordSearch::translate`], but for the search of a text that may be a question or LogQL.
    pub async fn translate_question(self, text: &str) -> Result<(Translation, Completeness), QueryError> {
        let question = Question::read(text).map_err(QueryError::invalid)?;
        let search = question.search().to_owned();
        let (translation, gaps) = match is_meant_as_logql(&search) {
            true => (Translation::of_logql(&search), Completeness::default()),
            false => self.translate(&search).await?,
        };
        Ok((Translation { is_question: true, search, ..translation }, gaps))
    }

    /// Like [`WordSearch::translate`], but returns the tree and the notes.
    pub(super) async fn translate_to_log(mut self, text: &str) -> Result<(LogExpr, Vec<String>), QueryError> {
        Ok((self.understand(text).await?.0, self.notes))
    }

    /// Returns the query of this search that also extracts some fields.
    pub(super) fn extracting(&self, keys: &[String]) -> Result<LogExpr, QueryError> {
        self.query_with(&Words::default(), keys)
    }

    /// Returns whether no parser is needed for these keys, because all streams have them as labels.
    pub(super) async fn are_labels(&mut self, keys: &[String]) -> Result<bool, QueryError> {
        if keys.is_empty() || self.within.stages.iter().any(|stage| matches!(stage, Stage::Fields(_))) {
            return Ok(false);
        }
        let names = self.label_names().await?;
        let mut are_labels = keys.iter().all(|key| names.contains(key));
        for name in keys.iter().cloned() {
            are_labels =
                are_labels && !self.has_streams(Matcher { name, op: MatchOp::Equal, value: String::new() }).await?;
        }
        Ok(are_labels)
    }

    /// Returns whether a line may have an array or an object under a key.
    pub(super) async fn has_list(&mut self, key: &str) -> Result<bool, QueryError> {
        let alternatives = vec![LinePattern::Text(format!(r#"{}_*"\s*:\s*[\[{{]"#, last_word(key)))];
        let mut query = self.within.clone();
        query.stages.insert(0, Stage::LineFilter(LineFilter { op: LineOp::Match, alternatives }));
        self.has_line(query).await
    }

    /// Returns whether any of the streams passes a matcher.
    pub(super) async fn has_streams(&mut self, matcher: Matcher) -> Result<bool, QueryError> {
        Ok(!self.list(Some(matcher), None).await?.is_empty())
    }

    async fn understand(&mut self, text: &str) -> Result<(LogExpr, Words), QueryError> {
        self.check_fields()?;
        let mut words = self.read(text).await?;
        self.notes.extend(self.wildcards_off().filter(|_| words.has_wildcard()).map(|off| off.to_string()));
        self.notes.extend(dialects::hint(text, &self.within));
        let query = self.query_with(&words, &self.fields)?;
        self.notes.extend(words.notes.iter().map(|note| (*note).to_owned()));
        Ok((query, words))
    }

    /// Returns the likely query for a text if the `saved` fields replaced the present ones. It reads no logs.
    pub fn guess(mut self, text: &str, saved: Vec<Capture>) -> Result<String, QueryError> {
        self.check_fields()?;
        self.saved = saved;
        Ok(self.query_with(&Words::read(text).map_err(QueryError::invalid)?, &self.fields)?.to_string())
    }

    fn wildcards_off(&self) -> Option<FeatureOff> {
        self.service.coordinator.mesh.level().require(Feature::Wildcards).err()
    }

    fn check_fields(&self) -> Result<(), QueryError> {
        if self.fields.len() > FIELDS_MAX {
            return Err(QueryError::invalid(format!("a search can ask for at most {FIELDS_MAX} further fields")));
        }
        Ok(())
    }

    fn query(&self, words: &Words) -> Result<LogExpr, QueryError> {
        self.query_with(words, &[])
    }

    fn query_with(&self, words: &Words, fields: &[String]) -> Result<LogExpr, QueryError> {
        let is_stored = |name: &str| {
            let labels = self.labels.as_ref().filter(|_| self.sees_all_streams() && !self.has_unknown_name);
            let may_be_label = labels.is_none_or(|labels| labels.contains(name));
            !may_be_label && !name.starts_with(DETECTED_LEVEL) && !self.computes()
        };
        // The value of a saved field can be a part of a word.
        let is_in_text = |name: &str| is_stored(name) && !self.is_saved(name);
        let words = words.with_texts_of(|name| is_stored(name) && self.is_saved(name));
        let words = if self.wildcards_off().is_some() { words.avoiding_wildcards() } else { words };
        let mut query = with_parsers(words.query(&self.within, is_in_text).map_err(QueryError::invalid)?, fields);
        let mut allowance = RegexAllowance::new(SELECTORS_COST_MAX);
        for capture in &self.saved {
            let (stages, name) = (query.stages.len(), &capture.name);
            capture.add_to(&mut query, self.within.stages.len(), fields.contains(name));
            if query.stages.len() > stages && !capture.fits(&mut allowance) {
                return Err(QueryError::invalid(format!("the saved field {name} {HEAVY_SELECTOR}")));
            }
        }
        if self.reads_messages {
            read_messages(&mut query);
        }
        Ok(query)
    }

    /// Whether the query within which the words are searched can give a line values that are not in its text.
    fn computes(&self) -> bool {
        self.within
            .stages
            .iter()
            .any(|it| !matches!(it, Stage::LineFilter(_) | Stage::LabelFilter(_) | Stage::Fields(_)))
    }

    pub(super) fn is_saved(&self, name: &str) -> bool {
        self.saved.iter().any(|capture| capture.name == name)
    }

    /// Reads a text, and completes the readings of each term.
    async fn read(&mut self, text: &str) -> Result<Words, QueryError> {
        let mut words = Words::read(text).map_err(QueryError::invalid)?;
        if words.may_be_pasted() && self.finds(&Words::phrase(text)).await? {
            self.notes.push("lines contain this whole text, so it is searched as a phrase".to_owned());
            return Ok(Words::phrase(text));
        }
        words.admit_pasted(text, self.is_lasting);
        let clauses = words.clauses.clone();
        let mut terms = words.terms_mut();
        terms.retain(|term| term.tests.iter().any(|test| test.value().is_some()));
        terms.truncate(TRIES_MAX);
        for test in terms.iter_mut().flat_map(|term| &mut term.tests) {
            self.convert_to_label(test).await?;
        }
        let selecting = Vec::from_iter(clauses.iter().filter(|clause| self.selects(clause)).cloned());
        let are_demanded = clauses.iter().all(|clause| matches!(clause.node, Node::Term(_)));
        let are_found =
            are_demanded && (self.is_hopeful || (!selecting.is_empty() && self.finds_together(&terms).await?));
        for term in terms {
            if !are_found {
                self.complete(term).await?;
            }
            self.add_rival_cases(term, if are_found { &[] } else { &selecting }).await?;
            self.add_hidden(term).await?;
        }
        Ok(words)
    }

    /// Adds the test of a field that a label hides, if lines pass only this one.
    async fn add_hidden(&mut self, term: &mut Term) -> Result<(), QueryError> {
        let hidden = |test: &Test| match test {
            Test::Field(key, value) | Test::Label(key, value)
                if self.is_label(&Test::Field(key.clone(), Value::Present)) =>
            {
                Some(Test::Field(label_of(key) + HIDDEN, value.clone()))
            }
            _ => None,
        };
        let hidden = Vec::from_iter(term.tests.iter().filter(|_| self.sees_hidden).filter_map(hidden));
        let own = Clause { typed: String::new(), node: Node::Not(Box::new(Node::Term(term.clone()))) };
        if !hidden.is_empty()
            && self.finds(&Words::with([vec![own], Words::of(hidden.clone()).clauses].concat())).await?
        {
            term.tests.extend(hidden);
        }
        Ok(())
    }

    /// Returns a note for each of these keys that is both a label and a field of some line.
    pub(super) async fn notes_on_hidden(&mut self, keys: &[String]) -> Result<Vec<String>, QueryError> {
        let mut notes = Vec::new();
        for key in keys.iter().take(TRIES_MAX) {
            let (name, hidden) = (label_of(key), Words::of(vec![Test::Field(label_of(key) + HIDDEN, Value::Present)]));
            if self.label_names().await?.contains(&name) && self.finds(&hidden).await? {
                notes.push(format!(
                    "{name} is the label; lines also have a field of this name, which is {name}{HIDDEN}"
                ));
            }
        }
        Ok(notes)
    }

    async fn label_names(&mut self) -> Result<&BTreeSet<String>, QueryError> {
        if self.labels.is_none() {
            self.labels = Some(self.list(None, None).await?);
        }
        Ok(self.labels.get_or_insert_default())
    }

    /// Whether a clause tests a label of streams.
    fn selects(&self, clause: &Clause) -> bool {
        matches!(&clause.node, Node::Term(term) if term.tests.iter().any(|test| self.is_label(test)))
    }

    fn is_label(&self, test: &Test) -> bool {
        matches!(test, Test::Field(key, _) if self.labels.as_ref().is_some_and(|it| it.contains(&label_of(key))))
    }

    /// Returns whether one line passes all these terms. In few streams, this one search costs less than one for each term
    /// in all.
    async fn finds_together(&mut self, terms: &[&mut Term]) -> Result<bool, QueryError> {
        let each = terms.iter().flat_map(|term| Words::of(term.tests.clone()).clauses).collect();
        Ok(terms.len() > 1 && self.finds_likely(&Words::with(each)).await?)
    }

    /// Converts the test of a field to one of a label, if all streams have this label. Only the selector can promise this
    /// for later streams.
    async fn convert_to_label(&mut self, test: &mut Test) -> Result<(), QueryError> {
        self.label_names().await?;
        let Test::Field(key, value) = &*test else { return Ok(()) };
        let name = &label_of(key);
        let lacking = Matcher { name: name.clone(), op: MatchOp::Equal, value: String::new() };
        let is_promised = self.within.selector.matchers.iter().any(|it| it.name == *name && needs_label(it));
        let is_seen = self.sees_all_streams() && self.labels.as_ref().is_some_and(|labels| labels.contains(name));
        if is_promised || (is_seen && !self.has_streams(lacking).await? && self.sees_all_streams()) {
            *test = Test::Label(name.clone(), value.clone());
        }
        Ok(())
    }

    /// Whether the queries so far have seen all streams that the translation will meet.
    fn sees_all_streams(&self) -> bool {
        !self.is_lasting && self.completeness.complete
    }

    fn note(&mut self, completeness: Completeness) {
        if !completeness.complete {
            combine(&mut self.gaps.lock(), completeness.clone());
        }
        combine(&mut self.completeness, completeness);
    }

    /// Returns the values of a label or the names of all labels, in the streams that also pass `matcher`.
    async fn list(&mut self, matcher: Option<Matcher>, label: Option<&str>) -> Result<BTreeSet<String>, QueryError> {
        let mut selector = self.within.selector.clone();
        selector.matchers.extend(matcher);
        let set = StreamSet { range: self.range, selectors: vec![selector.to_string()] };
        let (texts, completeness) =
            self.service.labels(self.scope, set, label.map(str::to_owned)).boxed().await?.into_parts();
        self.note(completeness);
        Ok(texts)
    }

    /// Returns whether a search finds a line.
    async fn finds(&mut self, words: &Words) -> Result<bool, QueryError> {
        self.has_line(self.query(words)?).await
    }

    /// Like [`Self::finds`], for a search that probably finds many lines. The newest ones spare it a plan for the whole range.
    async fn finds_likely(&mut self, words: &Words) -> Result<bool, QueryError> {
        self.has_line_within(&self.query(words)?, Vec::from_iter(self.newest().into_iter().chain([self.range]))).await
    }

    /// Returns the end of the range, unless the range is short.
    fn newest(&self) -> Option<TimeRange> {
        let start = self.range.end.saturating_sub(NEWEST);
        (start.saturating_sub(NEWEST) > self.range.start).then_some(TimeRange { start, ..self.range })
    }

    async fn has_line_within(&mut self, query: &LogExpr, ranges: Vec<TimeRange>) -> Result<bool, QueryError> {
        for range in ranges {
            if !self.lines(query.clone(), range, 1).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_line(&mut self, query: LogExpr) -> Result<bool, QueryError> {
        Ok(!self.lines(query, self.range, 1).await?.is_empty())
    }

    async fn lines(&mut self, query: LogExpr, range: TimeRange, limit: u32) -> Result<Vec<Stream>, QueryError> {
        let params = QueryParams { limit, ..QueryParams::range(range.start, range.end, Duration::ZERO) };
        let (streams, completeness) = self.service.read_sample(self.scope, query, &params).boxed().await?;
        self.note(completeness);
        Ok(streams)
    }
}

/// Lets the parser `fields` read the message of a JSON line like a wrapped line.
fn read_messages(query: &mut LogExpr) {
    if let Some(Stage::Fields(keys)) = query.stages.iter_mut().rfind(|stage| matches!(stage, Stage::Fields(_))) {
        keys.retain(|key| !MESSAGES.contains(&key.as_str()));
        keys.extend(MESSAGES.map(str::to_owned));
    }
}

/// Returns the last letters and digits of a name. A line has them even if it nests the field or spells its name otherwise.
fn last_word(name: &str) -> &str {
    name.rsplit(|letter: char| !letter.is_ascii_alphanumeric()).find(|word| !word.is_empty()).unwrap_or_default()
}

/// The suffix of a field whose name a label has.
const HIDDEN: &str = "_extracted";
const HEAVY_SELECTOR: &str =
    "has too large regular expressions in its selector; remove it, and save it with a simpler one";
/// Maximum cost of the selectors of the saved fields in one search. Beyond it, templates would compile them for each line.
const SELECTORS_COST_MAX: usize = 8 << 20;
/// Maximum terms whose readings are tried, because each try is a query. Further terms have their likely readings.
const TRIES_MAX: usize = 12;
/// Maximum fields that a client can ask for beside those of the words.
const FIELDS_MAX: usize = 16;
/// The end of the range, in which a likely line is sought first.
const NEWEST: Duration = Duration::from_secs(15);
