//! The query of a command, in LogQL or in plain words. The node translates words.

use std::io::{self, IsTerminal, Write};

use logmesh_analysis::words::{is_bare_matcher, is_calculation, is_meant_as_logql};
use logmesh_api::matching::{self, Matching};
use logmesh_api::words::{Translation, WHY_PATH, WORDS_PATH, Why};
use logmesh_logql::parse;

use super::Failure;
use super::client::{Client, ClientError};
use super::output::{Colour, Paint, human_count, printable, stderr, warn};
use super::query::error::located;
use super::query::get_when_ready;

/// The node, the tenant and the time range in which words are searched.
pub(super) struct Searching<'a> {
    pub(super) client: &'a Client,
    pub(super) tenant: Option<&'a str>,
    /// The parameters of the time range.
    pub(super) range: &'a [(&'static str, String)],
}

/// The query of a command.
pub(super) struct Translated {
    pub(super) logql: String,
    /// Whether records were missing while the node chose the readings of the words.
    pub(super) has_gap: bool,
}

impl Translated {
    /// Returns a query that needs no translation.
    pub(super) fn typed(logql: &str) -> Self {
        Self { logql: logql.to_owned(), has_gap: false }
    }

    /// Passes a gap on to an answer of the query. An answer that is incomplete anyway has its own warnings.
    pub(super) fn doubt(&self, is_complete: &mut bool, warnings: &mut Vec<String>) {
        if self.has_gap && std::mem::take(is_complete) {
            warnings.push(format!("{GAP}; run the command again"));
        }
    }
}

/// Returns whether a typed query is words. LogQL with a mistake is not, so that it gets its error.
pub(super) fn is_words(typed: &str) -> bool {
    let is_arithmetic = || parse(typed).is_ok() && is_calculation(typed);
    !typed.trim().is_empty() && !is_arithmetic() && !is_meant_as_logql(typed) && !is_bare_matcher(typed)
}

/// Warns if a query is valid LogQL only by chance, as `1+1` is.
pub(super) fn warn_of_arithmetic(typed: &str) {
    if io::stderr().is_terminal() && !is_meant_as_logql(typed) && parse(typed).is_ok() {
        warn("this is a calculation in LogQL; --words searches for it");
    }
}

/// Warns if a selector or a field of a query has matched nothing lately, which suggests a typing mistake. With `is_whole`,
/// a line must have passed all filters. Says nothing if the node refuses the question.
pub(super) fn warn_unless_matching(client: &Client, tenant: Option<&str>, query: &str, is_whole: bool) {
    let parameters = [("query", query), ("whole", if is_whole { "true" } else { "false" })];
    let answer = get_when_ready(client, matching::PATH, &parameters, tenant).and_then(|it| it.accepted(client));
    let Matching { message, .. } = answer.and_then(|answer| answer.json(client)).unwrap_or_default();
    if !message.is_empty() {
        warn(&printable(&message));
    }
}

impl Searching<'_> {
    /// Returns the LogQL for words within the lines of a query. An empty query stands for all lines.
    pub(super) fn translate(&self, words: &str, within: &str) -> Result<Translated, Failure> {
        self.ask(words, within, &[])
    }

    /// Like [`Searching::translate`], for a query that must also find the lines of other times, and extract `fields`.
    pub(super) fn lasting(&self, words: &str, within: &str, fields: &[&str]) -> Result<String, Failure> {
        Ok(self.ask(words, within, &[("lasting", "true"), ("fields", &fields.join(","))])?.logql)
    }

    fn ask(&self, words: &str, within: &str, more: &[(&str, &str)]) -> Result<Translated, Failure> {
        let asked = [&[("words", words), ("query", within), ("force", "true")], more].concat();
        let parameters = self.parameters(&asked);
        let answer = get_when_ready(self.client, WORDS_PATH, &parameters, self.tenant)?;
        let answer = answer.accepted(self.client).map_err(|error| located(within, error))?;
        let Translation { query, notes, .. } = answer.json(self.client)?;
        notes.iter().for_each(|note| warn(&printable(note)));
        Ok(Translated { logql: query, has_gap: answer.complete == Some(false) })
    }

    /// Like [`Searching::translate`] for all lines, and shows the LogQL in a terminal.
    pub(super) fn translate_aloud(&self, words: &str) -> Result<Translated, Failure> {
        let translated = self.translate(words, "")?;
        Ok(Translated { logql: aloud(translated.logql)?, ..translated })
    }

    /// Returns why words find nothing, and on further lines the searches that find something.
    pub(super) fn why(&self, words: &str) -> Result<String, ClientError> {
        let answer = get_when_ready(self.client, WHY_PATH, &self.parameters(&[("words", words)]), self.tenant)?;
        let Why { message, hints } = answer.accepted(self.client)?.json(self.client)?;
        let hints = hints.iter().filter(|hint| !hint.words.is_empty()).map(|hint| {
            let lines = if hint.lines == 1 { "line" } else { "lines" };
            format!("\n  {} {lines} for: {}", human_count(hint.lines), printable(&hint.words))
        });
        Ok([printable(&message)].into_iter().chain(hints).collect())
    }

    /// Returns the parameters of the time range, and `more`.
    pub(super) fn parameters<'p>(&'p self, more: &[(&'p str, &'p str)]) -> Vec<(&'p str, &'p str)> {
        self.range.iter().map(|(name, value)| (*name, value.as_str())).chain(more.iter().copied()).collect()
    }
}

/// Shows a translation in a terminal, and returns it.
pub(super) fn aloud(logql: String) -> Result<String, Failure> {
    if io::stderr().is_terminal() {
        writeln!(stderr().with_colours(true), "{}", Paint::stderr().paint(Colour::Dim, &printable(&logql)))?;
    }
    Ok(logql)
}

/// Why a translation makes an answer incomplete.
pub(super) const GAP: &str =
    "a node was missing while the words were translated, so the query may lack its spelling of a field";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_without_the_marks_of_logql_is_words() {
        for typed in ["error", "status:502 -health", "\"card declined\"", r#"{"level":"info"}"#, "10.0.0.1", "a=b"] {
            assert!(is_words(typed), "{typed}");
        }
        for typed in ["502", "2026-0042", "555-0100", "2026-12-30", "12/30/2026", "+4930123", "3.100", "404 -200"] {
            assert!(is_words(typed), "{typed}");
        }
        for typed in [
            "",
            "1",
            "1 + 1",
            "100+1",
            "2026 - 42",
            "vector(1)",
            r#"{a="b"}"#,
            "{a=b}",
            r#"app="web""#,
            r#"sum(rate({a="b"}))"#,
        ] {
            assert!(!is_words(typed), "{typed}");
        }
    }
}
