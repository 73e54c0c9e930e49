//! The text of the filters `|*` and `!*`: whole words in any case, however a logger has escaped them.

use std::fmt::Write;
use std::sync::Arc;

use logmesh_template::regexes::{LineRegex, RegexError, line_regex};

/// Adjacent words to search for.
#[derive(Clone, Copy, Debug)]
pub struct Phrase<'a> {
    /// The text without its stars.
    pub text: &'a str,
    /// Whether the first word may begin earlier.
    is_open_before: bool,
    /// Whether the last word may continue.
    is_open_after: bool,
}

impl<'a> Phrase<'a> {
    /// Reads the text of a filter. One star at each end lets the word continue there. All other stars are text.
    pub fn new(written: &'a str) -> Self {
        let rest = written.strip_prefix('*').unwrap_or(written);
        let text = rest.strip_suffix('*').unwrap_or(rest);
        Self { text, is_open_before: rest.len() < written.len(), is_open_after: text.len() < rest.len() }
    }

    /// Returns the text of a filter that takes the stars of `text` literally.
    pub fn escape(text: &str) -> String {
        let star = |is_needed: bool| if is_needed { "*" } else { "" };
        format!("{}{text}{}", star(text.starts_with('*')), star(text.ends_with('*')))
    }

    /// Returns texts that every match contains, in any case.
    pub(crate) fn literals(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.text.split(|letter| !is_plain(letter)).filter(|text| !text.is_empty())
    }

    /// Returns the regular expression that finds the phrase.
    pub(crate) fn compile(&self) -> Result<Arc<LineRegex>, RegexError> {
        let mut regex = String::new();
        if !self.is_open_before && self.text.starts_with(is_in_word) {
            // An escape or a colour code before a word ends with a letter or a digit.
            let colour = r"(?:\x1b|\\u001[bB]|#033)\[[0-9;]*m";
            let _ = write!(regex, r"(?:^|{SEPARATOR}|\\[nrt]|\\u00[0-3][0-9a-fA-F]|%[23][0-9A-F]|{colour})");
        }
        self.text.chars().for_each(|letter| push_spellings(&mut regex, letter));
        if !self.is_open_after && self.text.ends_with(is_in_word) {
            let _ = write!(regex, "(?:{SEPARATOR}|$)");
        }
        line_regex(&regex)
    }
}

/// Returns whether loggers write a character as it is, and the index knows its cases.
fn is_plain(letter: char) -> bool {
    matches!(letter, ' '..='~') && !matches!(letter, '"' | '\\' | '/' | '<' | '>' | '&' | '\'')
}

/// Returns whether a character is not a [`SEPARATOR`].
fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '\u{c0}'..='\u{24f}' | '\u{370}'..='\u{52f}')
}

/// Appends an expression for a character in any case, with and without the escapes of JSON.
fn push_spellings(regex: &mut String, letter: char) {
    let code = u32::from(letter);
    let _ = match letter {
        'a'..='z' | 'A'..='Z' => write!(regex, "[{}{}]", letter.to_ascii_uppercase(), letter.to_ascii_lowercase()),
        _ if is_plain(letter) => write!(regex, r"\x{{{code:x}}}"),
        '"' => write!(regex, r#"(?:\\*"|\\[ux]0*22)"#),
        '\\' => write!(regex, r"\\+"),
        '/' => write!(regex, r"\\?/"),
        '\n' => write!(regex, r"(?:\n|\\n)"),
        '\t' => write!(regex, r"(?:\t|\\t)"),
        _ => {
            let mut cases =
                Vec::from_iter([letter].into_iter().chain(letter.to_lowercase()).chain(letter.to_uppercase()));
            // A case such as "SS" for "ß" is not one character.
            cases.retain(|case| *case == letter || !case.is_ascii());
            cases.sort_unstable();
            cases.dedup();
            let escape = |case: &char| -> String {
                case.encode_utf16(&mut [0; 2]).iter().map(|unit| format!(r"\\u{unit:04x}")).collect()
            };
            write!(regex, r"(?i:\x{{{code:x}}}|{})", Vec::from_iter(cases.iter().map(escape)).join("|"))
        }
    };
}

/// Any character but digits and Latin, Greek and Cyrillic letters. Scripts without spaces have no visible ends of words.
const SEPARATOR: &str = r"[^0-9A-Za-z\x{c0}-\x{24f}\x{370}-\x{52f}]";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrases_are_whole_words_in_any_spelling() {
        let cases = [
            ("time", "TIME: 5", true),
            ("time", "timeout", false),
            ("time*", "a Timeout", true),
            ("time*", "runtime", false),
            ("*time", "runtime", true),
            ("connection", "db_connection_lost", true),
            ("10.0.0.1", "from 10.0.0.12", false),
            ("10.0.0.1", "from 10.0.0.1:80", true),
            ("a.c", "abc", false),
            ("error", "\u{1b}[1;31mERROR\u{1b}[0m", true),
            ("error", r#"{"msg":"\u001b[31mError"}"#, true),
            ("caused", r#"{"stack":"x\nCaused by"}"#, true),
            ("ain", "[main]", false),
            (r#"user "bob""#, r#"{"msg":"user \"bob\" left"}"#, true),
            ("http://a/?b&c", r#""http:\/\/a\/?b\u0026c""#, true),
            (r"C:\temp", r#""c:\\Temp""#, true),
            ("ÜBER", "über", true),
            ("über", r"\u00DCber", true),
            ("ber", "über", false),
            ("连接", "数据库连接失败", true),
            ("🔥", r"\ud83d\udd25", true),
            ("select **", "SELECT * FROM", true),
            ("select **", "SELECT a FROM", false),
        ];
        for (written, line, matches) in cases {
            let phrase = Phrase::new(written);
            assert_eq!(phrase.compile().unwrap().is_match(line.as_bytes()), matches, "{written} in {line}");
            let has = |literal: &str| line.to_ascii_lowercase().contains(&literal.to_ascii_lowercase());
            assert!(!matches || phrase.literals().all(has), "{written} in {line}");
        }
    }

    #[test]
    fn a_word_can_be_searched_in_columns() {
        let regex = Phrase::new("Task-7").compile().unwrap();
        let texts: Vec<_> =
            regex.literals.texts.iter().map(|literal| (&literal.text[..], literal.ignore_case)).collect();
        assert_eq!(texts, [(&b"task-7"[..], true)]);
        assert!(regex.automaton().is_some());
    }
}
