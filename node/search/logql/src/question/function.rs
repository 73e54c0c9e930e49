//! The functions that compute a slot from others. A function of a value that it cannot read gives an empty cell.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use logmesh_base::time::Timestamp;
use logmesh_template::regexes::{TextRegex, searching};
use logmesh_template::{merge_ids, parse_float};
use serde::{Deserialize, Serialize};

use super::bin::Bin;
use super::value::{Dimension, Unit, Value};
use crate::ast::{CompareOp, Expr, LabelFilter, LineFilter, Stage};
use crate::error::PlanError;
use crate::parser::parse;
use crate::pipeline::{Filter, LineTest, ValueTest};

/// A function. A condition holds if its value is not empty.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Function {
    /// This value.
    Constant(Value),
    /// Arithmetic.
    Compute(Operator),
    /// A comparison of two quantities, or else of two texts for equality.
    Compare(CompareOp),
    /// The first argument, but as a duration with these seconds for each 1 if it is plain and the second one is a duration.
    Like(f64),
    /// The quantity that the argument is in a field with this dimension. Other values stay.
    Read(Dimension),
    /// Whether the text of the argument passes.
    Test(Test),
    /// Whether all arguments hold.
    All,
    /// Whether the argument does not hold.
    Not,
    /// The first argument that is not empty.
    Coalesce,
    /// The second argument if the first one holds, or else the third.
    If,
    /// The number of the row that has the argument in a table and a column.
    Find(usize, usize),
    /// The cell of that row in a table and a column.
    Cell(usize, usize),
    /// The start of the argument's bin. A second argument has the unit of the size.
    Bin(Bin),
    /// The hour of the day.
    Hour,
    /// The time for a number of seconds since 1970.
    FromUnix,
    /// A number without its unit, or the seconds since 1970.
    Number,
    /// The number with as many decimals as the second argument says.
    Round,
    /// The next lower whole number.
    Floor,
    /// The next higher whole number.
    Ceil,
    /// The number without its sign.
    Abs,
    /// The text in lower case.
    Lower,
    /// The text in upper case.
    Upper,
    /// The number of characters.
    Len,
    /// All texts together.
    Concat,
    /// The characters from a place, which begins at 1, up to a length.
    Substr,
    /// The text with the third argument in place of each occurrence of the second one.
    Replace,
    /// A path without its ids and its query string.
    Route,
    /// A text without its numbers, ids and quoted strings.
    Pattern,
}

/// An arithmetic operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operator {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Remainder,
}

/// A line filter or a single label filter, for any text. It is sent as LogQL.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Test(String, Arc<ValueTest>);

/// A regular expression that may match anywhere. It is sent as its text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Regex(String, pub(super) TextRegex);

impl Function {
    /// Returns the result for the values `all`, unless the function needs a table or the zone.
    pub(super) fn of<'a>(&self, mut all: impl Iterator<Item = &'a Value> + Clone) -> Value {
        let mut each = all.clone();
        let [first, second, third] = [(); 3].map(|()| each.next().unwrap_or(&Value::Empty));
        match self {
            Self::Constant(value) => value.clone(),
            Self::Compute(operator) => {
                let rounded = || operator.of(first.typed(None), second.typed(None));
                operator.of_integers(first, second).or_else(rounded).unwrap_or_default()
            }
            Self::Compare(op) => Value::of_truth(compare(*op, first, second)),
            Self::Like(scale) => match (first.typed(None), second.typed(None)) {
                (Value::Number(number, Unit::Plain), Value::Number(_, Unit::Seconds) | Value::Time(_)) => {
                    Value::of_number(number / scale.recip().round(), Unit::Seconds)
                }
                _ => first.clone(),
            },
            Self::Read(dimension) => match first.typed(Some(*dimension)) {
                typed if typed.is_empty() || first.is_long() => first.clone(),
                typed => typed,
            },
            Self::Test(test) => Value::of_truth(test.1.verdict(&first.text()) == Some(true)),
            Self::All => Value::of_truth(all.all(|value| !value.is_empty())),
            Self::Not => Value::of_truth(first.is_empty()),
            Self::Coalesce => all.find(|value| !value.is_empty()).cloned().unwrap_or_default(),
            Self::If => if first.is_empty() { third } else { second }.clone(),
            Self::Number | Self::Round | Self::Floor | Self::Ceil
                if first.is_long() && !second.text().starts_with('-') =>
            {
                first.clone()
            }
            Self::Abs if first.is_long() => Value::of_text(first.text().trim_start_matches('-')),
            Self::FromUnix | Self::Number | Self::Round | Self::Floor | Self::Ceil | Self::Abs => {
                self.of_number(&first.typed(None), number(second).unwrap_or(0.0)).unwrap_or_default()
            }
            Self::Lower => Value::of_text(first.text().to_lowercase()),
            Self::Upper => Value::of_text(first.text().to_uppercase()),
            Self::Len => Value::Number(first.text().chars().count() as f64, Unit::Plain),
            Self::Concat => Value::of_text(String::from_iter(all.map(Value::text))),
            Self::Substr => substring(&first.text(), number(second).unwrap_or(1.0), number(third)),
            Self::Replace if second.is_empty() => first.clone(),
            Self::Replace => Value::of_text(first.text().replace(&*second.text(), &third.text())),
            Self::Route => Value::of_text(merge_ids(&first.text())),
            Self::Pattern => Value::of_text(pattern(&first.text())),
            Self::Find(..) | Self::Cell(..) | Self::Bin(_) | Self::Hour => Value::Empty,
        }
    }

    /// Returns whether the arguments are quantities.
    pub fn takes_numbers(&self) -> bool {
        matches!(self, Self::Compute(_) | Self::Compare(_) | Self::Bin(_))
            || matches!(self, Self::Number | Self::Round | Self::Floor | Self::Ceil | Self::Abs)
    }

    /// Returns an upper bound for the size of the result, if it can be much longer than each argument.
    pub(super) fn growth_bytes<'a>(&self, all: impl Iterator<Item = &'a Value>) -> usize {
        match self {
            Self::Concat => all.map(|value| value.text().len()).sum(),
            Self::Replace => match &Vec::from_iter(all.map(Value::text))[..] {
                [text, old, new] if !old.is_empty() => text.len() + text.matches(&**old).count() * new.len(),
                _ => 0,
            },
            _ => 0,
        }
    }

    fn of_number(&self, value: &Value, decimals: f64) -> Option<Value> {
        let (number, unit) = match value {
            Value::Time(time) if *self == Self::Number => (time.as_nanos() as f64 / 1e9, Unit::Plain),
            Value::Number(number, unit) => (*number, *unit),
            _ => return None,
        };
        let power = 10_f64.powi(decimals as i32);
        Some(match self {
            Self::FromUnix => shifted(Timestamp::from_nanos(0), number)?,
            Self::Round => Value::of_number((number * power).round() / power, unit),
            Self::Floor => Value::of_number(number.floor(), unit),
            Self::Ceil => Value::of_number(number.ceil(), unit),
            Self::Abs => Value::of_number(number.abs(), unit),
            _ => Value::of_number(number, Unit::Plain),
        })
    }
}

impl Operator {
    /// Returns the exact result, if it and both operands are integers.
    fn of_integers(self, left: &Value, right: &Value) -> Option<Value> {
        let (left, right) = (left.integer()?, right.integer()?);
        Some(Value::of_integer(match self {
            Self::Add => left.checked_add(right)?,
            Self::Subtract => left.checked_sub(right)?,
            Self::Multiply => left.checked_mul(right)?,
            Self::Divide => (left.checked_rem(right)? == 0).then(|| left / right)?,
            Self::Remainder => left.checked_rem(right)?,
        }))
    }

    fn of(self, left: Value, right: Value) -> Option<Value> {
        use Unit::{Plain, Seconds, Share};
        let ((left, one), (right, other)) = match (self, left, right) {
            (_, Value::Number(left, one), Value::Number(right, other)) => ((left, one), (right, other)),
            (Self::Subtract, Value::Time(end), Value::Time(start)) => {
                return Some(Value::Number(end.as_nanos().checked_sub(start.as_nanos())? as f64 / 1e9, Seconds));
            }
            (Self::Subtract, Value::Time(time), Value::Number(span, Plain | Seconds)) => return shifted(time, -span),
            (Self::Add, Value::Time(time), Value::Number(span, Plain | Seconds))
            | (Self::Add, Value::Number(span, Plain | Seconds), Value::Time(time)) => return shifted(time, span),
            _ => return None,
        };
        let unit = match (self, one, other) {
            (Self::Multiply | Self::Divide, Share, _) | (Self::Divide, Plain, _) => Plain,
            (Self::Multiply | Self::Divide, unit, Plain | Share) | (_, unit, Plain) | (_, Plain, unit) => unit,
            (Self::Multiply | Self::Divide, ..) => Plain,
            _ => (one == other).then_some(one)?,
        };
        let number = match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Remainder => left % right,
        };
        Some(Value::of_number(number, unit))
    }
}

/// As in a search, a plain number other than 0 is no duration. A plain limit has the unit of the value.
fn compare(op: CompareOp, value: &Value, limit: &Value) -> bool {
    if value.is_long() && limit.is_long() {
        return op.holds(&value.integer(), &limit.integer());
    }
    let typed = limit.typed(None);
    match (value.typed(matches!(typed, Value::Number(_, Unit::Seconds)).then_some(Dimension::Duration)), typed) {
        (Value::Number(number, Unit::Plain), Value::Number(_, Unit::Seconds)) if number != 0.0 => false,
        (Value::Number(number, one), Value::Number(limit, other)) => {
            (one == other || one == Unit::Plain || other == Unit::Plain) && op.holds(&number, &limit)
        }
        (Value::Time(time), Value::Time(limit)) => op.holds(&time, &limit),
        _ => matches!(op, CompareOp::Equal | CompareOp::NotEqual) && op.holds(&value.text(), &limit.text()),
    }
}

fn shifted(time: Timestamp, seconds: f64) -> Option<Value> {
    let nanos =
        (seconds.trunc() as i64).checked_mul(1_000_000_000)?.checked_add((seconds.fract() * 1e9).round() as i64)?;
    Some(Value::Time(Timestamp::from_nanos(time.as_nanos().checked_add(nanos)?)))
}

fn number(value: &Value) -> Option<f64> {
    parse_float(&value.text()).ok()
}

/// A negative place counts from the end.
fn substring(text: &str, place: f64, len: Option<f64>) -> Value {
    let skipped = if place < 0.0 { text.chars().count() as f64 + place } else { place - 1.0 };
    Value::of_text(String::from_iter(
        text.chars().skip(skipped as usize).take(len.map_or(usize::MAX, |it| it as usize)),
    ))
}

/// A list of values becomes one, so that its length makes no other pattern.
fn pattern(text: &str) -> Cow<'_, str> {
    static VALUES: LazyLock<regex::Regex> = LazyLock::new(|| {
        let start = r"[0-9]|[a-fA-F][a-fA-F-]*[0-9][0-9a-fA-F-]{4}|[A-Za-z_-]+[0-9]{4}";
        let value = format!(r"(?-u:\B)'(?s:[^'\\]|\\.|'')*'|(?-u:(?:\B[-$])?\b(?:{start})(?:[\w.:-]*\w)?)");
        regex::Regex::new(&format!("(?:{value})(?:, ?(?:{value}))*")).expect("the expression is a constant")
    });
    VALUES.replace_all(text, regex::NoExpand("<_>"))
}

impl Test {
    /// Returns the test if it is a line filter.
    pub(super) fn line_filter(&self) -> Option<LineFilter> {
        if let [Stage::LineFilter(filter)] = &stages_of(&self.0).ok()?[..] { Some(filter.clone()) } else { None }
    }
}

fn stages_of(text: &str) -> Result<Vec<Stage>, PlanError> {
    Ok(if let Expr::Log(log) = parse(&format!("{{a=\"b\"}} {text}"))? { log.stages } else { Vec::new() })
}

impl TryFrom<String> for Test {
    type Error = PlanError;

    fn try_from(stage: String) -> Result<Self, PlanError> {
        let test = match &stages_of(&stage)?[..] {
            [Stage::LineFilter(filter)] => ValueTest::Line(LineTest::new(filter)?),
            [Stage::LabelFilter(filter @ (LabelFilter::Text(_) | LabelFilter::Ip { .. }))] => {
                ValueTest::Label(Filter::new(filter)?)
            }
            _ => return Err(PlanError::Unsupported("not a single test".to_owned())),
        };
        Ok(Self(stage, Arc::new(test)))
    }
}

impl TryFrom<String> for Regex {
    type Error = PlanError;

    fn try_from(text: String) -> Result<Self, PlanError> {
        let regex = searching(&text)?;
        Ok(Self(text, regex))
    }
}

impl From<Test> for String {
    fn from(test: Test) -> Self {
        test.0
    }
}

impl From<Regex> for String {
    fn from(regex: Regex) -> Self {
        regex.0
    }
}

impl PartialEq for Test {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl PartialEq for Regex {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}
