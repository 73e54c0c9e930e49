//! Turns the first phase of a question into aggregations of a metric query, which share one scan.
//!
//! Each `count_distinct` is an aggregation of its own, with the value as a further label, so that passes can divide its values. So is
//! each count of the rows with some words, which then needs no lines.

use std::collections::BTreeSet;

use std::sync::Arc;

use logmesh_base::time::Timestamp;

use super::bin::HOUR_NANOS;
use super::filters::line_filters;
use super::measures::{Aggregate, Measure, States};
use super::value::{Unit, Value};
use super::{End, Function, Input, Order, Program, Slot, Step, prune};
use crate::ast::LineFilter;
use crate::groups::key;

/// The part of the first phase that one aggregation runs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Branch {
    pub(crate) program: Arc<Program>,
    pub(crate) inputs: Vec<(Slot, Input)>,
    pub(crate) steps: Vec<Step>,
    pub(crate) codec: Codec,
    /// Without any, the aggregation only counts.
    pub(crate) states: States,
    pub(crate) top: Option<(Vec<Order>, usize)>,
    /// The index of the measure whose different values it finds.
    pub(crate) distinct: Option<usize>,
    /// The index of the measure that counts the rows with some words, and the filters for these.
    pub(crate) filtered: Option<(usize, Vec<LineFilter>)>,
}

/// Writes some slots of a row as the key of a group, and reads them again.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Codec {
    /// The slots, each with its label.
    pub(crate) labels: Vec<(Slot, String)>,
    /// Whether the labels are the fields of the lines, so that LogQL can make the keys.
    pub(crate) is_plain: bool,
}

impl Branch {
    /// Returns the aggregations for a program.
    pub(crate) fn all(program: &Arc<Program>) -> Vec<Self> {
        let Some(phase) = program.phases.first() else { return Vec::new() };
        let branch = |keys: Vec<Slot>, states: States| {
            let measured = states.all().iter().flat_map(|measure| [measure.of, measure.time]).flatten();
            let (mut steps, mut needed) = (phase.steps.clone(), BTreeSet::from_iter(measured.chain(keys.clone())));
            prune(&mut steps, &mut needed);
            let inputs = program.inputs.iter().filter(|(slot, _)| needed.contains(slot)).cloned().collect();
            let (program, codec) = (program.clone(), Codec::new(keys));
            Self { program, inputs, steps, codec, states, top: None, distinct: None, filtered: None }
        };
        let mut all = match &phase.end {
            End::Rows(slots) => vec![branch(slots.clone(), States::default())],
            End::Top { order, limit } => {
                vec![Self { top: Some((order.clone(), *limit)), ..branch(phase.end.reads(), States::default()) }]
            }
            End::Stats { groups, measures } => {
                let distinct = measures.iter().enumerate().filter(|(_, it)| it.aggregate == Aggregate::Distinct);
                let distinct = Vec::from_iter(distinct.map(|(at, measure)| Self {
                    distinct: Some(at),
                    ..branch(groups.iter().copied().chain(measure.of).collect(), States::default())
                }));
                let (mut filtered, others) = split_filtered(program, measures);
                let mut main = branch(groups.clone(), States::new(&others));
                if filtered.len() > FILTERED_MAX || distinct.iter().chain([&main]).any(Self::reads_line) {
                    (main, filtered) = (branch(groups.clone(), States::new(measures)), Vec::new());
                }
                let filtered = filtered
                    .into_iter()
                    .map(|it| Self { filtered: Some(it), ..branch(groups.clone(), States::default()) });
                let main = Some(main).filter(|main| !main.counts() || distinct.is_empty());
                main.into_iter().chain(distinct).chain(filtered).collect()
            }
        };
        if let Some(codecs) = all.iter().map(Self::plain_codec).collect::<Option<Vec<_>>>() {
            all.iter_mut().zip(codecs).for_each(|(branch, codec)| branch.codec = codec);
        }
        all
    }

    /// Returns whether the aggregation only counts rows.
    pub(crate) fn counts(&self) -> bool {
        self.states.all().is_empty()
    }

    /// Returns the labels that the aggregation reads, each with whether it needs only its number and unit.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (Slot, &String, bool)> {
        self.inputs.iter().filter_map(|(slot, input)| {
            let Input::Field(name) = input else { return None };
            let is_text = |it: &Measure| it.time == Some(*slot) || (it.of == Some(*slot) && it.op().is_none());
            Some((*slot, name, !self.is_computed_with(*slot) && !self.states.all().iter().any(is_text)))
        })
    }

    pub(crate) fn slot_of(&self, wanted: &Input) -> Option<Slot> {
        self.inputs.iter().find(|(_, input)| input == wanted).map(|(slot, _)| *slot)
    }

    /// Returns whether the aggregation needs whole lines.
    pub(crate) fn reads_line(&self) -> bool {
        self.inputs.iter().any(|(_, input)| matches!(input, Input::Line | Input::Metadata))
    }

    /// Returns the nanoseconds within which times give the same results in steps and keys, or `None` if all times do.
    pub(crate) fn grain(&self) -> Option<i64> {
        let time = self.slot_of(&Input::Time).filter(|time| self.is_computed_with(*time))?;
        let whole = if self.codec.labels.iter().any(|(slot, _)| *slot == time) { 1 } else { HOUR_NANOS };
        Some(self.steps.iter().filter(|step| step.reads().contains(&time)).fold(whole, |grain, step| match step {
            Step::Call(Function::Bin(bin), ..) => bin.grain(grain),
            Step::Call(Function::Hour, ..) => grain,
            _ => 1,
        }))
    }

    /// Returns whether a measure needs the times of entries. The first and the last of equal ones are enough.
    pub(crate) fn measures_time(&self) -> bool {
        let time = self.slot_of(&Input::Time);
        time.is_some() && self.states.all().iter().any(|measure| measure.of == time || measure.time == time)
    }

    /// Returns whether the key or a step reads a slot.
    pub(crate) fn is_computed_with(&self, slot: Slot) -> bool {
        self.codec.labels.iter().any(|(key, _)| *key == slot) || self.steps.iter().any(|it| it.reads().contains(&slot))
    }

    fn plain_codec(&self) -> Option<Codec> {
        let label = |(slot, _): &(Slot, String)| Some((*slot, self.fields().find(|it| it.0 == *slot)?.1.clone()));
        let labels = self.codec.labels.iter().map(label).collect::<Option<_>>()?;
        (self.steps.is_empty() && self.counts() && self.top.is_none()).then_some(Codec { labels, is_plain: true })
    }
}

/// Divides the measures into those that line filters can count, and the rest. Each of the first has its index and its filters.
fn split_filtered(program: &Program, measures: &[Measure]) -> (Vec<(usize, Vec<LineFilter>)>, Vec<Measure>) {
    let (mut filtered, mut others) = (Vec::new(), Vec::new());
    for (at, measure) in measures.iter().enumerate() {
        let slot = measure.of.filter(|_| matches!(measure.aggregate, Aggregate::Count | Aggregate::Share));
        match slot.and_then(|slot| line_filters(&program.inputs, &program.phases[0].steps, slot)) {
            Some(filters) => filtered.push((at, filters)),
            None => others.push(measure.clone()),
        }
    }
    (filtered, others)
}

impl Codec {
    pub(crate) fn new(slots: impl IntoIterator<Item = Slot>) -> Self {
        Self {
            labels: slots.into_iter().zip(0..).map(|(slot, at)| (slot, format!("{at:04}"))).collect(),
            is_plain: false,
        }
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.labels.iter().map(|(_, name)| name.clone()).collect()
    }

    /// Replaces `out` by the key of a row. A NUL and a letter precede each value that is no ordinary text.
    pub(crate) fn encode(&self, row: &[Value], out: &mut Vec<u8>) {
        out.clear();
        for (slot, name) in &self.labels {
            let (mark, bits) = match &row[usize::from(*slot)] {
                Value::Empty => continue,
                Value::Text(text) => {
                    let marked = text.starts_with('\0').then(|| format!("\0s{text}"));
                    key::push(out, name.as_bytes(), marked.as_ref().unwrap_or(text).as_bytes());
                    continue;
                }
                Value::Number(number, unit) => (b'0' + *unit as u8, number.to_bits()),
                Value::Time(time) => (b't', time.as_nanos().cast_unsigned()),
            };
            // A key must be UTF-8, so each byte has seven bits.
            let marked: [u8; 12] =
                std::array::from_fn(|at| if at < 2 { [0, mark][at] } else { (bits >> (7 * (at - 2))) as u8 & 0x7f });
            key::push(out, name.as_bytes(), &marked);
        }
    }

    pub(crate) fn decode(&self, key: &[u8], row: &mut [Value]) {
        let bits = |text: &str| text.bytes().rfold(0, |bits, byte| bits << 7 | u64::from(byte));
        for (slot, name) in &self.labels {
            let bytes = key::pairs(key).find(|(other, _)| *other == name.as_bytes()).map_or(&[][..], |(_, it)| it);
            let (text, value) = (str::from_utf8(bytes).unwrap_or_default(), &mut row[usize::from(*slot)]);
            match text.strip_prefix('\0').filter(|_| !self.is_plain).and_then(|text| text.split_at_checked(1)) {
                None => value.set_text(text),
                Some(("s", text)) => value.set_text(text),
                Some(("t", nanos)) => *value = Value::Time(Timestamp::from_nanos(bits(nanos).cast_signed())),
                Some((unit, number)) => {
                    let unit = unit.parse().ok().and_then(|at: usize| Unit::ALL.get(at).copied());
                    *value = Value::of_number(f64::from_bits(bits(number)), unit.unwrap_or(Unit::Plain));
                }
            }
        }
    }
}

/// Maximum measures with line filters of their own. Each takes a scan, and more would cost as much as rebuilding all lines.
const FILTERED_MAX: usize = 7;
