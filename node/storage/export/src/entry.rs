//! Decodes the rows of a page for callers that write no files.

use crate::ExportError;
use crate::page::{Cell, Head, ItemKind, Row, STANDARD_FIELDS, pairs, take_item};
use crate::schema::Value;

/// A row of a page that has only the standard columns.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its times and its hash.
    pub head: Head,
    /// The labels of its stream.
    pub labels: Vec<(String, String)>,
    /// The line.
    pub line: String,
    /// Its metadata, and then its extracted fields.
    pub values: Vec<(String, String)>,
}

/// Returns the rows of a page whose heads are wanted.
pub fn entries(mut page: &[u8], mut is_wanted: impl FnMut(&Head) -> bool) -> Result<Vec<Entry>, ExportError> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (mut entries, mut stream) = (Vec::new(), &[][..]);
    while !page.is_empty() {
        let (kind, item) = take_item(&mut page)?;
        if matches!(kind, ItemKind::Labels) {
            stream = item;
            continue;
        }
        let row = Row::decode(stream, item)?;
        if !is_wanted(&row.head) {
            continue;
        }
        let labels = Vec::from_iter(pairs(stream).map(|(name, value)| (text(name), text(value))));
        let mut values = Vec::new();
        row.cells(STANDARD_FIELDS.len(), |cell| match cell {
            Cell::Attribute(name, value) => values.push((text(name), text(value))),
            Cell::Field(column, Value::Text(value)) => values.push((STANDARD_FIELDS[column].to_owned(), text(value))),
            Cell::Field(..) | Cell::Misfit(_) => {}
        })?;
        values.retain(|value| !labels.contains(value));
        entries.push(Entry { head: row.head, labels, line: text(row.body), values });
    }
    Ok(entries)
}
