//! The local store of a node, on top of RocksDB.
//!
//! Commits batches durably, seals them into compressed columnar blocks, returns any batch byte for byte, and scans
//! rows. It checks all data against its hashes before returning it. It decides nothing that several nodes must agree
//! on, and uses no network. `README.md` lists the layers of its modules.

mod adopt;
mod batch;
mod block;
mod catalog;
mod coalesce;
mod columns;
mod commit;
mod contents;
pub mod cores;
mod cuts;
#[cfg(any(test, feature = "damage"))]
pub mod damage;
mod db;
mod directory;
mod disk;
mod drop;
mod erase;
mod error;
mod escaped_rows;
mod extent;
mod files;
mod footprints;
mod foreign;
mod format;
mod frames;
mod gather;
mod header;
mod held;
mod id_stripes;
mod idle;
mod index;
mod index_builder;
mod indexing;
mod keys;
mod known_extents;
mod label_index;
mod layout;
mod ledger;
mod marks;
mod merge;
mod notes;
pub mod object;
mod old;
mod open;
mod opened;
mod options;
mod pack;
mod partial;
mod pieces;
mod quarantine;
mod read_extents;
mod readers;
mod reads;
mod rebuild_ledger;
mod reclaim;
mod recover;
mod restore;
mod row_order;
mod salvage;
mod scan;
mod scattered;
mod seal;
mod searchable;
mod sections;
mod settings;
mod shared_labels;
mod slices;
mod sort_rows;
mod spans;
mod stale;
mod stats;
mod store;
mod summaries;
mod sweep;
mod tail;
mod tail_cache;
mod tail_run;
mod tail_times;
mod tally;
mod tenants;
#[cfg(test)]
mod tests;
mod twins;
mod unindexed;
mod unsummarized;
mod upkeep;
mod value_counts;
mod verify;
mod vital;
mod window_ids;
mod window_index;
mod writer;

pub use adopt::AdoptError;
pub use batch::blank::{Blanked, Blanks};
pub use batch::{Append, InvalidBatch, pack, unpack_unknown, unpacked_len};
pub use commit::{Commit, CommitError, Committed, Done, RefusalReason, Refused, SettingChanges, Stored};
pub use disk::{Disk, DiskState};
pub use erase::purge::PurgeError;
pub use erase::{Erased, Erasure};
pub use error::{OpenError, ReadError, SealError, WriteError};
pub use extent::Extent;
pub use footprints::{Footprint, Precision};
pub use foreign::{Foreign, Located, ObjectReader};
pub use frames::Frames;
pub use logmesh_base::format::DiskFormat;
pub use logmesh_base::ledger::LedgerEntry;
pub use logmesh_blocks::Probe;
pub use marks::Reach;
pub use open::is_locked;
pub use reads::Reads;
pub use recover::Recovered;
pub use restore::{Packaged, RestoreError, Restored};
pub use scan::{
    AcceptedSink, Hiding, Needed, News, NewsRequest, Page, Portion, ScanDetails, ScanOutcome, ScanRequest, Scanned,
    StreamRequest, Suspects, TextRequest, Unread,
};
pub use seal::Priority;
pub use settings::{Compression, FreeSpace, Settings};
pub use stats::{FsyncObserver, Stats};
pub use store::Store;
pub use summaries::RecoveredSegment;
pub use verify::Verified;
