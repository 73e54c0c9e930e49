//! Finds the header of a CSV file or of a W3C log, and the rows that follow it. It never changes or drops a line.

mod cells;
mod columns;
#[cfg(test)]
mod tests;

use std::str::FromStr;
use std::sync::Arc;

pub use self::columns::{Columns, LOCAL_NUMBERS, Row, UNFIT};

/// The source of the names of the columns.
#[derive(Clone, Debug, Default)]
pub enum Header {
    /// The header of the source, if it has one.
    #[default]
    Auto,
    /// The source is no table.
    None,
    /// The user has named the columns.
    Named(Arc<Columns>),
}

/// Follows the lines of one source. It must see all lines from the beginning, unless [`Table::is_settled`].
#[derive(Clone, Debug)]
pub struct Table {
    is_detecting: bool,
    columns: Option<Arc<Columns>>,
    /// Whether the header has no known name, so that the next line must confirm it.
    is_guess: bool,
    /// Number of lines that are not blank, up to [`HEAD_LINES_MAX`].
    lines: usize,
    /// Number of filled cells in the last line above the header that is no comment.
    width_above: Option<usize>,
    /// Whether a directive has said that times are local, as that of Windows Firewall does.
    is_local: bool,
    open: Option<OpenRow>,
}

/// Joins the lines of each row, for readers that keep no position.
#[derive(Debug)]
pub struct Rows {
    table: Table,
    open: Option<(Arc<Columns>, String)>,
}

/// A row that ends within quotes.
#[derive(Clone, Copy, Debug)]
struct OpenRow {
    bytes: usize,
    begins_with_digit: bool,
}

/// The role of a line.
#[derive(Clone, Debug)]
pub enum Part {
    /// A header, a comment, or a line outside of a table.
    Text,
    /// The first line of a row.
    Row(Arc<Columns>),
    /// A further line of a quoted cell.
    Rest,
}

impl Table {
    /// Returns the state before the first line of a source.
    pub fn new(header: &Header) -> Self {
        let columns = match header {
            Header::Named(columns) => Some(columns.clone()),
            Header::Auto | Header::None => None,
        };
        let is_detecting = matches!(header, Header::Auto);
        Self { is_detecting, columns, is_guess: false, lines: 0, width_above: None, is_local: false, open: None }
    }

    /// Notes the next line, and returns its role.
    #[inline]
    pub fn add(&mut self, line: &str) -> Part {
        if self.is_settled() && self.columns.is_none() && !line.starts_with('#') {
            return Part::Text;
        }
        self.read(line)
    }

    fn read(&mut self, line: &str) -> Part {
        if self.continues_row(line) {
            return Part::Rest;
        }
        if line.trim_ascii().is_empty() {
            return Part::Text;
        }
        let is_header = self.is_detecting && (self.read_directive(line) || self.read_names(line));
        self.lines = HEAD_LINES_MAX.min(self.lines + 1);
        let Some(columns) = self.columns.clone().filter(|columns| !is_header && !columns.is_remark(line)) else {
            return Part::Text;
        };
        let is_open = columns.ends_in_quotes(line, false);
        let has_digit = || line.contains(|character: char| character.is_ascii_digit());
        if std::mem::take(&mut self.is_guess)
            && !(has_digit() && ((is_open && line.contains(cells::SEPARATORS)) || columns.fits(line)))
        {
            self.columns = None;
            return Part::Text;
        }
        self.open = is_open.then(|| OpenRow { bytes: line.len(), begins_with_digit: begins_with_digit(line) });
        Part::Row(columns)
    }

    /// Returns the columns of the last header.
    pub fn columns(&self) -> Option<&Columns> {
        self.columns.as_deref()
    }

    /// Returns whether the last line ended within quotes, so that the next one may continue its row.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns whether lines can be skipped, because the source has no header at its beginning or the user has decided.
    pub fn is_settled(&self) -> bool {
        !self.is_detecting || (self.columns.is_none() && self.lines == HEAD_LINES_MAX)
    }

    fn continues_row(&mut self, line: &str) -> bool {
        let (Some(row), Some(columns)) = (self.open.take(), &self.columns) else { return false };
        let bytes = row.bytes + 1 + line.len();
        // A quote that is never closed must not swallow the following rows.
        if bytes > ROW_BYTES_MAX || (row.begins_with_digit && begins_with_digit(line) && columns.fits(line)) {
            return false;
        }
        self.open = columns.ends_in_quotes(line, true).then_some(OpenRow { bytes, ..row });
        true
    }

    /// Reads `#Fields:` of the W3C's extended format, and Zeek's `#fields`. Returns whether the line is one of them.
    fn read_directive(&mut self, line: &str) -> bool {
        self.is_local |= line.starts_with("#Time Format: Local");
        let names = line.strip_prefix("#Fields:").or_else(|| line.strip_prefix("#fields\t"));
        let Some(columns) = names.and_then(|names| Columns::of_directive(names, !self.is_local)) else { return false };
        (self.columns, self.is_guess) = (Some(Arc::new(columns)), false);
        true
    }

    /// Returns whether the line names columns. Within a table, it must name a time and another known column.
    fn read_names(&mut self, line: &str) -> bool {
        let is_in_table = self.columns.is_some() && !self.is_guess;
        if self.is_settled()
            || line.starts_with('{')
            || (is_in_table && line.split(cells::SEPARATORS).any(begins_with_digit))
        {
            return false;
        }
        let (separator, names) = cells::of_any_separator(line.trim_start_matches(['#', ' ']));
        let (width, is_comment) = (cells::filled(&names), line.starts_with('#') || line.starts_with("sep="));
        let width_above = if is_comment { self.width_above } else { self.width_above.replace(width) };
        if width < 2 || !names.iter().all(|name| is_name(name)) {
            return false;
        }
        let columns = Columns::new(&names, separator);
        let known = columns.known();
        let is_header = match known {
            2.. => !is_in_table || columns.has_time(),
            _ if self.columns.is_some() || is_comment => false,
            _ if width_above.is_some_and(|above| above == width || width < 3) => false,
            1 => true,
            0 => !line.contains(", ") && !names.iter().any(|name| is_message(name)),
        };
        if is_header {
            (self.columns, self.is_guess) = (Some(Arc::new(columns)), known == 0);
        }
        is_header
    }
}

impl Rows {
    /// Returns the state before the first line of a source.
    pub fn new(header: &Header) -> Self {
        Self { table: Table::new(header), open: None }
    }

    /// Adds a line, and passes the rows that it finishes to `finished`. Returns false if it is no part of a row.
    #[inline]
    pub fn add(&mut self, line: &str, mut finished: impl FnMut(Arc<Columns>, String)) -> bool {
        let part = self.table.add(line);
        if let (Part::Rest, Some((_, row))) = (&part, &mut self.open) {
            row.extend(["\n", line]);
        } else {
            self.finish(&mut finished);
            let Part::Row(columns) = part else { return false };
            self.open = Some((columns, line.to_owned()));
        }
        if !self.table.is_open() {
            self.finish(finished);
        }
        true
    }

    /// Passes on a row whose quote is still open.
    #[inline]
    pub fn finish(&mut self, mut finished: impl FnMut(Arc<Columns>, String)) {
        if let Some((columns, row)) = self.open.take() {
            finished(columns, row);
        }
    }
}

impl FromStr for Header {
    type Err = String;

    /// Reads `auto`, `none`, or names with the separator of the rows between them.
    fn from_str(typed: &str) -> Result<Self, String> {
        let (separator, names) = cells::of_any_separator(typed);
        match typed {
            "" | "auto" => Ok(Self::Auto),
            "none" => Ok(Self::None),
            _ if names.len() > 1 => Ok(Self::Named(Arc::new(Columns::new(&names, separator)))),
            _ => Err("it is neither auto nor none nor names of columns such as time,level,message".to_owned()),
        }
    }
}

fn is_name(cell: &str) -> bool {
    let begins_well = cell.starts_with(|first: char| first.is_alphabetic() || "_@$%".contains(first));
    let is_plain = !cell.contains(['=', '{', '"']) && !cell.contains(": ");
    cell.is_empty() || (begins_well && is_plain && cell.len() <= NAME_BYTES_MAX)
}

/// Returns whether a cell is more likely a level or a sentence than a name.
fn is_message(cell: &str) -> bool {
    ["DEBUG", "INFO", "WARN", "WARNING", "ERROR"].contains(&cell) || cell.split(' ').count() > NAME_WORDS_MAX
}

fn begins_with_digit(line: &str) -> bool {
    line.trim_start_matches('"').starts_with(|first: char| first.is_ascii_digit())
}

/// Number of lines among which the first header must be. Titles and comments can precede it.
const HEAD_LINES_MAX: usize = 20;
/// Maximum size of a row with line breaks. The next line begins a new row.
const ROW_BYTES_MAX: usize = 128 << 10;
/// Maximum size of a name in a header that is detected.
const NAME_BYTES_MAX: usize = 128;
/// Maximum words of a name in a header without known names.
const NAME_WORDS_MAX: usize = 4;
