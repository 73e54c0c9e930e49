//! How a scan shortens lines and metadata to the values that a query needs.
//!
//! The excerpt of a line with fields is a valid line of the same syntax, so parsers read it like any other line. It has
//! the needed values with their keys, quotes and nesting. An excerpt without values is `{}` in JSON, and a space in
//! logfmt. A scan may always return the whole line or the whole metadata instead.

use std::fmt;
use std::sync::Arc;

use super::{Automaton, Wrapped};
use crate::captures::Capturing;

/// Tells which parts of lines and metadata a query needs.
pub trait Shorten: Sync {
    /// Returns under which conditions lines of this syntax can be shortened. Returns `None` if they are needed whole.
    fn lines(&self, syntax: Syntax) -> Option<LineNeed>;

    /// Returns how the query needs the value at a path. `path` has the keys as they are written, without their quotes,
    /// from the outermost one. Logfmt and metadata have one key. Arrays, `null` and empty objects are values.
    ///
    /// If an object has a key twice, a parser may read only the first one. The excerpt must then keep both apart.
    fn field(&self, syntax: Syntax, path: &[&[u8]]) -> Need<'_>;

    /// Returns words of which the path of each needed value has one as a whole run of letters and digits in a key, unless
    /// a key has a backslash, `#` or `=`. Returns `None` if there are no such words.
    fn words(&self) -> Option<&[Vec<u8>]> {
        None
    }

    /// Returns false if the query needs no value within the JSON object at a path, apart from the fields that may be hidden
    /// in keys and values.
    fn may_need_within(&self, _path: &[&[u8]]) -> bool {
        true
    }

    /// Returns whether the query may need a field inside a JSON value. Such a value has a space, and after it `=`.
    fn hides_fields(&self, _value: &[u8]) -> bool {
        true
    }

    /// Returns whether the query reads logfmt as [ordinary text](crate::reading::Items). A line is then needed whole if a needed
    /// value without quotes is not [plain](crate::reading::is_plain_value), or if a malformed pair has signs. Other
    /// malformed pairs are values.
    fn reads_text(&self) -> bool {
        false
    }

    /// Returns how to shorten lines without fields, or `None` if they are needed whole.
    fn text(&self, _shape: &TextShape<'_>) -> Option<Template> {
        None
    }

    /// Returns the captures, if the query reads lines only with one pattern or regular expression. They replace all lines.
    fn captures(&self) -> Option<&dyn Capturing> {
        None
    }

    /// Returns how the query unwraps text from JSON lines, if it does.
    fn wrapped(&self) -> Option<&dyn Wrapped> {
        None
    }

    /// Returns captures that replace only the lines that have them. Such a line has a quote, and is neither JSON nor logfmt.
    fn text_captures(&self) -> Option<&dyn Capturing> {
        None
    }
}

/// The syntax of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// A valid JSON object.
    Json,
    /// Valid pairs such as `key=value` and `key="value"`. No key begins with a bracket or a brace.
    Logfmt,
    /// The names and values of metadata.
    Metadata,
}

/// The conditions under which a line, or its metadata, can be shortened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineNeed {
    /// Maximum number of values.
    pub values_max: usize,
    /// Whether the query reads JSON as logfmt, and so can find fields inside values. The scan must then ask
    /// [`Shorten::hides_fields`] about all values, needed or not.
    pub has_hidden_fields: bool,
    /// Whether an excerpt of logfmt may leave out malformed pairs, such as `url=/a?b=c`.
    pub skips_malformed: bool,
}

/// How a query needs a value.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// The excerpt leaves it out.
    Nothing,
    /// The excerpt has it, or another value of its class.
    Value(&'a ValueNeed),
    /// Lines with this value are needed whole.
    Line,
}

/// The properties of a value that a query needs.
#[derive(Clone, Debug)]
pub struct ValueNeed {
    /// Identifies the label that the value may become. Values with the same number must keep their order in an excerpt.
    /// The order of the others does not matter.
    pub label: usize,
    /// The property that filters test.
    pub tested: ValueUse,
    /// The column of [`Detached::keys`](super::Detached::keys), if the query groups by the value. A key that is not
    /// detached must keep its text.
    pub key: Option<usize>,
    /// The column of [`Detached::samples`](super::Detached::samples), if the value is a sample. A sample that is not
    /// detached must keep its text.
    pub sample: Option<usize>,
    /// Whether the sample of a decimal number is this number. It is not if the query expects a unit.
    pub is_plain_sample: bool,
    /// Reads single values.
    pub reader: Arc<dyn ValueReader>,
}

/// The property of a value that the filters of a query test. A scan may replace the value by another one with the same
/// [`ValueReader::class`]. Some variants tell how to find the classes of many values at once.
#[derive(Clone, Debug, PartialEq)]
pub enum ValueUse {
    /// The exact text. No value has a class.
    Text,
    /// Decimal numbers have the same class if they compare alike to each of these finite numbers.
    Order(Vec<f64>),
    /// Plain values (see [`Value::is_plain`]) that equal none of these texts have the same class, if they have one.
    Equality(Vec<String>),
    /// Any other property.
    Class,
}

/// Reads values as the parsers and filters of a query do.
pub trait ValueReader: fmt::Debug + Send + Sync {
    /// Returns a number that is equal for values that the filters treat alike. Returns `None` if the value must keep its
    /// text.
    fn class(&self, value: Value<'_>) -> Option<u64>;

    /// Returns the sample of a value, which is not NaN. Returns `None` if the value must keep its text.
    fn sample(&self, value: Value<'_>) -> Option<f64>;

    /// Returns an automaton that reads values as they are written. The filters treat all values alike that lead to the
    /// same matching state.
    fn automaton(&self, _is_quoted: bool) -> Option<&dyn Automaton> {
        None
    }
}

/// A value as it is written in a line or in metadata.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// The text with its escapes, without the quotes.
    pub text: &'a [u8],
    /// Whether the text is between quotes.
    pub is_quoted: bool,
}

impl Value<'_> {
    /// Returns whether all parsers take the text as it is. They change or skip empty values, escapes, arrays, objects
    /// and `null`. Only plain values are detached as keys.
    #[inline]
    pub fn is_plain(&self) -> bool {
        let (bits, is_escaped) =
            self.text.iter().fold((0, false), |(bits, is_escaped), byte| (bits | byte, is_escaped | (*byte == b'\\')));
        let is_special = self.text.is_empty() || (!self.is_quoted && matches!(self.text, [b'[' | b'{', ..] | b"null"));
        !is_escaped && !is_special && (bits < 0x80 || std::str::from_utf8(self.text).is_ok())
    }
}

/// The constant text of lines without fields.
#[derive(Clone, Copy, Debug)]
pub struct TextShape<'a> {
    /// The text, with a NUL for each value. A value is a token: ASCII letters, digits and other bytes above 127, with at
    /// least one digit.
    pub skeleton: &'a [u8],
    /// Whether the value between the first and second quote, the third and fourth, and so on is any text without quotes.
    pub has_quoted_values: bool,
}

/// The form of the excerpts of lines with the same constant text: the kept values and the text around them.
#[derive(Clone, Debug, Default)]
pub struct Template {
    /// The kept values.
    pub values: Vec<KeptValue>,
    /// The text after the last value.
    pub end: Vec<u8>,
}

/// A value that is kept in an excerpt.
#[derive(Clone, Debug)]
pub struct KeptValue {
    /// The text between the previous value and this one.
    pub before: Vec<u8>,
    /// The index of the value among those of the line.
    pub value: usize,
    /// Whether the value is between quotes.
    pub is_quoted: bool,
    /// How the query needs the value. `None` means its exact text.
    pub needed: Option<ValueNeed>,
}
