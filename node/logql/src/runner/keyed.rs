//! Finds the series of rows whose keys a scan has detached from their excerpts. The pipeline runs once for an excerpt, and
//! gives a group with gaps. Each row fills the gaps with its own keys.

use std::collections::HashMap;

use foldhash::fast::RandomState;
use logmesh_protocol::rows::Detached;

use super::series::SeriesTable;
use crate::error::EvalError;
use crate::pipeline::RowLabels;
use crate::plan::Origins;

/// The groups with gaps in the current rows.
#[derive(Debug, Default)]
pub(super) struct Keyed {
    groups: Vec<Group>,
    /// The series of each group with one gap, by the index of the group and the code of the key.
    known: HashMap<(usize, u32), usize, RandomState>,
}

/// The series of all rows with one excerpt.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    /// The series with this index.
    Series(usize),
    /// The series that a row's keys select in the group with this index.
    Group(usize),
}

#[derive(Debug, Default)]
struct Group {
    /// The labels that all rows have.
    fixed: Vec<(String, String)>,
    /// The other labels, each with its column of keys.
    gaps: Vec<(String, usize)>,
}

impl Keyed {
    /// Begins other rows.
    pub(super) fn clear(&mut self) {
        self.groups.clear();
        self.known.clear();
    }

    /// Returns the series of the rows with the same excerpt and metadata as `row`, which has these labels.
    pub(super) fn target(
        &mut self,
        table: &mut SeriesTable,
        (detached, row): (&Detached, usize),
        origins: &Origins,
        labels: &RowLabels<'_>,
    ) -> Result<Target, EvalError> {
        let is_detached = |column: &usize| detached.keys.get(*column).is_some_and(|keys| keys.code(row).is_some());
        let mut group = Group::default();
        if detached.has_keys() {
            for (name, value) in labels.iter().filter(|(name, _)| table.key().has(name)) {
                match origins.column(name, labels).filter(is_detached) {
                    Some(column) => group.gaps.push((name.to_owned(), column)),
                    None => group.fixed.push((name.to_owned(), value.to_owned())),
                }
            }
        }
        if group.gaps.is_empty() {
            return table.place(labels.iter()).map(Target::Series);
        }
        self.groups.push(group);
        Ok(Target::Group(self.groups.len() - 1))
    }

    /// Returns the index of a row's series.
    #[inline]
    pub(super) fn series(
        &mut self,
        table: &mut SeriesTable,
        (detached, row): (&Detached, usize),
        target: Target,
    ) -> Result<usize, EvalError> {
        let at = match target {
            Target::Series(series) => return Ok(series),
            Target::Group(at) => at,
        };
        let group = &self.groups[at];
        let [(_, column)] = group.gaps[..] else { return group.place(table, detached, row) };
        let key = (at, detached.keys[column].at[row]);
        if let Some(series) = self.known.get(&key) {
            return Ok(*series);
        }
        let series = group.place(table, detached, row)?;
        self.known.insert(key, series);
        Ok(series)
    }
}

impl Group {
    fn place(&self, table: &mut SeriesTable, detached: &Detached, row: usize) -> Result<usize, EvalError> {
        let filled = self.gaps.iter().map(|(name, column)| {
            let keys = &detached.keys[*column];
            let value = keys.code(row).and_then(|code| str::from_utf8(keys.get(code as usize)).ok());
            (name.as_str(), value.unwrap_or_default())
        });
        table.place(self.fixed.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain(filled))
    }
}
