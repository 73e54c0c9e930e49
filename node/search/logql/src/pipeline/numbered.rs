//! Extracts all fields of JSON and logfmt lines without copying them. Each name is built once, and gets a number.
//!
//! The result is that of the stages `json`, `logfmt` and `fields`. Lines with errors or other rare cases are left to these.

use std::array;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::reading::{Item, Reading, for_fields, is_object, wrappers};
use logmesh_base::record::Labels;
use memchr::memmem::Finder;

use super::fields::{push_value, visit_items};
use super::json::{JsonScanner, push_sanitized};
use super::labels::{ERROR, ERROR_DETAILS, EXTRACTED, FIELDS_MAX, Pairs};
use crate::ast::Stage;

/// Does the work of one parser.
#[derive(Debug)]
pub(crate) struct NumberedFields {
    syntax: Syntax,
    json: JsonScanner,
    /// Finds the text that every line of an access log has.
    access: Finder<'static>,
    keys: Keys,
}

#[derive(Clone, Copy, Debug)]
enum Syntax {
    Json,
    Logfmt,
    Any,
}

/// The keys of all lines so far, and the values of the current line.
#[derive(Debug)]
pub(super) struct Keys {
    /// Begins with [`Keys::JSON`] and [`Keys::LOGFMT`].
    keys: Vec<Key>,
    /// Finds a key by its parent and its text.
    by_text: HashMap<(usize, Vec<u8>), usize, RandomState>,
    names: Vec<Name>,
    by_name: HashMap<String, usize, RandomState>,
    /// The stream of the lines, and the names of their metadata.
    stream: Arc<Labels>,
    metadata: Vec<String>,
    values: Vec<Value>,
    /// The values that had escapes.
    decoded: String,
    /// The last line in which a value was left out because an earlier one has its name.
    line_with_equal_names: u64,
    /// Count the lines, and the changes of their labels.
    line: u64,
    labels: u64,
    /// Lines with these names are left to the stage.
    wrappers: Vec<&'static str>,
}

/// How far a line is read.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    /// The key that was read last.
    key: usize,
    /// The number of keys so far.
    count: usize,
}

#[derive(Debug, Default)]
struct Key {
    /// As it is written.
    text: Vec<u8>,
    /// The first 16 bytes of `text`, and a mask for as many as it has.
    start: (u128, u128),
    /// The key of the object that it is in.
    parent: usize,
    name: usize,
    /// The name that its values get, if any, and the labels for which this holds.
    label: (Option<usize>, u64),
    /// The key that followed it last time.
    next: usize,
}

#[derive(Debug, Default)]
struct Name {
    text: String,
    /// The last line that had a value with this name.
    line: u64,
}

#[derive(Debug)]
struct Value {
    name: usize,
    place: Range<usize>,
    /// Whether `place` is in [`Keys::decoded`] instead of the line.
    is_decoded: bool,
}

impl NumberedFields {
    /// Returns `None` unless the stage is a parser without options.
    pub(crate) fn new(stage: &Stage) -> Option<Self> {
        let syntax = match stage {
            Stage::Json(fields) if fields.is_empty() => Syntax::Json,
            Stage::Logfmt { strict: false, keep_empty: false, fields } if fields.is_empty() => Syntax::Logfmt,
            Stage::Fields(_) => Syntax::Any,
            _ => return None,
        };
        let wrappers = if let Stage::Fields(keys) = stage { wrappers(keys) } else { Vec::new() };
        Some(Self { syntax, json: JsonScanner::default(), access: Finder::new(" \""), keys: Keys::new(wrappers) })
    }

    /// Sets the stream of the following lines.
    pub(crate) fn set_stream(&mut self, stream: &Arc<Labels>) {
        self.keys.stream = stream.clone();
        self.keys.labels += 1;
    }

    /// Sets the metadata of the following lines.
    pub(crate) fn set_metadata(&mut self, metadata: &Pairs) {
        let names = || metadata.iter().map(|(name, _)| name);
        if !names().eq(&self.keys.metadata) {
            self.keys.metadata = names().map(str::to_owned).collect();
            self.keys.labels += 1;
        }
    }

    /// Extracts the fields of a line in UTF-8 whose labels no stage has changed. Returns false if the stage must do it.
    pub(crate) fn read(&mut self, line: &[u8]) -> bool {
        let keys = &mut self.keys;
        let read = match self.syntax {
            Syntax::Json => self.json.members(line, keys),
            Syntax::Any if for_fields(line).len() < line.len() => None,
            Syntax::Any if is_object(line.trim_ascii_start()) => self.json.members(line, keys),
            Syntax::Any if self.access.find(line).is_some() => None,
            Syntax::Any => keys.read_pairs(line, Reading::PRESENT),
            Syntax::Logfmt => keys.read_pairs(line, Reading::First),
        };
        // Only the stage `fields` chooses among the keys with one name.
        read.is_some() && !(matches!(self.syntax, Syntax::Any) && self.has_equal_names())
    }

    /// Returns whether a value of the last line was left out because an earlier one has its name.
    pub(crate) fn has_equal_names(&self) -> bool {
        self.keys.line_with_equal_names == self.keys.line
    }

    /// Returns the number of the name, the name and the value of each field of `line`, which must have been read last.
    #[inline]
    pub(crate) fn iter<'a>(&'a self, line: &'a [u8]) -> impl Iterator<Item = (usize, &'a str, &'a [u8])> {
        self.keys.values.iter().map(move |Value { name, place, is_decoded }| {
            let text = if *is_decoded { self.keys.decoded.as_bytes() } else { line };
            (*name, self.keys.names[*name].text.as_str(), &text[place.clone()])
        })
    }
}

impl Keys {
    /// The parents of the outermost keys.
    pub(super) const JSON: usize = 0;
    const LOGFMT: usize = 1;

    fn new(wrappers: Vec<&'static str>) -> Self {
        let root = || Key { parent: usize::MAX, ..Key::default() };
        let (by_text, names, by_name, stream, metadata, values, decoded, line, line_with_equal_names) =
            Default::default();
        let keys = vec![root(), root()];
        let mut keys = Self {
            keys,
            by_text,
            names,
            by_name,
            stream,
            metadata,
            values,
            decoded,
            line_with_equal_names,
            line,
            labels: 1,
            wrappers,
        };
        keys.name(String::new());
        keys
    }

    pub(super) fn begin_line(&mut self, root: usize) -> Progress {
        self.line += 1;
        self.values.clear();
        self.decoded.clear();
        Progress { key: root, count: 0 }
    }

    /// Returns the length of the key that probably follows in the object `parent`, if `rest` begins with it.
    #[inline(always)]
    pub(super) fn expected(&self, progress: Progress, parent: usize, rest: &[u8]) -> Option<usize> {
        let Key { text, start: (start, mask), parent: own, .. } = &self.keys[self.keys[progress.key].next];
        let follows = match rest.first_chunk().filter(|_| text.len() <= size_of::<u128>()) {
            Some(bytes) => u128::from_le_bytes(*bytes) & mask == *start,
            None => rest.starts_with(text),
        };
        (follows && *own == parent).then_some(text.len())
    }

    /// Moves to the expected key, and returns it.
    #[inline(always)]
    pub(super) fn advance(&self, progress: &mut Progress) -> Option<usize> {
        *progress = Progress { key: self.keys[progress.key].next, count: progress.count + 1 };
        (progress.count <= FIELDS_MAX).then_some(progress.key)
    }

    /// Makes a key the expected one. `content` is the part of its text that is in its name.
    pub(super) fn expect(&mut self, progress: Progress, parent: usize, text: &[u8], content: &[u8]) -> Option<()> {
        let wanted = (parent, text.to_vec());
        self.keys[progress.key].next = match self.by_text.get(&wanted) {
            Some(known) => *known,
            None => {
                let mut name = self.names[self.keys[parent].name].text.clone();
                if self.keys.len() >= KEYS_MAX || name.len() + text.len() > NAME_BYTES_MAX {
                    return None;
                }
                name.extend((!name.is_empty()).then_some('_'));
                push_sanitized(&mut name, content);
                let word = |byte: fn(&u8) -> u8| u128::from_le_bytes(array::from_fn(|at| text.get(at).map_or(0, byte)));
                let start = (word(|byte| *byte), word(|_| u8::MAX));
                let key = Key { text: text.to_vec(), start, parent, name: self.name(name), ..Key::default() };
                self.by_text.insert(wanted, self.keys.len());
                self.keys.push(key);
                self.keys.len() - 1
            }
        };
        Some(())
    }

    /// Adds a part of the line as the value of a key.
    #[inline(always)]
    pub(super) fn add(&mut self, key: usize, place: Range<usize>) -> Option<()> {
        self.add_value(key, place, false)
    }

    /// Adds the text that `decode` appends as the value of a key.
    pub(super) fn add_decoded(&mut self, key: usize, decode: impl FnOnce(&mut String)) -> Option<()> {
        let start = self.decoded.len();
        decode(&mut self.decoded);
        self.add_value(key, start..self.decoded.len(), true)
    }

    /// Adds a value with the name of its label, unless it becomes none or the line has one with this name.
    #[inline(always)]
    fn add_value(&mut self, key: usize, place: Range<usize>, is_decoded: bool) -> Option<()> {
        let label = match self.keys[key].label {
            (label, labels) if labels == self.labels => label,
            _ => self.find_label(key)?,
        };
        if let Some(name) = label
            && std::mem::replace(&mut self.names[name].line, self.line) != self.line
        {
            self.values.push(Value { name, place, is_decoded });
        } else if label.is_some() {
            self.line_with_equal_names = self.line;
        }
        Some(())
    }

    /// Reads the pairs of a line. Those of the first reading are logfmt.
    fn read_pairs(&mut self, line: &[u8], reading: Reading) -> Option<()> {
        let (mut progress, mut read) = (self.begin_line(Self::LOGFMT), Some(()));
        if memchr::memchr3(b'=', b'{', b',', line).is_some() {
            visit_items(line, reading, |item| read = read.and_then(|()| self.add_pair(line, item, &mut progress)));
        }
        read
    }

    #[inline]
    fn add_pair(&mut self, line: &[u8], item: Item, progress: &mut Progress) -> Option<()> {
        let Item::Pair { key, value, is_quoted } = item else { return None };
        if self.expected(*progress, Self::LOGFMT, &line[key.start..]) != Some(key.len()) {
            self.expect(*progress, Self::LOGFMT, &line[key.clone()], &line[key])?;
        }
        let key = self.advance(progress)?;
        match is_quoted && line[value.clone()].contains(&b'\\') {
            true => self.add_decoded(key, |out| push_value(&line[value], true, out)),
            false => self.add(key, value),
        }
    }

    /// Returns the name of the label that a key becomes, if it becomes one. Fails for a wrapper, and if it would displace metadata.
    #[cold]
    fn find_label(&mut self, key: usize) -> Option<Option<usize>> {
        let name = self.keys[key].name;
        let (text, is_metadata) = (&self.names[name].text, |text: &String| self.metadata.contains(text));
        if self.keys[key].parent != Self::LOGFMT && self.wrappers.contains(&text.as_str()) {
            return None;
        }
        let label = if matches!(text.as_str(), ERROR | ERROR_DETAILS | "") {
            None
        } else if self.stream.value(text).is_none() && !is_metadata(text) {
            Some(name)
        } else {
            match [text, EXTRACTED].concat() {
                text if self.stream.value(&text).is_some() => None,
                text if is_metadata(&text) => return None,
                text => Some(self.name(text)),
            }
        };
        self.keys[key].label = (label, self.labels);
        Some(label)
    }

    fn name(&mut self, text: String) -> usize {
        *self.by_name.entry(text).or_insert_with_key(|text| {
            self.names.push(Name { text: text.clone(), ..Name::default() });
            self.names.len() - 1
        })
    }
}

/// Maximum known keys. Lines with further ones are left to the stage.
const KEYS_MAX: usize = 4_096;
/// Maximum length of a known key with its path. Lines with longer ones are left to the stage.
const NAME_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use logmesh_base::record::put_metadata;
    use logmesh_base::time::Timestamp;
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_oneof, proptest};

    use super::super::{Fields, Output, Pipeline, RowLabels};
    use super::*;

    /// Compares the fields of lines with those of a stage, and returns how many lines are not left to it. Each line has the
    /// names of its labels, and of its metadata.
    fn check(stage: Stage, lines: &[(String, Vec<String>, Vec<String>)]) -> usize {
        let (mut numbered, mut count) = (NumberedFields::new(&stage).unwrap(), 0);
        let (mut pipeline, mut names) = (Pipeline::new(&[stage], &Output::All).unwrap(), HashMap::new());
        for (at, (line, stream, pairs)) in lines.iter().enumerate() {
            let is_new = at == 0 || *stream != lines[at - 1].1;
            let stream = &Arc::new(Labels::new(stream.iter().map(|name| (name.clone(), "1".to_owned()))));
            if is_new {
                numbered.set_stream(stream);
            }
            let (mut bytes, mut metadata, fields) = (Vec::new(), Pairs::default(), &mut Fields::default());
            pairs.iter().for_each(|name| put_metadata(&mut bytes, name, "2"));
            metadata.set_metadata(stream, &bytes);
            numbered.set_metadata(&metadata);
            let mut labels = RowLabels { stream, metadata: &metadata, fields, timestamp: Timestamp::MIN };
            pipeline.keeps(line.as_bytes(), &mut labels);
            if numbered.read(line.as_bytes()) {
                let found =
                    numbered.iter(line.as_bytes()).map(|(_, name, value)| (name, str::from_utf8(value).unwrap()));
                let all = stream.iter().chain(metadata.iter()).chain(found);
                assert_eq!(Vec::from_iter(all), Vec::from_iter(labels.iter()), "{line}");
                for (number, name, _) in numbered.iter(line.as_bytes()) {
                    assert_eq!(names.entry(number).or_insert_with(|| name.to_owned()), name);
                }
                count += 1;
            }
        }
        count
    }

    fn logfmt() -> Stage {
        Stage::Logfmt { strict: false, keep_empty: false, fields: Vec::new() }
    }

    fn line() -> impl Strategy<Value = String> {
        let scalar =
            r#"-?[0-9]{1,2}(\.5)?|true|false|null|NaN|nul|\[1,\{"a":2\}\]|\[|"(a|é| |=|\\n|\\"|\\u00e9|\\x){0,3}""#;
        let object = |value: proptest::strategy::BoxedStrategy<String>| {
            let member = (KEY, " ?: ?", value).prop_map(|(key, colon, value)| format!("\"{key}\"{colon}{value}"));
            (vec(member, 0..5), " ?, ?").prop_map(|(members, comma)| format!("{{{}}}", members.join(comma.as_str())))
        };
        let json = object(scalar.prop_recursive(2, 8, 4, object).boxed());
        let pair = (KEY, r#"=(1|é|"a b"|"a\\"b"|""|a=b|"a|1,|'a b'|\x1b\[m1| \{"b":1\})?|: 1,|"#)
            .prop_map(|(key, value)| key + &value);
        prop_oneof![
            (" ?", json, "( x)?", 0..400usize).prop_map(|(before, json, after, length)| {
                format!("{before}{json}{after}").chars().take(length).collect::<String>()
            }),
            vec(pair, 0..6).prop_map(|pairs| pairs.join(" ")),
            r#"h - - \[t\] "GET /\?a=b HTTP/1.1" 200 5( a=1)?"#,
        ]
    }

    const KEY: &str = r"a|b|log|a_b|a\.b|a_extracted|1|é| a|__error__|\\u0061|abcdefghijkl[mn]{0,5}|";
    const NAME: &str = "a|a_extracted|a_b";

    proptest! {
        #[test]
        fn fields_are_those_of_the_stage(groups in vec((vec(line(), 1..6), vec(NAME, 0..3), vec(NAME, 0..2)), 1..6)) {
            let lines = groups.iter().flat_map(|(lines, stream, metadata)| {
                lines.iter().map(|line| (line.clone(), stream.clone(), metadata.clone()))
            });
            let lines = Vec::from_iter(lines);
            for stage in [Stage::Json(Vec::new()), logfmt(), Stage::Fields(Vec::new())] {
                check(stage, &lines);
            }
        }
    }

    #[test]
    fn usual_lines_are_read_and_those_beyond_the_limits_are_left() {
        let pairs = |keys: Range<usize>| String::from_iter(keys.map(|key| format!("k{key}=1 ")));
        let many = (0..KEYS_MAX / 100 + 2).map(|line| pairs(100 * line..100 * (line + 1)));
        for (lines, expected) in [
            (vec![r#"{"a":1,"b":{"c":"x\ny","d":[1]},"e":null}"#.to_owned(), r#"a=1 b="c d""#.to_owned()], 2),
            (vec!["plain text".to_owned(), pairs(0..1_000)], 2),
            (vec![pairs(0..FIELDS_MAX + 1), format!("{}=1", "k".repeat(NAME_BYTES_MAX + 1))], 0),
            (vec![format!("{}1{}", "{\"\":".repeat(1_001), "}".repeat(1_001))], 0),
            (many.collect(), KEYS_MAX / 100),
        ] {
            let lines = Vec::from_iter(lines.into_iter().map(|line| (line, vec!["a".to_owned()], Vec::new())));
            assert_eq!(check(Stage::Fields(Vec::new()), &lines), expected, "{}", lines[0].0);
        }
    }
}
