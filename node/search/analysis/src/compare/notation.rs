//! Reads numbers and dates as people see them: with a decimal comma, separators of thousands, a currency or a month's name.

/// Returns a number as programs write it, or `None` if the text is no number with this decimal sign, a point or a comma.
pub fn plain_number(text: &str, sign: char) -> Option<String> {
    if text.contains(|character| narrow(character) != character) {
        return plain_number(&String::from_iter(text.chars().map(narrow)), sign);
    }
    let other = if sign == '.' { ',' } else { '.' };
    let text = without_currency(text);
    let in_brackets = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let negative =
        text.strip_prefix(['-', '−']).or(in_brackets.filter(|text| text.contains(sign) && !text.contains(' ')));
    let text = without_currency(negative.unwrap_or(text));
    let (digits, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let (whole, fraction) = digits.split_once(sign).map_or((digits, None), |(whole, it)| (whole, Some(it)));
    let groups = Vec::from_iter(whole.split([other, ' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’']));
    let is_grouped = match &groups[..] {
        // India groups by two, as in 12,34,567.
        [first, middle @ .., last] => {
            let has_middle = |length| middle.iter().all(|group| group.len() == length);
            let is_regular = has_middle(3) || (has_middle(2) && sign == '.');
            (1..=3).contains(&first.len()) && !first.starts_with('0') && is_regular && last.len() == 3
        }
        _ => true,
    };
    let is_digits = groups.iter().chain(&fraction).all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
    if !is_grouped || !is_digits {
        return None;
    }
    let (minus, point) = (if negative.is_some() { "-" } else { "" }, if fraction.is_some() { "." } else { "" });
    let plain = [minus, &groups.concat(), point, fraction.unwrap_or_default(), exponent].concat();
    plain.parse::<f64>().is_ok().then_some(plain)
}

/// Converts the full-width digits and signs of East Asian keyboards to ASCII.
fn narrow(character: char) -> char {
    match character {
        '，'..='９' => char::from(b',' + (u32::from(character) - u32::from('，')) as u8),
        _ => character,
    }
}

/// Reads a number with a currency. In `$1,234`, the comma separates thousands.
pub(super) fn price(text: &str) -> Option<f64> {
    let signs = text.contains(CURRENCIES).then_some(['.', ','])?;
    signs.into_iter().find_map(|sign| plain_number(text, sign))?.parse().ok().filter(|price: &f64| price.is_finite())
}

pub(super) fn without_currency(text: &str) -> &str {
    text.trim_matches(CURRENCIES).trim()
}

/// Returns whether a text begins with a date in any usual order, such as `2026-11-01`, `01.11.2026` or `Nov 1, 2026`.
pub(super) fn begins_with_date(text: &str) -> bool {
    let (bytes, is_digits) = (text.as_bytes(), |part: &[u8]| part.iter().all(u8::is_ascii_digit));
    if bytes.len() >= 10 && is_digits(&bytes[..4]) && b"-/".contains(&bytes[4]) && bytes[4] == bytes[7] {
        return true;
    }
    let words = text.split([' ', ',', '.', '-', '/', '年', '月', '日']).filter(|word| !word.is_empty());
    let parts = Vec::from_iter(words.skip_while(|word| begins_like(word, WEEKDAYS)).take(3));
    let [one, two, three] = parts[..] else { return false };
    let is_up_to =
        |word: &str, max: u8| word.len() <= 2 && word.parse().is_ok_and(|number| (1..=max).contains(&number));
    let is_year = |word: &str| word.len() == 4 && word.parse().is_ok_and(|year: u16| (1800..2200).contains(&year));
    let is_date = |day: &str, month: &str| is_up_to(day, 31) && (is_up_to(month, 12) || begins_like(month, MONTHS));
    // Versions, addresses and lists also consist of small numbers.
    let is_marked =
        text.contains(['/', '年']) || one.starts_with('0') || two.starts_with('0') || !is_digits(two.as_bytes());
    let is_short_year = three.len() == 2 && is_digits(three.as_bytes()) && is_marked;
    (is_year(one) && is_date(three, two) && (is_marked || two.len() + three.len() == 4))
        || ((is_year(three) || is_short_year) && (is_date(one, two) || is_date(two, one)))
}

fn begins_like(word: &str, names: &str) -> bool {
    let start = word.chars().take(3).collect::<String>().to_lowercase();
    names.split(' ').any(|name| name == start)
}

/// The first letters of the months in English, German, French and Spanish.
const MONTHS: &str =
    "jan feb mar apr may jun jul aug sep oct nov dec mär mrz mai okt dez fév avr jui aoû déc ene abr ago dic";
const WEEKDAYS: &str = "mon tue wed thu fri sat sun";
const CURRENCIES: [char; 5] = ['$', '€', '£', '¥', '₹'];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_recognised_in_each_notation() {
        let dates = "2026-11-01|2026/11/1 9:30|2026-11-01T10:00:00.5Z|2026.11.01|01.11.2026|1.11.2026 10:00|01.11.26|11/1/2026|\
                     11/21/26 9:30 AM|21-11-2026|1 Nov 2026|01-Nov-26|1. März 2026|November 1, 2026|Sunday, 1 November 2026|\
                     2026年11月1日|9999-12-31|2026-11-01_a";
        dates.split('|').for_each(|date| assert!(begins_with_date(date), "{date}"));
        let others = "1.2.26|10.11.12|2026.1.1|10.0.0.1|10.1.12.13|1,2,10|5 10 20|555-12-2026|13/13/2026|May|1.5|";
        others.split('|').for_each(|text| assert!(!begins_with_date(text), "{text}"));
    }
}
