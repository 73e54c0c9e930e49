//! Writes Parquet files. The types are those that DuckDB, Spark and ClickHouse all read: times are in microseconds.

mod chunk;

use std::io::BufWriter;
use std::sync::Arc;

use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use self::chunk::Chunk;
use crate::ExportError;
use crate::encoding::PageEncoder;
use crate::page::{Row, STANDARD_FIELDS};
use crate::schema::{Column, FIRST_COLUMNS, Kind, LATER_COLUMNS, Schema};
use crate::stripe::{Stripe, StripeBuilder};
use crate::uncached::Uncached;

/// A Parquet file that is being written.
pub(crate) struct ParquetFile<'a> {
    schema: &'a Schema,
    out: SerializedFileWriter<BufWriter<Uncached>>,
    encoder: PageEncoder,
    /// Has the rows that are in no page yet.
    builder: StripeBuilder,
    /// The columns of the current row group.
    chunks: Vec<Chunk>,
    /// The rows of these columns.
    group: Size,
    /// The size of the file with them.
    file_bytes: usize,
}

#[derive(Clone, Copy, Default)]
struct Size {
    rows: usize,
    /// The size before compression.
    bytes: usize,
}

impl<'a> ParquetFile<'a> {
    pub(crate) fn new(file: Uncached, schema: &'a Schema, tenant: &str) -> Result<Self, ExportError> {
        let (file, message) = (BufWriter::with_capacity(BUFFER_BYTES, file), parse_message_type(&message(schema))?);
        let out = SerializedFileWriter::new(file, Arc::new(message), Arc::new(WriterProperties::default()))?;
        let (encoder, builder, chunks) = (PageEncoder::new(), StripeBuilder::new(schema, tenant), chunks(&out));
        Ok(Self { schema, out, encoder, builder, chunks, group: Size::default(), file_bytes: 0 })
    }

    /// Adds a row. Returns the approximate size of the file.
    pub(crate) fn add_row(&mut self, row: &Row<'_>, misfits: &mut [u64]) -> Result<u64, ExportError> {
        self.builder.set_labels(row.labels);
        self.builder.begin_row(row.head, row.body);
        row.cells(self.schema.columns.len(), |cell| self.builder.cell(cell))?;
        self.builder.end_row();
        if self.builder.is_full() {
            self.end_stripe(misfits)?;
        }
        Ok(self.file_bytes as u64)
    }

    /// Adds a stripe. Returns the approximate size of the file.
    pub(crate) fn add_stripe(&mut self, stripe: &Stripe<'_>, misfits: &mut [u64]) -> Result<u64, ExportError> {
        self.end_stripe(misfits)?;
        for (chunk, leaf) in self.chunks.iter_mut().zip(stripe.leaves(self.schema)?) {
            self.file_bytes += chunk.add(&leaf, &mut self.encoder)?;
        }
        for (_, column) in stripe.misfits() {
            *misfits.get_mut(column).ok_or(ExportError::Malformed)? += 1;
        }
        self.group =
            Size { rows: self.group.rows + stripe.summary.rows, bytes: self.group.bytes + stripe.summary.bytes };
        let memory_bytes: usize = self.chunks.iter().map(Chunk::size_bytes).sum();
        if self.group.rows >= GROUP.rows || self.group.bytes >= GROUP.bytes || memory_bytes >= MEMORY_BYTES_MAX {
            self.end_group()?;
        }
        Ok(self.file_bytes as u64)
    }

    pub(crate) fn finish(mut self, misfits: &mut [u64]) -> Result<(), ExportError> {
        self.end_stripe(misfits)?;
        if self.group.rows > 0 {
            self.end_group()?;
        }
        self.out.into_inner()?.into_inner().map_err(std::io::IntoInnerError::into_error)?;
        Ok(())
    }

    fn end_stripe(&mut self, misfits: &mut [u64]) -> Result<(), ExportError> {
        if !self.builder.is_empty() {
            let mut bytes = Vec::new();
            self.builder.finish(&mut bytes);
            self.add_stripe(&Stripe::decode(&bytes)?, misfits)?;
        }
        Ok(())
    }

    fn end_group(&mut self) -> Result<(), ExportError> {
        let (chunks, rows) = (std::mem::replace(&mut self.chunks, chunks(&self.out)), self.group.rows);
        let mut group = self.out.next_row_group()?;
        for chunk in chunks {
            let (bytes, chunk) = chunk.finish(rows, &mut self.encoder)?;
            group.append_column(&bytes, chunk)?;
        }
        group.close()?;
        (self.group, self.file_bytes) = (Size::default(), self.out.bytes_written());
        Ok(())
    }
}

fn chunks(out: &SerializedFileWriter<BufWriter<Uncached>>) -> Vec<Chunk> {
    out.schema_descr().columns().iter().cloned().map(Chunk::new).collect()
}

/// Returns the schema in Parquet's notation. The names of columns consist of letters, digits and underscores.
fn message(schema: &Schema) -> String {
    let field = |Column { name, kind, .. }: &Column| match kind {
        Kind::String => format!("optional binary {name} (STRING);"),
        Kind::Int => format!("optional int64 {name};"),
        Kind::Float | Kind::Duration | Kind::Bytes => format!("optional double {name};"),
        Kind::Boolean => format!("optional boolean {name};"),
    };
    let (standard, chosen) = schema.columns.split_at(STANDARD_FIELDS.len());
    let [standard, chosen] = [standard, chosen].map(|columns| columns.iter().map(field).collect::<String>());
    let ([timestamp, nanos, accepted, tenant, service], [body, labels, attributes]) = (FIRST_COLUMNS, LATER_COLUMNS);
    let time = "(TIMESTAMP(MICROS,true))";
    let map = "(MAP) { repeated group key_value { required binary key (STRING); required binary value (STRING); } }";
    format!(
        "message logs {{
            required int64 {timestamp} {time}; required int64 {nanos}; optional int64 {accepted} {time};
            required binary {tenant} (STRING); optional binary {service} (STRING); {standard}
            required binary {body} (STRING); required group {labels} {map} required group {attributes} {map} {chosen}
        }}"
    )
}

/// The size at which a row group ends. Engines read row groups in parallel.
const GROUP: Size = Size { rows: 1 << 20, bytes: 256 << 20 };
/// A row group also ends when its compressed pages and dictionaries take this much memory.
const MEMORY_BYTES_MAX: usize = 48 << 20;
const BUFFER_BYTES: usize = 1 << 20;
