//! Rounds times down to the start of their bin in a zone, and numbers to a multiple of a size.

use jiff::civil::{Date, DateTime};
use jiff::tz::{Offset, TimeZone};
use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::value::{Unit, Value, civil};

/// The size of bins.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Bin {
    /// A number greater than 0. For times, it is seconds.
    Size(f64),
    /// Months of the calendar.
    Months(u8),
}

impl Bin {
    /// Returns the usual length in seconds.
    pub fn seconds(self) -> f64 {
        match self {
            Self::Size(size) => size,
            Self::Months(months) => f64::from(months) * 30.0 * 86_400.0,
        }
    }

    /// Returns the start of the bin after the one that begins at `start`.
    pub fn after(self, start: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let halves = (2..8).map(|halves| start.as_nanos().saturating_add((self.nanos() / 2).saturating_mul(halves)));
        halves.filter_map(|later| self.start(Timestamp::from_nanos(later), zone)).find(|next| *next > start)
    }

    /// Returns the start of a bin. That of a number has the unit of the size, so that `0` and `1ms` share one.
    pub(super) fn of(self, value: &Value, unit: Unit, zone: &TimeZone) -> Value {
        match (value.typed(None), self) {
            (_, Self::Size(size)) if value.is_long() && unit == Unit::Plain && size.fract() == 0.0 => {
                let start =
                    value.integer().and_then(|integer| integer.checked_sub(integer.checked_rem_euclid(size as i128)?));
                start.map_or(Value::Empty, Value::of_integer)
            }
            (Value::Time(time), _) => self.start(time, zone).map_or(Value::Empty, Value::Time),
            (Value::Number(number, own), Self::Size(size))
                if own == unit || own == Unit::Plain || unit == Unit::Plain =>
            {
                // 0.3 / 0.1 is less than 3, and 3 × 0.1 is more than 0.3.
                let start = (number / size * (1.0 + 4.0 * f64::EPSILON * number.signum())).floor() * size;
                Value::of_number(format!("{start:.14e}").parse().unwrap_or(start), unit)
            }
            _ => Value::Empty,
        }
    }

    /// Returns the greatest number of nanoseconds that divides both the borders of the bins and `grain`.
    pub(super) fn grain(self, grain: i64) -> i64 {
        let (mut one, mut other) = (self.nanos(), grain);
        while other > 0 {
            (one, other) = (other, one % other);
        }
        one
    }

    fn nanos(self) -> i64 {
        ((self.seconds() * 1e9).round() as i64).max(1)
    }

    /// Bins of up to an hour are equally long, so an hour that a zone repeats has its own. Longer ones follow the clock.
    fn start(self, time: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let (local, nanos) = (local_nanos(time, zone), self.nanos());
        let start: DateTime = match self {
            Self::Size(_) if nanos <= HOUR_NANOS => {
                return time.as_nanos().checked_sub(local.rem_euclid(nanos)).map(Timestamp::from_nanos);
            }
            Self::Size(_) => {
                let beyond =
                    local.checked_sub(if nanos % WEEK_NANOS == 0 { MONDAY_NANOS } else { 0 })?.rem_euclid(nanos);
                Offset::UTC.to_datetime(civil(Timestamp::from_nanos(local.checked_sub(beyond)?)))
            }
            Self::Months(months) => {
                let date = zone.to_datetime(civil(time));
                let month = date.year() * 12 + i16::from(date.month()) - 1;
                let month = month - month % i16::from(months.max(1));
                Date::new(month / 12, (month % 12 + 1) as i8, 1).ok()?.into()
            }
        };
        zone.to_timestamp(start).ok()?.as_nanosecond().try_into().ok().map(Timestamp::from_nanos)
    }
}

/// Reads a time with its offset, or a date or a time of the zone with this name.
pub fn read_time(text: &str, zone: &str) -> Option<Value> {
    let local = || TimeZone::get(zone).unwrap_or(TimeZone::UTC).to_timestamp(text.parse().ok()?).ok();
    let time = text.parse().ok().or_else(local)?;
    Some(Value::Time(Timestamp::from_nanos(time.as_nanosecond().try_into().ok()?)))
}

/// Returns the hour of the day.
pub(super) fn hour(time: Timestamp, zone: &TimeZone) -> Value {
    Value::Number(zone.to_datetime(civil(time)).hour().into(), Unit::Plain)
}

/// Returns the nanoseconds since 1970 that a clock in the zone shows.
pub(super) fn local_nanos(time: Timestamp, zone: &TimeZone) -> i64 {
    time.as_nanos().saturating_add(i64::from(zone.to_offset(civil(time)).seconds()) * 1_000_000_000)
}

/// Zones change their offsets at whole hours.
pub(super) const HOUR_NANOS: i64 = 3_600_000_000_000;
const WEEK_NANOS: i64 = 7 * 24 * HOUR_NANOS;
/// The first Monday of 1970.
const MONDAY_NANOS: i64 = 4 * 24 * HOUR_NANOS;
