//! The features of the present level. The next release deletes them, with the code that runs while they are off.

use thiserror::Error;

/// Something that the previous release cannot read, in a message or on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// The options of a query are fields of its requests.
    TypedOptions,
    /// All nodes match selectors against the labels that have become metadata.
    MovedLabels,
    /// The deletion of a text covers it in any case, and in the bytes that a node has stored in Base64.
    TextsInAnyForm,
    /// The filters for words take `wildcard("a*b")`.
    Wildcards,
    /// Nodes run the stages of questions, and store tables for lookups.
    Questions,
    /// Parsers and `ip()` treat labels and errors as in Loki 4.
    Loki4,
    /// Views, saved fields and groups of rules have versions, which an erasure must reach.
    Versions,
}

impl Feature {
    fn name(self) -> &'static str {
        match self {
            Self::TypedOptions => "this option of queries",
            Self::MovedLabels => "the complete search for labels that a limit has turned into metadata",
            Self::TextsInAnyForm => "deleting a text in another case or in Base64",
            Self::Wildcards => "the search of metadata and escaped text for a word with a star in its middle",
            Self::Questions => "the use of questions and tables",
            Self::Loki4 => "the meaning that this query has in Loki 4",
            Self::Versions => "the history of views, saved fields and alerts",
        }
    }
}

/// The level of the mesh is too low for a feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "{} is off until the level of the mesh rises, one hour after all members run 0.4.0 or later; see `logmesh status`",
    .0.name()
)]
pub struct FeatureOff(pub Feature);
