//! Numbers texts in the order in which they first occur.

use std::collections::HashMap;

use foldhash::fast::RandomState;

/// Some texts, each with its number.
#[derive(Default)]
pub(crate) struct Numbers {
    numbers: HashMap<Vec<u8>, u32, RandomState>,
    /// The size of the texts.
    pub(crate) size_bytes: usize,
}

impl Numbers {
    /// Returns the number of a text, which may be new.
    pub(crate) fn of(&mut self, text: &[u8]) -> u32 {
        let next = self.next();
        self.numbers.get(text).copied().unwrap_or_else(|| {
            self.size_bytes += text.len();
            *self.numbers.entry(text.to_vec()).or_insert(next)
        })
    }

    /// Returns the number of the next new text.
    pub(crate) fn next(&self) -> u32 {
        self.numbers.len() as u32
    }

    /// Forgets the texts from this number on.
    pub(crate) fn truncate(&mut self, next: u32) {
        self.size_bytes -= self.numbers.extract_if(|_, number| *number >= next).map(|it| it.0.len()).sum::<usize>();
    }

    /// Returns the texts in the order of their numbers.
    pub(crate) fn into_texts(self) -> Vec<Vec<u8>> {
        let mut texts = Vec::from_iter(self.numbers);
        texts.sort_unstable_by_key(|(_, number)| *number);
        texts.into_iter().map(|(text, _)| text).collect()
    }
}
