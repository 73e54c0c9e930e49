//! Compares tests of a line's text, however they are spelled. Each test has examples, on which the others are tried.

use logmesh_logql::LineOp;
use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Class, Hir, HirKind};

/// A test that looks for some text in a line. It ignores case.
pub(super) struct Text {
    /// Short texts that pass.
    examples: Vec<String>,
    search: Search,
}

enum Search {
    Words(String),
    Part(String),
    Regex(Regex),
}

impl Text {
    /// Returns `None` for a negation, and for a test that needs no text or is too large.
    pub(super) fn of(op: LineOp, text: &str) -> Option<Self> {
        let plain = |search: fn(String) -> Search| Self {
            examples: vec![text.to_lowercase()],
            search: search(text.to_lowercase()),
        };
        match op {
            LineOp::Contains => Some(plain(Search::Part)),
            LineOp::Words if text.contains('*') => Self::of_parts(text.split('*')),
            LineOp::Words => Some(plain(Search::Words)),
            LineOp::Pattern => Self::of_parts(text.split("<_>")),
            LineOp::Match => Self::of_regex(text),
            LineOp::NotContains | LineOp::NotMatch | LineOp::NotPattern | LineOp::NotWords => None,
        }
    }

    /// Tells whether `other` finds an example of this test.
    pub(super) fn meets(&self, other: &Self) -> bool {
        self.examples.iter().any(|example| other.finds(example))
    }

    /// Tells whether a text in lower case passes.
    pub(super) fn finds(&self, text: &str) -> bool {
        match &self.search {
            Search::Words(part) => text.match_indices(part).any(|(at, _)| {
                !text[..at].ends_with(char::is_alphanumeric)
                    && !text[at + part.len()..].starts_with(char::is_alphanumeric)
            }),
            Search::Part(part) => text.contains(part),
            Search::Regex(regex) => regex.is_match(text),
        }
    }

    fn of_parts<'a>(parts: impl Iterator<Item = &'a str>) -> Option<Self> {
        Self::of_regex(&Vec::from_iter(parts.map(|part| regex::escape(part.trim()))).join(".*"))
    }

    fn of_regex(text: &str) -> Option<Self> {
        let hir = unanchored(&regex_syntax::parse(text).ok()?);
        let regex =
            RegexBuilder::new(&hir.to_string()).case_insensitive(true).size_limit(REGEX_BYTES_MAX).build().ok()?;
        let examples = examples(&hir).iter().map(|example| example.to_lowercase()).collect();
        (!regex.is_match("")).then_some(Self { examples, search: Search::Regex(regex) })
    }
}

/// Removes the anchors at the ends, because an example is only a part of a line.
fn unanchored(hir: &Hir) -> Hir {
    let HirKind::Concat(parts) = hir.kind() else { return hir.clone() };
    let is_anchor =
        |part: &Hir| matches!(part.kind(), HirKind::Look(_)) && part.properties().look_set().contains_anchor();
    Hir::concat(parts.iter().filter(|part| !is_anchor(part)).cloned().collect())
}

/// Returns a match for each alternative. A space stands for a wildcard, so that words stay apart.
fn examples(hir: &Hir) -> Vec<String> {
    let mut all = match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![String::new()],
        HirKind::Literal(literal) => vec![String::from_utf8_lossy(&literal.0).into_owned()],
        HirKind::Class(Class::Unicode(class)) => Vec::from_iter(
            class.iter().find(|range| range.end() >= ' ').map(|range| range.start().max(' ').to_string()),
        ),
        HirKind::Class(Class::Bytes(_)) => vec![" ".to_owned()],
        HirKind::Capture(capture) => examples(&capture.sub),
        HirKind::Alternation(parts) => parts.iter().flat_map(examples).collect(),
        HirKind::Repetition(it) => {
            let some =
                examples(&it.sub).into_iter().map(|one| one.repeat((it.min as usize).clamp(1, EXAMPLE_BYTES_MAX)));
            some.chain((it.min == 0).then(String::new)).collect()
        }
        HirKind::Concat(parts) => parts.iter().map(examples).fold(vec![String::new()], |starts, ends| {
            let joined = ends.iter().flat_map(|end| starts.iter().map(move |start| format!("{start}{end}")));
            joined.take(EXAMPLES_MAX).collect()
        }),
    };
    all.truncate(EXAMPLES_MAX);
    all.iter_mut().for_each(|example| example.truncate(example.floor_char_boundary(EXAMPLE_BYTES_MAX)));
    all
}

/// Maximum examples of a test.
const EXAMPLES_MAX: usize = 64;
/// Maximum size of an example.
const EXAMPLE_BYTES_MAX: usize = 512;
/// Maximum size of a compiled regular expression.
const REGEX_BYTES_MAX: usize = 2 << 20;
