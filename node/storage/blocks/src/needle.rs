//! Strings to search for.

use std::borrow::Cow;
use std::cell::OnceCell;

use memchr::memmem::Finder;

use crate::bytes::{groups, is_token};

/// A string to search for in the lines of blocks.
#[derive(Clone, Debug)]
pub struct Needle {
    /// Lower case if `ignore_case`.
    pub(crate) bytes: Vec<u8>,
    pub(crate) ignore_case: bool,
    /// A string that the skeleton (constant text) of a plain-text line must contain if the needle lies partly in a hole
    /// and partly outside. `None` if this is impossible.
    pub(crate) core: Option<Vec<u8>>,
}

impl Needle {
    /// Returns a needle for lines that contain `bytes`. With `ignore_case`, the case of ASCII letters does not matter.
    pub fn new(bytes: &[u8], ignore_case: bool) -> Self {
        let bytes = if ignore_case { bytes.to_ascii_lowercase() } else { bytes.to_vec() };
        let (mut core, mut start) = (Vec::new(), 0);
        while start < bytes.len() {
            let len = bytes[start..].iter().position(|byte| !is_token(*byte)).unwrap_or(bytes.len() - start);
            let token = &bytes[start..start + len];
            if token.iter().any(u8::is_ascii_digit) {
                core.push(0);
            } else if start > 0 && start + len < bytes.len() {
                core.extend_from_slice(token);
            }
            start += len;
            if let Some(byte) = bytes.get(start) {
                core.push(*byte);
                start += 1;
            }
        }
        let core = bytes.iter().any(|byte| !is_token(*byte)).then_some(core);
        Self { bytes, ignore_case, core }
    }

    /// Returns the pattern of values that contain the needle.
    pub(crate) fn pattern(&self) -> Pattern<'_> {
        Pattern::new(&self.bytes, Place::Anywhere, self.ignore_case)
    }

    /// Returns `text` in lower case if the needle ignores the case.
    pub(crate) fn fold<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        fold(text, self.ignore_case)
    }
}

/// Where a value has the bytes of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// The value consists of them.
    Whole,
    /// The value begins with them.
    Start,
    /// The value ends with them.
    End,
    /// The value contains them.
    Anywhere,
}

/// What a value must contain, and where.
#[derive(Debug)]
pub(crate) struct Pattern<'n> {
    pub(crate) bytes: &'n [u8],
    pub(crate) place: Place,
    pub(crate) ignore_case: bool,
    /// The groups of characters in `bytes`.
    pub(crate) groups: u32,
    finder: OnceCell<Finder<'n>>,
}

impl<'n> Pattern<'n> {
    /// Returns a pattern. `bytes` are lower case if `ignore_case`.
    pub(crate) fn new(bytes: &'n [u8], place: Place, ignore_case: bool) -> Self {
        Self { bytes, place, ignore_case, groups: groups(bytes), finder: OnceCell::new() }
    }

    /// Whether `value` matches.
    pub(crate) fn matches(&self, value: &[u8]) -> bool {
        let len = self.bytes.len();
        if value.len() < len {
            return false;
        }
        match self.place {
            Place::Whole => value.len() == len && self.equal(value),
            Place::Start => self.equal(&value[..len]),
            Place::End => self.equal(&value[value.len() - len..]),
            Place::Anywhere => self.finder().find(&fold(value, self.ignore_case)).is_some(),
        }
    }

    /// Whether `value` is equal to the bytes of the pattern.
    pub(crate) fn equal(&self, value: &[u8]) -> bool {
        if self.ignore_case { value.eq_ignore_ascii_case(self.bytes) } else { value == self.bytes }
    }

    /// Searches for the bytes of the pattern.
    pub(crate) fn finder(&self) -> &Finder<'n> {
        self.finder.get_or_init(|| Finder::new(self.bytes))
    }
}

/// Returns `text` in lower case if `ignore_case`.
pub(crate) fn fold(text: &[u8], ignore_case: bool) -> Cow<'_, [u8]> {
    if ignore_case { Cow::Owned(text.to_ascii_lowercase()) } else { Cow::Borrowed(text) }
}
