//! Finds the ways in which a needle can lie partly in the constant text of a shape and partly in its holes.

use crate::bytes::is_token;
use crate::column::Kind;
use crate::needle::Place;

/// A condition for the value of a hole: it must begin with, end with or be equal to a certain part of the needle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) hole: usize,
    pub(crate) place: Place,
    /// The range of the part in the needle.
    pub(crate) from: usize,
    pub(crate) to: usize,
}

/// Returns a list of conditions for each way in which the needle can lie partly in constant text and partly in holes. A
/// row that meets all conditions of one list contains the needle. Returns `None` if two holes are adjacent, or if there
/// are too many ways to try.
pub(crate) fn overlays(skeleton: &[u8], kind: Kind, needle: &[u8]) -> Option<Vec<Vec<Condition>>> {
    let constants: Vec<&[u8]> = skeleton.split(|byte| *byte == 0).collect();
    let (holes, inner) = (constants.len() - 1, &constants[1..]);
    if inner.len() > 1 && inner[..inner.len() - 1].iter().any(|constant| constant.is_empty()) {
        return None;
    }
    let mut search = Search { constants: &constants, kind, needle, ways: Vec::new(), conditions: Vec::new() };
    for (hole, before) in constants[..holes].iter().enumerate() {
        for len in 1..=before.len().min(needle.len() - 1) {
            if before[before.len() - len] == needle[0] && needle.starts_with(&before[before.len() - len..]) {
                search.enter(hole, len, false);
            }
        }
        search.enter(hole, 0, true);
        if search.ways.len() > WAYS_MAX {
            return None;
        }
    }
    Some(search.ways)
}

struct Search<'a> {
    constants: &'a [&'a [u8]],
    kind: Kind,
    needle: &'a [u8],
    ways: Vec<Vec<Condition>>,
    conditions: Vec<Condition>,
}

impl Search<'_> {
    /// Adds the ways in which `needle[from..]` can lie in `hole` and the text after it. `begins` means that the needle
    /// begins within this hole.
    fn enter(&mut self, hole: usize, from: usize, begins: bool) {
        let len = self.needle.len();
        if self.ways.len() > WAYS_MAX {
            return;
        }
        if !begins && self.is_possible(hole, from, len, begins) {
            self.conditions.push(Condition { hole, place: Place::Start, from, to: len });
            self.ways.push(self.conditions.clone());
            self.conditions.pop();
        }
        let after = self.constants[hole + 1];
        for to in from + usize::from(begins)..len {
            if self.is_token(hole) && to > from && !is_token(self.needle[to - 1]) {
                break;
            }
            let rest = &self.needle[to..];
            let common = rest.len().min(after.len());
            let is_last = hole + 2 == self.constants.len();
            if common == 0 || rest[0] != after[0] || rest[..common] != after[..common] || is_last && common < rest.len()
            {
                continue;
            }
            if !self.is_possible(hole, from, to, begins) {
                continue;
            }
            let place = if begins { Place::End } else { Place::Whole };
            self.conditions.push(Condition { hole, place, from, to });
            if common == rest.len() {
                self.ways.push(self.conditions.clone());
            } else {
                self.enter(hole + 1, to + common, false);
            }
            self.conditions.pop();
        }
    }

    /// Whether each value of a hole is a single token.
    fn is_token(&self, hole: usize) -> bool {
        matches!(self.kind, Kind::Text | Kind::Tokens)
            || self.kind == Kind::Quoted && !self.constants[hole].ends_with(b"\"")
    }

    /// Whether the value of a hole can contain `needle[from..to]`. In a
    /// quoted string, each quote has a backslash before it.
    fn is_possible(&self, hole: usize, from: usize, to: usize, begins: bool) -> bool {
        let part = &self.needle[from..to];
        if self.is_token(hole) {
            return part.iter().all(|byte| is_token(*byte));
        }
        let escaped = |at: usize| if at == 0 { begins } else { part[at - 1] == b'\\' };
        !self.constants[hole].ends_with(b"\"") || memchr::memchr_iter(b'"', part).all(escaped)
    }
}

/// Maximum number of ways to try. If there are more, it is faster to rebuild the rows and search their text.
const WAYS_MAX: usize = 100;
