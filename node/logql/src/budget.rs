//! The memory budget of a metric query. A query can contain hundreds of range aggregations, so all of them share one
//! budget.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::EvalError;
use crate::plan::{CELLS_MAX, PANES_MAX, VALUES_MAX};

/// The memory used so far by all parts of a query.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    cells: AtomicU64,
    panes: AtomicU64,
    values: AtomicU64,
}

impl Budget {
    /// Adds one series with this many steps.
    pub(crate) fn take_series(&self, steps: usize) -> Result<(), EvalError> {
        take(&self.cells, steps as u64, CELLS_MAX).map_err(EvalError::CellsMax)
    }

    pub(crate) fn take_pane(&self) -> Result<(), EvalError> {
        take(&self.panes, 1, PANES_MAX).map_err(EvalError::CellsMax)
    }

    /// Adds numbers for individual samples.
    #[inline]
    pub(crate) fn take_values(&self, count: u64) -> Result<(), EvalError> {
        // Most functions do not store individual samples.
        if count == 0 { Ok(()) } else { take(&self.values, count, VALUES_MAX).map_err(EvalError::ValuesMax) }
    }

    /// Removes numbers for individual samples that are no longer stored.
    pub(crate) fn release_values(&self, count: u64) {
        self.values.fetch_sub(count, Ordering::Relaxed);
    }
}

/// Increases `taken` by `more`. If the total would exceed `most`, returns `most` as an error and takes nothing.
#[inline]
fn take(taken: &AtomicU64, more: u64, most: u64) -> Result<(), u64> {
    // Only one thread at a time uses a budget, so this need not be one atomic operation, which would be slower.
    let total = taken.load(Ordering::Relaxed).saturating_add(more);
    (total <= most).then(|| taken.store(total, Ordering::Relaxed)).ok_or(most)
}
