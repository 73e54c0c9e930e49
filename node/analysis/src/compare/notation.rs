//! Reads numbers as people see them: with a decimal comma, separators of thousands or a currency.

/// Returns a number as programs write it, or `None` if the text is no number with this decimal sign, a point or a comma.
pub fn plain_number(text: &str, sign: char) -> Option<String> {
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

/// Reads a number with a currency. In `$1,234`, the comma separates thousands.
pub(super) fn price(text: &str) -> Option<f64> {
    let signs = text.contains(CURRENCIES).then_some(['.', ','])?;
    signs.into_iter().find_map(|sign| plain_number(text, sign))?.parse().ok().filter(|price: &f64| price.is_finite())
}

pub(super) fn without_currency(text: &str) -> &str {
    text.trim_matches(CURRENCIES).trim()
}

const CURRENCIES: [char; 5] = ['$', '€', '£', '¥', '₹'];
