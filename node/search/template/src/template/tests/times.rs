//! The methods of times, durations and zones.

use super::{Row, Template, check, render};

#[test]
fn methods_have_the_results_of_go() {
    check(RENDERED, |text| render(text).unwrap_or_else(|error| error));
}

#[test]
fn wrong_calls_name_their_cause() {
    for (text, expected) in [
        ("{{ now.Add (duration `1h`) }}", "expected time.Duration; got float64"),
        ("{{ now.Add `1h` }}", "expected time.Duration; got string"),
        ("{{ now.In `UTC` }}", "expected *time.Location; got string"),
        ("{{ now.AddDate 1 }}", "wrong number of args for AddDate: want 3 got 1"),
        ("{{ now.AddDate 8000 0 0 }}", "not between the years"),
        ("{{ now.AddDate 0 -9223372036854775807 9223372036854775807 }}", "not between the years"),
        ("{{ now.ISOWeek }}", "several results"),
        ("{{ (now.Sub now).Days }}", "can't evaluate field Days in type time.Duration"),
        ("{{ $b := now.MarshalText }}{{ range 9999 }}{{ $b = now.AppendText $b }}{{ end }}", "steps"),
    ] {
        let error = render(text).expect_err(text);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn stored_deletions_keep_their_results() {
    let older = |text: &str| {
        let (mut template, mut out) = (Template::parse("line", text).unwrap(), String::new());
        template.use_older_times();
        template.render(&Row, &mut out).map_or_else(|failure| failure.message, |()| out)
    };
    let cases = [
        ("{{ now.Add 1 }}", "can't evaluate field Add in type time.Time"),
        ("{{ toDate `15:04 -0700` `12:00 +0200` | date `15` }}", "12"),
    ];
    check(&cases, older);
    for (text, expected) in RENDERED.iter().chain(super::RENDERED) {
        assert!(crate::has_newer_times(text) || older(text) == *expected, "{text}");
    }
}

/// The results are those of Go 1.26 with Sprig 3.3, in the zone UTC.
const RENDERED: &[(&str, &str)] = &[
    (
        r#"{{ __timestamp__.Add 3600000000000 }} {{ __timestamp__.Add -1.5e9 }}"#,
        "2023-11-14 23:13:20.123456789 +0000 UTC 2023-11-14 22:13:18.623456789 +0000 UTC",
    ),
    (
        r#"{{ $d := now.Sub __timestamp__ }}{{ $d }} {{ $d.String }} {{ $d.Hours }} {{ $d.Minutes }} {{ $d.Seconds }}"#,
        "17777h46m39.876543211s 17777h46m39.876543211s 17777.777743484225 1.0666666646090534e+06 6.399999987654321e+07",
    ),
    (
        r#"{{ with __timestamp__.Sub now }}{{ .Milliseconds }} {{ .Microseconds }} {{ .Nanoseconds }} {{ .Abs }}{{ end }}"#,
        "-63999999876 -63999999876543 -63999999876543211 17777h46m39.876543211s",
    ),
    (
        r#"{{ with __timestamp__.Sub now }}{{ .Round 36e11 }} {{ .Truncate 36e11 }} {{ .Round 0 }} {{ .Abs.Round 1e9 }}{{ end }}"#,
        "-17778h0m0s -17777h0m0s -17777h46m39.876543211s 17777h46m40s",
    ),
    (
        r#"{{ ((now.Add 1500).Sub now).Round 1000 }} {{ (now.Sub (now.Add 1500)).Round 1000 }} {{ now.Sub now }}"#,
        "2µs -2µs 0s",
    ),
    (
        r#"{{ $d := now.Sub (toDate "2006" "x") }}{{ $d }} {{ $d.Round 36e11 }} {{ ((toDate "2006" "x").Sub now).Abs }}"#,
        "2562047h47m16.854775807s 2562047h47m16.854775807s 2562047h47m16.854775807s",
    ),
    (
        r#"{{ $d := (now.Add 9e10).Sub now }}{{ printf "%v %s %d %q %T %8v" $d $d $d $d $d $d }} {{ gt $d 0 }}"#,
        "1m30s 1m30s 90000000000 \"1m30s\" time.Duration    1m30s true",
    ),
    (
        r#"{{ __timestamp__.Add (now.Sub __timestamp__) }} {{ if now.Sub now }}a{{ else }}b{{ end }}"#,
        "2025-11-24 16:00:00 +0000 UTC b",
    ),
    (
        r#"{{ now.AddDate 1 2 3 }} {{ now.AddDate 0 -23 -400 }} {{ now.AddDate 0 0 (int .n) }}"#,
        "2027-01-27 16:00:00 +0000 UTC 2022-11-19 16:00:00 +0000 UTC 2026-01-05 16:00:00 +0000 UTC",
    ),
    (
        r#"{{ (toDate "2006-01-02" "2024-01-31").AddDate 0 1 0 }} {{ (toDate "2006-01-02" "2024-02-29").AddDate 1 0 0 }}"#,
        "2024-03-02 00:00:00 +0000 UTC 2025-03-01 00:00:00 +0000 UTC",
    ),
    (
        r#"{{ __timestamp__.Truncate 36e11 }} {{ __timestamp__.Round 1e6 }} {{ __timestamp__.Round -1 }}"#,
        "2023-11-14 22:00:00 +0000 UTC 2023-11-14 22:13:20.123 +0000 UTC 2023-11-14 22:13:20.123456789 +0000 UTC",
    ),
    (
        r#"{{ __timestamp__.Truncate 6048e11 }} {{ __timestamp__.Round 7e9 }} {{ (now.Add 5e8).Round 1e9 }}"#,
        "2023-11-13 00:00:00 +0000 UTC 2023-11-14 22:13:17 +0000 UTC 2025-11-24 16:00:01 +0000 UTC",
    ),
    (
        r#"{{ (toDateInZone "15:04 2006" "Asia/Kolkata" "12:10 2026").Truncate 36e11 }}"#,
        "2026-01-01 11:30:00 +0530 IST",
    ),
    (
        r#"{{ $t := toDateInZone "2006-01-02 15:04" "Europe/Berlin" "2026-03-28 02:30" }}{{ $t.AddDate 0 0 1 }} {{ $t.Add 864e11 }}"#,
        "2026-03-29 03:30:00 +0200 CEST 2026-03-29 03:30:00 +0200 CEST",
    ),
    (
        r#"{{ (toDateInZone "2006-01-02 15:04" "Europe/Berlin" "2026-10-24 02:30").AddDate 0 0 1 }}"#,
        "2026-10-25 02:30:00 +0100 CET",
    ),
    (
        r#"{{ $t := toDateInZone "2006-01-02 15:04" "America/New_York" "2026-03-07 02:30" }}{{ $t.AddDate 0 0 1 }}"#,
        "2026-03-08 01:30:00 -0500 EST",
    ),
    (
        r#"{{ (toDateInZone "2006-01-02 15:04" "America/New_York" "2026-10-31 01:30").AddDate 0 0 1 }}"#,
        "2026-11-01 01:30:00 -0400 EDT",
    ),
    (
        r#"{{ $t := toDateInZone "2006-01" "Europe/Berlin" "2026-07" }}{{ $t.Location }} {{ $t.IsDST }} {{ ($t.AddDate 0 6 0).IsDST }}"#,
        "Europe/Berlin true false",
    ),
    (
        r#"{{ $z := (toDateInZone "2006" "Asia/Tokyo" "2026").Location }}{{ now.In $z }} {{ $z.String }} {{ printf "%s %q %T" $z $z $z }}"#,
        "2025-11-25 01:00:00 +0900 JST Asia/Tokyo Asia/Tokyo \"Asia/Tokyo\" *time.Location",
    ),
    (
        r#"{{ now.Location }} {{ now.IsDST }} [{{ (toDate "-0700" "+0200").Location }}] {{ (toDate "MST" "PST").Location }}"#,
        "UTC false [] PST",
    ),
    (
        r#"{{ eq now.Location __timestamp__.Location }} {{ now.Month.String }} {{ now.Weekday.String }} {{ int now.Month }}"#,
        "true November Monday 11",
    ),
    (
        r#"{{ __timestamp__.GoString }} {{ (toDateInZone "2006" "Asia/Tokyo" "2026").GoString }}"#,
        "time.Date(2023, time.November, 14, 22, 13, 20, 123456789, time.UTC) time.Date(2026, time.January, 1, 0, 0, 0, 0, time.Location(\"Asia/Tokyo\"))",
    ),
    (
        r#"{{ printf "%s %s %T" __timestamp__.MarshalText now.MarshalJSON now.MarshalText }} {{ len now.MarshalText }}"#,
        "2023-11-14T22:13:20.123456789Z \"2025-11-24T16:00:00Z\" []uint8 20",
    ),
    (
        r#"{{ now.MarshalBinary }} {{ printf "%x" (toDateInZone "2006" "Asia/Tokyo" "2026").GobEncode }}"#,
        "[1 0 0 0 14 224 182 120 0 0 0 0 0 255 255] 010000000ee0e7317000000000021c",
    ),
    (
        r#"{{ printf "%s %q %X" (now.AppendFormat nil "Jan") (now.AppendText now.MarshalText) (now.AppendBinary nil) }}"#,
        "Nov \"2025-11-24T16:00:00Z2025-11-24T16:00:00Z\" 010000000EE0B6780000000000FFFF",
    ),
    (r#"{{ toDateInZone "2006-01-02 15:04" "Europe/Berlin" "2026-07-01 12:00" | date "15:04 MST" }}"#, "10:00 UTC"),
    (r#"{{ toDate "15:04 -0700 2006" "12:00 +0200 2026" | date "15:04 Z07:00" }}"#, "10:00 Z"),
];
