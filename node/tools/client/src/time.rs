//! The clock of this host, and times as users type them.

use jiff::tz::TimeZone;
use logmesh_protocol::time::Timestamp;

/// Returns the time of this machine.
pub fn now() -> Timestamp {
    Timestamp::from_nanos(i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX))
}

/// Parses nanoseconds since 1970, RFC 3339 or a local time. Returns nanoseconds since 1970.
pub fn parse_time(typed: &str) -> Result<i64, String> {
    if let Ok(nanos) = typed.parse() {
        return Ok(nanos);
    }
    let timestamp = typed.parse::<jiff::Timestamp>().or_else(|_| {
        let local = typed.parse::<jiff::civil::DateTime>()?;
        local.to_zoned_datetime(TimeZone::system()).map(|zoned| zoned.timestamp())
    });
    let timestamp = timestamp.map_err(|_: jiff::Error| {
        format!("{typed:?} is not a time; write it like '2026-11-23 14:00' or 2026-11-23T14:00:00Z")
    })?;
    i64::try_from(timestamp.as_nanosecond()).map_err(|_| format!("{typed:?} is too far away"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_each_form() {
        assert_eq!(parse_time("17"), Ok(17));
        assert_eq!(parse_time("1970-01-01T01:00:00+01:00"), Ok(0));
        assert!(parse_time("2026-11-23 14:00").is_ok());
        for bad in ["", "yesterday", "2026-13-01T00:00:00Z", "9999-12-31T00:00:00Z"] {
            assert!(parse_time(bad).is_err(), "{bad}");
        }
    }
}
