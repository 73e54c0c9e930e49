//! Times and ranges, typed on Friday, 8 January 2027, at 13:15 in Berlin.

use super::*;

fn in_zone(name: &str) -> TypedTimes {
    TypedTimes { now: "2027-01-08T12:15:00Z".parse().unwrap(), zone: zone_named(name).unwrap() }
}

/// Returns a length, or both ends in UTC.
fn read(times: &TypedTimes, text: &str) -> String {
    match times.range(text) {
        Ok(TypedRange::Last(length)) => format!("{length:?}"),
        Ok(TypedRange::Between(start, end)) => {
            [start, end].map(|it| it.strftime("%y-%m-%d %H:%M").to_string()).join(" ")
        }
        Err(why) => why,
    }
}

#[test]
fn ranges_are_the_latest_that_fit() {
    for (texts, expected) in [
        ("500ms", "500ms"),
        ("90m|1.5h|Last 1 h 30 min|past 90 minutes|now-90m|now-90m to now|90m ago|since 90m", "5400s"),
        ("last month|1mo|now-1M|30 days", "2592000s"),
        ("last hour|1\u{a0}h", "3600s"),
        (
            "10:00 UTC to 11:00 UTC|10:00 – 11:00 UTC|11:00-12:00|11am to 12 PM|10:00Z..11:00",
            "27-01-08 10:00 27-01-08 11:00",
        ),
        ("2027-01-08T10:00:00Z/2027-01-08T11:00:00Z|1799402400 to 1799406000000", "27-01-08 10:00 27-01-08 11:00"),
        ("2027-01-08 11:00:00 – 12:00:00 UTC+1|from today 11:00 until 12:00", "27-01-08 10:00 27-01-08 11:00"),
        (
            "Jan 7 18:00 EST to Jan 7 19:00 EST|7 january 18:00 - 19:00 America/New_York",
            "27-01-07 23:00 27-01-08 00:00",
        ),
        (
            "Jan 7 23:50 – Jan 8 00:10 UTC|23:50 to 00:10 utc|Jan 8 05:20 – 05:40 UTC+5:30",
            "27-01-07 23:50 27-01-08 00:10",
        ),
        ("Dec 17 22:00 to Dec 18 06:00|Thu, Dec 17, 2026 22:00 – Dec 18 06:00", "26-12-17 21:00 26-12-18 05:00"),
        ("22:00 to Dec 18 06:00|Dec 17 at 10pm to 6:00", "26-12-17 21:00 26-12-18 05:00"),
        ("23:00 to 23:30|yesterday 23:00 to 23:30|Thursday 23:00 to 23:30", "27-01-07 22:00 27-01-07 22:30"),
        ("13:00 to 14:00|Jan 8 13:00 to 14:00", "27-01-08 12:00 27-01-08 13:00"),
        ("23:50 to now|since 23:50|23:50", "27-01-07 22:50 27-01-08 12:15"),
        ("Dec 31 22:00 to Jan 1 02:00", "26-12-31 21:00 27-01-01 01:00"),
        ("now-2h to now-1h|2h ago to 1 hour ago", "27-01-08 10:15 27-01-08 11:15"),
        ("yesterday|Jan 7|2027-01-07|Jan 7, 2027 – Jan 8, 2027", "27-01-06 23:00 27-01-07 23:00"),
        ("Feb 29", "24-02-28 23:00 24-02-29 23:00"),
        ("Oct 25|Oct 25 00:00 UTC+2 – Oct 26 00:00 UTC+1", "26-10-24 22:00 26-10-25 23:00"),
    ] {
        texts.split('|').for_each(|text| assert_eq!(read(&in_zone("Europe/Berlin"), text), expected, "{text}"));
    }
    assert_eq!(read(&in_zone("Asia/Shanghai"), "10:00 – 11:00 CST"), "27-01-08 02:00 27-01-08 03:00");
}

#[test]
fn a_doubtful_text_is_refused_with_its_cause() {
    for (texts, cause) in [
        ("10:00 to 11:00 CST|10:00 Europe/Bärlin to now|10:00 Europe/Atlantis", "zone|is not a time"),
        (
            "10:00 XYZ to 11:00|9 to 11am|1300 to 1330|soon||07.01.27|1/7|Feb 30|25:00|2027-13-01|s|é–é|2027-01-08T10:00[Nowhere]",
            "is not a time",
        ),
        ("800", "needs a unit"),
        (
            "Jan 7 18:00 to Jan 7 17:00|Dec 17 to Dec 16|now to yesterday|10:00 to 10:00|2030-01-01 10:00",
            "does not end after",
        ),
    ] {
        for text in texts.split('|') {
            let said = read(&in_zone("Europe/Berlin"), text);
            assert!(cause.split('|').any(|cause| said.contains(cause)), "{text}: {said}");
        }
    }
}

#[test]
fn a_single_time_has_the_forms_of_iso_8601() {
    for text in
        ["2026-11-23 14:00", "20261123T1400", "2026-11-23T14", "2026-11-23T22:00[Asia/Tokyo]", "1795438800000000000"]
    {
        assert_eq!(in_zone("Europe/Berlin").time(text).unwrap().to_string(), "2026-11-23T13:00:00Z", "{text}");
    }
}
