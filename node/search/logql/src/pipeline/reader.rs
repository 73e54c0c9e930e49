//! Reads single values for the store, as the parsers and filters of a pipeline would.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use logmesh_base::reading::push_unescaped;
use logmesh_base::rows::{Automaton, Syntax, Value, ValueReader};
use logmesh_template::parse_float;
use logmesh_template::units::{byte_size, duration_error, label_duration, size_error};

use super::filter::Filter;
use super::json::push_sanitized;
use super::labels::family;
use super::line::LineTest;
use super::value_automaton::ValueAutomaton;
use crate::ast::Conversion;
use crate::question;

/// Reads the values of one label in one syntax.
#[derive(Debug)]
pub(crate) struct Reader {
    syntax: Syntax,
    /// The tests of the label, at most [`Reader::TESTS_MAX`]. `None` if the query needs the exact text.
    pub(crate) tests: Option<Vec<ValueTest>>,
    /// The expressions that decide the tests, if there are such.
    pub(crate) expressions: Option<Vec<String>>,
    pub(crate) conversion: Option<Conversion>,
    /// Whether the query reads the details of errors, which quote the value.
    reads_details: bool,
    /// The families of the needed fields, if the query reads JSON as logfmt.
    hidden: Option<Arc<BTreeSet<String>>>,
    /// The automata for values without and with quotes. They are built when a scan needs them.
    automata: [OnceLock<Option<ValueAutomaton>>; 2],
}

/// A compiled test of one value.
#[derive(Debug)]
pub(crate) enum ValueTest {
    /// A label filter without operands.
    Label(Filter),
    /// A line filter after a `line_format` that copies the value.
    Line(LineTest),
}

impl ValueTest {
    /// Returns whether a value passes, or `None` if it cannot be converted.
    pub(crate) fn verdict(&self, text: &str) -> Option<bool> {
        match self {
            Self::Label(filter) => filter.verdict(text),
            Self::Line(test) => Some(test.matches(text.as_bytes())),
        }
    }
}

impl Reader {
    /// Maximum tests. Each takes two bits of a class, and so does the unit of a sample.
    pub(crate) const TESTS_MAX: usize = 31;

    /// Returns a reader for a label whose exact text is needed.
    pub(crate) fn new(syntax: Syntax, reads_details: bool, hidden: Option<Arc<BTreeSet<String>>>) -> Self {
        let (tests, expressions, conversion, automata) = Default::default();
        Self { syntax, tests, expressions, conversion, reads_details, hidden, automata }
    }

    /// Returns the value of the label, or `None` if some parsers skip the value.
    fn decode<'a>(&self, value: Value<'a>) -> Option<Cow<'a, str>> {
        let is_json = self.syntax == Syntax::Json;
        if value.text.is_empty() || (is_json && !value.is_quoted && matches!(value.text[0], b'[' | b'{' | b'n')) {
            return None;
        }
        let text = str::from_utf8(value.text).ok()?;
        if !value.is_quoted || memchr::memchr(b'\\', value.text).is_none() {
            return Some(Cow::Borrowed(text));
        }
        let mut decoded = String::with_capacity(text.len());
        push_unescaped(text, &mut decoded);
        Some(Cow::Owned(decoded))
    }
}

impl ValueReader for Reader {
    fn class(&self, value: Value<'_>) -> Option<u64> {
        let (tests, text) = (self.tests.as_ref()?, self.decode(value)?);
        // The value may replace others, and must not bring fields into their lines.
        if self.hidden.as_ref().is_some_and(|families| hides_fields(value.text, families)) {
            return None;
        }
        let unit = match self.conversion.filter(|it| *it == Conversion::Any).map(|_| question::Value::read(&text)) {
            Some(Some(question::Value::Number(_, unit))) if question::Value::long_integer(&text).is_none() => {
                unit as u64
            }
            Some(_) => return None,
            None => 0,
        };
        tests.iter().try_fold(unit, |class, test| match test.verdict(&text) {
            Some(passes) => Some(class << 2 | u64::from(passes)),
            None => (!self.reads_details).then_some(class << 2 | 2),
        })
    }

    fn sample(&self, value: Value<'_>) -> Option<f64> {
        convert(&self.decode(value)?, self.conversion).ok().filter(|sample| !sample.is_nan())
    }

    fn automaton(&self, is_quoted: bool) -> Option<&dyn Automaton> {
        if self.conversion == Some(Conversion::Any) {
            return None;
        }
        // Without quotes, JSON has arrays and `null`.
        let expressions = self.expressions.as_ref().filter(|_| is_quoted || self.syntax != Syntax::Json)?;
        let automaton =
            self.automata[usize::from(is_quoted)].get_or_init(|| ValueAutomaton::new(expressions, is_quoted));
        Some(automaton.as_ref()?)
    }
}

/// Returns whether `logfmt` may find a pair inside a key or value of a JSON line that belongs to `families`, or that extends
/// beyond the value. Only a word after a space can be a key, because all others contain a quote.
pub(crate) fn hides_fields(value: &[u8], families: &BTreeSet<String>) -> bool {
    let (mut name, mut searched) = (String::new(), 0);
    memchr::memchr_iter(b'=', value).any(|end| {
        let before = &value[std::mem::replace(&mut searched, end)..end];
        let Some(blank) = before.iter().rposition(|byte| *byte <= b' ') else { return false };
        name.clear();
        push_sanitized(&mut name, &before[blank + 1..]);
        matches!(value.get(end + 1), None | Some(b'"')) || families.contains(family(&name))
    })
}

/// Converts the value of a label to a sample. Fails with the details of the error.
pub(crate) fn convert(text: &str, conversion: Option<Conversion>) -> Result<f64, String> {
    match conversion {
        None => parse_float(text),
        Some(Conversion::Any) => match question::Value::read(text) {
            Some(question::Value::Number(number, _)) => Ok(number),
            _ => Err(String::new()),
        },
        Some(Conversion::Duration | Conversion::DurationSeconds) => match label_duration(text) {
            Some(duration) => Ok(duration.as_seconds()),
            None => Err(duration_error(text)),
        },
        Some(Conversion::Bytes) => match byte_size(text) {
            Some(bytes) => Ok(bytes as f64),
            None => Err(size_error(text)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_are_converted() {
        let duration = |text| convert(text, Some(Conversion::Duration)).ok();
        assert_eq!(duration("24s30ms"), Some(24.03));
        assert_eq!(duration("-1m"), Some(-60.0));
        assert_eq!(duration("5"), None);
        let bytes = |text| convert(text, Some(Conversion::Bytes)).ok();
        assert_eq!(bytes("5 MiB"), Some(5_242_880.0));
        assert_eq!((bytes("3k"), bytes("1G"), bytes("x")), (Some(3_000.0), Some(1e9), None));
    }
}
