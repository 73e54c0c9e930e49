//! Reads the value in a test of a field: wildcards, ranges, quantities and levels.

use std::net::IpAddr;
use std::sync::LazyLock;

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::{CompareOp, Dimension, Quantity, parse_quantity, unit_of_name};
use logmesh_template::units::Nanoseconds;
use regex::Regex;

use super::super::super::{Test, Value, escape};

/// Returns the values that a text can mean, at least one. In quotes, it has no wildcards.
pub(super) fn like(written: &str, is_quoted: bool) -> Vec<Value> {
    let whole = Value::Like(vec![written.to_owned()]);
    if is_network(written) {
        return vec![whole, Value::Network(written.to_owned())];
    }
    let text = written.strip_suffix(',').filter(|text| !text.is_empty()).unwrap_or(written);
    let text =
        text.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')).filter(|it| !it.is_empty()).unwrap_or(text);
    let value = match text {
        _ if is_quoted => return vec![whole],
        "*" => Value::Present,
        _ if is_class(text) => Value::Pattern(text.replace(['x', 'X'], "[0-9xX]")),
        _ if text.contains('?') => Value::Pattern(format!("(?is){}", text.chars().map(wildcard).collect::<String>())),
        _ => Value::Like(text.split('*').map(str::to_owned).collect()),
    };
    vec![value]
}

fn wildcard(letter: char) -> String {
    match letter {
        '*' => ".*".to_owned(),
        '?' => ".".to_owned(),
        _ => escape(&letter.to_string()),
    }
}

/// Returns whether a text is a class of status codes, such as `5xx` or `40x`.
fn is_class(text: &str) -> bool {
    matches!(text.as_bytes(), [b'1'..=b'5', b'0'..=b'9' | b'x' | b'X', b'x' | b'X'])
}

fn is_network(text: &str) -> bool {
    let Some((address, bits)) = text.split_once('/') else { return false };
    let bits_max = address.parse().map(|address: IpAddr| if address.is_ipv4() { 32 } else { 128 });
    bits_max.is_ok_and(|max| bits.parse().is_ok_and(|number: u8| number <= max && number.to_string() == bits))
}

/// Returns whether a text begins with a value that lines seldom have.
pub(super) fn is_syntax(text: &str) -> bool {
    range(text).is_some() || text.split_whitespace().next().is_some_and(|word| word == "*" || is_class(word))
}

/// Reads `[1 TO 5]`, `{1 TO *}` or `1..5`. Returns the comparison with each limit, and the text after the range.
pub(super) fn range(text: &str) -> Option<(Vec<(CompareOp, &str)>, &str)> {
    static RANGE: LazyLock<Regex> = LazyLock::new(|| {
        let (limit, number) = (r#""?([^\s"\]}]+)"?"#, r"(-?[0-9]+(?:\.[0-9]+)?[a-zA-Z]{0,3})");
        Regex::new(&format!(r"^(?:[\[{{]\s*{limit}\s+(?:TO|to)\s+{limit}\s*[\]}}]|{number}\.\.{number})"))
            .expect("the expression is a constant")
    });
    let found = RANGE.captures(text)?;
    let (whole, limits) = (found.get(0)?.as_str(), found.iter().skip(1).flatten().map(|limit| limit.as_str()));
    let ops = [
        if whole.starts_with('{') { CompareOp::Greater } else { CompareOp::GreaterOrEqual },
        if whole.ends_with('}') { CompareOp::Less } else { CompareOp::LessOrEqual },
    ];
    let limits = Vec::from_iter(ops.into_iter().zip(limits).filter(|(_, limit)| *limit != "*"));
    let is_range = whole.starts_with(['[', '{']) || limits.iter().all(|(_, limit)| parse_quantity(limit).is_some());
    is_range.then(|| (limits, &text[whole.len()..]))
}

/// Returns the values that pass a comparison. The key can tell another form of the limit, which precedes the typed one.
pub(super) fn comparisons(key: &str, op: CompareOp, written: &str) -> Option<Vec<Value>> {
    let limit = parse_quantity(written)?;
    if let Some(integer) = logmesh_logql::Value::long_integer(written) {
        return Some(beyond(op, integer));
    }
    let is_cores = Dimension::of_name(key) == Some(Dimension::Cores);
    let other = match limit {
        Quantity::Duration(span) if is_cores && written.ends_with('m') => {
            Some(Quantity::Number(span.0 as f64 / CORE_NANOS))
        }
        Quantity::Duration(span) => {
            unit_of_name(key).map(|seconds| Quantity::Number(span.0 as f64 / (seconds * 1e9).round()))
        }
        Quantity::Number(cores) if is_cores => {
            Some(Quantity::Duration(Nanoseconds((cores * CORE_NANOS).round() as i64)))
        }
        Quantity::Number(_) | Quantity::Bytes(_) => None,
    };
    Some(other.into_iter().chain([limit]).map(|limit| Value::Compare(op, limit)).collect())
}

/// Returns the values that pass a comparison with a long integer. LogQL rounds both sides, so a pattern finds the near ones.
fn beyond(op: CompareOp, limit: i128) -> Vec<Value> {
    let is_greater = matches!(op, CompareOp::Greater | CompareOp::GreaterOrEqual);
    let strict = if is_greater { CompareOp::Greater } else { CompareOp::Less };
    let (digits, grows) = (limit.unsigned_abs().to_string(), is_greater == (limit > 0));
    let mut near = vec![format!("[0-9]{{{}}}", if grows { digits.len() + 1 } else { digits.len() - 1 })];
    near.extend((op != strict).then(|| digits.clone()));
    for (at, digit) in digits.char_indices() {
        let others = String::from_iter(('0'..='9').filter(|other| *other != digit && (*other > digit) == grows));
        near.extend(
            (!others.is_empty()).then(|| format!("{}[{others}][0-9]{{{}}}", &digits[..at], digits.len() - at - 1)),
        );
    }
    let pattern = format!("{}(?:{})", if limit < 0 { "-" } else { "" }, near.join("|"));
    vec![Value::Pattern(pattern), Value::Compare(strict, Quantity::Number(limit as f64))]
}

/// Returns the place in [`LEVELS`] of the detected level that a value names.
pub(super) fn level(value: &Value) -> Option<usize> {
    let Value::Like(parts) = value else { return None };
    let [typed] = &parts[..] else { return None };
    let typed = typed.to_ascii_lowercase();
    let name = match typed.as_str() {
        "warning" => "warn",
        "err" => "error",
        other => other,
    };
    LEVELS.iter().position(|level| *level == name)
}

/// Returns the test for the detected levels that compare like this with the one at `place`.
pub(super) fn levels(op: CompareOp, place: usize) -> Test {
    let levels = match op {
        CompareOp::Equal | CompareOp::NotEqual => {
            return Test::Field(DETECTED_LEVEL.to_owned(), Value::Exact(LEVELS[place].to_owned()));
        }
        CompareOp::Greater => &LEVELS[place + 1..],
        CompareOp::GreaterOrEqual => &LEVELS[place..],
        CompareOp::Less => &LEVELS[place.min(1)..place],
        CompareOp::LessOrEqual => &LEVELS[place.min(1)..=place],
    };
    Test::Field(DETECTED_LEVEL.to_owned(), Value::Pattern(levels.join("|")))
}

/// The duration that LogQL reads for one core, which is `1000m`.
const CORE_NANOS: f64 = 6e13;
/// The detected levels, in ascending order after the first.
const LEVELS: [&str; 8] = ["unknown", "trace", "debug", "info", "warn", "error", "critical", "fatal"];
