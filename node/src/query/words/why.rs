//! Finds out which term of a search removes all lines, and which similar searches find some.

use std::time::Duration;

use logmesh_logql::words::{Clause, Test, Value, Words, quote};
use logmesh_logql::{self as logql, QueryParams, QueryResult};
use logmesh_protocol::query::Completeness;

use super::super::completeness::combine;
use super::super::error::QueryError;
use super::WordSearch;
use crate::api::words::{Hint, Why};

impl WordSearch<'_> {
    /// Says why a text finds no lines.
    pub(crate) async fn why(mut self, text: &str) -> Result<(Why, Completeness), QueryError> {
        let words = self.read(text).await?;
        let why = if !self.finds(&Words::default()).await? {
            Why { message: "there are no lines to search in this time range".to_owned(), hints: Vec::new() }
        } else if self.finds(&words).await? {
            Why::default()
        } else {
            self.examine(&words).await?
        };
        Ok((why, self.completeness))
    }

    async fn examine(&mut self, words: &Words) -> Result<Why, QueryError> {
        let (mut reasons, mut hints) = (Vec::new(), Vec::new());
        for (at, clause) in words.clauses.iter().enumerate() {
            if reasons.len() < REASONS_MAX && !self.finds(&Words { clauses: vec![clause.clone()] }).await? {
                reasons.push(self.reason(clause).await?);
                for replacement in self.replacements(clause).await? {
                    hints.extend(self.hint(words, at, Some(replacement)).await?);
                }
                hints.extend(self.hint(words, at, None).await?);
            }
        }
        if !reasons.is_empty() {
            return Ok(Why { message: reasons.join(", and "), hints });
        }
        for at in (0..words.clauses.len()).rev().take(OMISSIONS_MAX) {
            hints.extend(self.hint(words, at, None).await?);
        }
        let message = match hints.first() {
            Some(hint) => format!("each term finds lines, but {} removes all that the others find", hint.term),
            None => "each term finds lines, but no line passes all of them".to_owned(),
        };
        Ok(Why { message, hints })
    }

    /// Returns why a clause alone finds nothing.
    async fn reason(&mut self, clause: &Clause) -> Result<String, QueryError> {
        let typed = &clause.typed;
        Ok(match only_test(clause) {
            _ if clause.is_negative => format!("{typed} removes every line"),
            Some(Test::Field(name, _))
                if !self.finds(&Words::of(Test::Field(name.clone(), Value::Present))).await? =>
            {
                format!("no line has the field {name} of {typed}")
            }
            Some(Test::Text(_)) if !typed.starts_with(['"', '“']) => format!("no line has \"{typed}\""),
            Some(_) | None => format!("no line has {typed}"),
        })
    }

    /// Returns wider forms of a clause: a part of a word or value, and a service of this name.
    async fn replacements(&mut self, clause: &Clause) -> Result<Vec<String>, QueryError> {
        let is_bare = |text: &str| !text.contains(|letter: char| letter.is_whitespace() || "*\"".contains(letter));
        Ok(match only_test(clause) {
            Some(Test::Text(text)) if is_bare(text) => {
                let services = self.spellings(SERVICE, text).await?;
                let service = services.first().map(|name| format!("{SERVICE}:{}", quote(name)));
                service.into_iter().chain([format!("*{text}*")]).collect()
            }
            Some(Test::Text(text)) if text.contains(' ') => vec![text.clone()],
            Some(Test::Field(name, Value::Like(parts)) | Test::Label(name, Value::Like(parts))) => {
                let parts = parts.iter().flat_map(|part| part.split_whitespace());
                vec![format!("{name}:*{}*", Vec::from_iter(parts).join("*"))]
            }
            Some(_) | None => Vec::new(),
        })
    }

    /// Returns the search without the clause `at`, or with its replacement, if that finds lines.
    async fn hint(
        &mut self,
        words: &Words,
        at: usize,
        replacement: Option<String>,
    ) -> Result<Option<Hint>, QueryError> {
        let mut changed = words.clone();
        let term = changed.clauses.remove(at).typed;
        if let Some(text) = &replacement {
            let Ok(Words { clauses }) = Words::read(text) else { return Ok(None) };
            changed.clauses.splice(at..at, clauses);
        }
        let kind = if replacement.is_some() { "instead" } else { "without" }.to_owned();
        let lines = self.count(&changed).await?;
        Ok((lines > 0).then(|| Hint { term, kind, replacement, words: changed.typed(), lines }))
    }

    async fn count(&mut self, words: &Words) -> Result<u64, QueryError> {
        let (log, nanos) = (self.query(words), self.range.nanos().max(1));
        // A log query returns lines with errors, so they count, too.
        let drop = if log.stages.is_empty() { "" } else { " | drop __error__, __error_details__" };
        let expr =
            logql::parse(&format!("sum(count_over_time({log}{drop} [{nanos}ns]))")).map_err(QueryError::invalid)?;
        let params = QueryParams::instant(self.range.end.saturating_sub(Duration::from_nanos(1)));
        let (result, completeness) = self.service.evaluate(self.scope, &expr, &params).await?;
        combine(&mut self.completeness, completeness);
        let QueryResult::Vector(samples) = result else { unreachable!("an instant sum returns a vector") };
        Ok(samples.first().map_or(0, |sample| sample.value as u64))
    }
}

/// Returns the test of a clause that has one, and is not negative.
fn only_test(clause: &Clause) -> Option<&Test> {
    (clause.terms.len() == 1 && !clause.is_negative).then(|| &clause.terms[0].test)
}

const SERVICE: &str = "service_name";
/// Maximum terms that a message names.
const REASONS_MAX: usize = 3;
/// Maximum terms, from the end, without which lines are counted. Each count is a query.
const OMISSIONS_MAX: usize = 8;
