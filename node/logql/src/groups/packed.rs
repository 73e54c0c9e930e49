//! The groups that a node returns from a pass, and their encoding between nodes.
//!
//! The encoding is a sequence of groups. Each has its key, the number of its cells, and for each cell its first step, the
//! number of its steps and its value.

use bytes::Bytes;
use logmesh_protocol::codec;
use logmesh_protocol::varint::{put_bytes, put_u64, take_bytes, take_u64};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Cell, Cells, Kept, KeyList, Keys, Lines, Span, Table, Value, Values, key};
use crate::exact::CompactSum;
use crate::plan::Grid;
use crate::summary::Summary;

/// Groups of one range aggregation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupsPart {
    /// The index of the range aggregation.
    pub(crate) leaf: u32,
    /// The node has left out the groups with this hash and greater ones.
    pub(crate) end: u64,
    groups: Form,
}

#[derive(Clone, Debug, PartialEq)]
enum Form {
    /// The table of the scan, which the coordinator takes as it is if it runs on the same node.
    Table(Box<Table>),
    Packed(Bytes),
}

impl GroupsPart {
    pub(crate) fn new(leaf: u32, end: u64, table: Table) -> Self {
        Self { leaf, end, groups: Form::Table(Box::new(table)) }
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        match &self.groups {
            Form::Table(table) => table.size_bytes(),
            Form::Packed(bytes) => bytes.len(),
        }
    }

    /// Encodes the groups as at least one part of about `bytes_max` bytes.
    pub(crate) fn split(self, bytes_max: usize) -> Vec<Self> {
        let Self { leaf, end, groups: Form::Table(table) } = self else { return vec![self] };
        let part = |bytes: Vec<u8>| Self { leaf, end, groups: Form::Packed(bytes.into()) };
        pack(*table, bytes_max).into_iter().map(part).collect()
    }

    /// Adds the groups to the table of their aggregation. Returns `None` if they do not fit it.
    pub(crate) fn add_to(self, table: &mut Table, kept: Kept, grid: Grid) -> Option<()> {
        match self.groups {
            Form::Table(own) => table.merge(*own),
            Form::Packed(bytes) => table.absorb(unpack(&bytes, kept, grid)?),
        }
        Some(())
    }
}

impl Serialize for Form {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Form::Table(table) => serializer.serialize_bytes(&pack(Table::clone(table), usize::MAX).concat()),
            Form::Packed(bytes) => serializer.serialize_bytes(bytes),
        }
    }
}

impl<'de> Deserialize<'de> for Form {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Bytes::deserialize(deserializer).map(Form::Packed)
    }
}

fn pack(mut table: Table, bytes_max: usize) -> Vec<Vec<u8>> {
    let mut packer = Packer { done: Vec::new(), out: Vec::new(), bytes_max };
    match &mut table.values {
        Values::Counts(cells) => packer.add_lines(&table.keys, cells, put_u64),
        Values::Bytes(cells) => packer.add_lines(&table.keys, cells, |out, lines| {
            put_u64(out, lines.count);
            put_u64(out, lines.bytes);
        }),
        Values::Samples(cells) => {
            cells.groups().for_each(|cells| packer.add_samples(table.keys.get(cells[0].group as usize), cells));
        }
    }
    packer.done.push(packer.out);
    packer.done
}

struct Packer {
    done: Vec<Vec<u8>>,
    out: Vec<u8>,
    bytes_max: usize,
}

impl Packer {
    fn add_lines<T: Value + Copy>(&mut self, keys: &Keys, cells: &mut Cells<T>, put: impl Fn(&mut Vec<u8>, T)) {
        for cells in cells.groups() {
            self.begin_group(keys.get(cells[0].group as usize), cells.len());
            for cell in cells {
                put_span(&mut self.out, cell.span);
                put(&mut self.out, cell.value);
            }
        }
    }

    /// Adds the summaries of a group. If they have many individual samples, the group occurs several times.
    fn add_samples(&mut self, key: &[u8], cells: &mut [Cell<Option<Summary>>]) {
        let values_max = (self.bytes_max / VALUE_BYTES).max(1);
        if cells.iter().flat_map(|cell| &cell.value).map(Summary::values).sum::<u64>() <= FEW_VALUES {
            self.begin_group(key, cells.iter().flat_map(|cell| &cell.value).count());
            for (span, summary) in cells.iter().filter_map(|cell| Some((cell.span, cell.value.as_ref()?))) {
                put_summary(&mut self.out, span, summary);
            }
            return;
        }
        for cell in cells {
            cell.value.iter_mut().for_each(|summary| _ = summary.settle());
            while let Some(mut summary) = cell.value.take() {
                cell.value = summary.split_off(values_max);
                self.begin_group(key, 1);
                put_summary(&mut self.out, cell.span, &summary);
            }
        }
    }

    fn begin_group(&mut self, key: &[u8], cells: usize) {
        if !self.out.is_empty() && self.out.len() >= self.bytes_max {
            self.done.push(std::mem::take(&mut self.out));
        }
        put_bytes(&mut self.out, key);
        put_u64(&mut self.out, cells as u64);
    }
}

fn put_span(out: &mut Vec<u8>, span: Span) {
    put_u64(out, span.from.into());
    put_u64(out, (span.to - span.from).into());
}

/// Appends a cell. A short sum, which is frequent, begins with its count. Other summaries begin with 0.
fn put_summary(out: &mut Vec<u8>, span: Span, summary: &Summary) {
    put_span(out, span);
    match summary {
        Summary::Sum { count: count @ 1.., sum } if sum.is_short() => {
            put_u64(out, *count);
            sum.put_short(out);
        }
        other => {
            put_u64(out, 0);
            put_bytes(out, &codec::encode(SUMMARY_VERSION, other));
        }
    }
}

/// Decodes groups. The table can have a key several times.
fn unpack(mut input: &[u8], kept: Kept, grid: Grid) -> Option<Table> {
    let (mut table, mut keys, input) = (Table::new(kept, grid.panes()), KeyList::default(), &mut input);
    let wanted = if let Kept::Sample(op) = kept { Summary::new(op, 0, 0.0) } else { None };
    while !input.is_empty() {
        let group = keys.len();
        keys.push(take_bytes(input).ok().filter(|key| key::is_valid(key))?);
        for _ in 0..take_u64(input).ok()? {
            let mut number = || usize::try_from(take_u64(input).ok()?).ok();
            let from = number()?;
            let to = from.checked_add(number()?)?;
            if let Some(wanted) = &wanted {
                let summary = take_summary(input).filter(|summary| summary.is_like(wanted))?;
                (from == 0 && to < grid.panes()).then(|| table.add_summary(group, Span::steps((from, to)), summary))?;
            } else {
                let count = take_u64(input).ok()?;
                let lines = Lines { count, bytes: if kept == Kept::Bytes { take_u64(input).ok()? } else { 0 } };
                (from < to && to <= grid.len()).then(|| table.add_lines(group, Span::steps((from, to)), lines))?;
            }
        }
    }
    Some(Table { keys: keys.into(), ..table })
}

fn take_summary(input: &mut &[u8]) -> Option<Summary> {
    match take_u64(input).ok()? {
        0 => codec::decode_large(SUMMARY_VERSION, take_bytes(input).ok()?).ok(),
        count => Some(Summary::Sum { count, sum: CompactSum::take_short(input)? }),
    }
}

/// The version byte before an encoded summary.
const SUMMARY_VERSION: u8 = 1;
/// Approximate encoded size of an individual sample.
const VALUE_BYTES: usize = 10;
/// Number of individual samples of a group up to which they are sent as they are, without combining equal ones.
const FEW_VALUES: u64 = 64;
