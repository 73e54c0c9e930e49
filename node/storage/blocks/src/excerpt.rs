//! Shortens lines to the values that a query needs, without rebuilding the lines. Only the columns of these values are
//! read. Many rows have equal values, so there are far fewer distinct excerpts than rows.

use logmesh_base::captures::Capturing;
use logmesh_base::rows::{Detached, Excerpts, KeptValue, Keys, Shorten, Syntax, Template, TextShape, ValueNeed};

use crate::block::Block;
use crate::bytes::groups;
use crate::codes::Codes;
use crate::column::{Kind, Shape};
use crate::error::BlockError;
use crate::limits::TEXT_BYTES_MAX;
use crate::members::{Members, members};
use crate::merge::add_keys;
use crate::plain::all;
use crate::prune::prune;
use crate::reduce::Reduced;
use crate::rows::RowSet;

impl Block<'_> {
    /// Returns the excerpts of the selected lines. `shorten` determines the form of the excerpts. A line that it cannot
    /// shorten becomes an excerpt as it is. Adds the values that the excerpts lack to `detached`.
    pub fn excerpts(
        &self,
        rows: &RowSet,
        shorten: &dyn Shorten,
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        match (shorten.captures(), shorten.text_captures()) {
            (Some(capturing), _) => self.captures(rows, capturing, detached),
            (None, Some(capturing)) => self.captures_or_fields(rows, (capturing, shorten), detached),
            (None, None) => self.fields(rows, shorten, detached),
        }
    }

    /// Returns the captures of the lines that have some, and the fields of the others.
    fn captures_or_fields(
        &self,
        rows: &RowSet,
        (capturing, shorten): (&dyn Capturing, &dyn Shorten),
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        let may_match = |shape: &Shape| {
            shape.table().is_none() && matches!(shape.kind, Kind::Text | Kind::Quoted) && shape.skeleton.contains(&b'"')
        };
        let is_candidate: Vec<bool> = self.directory.lines.shapes.iter().map(may_match).collect();
        if !is_candidate.contains(&true) {
            return self.fields(rows, shorten, detached);
        }
        let candidates = if is_candidate.contains(&false) {
            let shapes = &self.places()?.shape;
            self.some_of(rows, |_, row| is_candidate[usize::from(shapes[row])])
        } else {
            Members::all(rows.clone())
        };
        let (mut excerpts, mut short) = (Excerpts::default(), Short::default());
        if !candidates.rows.is_empty() {
            short.excerpts = self.captures(&candidates.rows, capturing, &mut short.detached)?;
            short.add_to(&candidates, &mut excerpts, detached);
        }
        // The first excerpt has no captures.
        let others =
            self.some_of(rows, |place, _| excerpts.at.get(place).is_none_or(|at| matches!(*at, 0 | Keys::NONE)));
        if !others.rows.is_empty() {
            let mut short = Short::default();
            short.excerpts = self.fields(&others.rows, shorten, &mut short.detached)?;
            short.add_to(&others, &mut excerpts, detached);
        }
        Ok(excerpts)
    }

    /// Returns the selected rows that `keeps` accepts. It gets the place among the selected rows, and the row.
    fn some_of(&self, rows: &RowSet, keeps: impl Fn(usize, usize) -> bool) -> Members {
        let kept = rows.iter(self.row_count).enumerate().filter(|(place, row)| keeps(*place, *row));
        let (places, kept) = kept.map(|(place, row)| (place as u32, row as u32)).unzip();
        Members::some(kept, places, rows.len(self.row_count))
    }

    /// Returns the excerpts with the needed fields.
    fn fields(&self, rows: &RowSet, shorten: &dyn Shorten, detached: &mut Detached) -> Result<Excerpts, BlockError> {
        let mut excerpts = Excerpts::default();
        let shapes = &self.directory.lines.shapes;
        let places = if shapes.len() > 1 { Some(self.places_of(rows)?) } else { None };
        for (shape, members) in shapes.iter().zip(members(places.as_deref(), shapes.len(), rows)) {
            if members.rows.is_empty() {
                continue;
            }
            if let Some(table) = shape.table() {
                table.shorten(&self.frames, &members.rows, shorten, None)?.add_to(&members, &mut excerpts, detached);
                continue;
            }
            match template(shape.kind, &shape.skeleton, shorten) {
                Some(template) if !self.hides_fields(shape, &template, shorten)? => {
                    self.add_short(shape, &template, &members, (&mut excerpts, detached))?;
                }
                Some(_) | None => self.add_whole(shape, &members, &mut excerpts)?,
            }
        }
        Ok(excerpts)
    }

    /// Returns whether the query may need fields inside the values of a shape.
    fn hides_fields(&self, shape: &Shape, template: &Template, shorten: &dyn Shorten) -> Result<bool, BlockError> {
        if shape.kind == Kind::Logfmt && shorten.reads_text() {
            let words = template.values.iter().filter(|it| !it.is_quoted).filter_map(|it| shape.columns.get(it.value));
            return Ok(!all(words, |column| column.is_plain(&self.frames, shape.row_count))?);
        }
        if !has_hidden_fields(shape.kind, shorten) {
            return Ok(false);
        }
        for column in shape.columns.iter().filter(|column| groups(b" =") & !column.groups() == 0) {
            let coded = column.code(&self.frames, (&RowSet::All, shape.row_count))?;
            if (0..coded.len() as u32).any(|code| shorten.hides_fields(coded.value(code))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds an excerpt for each distinct combination of the needed values.
    fn add_short(
        &self,
        shape: &Shape,
        template: &Template,
        members: &Members,
        (excerpts, detached): (&mut Excerpts, &mut Detached),
    ) -> Result<(), BlockError> {
        let mut columns = Vec::with_capacity(template.values.len());
        for KeptValue { value, is_quoted, needed, .. } in &template.values {
            let column = shape.columns.get(*value).ok_or(BlockError::Inconsistent)?;
            let rows = (&members.rows, shape.row_count);
            let Reduced { coded, samples, keys } = column.reduce(&self.frames, rows, needed.as_ref(), *is_quoted)?;
            if let Some(need) = needed {
                detach(need, samples, keys, members, detached);
            }
            columns.push(coded);
        }
        let Codes { of, distinct } = Codes::combine(&mut columns);
        let first = excerpts.ends.len() as u32;
        for combination in distinct {
            for ((KeptValue { before, .. }, column), code) in template.values.iter().zip(&columns).zip(combination) {
                excerpts.text.extend_from_slice(before);
                excerpts.text.extend_from_slice(column.value(code));
            }
            excerpts.text.extend_from_slice(&template.end);
            excerpts.ends.push(excerpts.text.len() as u32);
        }
        let mut of = of.unwrap_or_else(|| vec![0; members.rows.len(shape.row_count)]);
        if first > 0 {
            of.iter_mut().for_each(|code| *code += first);
        }
        members.assign(of, &mut excerpts.at, 0);
        Ok(())
    }

    /// Adds an excerpt for each line, which contains the whole line.
    fn add_whole(&self, shape: &Shape, members: &Members, excerpts: &mut Excerpts) -> Result<(), BlockError> {
        let loaded = shape.load(&self.frames)?;
        let first = excerpts.ends.len() as u32;
        let count = members.rows.len(shape.row_count);
        for row in members.rows.iter(shape.row_count) {
            loaded.print(row, &mut excerpts.text);
            excerpts.ends.push(excerpts.text.len() as u32);
            if excerpts.text.len() > 2 * TEXT_BYTES_MAX {
                return Err(BlockError::Damaged);
            }
        }
        members.assign((first..first + count as u32).collect(), &mut excerpts.at, 0);
        Ok(())
    }
}

/// Returns the form of the excerpts of a shape, or `None` if its lines are needed as they are.
pub(crate) fn template(kind: Kind, skeleton: &[u8], shorten: &dyn Shorten) -> Option<Template> {
    match kind {
        Kind::Json => prune(Syntax::Json, skeleton, shorten),
        Kind::Logfmt => prune(Syntax::Logfmt, skeleton, shorten),
        Kind::Text | Kind::Quoted => shorten.text(&TextShape { skeleton, has_quoted_values: kind == Kind::Quoted }),
        Kind::Whole | Kind::Tokens => None,
    }
}

/// Returns whether the query can find fields inside the values of lines of this kind.
pub(crate) fn has_hidden_fields(kind: Kind, shorten: &dyn Shorten) -> bool {
    kind == Kind::Json && shorten.lines(Syntax::Json).is_some_and(|need| need.has_hidden_fields)
}

/// Moves the samples and keys of a shape's rows to their columns.
pub(crate) fn detach(need: &ValueNeed, samples: Vec<f64>, keys: Keys, members: &Members, detached: &mut Detached) {
    if let Some(column) = need.sample.filter(|_| !samples.is_empty()) {
        members.assign(samples, detached.samples_mut(column), f64::NAN);
    }
    if let Some(column) = need.key.filter(|_| !keys.at.is_empty()) {
        add_keys(keys, members, detached.keys_mut(column));
    }
}

/// The excerpts of some rows, and the values that they lack.
#[derive(Default)]
pub(crate) struct Short {
    pub(crate) excerpts: Excerpts,
    pub(crate) detached: Detached,
}

impl Short {
    /// Adds these rows to all selected rows.
    pub(crate) fn add_to(self, members: &Members, excerpts: &mut Excerpts, detached: &mut Detached) {
        let Excerpts { text, ends, at } = self.excerpts;
        // Excerpts are stored like keys.
        let Excerpts { text: all_text, ends: all_ends, at: all_at } = std::mem::take(excerpts);
        let mut all = Keys { text: all_text, ends: all_ends, at: all_at };
        add_keys(Keys { text, ends, at }, members, &mut all);
        *excerpts = Excerpts { text: all.text, ends: all.ends, at: all.at };
        for (column, samples) in
            self.detached.samples.into_iter().enumerate().filter(|(_, samples)| !samples.is_empty())
        {
            members.assign(samples, detached.samples_mut(column), f64::NAN);
        }
        for (column, keys) in self.detached.keys.into_iter().enumerate().filter(|(_, keys)| !keys.at.is_empty()) {
            add_keys(keys, members, detached.keys_mut(column));
        }
    }
}
