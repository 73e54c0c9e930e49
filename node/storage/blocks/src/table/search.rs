//! Searches the rows of a table for a needle.
//!
//! The columns decide whether the needle lies within one member. If it can also span a joint, they only yield candidates,
//! because they do not tell which members are neighbours. The candidates are printed, without the fields that play no part.

use logmesh_base::rows::{Syntax, is_searched};

use super::print::Others;
use super::{Field, Form, Table, walk};
use crate::column::Column;
use crate::error::BlockError;
use crate::needle::{Needle, Pattern, Place};
use crate::rows::RowSet;
use crate::search::{Searcher, search_printed};

/// Returns the rows of a table that contain the needle, which must not be empty. The result is valid only for the rows
/// `within`.
pub(crate) fn find<'b>(
    searcher: Searcher<'b, '_>,
    table: &'b Table,
    needle: &Needle,
    within: &RowSet,
) -> Result<RowSet, BlockError> {
    let pattern = needle.pattern();
    if let Some(shape) = table.shape()? {
        return searcher.search_shape_within(shape, needle, &pattern, within);
    }
    let (starts, is_involved) = (vec![None; needle.bytes.len()], vec![false; table.fields.len()]);
    let mut search = Search { searcher, table, needle, within, starts, is_involved };
    let found = search.within_members()?;
    if found == RowSet::All || !needle.bytes.iter().any(|byte| search.is_joint(*byte)) {
        return Ok(found);
    }
    let is_short = needle.bytes.iter().filter(|byte| search.is_joint(**byte)).count() <= JOINT_BYTES_MAX;
    let candidates = if is_short { search.across_members()? } else { RowSet::All };
    let candidates = candidates.intersection(within.clone());
    if candidates.is_empty() {
        return Ok(found);
    }
    let candidates = candidates.difference(found.clone(), table.row_count);
    let others =
        if is_short && !needle.bytes.contains(&0) { Others::Masked(&search.is_involved) } else { Others::None };
    let loaded = table.load(searcher.frames, &candidates, others)?;
    Ok(found.union(search_printed(table.row_count, &pattern, candidates, |row, out| loaded.print(row, out))?))
}

/// Returns the rows of a table of metadata that may have the needle in a searched value.
pub(crate) fn find_values<'b>(
    searcher: Searcher<'b, '_>,
    table: &'b Table,
    needle: &Needle,
) -> Result<RowSet, BlockError> {
    let is_involved = vec![false; table.fields.len()];
    let mut search = Search { searcher, table, needle, within: &RowSet::All, starts: Vec::new(), is_involved };
    let mut found = Union::new(table.row_count);
    for (at, field) in table.fields.iter().enumerate() {
        if field.form == Form::Rest || is_searched(walk::key(Syntax::Metadata, table.text(field.lead))) {
            found.add(search.values(at, &needle.bytes, Place::Anywhere)?);
        }
    }
    Ok(found.finish())
}

struct Search<'b, 'a, 'n> {
    searcher: Searcher<'b, 'a>,
    table: &'b Table,
    needle: &'n Needle,
    /// The rows for which results must be valid.
    within: &'n RowSet,
    /// The results of [`Search::starting`].
    starts: Vec<Option<RowSet>>,
    /// For each field, whether one of its values has matched a part of the needle.
    is_involved: Vec<bool>,
}

impl Search<'_, '_, '_> {
    /// Returns the rows that have the needle within a field, or within the lead of an object.
    fn within_members(&mut self) -> Result<RowSet, BlockError> {
        let (table, bytes, pattern) = (self.table, &self.needle.bytes[..], self.needle.pattern());
        let mut is_named = vec![false; table.objects.len()];
        for (at, object) in table.objects.iter().enumerate().skip(1) {
            is_named[at] = is_named[object.parent] || pattern.matches(table.text(object.lead));
        }
        let mut found = Union::new(table.row_count);
        for (at, field) in table.fields.iter().enumerate() {
            let lead = table.text(field.lead);
            if is_named[field.parent] || pattern.matches(lead) {
                found.add(self.present(field)?);
                continue;
            }
            found.add(self.values(at, bytes, Place::Anywhere)?);
            let inner = bytes.strip_suffix(b"\"").filter(|_| field.form == Form::Quoted);
            if let Some(inner) = inner {
                found.add(self.values(at, inner, Place::End)?);
            }
            for len in self.overlaps(lead, &bytes[..bytes.len() - 1]) {
                found.add(self.values(at, &bytes[len..], Place::Start)?);
                if let Some(inner) = inner {
                    found.add(self.values(at, &inner[len..], Place::Whole)?);
                }
            }
            if found.is_all {
                break;
            }
        }
        self.is_involved.fill(false);
        Ok(found.finish())
    }

    /// Returns the rows that may have the needle across the end of a member or of an object's lead, or in a joint.
    fn across_members(&mut self) -> Result<RowSet, BlockError> {
        let (table, bytes) = (self.table, &self.needle.bytes[..]);
        let mut found = Union::new(table.row_count);
        for (at, byte) in bytes.iter().enumerate() {
            let is_in_lead =
                |object: &super::Object| self.overlaps(table.text(object.lead), &bytes[..at]).contains(&at);
            if at > 0 && self.is_joint(bytes[at - 1]) && table.objects.iter().any(is_in_lead) {
                found.add(self.starting(at)?);
            }
            let following = if self.is_joint(*byte) { self.following(at)? } else { RowSet::none() };
            if !following.is_empty() {
                found.add(following.intersection(self.ending(&bytes[..at])?));
            }
        }
        Ok(found.finish())
    }

    /// Returns the rows in which `head` may be the end of a field.
    fn ending(&mut self, head: &[u8]) -> Result<RowSet, BlockError> {
        if head.is_empty() {
            return Ok(RowSet::All);
        }
        let (table, mut found) = (self.table, Union::new(self.table.row_count));
        for (at, field) in table.fields.iter().enumerate() {
            let Some(head) = head.strip_suffix(field.form.end()) else { continue };
            found.add(self.values(at, head, Place::End)?);
            for len in self.overlaps(table.text(field.lead), head) {
                found.add(self.values(at, &head[len..], Place::Whole)?);
            }
        }
        Ok(found.finish())
    }

    /// Returns the rows in which the needle from `at` on may follow a field.
    fn following(&mut self, at: usize) -> Result<RowSet, BlockError> {
        let rest = &self.needle.bytes[at..];
        match rest.iter().position(|byte| !self.is_joint(*byte)) {
            None => Ok(RowSet::All),
            Some(0) => Ok(RowSet::none()),
            Some(len) => self.starting(at + len),
        }
    }

    /// Returns the rows in which the needle from `from` on may begin where a member begins.
    fn starting(&mut self, from: usize) -> Result<RowSet, BlockError> {
        if let Some(known) = &self.starts[from] {
            return Ok(known.clone());
        }
        let (table, rest) = (self.table, &self.needle.bytes[from..]);
        let mut found = Union::new(table.row_count);
        for lead in table.objects.iter().map(|object| table.text(object.lead)).filter(|lead| !lead.is_empty()) {
            if self.agree(lead, rest) {
                found.add(if rest.len() <= lead.len() { RowSet::All } else { self.starting(from + lead.len())? });
            }
        }
        for (at, field) in table.fields.iter().enumerate() {
            let lead = table.text(field.lead);
            if self.agree(lead, rest) {
                found.add(if rest.len() <= lead.len() {
                    self.present(field)?
                } else {
                    self.continuing(at, from + lead.len())?
                });
            }
        }
        Ok(self.starts[from].insert(found.finish()).clone())
    }

    /// Returns the rows in which the needle from `from` on may begin where the value of a field begins.
    fn continuing(&mut self, field: usize, from: usize) -> Result<RowSet, BlockError> {
        let (bytes, end) = (&self.needle.bytes[..], self.table.fields[field].form.end());
        let mut found = self.values(field, &bytes[from..], Place::Start)?;
        for to in (from..bytes.len()).filter(|to| bytes[*to..].starts_with(end)) {
            let next = to + end.len();
            if bytes.get(next).is_none_or(|byte| self.is_joint(*byte)) {
                let rows = self.values(field, &bytes[from..to], Place::Whole)?;
                if !rows.is_empty() {
                    found = found.union(rows.intersection(self.following(next)?));
                }
            }
        }
        Ok(found)
    }

    /// Returns the rows in which the value of the field with the index `at` has `bytes` at this place.
    fn values(&mut self, at: usize, bytes: &[u8], place: Place) -> Result<RowSet, BlockError> {
        let (table, ignore_case) = (self.table, self.needle.ignore_case);
        let field = &table.fields[at];
        if bytes.is_empty() && place != Place::Whole {
            return self.present(field);
        }
        let (presence, column) = table.column(&field.cells)?;
        let pattern = Pattern::new(bytes, place, ignore_case);
        if pattern.groups & !column.groups() != 0 || !can_contain(field.form, bytes, place) {
            return Ok(RowSet::none());
        }
        let mut within = match self.within {
            RowSet::All => RowSet::All,
            RowSet::Some(_) => presence.members(self.searcher.frames, self.within)?.rows,
        };
        if matches!(column, Column::Split(_)) && place != Place::Anywhere && !bytes.is_empty() {
            // This search does not print the values.
            let anywhere = Pattern::new(bytes, Place::Anywhere, ignore_case);
            within = self.searcher.search(column, field.cells.count, &anywhere, within)?;
        }
        let found = self.searcher.search(column, field.cells.count, &pattern, within)?;
        self.is_involved[at] |= !found.is_empty();
        presence.rows_of(self.searcher.frames, found)
    }

    fn present(&self, field: &Field) -> Result<RowSet, BlockError> {
        self.table.column(&field.cells)?.0.rows(self.searcher.frames)
    }

    /// Returns the lengths of the beginnings of `part` with which `lead` ends, except 0.
    fn overlaps(&self, lead: &[u8], part: &[u8]) -> Vec<usize> {
        (1..=lead.len().min(part.len())).filter(|len| self.agree(&lead[lead.len() - len..], part)).collect()
    }

    /// Whether the shorter of a text and a part of the needle is the beginning of the other.
    fn agree(&self, text: &[u8], part: &[u8]) -> bool {
        let fold = |byte: &u8| if self.needle.ignore_case { byte.to_ascii_lowercase() } else { *byte };
        text.iter().zip(part).all(|(one, other)| fold(one) == *other)
    }

    /// Whether a joint can contain this byte. No member begins with such a byte.
    fn is_joint(&self, byte: u8) -> bool {
        matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
            || self.table.syntax == Syntax::Json && matches!(byte, b',' | b'{' | b'}')
    }
}

/// Whether a value of this form can have `bytes` at this place. In a string, each quote has a backslash before it.
fn can_contain(form: Form, bytes: &[u8], place: Place) -> bool {
    let is_escaped =
        |at: usize| if at == 0 { matches!(place, Place::End | Place::Anywhere) } else { bytes[at - 1] == b'\\' };
    form != Form::Quoted || memchr::memchr_iter(b'"', bytes).all(is_escaped)
}

/// The union of sets of rows. Adding a set takes time only for the rows of this set.
pub(crate) struct Union {
    row_count: usize,
    is_all: bool,
    first: RowSet,
    /// Whether each row is in one of the other sets. Empty if there are none.
    others: Vec<bool>,
}

impl Union {
    /// Returns an empty set for `row_count` rows.
    pub(crate) fn new(row_count: usize) -> Self {
        Self { row_count, is_all: false, first: RowSet::none(), others: Vec::new() }
    }

    /// Adds rows.
    pub(crate) fn add(&mut self, rows: RowSet) {
        match rows {
            RowSet::All => self.is_all = true,
            RowSet::Some(_) if self.first.is_empty() => self.first = rows,
            RowSet::Some(rows) => rows.into_iter().for_each(|row| self.add_row(row)),
        }
    }

    /// Adds a row.
    #[inline]
    pub(crate) fn add_row(&mut self, row: u32) {
        if self.others.is_empty() {
            self.others = vec![false; self.row_count];
        }
        self.others[row as usize] = true;
    }

    /// Returns the rows that were added.
    pub(crate) fn finish(mut self) -> RowSet {
        if self.is_all || self.others.is_empty() {
            return if self.is_all { RowSet::All } else { self.first };
        }
        self.first.iter(self.row_count).for_each(|row| self.others[row] = true);
        RowSet::All.filter(self.row_count, |row| self.others[row])
    }
}

/// Maximum bytes of a needle that can belong to joints. With more, printing all rows is faster than trying each of them.
const JOINT_BYTES_MAX: usize = 64;
