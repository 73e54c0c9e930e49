//! Shortens lines to the values that a query needs, without rebuilding the lines. Only the columns of these values are
//! read. Many rows have equal values, so there are far fewer distinct excerpts than rows.

use std::ops::Range;

use logmesh_protocol::rows::{Excerpts, KeptValue, Shorten, Structure, Syntax, Template};

use crate::block::Block;
use crate::codes::Codes;
use crate::column::{Kind, Shape};
use crate::error::BlockError;
use crate::limits::TEXT_BYTES_MAX;
use crate::members::{Members, members};
use crate::rows::RowSet;

impl Block<'_> {
    /// Returns the excerpts of the selected lines. `shorten` determines the form of the excerpts. A line that it cannot
    /// shorten becomes an excerpt as it is.
    pub fn excerpts(&self, rows: &RowSet, shorten: &Shorten<'_>) -> Result<Excerpts, BlockError> {
        let mut excerpts = Excerpts::default();
        let shapes = &self.directory.lines.shapes;
        let places = if shapes.len() > 1 { Some(self.places()?) } else { None };
        for (shape, members) in shapes.iter().zip(members(places, shapes.len(), rows)) {
            if members.rows.is_empty() {
                continue;
            }
            match template(shape.kind, &shape.skeleton, shorten) {
                Some(template) => self.add_short(shape, &template, &members, &mut excerpts)?,
                None => self.add_whole(shape, &members, &mut excerpts)?,
            }
        }
        Ok(excerpts)
    }

    /// Adds an excerpt for each distinct combination of the needed values.
    fn add_short(
        &self,
        shape: &Shape,
        template: &Template,
        members: &Members,
        excerpts: &mut Excerpts,
    ) -> Result<(), BlockError> {
        let mut columns = Vec::with_capacity(template.values.len());
        for KeptValue { value, needed, is_sample, .. } in &template.values {
            let column = shape.columns.get(*value).ok_or(BlockError::Inconsistent)?;
            if *is_sample && let Some(numbers) = column.floats(&self.frames, &members.rows)? {
                members.assign(numbers, &mut excerpts.numbers, f64::NAN);
            }
            columns.push(column.code(&self.frames, (&members.rows, shape.row_count), needed)?);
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
pub(crate) fn template(kind: Kind, skeleton: &[u8], shorten: &Shorten<'_>) -> Option<Template> {
    let syntax = match kind {
        Kind::Json => Syntax::Json,
        Kind::Logfmt => Syntax::Logfmt,
        Kind::Whole | Kind::Text | Kind::Quoted => return None,
    };
    let mut sample = Vec::with_capacity(skeleton.len() * 2);
    let mut values: Vec<Range<usize>> = Vec::new();
    for byte in skeleton {
        if *byte == 0 {
            let start = sample.len();
            sample.extend_from_slice(values.len().to_string().as_bytes());
            values.push(start..sample.len());
        } else {
            sample.push(*byte);
        }
    }
    let template = shorten(&Structure { syntax, sample: &sample, values: &values })?;
    let constant: usize = template.values.iter().map(|kept| kept.before.len()).sum::<usize>() + template.end.len();
    // Excerpts must not take much more memory than the lines.
    (constant <= skeleton.len() + SURPLUS_BYTES_MAX).then_some(template)
}

/// Maximum bytes of constant text that an excerpt may have in addition to that of its line.
const SURPLUS_BYTES_MAX: usize = 16;
