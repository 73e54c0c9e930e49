//! Encodes rows as a block.

use logmesh_base::varint::{put_bytes, put_u64};
use twox_hash::XxHash3_64;

use crate::bytes::{Span, Values, WIDE};
use crate::column::Kind;
use crate::error::BlockError;
use crate::frames::{Class, Compressors};
use crate::index::EncodedIndex;
use crate::limits::{COLUMNS_MAX, DIRECTORY_BYTES_MAX};
use crate::rows::Rows;
use crate::split::{FoundShape, Split, Splitting};
use crate::table::select::Tables;
use crate::writer::{SPLIT, TABLE, Writer};

/// Encodes blocks. Keeps its buffers between them.
pub struct Encoder {
    zstd: Compressors,
    writer: Writer,
    lines: Level,
    /// Buffers for splitting the values of JSON and logfmt lines once more, as plain text.
    strings: Level,
}

/// An encoded block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The block.
    pub bytes: Vec<u8>,
    /// The rows [with escaped letters](logmesh_base::escapes::has_escaped_letters).
    pub escaped_rows: Vec<u32>,
}

/// Buffers for splitting values.
pub(crate) struct Level {
    pub(crate) split: Split,
    /// The values of each hole of a shape.
    holes: Vec<Hole>,
    /// The values, grouped by shape.
    grouped: Vec<u32>,
}

/// The values of a hole, one after the other.
#[derive(Default)]
pub(crate) struct Hole {
    /// The values, followed by unused bytes.
    bytes: Vec<u8>,
    spans: Vec<Span>,
}

impl Encoder {
    /// Returns an encoder. Fails if there is no memory for the compressor.
    pub fn new() -> Result<Self, BlockError> {
        Ok(Self { zstd: Compressors::new()?, writer: Writer::default(), lines: Level::new(), strings: Level::new() })
    }

    /// Encodes the rows as a block.
    pub fn encode(&mut self, rows: &Rows<'_>) -> Result<Encoded, BlockError> {
        rows.check()?;
        self.writer.clear();
        let mut start = 0;
        let line = |end: &u32| Span::new(std::mem::replace(&mut start, *end as usize), *end as usize);
        let spans: Vec<Span> = rows.ends.iter().map(line).collect();
        let lines = Values { buffer: rows.text, spans: &spans };
        let tables = self.put_tables(rows, lines)?;
        put_u64(&mut self.writer.directory, rows.ends.len() as u64);
        put_u64(&mut self.writer.directory, rows.text.len() as u64);
        self.put_timestamps(rows)?;
        self.put_metadata(rows, &tables.metadata)?;
        let lengths: Vec<i64> = spans.iter().map(|span| i64::from(span.len)).collect();
        self.writer.put_numbers(&lengths)?;
        self.lines.split.run(lines, Splitting::Lines { table_of: &tables.table_of });
        self.lines.split.shapes[1..].iter_mut().zip(tables.lines).for_each(|(shape, table)| shape.table = Some(table));
        self.writer.columns_left = COLUMNS_MAX - self.lines.split.columns();
        let strings = &mut self.strings;
        put_shapes(&mut self.writer, &mut self.lines, lines, &mut |writer, kind, values| {
            put_column(
                writer,
                matches!(kind, Kind::Json | Kind::Logfmt | Kind::Quoted).then_some(&mut *strings),
                values,
            )
        })?;
        let (bytes, index) = (self.finish()?, &mut self.writer.index);
        index.add_lines(lines, &tables.table_of);
        let escaped_rows = index.add_escaped(lines, rows);
        index.end_block(rows, bytes.len());
        Ok(Encoded { bytes, escaped_rows })
    }

    /// Returns the index of all blocks that were encoded.
    pub fn into_index(self) -> EncodedIndex {
        self.writer.index.finish()
    }

    /// Writes the frames of the tables, and begins the directory with their number.
    fn put_tables(&mut self, rows: &Rows<'_>, lines: Values<'_>) -> Result<Tables, BlockError> {
        self.writer.columns_left = COLUMNS_MAX;
        self.writer.skips_letters = true;
        let tables = Tables::put(&mut self.writer, &mut self.strings, rows, lines)?;
        self.writer.skips_letters = false;
        self.writer.directory.clear();
        put_u64(&mut self.writer.directory, self.writer.frames.end_tables() as u64);
        Ok(tables)
    }

    /// Writes the timestamps in units of 10ⁿ nanoseconds: the exponent `n`, the first time of each stream, and the
    /// difference between each row and the previous one.
    fn put_timestamps(&mut self, rows: &Rows<'_>) -> Result<(), BlockError> {
        let divides = |unit: i64| rows.timestamps.iter().all(|time| time % unit == 0);
        let exponent = [9u8, 6, 3].into_iter().find(|exponent| divides(10i64.pow(u32::from(*exponent)))).unwrap_or(0);
        let unit = 10i64.pow(u32::from(exponent));
        self.writer.directory.push(exponent);
        let firsts: Vec<i64> = rows.stream_starts.iter().map(|row| rows.timestamps[*row as usize] / unit).collect();
        let mut last = 0;
        let mut differences: Vec<i64> = rows
            .timestamps
            .iter()
            .map(|time| {
                let time = time / unit;
                time.wrapping_sub(std::mem::replace(&mut last, time))
            })
            .collect();
        rows.stream_starts.iter().for_each(|row| differences[*row as usize] = 0);
        self.writer.put_numbers(&firsts)?;
        self.writer.put_numbers(&differences)
    }

    /// Writes the distinct metadata, then for each row the index of its metadata. If no row has metadata, writes an
    /// empty list and no indexes. The description of a table comes first, and replaces both unless it is empty.
    fn put_metadata(&mut self, rows: &Rows<'_>, table: &[u8]) -> Result<(), BlockError> {
        put_bytes(&mut self.writer.directory, table);
        if !table.is_empty() {
            return Ok(());
        }
        let distinct = if rows.metadata_at.is_empty() { &[] } else { rows.metadata };
        let mut hole = Hole::default();
        distinct.iter().for_each(|value| hole.extend(value, &[Span::new(0, value.len())]));
        self.writer.put_strings(hole.values())?;
        let indexes: Vec<i64> = rows.metadata_at.iter().map(|at| i64::from(*at)).collect();
        if distinct.is_empty() { Ok(()) } else { self.writer.put_numbers(&indexes) }
    }

    /// Returns the block: version, lengths and checksum of the directory, the directory, and the frames.
    fn finish(&mut self) -> Result<Vec<u8>, BlockError> {
        let mut directory = Vec::new();
        let frames = self.writer.frames.finish(&mut self.zstd, &mut directory)?;
        directory.extend_from_slice(&self.writer.directory);
        if directory.len() > DIRECTORY_BYTES_MAX {
            return Err(BlockError::TooLarge);
        }
        let stored = self.zstd.compress(&directory, false)?;
        let mut out =
            Vec::with_capacity(HEADER_BYTES + stored.len() + frames.iter().map(|frame| frame.len()).sum::<usize>());
        out.push(VERSION);
        out.extend_from_slice(&(stored.len() as u32).to_le_bytes());
        out.extend_from_slice(&(directory.len() as u32).to_le_bytes());
        out.extend_from_slice(&XxHash3_64::oneshot(&stored).to_le_bytes());
        out.extend_from_slice(&stored);
        frames.iter().for_each(|frame| out.extend_from_slice(frame));
        Ok(out)
    }
}

/// Writes the values of a hole in a shape of this kind.
pub(crate) type PutHole<'a> = dyn FnMut(&mut Writer, Kind, Values<'_>) -> Result<(), BlockError> + 'a;

/// Writes values that `level` has split.
pub(crate) fn put_shapes(
    writer: &mut Writer,
    level: &mut Level,
    values: Values<'_>,
    put_hole: &mut PutHole<'_>,
) -> Result<(), BlockError> {
    let Level { split, holes, grouped } = level;
    let kept: Vec<usize> = (0..split.shapes.len()).filter(|at| split.shapes[*at].row_count > 0).collect();
    put_u64(&mut writer.directory, kept.len() as u64);
    let mut numbers = vec![0u32; split.shapes.len()];
    kept.iter().zip(0..).for_each(|(shape, number)| numbers[*shape] = number);
    for shift in [0, 8] {
        if (kept.len().saturating_sub(1)) >> shift > 0 {
            let bytes = split.shape_of.iter().map(|shape| (numbers[*shape as usize] >> shift) as u8);
            writer.frames.put(Class::High, values.len(), |out| out.extend(bytes))?;
        }
    }
    group(split, grouped);
    let mut rest = &grouped[..];
    for shape in kept {
        let found = &split.shapes[shape];
        let (rows, others) = rest.split_at(found.row_count as usize);
        rest = others;
        put_u64(&mut writer.directory, rows.len() as u64);
        writer.directory.push(found.kind as u8);
        put_bytes(&mut writer.directory, &found.skeleton);
        if let Some(table) = &found.table {
            writer.directory.push(TABLE);
            put_bytes(&mut writer.directory, table);
            continue;
        }
        writer.add_letters([&found.skeleton[..]]);
        let count = found.holes();
        holes.resize_with(holes.len().max(count), Hole::default);
        collect(split, rows, values.buffer, &mut holes[..count]);
        for hole in &holes[..count] {
            put_hole(writer, found.kind, hole.values())?;
        }
    }
    Ok(())
}

/// Groups the indexes of the values by shape. Keeps the order within a shape.
fn group(split: &Split, grouped: &mut Vec<u32>) {
    let mut end = 0;
    let first = |shape: &FoundShape| {
        end += shape.row_count;
        end - shape.row_count
    };
    let mut places: Vec<u32> = split.shapes.iter().map(first).collect();
    grouped.clear();
    grouped.resize(split.shape_of.len(), 0);
    for (at, shape) in (0..).zip(&split.shape_of) {
        let place = &mut places[*shape as usize];
        grouped[*place as usize] = at;
        *place += 1;
    }
}

/// Copies the values into one buffer for each hole, so that encoding a column does not read the lines again.
fn collect(split: &Split, rows: &[u32], buffer: &[u8], holes: &mut [Hole]) {
    for hole in &mut *holes {
        hole.spans.clear();
        hole.spans.reserve(rows.len());
    }
    let mut spans = Vec::with_capacity(CACHED_ROWS);
    for rows in rows.chunks(CACHED_ROWS) {
        for (at, hole) in holes.iter_mut().enumerate() {
            spans.clear();
            spans.extend(split.hole_of(rows, at));
            hole.extend(buffer, &spans);
        }
    }
}

/// Writes a column in the first form that fits.
fn put_column(writer: &mut Writer, deeper: Option<&mut Level>, values: Values<'_>) -> Result<(), BlockError> {
    if writer.put_compact(values)? {
        return Ok(());
    }
    if let Some(level) = deeper
        && values.len() >= SPLIT_ROWS_MIN
    {
        level.split.run(values, Splitting::Text);
        if level.is_worth_it() && writer.take_columns(level.split.columns()) {
            writer.directory.push(SPLIT);
            return put_shapes(writer, level, values, &mut |writer, _, values| put_column(writer, None, values));
        }
    }
    writer.put_plain(values)
}

impl Level {
    fn new() -> Self {
        Self { split: Split::new(), holes: Vec::new(), grouped: Vec::new() }
    }

    /// Whether splitting the values is expected to save space. More than half of them must share a shape with others,
    /// and shapes must have more than four values on average.
    pub(crate) fn is_worth_it(&self) -> bool {
        let rows = self.split.shape_of.len();
        let shapes = self.split.shapes.iter().filter(|shape| shape.row_count > 0).count();
        self.split.shapes[0].row_count as usize * 2 < rows && shapes * 4 < rows
    }
}

impl Hole {
    /// Returns a copy of these parts of `buffer`.
    pub(crate) fn of(buffer: &[u8], spans: &[Span]) -> Self {
        let mut hole = Self::default();
        hole.extend(buffer, spans);
        hole
    }

    /// Appends these parts of `buffer`.
    fn extend(&mut self, buffer: &[u8], spans: &[Span]) {
        let mut end = self.spans.last().map_or(0, |last| (last.start + last.len) as usize);
        let needed = end + spans.iter().map(|span| span.len as usize).sum::<usize>() + WIDE;
        if self.bytes.len() < needed {
            self.bytes.resize(needed, 0);
        }
        let bytes = &mut self.bytes[..];
        self.spans.extend(spans.iter().map(move |span| {
            let (from, to, len) = (span.start as usize, end, span.len as usize);
            match (buffer[from..].first_chunk::<WIDE>(), bytes[to..].first_chunk_mut()) {
                // Copies of a constant length are faster. The next value overwrites the surplus.
                (Some(wide), Some(target)) if len <= WIDE => *target = *wide,
                _ => bytes[to..to + len].copy_from_slice(span.of(buffer)),
            }
            end += len;
            Span::new(to, end)
        }));
    }

    /// Returns the values.
    pub(crate) fn values(&self) -> Values<'_> {
        Values { buffer: &self.bytes, spans: &self.spans }
    }
}

impl Writer {
    fn clear(&mut self) {
        self.directory.clear();
        self.frames.clear();
    }
}

/// The version of new blocks.
pub(crate) const VERSION: u8 = 3;
/// The version of the blocks of disk format 5. They have no tables, and are otherwise the same.
pub(crate) const VERSION_WITHOUT_TABLES: u8 = 2;

/// Size of a block's header: the version, and the compressed length, decompressed length and checksum of the directory.
pub(crate) const HEADER_BYTES: usize = 1 + 4 + 4 + 8;

/// Number of lines that usually fit into the processor's fastest cache, with their holes.
const CACHED_ROWS: usize = 64;

/// Minimum values of a column that is split again.
pub(crate) const SPLIT_ROWS_MIN: usize = 16;
