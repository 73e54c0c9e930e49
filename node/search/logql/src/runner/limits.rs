//! Keeps the series of a scan within their limits. A pass leaves out groups for later passes. Other scans fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use super::series::SeriesTable;
use crate::budget::{Budget, Lease};
use crate::error::EvalError;
use crate::groups::{HASHES, Pass};
use crate::partial::Partial;
use crate::plan::{CELLS_MAX, INNER_SERIES_MAX, PANES_MAX, VALUES_MAX};

/// The limits of one runner.
#[derive(Debug)]
pub(super) enum Limits {
    /// Fixed numbers of series, cells, panes and values.
    Fixed(Lease),
    /// The memory of a pass.
    Memory(Account),
}

/// The state of a pass that all its runners share.
#[derive(Debug)]
pub(crate) struct Allowance {
    pass: Pass,
    budget: Budget,
    /// For each range aggregation of the pass, the hash from which on its groups are left out.
    ends: Vec<AtomicU64>,
    used_bytes: AtomicUsize,
    runners: AtomicUsize,
}

/// The part of an [`Allowance`] that one runner uses.
#[derive(Debug)]
pub(super) struct Account {
    allowance: Arc<Allowance>,
    lease: Lease,
    bytes: usize,
    /// The size below which the runner does not try again to free memory.
    calm_bytes: usize,
    /// The number of budgets that all runners may use. A table needs a second one while it grows, but shards do not.
    budgets: usize,
}

impl Allowance {
    /// Returns the state for a pass over this number of range aggregations.
    pub(crate) fn new(pass: Pass, budget: Budget, leaves: usize) -> Self {
        let end = pass.only.as_ref().map_or(HASHES, |only| only.hashes.end.min(HASHES));
        let ends = (0..leaves).map(|_| AtomicU64::new(end)).collect();
        Self { pass, budget, ends, used_bytes: AtomicUsize::new(0), runners: AtomicUsize::new(0) }
    }

    /// Returns whether the pass asks for all groups.
    pub(crate) fn is_first(&self) -> bool {
        self.pass.only.is_none()
    }

    /// Leaves out the last quarter of the groups of the largest table. Returns false if it has only one.
    fn narrow_largest(&self, tables: &mut [&mut SeriesTable]) -> bool {
        let largest = tables.iter_mut().zip(&self.ends).max_by_key(|(table, _)| table.size_bytes());
        let Some((table, shared_end)) = largest else { return false };
        let width = table.hashes().end.saturating_sub(table.hashes().start);
        if !table.has_several() || width <= 1 {
            return false;
        }
        let end = table.hashes().end - width.div_ceil(4);
        table.narrow(shared_end.fetch_min(end, Relaxed).min(end));
        true
    }
}

impl Limits {
    /// Returns the limits for a runner of a pass, and restricts its empty tables to the pass.
    pub(super) fn of_pass(allowance: &Arc<Allowance>, tables: &mut [&mut SeriesTable]) -> Self {
        let (shares, start) =
            allowance.pass.only.as_ref().map_or((&[][..], 0), |only| (&only.shares, only.hashes.start));
        for (table, end) in tables.iter_mut().zip(&allowance.ends) {
            table.restrict(shares, start..end.load(Relaxed), &allowance.budget);
        }
        allowance.runners.fetch_add(1, Relaxed);
        let (allowance, lease) = (allowance.clone(), allowance.budget.lease());
        Self::Memory(Account { allowance, lease, bytes: 0, calm_bytes: 0, budgets: 1 })
    }

    /// Applies the limits to tables that have grown. The indexes of their series can change.
    pub(super) fn apply(&mut self, tables: &mut [&mut SeriesTable]) -> Result<(), EvalError> {
        match self {
            Self::Fixed(lease) => check_fixed(tables).and_then(|()| lease.charge(size_bytes(tables))),
            Self::Memory(account) => account.fit(tables),
        }
    }

    /// Returns whether tables that have grown are within the limits. Leaves out no group.
    pub(super) fn allow(&mut self, tables: &mut [&mut SeriesTable]) -> bool {
        match self {
            Self::Fixed(lease) => check_fixed(tables).is_ok() && lease.cover(size_bytes(tables)),
            Self::Memory(account) => account.record(size_bytes(tables)),
        }
    }

    /// Returns the result of the runner.
    pub(super) fn finish(self, mut tables: Vec<SeriesTable>) -> Partial {
        let Self::Memory(Account { allowance, .. }) = &self else {
            return Partial::Metric { leaves: tables.into_iter().map(SeriesTable::into_series).collect() };
        };
        let mut all: Vec<&mut SeriesTable> = tables.iter_mut().collect();
        all.iter_mut().for_each(|table| table.drop_index());
        let is_too_large = |all: &[&mut SeriesTable]| size_bytes(all) as u64 > allowance.pass.answer_bytes_max;
        if is_too_large(&all) {
            all.iter_mut().for_each(|table| table.shrink());
        }
        while is_too_large(&all) && allowance.narrow_largest(&mut all) {}
        let first = allowance.pass.only.as_ref().map_or(0, |only| only.leaf);
        Partial::Groups(tables.into_iter().zip(first..).map(|(table, leaf)| table.into_groups(leaf)).collect())
    }
}

impl Account {
    fn fit(&mut self, tables: &mut [&mut SeriesTable]) -> Result<(), EvalError> {
        for (table, end) in tables.iter_mut().zip(&self.allowance.ends) {
            table.narrow(end.load(Relaxed));
            table.spill_if_large();
        }
        let bytes = size_bytes(tables);
        let in_shards: usize = tables.iter().map(|table| table.shards_bytes()).sum();
        self.budgets = if in_shards > bytes - bytes / 8 { 2 } else { 1 };
        self.calm_bytes = self.calm_bytes.min(with_margin(bytes));
        if self.record(bytes) || bytes < self.calm_bytes {
            return Ok(());
        }
        tables.iter_mut().for_each(|table| table.shrink());
        while !self.record(with_margin(size_bytes(tables))) && self.allowance.narrow_largest(tables) {}
        let (bytes, bytes_max) = (size_bytes(tables), self.budgets * self.allowance.budget.undivided_bytes_max());
        self.calm_bytes = with_margin(bytes);
        self.record(bytes);
        if bytes > bytes_max { Err(EvalError::MemoryMax(bytes_max as u64)) } else { Ok(()) }
    }

    /// Records the memory of this runner. Returns false if it should use less. Runners that use less than the average
    /// leave that to the others, which may not have seen yet that groups were left out.
    fn record(&mut self, bytes: usize) -> bool {
        let Allowance { budget, used_bytes, runners, .. } = &*self.allowance;
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        let all = used_bytes.fetch_add(change, Relaxed).wrapping_add(change);
        let fits = self.lease.cover(bytes) && all <= self.budgets * budget.bytes_max();
        fits || bytes * runners.load(Relaxed) < all
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.allowance.used_bytes.fetch_sub(self.bytes, Relaxed);
        self.allowance.runners.fetch_sub(1, Relaxed);
    }
}

fn check_fixed(tables: &mut [&mut SeriesTable]) -> Result<(), EvalError> {
    if tables.iter().any(|table| table.len() > INNER_SERIES_MAX as usize) {
        return Err(EvalError::SeriesMax(INNER_SERIES_MAX));
    }
    if tables.iter().map(|table| table.points()).sum::<u64>() > CELLS_MAX {
        return Err(EvalError::CellsMax(CELLS_MAX));
    }
    let may_exceed = tables.iter().map(|table| table.panes_at_most()).sum::<u64>() > PANES_MAX;
    if may_exceed && tables.iter_mut().map(|table| table.panes()).sum::<u64>() > PANES_MAX {
        return Err(EvalError::CellsMax(PANES_MAX));
    }
    let values = |tables: &[&mut SeriesTable]| tables.iter().map(|table| table.values()).sum::<u64>();
    if values(tables) > VALUES_MAX {
        tables.iter_mut().for_each(|table| table.shrink());
        // If combining equal samples frees little memory, it would soon be necessary again.
        if values(tables) > VALUES_MAX - VALUES_MAX / 8 {
            return Err(EvalError::ValuesMax(VALUES_MAX));
        }
    }
    Ok(())
}

fn size_bytes(tables: &[&mut SeriesTable]) -> usize {
    tables.iter().map(|table| table.size_bytes()).sum()
}

/// Adds the growth that must be possible before memory is freed again.
fn with_margin(bytes: usize) -> usize {
    bytes + bytes / 8
}
