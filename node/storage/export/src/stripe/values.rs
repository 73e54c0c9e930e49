//! Collects the values of one column of a stripe, and encodes them.

use super::{Content, Leaf, number_bytes};
use crate::dictionary::{Dictionary, Recent};
use crate::encoding::{Bits, DELTA_MAX, PageEncoder, put_deltas, put_plain, repeat_end};
use crate::schema::{Kind, Value, plain_int, short_decimal};

/// A column in which rows may lack a value.
pub(super) struct Optional {
    /// Says which rows have a value. All further rows up to `rows` have one.
    defined: Bits,
    /// The row after the last one with a value.
    rows: usize,
    values: Values,
}

enum Values {
    Texts(Texts),
    Ints(Vec<i64>),
    Floats(Vec<[u8; 8]>),
    /// Floats whose texts have units.
    Amounts(Vec<[u8; 8]>),
    Booleans(Bits),
}

/// Texts, which have numbers as long as few of them are distinct.
#[derive(Default)]
pub(super) struct Texts {
    count: usize,
    is_plain: bool,
    dictionary: Dictionary,
    recent: Recent,
    numbers: Vec<u16>,
    plain: Vec<u8>,
}

/// A column of maps.
#[derive(Default)]
pub(super) struct Map {
    repeated: Bits,
    defined: Bits,
    keys: Texts,
    values: Texts,
    /// Whether the map of the current row has entries.
    has_entries: bool,
}

/// Appends leaves to a stripe.
pub(super) struct Leaves<'a> {
    pub(super) out: &'a mut Vec<u8>,
    pub(super) encoder: &'a mut PageEncoder,
    /// The page before compression. Its levels are written first.
    pub(super) raw: Vec<u8>,
}

impl Optional {
    pub(super) fn new(kind: Kind) -> Self {
        let values = match kind {
            Kind::String => Values::Texts(Texts::default()),
            Kind::Int => Values::Ints(Vec::new()),
            Kind::Float => Values::Floats(Vec::new()),
            Kind::Duration | Kind::Bytes => Values::Amounts(Vec::new()),
            Kind::Boolean => Values::Booleans(Bits::default()),
        };
        Self { defined: Bits::default(), rows: 0, values }
    }

    /// Sets the value of a row, unless it has one or the type is wrong. Skipped rows are null.
    #[inline(always)]
    pub(super) fn set(&mut self, row: usize, value: Value<'_>) {
        if self.rows > row {
            return;
        }
        match (&mut self.values, value) {
            (Values::Texts(texts), Value::Text(text)) => texts.push(text),
            (Values::Ints(numbers), Value::Int(number)) => numbers.push(number),
            (Values::Floats(numbers) | Values::Amounts(numbers), Value::Float(number)) => {
                numbers.push(number.to_le_bytes())
            }
            (Values::Booleans(bits), Value::Boolean(value)) => bits.push(value),
            _ => return,
        }
        self.define(row, 1);
    }

    /// Does the work of [`Kind::convert`] and [`Optional::set`] for the most frequent texts, which the column reproduces. Returns
    /// the size of the value's text, or `None` if it has set nothing.
    #[inline(always)]
    pub(super) fn set_usual(&mut self, row: usize, text: &[u8]) -> Option<usize> {
        let mut bytes = 0;
        match &mut self.values {
            _ if self.rows > row => return None,
            Values::Texts(texts) => {
                texts.push(text);
                bytes = text.len();
            }
            Values::Ints(numbers) => numbers.push(plain_int(text)?),
            Values::Floats(numbers) => numbers.push(short_decimal(text)?.to_le_bytes()),
            Values::Amounts(_) | Values::Booleans(_) => return None,
        }
        self.define(row, 1);
        Some(bytes)
    }

    /// Gives a text to `count` rows from `row` on.
    pub(super) fn repeat(&mut self, row: usize, count: usize, text: &[u8]) {
        if let Values::Texts(texts) = &mut self.values {
            texts.repeat([text].into_iter(), count);
            self.define(row, count);
        }
    }

    /// Notes that `count` rows from `row` on have values.
    #[inline(always)]
    fn define(&mut self, row: usize, count: usize) {
        if self.rows < row {
            self.write_defined(row);
        }
        self.rows = row + count;
    }

    /// Extends `defined` to this number of rows.
    fn write_defined(&mut self, rows: usize) {
        self.defined.push_pattern(1, self.rows - self.defined.len, |_| true);
        self.defined.pad(rows);
    }

    /// Moves the values of `rows` rows to a leaf.
    pub(super) fn finish(&mut self, rows: usize, leaves: &mut Leaves<'_>) {
        self.write_defined(rows);
        self.defined.put_levels(&mut leaves.raw);
        self.defined.clear();
        self.rows = 0;
        match &mut self.values {
            Values::Texts(texts) => texts.finish(rows, leaves),
            Values::Ints(numbers) => {
                leaves.put_ints(rows, numbers);
                numbers.clear();
            }
            Values::Floats(numbers) | Values::Amounts(numbers) => {
                leaves.put_plain(rows, numbers.len(), numbers.as_flattened());
                numbers.clear();
            }
            Values::Booleans(bits) => {
                leaves.put_plain(rows, bits.len, &bits.bytes);
                bits.clear();
            }
        }
    }
}

impl Texts {
    #[inline(always)]
    pub(super) fn push(&mut self, text: &[u8]) {
        self.count += 1;
        if self.is_plain {
            return put_plain(&mut self.plain, text);
        }
        let number = self.recent.insert(&mut self.dictionary, text);
        self.numbers.push(number as u16);
        if number as usize >= DISTINCT_MAX.min(DISTINCT_FIRST + self.count / VALUES_PER_DISTINCT_MIN) {
            self.make_plain();
        }
    }

    /// Adds all of `texts`, `count` times. `count` must not be 0.
    pub(super) fn repeat<'a>(&mut self, texts: impl Iterator<Item = &'a [u8]>, count: usize) {
        let (before, mut bytes) = (self.count, 0);
        for text in texts {
            self.push(text);
            bytes += 4 + text.len();
        }
        let added = self.count - before;
        match self.is_plain {
            true => repeat_end(&mut self.plain, bytes, count),
            false => repeat_end(&mut self.numbers, added, count),
        }
        self.count = before + added * count;
    }

    /// Moves the texts to a leaf with this number of levels.
    pub(super) fn finish(&mut self, levels: usize, leaves: &mut Leaves<'_>) {
        if self.is_plain {
            leaves.put_plain(levels, self.count, &self.plain);
        } else {
            let numbers = &match number_bytes(self.dictionary.len() as usize) {
                0 => Vec::new(),
                1 => Vec::from_iter(self.numbers.iter().map(|number| *number as u8)),
                _ => Vec::from_iter(self.numbers.iter().flat_map(|number| number.to_le_bytes())),
            };
            let content = Content::Numbered { levels: &leaves.raw, texts: self.dictionary.plain(), numbers };
            Leaf { levels, values: self.count, content }.put(leaves.out);
            leaves.raw.clear();
        }
        // Otherwise, each column would keep the memory of its largest page.
        *self = Self { plain: Vec::with_capacity(self.plain.len()), ..Self::default() };
    }

    #[cold]
    fn make_plain(&mut self) {
        self.is_plain = true;
        self.numbers.iter().for_each(|number| put_plain(&mut self.plain, self.dictionary.value(u32::from(*number))));
    }
}

impl Map {
    /// Adds an entry to the map of the current row.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        self.repeated.push(std::mem::replace(&mut self.has_entries, true));
        self.defined.push(true);
        self.keys.push(key);
        self.values.push(value);
    }

    #[inline]
    pub(super) fn end_row(&mut self) {
        if !std::mem::take(&mut self.has_entries) {
            self.repeated.push(false);
            self.defined.push(false);
        }
    }

    /// Adds `count` rows with the same map. `count` must not be 0.
    pub(super) fn repeat<'a>(&mut self, entries: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone, count: usize) {
        let len = entries.clone().count();
        self.keys.repeat(entries.clone().map(|(key, _)| key), count);
        self.values.repeat(entries.map(|(_, value)| value), count);
        self.repeated.push_pattern(len.max(1), count, |at| at > 0);
        self.defined.push_pattern(len.max(1), count, |_| len > 0);
    }

    /// Moves the maps to two leaves.
    pub(super) fn finish(&mut self, leaves: &mut Leaves<'_>) {
        for texts in [&mut self.keys, &mut self.values] {
            self.repeated.put_levels(&mut leaves.raw);
            self.defined.put_levels(&mut leaves.raw);
            texts.finish(self.defined.len, leaves);
        }
        self.repeated.clear();
        self.defined.clear();
    }
}

impl Leaves<'_> {
    pub(super) fn put_ints(&mut self, levels: usize, numbers: &[i64]) {
        let bounds = numbers.iter().fold(NO_BOUNDS, |(least, greatest), one| (least.min(*one), greatest.max(*one)));
        let is_delta = numbers.len() > 1 && bounds.1.abs_diff(bounds.0) <= DELTA_MAX;
        match is_delta {
            true => put_deltas(&mut self.raw, numbers),
            false => self.raw.extend(numbers.iter().flat_map(|number| number.to_le_bytes())),
        }
        let (bytes, raw_bytes) = (self.encoder.compress(&self.raw), self.raw.len());
        let content = Content::Compressed { bytes, raw_bytes, is_delta, bounds };
        Leaf { levels, values: numbers.len(), content }.put(self.out);
        self.raw.clear();
    }

    /// Adds a leaf with `values` values in the plain encoding.
    pub(super) fn put_plain(&mut self, levels: usize, values: usize, plain: &[u8]) {
        if !self.raw.is_empty() {
            self.raw.extend_from_slice(plain);
        }
        let page = if self.raw.is_empty() { plain } else { &self.raw };
        let (bytes, raw_bytes) = (self.encoder.compress(page), page.len());
        let content = Content::Compressed { bytes, raw_bytes, is_delta: false, bounds: NO_BOUNDS };
        Leaf { levels, values, content }.put(self.out);
        self.raw.clear();
    }
}

/// The bounds of no integers.
const NO_BOUNDS: (i64, i64) = (i64::MAX, i64::MIN);
/// Texts keep their numbers up to this many distinct ones, and one more for each [`VALUES_PER_DISTINCT_MIN`] values.
const DISTINCT_FIRST: usize = 512;
const VALUES_PER_DISTINCT_MIN: usize = 8;
/// Maximum distinct texts with numbers.
const DISTINCT_MAX: usize = 4 << 10;
