//! Numbers as commands and alerts show them to people.

use std::time::Duration;

use logmesh_analysis::compare::{Change, Finding, Measure, Unit};

/// Returns a size such as `1.4 GiB`.
pub fn human_bytes(bytes: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut unit = 0;
    let mut scaled = bytes as f64;
    while scaled >= 1023.95 && unit + 1 < units.len() {
        scaled /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{scaled:.1} {}", units[unit]) }
}

/// Returns a number such as `20,000`.
pub fn human_count(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Returns a duration in its two largest units, such as `3m 12s`.
pub fn human_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0..60 => format!("{:.1}s", duration.as_secs_f64()),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Returns `from START to END` for two times in RFC 3339, without the fractions of their seconds.
pub fn human_range(start: &str, end: &str) -> String {
    let [start, end] =
        [start, end].map(|time| time.split_once('.').map_or(time.to_owned(), |(it, _)| format!("{it}Z")));
    format!("from {start} to {end}")
}

/// Quotes a text for a shell.
pub fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns a finding of a comparison as a sentence.
pub fn describe(finding: &Finding) -> String {
    let (Finding { change, measure, selection, baseline, .. }, field) = (finding, measured_field(finding));
    let [now, before] = [selection, baseline].map(|number| measurement(measure, *number));
    let sentence = match measure {
        Measure::Value { value } => format!("{field}={value:?} is in {now} of the lines, and was in {before}"),
        Measure::Presence => format!("{field} is in {now} of the lines, and was in {before}"),
        Measure::Numbers { percentile: 50, .. } => format!("the median of {field} is {now}, and was {before}"),
        Measure::Numbers { percentile, .. } => format!("percentile {percentile} of {field} is {now}, and was {before}"),
        Measure::Outside { min, max, unit } => {
            let [min, max] = [min, max].map(|end| measurement(&Measure::Numbers { percentile: 0, unit: *unit }, *end));
            format!("{field} is not between {min} and {max} in {now} of the lines")
        }
        Measure::Numeric => format!("{field} is a number in {now} of the lines, and was in {before}"),
        Measure::Unknown => format!("{field} has values that the baseline lacks in {now} of the lines"),
    };
    let kind = match change {
        None | Some(Change::Shift) => return sentence,
        Some(Change::MissingField) => "missing field",
        Some(Change::MoreMissing) => "more often missing",
        Some(Change::NewField) => "new field",
        Some(Change::NewValue) => "new value",
        Some(Change::VanishedValue) => "vanished value",
        Some(Change::OutOfRange) => "out of range",
        Some(Change::ChangedType) => "changed type",
    };
    format!("{kind}: {sentence}")
}

/// Returns the field of a finding, and the usual numbers that its measurements leave out.
pub fn measured_field(Finding { field, besides, .. }: &Finding) -> String {
    match Vec::from_iter(besides.iter().map(f64::to_string)).join(", ") {
        usual if usual.is_empty() => field.clone(),
        usual => format!("{field} (besides {usual})"),
    }
}

/// Returns a measurement of a comparison with its unit.
pub fn measurement(measure: &Measure, number: f64) -> String {
    match measure {
        Measure::Value { .. } | Measure::Presence | Measure::Outside { .. } | Measure::Numeric | Measure::Unknown => {
            format!("{:.1}%", 100.0 * number)
        }
        Measure::Numbers { unit: Unit::None, .. } if number.is_normal() && !(1e-6..1e21).contains(&number.abs()) => {
            format!("{number:e}")
        }
        Measure::Numbers { unit: Unit::None, .. } => number.to_string(),
        Measure::Numbers { unit: Unit::Bytes, .. } => human_bytes(number as u64),
        Measure::Numbers { unit: Unit::Seconds, .. } => {
            Duration::try_from_secs_f64(number).map_or_else(|_| format!("{number}s"), |time| format!("{time:.1?}"))
        }
    }
}
