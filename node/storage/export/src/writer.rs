//! Encodes the entries of a node as a page: converts their texts, and chooses between rows and stripes.

use std::ops::Range;

use logmesh_base::varint::put_bytes;

use crate::page::{Cell, Head, ItemKind, Items};
use crate::schema::{Schema, Units};
use crate::stripe::{STRIPE_ROWS_MIN, StripeBuilder};

/// Encodes rows.
pub struct PageWriter<'a> {
    schema: &'a Schema,
    tenant: &'a str,
    units: Units,
    items: Items,
    labels: Vec<u8>,
    /// Exists from the first striped row on.
    builder: Option<StripeBuilder>,
    /// Whether the current row goes to `builder`.
    is_striped: bool,
    /// The size of the rows of the finished stripes.
    striped_bytes: usize,
}

impl<'a> PageWriter<'a> {
    /// Returns a writer with memory for `bytes`.
    pub fn new(schema: &'a Schema, tenant: &'a str, units: Units, bytes: usize) -> Self {
        let (items, labels) = (Items::with_capacity(bytes), Vec::new());
        Self { schema, tenant, units, items, labels, builder: None, is_striped: false, striped_bytes: 0 }
    }

    /// Sets the labels of the following rows. Their names must differ.
    pub fn labels<'l>(&mut self, labels: impl Iterator<Item = (&'l str, &'l str)>) {
        self.end_stripe();
        self.labels.clear();
        labels.flat_map(|(name, value)| [name, value]).for_each(|text| put_bytes(&mut self.labels, text.as_bytes()));
        self.items.add(ItemKind::Labels, |out| out.extend_from_slice(&self.labels));
        self.builder.iter_mut().for_each(|builder| builder.set_labels(&self.labels));
    }

    /// Begins a row whose body is UTF-8. `is_striped` should hold for the rows that [`striped_rows`] returns. It only affects the speed.
    #[inline]
    pub fn begin_row(&mut self, head: Head, body: &[u8], is_striped: bool) {
        self.is_striped = is_striped;
        if !is_striped {
            return self.items.begin_row(head, body);
        }
        if self.builder.as_ref().is_some_and(|builder| builder.should_end_before(head.time)) {
            self.end_stripe();
        }
        let new = || {
            let mut builder = StripeBuilder::new(self.schema, self.tenant);
            builder.set_labels(&self.labels);
            builder
        };
        self.builder.get_or_insert_with(new).begin_row(head, body);
    }

    /// Adds an attribute in UTF-8 to the row. The names in a row must differ.
    #[inline]
    pub fn attribute(&mut self, name: &str, value: &[u8]) {
        self.cell(Cell::Attribute(name.as_bytes(), value));
    }

    /// Adds the text of a column in UTF-8 to the row. A text that the column cannot reproduce also becomes an attribute,
    /// unless `is_mapped` says that the labels or the attributes have it already.
    #[inline(always)]
    pub fn field(&mut self, at: usize, text: &[u8], is_mapped: bool) {
        if !(self.is_striped && self.builder.as_mut().is_some_and(|builder| builder.usual_field(at, text))) {
            self.any_field(at, text, is_mapped);
        }
    }

    #[inline(never)]
    fn any_field(&mut self, at: usize, text: &[u8], is_mapped: bool) {
        let column = &self.schema.columns[at];
        let (value, is_exact) = column.kind.convert(text, &self.units);
        match value {
            Some(value) => self.cell(Cell::Field(at, value)),
            None if is_exact => {}
            None => self.cell(Cell::Misfit(at)),
        }
        if !is_exact && !is_mapped {
            self.attribute(&column.field, text);
        }
    }

    /// Ends the row.
    #[inline]
    pub fn end_row(&mut self) {
        match &mut self.builder {
            Some(builder) if self.is_striped => builder.end_row(),
            Some(_) | None => self.items.end_row(),
        }
    }

    /// Returns the size of the page so far. Rows that compress very well count as larger, because they take time.
    pub fn size_bytes(&self) -> usize {
        self.items.bytes.len().max(self.striped_bytes / COMPRESSION_MAX)
    }

    /// Returns the page.
    pub fn finish(mut self) -> Vec<u8> {
        self.end_stripe();
        self.items.bytes
    }

    #[inline(always)]
    fn cell(&mut self, cell: Cell<'_>) {
        match &mut self.builder {
            Some(builder) if self.is_striped => builder.cell(cell),
            Some(_) | None => self.items.cell(cell),
        }
    }

    fn end_stripe(&mut self) {
        if let Some(builder) = self.builder.as_mut().filter(|builder| !builder.is_empty()) {
            self.striped_bytes += builder.size_bytes();
            self.items.add(ItemKind::Stripe, |out| builder.finish(out));
        }
    }
}

/// Returns the rows that are worth a stripe, given the sorted times of the rows of a stream. Those with the first or the last time
/// are not. Other blocks can have rows with these times, and the command splits a stripe whose times overlap with other rows.
pub fn striped_rows<T: Ord>(times: &[T]) -> Range<usize> {
    let (Some(first), Some(last)) = (times.first(), times.last()) else { return 0..0 };
    let inner = times.partition_point(|time| time == first)..times.partition_point(|time| time < last);
    if inner.len() >= STRIPE_ROWS_MIN { inner } else { 0..0 }
}

/// The greatest factor by which stripes reduce the counted size of a page.
const COMPRESSION_MAX: usize = 8;
