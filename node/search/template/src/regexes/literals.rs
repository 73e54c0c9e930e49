//! Finds texts that every match of a regular expression contains, so that a search can skip most lines.

use logmesh_base::rows::Literal;
use regex_syntax::hir::{Class, Hir, HirKind};

/// Texts of which every match contains at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Literals {
    /// The texts. Empty if no text is certain.
    pub texts: Vec<Literal>,
    /// Whether every line with one of the texts matches.
    pub are_exact: bool,
}

/// The parts of a concatenation.
#[derive(Default)]
struct Parts {
    parts: Vec<Part>,
    /// Whether there are conditions on the position, such as `^`.
    has_looks: bool,
}

enum Part {
    Run(Run),
    Texts(Literals),
    /// Text about which nothing is certain.
    Unknown,
}

/// Adjacent characters.
#[derive(Default)]
struct Run {
    text: Vec<u8>,
    /// Whether a letter stands for both of its cases.
    has_folded: bool,
    /// Whether a letter stands only for itself.
    has_exact: bool,
    /// Characters outside ASCII that match a letter of the run if the case is ignored, such as the Kelvin sign.
    others: Vec<char>,
}

impl Literals {
    /// Returns the texts of an expression that exclude the most lines.
    pub fn of(hir: &Hir) -> Self {
        let mut parts = Parts::default();
        parts.add(hir);
        let is_single = parts.parts.len() == 1 && !parts.has_looks;
        let texts = parts.parts.into_iter().filter_map(|part| match part {
            Part::Run(run) => Some(run.into_literals()),
            Part::Texts(texts) => Some(texts),
            Part::Unknown => None,
        });
        let best = texts.max_by_key(Self::shortest).unwrap_or_default();
        Self { are_exact: best.are_exact && is_single, ..best }
    }

    /// Returns the length of the shortest text. Longer texts exclude more lines.
    fn shortest(&self) -> usize {
        self.texts.iter().map(|literal| literal.text.len()).min().unwrap_or(0)
    }
}

impl Parts {
    fn add(&mut self, hir: &Hir) {
        match hir.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => {
                let run = self.run();
                run.has_exact |= literal.0.iter().any(u8::is_ascii_alphabetic);
                run.text.extend_from_slice(&literal.0);
            }
            HirKind::Class(class) => match folded(class) {
                Some((lower, other)) => {
                    let run = self.run();
                    run.has_folded = true;
                    run.text.push(lower);
                    run.others.extend(other.filter(|other| !run.others.contains(other)));
                }
                None => self.parts.push(Part::Unknown),
            },
            HirKind::Look(_) => self.has_looks = true,
            HirKind::Repetition(repetition) => {
                self.parts.push(Part::Unknown);
                if repetition.min > 0 {
                    self.parts.extend([Part::Texts(Literals::of(&repetition.sub)), Part::Unknown]);
                }
            }
            HirKind::Capture(capture) => self.add(&capture.sub),
            HirKind::Concat(parts) => parts.iter().for_each(|part| self.add(part)),
            HirKind::Alternation(branches) => {
                let branches: Vec<Literals> = branches.iter().map(Literals::of).collect();
                let are_certain = branches.iter().all(|branch| !branch.texts.is_empty());
                let are_exact = branches.iter().all(|branch| branch.are_exact);
                let mut texts: Vec<Literal> = Vec::new();
                for text in branches.into_iter().flat_map(|branch| branch.texts) {
                    if texts.len() <= TEXTS_MAX && !texts.contains(&text) {
                        texts.push(text);
                    }
                }
                self.parts.push(match are_certain && texts.len() <= TEXTS_MAX {
                    true => Part::Texts(Literals { texts, are_exact }),
                    false => Part::Unknown,
                });
            }
        }
    }

    /// Returns the run at the end, after adding one if necessary.
    fn run(&mut self) -> &mut Run {
        if !matches!(self.parts.last(), Some(Part::Run(_))) {
            self.parts.push(Part::Run(Run::default()));
        }
        match self.parts.last_mut() {
            Some(Part::Run(run)) => run,
            _ => unreachable!("a run was just added"),
        }
    }
}

impl Run {
    fn into_literals(self) -> Literals {
        let text = if self.has_folded { self.text.to_ascii_lowercase() } else { self.text };
        let are_exact = !self.has_folded || !self.has_exact && self.others.is_empty();
        let others = self.others.iter().map(|other| Literal { text: other.to_string().into(), ignore_case: false });
        let texts = std::iter::once(Literal { text, ignore_case: self.has_folded }).chain(others).collect();
        Literals { texts, are_exact }
    }
}

/// If the class is an ASCII letter in both cases, returns its lower case, and the other character that Unicode folds to
/// it, if there is one.
fn folded(class: &Class) -> Option<(u8, Option<char>)> {
    let chars: Vec<char> = match class {
        Class::Unicode(class) => {
            class.iter().flat_map(|range| range.start()..=range.end()).take(CASES_MAX + 1).collect()
        }
        Class::Bytes(class) => {
            let bytes = class.iter().flat_map(|range| range.start()..=range.end());
            bytes.take(CASES_MAX + 1).map(char::from).collect()
        }
    };
    let (&upper, &lower) = (chars.first()?, chars.get(1)?);
    let is_letter = upper.is_ascii_uppercase() && lower == upper.to_ascii_lowercase();
    let other = chars.get(2).copied();
    (is_letter && chars.len() <= CASES_MAX && other.is_none_or(|other| !other.is_ascii()))
        .then_some((lower as u8, other))
}

/// Maximum characters that differ only in case, one of them an ASCII letter.
const CASES_MAX: usize = 3;

/// Maximum texts. With more, a search for each takes longer than running the expression on each line.
const TEXTS_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(pattern: &str, texts: &[&str], are_exact: bool) {
        let found = Literals::of(&regex_syntax::parse(pattern).unwrap());
        let print = |literal: &Literal| {
            let text = String::from_utf8_lossy(&literal.text);
            if literal.ignore_case { format!("(?i){text}") } else { text.into_owned() }
        };
        let printed: Vec<String> = found.texts.iter().map(print).collect();
        assert_eq!((printed, found.are_exact), (texts.iter().map(|text| (*text).to_owned()).collect(), are_exact));
    }

    #[test]
    fn the_longest_certain_text_is_found() {
        check("error", &["error"], true);
        check("^error", &["error"], false);
        check("error|warning", &["error", "warning"], true);
        check("(error|warning): x", &["error", "warning"], false);
        check("(?i)error", &["(?i)error"], true);
        check("(?i)task", &["(?i)task", "ſ", "\u{212a}"], false);
        check("[eE]rror", &["(?i)error"], false);
        check("status=5..", &["status=5"], false);
        check("a.*timeout", &["timeout"], false);
        check("(abc)+d", &["abc"], false);
        check("(abc)*d", &["d"], false);
        check("abc|.*", &[], false);
        check(r"\d+", &[], false);
        check("", &[], false);
        check("[ab]c", &["c"], false);
    }
}
