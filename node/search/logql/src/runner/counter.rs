//! Describes how a metric query counts entries, so that the store can combine those that count alike.

use std::sync::Arc;

use logmesh_base::record::Labels;
use logmesh_base::rows::{Counting, Picking, Shorten};
use logmesh_base::time::Timestamp;
use logmesh_template::Interrupt;

use super::leaf_runners;
use super::metric::LeafRunner;
use super::picker::Picker;
use crate::error::PlanError;
use crate::plan::{Cuts, NeededFields, Part, Work};

/// How a metric query counts entries. If it has several aggregations, each statement applies to all of them.
#[derive(Debug)]
pub struct Counter {
    leaves: Vec<LeafRunner>,
    fields: Option<Arc<NeededFields>>,
    /// The filters with which all aggregations begin.
    picker: Option<Picker>,
    needs_each_entry: bool,
    cuts: Option<Arc<Cuts>>,
}

impl Counter {
    /// Returns how a metric query counts entries, or `None` for a log query.
    pub(crate) fn new(
        work: &Work,
        part: &Part,
        fields: Option<Arc<NeededFields>>,
        interrupt: &Interrupt,
    ) -> Result<Option<Self>, PlanError> {
        let Work::Metric { leaves, grid } = work else { return Ok(None) };
        fields.iter().for_each(|fields| fields.cancel_with(interrupt));
        let counted = leaves.iter().cloned().zip(part.matchers().iter().cloned()).filter(|(leaf, _)| !leaf.is_left_out);
        let (leaves, matchers): (Vec<_>, Vec<_>) = counted.unzip();
        let picker = Picker::before(&leaves, fields.as_deref(), grid.time(grid.len() - 1), interrupt);
        let (mut leaves, cuts) = (leaf_runners(&leaves, *grid, &matchers)?, part.cuts().cloned());
        leaves.iter_mut().for_each(|leaf| leaf.steps.cuts.clone_from(&cuts));
        let needs_each_entry = cuts.as_ref().is_some_and(|cuts| cuts.is_timed);
        Ok(Some(Self { leaves, fields, picker, needs_each_entry, cuts }))
    }

    /// Returns whether the result may depend on a label of the streams.
    pub fn needs_label(&self, name: &str) -> bool {
        self.leaves.iter().any(|leaf| leaf.needs_label(name))
    }

    /// Asks for each entry as a row of its own, with its time.
    pub fn each_entry(self) -> Self {
        Self { needs_each_entry: true, ..self }
    }
}

impl Counting for Counter {
    fn alike_until(&self, time: Timestamp) -> Option<Timestamp> {
        self.leaves.iter().map(|leaf| leaf.alike_until(time)).min().flatten().filter(|_| !self.needs_each_entry)
    }

    fn needs_any(&self, first: Timestamp, last: Timestamp) -> bool {
        self.cuts.as_ref().is_none_or(|cuts| cuts.scans(first, last))
    }

    fn is_settled(&self, labels: &Labels) -> bool {
        self.leaves.iter().all(|leaf| leaf.is_settled(labels))
    }

    fn reads_metadata(&self, metadata: &[u8]) -> bool {
        self.leaves.iter().any(|leaf| leaf.reads_metadata(metadata))
    }

    fn needs_lengths(&self) -> bool {
        self.leaves.iter().any(LeafRunner::needs_lengths)
    }

    fn needs_ends(&self) -> bool {
        self.leaves.iter().any(LeafRunner::needs_ends)
    }

    fn shorten(&self) -> Option<&dyn Shorten> {
        Some(self.fields.as_deref()?)
    }

    fn picking(&self) -> Option<&dyn Picking> {
        Some(self.picker.as_ref()?)
    }
}
