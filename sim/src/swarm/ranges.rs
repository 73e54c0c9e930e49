//! The ranges of seeds. Later seeds get further kinds of faults, so that earlier ones stay the same simulations.

/// The first seed whose simulation has policies and retention classes. Lower seeds keep their simulations.
pub const POLICY_SEEDS_FROM: u64 = 1_000_000_000_000;
/// The first seed whose simulation also has the changes of a fleet of hosts.
pub const FLEET_SEEDS_FROM: u64 = 2_000_000_000_000;
/// The first seed whose simulation can also have erasures.
pub const ERASURE_SEEDS_FROM: u64 = 3_000_000_000_000;
/// The seeds in which cancellation periods end, and erased requests make room.
pub const REQUEST_SEEDS: std::ops::Range<u64> = 3_500_000_000_000..SHORT_LIVED_SEEDS_FROM;
/// The first seed whose simulation also has hosts of weight 0.
pub const SHORT_LIVED_SEEDS_FROM: u64 = 4_000_000_000_000;
/// The first seed whose simulation also has an archive.
pub const ARCHIVE_SEEDS_FROM: u64 = 5_000_000_000_000;
/// The first seed of the range for new runs. Its simulations draw from all kinds of faults, including rollbacks and clones.
pub const USUAL_SEEDS_FROM: u64 = 10_000_000_000_000;
/// The first seed from which every fourth simulation has tiny pages and rates.
pub const PAGE_SEEDS_FROM: u64 = 10_001_000_000_000;
/// The seeds in which the level can rise, and meshes with several releases have all other kinds of faults.
pub const LEVEL_SEEDS: std::ops::Range<u64> = 10_003_500_000_000..FORWARDER_SEEDS_FROM;
/// The first seed whose simulation has only forwarders as its clients.
pub const FORWARDER_SEEDS_FROM: u64 = 10_000_000_000_000_000;
