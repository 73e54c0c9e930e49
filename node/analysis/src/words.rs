//! Searches in plain words, such as `timeout -health status:>=500`, and their translation to LogQL.
//!
//! Typed text only ever becomes a value in a syntax tree, so it cannot change the structure of the query. Some terms have
//! several readings: `db:5432` is a field or pasted text. The caller chooses among them, because only it sees the logs.

mod kind;
mod read;
mod translate;

use logmesh_logql::{CompareOp, LogExpr, Phrase, Quantity};
use thiserror::Error;

pub use kind::{is_bare_matcher, is_meant_as_logql};
pub use translate::all_streams;

/// A search. A line must pass all clauses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Words {
    /// The clauses, in the order of the text.
    pub clauses: Vec<Clause>,
}

/// A term, or several that are joined by `OR`.
#[derive(Clone, Debug, PartialEq)]
pub struct Clause {
    /// The text of the clause.
    pub typed: String,
    /// Whether a line must match no term, instead of at least one.
    pub is_negative: bool,
    /// The alternatives, at least one.
    pub terms: Vec<Term>,
}

/// A word, a phrase or a test of a field.
#[derive(Clone, Debug, PartialEq)]
pub struct Term {
    /// The meaning.
    pub test: Test,
    /// Other readings to try if `test` finds nothing, the most likely first.
    pub others: Vec<Test>,
}

/// A condition on a line.
#[derive(Clone, Debug, PartialEq)]
pub enum Test {
    /// The line or its metadata has this text, as the filter `|*` reads it.
    Text(String),
    /// A label, metadata or a parsed field has this value.
    Field(String, Value),
    /// Like [`Test::Field`], for a label that all searched streams have.
    Label(String, Value),
    /// The JSON list at this path has an item that is like these texts, as in [`Value::Like`].
    Item(String, Vec<String>),
}

/// The values that pass a test.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// This one. A missing field is empty.
    Exact(String),
    /// These texts in any case, with anything between them.
    Like(Vec<String>),
    /// Any that is not empty.
    Present,
    /// Those that compare like this.
    Compare(CompareOp, Quantity),
}

/// Why a text is not a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum WordsError {
    /// The text is too long.
    #[error("the search has more than {TEXT_BYTES_MAX} bytes; search for a part of the text")]
    TooLong,
    /// The text has too many alternatives.
    #[error("a search with OR can have at most {TERMS_MAX} terms")]
    TooManyTerms,
    /// An alternative is negative.
    #[error("OR cannot join a term with a minus; write -a -b to exclude both, or put a minus that is text in quotes")]
    NegativeAlternative,
}

impl Words {
    /// Reads a search. A text with more than [`TERMS_MAX`] terms was pasted, and becomes one phrase.
    pub fn read(text: &str) -> Result<Self, WordsError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(WordsError::TooLong);
        }
        let clauses = read::clauses(text)?;
        let count: usize = clauses.iter().map(|clause| clause.terms.len()).sum();
        match count {
            ..=TERMS_MAX => Ok(Self { clauses }),
            _ if count > 2 * clauses.len() => Err(WordsError::TooManyTerms),
            _ => Ok(Self::phrase(text)),
        }
    }

    /// Returns the search for a text as it is.
    pub fn phrase(text: &str) -> Self {
        let term = Term { test: Test::Text(Phrase::escape(text.trim())), others: Vec::new() };
        Self { clauses: vec![Clause { typed: quote(text.trim()), is_negative: false, terms: vec![term] }] }
    }

    /// Returns the search for a single test.
    pub fn of(test: Test) -> Self {
        let terms = vec![Term { test, others: Vec::new() }];
        Self { clauses: vec![Clause { typed: String::new(), is_negative: false, terms }] }
    }

    /// Returns whether a minus may belong to pasted text, as in `exit code -1` and `tar -xzf logs.tgz`. People exclude words
    /// at the end of a short search.
    pub fn may_be_pasted(&self) -> bool {
        let is_text = |clause: &&Clause| clause.is_negative && matches!(clause.terms[0].test, Test::Text(_));
        let is_flag = |clause: &Clause| clause.typed.len() <= 3 || clause.typed.as_bytes()[1].is_ascii_digit();
        let positives = self.clauses.iter().filter(|clause| !clause.is_negative).count();
        let is_odd = positives >= 3 || self.clauses.last().is_some_and(|clause| !clause.is_negative);
        positives > 0 && self.clauses.iter().filter(is_text).any(|clause| is_odd || is_flag(clause))
    }

    /// Returns the query for the lines of `within` that pass the search.
    pub fn query(&self, within: &LogExpr) -> LogExpr {
        translate::query(&self.clauses, within)
    }

    /// Returns an equal search that is faster. `a OR name:b` needs whole lines, but only those with `a` or `b`, unless the
    /// value can come from elsewhere. `is_in_text` tells whether a field is always in the line or its metadata.
    pub fn narrowed(&self, is_in_text: impl Fn(&str) -> bool) -> Self {
        let as_text = |term: &Term| match &term.test {
            Test::Text(_) => Some(term.clone()),
            Test::Field(name, _) if !is_in_text(name) => None,
            test => Some(Term { test: test.as_text()?, others: Vec::new() }),
        };
        let mut clauses = self.clauses.clone();
        for clause in self.clauses.iter().filter(|clause| !clause.is_negative) {
            let texts = clause.terms.iter().filter(|term| matches!(term.test, Test::Text(_))).count();
            let terms = clause.terms.iter().map(as_text).collect::<Option<_>>();
            let terms = terms.filter(|_| (1..clause.terms.len()).contains(&texts));
            clauses.extend(terms.map(|terms| Clause { terms, ..clause.clone() }));
        }
        let fits = clauses.iter().map(|clause| clause.terms.len()).sum::<usize>() <= TERMS_MAX;
        if fits { Self { clauses } } else { self.clone() }
    }

    /// Returns the texts that the found lines contain, in any case.
    pub fn highlights(&self) -> Vec<String> {
        let terms = self.clauses.iter().filter(|clause| !clause.is_negative).flat_map(|clause| &clause.terms);
        let texts = terms.filter_map(|term| match &term.test {
            Test::Text(text) => Some(Phrase::new(text).text.to_owned()),
            Test::Field(..) | Test::Label(..) | Test::Item(..) => None,
        });
        texts.collect()
    }

    /// Returns a text for these clauses.
    pub fn typed(&self) -> String {
        Vec::from_iter(self.clauses.iter().map(|clause| clause.typed.as_str())).join(" ")
    }
}

impl Test {
    /// Returns the test for a text that a line has if one of its own fields passes this test.
    pub fn as_text(&self) -> Option<Test> {
        let is_plain =
            |text: &String| text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
        let parts = match self {
            Test::Field(_, Value::Exact(value)) => std::slice::from_ref(value),
            Test::Field(_, Value::Like(parts)) | Test::Item(_, parts) => parts,
            Test::Text(_) | Test::Field(..) | Test::Label(..) => return None,
        };
        let text = parts.iter().find(|part| !part.is_empty() && is_plain(part))?;
        Some(Test::Text(format!("*{text}*")))
    }
}

/// Writes a text in quotes, as a search reads it.
pub fn quote(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('"', r#"\""#);
    format!("\"{escaped}\"")
}

/// Maximum size of a search.
pub const TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum terms of a search. Each needs a regular expression, and the rest of the query may have some, too.
pub const TERMS_MAX: usize = 48;

#[cfg(test)]
mod tests;
