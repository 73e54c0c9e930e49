//! Writes rows to as many files as their size needs.

use std::fs::File;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::ExportError;
use crate::columnar::ParquetFile;
use crate::schema::Schema;
use crate::sort::Sorted;
use crate::text::TextFile;
use crate::uncached::Uncached;

/// The format of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Parquet with zstd.
    Parquet,
    /// One JSON object in each line.
    Jsonl,
    /// CSV with a header, as in RFC 4180.
    Csv,
}

/// Writes the rows of one tenant to the files `0`, `1` and so on of a directory.
pub struct Files<'a> {
    schema: &'a Schema,
    format: Format,
    tenant: &'a str,
    directory: &'a Path,
    file_bytes_max: u64,
    open: Option<Open<'a>>,
    written: Written,
}

/// The result of [`Files`].
#[derive(Debug, Default)]
pub struct Written {
    /// The files in order. There is none without rows.
    pub paths: Vec<PathBuf>,
    /// For each of [`Schema::chosen`], the number of values that do not have its type.
    pub misfits: Vec<u64>,
}

enum Open<'a> {
    Parquet(Box<ParquetFile<'a>>),
    Text(Box<TextFile<'a>>),
}

impl Format {
    /// Returns the name, which is also the extension of files.
    pub fn name(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Jsonl => "jsonl",
            Self::Csv => "csv",
        }
    }

    /// Returns whether files of this format can take a [`Stripe`](crate::Stripe) as it is.
    pub fn takes_stripes(self) -> bool {
        self == Self::Parquet
    }
}

impl<'a> Files<'a> {
    /// Returns a writer that ends a file when it has reached `file_bytes_max`.
    pub fn new(schema: &'a Schema, format: Format, tenant: &'a str, directory: &'a Path, file_bytes_max: u64) -> Self {
        let written = Written { paths: Vec::new(), misfits: vec![0; schema.columns.len()] };
        Self { schema, format, tenant, directory, file_bytes_max, open: None, written }
    }

    /// Adds rows from a [`Sorter`](crate::Sorter) for the same format.
    pub fn add(&mut self, rows: Sorted<'_>) -> Result<(), ExportError> {
        if self.open.is_none() {
            self.open = Some(self.create()?);
        }
        let misfits = &mut self.written.misfits;
        let bytes = match (self.open.as_mut().expect("a file was just created"), rows) {
            (Open::Parquet(file), Sorted::Row(row)) => file.add_row(row, misfits)?,
            (Open::Parquet(file), Sorted::Stripe(stripe)) => file.add_stripe(stripe, misfits)?,
            (Open::Text(file), Sorted::Row(row)) => file.add(row, misfits)?,
            (Open::Text(_), Sorted::Stripe(_)) => unreachable!("the sorter splits all stripes for text"),
        };
        if bytes >= self.file_bytes_max { self.close() } else { Ok(()) }
    }

    /// Ends the last file. The caller must make the files durable.
    pub fn finish(mut self) -> Result<Written, ExportError> {
        self.close()?;
        self.written.misfits.drain(..self.schema.columns.len() - self.schema.chosen().len());
        Ok(self.written)
    }

    fn create(&mut self) -> Result<Open<'a>, ExportError> {
        let path = self.directory.join(self.written.paths.len().to_string());
        let file = Uncached::new(File::create(&path)?);
        self.written.paths.push(path);
        Ok(match self.format {
            Format::Parquet => Open::Parquet(Box::new(ParquetFile::new(file, self.schema, self.tenant)?)),
            Format::Jsonl => Open::Text(Box::new(TextFile::json_lines(file, self.schema, self.tenant))),
            Format::Csv => Open::Text(Box::new(TextFile::csv(file, self.schema, self.tenant)?)),
        })
    }

    fn close(&mut self) -> Result<(), ExportError> {
        match self.open.take() {
            Some(Open::Parquet(file)) => file.finish(&mut self.written.misfits),
            Some(Open::Text(file)) => file.finish(),
            None => Ok(()),
        }
    }
}
