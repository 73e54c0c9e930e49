//! Finds the separator and the header of a CSV file in its beginning, and reads its records.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use csv::StringRecord;
use logmesh_analysis::compare::is_missing;

use super::numbers::{is_number, is_unit};

/// The structure of a CSV file.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) separator: u8,
    /// The names of the columns. A column without one is left out.
    pub(super) names: Vec<String>,
    /// The rows that have the names.
    pub(super) header: Vec<Row>,
    /// The number of the last line that precedes the values.
    pub(super) last_line: u64,
    pub(super) notes: Vec<String>,
}

/// A record of a CSV file.
#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    /// The number of its first line.
    pub(super) line: u64,
    pub(super) cells: StringRecord,
}

/// The first rows of a file.
struct Head {
    rows: Vec<Row>,
    /// The most frequent number of cells.
    width: usize,
    /// Whether each column has mostly numbers.
    is_numeric: Vec<bool>,
    /// Number of columns that have a cell.
    used: usize,
}

impl Layout {
    /// `chosen` has the lines of the header, if the user has named them.
    pub(super) fn of(head: &[u8], chosen: &[u64]) -> io::Result<Self> {
        let separator = separator(head, chosen);
        let rows = rows(head, separator, chosen);
        if let Some(row) = rows.iter().find(|row| row.cells.len() > COLUMNS_MAX) {
            return Err(io::Error::other(format!("line {} has more than {COLUMNS_MAX} columns", row.line)));
        }
        let head = Head::new(rows);
        let header = if chosen.is_empty() { head.find_header()? } else { head.rows_at(chosen)? };
        let (first, last) = (header[0].line, header[header.len() - 1].line);
        let mut notes = Vec::new();
        let following = head.rows.iter().filter(|row| row.line > last);
        let last_line = following.take_while(|row| head.has_names(row)).last().map_or(last, |row| row.line);
        if chosen.is_empty() && head.rows[0].line < first {
            notes.push(format!(
                "line {first} is read as the header, and those above it are left out; --header names another"
            ));
        }
        if chosen.is_empty() && header.len() > 1 {
            notes.push(format!("the names in lines {first} to {last} are joined; --header {last} takes only the last"));
        }
        if last_line > last {
            notes
                .push(format!("the values are read after line {last_line}, which has texts in all columns of numbers"));
        }
        let mut names = joined(&header)?;
        // R's `write.table` has no cell above the names of the rows.
        let has_more = |row: &Row| row.cells.len() == names.len() + 1 && !row.cell(names.len()).is_empty();
        if head.rows.iter().filter(|row| row.line > last_line).all(has_more) {
            names.insert(0, String::new());
        }
        Ok(Self { separator, names, header, last_line, notes })
    }
}

impl Row {
    /// Reads the next record, and returns whether there is one. All lines must end with a line feed.
    pub(super) fn read(&mut self, reader: &mut csv::Reader<impl Read>) -> io::Result<bool> {
        let is_read = reader.read_record(&mut self.cells)?;
        self.line = reader.position().line().saturating_sub(1 + self.cells.as_slice().matches('\n').count() as u64);
        Ok(is_read)
    }

    pub(super) fn cell(&self, column: usize) -> &str {
        self.cells.get(column).unwrap_or_default().trim()
    }

    /// Returns the cells that are not empty, with their columns.
    pub(super) fn filled(&self) -> impl Iterator<Item = (usize, &str)> {
        self.cells.iter().map(str::trim).enumerate().filter(|(_, cell)| !cell.is_empty())
    }

    pub(super) fn is_comment(&self, width: usize) -> bool {
        let is_marked = self.cell(0).starts_with('#') && !is_missing(self.cell(0));
        is_marked && (self.cells.len() != width || (width > 1 && self.filled().count() == 1))
    }

    fn has_repetitions(&self) -> bool {
        self.filled().map(|(_, cell)| cell).collect::<BTreeSet<_>>().len() < self.filled().count()
    }
}

impl Head {
    fn new(rows: Vec<Row>) -> Self {
        let (width, later) = (usual_width(&rows).0, &rows[rows.len().div_ceil(3)..]);
        let is_numeric = |column| {
            let cells = || later.iter().map(|row| row.cell(column)).filter(|cell| is_value(cell));
            2 * cells().filter(|cell| is_number(cell)).count() > cells().count()
        };
        let used = (0..width).filter(|column| rows.iter().any(|row| !row.cell(*column).is_empty())).count();
        Self { width, is_numeric: (0..width).map(is_numeric).collect(), used, rows }
    }

    fn rows_at(&self, lines: &[u64]) -> io::Result<Vec<Row>> {
        let find = |line: &u64| {
            let row = self.rows.iter().find(|row| row.line == *line).cloned();
            row.ok_or_else(|| io::Error::other(format!("line {line} is empty or too far down; check --header")))
        };
        BTreeSet::from_iter(lines).into_iter().map(find).collect()
    }

    /// Returns the first row that names most columns, and those next to it that belong to the header.
    fn find_header(&self) -> io::Result<Vec<Row>> {
        let at = self.rows.iter().position(|row| self.is_wide(row));
        let at = at.ok_or_else(|| io::Error::other("it has no line that names the columns"))?;
        let (first, following) = (&self.rows[at], &self.rows[at + 1..]);
        if self.has_values(first, following) {
            let line = first.line;
            return Err(io::Error::other(format!(
                "line {line} has values, not the names of the columns; add a header, or confirm it with --header {line}"
            )));
        }
        let above = self.rows[..at].last().filter(|row| row.line + 1 == first.line && self.has_groups(row));
        let below = following.iter().take_while(|row| self.has_names(row) && !self.has_units(row));
        let below = below.filter(|row| row.cells != first.cells);
        let header = Vec::from_iter(above.into_iter().chain([first]).chain(below).cloned());
        // Names that repeat are those of groups, or tell nothing without them.
        if header.len() == 1 || header.iter().any(Row::has_repetitions) {
            return Ok(header);
        }
        let [one, other] = [header[0].line, header[1].line];
        Err(io::Error::other(format!(
            "lines {one} and {other} both look like a header; choose the names that the logs have with --header {one} or \
             --header {other}, or join them with --header {one},{other}"
        )))
    }

    fn is_wide(&self, row: &Row) -> bool {
        // The index of pandas has no name.
        let named = row.filled().count() + usize::from(row.cell(0).is_empty() && self.used == 2);
        let is_remark = row.is_comment(self.width) || (row.cell(0).ends_with(':') && named < self.used);
        2 * named > self.used && row.cells.len() + 1 >= self.width && !is_remark
    }

    /// Returns whether a row is like the `following` ones. Names can be numbers if they count up, as years do.
    fn has_values(&self, row: &Row, following: &[Row]) -> bool {
        let cells = Vec::from_iter(self.above_numbers(row));
        let whole = Vec::from_iter(cells.iter().filter_map(|cell| cell.parse::<u32>().ok()));
        let counts_up =
            whole.len() > 1 && whole.array_windows::<2>().all(|[one, next]| next.checked_sub(*one) == Some(1));
        let recurs = |(column, cell): &(usize, &str)| {
            following.iter().any(|it| it.cell(*column) == *cell && it.cells != row.cells)
        };
        match cells.is_empty() {
            true => row.filled().all(|cell| recurs(&cell)),
            false => cells.iter().all(|cell| is_number(cell)) && !(counts_up && whole.len() == cells.len()),
        }
    }

    /// Returns whether a row has texts where the others have numbers. A single one may be a value such as `unknown`.
    fn has_names(&self, row: &Row) -> bool {
        let cells = Vec::from_iter(self.above_numbers(row));
        let later = self.rows.iter().filter(|it| it.line > row.line).flat_map(|it| &it.cells);
        let usual = LazyCell::new(|| BTreeSet::from_iter(later));
        let is_name =
            |cell: &&str| !cell.starts_with(|c: char| c.is_ascii_digit()) && !is_number(cell) && !usual.contains(cell);
        !cells.is_empty() && cells.iter().all(is_name) && !row.is_comment(self.width)
    }

    fn has_units(&self, row: &Row) -> bool {
        self.above_numbers(row).all(is_unit)
    }

    /// Returns whether a row looks like merged cells above the names.
    fn has_groups(&self, row: &Row) -> bool {
        let is_name = |cell: &str| !cell.ends_with(':') && !cell.starts_with(|c: char| c.is_ascii_digit() || c == '#');
        row.cells.len() == self.width && row.filled().count() > 1 && row.filled().all(|(_, cell)| is_name(cell))
    }

    fn above_numbers<'r>(&self, row: &'r Row) -> impl Iterator<Item = &'r str> {
        let cells = row.cells.iter().map(str::trim).zip(&self.is_numeric);
        cells.filter(|(cell, is_numeric)| **is_numeric && is_value(cell)).map(|(cell, _)| cell)
    }
}

pub(super) fn reader<R: Read>(input: R, separator: u8) -> csv::Reader<R> {
    csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(input)
}

/// Returns the separator that Excel's first line names, or else the one that gives the most rows the same width.
fn separator(head: &[u8], chosen: &[u64]) -> u8 {
    if let [b's', b'e', b'p', b'=', sign, ..] | [b'"', b's', b'e', b'p', b'=', sign, ..] = head {
        return *sign;
    }
    let lines = rows(head, 0, chosen);
    // A single column may have decimal commas.
    let is_single = lines.iter().skip(1).all(|row| is_number(row.cell(0)) || !is_value(row.cell(0)));
    if is_single && lines.first().is_some_and(|row| !row.cell(0).contains(',')) {
        return b';';
    }
    let regularity = |separator: &u8| {
        let rows = rows(head, *separator, chosen);
        let (width, count) = usual_width(&rows);
        let has_numbers = || rows.last().is_some_and(|row| row.cells.iter().any(is_number));
        (width > 1 && (*separator != b' ' || (count + 1 >= rows.len() && has_numbers()))).then_some(count)
    };
    // The last of equals wins. Values have commas more often than tabs.
    let best = |signs: &[u8]| signs.iter().filter_map(|sign| Some((regularity(sign)?, *sign))).max_by_key(|it| it.0);
    best(b"|,;\t").or_else(|| best(b" ")).map_or(b',', |(_, sign)| sign)
}

/// Returns the first rows that are not empty, from the chosen header on.
fn rows(head: &[u8], separator: u8, chosen: &[u64]) -> Vec<Row> {
    let (mut reader, mut row, mut rows) = (reader(head.chain(&b"\n"[..]), separator), Row::default(), Vec::new());
    while rows.len() < HEAD_ROWS && row.read(&mut reader).is_ok_and(|is_read| is_read) {
        let is_hint = row.line == 1 && row.cell(0).starts_with("sep=");
        if row.filled().next().is_some() && !is_hint && chosen.iter().min().is_none_or(|first| row.line >= *first) {
            rows.push(row.clone());
        }
    }
    rows
}

/// Returns the most frequent number of cells, and its frequency.
fn usual_width(rows: &[Row]) -> (usize, usize) {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    rows.iter().for_each(|row| *counts.entry(row.cells.len()).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).unwrap_or_default()
}

/// Returns the names of the columns. An empty cell above a name continues the merged cell on its left.
fn joined(header: &[Row]) -> io::Result<Vec<String>> {
    let (last, upper) = header.split_last().expect("a header has a row");
    let (mut merged, mut bytes) = (vec![""; upper.len()], 0);
    let name = |column: usize| {
        let above = Vec::from_iter(upper.iter().map(|row| row.cell(column)));
        merged.iter_mut().zip(&above).filter(|(_, cell)| !cell.is_empty()).for_each(|(group, cell)| *group = cell);
        let groups = if last.cell(column).is_empty() { &above } else { &merged }.iter().copied();
        // pandas gives this name to the index of a file that it has read.
        let parts = groups.chain([last.cell(column)]).filter(|part| !part.is_empty() && !part.starts_with("Unnamed: "));
        let name = Vec::from_iter(parts.map(|part| part.trim_start_matches("# "))).join("_");
        bytes += name.len();
        if bytes > NAMES_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the joined names take more than {NAMES_BYTES_MAX} bytes; check --header"
            )));
        }
        Ok(name)
    };
    (0..header.iter().map(|row| row.cells.len()).max().unwrap_or_default()).map(name).collect()
}

fn is_value(cell: &str) -> bool {
    !cell.is_empty() && !is_missing(cell)
}

/// Maximum rows from which the layout is recognised.
const HEAD_ROWS: usize = 100;
/// Maximum columns, twice as many as in Excel. Each is compared with all others.
const COLUMNS_MAX: usize = 32_768;
/// Maximum size of the names of all columns. A merged cell is part of many names.
const NAMES_BYTES_MAX: usize = 4 << 20;
