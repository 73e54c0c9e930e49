//! Selects the lines and the metadata of a block that are stored in tables.

use logmesh_base::rows::Syntax;

use super::encode::put_table;
use super::tree::Tree;
use super::{Form, walk};
use crate::bytes::{Span, Values};
use crate::encode::Level;
use crate::error::BlockError;
use crate::limits::{ROW_VALUES_MAX, SHAPE_ROWS_MIN, TEXT_BYTES_MAX};
use crate::rows::Rows;
use crate::writer::Writer;

/// The descriptions of a block's tables.
#[derive(Default)]
pub(crate) struct Tables {
    /// The tables of lines.
    pub(crate) lines: Vec<Vec<u8>>,
    /// For each line, the number of its table from 1 on, or 0.
    pub(crate) table_of: Vec<u8>,
    /// Empty if the metadata is stored as a list.
    pub(crate) metadata: Vec<u8>,
}

impl Tables {
    /// Writes the columns of all tables. Overwrites the directory of `writer`.
    pub(crate) fn put(
        writer: &mut Writer,
        level: &mut Level,
        rows: &Rows<'_>,
        lines: Values<'_>,
    ) -> Result<Self, BlockError> {
        let (mut trees, mut members) = ([Syntax::Json, Syntax::Logfmt].map(Tree::new), Vec::new());
        let mut tables = Self { table_of: Vec::with_capacity(lines.len()), ..Self::default() };
        for line in lines.spans {
            let syntax =
                walk::line(&lines.buffer[..(line.start + line.len) as usize], line.start as usize, &mut members);
            let values = || members.iter().filter(|member| member.form != Form::Object).count();
            let syntax = syntax.filter(|_| members.len() <= ROW_VALUES_MAX || values() <= ROW_VALUES_MAX);
            let at = syntax.map(|syntax| usize::from(syntax != Syntax::Json));
            at.into_iter().for_each(|at| trees[at].add(lines.buffer, *line, &members));
            tables.table_of.push(at.map_or(0, |at| at as u8 + 1));
        }
        let mut numbers = [0; 3];
        for (tree, number) in trees.into_iter().zip(&mut numbers[1..]) {
            if tree.row_count() >= SHAPE_ROWS_MIN as usize {
                tables.lines.push(put_table(writer, level, lines.buffer, tree)?);
                *number = tables.lines.len() as u8;
            }
        }
        tables.table_of.iter_mut().for_each(|table| *table = numbers[usize::from(*table)]);
        if let Some((buffer, tree)) = metadata_tree(rows) {
            tables.metadata = put_table(writer, level, &buffer, tree)?;
        }
        Ok(tables)
    }
}

/// Returns the distinct metadata in one buffer, and the members of each row. Returns `None` if a list is smaller and faster
/// to read, or if the metadata does not fit a table.
fn metadata_tree(rows: &Rows<'_>) -> Option<(Vec<u8>, Tree)> {
    let total = || rows.metadata_at.iter().map(|at| rows.metadata[*at as usize].len()).sum::<usize>();
    if rows.metadata.len() <= LISTED_MAX || rows.metadata_at.is_empty() || total() > TEXT_BYTES_MAX {
        return None;
    }
    let (buffer, mut end) = (rows.metadata.concat(), 0);
    let spans = Vec::from_iter(rows.metadata.iter().map(|value| {
        end += value.len();
        Span::new(end - value.len(), end)
    }));
    let (mut tree, mut members) = (Tree::new(Syntax::Metadata), Vec::new());
    for span in rows.metadata_at.iter().map(|at| spans[*at as usize]) {
        walk::metadata(&buffer[..(span.start + span.len) as usize], span.start as usize, &mut members)?;
        if members.len() > ROW_VALUES_MAX {
            return None;
        }
        tree.add(&buffer, span, &members);
    }
    Some((buffer, tree))
}

/// Maximum distinct metadata that is stored as a list.
const LISTED_MAX: usize = 64;
