//! Times with a time zone: Go's `time.Time` and `time.Location`.

use std::sync::OnceLock;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use super::layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Time {
    pub(super) at: Timestamp,
    pub(super) zone: Zone,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Zone {
    /// A zone of the IANA database.
    Named(TimeZone),
    /// A fixed offset from UTC, with the abbreviation that was parsed with it, if any.
    Fixed(Offset, String),
}

impl Zone {
    /// Returns UTC, which `Local` also means here.
    pub(super) fn utc() -> Self {
        Zone::Named(TimeZone::UTC)
    }

    /// Returns the zone with this name from the bundled IANA database, or UTC if there is none.
    pub(super) fn named(name: &str) -> Self {
        static DATABASE: OnceLock<TimeZoneDatabase> = OnceLock::new();
        if matches!(name, "" | "UTC" | "Local") {
            return Zone::utc();
        }
        let zone = DATABASE.get_or_init(TimeZoneDatabase::bundled).get(name);
        Zone::Named(zone.unwrap_or(TimeZone::UTC))
    }

    /// Returns the name of the zone, which is empty for an offset without an abbreviation.
    pub(super) fn name(&self) -> &str {
        match self {
            Zone::Named(zone) => zone.iana_name().unwrap_or("UTC"),
            Zone::Fixed(_, name) => name,
        }
    }

    /// Returns whether the zone has daylight saving time at a time.
    pub(super) fn is_summer(&self, at: Timestamp) -> bool {
        matches!(self, Zone::Named(zone) if zone.to_offset_info(at).dst().is_dst())
    }

    /// Returns the offset and the abbreviation of the zone at a time.
    pub(super) fn offset(&self, at: Timestamp) -> (Offset, String) {
        match self {
            Zone::Fixed(offset, name) => (*offset, name.clone()),
            Zone::Named(zone) => {
                let info = zone.to_offset_info(at);
                let name = info.abbreviation();
                // If a zone has no abbreviation, `name` is its offset, such as `+03`. Go prints the same.
                (info.offset(), name.to_owned())
            }
        }
    }
}

impl Time {
    pub(super) fn utc(at: Timestamp) -> Self {
        Self { at, zone: Zone::utc() }
    }

    /// Returns the UTC time this many nanoseconds after 1970.
    pub(super) fn from_nanos(nanos: i64) -> Self {
        Self::utc(Timestamp::from_nanosecond(i128::from(nanos)).unwrap_or_default())
    }

    /// Returns Go's zero time, January 1 of year 1, which represents an invalid time.
    pub(super) fn zero() -> Self {
        Self::utc(Timestamp::from_second(ZERO_SECONDS).unwrap_or_default())
    }

    /// Returns the date and time in the zone.
    pub(super) fn civil(&self) -> DateTime {
        self.zone.offset(self.at).0.to_datetime(self.at)
    }

    /// Returns the seconds since 1970, rounded down.
    pub(super) fn unix(&self) -> i64 {
        i64::try_from(self.at.as_nanosecond().div_euclid(1_000_000_000)).unwrap_or_default()
    }

    /// Returns the nanoseconds since 1970. As in Go, values that do not fit wrap around.
    pub(super) fn unix_nanos(&self) -> i64 {
        self.at.as_nanosecond() as i64
    }

    /// Returns the time since 1970 in units of `nanos` nanoseconds, rounded down.
    pub(super) fn unix_units(&self, nanos: i128) -> i64 {
        i64::try_from(self.at.as_nanosecond().div_euclid(nanos)).unwrap_or_default()
    }

    /// Returns the time as an expression of Go.
    pub(super) fn source(&self) -> String {
        let civil = self.civil();
        let (year, month, day) = (civil.year(), MONTHS[usize::from(civil.month().unsigned_abs()) - 1], civil.day());
        let clock = format!("{}, {}, {}, {}", civil.hour(), civil.minute(), civil.second(), civil.subsec_nanosecond());
        let zone =
            if self.zone == Zone::utc() { "UTC".to_owned() } else { format!("Location({:?})", self.zone.name()) };
        format!("time.Date({year}, time.{month}, {day}, {clock}, time.{zone})")
    }
}

impl std::fmt::Display for Time {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&layout::format(self, "2006-01-02 15:04:05.999999999 -0700 MST"))
    }
}

/// Prints nanoseconds like a duration of Go: `1h0m5.5s`.
pub(super) fn duration_text(signed: i64) -> String {
    let (sign, nanos) = (if signed < 0 { "-" } else { "" }, signed.unsigned_abs());
    let (minutes, seconds) = (nanos / 60_000_000_000, (nanos % 60_000_000_000) as f64 / 1e9);
    match (minutes, nanos) {
        (_, 1..1000) => format!("{sign}{nanos}ns"),
        (_, 1000..1_000_000) => format!("{sign}{}µs", nanos as f64 / 1e3),
        (_, 1_000_000..1_000_000_000) => format!("{sign}{}ms", nanos as f64 / 1e6),
        (0, _) => format!("{sign}{seconds}s"),
        (1..60, _) => format!("{sign}{minutes}m{seconds}s"),
        _ => format!("{sign}{}h{}m{seconds}s", minutes / 60, minutes % 60),
    }
}

/// January 1 of year 1 in seconds since 1970.
pub(super) const ZERO_SECONDS: i64 = -62_135_596_800;
/// The names of the months in Go.
pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// The names of the weekdays in Go.
pub(super) const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
