//! Removes the fields that a query does not need from the skeleton of JSON or logfmt lines.

use logmesh_base::rows::{KeptValue, Need, Shorten, Syntax, Template, ValueNeed};

/// Returns the form of the excerpts of lines with this skeleton, or `None` if the lines are needed whole. The caller
/// must look for hidden fields.
pub(crate) fn prune(syntax: Syntax, skeleton: &[u8], shorten: &dyn Shorten) -> Option<Template> {
    let values_max = shorten.lines(syntax)?.values_max;
    let (path, out, kept, labels) = Default::default();
    let mut pruner = Pruner { shorten, syntax, rest: skeleton, path, holes: 0, out, kept, labels };
    match syntax {
        Syntax::Json => pruner.take(b'{').and_then(|()| pruner.object()).map(|_| ())?,
        Syntax::Logfmt => pruner.pairs()?,
        Syntax::Metadata => return None,
    }
    (pruner.holes <= values_max).then(|| pruner.finish())
}

struct Pruner<'a> {
    shorten: &'a dyn Shorten,
    syntax: Syntax,
    /// The part of the skeleton that is not read yet.
    rest: &'a [u8],
    path: Vec<&'a [u8]>,
    /// The number of holes that were read.
    holes: usize,
    /// The skeleton of the excerpts.
    out: Vec<u8>,
    /// For each hole of `out`, its index in the line, whether it is quoted, and its need.
    kept: Vec<(usize, bool, &'a ValueNeed)>,
    /// The labels of all kept values, also of those that are constant text.
    labels: Vec<usize>,
}

impl<'a> Pruner<'a> {
    /// Copies the needed members of an object, whose opening brace was read. Returns whether there are any.
    fn object(&mut self) -> Option<bool> {
        if self.take(b'}').is_some() {
            self.out.extend_from_slice(b"{}");
            return if self.path.is_empty() { Some(true) } else { Some(self.need()?.is_some()) };
        }
        self.out.push(b'{');
        let (first, mut dropped) = (self.out.len(), Vec::new());
        loop {
            let (start, key) = (self.out.len(), self.key()?);
            self.out.extend([if start == first { &b"\""[..] } else { b",\"" }, key, b"\":"].into_iter().flatten());
            self.path.push(key);
            let is_nested = self.path.len() < DEPTH_MAX && self.take(b'{').is_some();
            let is_kept = if is_nested { self.object()? } else { self.value()? };
            self.path.pop();
            if !is_kept {
                self.out.truncate(start);
                dropped.push(key);
            } else if dropped.contains(&key) {
                // The first member with this key hides the second from expressions.
                return None;
            }
            if self.take(b',').is_none() {
                self.take(b'}')?;
                self.out.push(b'}');
                return Some(self.out.len() > first + 1);
            }
        }
    }

    /// Reads a JSON key and its colon.
    fn key(&mut self) -> Option<&'a [u8]> {
        self.take(b'"')?;
        let mut end = 0;
        while *self.rest.get(end).filter(|byte| **byte != 0)? != b'"' {
            end += if self.rest[end] == b'\\' && self.rest.get(end + 1) != Some(&0) { 2 } else { 1 };
        }
        let key = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        self.take(b':').map(|()| key)
    }

    /// Copies the needed pairs of logfmt.
    fn pairs(&mut self) -> Option<()> {
        while !self.rest.trim_ascii_start().is_empty() {
            let (key, rest) = self.rest.split_at(self.rest.iter().position(|byte| matches!(byte, b'=' | 0))?);
            let (key, start) = (key.trim_ascii_start(), self.out.len());
            (self.path, self.rest) = (vec![key], rest.strip_prefix(b"=")?);
            self.out.extend([key, b"="].into_iter().flatten());
            if self.value()? { self.out.push(b' ') } else { self.out.truncate(start) }
        }
        if self.out.pop().is_none() {
            self.out.push(b' ');
        }
        Some(())
    }

    /// Copies a hole with its quotes, if it is needed. Returns whether it is.
    fn value(&mut self) -> Option<bool> {
        let rest = self.rest.trim_ascii_start();
        let hole = [&b"\0"[..], b"\"\0\""].into_iter().find(|hole| rest.starts_with(hole))?;
        self.rest = &rest[hole.len()..];
        self.holes += 1;
        let Some(need) = self.need()? else { return Some(false) };
        self.out.extend_from_slice(hole);
        self.kept.push((self.holes - 1, hole.len() > 1, need));
        Some(true)
    }

    /// Returns the need of the value at the current path. Fails if the line is needed.
    fn need(&mut self) -> Option<Option<&'a ValueNeed>> {
        let shorten = self.shorten;
        match shorten.field(self.syntax, &self.path) {
            Need::Nothing => Some(None),
            Need::Value(need) => {
                self.labels.push(need.label);
                Some(Some(need))
            }
            Need::Line => None,
        }
    }

    /// Reads a byte, if it follows after white space.
    fn take(&mut self, byte: u8) -> Option<()> {
        self.rest = self.rest.trim_ascii_start().strip_prefix(&[byte])?;
        Some(())
    }

    fn finish(self) -> Template {
        let mut constants = self.out.split(|byte| *byte == 0).map(<[u8]>::to_vec);
        let values = self.kept.iter().zip(constants.by_ref()).map(|((value, is_quoted, need), before)| {
            let has_rival = self.labels.iter().filter(|label| **label == need.label).count() > 1;
            let needed = (!has_rival || (need.key.is_none() && need.sample.is_none())).then(|| (*need).clone());
            KeptValue { before, value: *value, is_quoted: *is_quoted, needed }
        });
        let values = values.collect();
        Template { values, end: constants.next().unwrap_or_default() }
    }
}

/// Maximum nesting of objects. Only a damaged skeleton has more.
const DEPTH_MAX: usize = 64;
