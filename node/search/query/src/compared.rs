//! The messages and the remembered results of the search for [repeated entries](crate::repeated). It must not start a scan.

mod checked;
pub(crate) mod checks;
mod comparison;
mod comparisons;
mod footprints;
mod messages;

pub(super) use self::checked::{Checked, repeats_within};
pub use self::checks::clean_cross_checks;
pub(super) use self::checks::{AGE_MAX, CrossCheck, Repeat, SavedChecks, SentCheck, batch_count};
pub(super) use self::comparison::{Comparison, Continued, Searched, Share, Suspects, common_nanos};
pub(super) use self::comparisons::Comparisons;
pub(super) use self::footprints::Footprints;
pub(super) use self::messages::{
    Batches, CheckAnswer, CheckQuery, CheckStep, FOOTPRINTS_MAX, HASHES_MAX, NewsQuery, SegmentKey, Stage, Surveyed,
    SuspectQuery, TenantStreams,
};
