//! Finds out which term of a search removes all lines, and which similar searches find some.

use std::time::Duration;

use logmesh_analysis::words::{Clause, Node, Term, Test, Value, Words, quote};
use logmesh_api::words::{Hint, Why};
use logmesh_logql::{self as logql, CompareOp, Quantity, QueryParams, QueryResult, label_of};
use logmesh_protocol::query::Completeness;

use super::super::error::QueryError;
use super::WordSearch;

impl WordSearch<'_> {
    /// Says why a text finds no lines, and which similar searches find some.
    pub async fn why(mut self, text: &str) -> Result<(Why, Completeness), QueryError> {
        Ok((self.explain(text, true).await?, self.completeness))
    }

    /// Returns only the message of [`Self::why`]. A similar search can take much longer than the one that has found nothing.
    pub async fn cause(mut self, text: &str) -> Result<String, QueryError> {
        Ok(self.explain(text, false).await?.message)
    }

    async fn explain(&mut self, text: &str, wants_hints: bool) -> Result<Why, QueryError> {
        let words = self.read(text).await?;
        Ok(if !self.finds_likely(&Words::default()).await? {
            Why { message: "there are no lines to search in this time range".to_owned(), hints: Vec::new() }
        } else if self.finds(&words).await? {
            Why::default()
        } else {
            self.examine(&words, wants_hints).await?
        })
    }

    async fn examine(&mut self, words: &Words, wants_hints: bool) -> Result<Why, QueryError> {
        let (mut reasons, mut hints) = (Vec::new(), Vec::new());
        for (at, clause) in words.clauses.iter().enumerate() {
            let is_whole = words.clauses.len() == 1;
            if reasons.len() < REASONS_MAX && (is_whole || !self.finds(&Words::with(vec![clause.clone()])).await?) {
                let label = self.label_with(clause).await?;
                let note = label
                    .as_ref()
                    .map(|(name, _)| format!(" (the label {name} has it, but words do not search labels)"));
                reasons.push(self.reason(clause).await? + &note.unwrap_or_default());
                let replacements =
                    label.map(|(_, term)| term).into_iter().chain(widened(clause)).chain(as_level(clause));
                for replacement in replacements.map(Some).chain([None]).filter(|_| wants_hints) {
                    hints.extend(self.hint(words, at, replacement).await?);
                }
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
        let presence = only_term(clause).map(Term::presence).unwrap_or_default();
        let is_absent = !presence.is_empty() && !self.finds(&Words::of(presence)).await?;
        let is_number =
            |name: &str| Test::Field(name.to_owned(), Value::Compare(CompareOp::Greater, Quantity::Number(0.0)));
        let has_comma = |name: &str| Test::Field(name.to_owned(), Value::Pattern(NUMBER_WITH_COMMA.to_owned()));
        Ok(match only_test(clause) {
            _ if clause.is_negative() => format!("{typed} removes every line"),
            Some(Test::Field(key, _)) if is_absent => format!("no line has the field {} of {typed}", label_of(key)),
            Some(Test::Key(keys, _)) if is_absent => format!("no line has the field {} of {typed}", keys.join(".")),
            Some(Test::Field(key, Value::Compare(..))) if self.finds(&Words::of(vec![has_comma(key)])).await? => {
                let name = label_of(key);
                format!(
                    "no line has {typed} (the field {name} has numbers with a comma, which are not compared; in LogQL, \
                     convert a decimal comma first with | label_format {name}=`{{{{ replace \",\" \".\" .{name} }}}}`)"
                )
            }
            Some(Test::Field(name, Value::Compare(_, Quantity::Duration(_))))
                if self.finds(&Words::of(vec![is_number(name)])).await? =>
            {
                format!(
                    "no line has {typed} (the field {name} has numbers of an unknown unit; compare it with a number)"
                )
            }
            Some(Test::Text(_)) if !typed.starts_with(['"', '“']) => format!("no line has \"{typed}\""),
            Some(_) | None => format!("no line has {typed}"),
        })
    }

    /// Returns a label whose value is or contains the word of a clause, and the term that tests it.
    async fn label_with(&mut self, clause: &Clause) -> Result<Option<(String, String)>, QueryError> {
        let Some(Test::Text(text)) = only_test(clause) else { return Ok(None) };
        let (word, mut partial) = (text.trim_matches('*').to_lowercase(), None);
        let mut names = Vec::from_iter(self.list(None, None).await?);
        names.sort_by_key(|name| name != SERVICE);
        for name in names.into_iter().filter(|name| !name.starts_with("__")).take(LABELS_MAX) {
            let values = self.list(None, Some(&name)).await?;
            if let Some(value) = values.iter().find(|value| value.to_lowercase() == word) {
                let term = format!("{name}:{}", quote(value));
                return Ok(Some((name, term)));
            }
            if partial.is_none() && is_bare(&word) && values.iter().any(|value| value.to_lowercase().contains(&word)) {
                partial = Some((name.clone(), format!("{name}:*{word}*")));
            }
        }
        Ok(partial)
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
            let Ok(Words { clauses, .. }) = Words::read(text) else { return Ok(None) };
            changed.clauses.splice(at..at, clauses);
        }
        let kind = if replacement.is_some() { "instead" } else { "without" }.to_owned();
        let lines = self.count(&changed).await?;
        Ok((lines > 0).then(|| Hint { term, kind, replacement, words: changed.typed(), lines }))
    }

    async fn count(&mut self, words: &Words) -> Result<u64, QueryError> {
        let (log, nanos) = (self.query(words)?, self.range.nanos().max(1));
        // A log query returns lines with errors, so they count, too.
        let drop = if log.stages.is_empty() { "" } else { " | drop __error__, __error_details__" };
        let expr =
            logql::parse(&format!("sum(count_over_time({log}{drop} [{nanos}ns]))")).map_err(QueryError::invalid)?;
        let params = QueryParams::instant(self.range.end.saturating_sub(Duration::from_nanos(1)));
        let (result, completeness) = self.service.evaluate(self.scope, &expr, &params).await?;
        self.note(completeness);
        let QueryResult::Vector(samples) = result else { unreachable!("an instant sum returns a vector") };
        Ok(samples.first().map_or(0, |sample| sample.value as u64))
    }
}

/// Returns a wider form of a clause, which needs only a part of its word or value.
fn widened(clause: &Clause) -> Option<String> {
    match only_test(clause)? {
        Test::Text(text) if is_bare(text) => Some(format!("*{text}*")),
        Test::Text(text) if text.contains(' ') => Some(text.clone()),
        Test::Field(name, Value::Like(parts)) | Test::Label(name, Value::Like(parts)) => {
            let parts = parts.iter().flat_map(|part| part.split_whitespace());
            let name = if name.contains(|it: char| !it.is_alphanumeric() && !"_.-".contains(it)) {
                quote(name)
            } else {
                name.clone()
            };
            Some(format!("{name}:*{}*", Vec::from_iter(parts).join("*")))
        }
        Test::Text(_) | Test::Wildcard(_) | Test::Field(..) | Test::Label(..) | Test::Key(..) | Test::Item(..) => None,
    }
}

/// Returns the term for a level that Datadog calls a status.
fn as_level(clause: &Clause) -> Option<String> {
    let value = clause.typed.strip_prefix("status:").filter(|value| value.chars().all(char::is_alphabetic))?;
    Some(format!("level:{value}"))
}

fn is_bare(text: &str) -> bool {
    !text.is_empty() && !text.contains(|letter: char| letter.is_whitespace() || "*\"".contains(letter))
}

/// Returns the likely reading of a clause that is a term.
fn only_test(clause: &Clause) -> Option<&Test> {
    only_term(clause)?.tests.first()
}

fn only_term(clause: &Clause) -> Option<&Term> {
    if let Node::Term(term) = &clause.node { Some(term) } else { None }
}

const NUMBER_WITH_COMMA: &str = "-?[0-9][0-9. ]*,[0-9].*";
const SERVICE: &str = "service_name";
/// Maximum labels in whose values a word is looked for. Each needs a query.
const LABELS_MAX: usize = 24;
/// Maximum terms that a message names.
const REASONS_MAX: usize = 3;
/// Maximum terms, from the end, without which lines are counted. Each count is a query.
const OMISSIONS_MAX: usize = 8;
