//! Finds the values of a JSON line for [`NumberedFields`](crate::pipeline::NumberedFields). Most keys follow the same key as
//! in the previous line, so they are compared instead of parsed.

use super::pick::NoFields;
use super::text::unescape;
use super::{JsonScanner, Scan};
use crate::pipeline::numbered::Keys;

impl JsonScanner {
    /// Passes the keys and values of the object `line` to `keys`. Fails for all errors, and for some unusual lines.
    pub(in super::super) fn members(&mut self, line: &[u8], keys: &mut Keys) -> Option<()> {
        let mut scan = Scan { line, at: 0, depth: 0, scratch: self, sink: &mut NoFields };
        keys.begin_line(Keys::JSON);
        scan.skip_blank();
        if scan.peek()? == b'{' { scan.members(keys, Keys::JSON) } else { None }
    }
}

impl Scan<'_, '_, NoFields> {
    /// Parses the object of the key `parent` from its opening brace.
    fn members(&mut self, keys: &mut Keys, parent: usize) -> Option<()> {
        self.enter().ok()?;
        self.skip_blank();
        if self.peek()? != b'}' {
            self.member(keys, parent)?;
            while self.peek()? == b',' {
                self.at += 1;
                self.skip_blank();
                self.member(keys, parent)?;
            }
        }
        (self.peek()? == b'}').then(|| self.leave())
    }

    /// Parses a key, its value, and the white space after it.
    #[inline(always)]
    fn member(&mut self, keys: &mut Keys, parent: usize) -> Option<()> {
        match keys.expected(parent).filter(|text| self.line[self.at..].starts_with(text)) {
            Some(text) => self.at += text.len(),
            None => self.unexpected_key(keys, parent)?,
        }
        self.skip_blank();
        let (key, start) = (keys.advance()?, self.at);
        match self.peek()? {
            b'"' => match self.string().ok()? {
                raw if raw.escaped => keys.add_decoded(key, |out| unescape(&self.line[raw.start..raw.end], out)),
                raw => keys.add(key, raw.start..raw.end),
            },
            b'-' | b'0'..=b'9' => {
                self.number().ok()?;
                keys.add(key, start..self.at);
            }
            b't' | b'f' => {
                self.value(false).ok()?;
                keys.add(key, start..self.at);
            }
            b'{' => self.members(keys, key)?,
            b'[' | b'n' => self.value(false).ok()?,
            _ => return None,
        }
        self.skip_blank();
        Some(())
    }

    /// Parses a key and its colon.
    #[inline(never)]
    fn unexpected_key(&mut self, keys: &mut Keys, parent: usize) -> Option<()> {
        let start = self.at;
        let raw = self.string().ok().filter(|raw| !raw.escaped)?;
        self.skip_blank();
        self.at += self.peek().filter(|byte| *byte == b':').map(|_| 1)?;
        keys.expect(parent, &self.line[start..self.at], &self.line[raw.start..raw.end])
    }
}
