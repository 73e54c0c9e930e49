//! Searches in plain words: their translation to LogQL, and the reasons why they find nothing.

use serde::{Deserialize, Serialize};

/// The answer of [`WORDS_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Translation {
    /// The query in LogQL.
    pub query: String,
    /// Whether the text is LogQL, perhaps with mistakes. `query` is then the text.
    pub is_logql: bool,
    /// The texts to mark in the found lines, in any case.
    pub highlights: Vec<String>,
    /// Sentences about how the text was read.
    pub notes: Vec<String>,
    /// Whether the text is a question, if the request allows that. The other fields then concern its search.
    pub is_question: bool,
    /// The search of a question.
    pub search: String,
    /// The text with the values of its variables, if the request has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filled: Option<String>,
}

impl Translation {
    /// Returns the answer for a text that is LogQL already.
    pub fn of_logql(text: &str) -> Self {
        Self { query: text.to_owned(), is_logql: true, ..Self::default() }
    }
}

/// The answer of [`WHY_PATH`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Why {
    /// The reason why the search finds nothing. Empty if it finds lines.
    pub message: String,
    /// Similar searches that find lines.
    pub hints: Vec<Hint>,
}

/// A search that finds lines.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Hint {
    /// The part of the typed search that differs.
    pub term: String,
    /// `without` if the search lacks this part, or `instead` if it has the replacement.
    pub kind: String,
    /// The text that replaces the part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<String>,
    /// The whole search.
    pub words: String,
    /// The number of lines that it finds.
    pub lines: u64,
}

/// The route that translates words to LogQL.
pub const WORDS_PATH: &str = "/logmesh/v1/words";
/// The route that says why words find nothing.
pub const WHY_PATH: &str = "/logmesh/v1/words/why";
