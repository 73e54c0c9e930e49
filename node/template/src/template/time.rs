//! Times with a time zone: the part of Go's `time.Time` that templates can use.

use std::sync::OnceLock;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use super::layout;
use super::value::{IntKind, NamedKind, Value};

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

    /// Calls the method `name`. Returns `None` if there is no such method.
    pub(super) fn method<'a>(&self, name: &str, arguments: &[Value<'a>]) -> Option<Result<Value<'a>, String>> {
        let civil = self.civil();
        let small = |value: i64| Some(Ok(Value::int(value)));
        if let Some(expected) = expected_arguments(name)
            && expected != arguments.len()
        {
            return Some(Err(format!("wrong number of args for {name}: want {expected} got {}", arguments.len())));
        }
        match (name, arguments) {
            ("Format", [Value::Text(layout)]) => Some(Ok(Value::text(layout::format(self, layout)))),
            ("Format", [other]) => {
                Some(Err(format!("wrong type for value; expected string; got {}", other.type_name())))
            }
            ("String", []) => Some(Ok(Value::text(self.to_string()))),
            ("UTC" | "Local", []) => Some(Ok(Value::Time(Time::utc(self.at).into()))),
            ("IsZero", []) => Some(Ok(Value::Bool(self.unix() == ZERO_SECONDS && civil.subsec_nanosecond() == 0))),
            ("Before" | "After" | "Equal" | "Compare", [Value::Time(other)]) => Some(Ok(compared(name, self, other))),
            ("Before" | "After" | "Equal" | "Compare", [other]) => {
                Some(Err(format!("wrong type for value; expected time.Time; got {}", other.type_name())))
            }
            ("Unix", []) => Some(Ok(Value::int64(self.unix()))),
            ("UnixMilli", []) => Some(Ok(Value::int64(self.unix_units(1_000_000)))),
            ("UnixMicro", []) => Some(Ok(Value::int64(self.unix_units(1_000)))),
            ("UnixNano", []) => Some(Ok(Value::Int(self.unix_nanos(), IntKind::Int64))),
            ("Year", []) => small(civil.year().into()),
            ("Month", []) => Some(Ok(month(civil))),
            ("Weekday", []) => Some(Ok(weekday(civil))),
            ("Day", []) => small(civil.day().into()),
            ("YearDay", []) => small(civil.date().day_of_year().into()),
            ("Hour", []) => small(civil.hour().into()),
            ("Minute", []) => small(civil.minute().into()),
            ("Second", []) => small(civil.second().into()),
            ("Nanosecond", []) => small(civil.subsec_nanosecond().into()),
            _ => None,
        }
    }
}

impl std::fmt::Display for Time {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&layout::format(self, "2006-01-02 15:04:05.999999999 -0700 MST"))
    }
}

/// Returns the number of arguments of a method.
fn expected_arguments(name: &str) -> Option<usize> {
    match name {
        "Format" | "Before" | "After" | "Equal" | "Compare" => Some(1),
        "String" | "UTC" | "Local" | "IsZero" | "Unix" | "UnixMilli" | "UnixMicro" | "UnixNano" | "Year" | "Month"
        | "Weekday" | "Day" | "YearDay" | "Hour" | "Minute" | "Second" | "Nanosecond" => Some(0),
        _ => None,
    }
}

fn compared<'a>(name: &str, left: &Time, right: &Time) -> Value<'a> {
    let order = left.at.cmp(&right.at);
    match name {
        "Before" => Value::Bool(order.is_lt()),
        "After" => Value::Bool(order.is_gt()),
        "Equal" => Value::Bool(order.is_eq()),
        _ => Value::int(order as i64),
    }
}

fn month<'a>(civil: DateTime) -> Value<'a> {
    let number = usize::from(civil.month().unsigned_abs());
    Value::Named(NamedKind::Month, civil.month().into(), MONTHS[number - 1])
}

fn weekday<'a>(civil: DateTime) -> Value<'a> {
    let number = civil.weekday().to_sunday_zero_offset();
    Value::Named(NamedKind::Weekday, number.into(), WEEKDAYS[usize::from(number.unsigned_abs())])
}

/// January 1 of year 1 in seconds since 1970.
const ZERO_SECONDS: i64 = -62_135_596_800;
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
