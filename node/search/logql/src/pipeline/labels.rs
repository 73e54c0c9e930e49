//! The labels of a line during its pipeline: stream labels, structured metadata, and fields parsed from the text.
//!
//! If two kinds contain the same name, the first kind in this order keeps it, and the other label becomes
//! `NAME_extracted`. If all three contain it, the parsed field becomes `NAME_extracted`, and the metadata is dropped.

mod changes;

use std::borrow::Cow;
use std::fmt;

use logmesh_base::record::{Labels, metadata_pairs};
use logmesh_base::time::Timestamp;
use logmesh_base::varint::pairs;

use changes::Changes;

/// The label with the kind of a pipeline error.
pub const ERROR: &str = "__error__";
/// The label with the details of a pipeline error.
pub const ERROR_DETAILS: &str = "__error_details__";
/// The kind of error of a line whose labels are beyond a [`FieldLimit`].
const FIELDS_ERROR: &str = "TooManyFieldsErr";
/// The suffix for a label whose name is already in use.
pub(super) const EXTRACTED: &str = "_extracted";
/// Maximum labels of one line that a query extracts without naming them.
pub const FIELDS_MAX: usize = 4096;
/// Size of a line's labels from which a query extracts only those that it names. Nested fields repeat the names of their objects.
const FIELDS_BYTES_MAX: usize = 16 << 20;
/// Maximum fields of a line for [`FieldLimit::Found`].
const FOUND_FIELDS_MAX: usize = 512;
/// Maximum pairs of a line's metadata that a query reads.
pub(crate) const METADATA_MAX: usize = 512;

/// The fields of a line that count towards the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldLimit {
    /// Only those that the query extracts without naming them. The line gets its error after the last stage.
    #[default]
    Unnamed,
    /// All that a parser finds, which fails at the first one too many. JSON also has fewer levels. Stored deletions depend on this.
    Found,
}

/// Names and values of labels in a single buffer, which is reused for each line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pairs {
    text: String,
    /// For each pair, the offsets in `text` where the name starts, where the value starts and where the value ends.
    places: Vec<(u32, u32, u32)>,
}

impl Pairs {
    /// Removes all pairs.
    pub(crate) fn clear(&mut self) {
        self.text.clear();
        self.places.clear();
    }

    fn push(&mut self, name: [&str; 2], value: &str) {
        let at = |text: &String| u32::try_from(text.len()).expect("a line is far smaller than 4 GiB");
        let start = at(&self.text);
        self.text.push_str(name[0]);
        self.text.push_str(name[1]);
        let middle = at(&self.text);
        self.text.push_str(value);
        self.places.push((start, middle, at(&self.text)));
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let (_, middle, end) = self.of_length(name.len()).find(|place| self.name_at(place) == name.as_bytes())?;
        Some(&self.text[*middle as usize..*end as usize])
    }

    /// Returns the places of the pairs whose names have this length.
    fn of_length(&self, length: usize) -> impl Iterator<Item = &(u32, u32, u32)> {
        self.places.iter().filter(move |(start, middle, _)| (middle - start) as usize == length)
    }

    fn name_at(&self, (start, middle, _): &(u32, u32, u32)) -> &[u8] {
        &self.text.as_bytes()[*start as usize..*middle as usize]
    }

    /// Returns the pairs in insertion order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.places.iter().map(|(start, middle, end)| {
            (&self.text[*start as usize..*middle as usize], &self.text[*middle as usize..*end as usize])
        })
    }

    /// Replaces the pairs by the metadata encoded in `bytes`. If a name occurs twice, the first pair is kept. A name
    /// that is also a stream label gets the suffix [`EXTRACTED`].
    pub(crate) fn set_metadata(&mut self, stream: &Labels, bytes: &[u8]) {
        self.set_pairs(stream, metadata_pairs(bytes).into_iter());
    }

    /// Like [`Pairs::set_metadata`], but may leave out pairs that cannot affect the wanted labels.
    pub(super) fn set_wanted_metadata(&mut self, stream: &Labels, bytes: &[u8], wanted: &Wanted) {
        let mut count = 0;
        let pairs = pairs(bytes).inspect(|_| count += 1).filter(|(name, _)| wanted.may_depend_on(name));
        self.set_pairs(
            stream,
            pairs.map_while(|(name, value)| str::from_utf8(name).ok().zip(str::from_utf8(value).ok())),
        );
        if count > METADATA_MAX {
            self.set_metadata(stream, bytes);
        }
    }

    fn set_pairs<'a>(&mut self, stream: &Labels, pairs: impl Iterator<Item = (&'a str, &'a str)>) {
        self.clear();
        for (name, value) in pairs {
            let suffix = if stream.value(name).is_some() { EXTRACTED } else { "" };
            if self.places.len() < METADATA_MAX && !self.has([name, suffix]) {
                self.push([name, suffix], value);
            }
        }
    }

    /// Returns whether there are no pairs.
    pub(crate) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Removes the pair with this name, if it exists.
    pub(super) fn remove(&mut self, name: &str) {
        let Self { text, places } = self;
        places.retain(|(start, middle, _)| text[*start as usize..*middle as usize] != *name);
    }

    fn has(&self, name: [&str; 2]) -> bool {
        self.find(name).is_some()
    }

    /// Returns the index and the value of the pair whose name has these two parts.
    fn find(&self, name: [&str; 2]) -> Option<(usize, &str)> {
        let [start, end] = name.map(str::as_bytes);
        let has_name = |place: &(u32, u32, u32)| {
            (place.1 - place.0) as usize == start.len() + end.len()
                && is_same_name(&self.name_at(place)[..start.len()], start)
                && self.name_at(place).ends_with(end)
        };
        let at = self.places.iter().position(has_name)?;
        Some((at, &self.text[self.places[at].1 as usize..self.places[at].2 as usize]))
    }
}

/// Compares names of equal length. Begins at the end of long ones, because nested fields all start with the name of their object.
#[inline]
fn is_same_name(one: &[u8], other: &[u8]) -> bool {
    const STEP_BYTES: usize = 256;
    if one.len() <= STEP_BYTES { one == other } else { one.rchunks(STEP_BYTES).eq(other.rchunks(STEP_BYTES)) }
}

/// The labels extracted from a line, the changes to its stream labels and metadata, and its error.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    pairs: Pairs,
    /// The changes of stream labels and metadata.
    changes: Changes,
    /// Number of fields that count for [`FieldLimit::Found`].
    seen: usize,
    /// Whether needed fields were left out for [`FieldLimit::Unnamed`].
    pub(super) is_cut: bool,
    /// The bytes that `label_format` has computed or moved for this line.
    pub(super) formatted_bytes: usize,
    /// The values of `__error__` and `__error_details__`.
    error: Option<(&'static str, String)>,
    /// Whether a value was left out because an earlier one has its name.
    pub(crate) has_equal_names: bool,
    /// Whether such a value differs from the earlier one, and its key may do so, too.
    pub(super) has_rivals: bool,
    /// Whether a filter on `__error__` has matched the error. A metric query then counts the line.
    pub(crate) is_asked_for: bool,
    /// Whether the stage `fields` has run. Searches with words rely on expressions that do not replace its labels.
    pub(super) has_read_fields: bool,
    /// Whether names stay taken, labels keep their kind, and no parser replaces one, as in Loki 3. It holds for all lines.
    pub(crate) is_loki_3: bool,
}

impl Fields {
    /// Resets the state for the next line.
    pub(crate) fn clear(&mut self) {
        self.pairs.clear();
        self.changes.clear();
        (self.seen, self.is_cut, self.formatted_bytes) = (0, false, 0);
        self.clear_error();
        (self.has_equal_names, self.has_read_fields) = (false, false);
    }

    /// Returns the extracted labels in the order of extraction.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter()
    }

    /// Returns the number of extracted labels.
    pub(crate) fn len(&self) -> usize {
        self.pairs.places.len()
    }

    /// Sets an error if needed fields were left out.
    pub(super) fn finish(&mut self) {
        if self.is_cut {
            let limits = format!("more than {FIELDS_MAX} fields or {} MiB of them", FIELDS_BYTES_MAX >> 20);
            self.set_error(FIELDS_ERROR, format!("the line has {limits}; name the needed ones in keep or by"));
        }
    }

    /// Returns the kind and the details of the error.
    pub(crate) fn error(&self) -> Option<(&'static str, &str)> {
        self.error.as_ref().map(|(kind, details)| (*kind, details.as_str()))
    }

    /// Sets the error, unless the line already has one.
    pub(crate) fn set_error(&mut self, kind: &'static str, details: String) {
        self.error.get_or_insert((kind, details));
    }

    pub(crate) fn clear_error(&mut self) {
        (self.error, self.is_asked_for) = (None, false);
    }

    pub(crate) fn clear_error_details(&mut self) {
        if let Some((_, details)) = &mut self.error {
            details.clear();
        }
    }

    /// Returns the error as labels. Empty details are omitted.
    pub(crate) fn error_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.error().into_iter().flat_map(|(kind, details)| [(ERROR, kind), (ERROR_DETAILS, details)]);
        labels.filter(|(_, value)| !value.is_empty())
    }
}

/// All labels of a line.
#[derive(Debug)]
pub struct RowLabels<'a> {
    /// The labels of its stream.
    pub(crate) stream: &'a Labels,
    /// The metadata of the line. A name that is also a stream label gets the suffix [`EXTRACTED`].
    pub(crate) metadata: &'a Pairs,
    /// The labels extracted from its text.
    pub(crate) fields: &'a mut Fields,
    pub(crate) timestamp: Timestamp,
}

/// The source of a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Stream,
    Metadata,
    Parsed,
}

impl RowLabels<'_> {
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        match (name, self.fields.error()) {
            (ERROR, error) => error.map(|(kind, _)| kind),
            (ERROR_DETAILS, error) => error.map(|(_, details)| details),
            _ => self.own_value(name),
        }
    }

    /// Returns the value of the label `name`, but `None` for `__error__` and `__error_details__`.
    pub(crate) fn own_value(&self, name: &str) -> Option<&str> {
        if matches!(name, ERROR | ERROR_DETAILS) {
            return None;
        }
        self.find(name).map(|(_, value)| value)
    }

    /// Returns the kind and name that the value of a label had before `label_format` renamed or copied it. Returns `None`
    /// if a template has computed the value. Valid if no parser has run after `label_format`.
    pub(crate) fn origin<'n>(&'n self, name: &'n str) -> Option<(Kind, &'n str)> {
        let (kind, _) = self.find(name)?;
        match self.fields.changes.origins.iter().rfind(|(other, _)| other == name) {
            Some((_, origin)) => origin.as_ref().map(|(kind, name)| (*kind, name.as_str())),
            None => Some((kind, name)),
        }
    }

    /// Notes the result of [`RowLabels::origin`] for a label that was set.
    pub(super) fn set_origin(&mut self, name: &str, origin: Option<(Kind, String)>) {
        self.fields.changes.origins.push((name.to_owned(), origin));
    }

    /// Like [`RowLabels::origin`], but the result outlasts changes.
    pub(super) fn owned_origin(&self, name: &str) -> Option<(Kind, String)> {
        self.origin(name).map(|(kind, name)| (kind, name.to_owned()))
    }

    fn find(&self, name: &str) -> Option<(Kind, &str)> {
        let changes = &self.fields.changes;
        if !changes.hides(name) {
            if let Some(value) = self.stream.value(name) {
                return Some((Kind::Stream, value));
            }
            if let Some(value) = self.metadata.value(name) {
                return Some((Kind::Metadata, value));
            }
        }
        let moved = || changes.stream.value(name).map(|value| (Kind::Stream, value));
        let moved_metadata = || changes.metadata.value(name).map(|value| (Kind::Metadata, value));
        let parsed = || self.fields.pairs.value(name).map(|value| (Kind::Parsed, value));
        moved().or_else(moved_metadata).or_else(parsed)
    }

    /// Returns all labels in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.stream_labels().chain(self.metadata_labels()).chain(self.fields.iter()).chain(self.fields.error_labels())
    }

    /// Returns the labels of the stream with all changes.
    pub fn stream_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let changes = &self.fields.changes;
        self.stream.iter().filter(|(name, _)| !changes.hides(name)).chain(changes.stream.iter())
    }

    /// Returns whether the labels of the stream were changed.
    pub fn stream_changed(&self) -> bool {
        let changes = &self.fields.changes;
        !changes.stream.is_empty() || (changes.hides_any() && self.stream.iter().any(|(name, _)| changes.hides(name)))
    }

    /// Returns the metadata with all changes.
    pub fn metadata_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let changes = &self.fields.changes;
        self.metadata.iter().filter(|(name, _)| !changes.hides(name)).chain(changes.metadata.iter())
    }

    /// Returns the labels that stages have extracted or set.
    pub fn parsed_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter()
    }

    /// Returns whether a parser has left out a value, because an earlier one has its name.
    pub fn has_equal_names(&self) -> bool {
        self.fields.has_equal_names
    }

    /// Changes the label that a parser has extracted for the field `name`, if its value `is_replaced`.
    pub(super) fn replace_parsed(&mut self, name: &str, is_replaced: impl Fn(&str) -> bool, value: &str) {
        let name = [name, if self.is_taken(name) { EXTRACTED } else { "" }];
        if let Some((at, _)) = self.fields.pairs.find(name).filter(|(_, earlier)| is_replaced(earlier)) {
            self.fields.pairs.push(name, value);
            self.fields.pairs.places.swap_remove(at);
        }
    }

    /// Sets a label and removes any other label with this name.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.set_kind(Kind::Parsed, name, value);
    }

    fn set_kind(&mut self, kind: Kind, name: &str, value: &str) {
        self.hide(name);
        let pairs = match kind {
            Kind::Stream => &mut self.fields.changes.stream,
            Kind::Metadata => &mut self.fields.changes.metadata,
            Kind::Parsed => &mut self.fields.pairs,
        };
        pairs.push([name, ""], value);
    }

    /// Renames a label, if it exists, and removes any other label with the new name. It becomes a parsed label.
    pub(crate) fn rename(&mut self, from: &str, to: &str) {
        if from == to {
            return;
        }
        let Some((kind, value)) = self.find(from).map(|(kind, value)| (kind, value.to_owned())) else { return };
        self.fields.formatted_bytes += value.len();
        self.set_origin(to, self.owned_origin(from));
        self.set_kind(if self.fields.is_loki_3 { kind } else { Kind::Parsed }, to, &value);
        self.remove(from);
    }

    /// Removes a label, and frees its name for parsers.
    pub(crate) fn remove(&mut self, name: &str) {
        if !self.fields.is_loki_3 && self.is_taken(name) {
            self.fields.changes.freed.push([name, ""], "");
        }
        self.hide(name);
    }

    fn hide(&mut self, name: &str) {
        if self.stream.value(name).is_some() || self.metadata.value(name).is_some() {
            self.fields.changes.hide(name);
        }
        self.fields.changes.stream.remove(name);
        self.fields.changes.metadata.remove(name);
        self.fields.pairs.remove(name);
    }

    /// Removes all labels for which `keeps` returns false. The error of the line stays.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&str, &str) -> bool) {
        let Pairs { text, places } = &mut self.fields.pairs;
        let part = |from: u32, to: u32| &text[from as usize..to as usize];
        places.retain(|(start, middle, end)| keeps(part(*start, *middle), part(*middle, *end)));
        let labels = self.stream_labels().chain(self.metadata_labels());
        let gone: Vec<String> =
            labels.filter(|(name, value)| !keeps(name, value)).map(|(name, _)| name.to_owned()).collect();
        for name in gone {
            self.remove(&name);
        }
    }

    /// Returns whether the stream or the metadata has a label with this name, and no stage has freed it. If so, an
    /// extracted label with this name needs a suffix.
    fn is_taken(&self, name: &str) -> bool {
        let changes = &self.fields.changes;
        let moved = || changes.stream.value(name).is_some() || changes.metadata.value(name).is_some();
        (self.stream.value(name).is_some() || self.metadata.value(name).is_some() || moved())
            && changes.freed.value(name).is_none()
    }

    /// Removes metadata named `name` to make the name available for an extracted label. Returns false if a stream label
    /// has this name.
    fn displace_metadata(&mut self, name: &str) -> bool {
        let changes = &mut self.fields.changes;
        if self.stream.value(name).or(changes.stream.value(name)).is_some() && changes.freed.value(name).is_none() {
            return false;
        }
        if self.metadata.value(name).is_some() {
            changes.hide(name);
        }
        changes.metadata.remove(name);
        true
    }
}

/// The labels to extract from lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// The labels that the query names. For a name that ends with [`EXTRACTED`], the list also contains the name without
    /// this suffix.
    names: Vec<String>,
    /// Whether all other labels are needed, too.
    pub(super) is_all: bool,
    pub(super) limit: FieldLimit,
}

impl Wanted {
    /// Returns the selection for these labels. A name that ends with [`EXTRACTED`] also selects the name without this
    /// suffix, because that is the name of the field in the line.
    pub(crate) fn new(names: Vec<String>, is_all: bool) -> Self {
        let bare: Vec<String> = names.iter().filter_map(|name| bare_name(name)).map(str::to_owned).collect();
        let mut names = [names, bare].concat();
        names.sort();
        names.dedup();
        Self { names, is_all, limit: FieldLimit::Unnamed }
    }

    /// Returns the needed labels, or `None` if all are needed.
    pub(super) fn only(&self) -> Option<&[String]> {
        (!self.is_all).then_some(&self.names)
    }

    /// Returns whether a field with this name is needed.
    pub(super) fn has(&self, name: &str) -> bool {
        self.is_all || self.is_named(name)
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.names.iter().any(|wanted| wanted == name)
    }

    /// Returns whether metadata with this name may become a wanted label, or may clash with one.
    pub(super) fn may_depend_on(&self, name: &[u8]) -> bool {
        let Some(names) = self.only() else { return true };
        let follows = |rest: &[u8]| rest.is_empty() || rest.starts_with(EXTRACTED.as_bytes());
        names.iter().any(|wanted| wanted.as_bytes().strip_prefix(name).is_some_and(follows))
    }
}

/// Like [`String::from_utf8_lossy`], but faster for valid text.
#[inline]
pub(crate) fn as_text(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Returns the name without the suffix [`EXTRACTED`], or `None` if it has no such suffix.
pub(crate) fn bare_name(name: &str) -> Option<&str> {
    name.strip_suffix(EXTRACTED)
}

/// Returns the name without any suffixes [`EXTRACTED`]. Names can clash only with others of their family.
pub(crate) fn family(name: &str) -> &str {
    name.trim_end_matches(EXTRACTED)
}

/// Receives the fields that a parser finds.
pub(crate) trait FieldSink {
    /// Returns whether the value of the field `name` is needed. Fails if the line has too many fields.
    fn wants(&mut self, name: &str) -> Result<bool, TooManyFields>;

    /// Receives the value of a needed field.
    fn take(&mut self, name: &str, value: &str);

    /// Returns true if no needed field has a name of this length. The parser then does not build the name. The field
    /// still counts towards the maximum, as in [`FieldSink::wants`].
    fn rules_out(&mut self, name_len: usize) -> Result<bool, TooManyFields>;
}

/// Adds the fields that a parser finds to the labels of a line.
#[derive(Debug)]
pub(crate) struct Extract<'r, 'a> {
    pub(crate) row: &'r mut RowLabels<'a>,
    /// The fields to add.
    pub(crate) wanted: &'r Wanted,
}

impl Extract<'_, '_> {
    /// Adds a field if it is needed. Beyond the limit, the line gets an error instead.
    pub(crate) fn offer(&mut self, name: &str, value: &str) {
        match self.wants(name) {
            Ok(true) => self.take(name, value),
            Ok(false) => {}
            Err(error) => self.row.fields.set_error(FIELDS_ERROR, error.to_string()),
        }
    }

    /// Removes the value of an earlier stage, because the line has the key of an expression for this label. A value that
    /// gets the suffix [`EXTRACTED`] replaces none.
    pub(super) fn vacate(&mut self, name: &str) {
        if !self.row.fields.is_loki_3 && !self.row.fields.has_read_fields && !self.row.is_taken(name) {
            self.row.fields.pairs.remove(name);
        }
    }

    fn count(&mut self) -> Result<(), TooManyFields> {
        self.row.fields.seen += usize::from(self.wanted.limit == FieldLimit::Found);
        if self.row.fields.seen > FOUND_FIELDS_MAX { Err(TooManyFields) } else { Ok(()) }
    }
}

impl FieldSink for Extract<'_, '_> {
    fn wants(&mut self, name: &str) -> Result<bool, TooManyFields> {
        self.count()?;
        let Fields { pairs, is_cut, .. } = &mut *self.row.fields;
        let is_full = pairs.places.len() >= FIELDS_MAX || pairs.text.len() >= FIELDS_BYTES_MAX;
        if is_full && self.wanted.is_all && self.wanted.limit == FieldLimit::Unnamed && !self.wanted.is_named(name) {
            *is_cut = true;
            return Ok(false);
        }
        Ok(self.wanted.has(name))
    }

    fn rules_out(&mut self, name_len: usize) -> Result<bool, TooManyFields> {
        let Some(names) = self.wanted.only() else { return Ok(false) };
        if names.iter().any(|name| name.len() == name_len) {
            return Ok(false);
        }
        self.count()?;
        Ok(true)
    }

    fn take(&mut self, name: &str, value: &str) {
        // Ignore fields with these names. Otherwise, the text of a line could fake an error.
        if matches!(name, ERROR | ERROR_DETAILS | "") {
            return;
        }
        let row = &mut *self.row;
        let taken = row.is_taken(name);
        let name = [name, if taken { EXTRACTED } else { "" }];
        if let Some((_, earlier)) = row.fields.pairs.find(name) {
            row.fields.has_rivals |= earlier != value && name[0].contains('_');
            row.fields.has_equal_names = true;
            return;
        }
        if taken && !row.displace_metadata(&name.concat()) {
            return;
        }
        row.fields.pairs.push(name, value);
    }
}

/// The line has more fields than [`FieldLimit::Found`] allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooManyFields;

impl fmt::Display for TooManyFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the line has more than {FOUND_FIELDS_MAX} fields")
    }
}
