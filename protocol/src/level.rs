//! The level of the mesh: the version of its messages, and with it the features that are on. No other module may compare
//! levels.

use std::fmt;

use serde::{Deserialize, Serialize};

mod feature;
mod forwarder;

pub use self::feature::{Feature, FeatureOff};
pub use self::forwarder::{OutdatedForwarder, check_forwarder};

/// A level of the mesh. Its number is the first byte of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Level(u8);

impl Level {
    /// The newest level that the previous release knows.
    pub const PREVIOUS: Self = Self(7);
    /// The newest level that this release knows.
    pub const PRESENT: Self = Self(8);

    /// Tells whether a feature is on.
    pub fn has(self, _: Feature) -> bool {
        self.0 >= Self::PRESENT.0
    }

    /// Fails unless a feature is on.
    pub fn require(self, feature: Feature) -> Result<(), FeatureOff> {
        if self.has(feature) { Ok(()) } else { Err(FeatureOff(feature)) }
    }

    /// Returns the number with which messages begin.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns the level of a message. If this release does not know it, returns the present one, so that decoding fails.
    pub fn of_message(bytes: &[u8]) -> Self {
        if bytes.first() == Some(&Self::PREVIOUS.0) { Self::PREVIOUS } else { Self::PRESENT }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
