//! All reasons to doubt an answer, and the claims that each one prevents.
//!
//! Code that uses an answer names its [`Claim`], and never picks reasons itself. Each `match` here names all variants, so a
//! new reason or claim does not compile until all its combinations are decided.

use serde::{Deserialize, Serialize};

/// A reason to doubt an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// Records of a member may be missing, or the coordinator has not joined its mesh.
    Member,
    /// Records of the archive may be missing.
    Archive,
    /// Entries that were sent twice may count twice.
    Duplicates,
    /// A search has ended early, or an older release may have missed lines.
    Unsearched,
    /// A forwarder is late or silent.
    LateForwarder,
    /// The range ends after the latest reports of forwarders.
    RecentForwarder,
    /// A forwarder has answered, and has only the logs of its host.
    OwnHost,
    /// A rule has kept only a sample of the lines.
    Sampled,
    /// A rule has dropped the lines that the query asks for.
    Dropped,
    /// A disk budget has deleted records of the range.
    Evicted,
    /// The result is an overview, and covers fewer lines or series than usual.
    Shortened,
    /// A copy is damaged, but others have its records.
    DamagedCopy,
    /// Entries that were sent twice may have double weight in an estimate: patterns, percentiles or a sample.
    DoubleWeight,
    /// Lines of the range have vanished from a member's host before it has collected them.
    Uncollected,
    /// A restore of records of the range is running, or was interrupted.
    Restoring,
}

/// A statement that rests on an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It has each record that a member has acknowledged, once: the header `Logmesh-Complete`, and `strict=true`.
    Acknowledged,
    /// Asking again would not correct it: a change of an alert, a recorded sample, or that a line does not exist.
    Settled,
    /// It has all that the mesh will store of its range: `_SUCCESS` of an export.
    Exported,
    /// It shows what the programs have written: "complete" on the page and for assistants, a baseline, and the verdict on a
    /// canary, an experiment or a model.
    Representative,
}

impl Doubt {
    /// Tells whether an answer with this doubt cannot support `claim`.
    pub fn prevents(self, claim: Claim) -> bool {
        let [acknowledged, settled, exported, representative] = match self {
            Self::Member | Self::Archive | Self::Duplicates | Self::Unsearched | Self::Restoring => {
                [true, true, true, true]
            }
            Self::LateForwarder => [false, true, true, true],
            // Each range that ends now has this doubt. Only an export can wait for its end.
            Self::RecentForwarder => [false, false, true, false],
            Self::OwnHost => [false, false, true, true],
            // These lines never arrive, so neither an alert nor an export gains from waiting.
            Self::Sampled | Self::Dropped | Self::Evicted | Self::Uncollected => [false, false, false, true],
            Self::Shortened | Self::DamagedCopy | Self::DoubleWeight => [false, false, false, false],
        };
        match claim {
            Claim::Acknowledged => acknowledged,
            Claim::Settled => settled,
            Claim::Exported => exported,
            Claim::Representative => representative,
        }
    }

    /// Returns the name in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Archive => "archive",
            Self::Duplicates => "duplicates",
            Self::Unsearched => "unsearched",
            Self::LateForwarder => "late_forwarder",
            Self::RecentForwarder => "recent_forwarder",
            Self::OwnHost => "own_host",
            Self::Sampled => "sampled",
            Self::Dropped => "dropped",
            Self::Evicted => "evicted",
            Self::Shortened => "shortened",
            Self::DamagedCopy => "damaged_copy",
            Self::DoubleWeight => "double_weight",
            Self::Uncollected => "uncollected",
            Self::Restoring => "restoring",
        }
    }
}
