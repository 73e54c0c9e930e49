//! Experiments: joins exposures and outcomes by unit, and judges the variants.
//!
//! A [`Recorder`] turns lines into events, and adds them to [`Shards`], which divide the units by their hashes. A node that
//! has all lines joins them at once in tables of [`Units`]. Otherwise, nodes send [`EventList`]s, which the coordinator joins.
//! A [`Report`] judges the resulting [`Counts`].
//!
//! [`quality`] joins the predictions of a model with their labels in the same way.
//!
//! This crate must never do I/O, read a clock or know LogQL.

mod coverage;
mod design;
mod events;
mod names;
mod partition;
pub mod quality;
mod report;
mod shards;
mod statistics;
mod units;

pub use coverage::{Coverage, Lines};
pub use design::{Better, Design, IfEmpty, Measure, OUTCOMES_MAX, Outcome, Split, Tolerance};
pub use events::{Defect, EventList};
pub use names::{GROUPS_MAX, Names, VARIANTS_MAX};
pub use partition::SHARDS;
pub use report::{
    Arm, Counts, Difference, Estimate, Finding, Group, Note, Report, SplitCheck, UNITS_MIN, Variant, Verdict,
};
pub use shards::{Recorder, Shard, Shards};
pub use statistics::Sample;
pub use units::{Unit, Units, VALUE_MAX};

/// Why the lines cannot be joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// There are more than [`VARIANTS_MAX`] variants.
    #[error("the exposures have more than {VARIANTS_MAX} variants; check --variant, or narrow --exposure")]
    Variants,
    /// There are more than [`GROUPS_MAX`] groups.
    #[error("the lines have more than {GROUPS_MAX} groups; choose a field with fewer values for --by")]
    Groups,
    /// Predictions have more than [`VARIANTS_MAX`] versions.
    #[error("the predictions have more than {VARIANTS_MAX} versions; check --version, or narrow --prediction")]
    Versions,
    /// Predictions and labels have too many classes.
    #[error(
        "the lines have more than {} classes; for probabilities use --score, and for numbers --task number",
        quality::CLASSES_MAX
    )]
    Classes,
    /// A name is too long.
    #[error(
        "a variant, version, group or class has more than {} bytes; choose a field with shorter values",
        names::NAME_BYTES_MAX
    )]
    LongName,
    /// The range has too many steps.
    #[error("the time range has more than {} steps; choose a longer --step", quality::STEPS_MAX)]
    Steps,
    /// The versions have too many groups and steps.
    #[error(
        "the versions have more than {} groups and steps in all; choose a longer --step, or fewer groups",
        quality::ROWS_MAX
    )]
    Rows,
    /// A single shard exceeds the memory.
    #[error(
        "the join needs more memory than is free (query.memory_max); retry, raise it, or filter out units with \
         millions of lines"
    )]
    Memory,
}
