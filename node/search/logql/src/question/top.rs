//! Keeps the first rows of an order.
//!
//! Equal rows are kept once, with their number. A row among the first of the mesh is among the first of each node that has it, so
//! its number is complete, and surplus copies can be subtracted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Slot;
use super::branch::Codec;
use super::value::{Dimension, Unit, Value};
use crate::distribution::rank;

/// A column to sort by. In both directions, numbers come before times, other texts, and empty cells.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// The column.
    pub slot: Slot,
    /// Whether the greatest value comes first.
    pub is_descending: bool,
    /// The seconds that a plain 1 means.
    pub scale: Option<f64>,
    /// The kind of quantity in the column, if a name reveals it.
    pub dimension: Option<Dimension>,
}

/// The first different rows so far, and one more, which shows that there are others.
#[derive(Debug)]
pub(crate) struct Top {
    order: Vec<Order>,
    codec: Codec,
    limit: usize,
    /// The key and the number of each row, by bytes that have the order.
    rows: BTreeMap<Vec<u8>, (Vec<u8>, u64)>,
    bytes: usize,
    /// The [`Order::head`] of the last row, once there are enough.
    last_head: (u8, u64),
    place: Vec<u8>,
}

impl Top {
    pub(crate) fn new(order: &[Order], limit: usize) -> Self {
        let codec = Codec::new(order.iter().map(|order| order.slot));
        Self {
            order: order.to_vec(),
            codec,
            limit,
            rows: BTreeMap::new(),
            bytes: 0,
            last_head: ANY_HEAD,
            place: Vec::new(),
        }
    }

    /// Returns the first column of the order.
    pub(crate) fn first_slot(&self) -> Option<Slot> {
        self.order.first().map(|order| order.slot)
    }

    /// Returns false if the first column of the order shows that a row is too late.
    #[inline]
    pub(crate) fn may_take(&self, row: &[Value]) -> bool {
        self.order.first().is_none_or(|order| order.head(&row[usize::from(order.slot)]) <= self.last_head)
    }

    pub(crate) fn add(&mut self, row: &[Value], count: u64) {
        if !self.may_take(row) {
            return;
        }
        self.place.clear();
        self.order.iter().for_each(|order| order.push(&row[usize::from(order.slot)], &mut self.place));
        if let Some((_, known)) = self.rows.get_mut(&self.place) {
            *known += count;
        } else if self.rows.len() <= self.limit || self.rows.last_key_value().is_some_and(|last| self.place < *last.0) {
            let mut key = Vec::new();
            self.codec.encode(row, &mut key);
            self.bytes += self.place.len() + key.len() + ROW_BYTES;
            self.rows.insert(self.place.clone(), (key, count));
        }
        if self.rows.len() - 1 > self.limit {
            self.bytes -= self.rows.pop_last().map_or(0, |(place, (key, _))| place.len() + key.len() + ROW_BYTES);
        }
        if let Some((last, _)) = self.rows.last_key_value().filter(|_| self.rows.len() > self.limit) {
            self.last_head = last
                .split_first()
                .and_then(|(class, rest)| Some((*class, u64::from_be_bytes(*rest.first_chunk()?))))
                .unwrap_or(ANY_HEAD);
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn codec(&self) -> &Codec {
        &self.codec
    }

    /// Removes all rows, and returns their keys and numbers in order.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (Vec<u8>, u64)> + use<> {
        (self.bytes, self.last_head) = (0, ANY_HEAD);
        std::mem::take(&mut self.rows).into_values()
    }
}

impl Order {
    /// Returns the class of a value and its place within it. All texts that are no quantities have the same.
    #[inline]
    fn head(&self, value: &Value) -> (u8, u64) {
        let (class, number) = match value.typed(self.dimension.or(Some(Dimension::Duration))) {
            Value::Number(number, Unit::Plain) => (0, rank(number * self.scale.unwrap_or(1.0))),
            Value::Number(number, _) => (0, rank(number)),
            Value::Time(time) => (1, time.as_nanos()),
            Value::Empty | Value::Text(_) => (2 + u8::from(value.is_empty()), 0),
        };
        (class, (number ^ if self.is_descending { i64::MAX } else { i64::MIN }).cast_unsigned())
    }

    /// Appends bytes that sort like the value. Those of different values differ, and none are the start of others.
    pub(super) fn push(&self, value: &Value, out: &mut Vec<u8>) {
        let (class, number) = self.head(value);
        out.push(class);
        out.extend(number.to_be_bytes());
        let start = out.len();
        if let Value::Text(text) = value
            && let Some(integer) = Value::long_integer(text)
        {
            out.extend([0].into_iter().chain((integer ^ i128::MIN).to_be_bytes()));
        }
        match value {
            // UTF-8 has no byte above 0xf4.
            Value::Text(text) => out.extend(text.bytes().map(|byte| byte + 1).chain([0])),
            Value::Number(number, unit) => out.extend([0xf8 + *unit as u8].into_iter().chain(number.to_be_bytes())),
            Value::Empty | Value::Time(_) => out.push(0xff),
        }
        if self.is_descending {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }
}

/// Approximate memory of a row without its bytes.
const ROW_BYTES: usize = 96;
const ANY_HEAD: (u8, u64) = (u8::MAX, u64::MAX);
