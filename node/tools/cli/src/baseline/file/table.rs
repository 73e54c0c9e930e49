//! Samples the rows of a CSV file that have values, without empty lines, comments, repeated headers and a footer.

use std::io::{self, Read};

use super::layout::{Layout, Row, reader};
use super::sample::Sample;

/// A CSV file.
pub(super) struct Table {
    pub(super) layout: Layout,
    pub(super) sample: Sample<Row>,
}

impl Table {
    pub(super) fn read(input: impl Read, layout: Layout) -> io::Result<Self> {
        // A quote that is never closed hides this line.
        let end = format!("\n{END}\n");
        let mut reader = reader(input.chain(end.as_bytes()).take(0), layout.separator);
        let mut table = Self { layout, sample: Sample::new() };
        let (mut row, mut footer) = (Row::default(), Vec::new());
        loop {
            reader.get_mut().set_limit(ROW_BYTES_MAX);
            let line = row.line;
            let is_read = row.read(&mut reader);
            if reader.get_ref().limit() == 0 {
                // Only a quoted cell has line feeds.
                let has_lines = row.cells.as_slice().contains('\n');
                let advice =
                    if has_lines { "a quote in it may never be closed" } else { "leave out its large columns" };
                let limit = ROW_BYTES_MAX >> 20;
                return Err(io::Error::other(format!(
                    "the row after line {line} exceeds the limit of {limit} MiB for a row; {advice}"
                )));
            }
            if !is_read? || row.cells.as_slice().ends_with(&end) {
                return Err(io::Error::other(format!("a quote after line {line} is never closed")));
            }
            if row.cells.as_slice() == END {
                break;
            }
            if !table.has_values(&row) {
                continue;
            }
            if table.may_be_footer(&row) && footer.len() < FOOTER_ROWS_MAX {
                footer.push(row.clone());
                continue;
            }
            footer.drain(..).try_for_each(|row| table.add(&row))?;
            table.add(&row)?;
        }
        let note = |row: &Row| format!("the rows from line {} on are left out as a footer", row.line);
        table.layout.notes.extend(footer.first().map(note));
        Ok(table)
    }

    fn has_values(&self, row: &Row) -> bool {
        let Layout { names, header, last_line, .. } = &self.layout;
        // pandas writes a missing value of a single column as `""`.
        let is_empty = row.filled().next().is_none() && (names.len() > 1 || !row.cells.as_slice().is_empty());
        let is_header =
            header.iter().any(|it| it.cells == row.cells && !it.cell(it.cells.len() - 1).starts_with(char::is_numeric));
        row.line > *last_line && !is_empty && !row.is_comment(names.len()) && !is_header
    }

    /// Returns whether a row has sums, or a remark such as `(100 rows)`.
    fn may_be_footer(&self, row: &Row) -> bool {
        let width = self.layout.names.len();
        let is_remark = row.filled().count() == 1 && width > 1 && (row.cells.len() == 1 || row.cell(0).contains(' '));
        is_remark || SUMS.iter().any(|word| row.cell(0).trim_end_matches(':').eq_ignore_ascii_case(word))
    }

    /// Some programs leave out the empty cells at the end of a row. Further cells would move values to other columns.
    fn add(&mut self, row: &Row) -> io::Result<()> {
        let (names, line) = (&self.layout.names, row.line);
        if row.cells.len() > names.len() && row.filled().any(|(column, _)| column >= names.len()) {
            return Err(io::Error::other(format!(
                "line {line} has {} values, and the header {}; put values with {:?} in quotes, or check --header",
                row.cells.len(),
                names.len(),
                char::from(self.layout.separator)
            )));
        }
        if row.cells.len() < names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)
            && !self.layout.notes.iter().any(|note| note.ends_with(SHORT))
        {
            self.layout.notes.push(format!("line {line} {SHORT}"));
        }
        let bytes = || row.filled().map(|(column, cell)| names[column].len() + cell.len() + r#""":"","#.len()).sum();
        // Empty cells and spaces take memory, too.
        self.sample.add(|| (usize::max(bytes(), row.cells.len() + row.cells.as_slice().len()), row.clone()));
        Ok(())
    }
}

const END: &str = "\0end";
const SHORT: &str = "is the first with fewer values than the header; the last ones count as missing";
const SUMS: &[&str] = &["total", "totals", "grand total", "sum", "summe", "gesamt"];
/// Maximum rows of a footer. More are values.
const FOOTER_ROWS_MAX: usize = 5;
/// Maximum size of a row.
const ROW_BYTES_MAX: u64 = 16 << 20;
