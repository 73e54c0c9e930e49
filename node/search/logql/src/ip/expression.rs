//! Translates ranges of IPv4 addresses into regular expressions, with which the store tests columns without printing them.

use std::ops::RangeInclusive;

/// Returns an expression for the numbers with dots between them from `first` to `last`, both included.
pub(super) fn between(first: &[u8], last: &[u8]) -> String {
    let ([low, first @ ..], [high, last @ ..]) = (first, last) else { return String::new() };
    let (least, greatest) = (&[0; 3][..first.len()], &[u8::MAX; 3][..first.len()]);
    let part = |numbers: RangeInclusive<u8>, from: &[u8], to: &[u8]| {
        format!("{}{}{}", decimal(numbers), if from.is_empty() { "" } else { r"\." }, between(from, to))
    };
    if low == high || (first == least && last == greatest) {
        return part(*low..=*high, first, last);
    }
    let inner = (high - low > 1).then(|| part(low + 1..=high - 1, least, greatest));
    let parts = [Some(part(*low..=*low, first, greatest)), inner, Some(part(*high..=*high, least, last))];
    format!("(?:{})", Vec::from_iter(parts.into_iter().flatten()).join("|"))
}

/// Returns an expression for these numbers without leading zeros.
fn decimal(numbers: RangeInclusive<u8>) -> String {
    if numbers == (0..=u8::MAX) {
        return "(?:[1-9]?[0-9]|1[0-9][0-9]|2[0-4][0-9]|25[0-5])".to_owned();
    }
    let numbers = Vec::from_iter(numbers);
    let tens = numbers.chunk_by(|one, other| one / 10 == other / 10).map(|run| {
        let start = if run[0] < 10 { String::new() } else { (run[0] / 10).to_string() };
        format!("{start}[{}-{}]", run[0] % 10, run[run.len() - 1] % 10)
    });
    format!("(?:{})", Vec::from_iter(tens).join("|"))
}

#[cfg(test)]
mod tests {
    use crate::ip::IpRange;

    #[test]
    fn the_expression_accepts_the_same_texts_as_the_range() {
        let numbers = ["0", "1", "2", "9", "10", "01", "127", "128", "199", "255", "256"];
        let frames =
            [("", ""), ("to:", ":80"), ("..", ". x"), ("a", ""), ("", "f"), ("1.", ""), ("é", "\n"), ("", ".1")];
        for pattern in ["10.2.0.0/16", "10.128.0.0/9", "0.0.0.0/0", "10.1.9.1", "10.1.9.128-10.127.2.10"] {
            let range = IpRange::new(pattern).unwrap();
            let regex = regex::Regex::new(&format!(r"\A(?:{})\z", range.expression().unwrap())).unwrap();
            let mut accepted = 0;
            for (at, (before, after)) in (0..11 * 11 * 11).flat_map(|at| frames.map(|frame| (at, frame))) {
                let [b, c, d] = [at / 121, at / 11 % 11, at % 11].map(|at| numbers[at]);
                let text = format!("{before}10.{b}.{c}.{d}{after}");
                assert_eq!(regex.is_match(&text), range.is_in(text.as_bytes()), "{pattern}: {text}");
                accepted += usize::from(regex.is_match(&text));
            }
            assert!(accepted > 0, "{pattern}");
        }
    }
}
