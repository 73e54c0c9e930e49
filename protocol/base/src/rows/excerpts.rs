//! Shortened lines, and the values that a scan returns beside them.

/// Shortened lines. A query has the same result for an excerpt as for the line. Equal excerpts are stored once.
#[derive(Clone, Debug, Default)]
pub struct Excerpts {
    /// The distinct excerpts, concatenated without separators.
    pub text: Vec<u8>,
    /// The offset in `text` at which each excerpt ends.
    pub ends: Vec<u32>,
    /// For each row, the index of its excerpt.
    pub at: Vec<u32>,
}

/// Values that would make most excerpts distinct, as columns. The excerpt of such a row has another value of the same
/// class instead. A value is detached only if its line, or its metadata, has no other value with the same
/// [`ValueNeed::label`](super::ValueNeed::label). The rows of an excerpt either all have a value in a column, or none has.
#[derive(Clone, Debug, Default)]
pub struct Detached {
    /// The columns of samples, by [`ValueNeed::sample`](super::ValueNeed::sample). A column has one number for each
    /// entry, so a row that stands for several entries has several. NaN, an empty column and a missing column mean that
    /// the excerpt has the value.
    pub samples: Vec<Vec<f64>>,
    /// The columns of keys, by [`ValueNeed::key`](super::ValueNeed::key). Rows with keys stand for one entry each.
    pub keys: Vec<Keys>,
}

/// The values of a label by which a query groups.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    /// The values, concatenated without separators. Each is UTF-8 without escapes, and not empty. Some may be equal.
    pub text: Vec<u8>,
    /// The offset in `text` at which each value ends.
    pub ends: Vec<u32>,
    /// For each row, the index of its value, or [`Keys::NONE`]. Empty if that would hold for all rows.
    pub at: Vec<u32>,
}

impl Excerpts {
    /// Returns the excerpt with the index `at`.
    #[inline]
    pub fn get(&self, at: usize) -> &[u8] {
        nth(&self.text, &self.ends, at)
    }
}

impl Detached {
    /// Returns whether a row has a key.
    pub fn has_keys(&self) -> bool {
        self.keys.iter().any(|keys| !keys.at.is_empty())
    }

    /// Returns a column of samples, and adds it if it is missing.
    pub fn samples_mut(&mut self, column: usize) -> &mut Vec<f64> {
        grown(&mut self.samples, column)
    }

    /// Returns a column of keys, and adds it if it is missing.
    pub fn keys_mut(&mut self, column: usize) -> &mut Keys {
        grown(&mut self.keys, column)
    }
}

impl Keys {
    /// Stands for the index of a value that is not detached.
    pub const NONE: u32 = u32::MAX;

    /// Returns the value with the index `at`.
    #[inline]
    pub fn get(&self, at: usize) -> &[u8] {
        nth(&self.text, &self.ends, at)
    }

    /// Returns the index of the value of a row, if it is detached.
    #[inline]
    pub fn code(&self, row: usize) -> Option<u32> {
        self.at.get(row).copied().filter(|at| *at != Self::NONE)
    }
}

#[inline]
fn nth<'a>(text: &'a [u8], ends: &[u32], at: usize) -> &'a [u8] {
    let start = if at == 0 { 0 } else { ends[at - 1] as usize };
    &text[start..ends[at] as usize]
}

fn grown<T: Default>(columns: &mut Vec<T>, at: usize) -> &mut T {
    if columns.len() <= at {
        columns.resize_with(at + 1, T::default);
    }
    &mut columns[at]
}
