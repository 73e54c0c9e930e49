//! The memory for the groups of metric queries. Running out of it is no error: the query continues in partitions.

use std::fmt::Debug;
use std::sync::Arc;

use crate::error::EvalError;

/// The memory that one stage of a query may use for groups: a scan, the merged results, or the operators.
#[derive(Clone, Debug)]
pub struct Budget {
    bytes_max: usize,
    pool: Option<Arc<dyn Pool>>,
}

/// Memory that all queries of a node share.
pub trait Pool: Debug + Send + Sync {
    /// Takes memory without waiting. Returns false if there is not enough.
    fn try_take(&self, bytes: usize) -> bool;

    /// Returns memory that was taken.
    fn give_back(&self, bytes: usize);
}

/// Memory from the pool of a budget. Dropping it returns the memory.
#[derive(Debug, Default)]
pub struct Lease {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    /// Returns a budget of `bytes_max`, or of 1 GiB if that is less.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max: bytes_max.min(BYTES_MAX), pool: None }
    }

    /// Takes the memory from `pool`. While other queries use it, partitions are smaller.
    pub fn sharing(self, pool: Arc<dyn Pool>) -> Self {
        Self { pool: Some(pool), ..self }
    }

    /// Returns the size of the budget.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the maximum memory for data that partitions cannot divide, such as a single group or the result.
    pub(crate) fn undivided_bytes_max(&self) -> usize {
        self.bytes_max.max(UNDIVIDED_BYTES_MIN)
    }

    /// Returns a lease without memory.
    pub fn lease(&self) -> Lease {
        Lease { budget: self.clone(), bytes: 0 }
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(DEFAULT_BYTES)
    }
}

impl Lease {
    /// Takes or returns memory, so that the lease covers `bytes`. Returns false if the holder should use less.
    #[inline]
    pub fn cover(&mut self, bytes: usize) -> bool {
        let wanted = bytes - bytes % LEASE_UNIT_BYTES;
        wanted == self.bytes || self.resize(wanted) || bytes <= self.budget.bytes_max / GUARANTEED_DIVISOR
    }

    /// Like [`Lease::cover`], for a holder that cannot use less.
    #[inline]
    pub fn charge(&mut self, bytes: usize) -> Result<(), EvalError> {
        if self.cover(bytes) { Ok(()) } else { Err(EvalError::Crowded) }
    }

    fn resize(&mut self, bytes: usize) -> bool {
        match &self.budget.pool {
            Some(pool) if bytes < self.bytes => pool.give_back(self.bytes - bytes),
            Some(pool) if !pool.try_take(bytes - self.bytes) => return false,
            Some(_) | None => {}
        }
        self.bytes = bytes;
        true
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.cover(0);
    }
}

/// Maximum size of a budget. It keeps the offsets of keys within 32 bits.
const BYTES_MAX: usize = 1 << 30;
/// The budget of a node with default settings.
const DEFAULT_BYTES: usize = 128 << 20;
/// Memory that undivided data may take even if the budget is smaller: enough for [`crate::CELLS_MAX`] points or
/// [`crate::VALUES_MAX`] samples.
const UNDIVIDED_BYTES_MIN: usize = 80 << 20;
/// Memory is leased in multiples of this, so small queries do not use the pool.
const LEASE_UNIT_BYTES: usize = 256 << 10;
/// A holder may use this fraction of its budget even if the pool is empty, so that each pass makes progress.
const GUARANTEED_DIVISOR: usize = 32;
