//! Builds the structured metadata of a record in its canonical encoding, and fits it to the limits.

mod names;
mod shrink;

use std::borrow::Cow;

use logmesh_base::record::{Labels, SAMPLE_RATE, metadata_pairs, put_metadata};

pub(crate) use self::names::{Field, make_distinct, sanitised};
use crate::collector::RecordError;
use crate::cut::cut;
use crate::labels::is_name;
use crate::level::{DETECTED_LEVEL, Level, may_revise};
use crate::limits::Limits;

/// The metadata of one record. Decoders reuse it for all records of a request. It may repeat names and exceed the limits
/// until [`Metadata::fitted`] is called.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    /// The names that differ from their sanitised form, one after the other.
    sent_names: String,
    /// A Bloom filter of the names.
    name_bits: u128,
    text_bytes: usize,
    /// Whether a name is repeated or a limit is exceeded.
    is_unfit: bool,
    /// The first limit that the record has exceeded.
    excess: Option<RecordError>,
    /// The level from the first entry whose name is a level key. An entry of the protocol wins.
    level: Option<Level>,
    /// Whether a name ends with [`EXTRACTED`].
    has_suffix: bool,
    /// The level from OpenTelemetry's severity number.
    severity: Option<Level>,
    /// Whether the sender has already detected the level.
    detected: bool,
    /// Whether a name passes [`may_revise`].
    may_revise: bool,
    name: String,
    entries_max: usize,
    bytes_max: usize,
    /// See [`Limits::keeps_whole`].
    keeps_whole: bool,
}

/// The names of an entry.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// A range of [`Metadata::bytes`].
    name: (u32, u32),
    /// A range of [`Metadata::sent_names`]. It is empty if the name is unchanged.
    sent_as: (u32, u32),
    is_own: bool,
}

impl Metadata {
    pub(crate) fn new(limits: &Limits) -> Self {
        let Limits { metadata_entries_max: entries_max, metadata_bytes_max: bytes_max, keeps_whole, .. } = *limits;
        Self { entries_max, bytes_max, keeps_whole, ..Self::default() }
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.slots.clear();
        self.sent_names.clear();
        self.may_revise = false;
        (self.name_bits, self.text_bytes, self.is_unfit, self.excess) = (0, 0, false, None);
        (self.level, self.severity, self.detected, self.has_suffix) = (None, None, false, false);
    }

    /// Appends an entry that the sender has named. The name is [`sanitised`].
    pub(crate) fn put(&mut self, name: &str, value: &str) {
        if is_name(name) { self.put_slot(name, value, Slot::default()) } else { self.put_as(name, name, value) }
    }

    /// Appends an entry whose name a decoder has derived from `sent_as`, which tells it from others with this name.
    pub(crate) fn put_as(&mut self, name: &str, sent_as: &str, value: &str) {
        if self.is_full() {
            return;
        }
        let start = self.sent_names.len() as u32;
        self.sent_names.push_str(prefix(sent_as, SURPLUS_TEXT_BYTES_MAX));
        let mut sanitised = std::mem::take(&mut self.name);
        sanitised.clear();
        names::put_sanitised(&mut sanitised, name);
        self.put_slot(&sanitised, value, Slot { sent_as: (start, self.sent_names.len() as u32), ..Slot::default() });
        self.name = sanitised;
    }

    /// Appends an entry that the protocol or the node has named. The name must be valid.
    pub(crate) fn put_own(&mut self, name: &str, value: &str) {
        self.put_slot(name, value, Slot { is_own: true, ..Slot::default() });
    }

    fn put_slot(&mut self, name: &str, value: &str, slot: Slot) {
        if self.slots.len() >= self.entries_max || self.text_bytes + name.len() + value.len() > self.bytes_max {
            return self.put_surplus(name, value, slot);
        }
        self.is_unfit = self.is_unfit || self.has(name.as_bytes());
        self.append(name, value, slot);
        self.note_level(name, value, slot.is_own);
    }

    /// Keeps as much of an entry beyond the limits as [`Metadata::fitted`] can use.
    #[cold]
    fn put_surplus(&mut self, name: &str, value: &str, slot: Slot) {
        self.is_unfit = true;
        self.note_excess(match self.slots.len() >= self.entries_max {
            true => RecordError::MetadataEntries { max: self.entries_max },
            false => RecordError::MetadataBytes { max: self.bytes_max },
        });
        if self.is_full() {
            return;
        }
        if self.keeps_whole {
            self.append(name, value, slot);
        } else {
            let is_large = self.text_bytes / LONG_VALUES_MAX > self.bytes_max;
            // With twice the limit, the final cut removes the mark of this one.
            let value = cut(value, if is_large { SURPLUS_TEXT_BYTES_MAX } else { 2 * self.bytes_max + 1 });
            self.append(prefix(name, SURPLUS_TEXT_BYTES_MAX), &value, slot);
        }
    }

    #[inline]
    fn append(&mut self, name: &str, value: &str, slot: Slot) {
        put_metadata(&mut self.bytes, name, value);
        let name_end = self.bytes.len() - value.len() - varint_bytes(value.len());
        self.slots.push(Slot { name: ((name_end - name.len()) as u32, name_end as u32), ..slot });
        self.name_bits |= name_bit(name.as_bytes());
        self.has_suffix |= name.ends_with(EXTRACTED);
        self.text_bytes += name.len() + value.len();
    }

    fn note_level(&mut self, name: &str, value: &str, is_own: bool) {
        self.may_revise |= may_revise(name);
        if let Some(level) = Level::of_field(name, value) {
            self.level = self.level.filter(|_| !(is_own && name == LEVEL)).or(Some(level));
        } else if name == SEVERITY_NUMBER {
            self.severity = self.severity.or_else(|| Level::of_severity_number(value));
        } else if name == DETECTED_LEVEL {
            self.detected = true;
        }
    }

    /// Returns the level according to the entries.
    pub(crate) fn level(&self) -> Option<Level> {
        self.level.or(self.severity)
    }

    /// Returns the level of a line with this metadata. `given` is that of the entries or of the labels.
    #[inline]
    pub(crate) fn level_of(&self, given: Option<Level>, line: &[u8]) -> Level {
        match self.may_revise {
            true => Level::revised(given, &metadata_pairs(&self.bytes), line),
            false => given.unwrap_or_else(|| Level::of_line(line)),
        }
    }

    /// Returns the level that the sender has already detected.
    #[inline]
    pub(crate) fn detected_level(&self) -> Option<&str> {
        let find = || metadata_pairs(&self.bytes).into_iter().find(|(name, _)| *name == DETECTED_LEVEL);
        self.detected.then(find).flatten().map(|(_, value)| value)
    }

    /// Returns whether a name ends like those that queries give to metadata with the name of a label.
    pub(crate) fn has_suffix(&self) -> bool {
        self.has_suffix
    }

    /// Renames the entries that queries would hide. They show an entry with the name of a label as `NAME_extracted`, so
    /// this name must be free.
    pub(crate) fn beside(self, labels: &Labels) -> Self {
        let is_taken = |name: &str| labels.value(name).is_some() || self.has(name.as_bytes());
        let mut renamed = Self { bytes: Vec::new(), slots: Vec::new(), name_bits: 0, text_bytes: 0, ..self.clone() };
        for (name, value) in metadata_pairs(&self.bytes) {
            let is_label = |name: &str| labels.value(name).is_some();
            let is_hidden = match name.strip_suffix(EXTRACTED) {
                Some(bare) if !is_label(name) => is_label(bare) && self.has(bare.as_bytes()),
                Some(_) | None => is_label(name) && is_label(&format!("{name}{EXTRACTED}")),
            };
            let free = is_hidden
                .then(|| (2..).map(|number: u64| format!("repeat{number}_{name}")).find(|name| !is_taken(name)));
            renamed.append(free.flatten().as_deref().unwrap_or(name), value, Slot::default());
        }
        renamed
    }

    /// Appends all entries of `shared`, which must be fitted. If a name already exists, the entry gets the prefix that
    /// `prefix` returns for its index.
    pub(crate) fn put_shared(&mut self, shared: &Metadata, prefix: impl Fn(usize) -> &'static str) {
        shared.excess.iter().for_each(|excess| self.note_excess(excess.clone()));
        if self.fits(shared.len(), shared.text_bytes) && !shared.names().any(|name| self.has(name)) {
            let offset = self.bytes.len() as u32;
            let moved = |slot: &Slot| Slot { name: (slot.name.0 + offset, slot.name.1 + offset), ..Slot::default() };
            self.bytes.extend_from_slice(&shared.bytes);
            self.slots.extend(shared.slots.iter().map(moved));
            self.name_bits |= shared.name_bits;
            self.text_bytes += shared.text_bytes;
            self.level = self.level.or(shared.level);
            self.severity = self.severity.or(shared.severity);
            self.may_revise |= shared.may_revise;
            self.detected |= shared.detected;
            self.has_suffix |= shared.has_suffix;
            return;
        }
        for (at, (name, value)) in metadata_pairs(&shared.bytes).into_iter().enumerate() {
            // Comparing the surplus entries with each other would take too long. They get distinct names later.
            if self.names().take(self.entries_max).any(|other| other == name.as_bytes()) {
                self.put(&format!("{}{name}", prefix(at)), value);
            } else {
                self.put(name, value);
            }
        }
    }

    /// Returns the metadata with distinct names and within the limits. If it must shrink, it leaves space for a mark.
    pub(crate) fn fitted(self) -> Self {
        if !self.is_unfit {
            return self;
        }
        let Self { entries_max, bytes_max, keeps_whole, .. } = self;
        let mut fitted = Self { entries_max, bytes_max, keeps_whole, excess: self.excess.clone(), ..Self::default() };
        let mut fields = self.fields();
        make_distinct(&mut fields);
        fields.iter().for_each(|field| fitted.note_level(&field.name, &field.value, field.is_own));
        if !fitted.fits(fields.len(), fields.iter().map(|field| field.name.len() + field.value.len()).sum()) {
            fitted.note_excess(RecordError::MetadataBytes { max: bytes_max });
            if !keeps_whole {
                shrink_for_mark(&mut fields, entries_max, bytes_max);
            }
        }
        fields.iter().for_each(|field| fitted.append(&field.name, &field.value, Slot::default()));
        fitted
    }

    /// Appends a mark to fitted metadata. The limits do not apply to marks, so that no change of a record is hidden.
    pub(crate) fn marked(mut self, (name, value): (&str, &str)) -> Self {
        (self.entries_max, self.bytes_max) = (usize::MAX, usize::MAX);
        self.put_own(name, value);
        self.fitted()
    }

    fn fields(&self) -> Vec<Field<'_>> {
        let entries = metadata_pairs(&self.bytes).into_iter().zip(&self.slots);
        let fields = entries.map(|((name, value), slot)| {
            let sent_as = &self.sent_names[slot.sent_as.0 as usize..slot.sent_as.1 as usize];
            let sent_as = if sent_as.is_empty() { name } else { sent_as };
            Field { name: name.into(), sent_as, is_own: slot.is_own, value: value.into() }
        });
        fields.collect()
    }

    fn fits(&self, entries: usize, text_bytes: usize) -> bool {
        self.slots.len() + entries <= self.entries_max && self.text_bytes + text_bytes <= self.bytes_max
    }

    /// Returns whether further entries are ignored.
    fn is_full(&self) -> bool {
        self.slots.len() >= self.entries_max.saturating_add(SURPLUS_ENTRIES_MAX)
    }

    /// Returns whether the metadata can be stored as it is, without a mark.
    pub(crate) fn is_plain(&self) -> bool {
        !self.is_unfit && self.excess.is_none()
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.slots.iter().map(|slot| &self.bytes[slot.name.0 as usize..slot.name.1 as usize])
    }

    /// Returns whether there is an entry with this name.
    #[inline]
    fn has(&self, name: &[u8]) -> bool {
        self.name_bits & name_bit(name) != 0 && self.names().any(|other| other == name)
    }

    /// Returns the metadata in its canonical encoding.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Notes that the record has exceeded a limit, so that it is marked.
    pub(crate) fn note_excess(&mut self, excess: RecordError) {
        self.excess.get_or_insert(excess);
    }

    /// Returns the first limit that the record has exceeded.
    pub(crate) fn excess(&self) -> Option<&RecordError> {
        self.excess.as_ref()
    }
}

/// Reduces encoded metadata to the limits, if it is marked as cut. The limits do not apply to the marks of the node.
pub(crate) fn shrunk<'a>(metadata: &'a [u8], limits: &Limits) -> Cow<'a, [u8]> {
    let is_mark = |(name, value): &(&str, &str)| {
        [TRUNCATED.0, ORIGINAL_TIMESTAMP, DETECTED_LEVEL, SAMPLE_RATE].contains(name) && value.len() <= MARK_BYTES_MAX
    };
    let (marks, pairs): (Vec<_>, Vec<_>) = metadata_pairs(metadata).into_iter().partition(is_mark);
    let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
    let fits = pairs.len() <= limits.metadata_entries_max && bytes <= limits.metadata_bytes_max;
    if fits || marks.iter().all(|(name, _)| *name != TRUNCATED.0) {
        return metadata.into();
    }
    let field = |(name, value): (&'a str, &'a str)| Field {
        name: name.into(),
        sent_as: name,
        is_own: false,
        value: value.into(),
    };
    let (mut fields, mut out) = (Vec::from_iter(pairs.into_iter().map(field)), Vec::new());
    shrink_for_mark(&mut fields, limits.metadata_entries_max, limits.metadata_bytes_max);
    fields.iter().for_each(|field| put_metadata(&mut out, &field.name, &field.value));
    marks.iter().for_each(|(name, value)| put_metadata(&mut out, name, value));
    out.into()
}

fn shrink_for_mark(fields: &mut Vec<Field<'_>>, entries_max: usize, bytes_max: usize) {
    let mark_bytes = TRUNCATED.0.len() + TRUNCATED.1.len();
    shrink::shrink(fields, entries_max.saturating_sub(1), bytes_max.saturating_sub(mark_bytes));
}

/// Returns the longest beginning of `text` that has at most `bytes_max`.
fn prefix(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

#[inline]
fn name_bit(name: &[u8]) -> u128 {
    let byte = |at: usize| name.get(at).map_or(0, |byte| usize::from(*byte));
    1 << ((name.len() * 13 + byte(name.len() / 2) * 5 + byte(name.len().wrapping_sub(1))) % 128)
}

fn varint_bytes(length: usize) -> usize {
    (usize::BITS - (length | 1).leading_zeros()).div_ceil(7) as usize
}

/// The mark of a record whose line or metadata was cut.
pub const TRUNCATED: (&str, &str) = ("truncated", "true");
/// The entry with the time of a record that has got the time of its arrival.
pub(crate) const ORIGINAL_TIMESTAMP: &str = "original_timestamp";
/// Maximum size of the value of a mark.
const MARK_BYTES_MAX: usize = 64;
/// Maximum entries beyond the limit that are kept for joining. Further ones are lost.
pub(crate) const SURPLUS_ENTRIES_MAX: usize = 4096;
/// Maximum bytes of a flattened name to which further keys are appended. An object with a longer name stays JSON text.
pub(crate) const PATH_BYTES_MAX: usize = 1024;
/// Maximum bytes of a name beyond the limits, and of a value beyond [`LONG_VALUES_MAX`].
const SURPLUS_TEXT_BYTES_MAX: usize = 1024;
/// Multiple of the limit up to which long values are kept until the metadata is fitted.
const LONG_VALUES_MAX: usize = 8;
/// The suffix that queries add to metadata with the name of a label.
pub(crate) const EXTRACTED: &str = "_extracted";
/// The entry in which protocols with a severity state the level.
const LEVEL: &str = "level";
/// The entry with OpenTelemetry's severity number.
const SEVERITY_NUMBER: &str = "severity_number";

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn fitted(entries: &[(&str, &str)], metadata_entries_max: usize, metadata_bytes_max: usize) -> Metadata {
        let mut metadata = Metadata::new(&Limits { metadata_entries_max, metadata_bytes_max, ..Limits::default() });
        entries.iter().for_each(|(name, value)| metadata.put(name, value));
        metadata.fitted()
    }

    #[test]
    fn limits_are_inclusive() {
        let check = |entries: &[(&str, &str)], wanted: Option<RecordError>| {
            assert_eq!(fitted(entries, 2, 10).excess(), wanted.as_ref(), "{entries:?}");
        };
        check(&[("a", "1"), ("b", "2")], None);
        check(&[("a", "1"), ("b", "2"), ("c", "3")], Some(RecordError::MetadataEntries { max: 2 }));
        check(&[("a", "123456789")], None);
        check(&[("a", "1234567890"), ("b", "")], Some(RecordError::MetadataBytes { max: 10 }));
        check(&[("", "1")], None);
    }

    #[test]
    fn only_the_longest_values_are_cut_and_surplus_entries_are_joined() {
        let (long, longer) = ("ü".repeat(20), "x".repeat(999));
        let cut = fitted(&[("a", &longer), ("b", "short"), ("c", &long)], 9, 39);
        assert_eq!(metadata_pairs(cut.bytes()), [("a", "xxxxxxxxx"), ("b", "short"), ("c", "üüüü")]);
        let joined = fitted(&[("a", "1"), ("b", "2"), ("c", "3"), ("level", "warn")], 3, 99).marked(TRUNCATED);
        assert_eq!(metadata_pairs(joined.bytes()), [("a", "1"), ("surplus_fields", "b=2\nc=3\nlevel=warn"), TRUNCATED]);
    }

    #[test]
    fn a_mark_keeps_its_name() {
        let marked = |value| fitted(&[("truncated", value)], 1, 99).marked(TRUNCATED).bytes().to_vec();
        assert_eq!(metadata_pairs(&marked("no")), [("repeat2_truncated", "no"), TRUNCATED]);
        assert_eq!(metadata_pairs(&marked("true")), [TRUNCATED]);
    }

    proptest! {
        #[test]
        fn all_entries_are_kept_unless_a_limit_is_exceeded(
            entries in vec(("[a.名]{0,3}|surplus_fields", ".{0,20}"), 0..12),
            entries_max in 0usize..14,
            bytes_max in 0usize..600,
        ) {
            let entries: Vec<(&str, &str)> = entries.iter().map(|(name, value)| (&**name, &**value)).collect();
            let metadata = fitted(&entries, entries_max, bytes_max);
            let pairs = metadata_pairs(metadata.bytes());
            prop_assert!(metadata.fits(0, 0) && pairs.iter().all(|(name, _)| metadata.has(name.as_bytes())));
            prop_assert_eq!(pairs.iter().map(|pair| pair.0).collect::<std::collections::HashSet<_>>().len(), pairs.len());
            let is_whole = pairs.iter().map(|pair| pair.1).eq(entries.iter().map(|pair| pair.1));
            prop_assert!(is_whole || metadata.excess().is_some());
        }
    }
}
