//! Decides whether a line continues the record before it, as the lines of a stack trace do.

use std::sync::LazyLock;

use regex::Regex;

/// A rule that joins lines.
#[derive(Debug)]
pub(crate) enum Multiline {
    /// All four languages.
    Auto,
    Java,
    Python,
    Go,
    Node,
    /// A line that matches begins a record, and all others continue it.
    FirstLine(Regex),
}

impl Multiline {
    /// Reads the name of a preset or a regular expression. Returns `None` if lines are not joined.
    pub(crate) fn parse(typed: &str) -> Result<Option<Self>, String> {
        Ok(Some(match typed {
            "" | "none" => return Ok(None),
            "auto" => Self::Auto,
            "java" => Self::Java,
            "python" => Self::Python,
            "go" => Self::Go,
            "node" => Self::Node,
            word if word.chars().all(char::is_alphabetic) => {
                return Err(format!(
                    "{word:?} is not none, auto, java, python, go or node; write a regular expression as \"^{word}\""
                ));
            }
            pattern => Self::FirstLine(Regex::new(pattern).map_err(|error| error.to_string())?),
        }))
    }

    /// Returns whether `line` belongs to `record`.
    pub(crate) fn continues(&self, record: &str, line: &str) -> bool {
        match self {
            Self::Auto => [java, python, go, node].iter().any(|continues| continues(record, line)),
            Self::Java => java(record, line),
            Self::Python => python(record, line),
            Self::Go => go(record, line),
            Self::Node => node(record, line),
            Self::FirstLine(first) => !first.is_match(line),
        }
    }
}

fn java(_: &str, line: &str) -> bool {
    static PART: LazyLock<Regex> =
        LazyLock::new(|| compile(r"^(Caused by: |([a-z0-9_]+\.)+[A-Za-z0-9$]*(Exception|Error|Throwable)(:|$))"));
    is_indented(line) || PART.is_match(line)
}

fn python(record: &str, line: &str) -> bool {
    const TRACEBACK: &str = "Traceback (most recent call last):";
    const CHAINS: [&str; 2] = ["During handling of the above exception", "The above exception was the direct cause"];
    if is_indented(line) || line == TRACEBACK {
        return true;
    }
    // The line with the exception follows the indented frames.
    let may_belong = line.is_empty() || ends_indented(record) || CHAINS.iter().any(|chain| line.starts_with(chain));
    may_belong && record.contains(TRACEBACK)
}

fn go(record: &str, line: &str) -> bool {
    static PART: LazyLock<Regex> =
        LazyLock::new(|| compile(r"^($|goroutine [0-9]+ |created by |\[signal |exit status |[^ ]+\(.*\)$)"));
    is_indented(line) || (PART.is_match(line) && (record.contains("panic") || record.starts_with("fatal error: ")))
}

fn node(record: &str, line: &str) -> bool {
    // The properties of an error follow its frames, in braces.
    is_indented(line) || (line == "}" && ends_indented(record))
}

fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

fn ends_indented(record: &str) -> bool {
    record.rsplit('\n').next().is_some_and(is_indented)
}

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}
