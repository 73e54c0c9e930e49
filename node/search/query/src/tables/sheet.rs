//! Reads and writes the CSV of a table. It must never leave out a row or a column without a note.

use std::collections::HashSet;
use std::io::Read;
use std::net::IpAddr;

use csv::StringRecord;
use logmesh_export::needs_apostrophe;
use logmesh_logql::Lookup;

/// The cells of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sheet {
    /// Number of columns.
    pub columns: usize,
    /// The names of the columns, and then the rows. Each cell ends with [`END`].
    pub(super) text: String,
}

impl Sheet {
    /// Reads a file. Also returns notes on what it has left out.
    pub fn read(csv: &str) -> Result<(Self, Vec<String>), String> {
        if csv.contains(END) {
            return Err("it has a zero byte; save it as CSV in UTF-8".to_owned());
        }
        // A quote that is never closed hides the last line.
        let csv = format!("{}\n{END}\n", csv.replace("\r\n", "\n").replace('\r', "\n"));
        let head = &csv[..csv.floor_char_boundary(ROW_BYTES_MAX)];
        let separator = named_separator(head).or_else(|| likely_separator(head)).unwrap_or(b',');
        let head = first_rows(head, separator);
        let at = find_header(&head).ok_or("it has no line that names the columns")?;
        let (names, mut notes) = (names(&head[at])?, Vec::new());
        notes.extend(
            (at > 0).then(|| format!("line {} is read as the header, and those above are left out", head[at].0)),
        );
        let mut sheet = Self { columns: names.iter().filter(|name| !name.is_empty()).count(), text: String::new() };
        let mut has_unnamed = false;
        for (count, (line, record)) in records(&csv, separator).skip(at).enumerate() {
            if record.as_slice() == END {
                notes.extend(has_unnamed.then(|| "the columns without a name are left out".to_owned()));
                notes.extend(sheet.note_repetitions());
                return Ok((sheet, notes));
            }
            check(&record, count, sheet.columns, names.len()).map_err(|why| format!("line {line} {why}"))?;
            for (name, cell) in names.iter().zip(record.iter().map(plain).chain(std::iter::repeat(""))) {
                has_unnamed |= name.is_empty() && !cell.is_empty();
                sheet.text.extend([cell, END].into_iter().filter(|_| !name.is_empty()));
            }
            if sheet.text.len() > TEXT_BYTES_MAX {
                return Err(format!("line {line} exceeds the limit of {} MiB for a table", TEXT_BYTES_MAX >> 20));
            }
        }
        Err(format!("a row exceeds the limit of {} MiB", ROW_BYTES_MAX >> 20))
    }

    /// Returns CSV in which a spreadsheet finds no formula, and from which [`Sheet::read`] gets the same cells.
    pub fn to_csv(&self) -> String {
        let mut csv = String::new();
        for (count, cell) in (1..).zip(self.cells()) {
            let quote =
                if cell.contains(['"', '\n']) || cell.bytes().any(|it| SEPARATORS.contains(&it)) { "\"" } else { "" };
            let end = if count % self.columns == 0 { "\n" } else { "," };
            csv.extend([quote, if needs_apostrophe(cell) { "'" } else { "" }, &cell.replace('"', "\"\""), quote, end]);
        }
        csv
    }

    /// Returns a hash that is equal for equal tables.
    pub fn digest(&self) -> String {
        let hash =
            blake3::Hasher::new().update(&(self.columns as u64).to_le_bytes()).update(self.text.as_bytes()).finalize();
        hash.to_hex()[..DIGEST_DIGITS].to_owned()
    }

    /// Returns the number of rows below the header.
    pub fn rows(&self) -> usize {
        (self.cells().count() / self.columns).saturating_sub(1)
    }

    /// Returns the names of the columns, and then the cells of each row.
    pub fn cells(&self) -> impl Iterator<Item = &str> {
        self.text.split_terminator(END)
    }

    pub(super) fn to_lookup(&self) -> Lookup {
        let mut cells = self.cells();
        let mut row = || Some(Vec::from_iter(cells.by_ref().take(self.columns))).filter(|row| !row.is_empty());
        Lookup::new(row().unwrap_or_default().into_iter().map(str::to_owned).collect(), std::iter::from_fn(row))
    }

    fn note_repetitions(&self) -> Option<String> {
        let (mut keys, mut seen) = (self.cells().step_by(self.columns), HashSet::new());
        let name = keys.next()?;
        let repeated = keys.find(|key| !key.is_empty() && !seen.insert(*key))?;
        Some(format!("the column {name:.100} repeats values, such as {repeated:.100}; a lookup takes the first row"))
    }
}

/// Returns the records that have a value, with the numbers of their first lines. Ends after one that is too long.
fn records(csv: &str, separator: u8) -> impl Iterator<Item = (usize, StringRecord)> {
    let mut builder = csv::ReaderBuilder::new();
    let mut reader = builder.delimiter(separator).has_headers(false).flexible(true).from_reader(csv.as_bytes().take(0));
    let all = std::iter::from_fn(move || {
        let mut record = StringRecord::new();
        reader.get_mut().set_limit(ROW_BYTES_MAX as u64);
        (reader.read_record(&mut record).ok()? && reader.get_ref().limit() > 0).then_some(())?;
        // The last line break of an open quote is part of its cell.
        let breaks = 1 + record.as_slice().trim_end_matches("\0\n").matches('\n').count();
        Some(((reader.position().line() as usize).saturating_sub(breaks), record))
    });
    all.skip(usize::from(named_separator(csv).is_some())).filter(|(_, record)| filled(record) > 0)
}

fn first_rows(head: &str, separator: u8) -> Vec<(usize, StringRecord)> {
    records(head, separator).take(HEAD_ROWS).filter(|(_, record)| record.as_slice() != END).collect()
}

/// Returns the separator that gives all rows the same width, or else the most.
fn likely_separator(head: &str) -> Option<u8> {
    let regularity = |separator: u8| {
        let mut widths = Vec::from_iter(first_rows(head, separator).iter().map(|(_, record)| record.len()));
        widths.sort_unstable();
        let usual = widths.chunk_by(PartialEq::eq).max_by_key(|alike| alike.len())?;
        (usual[0] > 1).then_some(((usual.len() == widths.len(), usual.len()), separator))
    };
    Some(SEPARATORS.into_iter().filter_map(regularity).max_by_key(|(count, _)| *count)?.1)
}

/// Returns the separator that Excel's first line names.
fn named_separator(csv: &str) -> Option<u8> {
    csv.trim_start_matches(['\u{feff}', '"']).strip_prefix("sep=")?.bytes().next().filter(u8::is_ascii)
}

/// Returns the position of the first row that is no title and no comment.
fn find_header(head: &[(usize, StringRecord)]) -> Option<usize> {
    let mut widths = Vec::from_iter(head.iter().map(|(_, record)| filled(record)));
    widths.sort_unstable();
    let usual = *widths.get(widths.len() / 2)?;
    let is_remark = |it: &StringRecord| (it[0].starts_with('#') || it[0].ends_with(':')) && filled(it) < usual.max(2);
    (0..head.len()).find(|at| {
        2 * filled(&head[*at].1) > usual && !is_remark(&head[*at].1) && !(usual == 1 && is_title(&head[*at..]))
    })
}

/// Returns whether the first row of a single column is a title. It has several words, and the next one looks like the header:
/// it follows an empty line, begins one of these words, or is the last row before addresses or numbers.
fn is_title(rows: &[(usize, StringRecord)]) -> bool {
    let [(line, title), (next_line, next), rest @ ..] = rows else { return false };
    let (title, name) = (title.as_slice().to_lowercase(), plain(&next[0]).to_lowercase());
    let is_apart = *next_line > line + 1 && rest.first().is_some_and(|(third, _)| *third == next_line + 1);
    let is_named = name.len() > 1 && title.split_whitespace().any(|word| word.starts_with(&name));
    let has_values = !rest.is_empty() && rest.iter().all(|(_, record)| is_value(plain(&record[0])));
    title.trim().contains(' ') && !is_value(&name) && (is_apart || is_named || has_values)
}

fn is_value(cell: &str) -> bool {
    is_address(cell) || cell.parse::<u64>().is_ok()
}

fn is_address(cell: &str) -> bool {
    cell.split('/').next().is_some_and(|it| it.parse::<IpAddr>().is_ok())
}

/// Returns the cells of the header, up to the last one with a name.
fn names((line, header): &(usize, StringRecord)) -> Result<Vec<&str>, String> {
    let (mut names, mut seen) = (Vec::from_iter(header.iter().map(plain)), HashSet::new());
    names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
    if names.iter().any(|name| is_address(name)) || is_value(names[0]) {
        return Err(format!("line {line} has values; add a first line with the names of the columns"));
    }
    match names.iter().find(|name| !name.is_empty() && !seen.insert(**name)) {
        Some(name) => Err(format!("line {line} names two columns {name:.100}; rename one")),
        None => Ok(names),
    }
}

/// Says what is wrong with the record that follows `count` others. `width` includes the columns without a name.
fn check(record: &StringRecord, count: usize, columns: usize, width: usize) -> Result<(), String> {
    Err(if record.as_slice().contains(END) {
        "has a quote that is never closed".to_owned()
    } else if record.iter().skip(width).any(|cell| !plain(cell).is_empty()) {
        format!("has more values than the {width} of the header; name all columns, and quote values with a separator")
    } else if record.iter().any(|cell| plain(cell).len() > CELL_BYTES_MAX) {
        format!("has a cell beyond the limit of {} KiB, or a quote that is never closed", CELL_BYTES_MAX >> 10)
    } else if width > COLUMNS_MAX {
        format!("exceeds the limit of {COLUMNS_MAX} columns")
    } else if count > ROWS_MAX || count * columns > CELLS_MAX {
        format!("exceeds the limit of {ROWS_MAX} rows or {CELLS_MAX} cells")
    } else {
        return Ok(());
    })
}

fn filled(record: &StringRecord) -> usize {
    record.iter().filter(|cell| !plain(cell).is_empty()).count()
}

/// Returns a cell without blanks around it, and without the marks that keep it text in a spreadsheet.
fn plain(cell: &str) -> &str {
    let cell = cell.trim();
    let unmarked = cell.strip_prefix('\'').filter(|rest| needs_apostrophe(rest));
    unmarked.or_else(|| cell.strip_prefix("=\"")?.strip_suffix('"')).unwrap_or(cell).trim()
}

/// Ends each cell.
pub(super) const END: &str = "\0";
/// The last of equally regular ones wins, because values have commas more often than tabs.
const SEPARATORS: [u8; 4] = *b"|,;\t";
/// Number of rows from which the separator and the header are recognised.
const HEAD_ROWS: usize = 100;
/// Maximum size of a row in a file.
const ROW_BYTES_MAX: usize = 1 << 20;
/// Maximum size of all cells, with one byte for the end of each.
const TEXT_BYTES_MAX: usize = 16 << 20;
const ROWS_MAX: usize = 1_000_000;
const COLUMNS_MAX: usize = 256;
/// Maximum cells of a table. Each takes 12 bytes of memory, even if it is empty.
const CELLS_MAX: usize = 4_000_000;
/// Maximum size of a cell, which must fit into a piece.
const CELL_BYTES_MAX: usize = 16 << 10;
const DIGEST_DIGITS: usize = 32;
