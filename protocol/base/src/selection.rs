//! The facts that a selector and the indexes of labels exchange, so that a scan need not test each stream.

/// A label that all selected streams have, unless they [may lack](crate::moved::may_lack) it. Other streams may have it, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Required {
    /// The name of the label.
    pub name: String,
    /// The [`folded`] value is one of these. Sorted and distinct.
    pub texts: Vec<Vec<u8>>,
    /// Whether the value only begins with one of the texts.
    pub is_prefix: bool,
}

impl Required {
    /// Returns the requirement that a label has one of these values, in any case.
    pub fn one_of(name: &str, values: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut texts = Vec::from_iter(values.into_iter().map(|value| folded(value.as_ref().as_bytes()).collect()));
        texts.sort_unstable();
        texts.dedup();
        Self { name: name.to_owned(), texts, is_prefix: false }
    }

    /// Returns whether a stream with this value of the label meets the requirement.
    pub fn admits(&self, value: &str) -> bool {
        self.texts.iter().any(|text| {
            let len = if self.is_prefix { text.len() } else { usize::MAX };
            folded(value.as_bytes()).take(len).eq(text.iter().copied())
        })
    }
}

/// The knowledge about a label in a set of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known<'a> {
    /// All have this value. It is empty if they lack the label.
    Value(&'a str),
    /// All have the label, with values of a single line.
    Present,
    /// The label can have any value, or be missing.
    Nothing,
}

/// Returns UTF-8 in which each case of an ASCII letter is the lower one. Unicode has a third case of `k` and of `s`.
#[inline]
pub fn folded(mut text: &[u8]) -> impl Iterator<Item = u8> {
    std::iter::from_fn(move || {
        let byte;
        (byte, text) = match text {
            [0xe2, 0x84, 0xaa, rest @ ..] => (b'k', rest),
            [0xc5, 0xbf, rest @ ..] => (b's', rest),
            [first, rest @ ..] => (first.to_ascii_lowercase(), rest),
            [] => return None,
        };
        Some(byte)
    })
}
