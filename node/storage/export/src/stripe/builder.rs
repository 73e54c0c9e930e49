//! Collects rows in columns, and encodes them as a stripe.

use logmesh_base::varint::{put_bytes, put_u64};

use super::Summary;
use super::values::{Leaves, Map, Optional, Texts};
use crate::encoding::{PageEncoder, put_plain};
use crate::page::{Cell, Head, STANDARD_FIELDS, pairs, service_of};
use crate::schema::{Kind, Schema, Value};

/// The rows of the next stripe.
pub(crate) struct StripeBuilder {
    tenant: Vec<u8>,
    encoder: PageEncoder,
    times: Vec<i64>,
    keys: Vec<[[u8; 8]; 2]>,
    accepted: Optional,
    service: Optional,
    bodies: Vec<u8>,
    labels: Map,
    attributes: Map,
    /// One for each column of the schema.
    fields: Vec<Optional>,
    misfits: Vec<u8>,
    /// The encoded labels of the latest rows, and the first of these rows. The columns lack them so far.
    stream: (Vec<u8>, usize),
    hash: u64,
    bytes: usize,
}

impl StripeBuilder {
    pub(crate) fn new(schema: &Schema, tenant: &str) -> Self {
        let (times, keys, bodies, labels, attributes, misfits, stream, hash, bytes) = Default::default();
        Self {
            tenant: tenant.into(),
            encoder: PageEncoder::new(),
            times,
            keys,
            accepted: Optional::new(Kind::Int),
            service: Optional::new(Kind::String),
            bodies,
            labels,
            attributes,
            fields: schema.columns.iter().map(|column| Optional::new(column.kind)).collect(),
            misfits,
            stream,
            hash,
            bytes,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Returns the size of the rows before compression.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_full(&self) -> bool {
        self.times.len() >= ROWS || self.bytes >= BYTES
    }

    /// Returns whether a row with this time belongs to the next stripe. Rows with equal times stay together up to twice the usual
    /// size, because the command splits stripes that share a time.
    #[inline]
    pub(crate) fn should_end_before(&self, time: i64) -> bool {
        self.is_full() && (self.times.last() != Some(&time) || self.times.len() >= 2 * ROWS || self.bytes >= 2 * BYTES)
    }

    /// Sets the encoded labels of the following rows.
    #[inline]
    pub(crate) fn set_labels(&mut self, labels: &[u8]) {
        if self.stream.0 != labels {
            self.add_labels();
            labels.clone_into(&mut self.stream.0);
        }
    }

    #[inline]
    pub(crate) fn begin_row(&mut self, head: Head, body: &[u8]) {
        if let Some(time) = head.accepted() {
            self.accepted.set(self.times.len(), Value::Int(time));
        }
        self.keys.push(head.key.map(u64::to_le_bytes));
        self.times.push(head.time);
        put_plain(&mut self.bodies, body);
        self.hash = self.hash.wrapping_add(head.hash());
        self.bytes += size_of::<Head>() + self.stream.0.len() + body.len();
    }

    #[inline(always)]
    pub(crate) fn cell(&mut self, cell: Cell<'_>) {
        let row = self.times.len() - 1;
        match cell {
            Cell::Attribute(name, value) => {
                self.attributes.push(name, value);
                self.bytes += VALUE_BYTES + name.len() + value.len();
            }
            Cell::Field(column, value) => {
                self.fields[column].set(row, value);
                self.bytes += VALUE_BYTES + if let Value::Text(text) = value { text.len() } else { 0 };
            }
            Cell::Misfit(column) => {
                [row, column].into_iter().for_each(|at| put_u64(&mut self.misfits, at as u64));
                self.bytes += VALUE_BYTES;
            }
        }
    }

    /// Converts the text of a column and adds it, if it is of the usual form. Returns whether it was.
    #[inline(always)]
    pub(crate) fn usual_field(&mut self, column: usize, text: &[u8]) -> bool {
        let Some(bytes) = self.fields[column].set_usual(self.times.len() - 1, text) else { return false };
        self.bytes += VALUE_BYTES + bytes;
        true
    }

    #[inline]
    pub(crate) fn end_row(&mut self) {
        self.attributes.end_row();
    }

    /// Moves the rows to a stripe at the end of `out`. There must be at least one.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        self.add_labels();
        let (rows, hash, bytes) = (self.times.len(), std::mem::take(&mut self.hash), std::mem::take(&mut self.bytes));
        let (first, last) = self.times.iter().fold((i64::MAX, i64::MIN), |(a, b), time| (a.min(*time), b.max(*time)));
        Summary { rows, bytes, first, last, hash, is_distinct: self.is_distinct() }.put(out);
        put_bytes(out, self.keys.as_flattened().as_flattened());
        put_bytes(out, &self.misfits);
        let (leaves, mut tenants) =
            (&mut Leaves { out, encoder: &mut self.encoder, raw: Vec::new() }, Texts::default());
        leaves.put_ints(rows, &Vec::from_iter(self.times.iter().map(|time| time.div_euclid(1_000))));
        leaves.put_ints(rows, &self.times);
        self.accepted.finish(rows, leaves);
        tenants.repeat([&self.tenant[..]].into_iter(), rows);
        tenants.finish(rows, leaves);
        self.service.finish(rows, leaves);
        let (standard, chosen) = self.fields.split_at_mut(STANDARD_FIELDS.len());
        standard.iter_mut().for_each(|column| column.finish(rows, leaves));
        leaves.put_plain(rows, rows, &self.bodies);
        self.labels.finish(leaves);
        self.attributes.finish(leaves);
        chosen.iter_mut().for_each(|column| column.finish(rows, leaves));
        self.times.clear();
        self.keys.clear();
        self.bodies.clear();
        self.misfits.clear();
        self.stream.1 = 0;
    }

    /// Adds the labels of the latest rows to the columns.
    fn add_labels(&mut self) {
        let (labels, first) = (&self.stream.0, std::mem::replace(&mut self.stream.1, self.times.len()));
        let count = self.times.len() - first;
        if count > 0 {
            self.labels.repeat(pairs(labels), count);
            service_of(labels).into_iter().for_each(|service| self.service.repeat(first, count, service));
        }
    }

    fn is_distinct(&self) -> bool {
        let (mut start, mut sorted) = (0, Vec::new());
        let differ = |same: &[i64]| {
            start += same.len();
            same.len() == 1 || {
                sorted.clear();
                sorted.extend(self.keys[start - same.len()..start].iter().map(|key| key.map(u64::from_le_bytes)));
                sorted.sort_unstable();
                sorted.is_sorted_by(|one, other| one < other)
            }
        };
        self.times.is_sorted() && self.times.chunk_by(|one, other| one == other).all(differ)
    }
}

/// The number of rows and their size at which a stripe ends.
const ROWS: usize = 16 << 10;
const BYTES: usize = 4 << 20;
/// The size of a value without its text.
const VALUE_BYTES: usize = 8;
