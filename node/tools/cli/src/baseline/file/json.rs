//! Samples the rows of a JSON file: objects in lines or in an array, or one object with a whole table, as pandas writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read};

use logmesh_analysis::compare::with_quoted_constants;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::Contents;
use super::sample::Sample;

/// Finds the outermost objects of a file.
struct Objects<R> {
    input: R,
    line: u64,
}

/// The JSON of an object on one line, and the number of its first line in the file.
struct Object(u64, Vec<u8>);

type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Returns whether a file with this beginning is JSON. A header such as `[id],[name]` is not.
pub(super) fn begins(head: &[u8]) -> bool {
    let lines = head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let text = lines.filter(|line| !line.starts_with(b"#") && !line.starts_with(b"//")).flatten();
    let start = Vec::from_iter(text.filter(|byte| !byte.is_ascii_whitespace()).take(2));
    matches!(start[..], [b'{', ..] | [b'[', b'{' | b'[' | b']'])
}

pub(super) fn read(input: impl Read) -> io::Result<Contents> {
    let (mut objects, mut sample) = (Objects { input: BufReader::new(input), line: 1 }, Sample::new());
    let mut add = |object: Object| sample.add(|| (object.1.len(), object));
    match (objects.next()?, objects.next()?) {
        (Some(only), None) => {
            let json = only.checked()?;
            rows_of_table(&json, &mut |row| add(Object(only.0, row.into_bytes())))?;
        }
        (first, second) => first.into_iter().chain(second).for_each(&mut add),
    }
    while let Some(object) = objects.next()? {
        add(object);
    }
    let rows = sample.rows;
    let lines = sample.into_rows().iter().map(|object| Ok(object.checked()? + "\n")).collect::<io::Result<_>>()?;
    Ok(Contents { rows, lines, notes: Vec::new() })
}

impl<R: BufRead> Objects<R> {
    fn next(&mut self) -> io::Result<Option<Object>> {
        loop {
            match self.byte()? {
                None => return Ok(None),
                Some(b'{') => return self.object().map(Some),
                Some(b'#' | b'/') => self.line += u64::from(self.input.skip_until(b'\n')? > 0),
                Some(b' ' | b'\t' | b'\n' | b'[' | b']' | b',' | 0x1a | 0x1e) => {}
                Some(_) => {
                    let why = "is not a JSON object; each row needs the names of its fields";
                    return Err(io::Error::other(format!("line {} {why}", self.line)));
                }
            }
        }
    }

    fn object(&mut self) -> io::Result<Object> {
        let (line, mut json) = (self.line, vec![b'{']);
        let (mut depth, mut is_in_text, mut is_escaped) = (1_usize, false, false);
        while depth > 0 {
            let Some(byte) = self.byte()?.filter(|byte| !is_in_text || *byte != b'\n') else {
                return Err(io::Error::other(format!("the object that begins in line {line} has no end")));
            };
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' => is_escaped = true,
                b'"' => is_in_text = !is_in_text,
                b'{' if !is_in_text => depth += 1,
                b'}' if !is_in_text => depth -= 1,
                _ => {}
            }
            json.extend((is_in_text || !byte.is_ascii_whitespace()).then_some(byte));
            if json.len() > OBJECT_BYTES_MAX {
                let why = format!("is larger than {} MiB; write one row in each line", OBJECT_BYTES_MAX >> 20);
                return Err(io::Error::other(format!("the object that begins in line {line} {why}")));
            }
        }
        Ok(Object(line, json))
    }

    fn byte(&mut self) -> io::Result<Option<u8>> {
        let byte = self.input.fill_buf()?.first().copied();
        self.input.consume(usize::from(byte.is_some()));
        self.line += u64::from(byte == Some(b'\n'));
        Ok(byte)
    }
}

impl Object {
    /// Returns the valid JSON of the object.
    fn checked(&self) -> io::Result<String> {
        let repaired = with_quoted_constants(&self.1);
        match serde_json::from_slice::<&RawValue>(repaired.as_ref().unwrap_or(&self.1)) {
            Ok(json) => Ok(json.get().to_owned()),
            Err(error) => {
                let why = error.to_string();
                let why = why.split(" at line").next().unwrap_or_default();
                Err(io::Error::other(format!("the object that begins in line {} is not valid JSON: {why}", self.0)))
            }
        }
    }
}

/// Passes on the rows of the only object of a file. The names of the forms are those of `orient` in pandas.
fn rows_of_table(json: &str, add: &mut impl FnMut(String)) -> io::Result<()> {
    #[derive(Deserialize)]
    struct Split<'a> {
        columns: Vec<Value>,
        #[serde(borrow)]
        data: Vec<Vec<&'a RawValue>>,
    }
    let members: Members<'_> = serde_json::from_str(json)?;
    let arrays =
        BTreeMap::from_iter(members.iter().filter_map(|(key, json)| Some((key, parse::<Vec<&RawValue>>(json)?))));
    let mut records = arrays.values().filter(|rows| rows.first().is_some_and(|row| row.get().starts_with('{')));
    if let Ok(Split { columns, data }) = serde_json::from_str(json) {
        let names = Vec::from_iter(columns.iter().map(name_of));
        data.into_iter().for_each(|row| add(object(names.iter().zip(row))));
    } else if arrays.len() > 1 && arrays.len() == members.len() {
        let rows = 0..arrays.values().map(Vec::len).max().unwrap_or_default();
        rows.for_each(|row| add(object(arrays.iter().filter_map(|(name, all)| Some((*name, *all.get(row)?))))));
    } else if let (Some(rows), None) = (records.next(), records.next()) {
        // The form `table` has a schema, and the index in each row.
        let is_index = |name: &String| name == "index" && members.contains_key("schema");
        for row in rows.iter().filter_map(|row| parse::<Members<'_>>(row)) {
            add(object(row.iter().filter(|(name, _)| !is_index(name)).map(|(name, json)| (name, *json))));
        }
    } else if let Some(parts) = members.iter().map(|(key, json)| Some((key, parse(json)?))).collect::<Option<Vec<_>>>()
    {
        rows_of_nested(&parts, add);
    } else {
        add(json.to_owned());
    }
    Ok(())
}

/// Passes on the rows of the forms `columns` and `index`.
fn rows_of_nested(parts: &[(&String, Members<'_>)], add: &mut impl FnMut(String)) {
    let inner = BTreeSet::from_iter(parts.iter().flat_map(|(_, part)| part.keys()));
    let is_number = |key: &String| key.parse::<i64>().is_ok();
    // Rows are numbered, or else outnumber the columns.
    let are_parts_rows = match (parts.iter().all(|(key, _)| is_number(key)), inner.iter().all(|key| is_number(key))) {
        (outer, inner) if outer != inner => outer,
        _ => parts.len() > inner.len(),
    };
    if are_parts_rows {
        return parts.iter().for_each(|(_, row)| add(object(row.iter().map(|(name, json)| (name, *json)))));
    }
    let mut keys = Vec::from_iter(inner);
    keys.sort_by_key(|key| key.len());
    for key in keys {
        add(object(parts.iter().filter_map(|(name, column)| Some((*name, *column.get(key)?)))));
    }
}

fn parse<'a, T: Deserialize<'a>>(json: &'a RawValue) -> Option<T> {
    serde_json::from_str(json.get()).ok()
}

/// Returns the name of a column, which may be a number or have several levels.
fn name_of(column: &Value) -> String {
    match column {
        Value::String(name) => name.clone(),
        Value::Array(levels) => Vec::from_iter(levels.iter().map(name_of)).join("_"),
        other => other.to_string(),
    }
}

fn object<'a>(members: impl Iterator<Item = (&'a String, &'a RawValue)>) -> String {
    serde_json::to_string(&BTreeMap::from_iter(members)).expect("the keys are strings")
}

/// Maximum size of an object, which may have a whole table.
const OBJECT_BYTES_MAX: usize = 256 << 20;
