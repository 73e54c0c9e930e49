//! Queries over the whole mesh: which node scans which batches, what happens when one fails, and how complete the
//! answer is.
//!
//! [`Query`] runs on the node that coordinates the query, [`LocalScan`] on each node that scans. Both only decide:
//! callers carry the messages and read the data. No batch may be scanned twice, and an answer may be called complete
//! only if it contains all records that any node acknowledged before the query began.

mod archived;
mod brief;
mod completeness;
mod coordinator;
mod doubt;
mod kept_surveys;
mod local_scan;
mod peers;
mod plan;
mod race;
mod sharing;
mod sources;
mod speeds;
mod split;

pub use archived::{Coverage, Division, Offer, Remainder};
pub use brief::BriefSurvey;
pub use completeness::{Arrival, Completeness, Forwarded, MissingFrom, MissingInArchive, Reason};
pub use coordinator::{Moves, Query, ScanOrder, Step};
pub use doubt::{Claim, Doubt};
pub use kept_surveys::{KeptSurveys, Surveyed};
pub use local_scan::{LocalScan, Selection};
pub use peers::Peers;
pub use plan::{Heads, OwnScan, SurveyAnswer, SurveyRow, overlaps};
pub use race::{Action, Effort, Race};
pub use sources::Sources;
pub use speeds::Speeds;
pub use split::Split;
