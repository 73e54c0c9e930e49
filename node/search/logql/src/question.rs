//! The plan of a question: a search with stages, whose answer is a table.
//!
//! A row has numbered *slots*, and each slot is written in one place. A *phase* runs steps on each row, and ends in groups or in
//! the first rows of an order. Nodes run the first phase next to the data, as aggregations of a metric query. The coordinator
//! runs the others.

mod bin;
mod branch;
mod filters;
mod function;
mod measures;
mod step;
mod top;
mod value;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::lookup::Lookup;
pub use bin::{Bin, read_time};
pub(crate) use branch::{Branch, Codec};
pub use function::{Function, Operator, Regex, Test};
pub use measures::{Aggregate, LISTED_BYTES_MAX, LISTED_MAX, Measure, Measures};
pub(crate) use measures::{Batch, States, Tally};
pub(crate) use step::Machine;
pub use step::{Extractor, Step};
pub use top::Order;
pub(crate) use top::Top;
pub use value::{Dimension, Unit, Value, unit_of_name};

/// The number of a value in a row.
pub type Slot = u16;

/// The plan of a question, without its search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Program {
    /// The slots that come from a record.
    pub inputs: Vec<(Slot, Input)>,
    /// The phases, at least one. The last one ends with [`End::Top`].
    pub phases: Vec<Phase>,
    /// The tables to which functions refer.
    pub tables: Vec<Arc<Lookup>>,
    /// The name of the zone for bins.
    pub zone: String,
}

/// A part of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// Its time.
    Time,
    /// Its line, as the search has changed it.
    Line,
    /// The values of its metadata in which words are searched, each on a line.
    Metadata,
    /// The label, metadata or parsed field with this name.
    Field(String),
}

/// Steps for each row, and what becomes of the rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Phase {
    /// The steps.
    pub steps: Vec<Step>,
    /// The end.
    pub end: End,
}

/// The end of a phase.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum End {
    /// A row for each group.
    Stats {
        /// The slots that tell groups apart. Without any, there is always one row.
        groups: Vec<Slot>,
        /// The measures of each group.
        measures: Vec<Measure>,
    },
    /// The first rows.
    Top {
        /// The order. It has all slots that later phases need.
        order: Vec<Order>,
        /// The number of rows.
        limit: usize,
    },
    /// All rows, with these slots. Only for the first phase.
    Rows(Vec<Slot>),
}

impl Program {
    /// Returns the program of the nodes: the first phase, with only the tables that it needs.
    pub(crate) fn for_nodes(&self) -> Self {
        let phases = Vec::from_iter(self.phases.first().cloned());
        let steps = || phases.iter().flat_map(|phase| &phase.steps);
        let table = |(at, table): (usize, &Arc<Lookup>)| match steps().any(|step| step.table() == Some(at)) {
            true => table.clone(),
            false => Arc::default(),
        };
        let tables = self.tables.iter().enumerate().map(table).collect();
        Self { inputs: self.inputs.clone(), phases, tables, zone: self.zone.clone() }
    }

    /// Returns a row with all slots.
    pub(crate) fn empty_row(&self) -> Vec<Value> {
        let steps = self.phases.iter().flat_map(|phase| &phase.steps);
        let of_steps = steps.flat_map(|step| step.reads().iter().chain(step.writes())).copied();
        let of_ends = self.phases.iter().flat_map(|phase| [phase.end.reads(), phase.end.writes()].concat());
        let last = self.inputs.iter().map(|(slot, _)| *slot).chain(of_steps).chain(of_ends).max();
        vec![Value::Empty; last.map_or(0, |last| usize::from(last) + 1)]
    }
}

impl End {
    /// Returns the slots that it reads.
    pub fn reads(&self) -> Vec<Slot> {
        match self {
            Self::Stats { groups, measures } => {
                let measured = measures.iter().flat_map(|measure| [measure.of, measure.time]).flatten();
                groups.iter().copied().chain(measured).collect()
            }
            Self::Top { order, .. } => order.iter().map(|order| order.slot).collect(),
            Self::Rows(slots) => slots.clone(),
        }
    }

    fn writes(&self) -> Vec<Slot> {
        match self {
            Self::Stats { measures, .. } => measures.iter().map(|measure| measure.into).collect(),
            Self::Top { .. } | Self::Rows(_) => Vec::new(),
        }
    }
}

/// Removes the steps whose results are not `needed`, and replaces `needed` by the slots that the others need from before.
pub fn prune(steps: &mut Vec<Step>, needed: &mut BTreeSet<Slot>) {
    steps.reverse();
    steps.retain(|step| {
        let is_read = step.writes().iter().filter(|slot| needed.remove(slot)).count() > 0;
        let is_kept = is_read || matches!(step, Step::Keep(_) | Step::Unroll(..));
        needed.extend(step.reads().iter().filter(|_| is_kept));
        is_kept
    });
    steps.reverse();
}
