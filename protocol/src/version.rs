//! Message versions: which ones a node speaks, and which one two nodes use with each other.
//!
//! The version covers the messages of the state machine and the requests of queries. Each node announces its range by
//! gossip. Two nodes use the highest version that both speak. If there is none, they refuse each other.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use logmesh_base::format::DiskFormat;

/// The message versions that a node can read and write, from `least` to `most`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    least: u8,
    most: u8,
}

impl Versions {
    /// The versions of this release. `least` is at most the `most` of the previous release, so that a mesh can be
    /// upgraded one node at a time.
    pub const PRESENT: Self = Self { least: 3, most: 7 };

    /// The versions of a node that does not announce any. Such a node runs an old release, which supports only version
    /// 3.
    pub const UNANNOUNCED: Self = Self { least: 3, most: 3 };

    /// Returns the versions from `least` to `most`, or an error if `least` is greater than `most`.
    pub fn new(least: u8, most: u8) -> Result<Self, MalformedVersions> {
        if least <= most { Ok(Self { least, most }) } else { Err(MalformedVersions) }
    }

    /// Tells whether the range contains `version`.
    pub fn contains(self, version: u8) -> bool {
        (self.least..=self.most).contains(&version)
    }

    /// Returns the highest version that both ranges contain.
    pub fn common(self, other: Self) -> Option<u8> {
        let version = self.most.min(other.most);
        (version >= self.least.max(other.least)).then_some(version)
    }

    /// Returns the newest disk format that a node with these versions reads.
    pub fn format(self) -> DiskFormat {
        match self.most {
            ..5 => DiskFormat::Two,
            5 => DiskFormat::Five,
            6 => DiskFormat::Six,
            7.. => DiskFormat::Seven,
        }
    }

    /// Tells whether a node with these versions reads sealed data in all formats of this release.
    pub fn read_all_extents(self) -> bool {
        self.format() >= DiskFormat::OF_EXTENTS
    }

    /// Tells whether a node with these versions shares policies, and keeps segments according to their retention class.
    pub fn know_policies(self) -> bool {
        self.most >= 5
    }

    /// Tells whether a node with these versions keeps segments until the archive has them, and reads the archive.
    pub fn know_archives(self) -> bool {
        self.most >= 6
    }

    /// Tells whether a node with these versions starts an exchange of member tables when it gets only the digest of another table.
    pub fn answer_member_digests(self) -> bool {
        self.most >= 6
    }

    /// Returns the highest version.
    pub fn most(self) -> u8 {
        self.most
    }

    /// Returns the version with which to decode `bytes`: the one in their first byte. If this is unknown, returns the
    /// highest known one, so that decoding fails and reports the expected version.
    pub fn version_of(self, bytes: &[u8]) -> u8 {
        bytes.first().copied().filter(|version| self.contains(*version)).unwrap_or(self.most)
    }
}

impl Default for Versions {
    fn default() -> Self {
        Self::UNANNOUNCED
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.least, self.most)
    }
}

impl FromStr for Versions {
    type Err = MalformedVersions;

    fn from_str(text: &str) -> Result<Self, MalformedVersions> {
        let (least, most) = text.split_once('-').ok_or(MalformedVersions)?;
        let number = |text: &str| text.parse().map_err(|_| MalformedVersions);
        Self::new(number(least)?, number(most)?)
    }
}

/// Text or numbers that are not a range of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a range of message versions such as 3-4")]
pub struct MalformedVersions;

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(text: &str) -> Versions {
        text.parse().unwrap()
    }

    #[test]
    fn two_nodes_use_the_highest_version_that_both_speak() {
        let cases = [
            ("3-4", "3-3", Some(3)),
            ("3-4", "3-4", Some(4)),
            ("3-4", "4-6", Some(4)),
            ("3-9", "4-6", Some(6)),
            ("3-4", "5-6", None),
        ];
        for (one, other, common) in cases {
            assert_eq!(versions(one).common(versions(other)), common, "{one} and {other}");
            assert_eq!(versions(other).common(versions(one)), common, "{other} and {one}");
        }
    }

    #[test]
    fn this_release_speaks_with_the_previous_one() {
        assert!(Versions::PRESENT.common(Versions::UNANNOUNCED).is_some());
    }

    #[test]
    fn each_release_reads_its_own_format() {
        let formats = [Versions::UNANNOUNCED, versions("3-5"), Versions::PRESENT].map(Versions::format);
        assert_eq!(formats, [DiskFormat::Two, DiskFormat::Five, DiskFormat::PRESENT]);
    }

    #[test]
    fn ranges_parse_their_printed_form() {
        assert_eq!(versions(&Versions::PRESENT.to_string()), Versions::PRESENT);
        for malformed in ["", "3", "4-3", "3-", "-3", "3-256", "3-4-5", "a-b"] {
            assert_eq!(malformed.parse::<Versions>(), Err(MalformedVersions), "{malformed}");
        }
    }
}
