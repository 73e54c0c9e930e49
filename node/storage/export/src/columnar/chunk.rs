//! Joins the pages of one column within a row group, and numbers their texts with one dictionary. The crate `parquet` writes
//! the headers.

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

use crate::ExportError;
use crate::dictionary::Dictionary;
use crate::encoding::{PageEncoder, put_numbers, put_plain};
use crate::stripe::{Content, Leaf, numbered};

/// A column within one row group.
pub(super) struct Chunk {
    column: ColumnDescPtr,
    /// `None` if no page uses one.
    dictionary: Option<Dictionary>,
    /// Whether the next page may use the dictionary. Readers expect none after a page without it.
    is_numbered: bool,
    pages: Vec<CompressedPage>,
    pages_bytes: usize,
    /// The number of values that are not null.
    values: usize,
    /// The least and the greatest integer.
    bounds: (i64, i64),
}

impl Chunk {
    pub(super) fn new(column: ColumnDescPtr) -> Self {
        let (dictionary, pages, pages_bytes, values) = Default::default();
        Self { column, dictionary, is_numbered: true, pages, pages_bytes, values, bounds: (i64::MAX, i64::MIN) }
    }

    /// Adds a page. Returns its compressed size.
    pub(super) fn add(&mut self, leaf: &Leaf<'_>, encoder: &mut PageEncoder) -> Result<usize, ExportError> {
        let (bytes, raw_bytes, encoding) = match leaf.content {
            Content::Compressed { bytes, raw_bytes, is_delta, bounds: (least, greatest) } => {
                (self.is_numbered, self.bounds) = (false, (self.bounds.0.min(least), self.bounds.1.max(greatest)));
                (bytes, raw_bytes, if is_delta { Encoding::DELTA_BINARY_PACKED } else { Encoding::PLAIN })
            }
            Content::Numbered { levels, texts, numbers } => {
                let mut raw = levels.to_vec();
                let encoding = self.put_texts(&mut raw, texts, numbers, leaf.values)?;
                (encoder.compress(&raw), raw.len(), encoding)
            }
        };
        let page = Page::DataPage {
            buf: Bytes::copy_from_slice(bytes),
            num_values: leaf.levels as u32,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        self.pages.push(CompressedPage::new(page, raw_bytes));
        (self.pages_bytes, self.values) = (self.pages_bytes + bytes.len(), self.values + leaf.values);
        Ok(bytes.len())
    }

    /// Returns the approximate size in memory.
    pub(super) fn size_bytes(&self) -> usize {
        self.pages_bytes + size_of_val(&self.pages[..]) + self.dictionary.as_ref().map_or(0, Dictionary::size_bytes)
    }

    /// Returns the bytes of the chunk, and its description.
    pub(super) fn finish(
        self,
        rows: usize,
        encoder: &mut PageEncoder,
    ) -> Result<(Bytes, ColumnCloseResult), ExportError> {
        let mut metadata = ColumnChunkMetaData::builder(self.column.clone());
        if let Some(statistics) = self.statistics(rows) {
            metadata = metadata.set_statistics(statistics);
        }
        let mut out = TrackedWrite::new(Vec::with_capacity(self.size_bytes()));
        let (mut writer, mut encodings) = (SerializedPageWriter::new(&mut out), vec![Encoding::PLAIN, Encoding::RLE]);
        let (mut raw_bytes, mut first_page, mut levels) = (0, 0, 0);
        if let Some(dictionary) = &self.dictionary {
            let (buf, num_values) = (Bytes::copy_from_slice(encoder.compress(dictionary.plain())), dictionary.len());
            let page = Page::DictionaryPage { buf, num_values, encoding: Encoding::PLAIN, is_sorted: false };
            let written = writer.write_page(CompressedPage::new(page, dictionary.plain().len()))?;
            (raw_bytes, first_page) = (written.uncompressed_size, written.bytes_written);
            metadata = metadata.set_dictionary_page_offset(Some(0));
        }
        for page in self.pages {
            encodings.extend(Some(page.encoding()).filter(|encoding| !encodings.contains(encoding)));
            let written = writer.write_page(page)?;
            raw_bytes += written.uncompressed_size;
            levels += i64::from(written.num_values);
        }
        let bytes = Bytes::from(out.into_inner()?);
        let metadata = metadata
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_encodings(encodings)
            .set_num_values(levels)
            .set_data_page_offset(first_page.cast_signed())
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(raw_bytes as i64)
            .build()?;
        let (bytes_written, rows_written) = (bytes.len() as u64, rows as u64);
        let (bloom_filter, column_index, offset_index) = (None, None, None);
        Ok((
            bytes,
            ColumnCloseResult { bytes_written, rows_written, metadata, bloom_filter, column_index, offset_index },
        ))
    }

    /// Appends the `count` values of [`Content::Numbered`] to a page. Returns their encoding.
    fn put_texts(
        &mut self,
        out: &mut Vec<u8>,
        texts: &[u8],
        numbers: &[u8],
        count: usize,
    ) -> Result<Encoding, ExportError> {
        self.is_numbered &= self.dictionary.as_ref().is_none_or(|known| known.size_bytes() < DICTIONARY_BYTES_MAX);
        if !self.is_numbered {
            numbered(texts, numbers, count, |text| text)?.into_iter().for_each(|text| put_plain(out, text));
            return Ok(Encoding::PLAIN);
        }
        let dictionary = self.dictionary.get_or_insert_default();
        put_numbers(out, &numbered(texts, numbers, count, |text| dictionary.insert(text))?, dictionary.len());
        Ok(Encoding::RLE_DICTIONARY)
    }

    /// Returns the bounds by which engines skip row groups: those of integers, and of short strings that are all in the
    /// dictionary.
    fn statistics(&self, rows: usize) -> Option<Statistics> {
        if self.column.max_rep_level() > 0 {
            return None;
        }
        let (nulls, (least, greatest)) = (Some(rows.checked_sub(self.values)? as u64), self.bounds);
        if least <= greatest {
            return Some(Statistics::int64(Some(least), Some(greatest), None, nulls, false));
        }
        let dictionary = self.dictionary.as_ref().filter(|_| self.is_numbered)?;
        let texts = || (0..dictionary.len()).map(|number| dictionary.value(number));
        let short = |text: &[u8]| (text.len() <= BOUND_BYTES_MAX).then(|| ByteArray::from(text.to_vec()));
        let (least, greatest) = (short(texts().min()?)?, short(texts().max()?)?);
        Some(Statistics::byte_array(Some(least), Some(greatest), None, nulls, false))
    }
}

/// The size of a dictionary from which the further pages of its row group have plain values.
const DICTIONARY_BYTES_MAX: usize = 128 << 10;
/// Maximum length of a string in the statistics.
const BOUND_BYTES_MAX: usize = 64;
