//! Reads the rows of a file, as JSON lines, into a sample. Its fields get the names that the stage `json` would give them.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_base::time::Timestamp;
use logmesh_logql::push_sanitized;
use serde_json::value::RawValue;
use twox_hash::XxHash3_64;

use super::cells::composed;
use super::choice::names_unit;
use super::columns::COLUMNS_MAX;
use super::runner::{TEXT_BYTES_MAX, encode};
use super::sample::{Line, SampleLimit};
use super::{FieldSource, Samples};

/// JSON lines whose fields have a common prefix in the logs.
#[derive(Clone, Copy)]
pub(super) struct File<'a> {
    pub(super) text: &'a [u8],
    pub(super) prefix: &'a str,
}

/// A field of a row.
struct Leaf {
    name: String,
    /// The key in the file.
    key: String,
    /// Empty for `null` and arrays.
    value: String,
}

impl File<'_> {
    /// Returns the names of all fields, also of those without a value.
    pub(super) fn names(self) -> Result<BTreeSet<String>, String> {
        let mut names = BTreeSet::new();
        for row in self.rows() {
            names.extend(row?.into_iter().map(|leaf| leaf.name));
            if names.len() > COLUMNS_MAX {
                return Err(format!("the file has more than {COLUMNS_MAX} fields"));
            }
        }
        Ok(names)
    }

    /// Returns the wanted fields of the rows as the selection, and the ids, which show whether rows are independent.
    pub(super) fn sample(self, is_wanted: impl Fn(&str) -> bool) -> Result<Samples, String> {
        let mut samples = Samples::new(SampleLimit::first(1));
        for (at, row) in self.rows().enumerate() {
            let mut row = row?;
            row.retain(|leaf| !leaf.value.is_empty() && (is_wanted(&leaf.name) || names_unit(&leaf.name).is_some()));
            row.sort_by(|one, other| one.name.cmp(&other.name));
            if let Some([one, other]) = row
                .array_windows::<2>()
                .find(|[it, next]| it.name == next.name && it.value != next.value && is_wanted(&it.name))
            {
                return Err(format!(
                    "the columns {:?} and {:?} both have the name {} in queries, which keep only ASCII letters and digits; \
                     rename them, also in the logs, or leave them out with --ignore",
                    one.key, other.key, one.name
                ));
            }
            samples.0[0].add(XxHash3_64::oneshot(&(at as u64).to_le_bytes()), || {
                let pairs = encode(row.iter().map(|leaf| (leaf.name.as_str(), leaf.value.as_str())));
                let [labels, metadata] = [FieldSource::Labels, FieldSource::Metadata].map(|it| (it, Box::default()));
                Line {
                    timestamp: Timestamp::from_nanos(at as i64),
                    fields: [labels, metadata, (FieldSource::Json, pairs)],
                }
            });
        }
        Ok(samples)
    }

    fn rows(self) -> impl Iterator<Item = Result<Vec<Leaf>, String>> {
        let lines = self.text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).enumerate();
        lines.filter(|(_, line)| !line.is_empty()).map(move |(at, line)| {
            let (repaired, mut leaves) = (with_quoted_constants(line), Vec::new());
            let read = flatten(repaired.as_deref().unwrap_or(line), (self.prefix, 0), &mut leaves);
            read.map(|()| leaves).map_err(|_| format!("line {} is not a JSON object", at + 1))
        })
    }
}

/// Returns the name that a column has in queries.
pub fn column_name(prefix: &str, column: &str) -> String {
    let mut name = prefix.to_owned();
    name.extend((!prefix.is_empty() && !column.trim_ascii().is_empty()).then_some('_'));
    push_sanitized(&mut name, composed(column).as_bytes());
    name
}

/// Returns a JSON line with quotes around `NaN` and `Infinity`, or `None` if it needs none. Python writes these constants.
pub fn with_quoted_constants(line: &[u8]) -> Option<Vec<u8>> {
    const CONSTANTS: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];
    if !line.starts_with(b"{") || CONSTANTS[..2].iter().all(|word| memchr::memmem::find(line, word).is_none()) {
        return None;
    }
    let (mut quoted, mut rest, mut is_in_text) = (Vec::with_capacity(line.len() + 8), line, false);
    while let Some(first) = rest.first() {
        let constant = CONSTANTS.iter().find(|word| !is_in_text && rest.starts_with(word));
        let length = constant.map_or(if *first == b'\\' { rest.len().min(2) } else { 1 }, |word| word.len());
        let quote = constant.map(|_| b'"');
        quoted.extend(quote.iter().chain(&rest[..length]).chain(&quote));
        is_in_text ^= *first == b'"';
        rest = &rest[length..];
    }
    (quoted.len() > line.len()).then_some(quoted)
}

fn flatten(object: &[u8], (prefix, depth): (&str, usize), leaves: &mut Vec<Leaf>) -> serde_json::Result<()> {
    for (key, json) in serde_json::from_slice::<BTreeMap<String, &RawValue>>(object)? {
        let (name, json) = (column_name(prefix, &key), json.get());
        let value = match json.as_bytes() {
            _ if name.len() > TEXT_BYTES_MAX => continue,
            [b'{', ..] if depth < DEPTH_MAX => {
                flatten(json.as_bytes(), (&name, depth + 1), leaves)?;
                continue;
            }
            [b'{' | b'[' | b'n', ..] => String::new(),
            [b'"', ..] => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
            _ => json.to_owned(),
        };
        leaves.extend((!name.is_empty()).then_some(Leaf { name, key, value }));
    }
    Ok(())
}

/// Maximum nesting of objects. Deeper ones have no value.
const DEPTH_MAX: usize = 16;
