//! Limits what the rules of a group take together. Limits for each rule are not enough, because the labels of a group apply
//! to each of its hundreds of rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::StepError;

/// The steps and bytes that the rules of a group have used in one evaluation.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// The steps of templates.
    pub(super) steps: Arc<AtomicU64>,
    /// The alerts whose series are present.
    pub(super) present: GroupBytes,
    /// The alerts that are kept without a series.
    pub(super) absent: GroupBytes,
}

/// Counts bytes of labels and annotations.
#[derive(Debug, Default)]
pub(crate) struct GroupBytes(AtomicUsize);

impl Usage {
    /// Returns the usage for a later time, whose alerts replace the present ones. The steps add up.
    pub(crate) fn next(&self) -> Self {
        Self { steps: Arc::clone(&self.steps), ..Self::default() }
    }

    pub(super) fn check_steps(&self) -> Result<(), StepError> {
        if self.steps.load(Ordering::Relaxed) > STEPS_MAX { Err(StepError::Steps(STEPS_MAX)) } else { Ok(()) }
    }
}

impl GroupBytes {
    /// Adds the bytes, unless the sum would exceed the limit.
    pub(crate) fn add(&self, bytes: usize) -> Result<(), StepError> {
        let add = |sum: usize| Some(sum + bytes).filter(|sum| *sum <= GROUP_BYTES_MAX);
        let added = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        added.map(drop).map_err(|_| StepError::GroupTooLarge(GROUP_BYTES_MAX))
    }
}

/// Returns the size of labels or annotations.
pub(crate) fn bytes_of<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> usize {
    pairs.into_iter().map(|(name, value)| name.len() + value.len()).sum()
}

/// Maximum steps of all templates. A guess: two seconds, and 400 steps for each of 100,000 alerts.
const STEPS_MAX: u64 = if cfg!(test) { 2_000_000 } else { 40_000_000 };
/// Maximum of a [`GroupBytes`]. It equals the largest state that is handed over.
const GROUP_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 32 << 20 };
