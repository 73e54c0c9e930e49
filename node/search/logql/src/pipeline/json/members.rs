//! Finds the values of a JSON line for [`NumberedFields`](crate::pipeline::NumberedFields). Most keys follow the same key as
//! in the previous line, so they are compared instead of parsed.

use super::pick::NoFields;
use super::text::{quote_or_backslash, unescape};
use super::{JsonScanner, Scan};
use crate::pipeline::numbered::{Keys, Progress};

impl JsonScanner {
    /// Passes the keys and values of the object `line` to `keys`. Fails for all errors, and for some unusual lines.
    pub(in super::super) fn members(&mut self, line: &[u8], keys: &mut Keys) -> Option<()> {
        let mut scan = Scan { line, at: 0, depth: 0, scratch: self, sink: &mut NoFields };
        let progress = keys.begin_line(Keys::JSON);
        scan.skip_blank();
        if scan.peek()? == b'{' { scan.members(keys, Keys::JSON, progress).map(drop) } else { None }
    }
}

impl Scan<'_, '_, NoFields> {
    /// Parses the object of the key `parent` from its opening brace. The position is a local variable, which is much faster.
    fn members(&mut self, keys: &mut Keys, parent: usize, mut progress: Progress) -> Option<Progress> {
        self.enter().ok()?;
        let line = self.line;
        let (mut at, mut next) = after_blank(line, self.at)?;
        while next != b'}' {
            let colon_end = match keys.expected(progress, parent, &line[at..]) {
                Some(len) => at + len,
                None => self.end_of(at, |scan| scan.unexpected_key(keys, parent, progress))?,
            };
            let (key, (start, first)) = (keys.advance(&mut progress)?, after_blank(line, colon_end)?);
            let end = match first {
                b'"' => {
                    let end = start + 1 + quote_or_backslash(&line[start + 1..])?;
                    match line[end] {
                        b'"' => keys.add(key, start + 1..end).map(|()| end + 1)?,
                        _ => self.end_of(start, |scan| scan.escaped_string(keys, key))?,
                    }
                }
                b'-' | b'0'..=b'9' => {
                    let end = self.end_of(start, |scan| scan.number().ok())?;
                    keys.add(key, start..end).map(|()| end)?
                }
                b't' | b'f' => {
                    let end = self.end_of(start, |scan| scan.value(false).ok())?;
                    keys.add(key, start..end).map(|()| end)?
                }
                b'{' => self.end_of(start, |scan| scan.members(keys, key, progress).map(|after| progress = after))?,
                b'[' | b'n' => self.end_of(start, |scan| scan.value(false).ok())?,
                _ => return None,
            };
            (at, next) = match after_blank(line, end)? {
                (comma, b',') => after_blank(line, comma + 1).filter(|(_, next)| *next == b'"')?,
                (brace, b'}') => (brace, b'}'),
                _ => return None,
            };
        }
        self.at = at;
        self.leave();
        Some(progress)
    }

    /// Parses from `start` on, and returns the position afterwards.
    #[inline(always)]
    fn end_of(&mut self, start: usize, parse: impl FnOnce(&mut Self) -> Option<()>) -> Option<usize> {
        self.at = start;
        parse(self).map(|()| self.at)
    }

    /// Parses a key and its colon.
    #[inline(never)]
    fn unexpected_key(&mut self, keys: &mut Keys, parent: usize, progress: Progress) -> Option<()> {
        let start = self.at;
        let raw = self.string().ok().filter(|raw| !raw.escaped)?;
        self.skip_blank();
        self.at += self.peek().filter(|byte| *byte == b':').map(|_| 1)?;
        keys.expect(progress, parent, &self.line[start..self.at], &self.line[raw.start..raw.end])
    }

    #[inline(never)]
    fn escaped_string(&mut self, keys: &mut Keys, key: usize) -> Option<()> {
        let raw = self.string().ok()?;
        keys.add_decoded(key, |out| unescape(&self.line[raw.start..raw.end], out))
    }
}

/// Returns the first byte from `at` on that is no white space, after its position.
#[inline(always)]
fn after_blank(line: &[u8], mut at: usize) -> Option<(usize, u8)> {
    loop {
        match *line.get(at)? {
            b' ' | b'\t' | b'\n' | b'\r' => at += 1,
            byte => return Some((at, byte)),
        }
    }
}
