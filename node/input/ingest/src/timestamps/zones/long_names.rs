//! Reads the English names of time zones that Windows, Java and JavaScript write, such as `Pacific Standard Time`.

use super::super::cursor::Cursor;
use super::Zone;

/// Reads a name. Windows says "Standard Time" in summer, too, so the date decides about the offset.
#[inline]
pub(super) fn read<'a>(cursor: &mut Cursor<'a>) -> Option<Zone<'a>> {
    let (text, mut end) = (cursor.rest(), 0);
    for _ in 0..WORDS_MAX {
        if !text.get(end)?.is_ascii_uppercase() {
            return None;
        }
        end += text[end..].iter().take_while(|byte| byte.is_ascii_alphabetic() || **byte == b'.').count();
        let rest = text[end..].strip_prefix(b" ")?;
        if let Some(ending) = ENDINGS.iter().find(|ending| rest.starts_with(ending.as_bytes())) {
            cursor.at += end + 1 + ending.len();
            let known = PLACES.iter().find(|(place, _)| place.as_bytes() == &text[..end]);
            // `Total Time` is no zone.
            let zone = known.map(|(_, name)| Zone::Name(name)).or((*ending != "Time").then_some(Zone::Unknown));
            return zone.filter(|_| cursor.is_end_of_name());
        }
        end += 1;
    }
    None
}

/// Maximum words before the ending.
const WORDS_MAX: usize = 3;
const ENDINGS: [&str; 6] = ["Time", "Standard Time", "Daylight Time", "Summer Time", "Universal Time", "Mean Time"];
/// The words before the ending, each with a zone of the IANA database.
const PLACES: [(&str, &str); 28] = [
    ("Coordinated", "UTC"),
    ("Greenwich", "UTC"),
    ("GMT", "Europe/London"),
    ("British", "Europe/London"),
    ("Western European", "Europe/Lisbon"),
    ("Central European", "Europe/Berlin"),
    ("Central Europe", "Europe/Berlin"),
    ("W. Europe", "Europe/Berlin"),
    ("Romance", "Europe/Paris"),
    ("Eastern European", "Europe/Athens"),
    ("FLE", "Europe/Helsinki"),
    ("Moscow", "Europe/Moscow"),
    ("Russian", "Europe/Moscow"),
    ("India", "Asia/Kolkata"),
    ("Singapore", "Asia/Singapore"),
    ("China", "Asia/Shanghai"),
    ("Japan", "Asia/Tokyo"),
    ("Tokyo", "Asia/Tokyo"),
    ("Korea", "Asia/Seoul"),
    ("AUS Eastern", "Australia/Sydney"),
    ("New Zealand", "Pacific/Auckland"),
    ("Hawaiian", "Pacific/Honolulu"),
    ("Pacific", "America/Los_Angeles"),
    ("Mountain", "America/Denver"),
    ("Central", "America/Chicago"),
    ("Eastern", "America/New_York"),
    ("Brasilia", "America/Sao_Paulo"),
    ("E. South America", "America/Sao_Paulo"),
];
