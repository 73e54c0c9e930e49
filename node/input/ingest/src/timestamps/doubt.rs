//! The reasons why the time of a line may be wrong.

use std::fmt;

/// A reason why the time of a line may be wrong. It is displayed as the cause; the caller adds the name of its setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The abbreviation stands for several time zones, and the configured zone does not use it. The time was read in
    /// the configured zone.
    AmbiguousZone(&'static str),
    /// The line names a time zone that this host does not know. The time was read in the configured zone.
    UnknownZone,
    /// The timestamp has no zone, and its hour occurs twice in the configured zone. The first time was chosen.
    RepeatedHour,
    /// The timestamp has no zone, and is in the future in the configured zone. The time of arrival was used.
    Future,
    /// The numbers of the date can be read in several orders. The latest date that is not in the future was chosen.
    DayOrMonth,
    /// The line has a time of day, but no date.
    NoDate,
    /// Something looks like the time of the line, but has no known format.
    Unrecognised,
}

impl Doubt {
    /// Returns whether a time zone removes the doubt. Otherwise, a format does.
    pub fn is_about_zone(self) -> bool {
        matches!(self, Self::AmbiguousZone(_) | Self::UnknownZone | Self::RepeatedHour | Self::Future)
    }

    /// Returns the name of the kind, as metrics show it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AmbiguousZone(_) => "ambiguous_zone",
            Self::UnknownZone => "unknown_zone",
            Self::RepeatedHour => "repeated_hour",
            Self::Future => "future",
            Self::NoDate => "no_date",
            Self::DayOrMonth => "ambiguous_date",
            Self::Unrecognised => "unrecognised",
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AmbiguousZone(name) => write!(f, "the time zone {name} is ambiguous"),
            Self::UnknownZone => f.write_str("the name of the time zone is unknown"),
            Self::RepeatedHour => f.write_str("the hour is ambiguous, because clocks were set back"),
            Self::Future => f.write_str("the time has no zone, and is in the future in the assumed one"),
            Self::NoDate => f.write_str("the time has no date"),
            Self::DayOrMonth => f.write_str("the order of day, month and year is ambiguous"),
            Self::Unrecognised => f.write_str("the format of the time is not recognised"),
        }
    }
}
