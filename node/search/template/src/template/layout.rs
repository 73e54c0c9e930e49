//! Go's time layouts. A layout is an example that shows the time January 2, 2006, 15:04:05, seven hours behind UTC. Its
//! elements define the format of each part. See the constants of Go's package `time`.

mod read;

use jiff::civil::DateTime;

use super::time::{MONTHS, Time, WEEKDAYS};
pub(super) use read::read;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Element {
    /// `January`
    LongMonth,
    /// `Jan`
    Month,
    /// `1`
    NumberMonth,
    /// `01`
    ZeroMonth,
    /// `Monday`
    LongWeekday,
    /// `Mon`
    Weekday,
    /// `2`
    Day,
    /// `_2`
    SpaceDay,
    /// `02`
    ZeroDay,
    /// `__2`
    SpaceYearDay,
    /// `002`
    ZeroYearDay,
    /// `15`
    Hour,
    /// `3`
    Hour12,
    /// `03`
    ZeroHour12,
    /// `4`
    Minute,
    /// `04`
    ZeroMinute,
    /// `5`
    Second,
    /// `05`
    ZeroSecond,
    /// `2006`
    LongYear,
    /// `06`
    Year,
    /// `PM`
    UpperPm,
    /// `pm`
    LowerPm,
    /// `MST`
    ZoneName,
    /// `-0700` and similar forms.
    Offset(OffsetForm),
    /// `.000`: the separator and the exact number of digits.
    Fraction(char, usize),
    /// `.999`: the separator and the maximum number of digits. Trailing zeros are omitted.
    ShortFraction(char, usize),
}

/// The format of an offset from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetForm {
    /// Whether an offset of zero is written as `Z`.
    z: bool,
    colons: bool,
    minutes: bool,
    seconds: bool,
}

pub(super) fn format(time: &Time, layout: &str) -> String {
    let (offset, zone) = time.zone.offset(time.at);
    let time_parts = TimeParts { civil: offset.to_datetime(time.at), offset: offset.seconds(), zone };
    let mut out = String::with_capacity(layout.len() + 10);
    let mut rest = layout;
    while let Some((before, element, after)) = next_element(rest) {
        out.push_str(before);
        time_parts.write(element, &mut out);
        rest = after;
    }
    out.push_str(rest);
    out
}

/// A time in its time zone.
struct TimeParts {
    civil: DateTime,
    offset: i32,
    zone: String,
}

impl TimeParts {
    fn write(&self, element: Element, out: &mut String) {
        let civil = &self.civil;
        let month = usize::from(civil.month().unsigned_abs());
        let weekday = WEEKDAYS[usize::from(civil.weekday().to_sunday_zero_offset().unsigned_abs())];
        let (hour, year) = (civil.hour(), civil.year());
        let hour12 = if hour % 12 == 0 { 12 } else { hour % 12 };
        let text = match element {
            Element::LongMonth => MONTHS[month - 1].to_owned(),
            Element::Month => MONTHS[month - 1][..3].to_owned(),
            Element::NumberMonth => month.to_string(),
            Element::ZeroMonth => format!("{month:02}"),
            Element::LongWeekday => weekday.to_owned(),
            Element::Weekday => weekday[..3].to_owned(),
            Element::Day => civil.day().to_string(),
            Element::SpaceDay => format!("{:2}", civil.day()),
            Element::ZeroDay => format!("{:02}", civil.day()),
            Element::SpaceYearDay => format!("{:3}", civil.date().day_of_year()),
            Element::ZeroYearDay => format!("{:03}", civil.date().day_of_year()),
            Element::Hour => format!("{hour:02}"),
            Element::Hour12 => hour12.to_string(),
            Element::ZeroHour12 => format!("{hour12:02}"),
            Element::Minute => civil.minute().to_string(),
            Element::ZeroMinute => format!("{:02}", civil.minute()),
            Element::Second => civil.second().to_string(),
            Element::ZeroSecond => format!("{:02}", civil.second()),
            Element::LongYear if year < 0 => format!("-{:04}", -year),
            Element::LongYear => format!("{year:04}"),
            Element::Year => format!("{:02}", year.max(0) % 100),
            Element::UpperPm => (if hour >= 12 { "PM" } else { "AM" }).to_owned(),
            Element::LowerPm => (if hour >= 12 { "pm" } else { "am" }).to_owned(),
            Element::ZoneName if self.zone.is_empty() => self.offset(NUMBERS),
            Element::ZoneName => self.zone.clone(),
            Element::Offset(form) => self.offset(form),
            Element::Fraction(mark, digits) => format!("{mark}{}", &self.nanos()[..digits.min(9)]),
            Element::ShortFraction(mark, digits) => {
                let nanos = self.nanos();
                let kept = nanos[..digits.min(9)].trim_end_matches('0');
                if kept.is_empty() { String::new() } else { format!("{mark}{kept}") }
            }
        };
        out.push_str(&text);
    }

    fn nanos(&self) -> String {
        format!("{:09}", self.civil.subsec_nanosecond())
    }

    fn offset(&self, form: OffsetForm) -> String {
        if form.z && self.offset == 0 {
            return "Z".to_owned();
        }
        // Go derives the sign from the whole minutes.
        let sign = if self.offset / 60 < 0 { '-' } else { '+' };
        let seconds = self.offset.unsigned_abs();
        let mut text = format!("{sign}{:02}", seconds / 3_600);
        let colon = if form.colons { ":" } else { "" };
        if form.minutes {
            text.push_str(&format!("{colon}{:02}", seconds / 60 % 60));
        }
        if form.seconds {
            text.push_str(&format!("{colon}{:02}", seconds % 60));
        }
        text
    }
}

/// Finds the first element of a layout. Returns the text before it, the element and the rest.
fn next_element(layout: &str) -> Option<(&str, Element, &str)> {
    for (at, c) in layout.char_indices() {
        let rest = &layout[at..];
        if let Some((element, len)) = element_at(c, rest) {
            return Some((&layout[..at], element, &rest[len..]));
        }
        // Go treats `_2006` as an underscore and a year.
        if let Some(after) = rest.strip_prefix("_2006") {
            return Some((&layout[..=at], Element::LongYear, after));
        }
    }
    None
}

/// Returns the element at this position and its length.
fn element_at(c: char, rest: &str) -> Option<(Element, usize)> {
    let lower_after = |len: usize| rest[len..].starts_with(|c: char| c.is_ascii_lowercase());
    match c {
        'J' if rest.starts_with("Jan") && lower_after(3) && !rest.starts_with("January") => None,
        'M' if rest.starts_with("Mon") && lower_after(3) && !rest.starts_with("Monday") => None,
        '_' if rest.starts_with("_2006") => None,
        '.' | ',' => fraction(c, rest),
        '-' | 'Z' => offset_form(rest),
        _ => ELEMENTS.iter().find(|(text, _)| rest.starts_with(text)).map(|(text, element)| (*element, text.len())),
    }
}

fn fraction(mark: char, rest: &str) -> Option<(Element, usize)> {
    let digit = rest[1..].chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let digits = rest[1..].chars().take_while(|c| *c == digit).count();
    if rest[1 + digits..].starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let element = if digit == '0' { Element::Fraction(mark, digits) } else { Element::ShortFraction(mark, digits) };
    Some((element, 1 + digits))
}

fn offset_form(rest: &str) -> Option<(Element, usize)> {
    let (z, body) = (rest.starts_with('Z'), &rest[1..]);
    for (text, colons, minutes, seconds) in [
        ("070000", false, true, true),
        ("07:00:00", true, true, true),
        ("0700", false, true, false),
        ("07:00", true, true, false),
        ("07", false, false, false),
    ] {
        if body.starts_with(text) {
            return Some((Element::Offset(OffsetForm { z, colons, minutes, seconds }), 1 + text.len()));
        }
    }
    None
}

/// `-0700`
const NUMBERS: OffsetForm = OffsetForm { z: false, colons: false, minutes: true, seconds: false };

/// The elements with fixed texts. A longer text comes before its prefixes, so that it is found first.
const ELEMENTS: &[(&str, Element)] = &[
    ("January", Element::LongMonth),
    ("Jan", Element::Month),
    ("Monday", Element::LongWeekday),
    ("Mon", Element::Weekday),
    ("MST", Element::ZoneName),
    ("002", Element::ZeroYearDay),
    ("01", Element::ZeroMonth),
    ("02", Element::ZeroDay),
    ("03", Element::ZeroHour12),
    ("04", Element::ZeroMinute),
    ("05", Element::ZeroSecond),
    ("06", Element::Year),
    ("15", Element::Hour),
    ("1", Element::NumberMonth),
    ("2006", Element::LongYear),
    ("2", Element::Day),
    ("__2", Element::SpaceYearDay),
    ("_2", Element::SpaceDay),
    ("3", Element::Hour12),
    ("4", Element::Minute),
    ("5", Element::Second),
    ("PM", Element::UpperPm),
    ("pm", Element::LowerPm),
];
