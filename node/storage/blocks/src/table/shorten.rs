//! Shortens the rows of a table to the values that a query needs. Reads only the columns of these values and their
//! presence, unless the order of a row's fields matters.

use logmesh_base::reading::{has_signs, is_plain_value};
use logmesh_base::rows::{Detached, Excerpts, LineNeed, Need, Shorten, Syntax, ValueNeed, Wrapped};
use logmesh_base::varint::put_bytes;

use super::print::Others;
use super::search::Union;
use super::{Field, Form, Table, walk};
use crate::bytes::equal;
use crate::codes::{Coded, Codes};
use crate::error::BlockError;
use crate::excerpt::{Short, detach};
use crate::frames::Frames;
use crate::load::Loaded;
use crate::members::Members;
use crate::merge::Merged;
use crate::needle::{Pattern, Place};
use crate::rows::RowSet;
use crate::search::Searcher;

impl Table {
    /// Returns the excerpts of the selected rows. The field with the index `blank` may be empty in them.
    pub(crate) fn shorten(
        &self,
        frames: &Frames<'_>,
        rows: &RowSet,
        shorten: &dyn Shorten,
        blank: Option<usize>,
    ) -> Result<Short, BlockError> {
        let Some(mut plan) = Plan::new(self, frames, rows, shorten)? else {
            return self.printed(frames, rows, Others::None);
        };
        plan.add_rivals()?;
        let Plan { mut kept, is_needed, whole, printed, .. } = plan;
        kept.iter_mut().for_each(|kept| kept.is_blank = Some(kept.at) == blank);
        let (whole, printed) = (whole.finish(), printed.finish());
        if whole.is_empty() && printed.is_empty() {
            return self.combined(frames, rows, &kept);
        }
        let mut ways = vec![Way::Combined; self.row_count];
        printed.iter(self.row_count).for_each(|row| ways[row] = Way::Printed);
        whole.iter(self.row_count).for_each(|row| ways[row] = Way::Whole);
        let (mut short, total) = (Short::default(), rows.len(self.row_count));
        for way in [Way::Combined, Way::Printed, Way::Whole] {
            let members = (0..).zip(rows.iter(self.row_count)).filter(|(_, row)| ways[*row] == way);
            let (places, rows) = members.map(|(place, row)| (place, row as u32)).unzip();
            let members = Members::some(rows, places, total);
            let part = match way {
                _ if members.rows.is_empty() => continue,
                Way::Combined => self.combined(frames, &members.rows, &kept)?,
                Way::Printed => self.printed(frames, &members.rows, Others::Omitted(&is_needed))?,
                Way::Whole => self.printed(frames, &members.rows, Others::None)?,
            };
            part.add_to(&members, &mut short.excerpts, &mut short.detached);
        }
        Ok(short)
    }

    /// Returns the field whose strings a query unwraps, and their indexes, if it decides the label in all selected rows.
    pub(crate) fn source(
        &self,
        frames: &Frames<'_>,
        rows: &RowSet,
        wrapped: &dyn Wrapped,
    ) -> Result<Option<(usize, RowSet)>, BlockError> {
        let Some(Plan { kept, whole, printed, .. }) = Plan::new(self, frames, rows, wrapped.rivals())? else {
            return Ok(None);
        };
        let mut present = Vec::new();
        for Kept { at, .. } in kept {
            let members = self.members(frames, &self.fields[at].cells, rows)?.rows;
            present.extend((!members.is_empty()).then_some((at, members)));
        }
        let has_others = !whole.finish().union(printed.finish()).intersection(rows.clone()).is_empty();
        Ok(present.pop().filter(|(at, members)| {
            let (field, mut path) = (&self.fields[*at], Vec::new());
            self.path_of(field.parent, &mut path);
            path.push(walk::key(self.syntax, self.text(field.lead)));
            let has_all = members.len(field.cells.count) == rows.len(self.row_count);
            has_all && present.is_empty() && !has_others && field.form == Form::Quoted && wrapped.is_source(&path)
        }))
    }

    /// Returns the distinct texts of the rows as their excerpts.
    fn printed(&self, frames: &Frames<'_>, rows: &RowSet, others: Others<'_>) -> Result<Short, BlockError> {
        let loaded = Loaded::Table(Box::new(self.load(frames, rows, others)?));
        let Coded { of, text, ends } = Coded::texts(&loaded, rows.iter(self.row_count));
        Ok(Short { excerpts: Excerpts { text, ends, at: of.unwrap_or_default() }, detached: Detached::default() })
    }

    /// Returns an excerpt for each distinct combination of the kept values. No row may have two values for one label.
    fn combined(&self, frames: &Frames<'_>, rows: &RowSet, kept: &[Kept<'_>]) -> Result<Short, BlockError> {
        let (mut short, total) = (Short::default(), rows.len(self.row_count));
        // For each label, its values, and the field of each value.
        let (mut labels, mut fields_of) = (Vec::new(), Vec::new());
        for kept in kept.chunk_by(|one, other| one.need.label == other.need.label) {
            let (mut merged, mut field_of) = (Merged::default(), Vec::new());
            for Kept { at, need, is_exact, is_blank } in kept {
                let Field { cells, form, .. } = &self.fields[*at];
                let members = self.members(frames, cells, rows)?;
                if !members.rows.is_empty() {
                    let (selected, need) = ((&members.rows, cells.count), (!is_exact).then_some(*need));
                    let reduced = match is_blank {
                        true => Coded { ends: vec![0], ..Coded::default() }.into(),
                        false => self.column(cells)?.1.reduce(frames, selected, need, *form == Form::Quoted)?,
                    };
                    field_of.resize(field_of.len() + reduced.coded.len(), *at);
                    merged.add(reduced, &members, cells.count);
                }
            }
            let reduced = merged.finish(total);
            detach(kept[0].need, reduced.samples, reduced.keys, &Members::all(RowSet::All), &mut short.detached);
            labels.push(reduced.coded);
            fields_of.push(field_of);
        }
        let (Codes { of, distinct }, mut values) = (Codes::combine(&mut labels), Vec::new());
        for codes in distinct {
            values.clear();
            let present = |((code, label), field_of): ((u32, usize), &Vec<usize>)| {
                Some((*field_of.get(code as usize)?, label, code))
            };
            values.extend(codes.into_iter().zip(0..).zip(&fields_of).filter_map(present));
            values.sort_unstable();
            let values = values.iter().map(|(at, label, code)| (&self.fields[*at], labels[*label].value(*code)));
            self.put_excerpt(values, &mut short.excerpts.text);
            short.excerpts.ends.push(u32::try_from(short.excerpts.text.len()).map_err(|_| BlockError::TooLarge)?);
        }
        short.excerpts.at = of.unwrap_or_else(|| vec![0; total]);
        Ok(short)
    }

    /// Appends a row that has only these values.
    fn put_excerpt<'t>(&'t self, values: impl Iterator<Item = (&'t Field, &'t [u8])>, out: &mut Vec<u8>) {
        let mut previous = None;
        for (field, value) in values {
            self.put_gap(previous.replace(field), Some(field), None, out);
            if field.form == Form::Prefixed {
                put_bytes(out, value)
            } else {
                out.extend_from_slice(value)
            }
            out.extend_from_slice(field.form.end());
        }
        self.put_gap(previous, None, (previous.is_none() && self.syntax == Syntax::Logfmt).then_some(b" "), out);
    }
}

/// How the excerpt of a row is made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// From the codes of its values.
    Combined,
    /// By printing the needed fields in their order.
    Printed,
    /// By printing the whole row.
    Whole,
}

/// A field that the excerpts have.
struct Kept<'a> {
    /// Its index in the table.
    at: usize,
    need: &'a ValueNeed,
    /// Whether no value may stand for another, because it can contain fields.
    is_exact: bool,
    /// Whether an empty value stands for all.
    is_blank: bool,
}

/// Finds the needed fields, and the rows whose excerpts cannot be made from codes.
struct Plan<'a, 'f> {
    table: &'a Table,
    frames: &'a Frames<'f>,
    rows: &'a RowSet,
    shorten: &'a dyn Shorten,
    need: LineNeed,
    /// The result of [`Shorten::words`]. None of them is empty.
    words: Option<&'a [Vec<u8>]>,
    /// Sorted by label.
    kept: Vec<Kept<'a>>,
    /// For each field, whether printed excerpts have it.
    is_needed: Vec<bool>,
    whole: Union,
    printed: Union,
}

impl<'a, 'f> Plan<'a, 'f> {
    /// Finds the needed fields. Returns `None` if the query needs whole rows.
    fn new(
        table: &'a Table,
        frames: &'a Frames<'f>,
        rows: &'a RowSet,
        shorten: &'a dyn Shorten,
    ) -> Result<Option<Self>, BlockError> {
        let Some(need) = shorten.lines(table.syntax).filter(|need| table.values_max <= need.values_max) else {
            return Ok(None);
        };
        let [whole, printed] = [(); 2].map(|()| Union::new(table.row_count));
        let (is_needed, kept) = (vec![false; table.fields.len()], Vec::new());
        let words = shorten.words().filter(|words| words.iter().all(|word| !word.is_empty()));
        let mut plan = Self { table, frames, rows, shorten, need, words, kept, is_needed, whole, printed };
        plan.add_fields().map(|()| Some(plan))
    }

    fn add_fields(&mut self) -> Result<(), BlockError> {
        let (table, shorten, mut path, mut parent) = (self.table, self.shorten, Vec::new(), 0);
        // Whether the query needs nothing within each object, once that is known.
        let mut is_unneeded = vec![None; table.objects.len()];
        for (at, field) in table.fields.iter().enumerate() {
            if std::mem::replace(&mut parent, field.parent) != field.parent {
                table.path_of(parent, &mut path);
            }
            let may_hide = self.need.has_hidden_fields && (field.has_pairs || table.text(field.lead).contains(&b'='));
            if *is_unneeded[parent].get_or_insert_with(|| self.is_unneeded(&path)) && !may_hide {
                continue;
            }
            if field.form == Form::Rest {
                self.add_rest(at, &path)?;
                continue;
            }
            let is_exact = self.need.has_hidden_fields && field.has_pairs;
            if is_exact {
                self.add_whole(field, |value| shorten.hides_fields(value))?;
            }
            path.push(walk::key(table.syntax, table.text(field.lead)));
            let need = self.need_of(field.form, &path);
            if let Some(is_unusual) = self.test_in_text(field.form, need)
                && !table.column(&field.cells)?.1.is_plain(self.frames, field.cells.count)?
            {
                self.add_whole(field, is_unusual)?;
            }
            match need {
                Need::Nothing => {}
                Need::Value(need) => {
                    self.is_needed[at] = true;
                    self.kept.push(Kept { at, need, is_exact, is_blank: false });
                    self.frames.storage.note_column(&path);
                }
                Need::Line => self.whole.add(table.column(&field.cells)?.0.rows(self.frames)?),
            }
            path.pop();
        }
        if table.ambiguous.count > 0 && self.is_needed.contains(&true) {
            self.whole.add(table.column(&table.ambiguous)?.0.rows(self.frames)?);
        }
        self.kept.sort_by_key(|kept| kept.need.label);
        Ok(())
    }

    /// Whether the query needs nothing within the object at a path. A wide table has most of its fields in such objects.
    fn is_unneeded(&self, path: &[&[u8]]) -> bool {
        !path.is_empty() && !path.iter().any(|key| key.contains(&b'=')) && !self.shorten.may_need_within(path)
    }

    fn need_of(&self, form: Form, path: &[&[u8]]) -> Need<'a> {
        match (form == Form::Malformed && !self.shorten.reads_text(), self.need.skips_malformed) {
            (false, _) if !path.iter().any(|key| self.may_matter(key)) => Need::Nothing,
            (false, _) => self.shorten.field(self.table.syntax, path),
            (true, true) => Need::Nothing,
            (true, false) => Need::Line,
        }
    }

    /// Returns a test for the values whose rows are needed whole, if the query reads logfmt as ordinary text.
    fn test_in_text(&self, form: Form, need: Need<'_>) -> Option<fn(&[u8]) -> bool> {
        match (form, need) {
            _ if !self.shorten.reads_text() => None,
            (Form::Word | Form::Malformed, Need::Value(_)) => Some(|value| !is_plain_value(value)),
            (Form::Malformed, Need::Nothing) => Some(has_signs),
            _ => None,
        }
    }

    /// Whether a path with this key may be needed. This is much faster than asking the query about each path of a wide table.
    fn may_matter(&self, key: &[u8]) -> bool {
        let Some(words) = self.words else { return true };
        // A word is a whole run of letters and digits, so `ms` does not make the members of `items` candidates.
        let is_word = |run: &[u8]| words.iter().any(|word| equal(word, run));
        key.split(|byte| !byte.is_ascii_alphanumeric()).any(is_word)
            || key.iter().any(|byte| matches!(byte, b'\\' | b'#' | b'=' | b';'))
    }

    /// Finds the rows in which the value of a field `needs_line`.
    fn add_whole(&mut self, field: &Field, needs_line: impl Fn(&[u8]) -> bool) -> Result<(), BlockError> {
        let (members, count) = (self.table.members(self.frames, &field.cells, self.rows)?, field.cells.count);
        let coded = self.table.column(&field.cells)?.1.code(self.frames, (&members.rows, count))?;
        let hides = Vec::from_iter((0..coded.len() as u32).map(|code| needs_line(coded.value(code))));
        for at in (0..members.rows.len(count)).filter(|at| hides[coded.of.as_ref().map_or(0, |of| of[*at] as usize)]) {
            self.whole.add_row(self.rows.row(members.place(at)));
        }
        Ok(())
    }

    /// Looks for needed paths in a field of rare members. `path` leads to their object.
    fn add_rest(&mut self, at: usize, path: &[&[u8]]) -> Result<(), BlockError> {
        let (table, shorten, field) = (self.table, self.shorten, &self.table.fields[at]);
        let candidates = self.rest_candidates(field, path)?.intersection(self.rows.clone());
        if candidates.is_empty() {
            return Ok(());
        }
        let has_pairs = self.need.has_hidden_fields && field.has_pairs;
        table.visit_rest(self.frames, field, &candidates, &mut |row, path, form, value| {
            let need = self.need_of(form, path);
            match need {
                Need::Nothing => {}
                Need::Value(_) => {
                    self.is_needed[at] = true;
                    self.printed.add_row(row as u32);
                }
                Need::Line => self.whole.add_row(row as u32),
            }
            if (has_pairs && shorten.hides_fields(value))
                || self.test_in_text(form, need).is_some_and(|test| test(value))
            {
                self.whole.add_row(row as u32);
            }
        })
    }

    /// Returns the rows in which a field of rare members may have a needed one.
    fn rest_candidates(&self, field: &Field, path: &[&[u8]]) -> Result<RowSet, BlockError> {
        let is_strict = self.table.syntax == Syntax::Logfmt && !self.need.skips_malformed;
        let is_open = is_strict || path.iter().any(|key| self.may_matter(key));
        let Some(words) = self.words.filter(|_| !is_open) else { return Ok(RowSet::All) };
        let (presence, column) = self.table.column(&field.cells)?;
        // Only this escape can stand for a letter or a digit.
        let escape = (self.table.syntax == Syntax::Json).then_some(&b"\\u"[..]);
        let pair = (self.need.has_hidden_fields && field.has_pairs).then_some(&b"="[..]);
        let list = (self.table.syntax == Syntax::Logfmt && self.shorten.reads_text()).then_some(&b";"[..]);
        let (searcher, mut found) = (Searcher { frames: self.frames }, RowSet::none());
        for word in words.iter().map(Vec::as_slice).chain(escape).chain(pair).chain(list) {
            let pattern = Pattern::new(word, Place::Anywhere, false);
            found = found.union(searcher.search(column, field.cells.count, &pattern, RowSet::All)?);
        }
        presence.rows_of(self.frames, found)
    }

    /// Finds the rows that have several values for one label. Their order matters.
    fn add_rivals(&mut self) -> Result<(), BlockError> {
        let table = self.table;
        for rivals in
            self.kept.chunk_by(|one, other| one.need.label == other.need.label).filter(|rivals| rivals.len() > 1)
        {
            let mut counts = vec![0u8; table.row_count];
            for kept in rivals {
                let rows = table.column(&table.fields[kept.at].cells)?.0.rows(self.frames)?;
                rows.iter(table.row_count).for_each(|row| counts[row] = counts[row].saturating_add(1));
            }
            if counts.iter().copied().fold(0, u8::max) > 1 {
                self.printed.add(RowSet::All.filter(table.row_count, |row| counts[row] > 1));
            }
        }
        Ok(())
    }
}
