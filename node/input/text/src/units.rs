//! Durations and sizes as people type them: `250ms`, `1.5h`, `30d 1h`; `20KB`, `1.4 GiB`.

use std::time::Duration;

use bytesize::ParseOptions;
use jiff::SignedDuration;

/// Parses a duration. A number without a unit is an error, because its unit would be a guess.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let typed = text.trim();
    // jiff has no days of a fixed length, and takes units only in descending order. Parts such as `2d` are added up here.
    let mut parts = typed.as_bytes().chunk_by(|one, next| !one.is_ascii_alphabetic() || next.is_ascii_alphabetic());
    let sum = || parts.try_fold(Duration::ZERO, |sum, bytes| sum.checked_add(part(str::from_utf8(bytes).ok()?)?));
    // jiff would take the comma of `8,760h` for a decimal sign.
    let has_thousands = typed.split(',').skip(1).any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    let is_valid = |duration: &Duration| !typed.is_empty() && !has_thousands && duration.as_millis() <= u64::MAX.into();
    let duration = without_days(typed).or_else(sum).filter(is_valid);
    duration.ok_or_else(|| format!("{text:?} is not a duration; write it like 250ms, 30s, 5m, 1.5h, 14d, 2w or 1y"))
}

fn part(text: &str) -> Option<Duration> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let (unit, hours) = match &text[number.len()..] {
        "d" | "day" | "days" => ("h", 24),
        "w" | "week" | "weeks" => ("h", 7 * 24),
        "y" | "year" | "years" => ("h", 365 * 24),
        // The longest duration that is shown exceeds the integers of jiff.
        "ms" if let Ok(millis) = number.trim().parse() => return Some(Duration::from_millis(millis)),
        unit => (unit, 1),
    };
    // The comma of `1h,30m` is no decimal sign.
    let number = Some(number.trim()).filter(|number| !number.is_empty() && !number.starts_with(','))?;
    without_days(&format!("0{number}{unit}"))?.checked_mul(hours)
}

fn without_days(text: &str) -> Option<Duration> {
    text.parse::<SignedDuration>().ok()?.try_into().ok()
}

/// Formats a duration in the largest unit that is exact, up to days. Fractions of a millisecond are dropped, but only zero
/// becomes `0ms`.
pub fn show_duration(duration: Duration) -> String {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).max((!duration.is_zero()).into());
    show_in(millis, [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)], "ms")
}

/// Returns a duration in whole numbers with the units of Prometheus. All members read that form, so a policy that keeps a
/// duration as text must have it. Returns a text that already has this form, or is no duration, unchanged.
pub fn plain_duration(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_digit() || c.is_whitespace() || "ywdhms".contains(c));
    parse_duration(text).ok().filter(|_| !is_plain).map_or_else(|| text.to_owned(), show_duration)
}

/// Parses a size. A number without a unit is in bytes. `5M` is an error, because it could be decimal or binary.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let typed = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let bytes = ParseOptions::default().reject_short_units().parse(&typed).ok().map(|size| size.0);
    // bytesize drops the fraction of a byte, and saturates.
    let is_whole = !typed.contains('.') || typed.ends_with(char::is_alphabetic);
    let bytes = bytes.filter(|bytes| is_whole && (*bytes < u64::MAX || typed.starts_with(&bytes.to_string())));
    bytes.ok_or_else(|| format!("{text:?} is not a size; write it like 4096, 20KB, 8MiB or 1.5GiB"))
}

/// Parses a number with any unit that the page prints, such as `1,200`, `1.5k`, `800 ms`, `20 kB/s` or `5%`. Returns it in
/// `seconds`, `bytes`, `percent`, or as a plain `number`.
pub fn parse_amount(text: &str) -> Result<(f64, &'static str), String> {
    let typed = text.trim().trim_end_matches("/s");
    let (sign, typed) = typed.strip_prefix('-').map_or((1.0, typed), |rest| (-1.0, rest));
    let has_thousands = typed.split(',').skip(1).all(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    let typed = if has_thousands { typed.replace(',', "") } else { typed.to_owned() };
    let plain =
        [("", 1.0), ("k", 1e3), ("M", 1e6), ("G", 1e9), ("T", 1e12), ("%", 1.0)].into_iter().find_map(|(end, size)| {
            let number = typed.strip_suffix(end)?.trim().parse::<f64>().ok().filter(|number| number.is_finite())?;
            Some((number * size, if end == "%" { "percent" } else { "number" }))
        });
    let amount = plain.or_else(|| Some((parse_duration(&typed).ok()?.as_secs_f64(), "seconds")));
    let amount = amount.or_else(|| Some((parse_size(&typed).ok()? as f64, "bytes")));
    amount
        .map(|(number, unit)| (sign * number, unit))
        .ok_or_else(|| "write a number like 10, 800ms, 1.5GiB or 5%".to_owned())
}

/// Formats a size in the largest binary unit that is exact.
pub fn show_size(bytes: u64) -> String {
    show_in(bytes, [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)], "B")
}

fn show_in(amount: u64, units: [(&str, u64); 4], smallest: &str) -> String {
    let exact = units.into_iter().find(|(_, unit)| amount >= *unit && amount.is_multiple_of(*unit));
    let (name, unit) = exact.unwrap_or((smallest, 1));
    format!("{}{name}", amount / unit)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn durations_are_read_and_shown() {
        for (texts, millis, shown) in [
            ("250ms|0.25s|.25s", 250, "250ms"),
            ("90s|1m 30s|30s1m|PT1M30S|00:01:30|1 minute, 30 seconds|1,5m", 90_000, "90s"),
            ("60 s|060s|30s30s|1\u{a0}min", 60_000, "1m"),
            ("1.5h|1h30m", 5_400_000, "90m"),
            ("24h|1 day", 86_400_000, "1d"),
            ("1.5d|1d 12h", 36 * 3_600_000, "36h"),
            ("30d1h", 721 * 3_600_000, "721h"),
            ("1w", 7 * 86_400_000, "7d"),
            ("1y1d", 366 * 86_400_000, "366d"),
            ("99999y", 99_999 * 365 * 86_400_000, "36499635d"),
            ("0s", 0, "0ms"),
        ] {
            for text in texts.split('|').chain([shown]) {
                assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
            }
            assert_eq!(show_duration(Duration::from_millis(millis)), shown);
        }
        assert_eq!(["60m", "1.5h", "2 days", "soon"].map(plain_duration), ["60m", "90m", "2d", "soon"]);
        assert_eq!(parse_duration("5µs").map(show_duration).as_deref(), Ok("1ms"));
        for bad in "|30|s|d|-1s|1h-1s|1h ago|1x|1M|1mo|99999999999999999d|1h2|é|8,760h|3,650d|1 5d|1h,30m".split('|') {
            assert!(parse_duration(bad).is_err(), "{bad:?} was read");
        }
    }

    #[test]
    fn sizes_are_read_and_shown() {
        for (texts, bytes, shown) in [
            ("8MiB|8mib|8 Mi", 8 << 20, "8MiB"),
            ("4096", 4096, "4KiB"),
            ("20KB|20kB", 20_000, "20000B"),
            ("1.5 GiB", 3 << 29, "1536MiB"),
            ("1 GB|1\u{a0}GB", 1_000_000_000, "1000000000B"),
            ("0", 0, "0B"),
            ("18446744073709551615", u64::MAX, "18446744073709551615B"),
        ] {
            texts.split('|').chain([shown]).for_each(|text| assert_eq!(parse_size(text), Ok(bytes), "{text}"));
            assert_eq!(show_size(bytes), shown);
        }
        for bad in ["", "MiB", "5M", "1.000", "1,5GB", "1 000B", "1MiB1KiB", "99999999TiB", "-1"] {
            assert!(parse_size(bad).is_err(), "{bad:?} was read");
        }
    }

    #[test]
    fn amounts_have_the_units_that_the_page_prints() {
        for (texts, amount) in [
            ("1500|1,500|1.5k|1.5e3", (1500.0, "number")),
            ("800ms|0.8 s|800,000 µs", (0.8, "seconds")),
            ("-1.5 min|-90s", (-90.0, "seconds")),
            ("20KB|20 kB/s", (20_000.0, "bytes")),
            ("5%|5 %", (5.0, "percent")),
        ] {
            texts.split('|').for_each(|text| assert_eq!(parse_amount(text), Ok(amount), "{text}"));
        }
        "|k|inf|NaN|1,5|1) or vector(1".split('|').for_each(|bad| assert!(parse_amount(bad).is_err(), "{bad}"));
    }

    proptest! {
        #[test]
        fn every_shown_value_can_be_typed(number: u64, shift in 0..64u32) {
            let (number, duration) = (number >> shift, Duration::from_millis(number >> shift));
            prop_assert_eq!(parse_size(&show_size(number)), Ok(number));
            prop_assert_eq!(parse_duration(&show_duration(duration)), Ok(duration));
        }
    }
}
