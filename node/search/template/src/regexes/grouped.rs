//! Regular expressions whose named groups become labels.

use std::sync::Arc;

use logmesh_base::rows::Literal;
use memchr::memmem::Finder;
use regex_automata::MatchKind;
use regex_automata::util::prefilter::Prefilter;
use regex_syntax::hir::Look;

use super::kept::kept;
use super::{Literals, REGEX_NESTING_MAX, RegexError, TextRegex, translate};

/// A regular expression with at least one named group.
#[derive(Clone, Debug)]
pub struct GroupRegex {
    /// The compiled expression.
    pub regex: TextRegex,
    /// The number and the name of each named group.
    pub groups: Vec<(usize, String)>,
    /// Texts of which every match contains at least one. Empty if a match must be at the start of the line.
    pub literals: Vec<Literal>,
    /// Finds the texts with which a match can begin.
    prefixes: Option<Prefilter>,
    /// Finds a text that every match contains.
    inner: Option<Finder<'static>>,
}

/// Compiles an expression with at least one named group.
pub fn grouped(pattern: &str) -> Result<GroupRegex, RegexError> {
    kept(pattern, compile, |grouped| grouped.regex.cost).map(Arc::unwrap_or_clone)
}

fn compile(pattern: &str) -> Result<GroupRegex, RegexError> {
    let (translated, cost) = translate(pattern)?;
    let regex = TextRegex::new(pattern, &translated, cost)?;
    let named = |(at, name): (usize, Option<&str>)| name.map(|name| (at, name.to_owned()));
    let groups: Vec<(usize, String)> = regex.quick.capture_names().enumerate().filter_map(named).collect();
    if let Some((_, name)) = groups.iter().find(|(_, name)| name.contains(['.', '[', ']'])) {
        let reason = format!("invalid named capture {name:?}");
        return Err(RegexError { pattern: pattern.to_owned(), reason });
    }
    if groups.is_empty() {
        let reason = "at least one named capture must be supplied, such as (?P<name>…)".to_owned();
        return Err(RegexError { pattern: pattern.to_owned(), reason });
    }
    let hir = regex_syntax::ParserBuilder::new().nest_limit(REGEX_NESTING_MAX).build().parse(&translated).ok();
    let hir = hir.filter(|hir| !hir.properties().look_set_prefix().contains(Look::Start));
    let literals = hir.as_ref().map_or_else(Vec::new, |hir| Literals::of(hir).texts);
    let prefixes = hir.and_then(|hir| Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &hir));
    let inner = match &literals[..] {
        [only] if !only.ignore_case => Some(Finder::new(&only.text).into_owned()),
        _ => None,
    };
    Ok(GroupRegex { regex, groups, literals, prefixes: prefixes.filter(Prefilter::is_fast), inner })
}

impl GroupRegex {
    /// Returns a position before which no match begins, or `None` if the line cannot match.
    #[inline]
    pub fn first_candidate(&self, line: &[u8]) -> Option<usize> {
        let start = match &self.prefixes {
            Some(prefixes) => prefixes.find(line, (0..line.len()).into())?.start,
            None => 0,
        };
        self.inner.as_ref().is_none_or(|inner| inner.find(&line[start..]).is_some()).then_some(start)
    }

    /// Returns whether the line matches. Writes the start and the end of each of `groups` that takes part in the match.
    pub fn find(&self, line: &[u8], groups: &[usize], places: &mut [u64]) -> bool {
        let Some(found) = std::str::from_utf8(line).ok().and_then(|line| self.regex.groups(line)) else { return false };
        for (group, place) in groups.iter().zip(places.as_chunks_mut().0) {
            if let Some((start, end)) = found.span_of(*group) {
                *place = [start as u64, end as u64];
            }
        }
        true
    }
}
