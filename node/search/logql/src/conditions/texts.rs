//! Derives conditions from regular expressions.

use logmesh_base::condition::Condition;
use logmesh_base::selection::Required;
use logmesh_template::regexes::{Literals, translate_regex};
use regex_syntax::hir::{Class, Hir, HirKind};

use super::origins::Demand;

/// Returns the condition for texts that contain a match.
pub(super) fn literals(regex: &str) -> Condition {
    parse(regex).map_or(Condition::ALWAYS, |hir| contained(&hir))
}

/// Returns what an expression demands of a label that it matches as a whole, or `None` if it may match an empty one.
pub(super) fn values(regex: &str) -> Option<Demand> {
    let hir = parse(regex).filter(|hir| hir.properties().minimum_len().is_some_and(|len| len > 0))?;
    Some(language(&hir).map_or_else(|| Demand::Contains(contained(&hir)), Demand::OneOf))
}

/// Returns the values, or else their beginnings, of a label that an expression matches as a whole.
pub(crate) fn required(name: &str, regex: &str) -> Option<Required> {
    let (texts, is_whole) = beginnings(&parse(regex)?)?;
    texts
        .iter()
        .all(|text| !text.is_empty())
        .then(|| Required { is_prefix: !is_whole, ..Required::one_of(name, texts) })
}

/// Returns texts with one of which each match begins, and whether they are whole matches.
fn beginnings(hir: &Hir) -> Option<(Vec<String>, bool)> {
    match hir.kind() {
        HirKind::Capture(capture) => beginnings(&capture.sub),
        HirKind::Concat(parts) => {
            let mut starts = vec![String::new()];
            let is_whole = parts.iter().all(|part| {
                beginnings(part).filter(|(ends, _)| fits(&starts, ends)).is_some_and(|(ends, is_whole)| {
                    starts = joined(std::mem::take(&mut starts), &ends);
                    is_whole
                })
            });
            Some((starts, is_whole))
        }
        HirKind::Alternation(branches) => {
            branches.iter().try_fold((Vec::new(), true), |(mut all, are_whole), branch| {
                let (texts, is_whole) = beginnings(branch)?;
                all.extend(texts);
                (all.len() <= VALUES_MAX).then_some((all, are_whole && is_whole))
            })
        }
        _ => language(hir).zip(Some(true)),
    }
}

fn parse(regex: &str) -> Option<Hir> {
    regex_syntax::ParserBuilder::new().utf8(false).build().parse(&translate_regex(regex).ok()?).ok()
}

fn contained(hir: &Hir) -> Condition {
    let of_texts = |texts: Vec<Vec<u8>>| match texts.is_empty() {
        true => Condition::ALWAYS,
        false => Condition::any(texts.into_iter().map(Condition::Text)),
    };
    let best = of_texts(Literals::of(hir).texts.into_iter().map(|literal| literal.text).collect());
    let HirKind::Concat(parts) = hir.kind() else { return best };
    let others = parts.iter().filter_map(|part| match part.kind() {
        HirKind::Literal(literal) => Some(Condition::Text(literal.0.to_vec())).filter(|text| *text != best),
        _ => None,
    });
    Condition::all([best.clone()].into_iter().chain(others))
}

/// Returns all texts that an expression can match, with ASCII letters in lower case. Returns `None` if there are too many.
fn language(hir: &Hir) -> Option<Vec<String>> {
    let mut texts: Vec<String> = match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![String::new()],
        HirKind::Literal(literal) => vec![std::str::from_utf8(&literal.0).ok()?.to_ascii_lowercase()],
        HirKind::Class(Class::Unicode(class)) => {
            let characters = class.iter().flat_map(|range| range.start()..=range.end()).take(CLASS_MAX + 1);
            let texts: Vec<String> = characters.map(|character| character.to_ascii_lowercase().into()).collect();
            (texts.len() <= CLASS_MAX).then_some(texts)?
        }
        HirKind::Repetition(repetition) if repetition.max == Some(1) => {
            [language(&repetition.sub)?, vec![String::new()]].concat()
        }
        HirKind::Class(Class::Bytes(_)) | HirKind::Repetition(_) => return None,
        HirKind::Capture(capture) => language(&capture.sub)?,
        HirKind::Concat(parts) => parts.iter().try_fold(vec![String::new()], |starts, part| {
            language(part).filter(|ends| fits(&starts, ends)).map(|ends| joined(starts, &ends))
        })?,
        HirKind::Alternation(branches) => branches.iter().try_fold(Vec::new(), |mut all, branch| {
            all.extend(language(branch)?);
            (all.len() <= VALUES_MAX).then_some(all)
        })?,
    };
    texts.sort_unstable();
    texts.dedup();
    Some(texts)
}

fn joined(mut starts: Vec<String>, ends: &[String]) -> Vec<String> {
    if let [only] = ends {
        starts.iter_mut().for_each(|start| start.push_str(only));
        return starts;
    }
    starts.iter().flat_map(|start| ends.iter().map(move |end| [start.as_str(), end].concat())).collect()
}

/// Whether all combinations of these starts and ends are within the limits.
fn fits(starts: &[String], ends: &[String]) -> bool {
    let bytes = |texts: &[String]| texts.iter().map(String::len).sum::<usize>();
    starts.len() * ends.len() <= VALUES_MAX
        && bytes(starts) * ends.len() + bytes(ends) * starts.len() <= VALUES_BYTES_MAX
}

/// Maximum characters of a class whose texts are listed.
const CLASS_MAX: usize = 10;
/// Maximum texts that are listed for an expression.
const VALUES_MAX: usize = 512;
/// Maximum total size of the texts that are listed for a concatenation.
const VALUES_BYTES_MAX: usize = 32 << 10;
