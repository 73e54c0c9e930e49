//! Divides the setting `node.memory` among the parts of a node.

/// The bytes that the parts of a node may use. The rest is for the program, the state machine, sealing and small buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShares {
    /// The default of `query.memory_max`.
    pub(super) queries: usize,
    /// The default of `query.cache_max`.
    pub(super) aggregates: usize,
    /// The blocks that running scans have decoded.
    pub scans: usize,
    /// The remembered comparisons of entries between nodes.
    pub comparisons: usize,
    /// The bodies and decoded records of pushes.
    pub pushes: usize,
    /// The store's caches and write buffers, and the index that it builds.
    pub store: usize,
}

impl MemoryShares {
    /// Divides a budget. Each part has a size in MiB for each of three budgets, and grows evenly between them.
    pub fn of(memory_bytes: u64) -> Self {
        let capped = memory_bytes.min(DEFAULT_BYTES);
        Self {
            queries: share(memory_bytes, [32, 192, 512]),
            aggregates: share(memory_bytes, [4, 32, 128]),
            store: share(memory_bytes, [29, 145, 256]),
            // More memory would not make these faster.
            scans: share(capped, [80, 160, 320]),
            comparisons: share(capped, [4, 24, 48]),
            pushes: share(capped, [8, 48, 64]),
        }
    }
}

/// Returns the bytes of a part that has these sizes at [`BUDGETS`], in whole MiB.
fn share(memory_bytes: u64, mebibytes: [u64; 3]) -> usize {
    let at = usize::from(memory_bytes > BUDGETS[1]);
    let growth = memory_bytes.saturating_sub(BUDGETS[at]).saturating_mul(mebibytes[at + 1] - mebibytes[at]);
    usize::try_from((mebibytes[at] + growth / (BUDGETS[at + 1] - BUDGETS[at])) << 20).unwrap_or(usize::MAX)
}

/// The least budget.
pub(super) const BYTES_MIN: u64 = 256 << 20;
/// The budget on a host with enough memory.
pub(super) const DEFAULT_BYTES: u64 = 2 << 30;
const BUDGETS: [u64; 3] = [BYTES_MIN, 1_000_000_000, DEFAULT_BYTES];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_leave_a_third_of_each_budget() {
        for bytes in (BYTES_MIN..8 << 30).step_by(7 << 20).chain([1 << 40]) {
            let MemoryShares { queries, aggregates, scans, comparisons, pushes, store } = MemoryShares::of(bytes);
            let sum = (queries + aggregates + scans + comparisons + pushes + store) as u64;
            assert!((bytes / 3..bytes / 3 * 2).contains(&sum), "{sum} of {bytes}");
        }
    }
}
