//! Lists the values of a line with their keys as they are written. Different keys can become the same label.

use logmesh_base::reading::{Item, Reading, for_fields, is_object};

use super::pick::NoFields;
use super::text::{push_sanitized, unescape};
use super::{JsonScanner, Scan};
use crate::pipeline::fields::{push_value, visit_items};
use crate::pipeline::labels::{FIELDS_MAX, as_text};

/// A value of a line in JSON or logfmt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyedValue {
    /// The key, after those of the objects around it. Dots separate them.
    pub key: String,
    /// The number of keys in `key`.
    pub depth: usize,
    /// The name that the parsers give it.
    pub name: String,
    /// The value without quotes and escapes.
    pub value: String,
}

/// Returns the values that `fields` finds in a line of JSON or logfmt, also those whose name an earlier one has.
pub fn keyed_values(line: &[u8]) -> Vec<KeyedValue> {
    keyed_values_in(&for_fields(line), Reading::PRESENT)
}

/// Like [`keyed_values`], for a line without colours.
pub(in crate::pipeline) fn keyed_values_in(line: &[u8], reading: Reading) -> Vec<KeyedValue> {
    let (mut values, line, scratch) = (Vec::new(), line.trim_ascii_start(), &mut JsonScanner::default());
    let mut add = |item| match item {
        _ if values.len() >= FIELDS_MAX => {}
        Item::Object(object) => {
            let mut scan = Scan { line: &line[object], at: 0, depth: 0, scratch, sink: &mut NoFields };
            scan.keyed(&KeyedValue::default(), &mut values);
        }
        Item::Pair { key, value, is_quoted } => {
            let mut pair = KeyedValue::default().member(&as_text(&line[key]));
            push_value(&line[value], is_quoted, &mut pair.value);
            values.push(pair);
        }
    };
    if is_object(line) {
        add(Item::Object(0..line.len()))
    } else {
        visit_items(line, reading, add)
    }
    values
}

impl KeyedValue {
    /// Returns a member of this object, without its value.
    fn member(&self, key: &str) -> Self {
        let after = |outer: &str, mark| if outer.is_empty() { String::new() } else { format!("{outer}{mark}") };
        let mut name = after(&self.name, '_');
        push_sanitized(&mut name, key.as_bytes());
        Self { key: after(&self.key, '.') + key, depth: self.depth + 1, name, value: String::new() }
    }
}

impl Scan<'_, '_, NoFields> {
    /// Parses an object from its opening brace. Stops at the first error.
    fn keyed(&mut self, object: &KeyedValue, values: &mut Vec<KeyedValue>) -> Option<()> {
        self.enter().ok()?;
        while values.len() < FIELDS_MAX {
            self.skip_blank();
            if self.peek()? == b'}' {
                self.leave();
                return Some(());
            }
            let key = self.decoded()?;
            self.skip_blank();
            self.at += self.peek().filter(|byte| *byte == b':').map(|_| 1)?;
            self.skip_blank();
            let (start, rest) = (self.at, &self.line[self.at..]);
            let member = (object.key.len() + key.len() <= KEY_BYTES_MAX).then(|| object.member(&key));
            match (rest.first()?, member) {
                (b'{', Some(member)) => self.keyed(&member, values)?,
                (b'[' | b'n', _) | (_, None) => self.value(false).ok()?,
                (b'"', Some(member)) => values.push(KeyedValue { value: self.decoded()?, ..member }),
                (_, Some(member)) => {
                    self.value(false).ok()?;
                    values.push(KeyedValue { value: as_text(&rest[..self.at - start]).into_owned(), ..member });
                }
            }
            self.skip_blank();
            self.at += usize::from(self.peek() == Some(b','));
        }
        None
    }

    fn decoded(&mut self) -> Option<String> {
        let (raw, mut text) = (self.string().ok()?, String::new());
        unescape(&self.line[raw.start..raw.end], &mut text);
        Some(text)
    }
}

/// Maximum length of a key with those of its objects, which each value repeats. Values with longer ones are left out.
const KEY_BYTES_MAX: usize = 1 << 10;
