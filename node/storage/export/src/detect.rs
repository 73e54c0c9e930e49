//! Chooses fields and their types from a sample of rows, in which all fields are attributes.

mod kinds;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use self::kinds::Counts;
use crate::ExportError;
use crate::page::{Cell, ItemKind, Row, STANDARD_FIELDS, pairs, take_item};
use crate::schema::{Kind, is_standard, label_name};

/// Counts the values of each field by their types.
#[derive(Debug, Default)]
pub struct Detector {
    rows: u64,
    fields: Named,
    /// Labels get columns only on request.
    labels: Named,
}

type Named = BTreeMap<Vec<u8>, Counts>;

impl Detector {
    /// Adds the rows of a page.
    pub fn add(&mut self, mut page: &[u8]) -> Result<(), ExportError> {
        while !page.is_empty() {
            match take_item(&mut page)? {
                (ItemKind::Labels, labels) => {
                    pairs(labels).for_each(|(name, value)| count(&mut self.labels, name, value, &[]))
                }
                (ItemKind::Row, row) => self.add_row(&Row::decode(&[], row)?)?,
                (ItemKind::Stripe, _) => return Err(ExportError::Malformed),
            }
        }
        Ok(())
    }

    /// Returns the number of rows so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Returns the type of a field or a label, or `None` if the sample lacks it.
    pub fn kind_of(&self, field: &str) -> Option<Kind> {
        let own = [&self.fields, &self.labels].into_iter().find_map(|named| named.get(field.as_bytes()));
        let mut keys = self.fields.iter().filter(|(key, _)| label_name(&String::from_utf8_lossy(key)) == field);
        own.or_else(|| keys.next().map(|(_, counts)| counts)).map(|counts| counts.kind(field))
    }

    /// Returns whether the sample has a field. It has a [key](crate::is_key) only if its name does not identify it.
    pub fn has(&self, field: &str) -> bool {
        self.fields.contains_key(field.as_bytes())
    }

    /// Returns the most frequent fields, sorted by name.
    pub fn fields(&self) -> Vec<(String, Kind)> {
        let named = self.fields.iter().filter_map(|(name, counts)| Some((str::from_utf8(name).ok()?, counts)));
        let mut fields = Vec::from_iter(named.filter(|(name, _)| !name.starts_with("__") && !is_standard(name)));
        fields.retain(|(_, counts)| counts.all * ROWS_PER_VALUE_MAX >= self.rows);
        fields.sort_by_key(|(_, counts)| Reverse(counts.all));
        fields.truncate(DETECTED_MAX);
        fields.sort_by_key(|(name, _)| *name);
        fields.into_iter().map(|(name, counts)| (name.to_owned(), counts.kind(name))).collect()
    }

    fn add_row(&mut self, row: &Row<'_>) -> Result<(), ExportError> {
        self.rows += 1;
        row.cells(STANDARD_FIELDS.len(), |cell| {
            if let Cell::Attribute(name, value) = cell {
                count(&mut self.fields, name, value, row.body);
            }
        })
    }
}

fn count(named: &mut Named, name: &[u8], value: &[u8], line: &[u8]) {
    if value.is_empty() || name.len() > NAME_BYTES_MAX {
        return;
    }
    if named.len() < NAMES_MAX && !named.contains_key(name) {
        named.insert(name.to_vec(), Counts::default());
    }
    named.get_mut(name).into_iter().for_each(|counts| counts.add(name, value, line));
}

/// Maximum detected fields.
const DETECTED_MAX: usize = 64;
/// A field is detected only if one in this many rows has it.
const ROWS_PER_VALUE_MAX: u64 = 1_000;
/// Maximum counted names. Further ones are ignored.
const NAMES_MAX: usize = 50_000;
/// Maximum length of a counted name.
const NAME_BYTES_MAX: usize = 128;
