//! The clock of this host, and times as users type them.

use jiff::tz::TimeZone;
use logmesh_ingest::timestamps::TypedTimes;
use logmesh_protocol::time::Timestamp;

/// Returns the time of this machine.
pub fn now() -> Timestamp {
    Timestamp::from_nanos(i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX))
}

/// Parses a time in the zone of this machine, unless it states one. Returns nanoseconds since 1970.
pub fn parse_time(typed: &str) -> Result<i64, String> {
    nanos(here().time(typed)?)
}

/// Parses the ends of a range together, so that `23:00` after `Jan 3 22:00` is on the same day.
pub fn parse_ends(start: Option<&str>, end: Option<&str>) -> Result<(Option<i64>, Option<i64>), String> {
    let Some((start, end)) = start.zip(end) else {
        return Ok((start.map(parse_time).transpose()?, end.map(parse_time).transpose()?));
    };
    let (start, end) = here().ends(start, end)?;
    Ok((Some(nanos(start)?), Some(nanos(end)?)))
}

/// Returns a text unchanged if it is a time, for a later [`parse_ends`].
pub fn check_time(typed: &str) -> Result<String, String> {
    parse_time(typed).map(|_| typed.to_owned())
}

fn here() -> TypedTimes {
    TypedTimes::in_zone(TimeZone::system())
}

fn nanos(time: jiff::Timestamp) -> Result<i64, String> {
    i64::try_from(time.as_nanosecond()).map_err(|_| format!("{time} is too far away"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_each_form() {
        assert_eq!(parse_time("1700000000000000017"), Ok(1_700_000_000_000_000_017));
        assert_eq!(parse_time("1970-01-01T01:00:00+01:00"), Ok(0));
        assert!(parse_time("2026-11-23 14:00").is_ok() && parse_time("yesterday 22:00").is_ok());
        assert_eq!(parse_ends(Some("1970-01-01 00:00 UTC"), Some("00:00:01")), Ok((Some(0), Some(1_000_000_000))));
        for bad in ["", "soon", "2026-13-01T00:00:00Z", "9999-12-31T00:00:00Z"] {
            assert!(parse_time(bad).is_err(), "{bad}");
        }
    }
}
