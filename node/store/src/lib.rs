//! The local store of a node, on top of RocksDB.
//!
//! Commits batches durably, seals them into compressed columnar blocks, returns any batch byte for byte, and scans
//! rows. It checks all data against its hashes before returning it. It decides nothing that several nodes must agree
//! on, and uses no network.

mod adopt;
mod batch;
mod block;
mod catalog;
mod columns;
mod commit;
mod contents;
pub mod cores;
#[cfg(any(test, feature = "damage"))]
pub mod damage;
mod db;
mod disk;
mod drop;
mod erase;
mod extent;
mod foreign;
mod format;
mod frames;
mod header;
mod idle;
mod index;
mod keys;
mod known_extents;
mod label_index;
mod ledger;
mod notes;
pub mod object;
mod old;
mod open;
mod pack;
mod pieces;
mod quarantine;
mod readers;
mod rebuild_ledger;
mod reclaim;
mod recover;
mod restore;
mod row_order;
mod salvage;
mod scan;
mod seal;
mod searchable;
mod sections;
mod settings;
mod sort_rows;
mod spans;
mod stats;
mod store;
mod tail_batch;
mod tail_cache;
mod tally;
mod tenants;
#[cfg(test)]
mod tests;
mod twins;
mod value_counts;
mod verify;
mod vital;
mod writer;

pub use adopt::AdoptError;
pub use batch::InvalidBatch;
pub use commit::{Append, Commit, CommitError, Committed, Done, RefusalReason, Refused, SettingChanges, Stored};
pub use db::{ReadError, WriteError};
pub use disk::{Disk, DiskState};
pub use erase::marks::Reach;
pub use erase::purge::PurgeError;
pub use erase::{Erased, Erasure};
pub use extent::Extent;
pub use foreign::{Foreign, Located, ObjectReader};
pub use frames::Frames;
pub use logmesh_base::format::DiskFormat;
pub use logmesh_base::ledger::LedgerEntry;
pub use open::OpenError;
pub use recover::{Recovered, RecoveredSegment};
pub use restore::{Packaged, RestoreError, Restored};
pub use scan::{
    AcceptedSink, Hiding, Needed, Page, Portion, ScanDetails, ScanOutcome, ScanRequest, Scanned, StreamRequest, Unread,
};
pub use seal::{Priority, SealError};
pub use settings::{Compression, FreeSpace, Settings};
pub use stats::{FsyncObserver, Stats};
pub use store::Store;
pub use verify::Verified;
