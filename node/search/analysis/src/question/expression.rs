//! Reads the expressions, measures and conditions in stages.

use logmesh_logql::question::{Aggregate, Bin, Function, Operator};
use logmesh_logql::{CompareOp, Quantity, Unit, Value, parse_quantity};

use super::Mistake;
use super::stage::Reader;
use super::syntax::{self, Expression};
use crate::words::{self, Node, Test};

/// The measures, each with what it takes and does. `p95` stands for all percentiles.
pub(super) const MEASURES: [(&str, Aggregate, &str); 17] = [
    ("count", Aggregate::Count, "count() of the rows, or count(FIELD) of those that have it"),
    ("count_if", Aggregate::Count, "count_if(WORDS): the rows that pass"),
    ("share", Aggregate::Share, "share(WORDS): their share of all rows"),
    ("count_distinct", Aggregate::Distinct, "count_distinct(FIELD): the different values"),
    ("sum", Aggregate::Sum, "sum(FIELD)"),
    ("avg", Aggregate::Avg, "avg(FIELD): the mean"),
    ("min", Aggregate::Min, "min(FIELD): the least number or time"),
    ("max", Aggregate::Max, "max(FIELD): the greatest number or time"),
    ("median", Aggregate::Quantile(0.5), "median(FIELD)"),
    ("p95", Aggregate::Quantile(0.95), "p95(FIELD), or any other percentile, such as p99.9"),
    ("stddev", Aggregate::Stddev(false), "stddev(FIELD): the standard deviation of the population"),
    ("stdev", Aggregate::Stddev(true), "stdev(FIELD): the standard deviation of a sample"),
    ("varp", Aggregate::Variance(false), "varp(FIELD): the variance of the population"),
    ("var", Aggregate::Variance(true), "var(FIELD): the variance of a sample"),
    ("values", Aggregate::Values, "values(FIELD): a list of the different values"),
    ("first", Aggregate::First, "first(FIELD): its earliest value"),
    ("last", Aggregate::Last, "last(FIELD): its latest value"),
];

/// The functions, each with its least and greatest number of arguments, and what it takes and does.
pub(super) const FUNCTIONS: [(&str, Function, [usize; 2], &str); 19] = [
    ("bin", Function::Bin(Bin::Months(1)), [1, 2], "bin(1h) of the time, or bin(FIELD, SIZE)"),
    ("route", Function::Route, [1, 1], "route(PATH): without ids and the query string"),
    ("pattern", Function::Pattern, [1, 1], "pattern(TEXT): without numbers, ids and quoted strings"),
    ("if", Function::If, [2, 3], "if(WORDS, THEN, ELSE)"),
    ("coalesce", Function::Coalesce, [1, 64], "coalesce(A, B, …): the first that is not empty"),
    ("round", Function::Round, [1, 2], "round(NUMBER, DECIMALS)"),
    ("floor", Function::Floor, [1, 1], "floor(NUMBER)"),
    ("ceil", Function::Ceil, [1, 1], "ceil(NUMBER)"),
    ("abs", Function::Abs, [1, 1], "abs(NUMBER)"),
    ("number", Function::Number, [1, 1], "number(VALUE): seconds, bytes or Unix time, without a unit"),
    ("from_unix", Function::FromUnix, [1, 1], "from_unix(SECONDS): a time"),
    ("hour", Function::Hour, [1, 1], "hour(TIME): from 0 to 23"),
    ("lower", Function::Lower, [1, 1], "lower(TEXT)"),
    ("upper", Function::Upper, [1, 1], "upper(TEXT)"),
    ("len", Function::Len, [1, 1], "len(TEXT): its characters"),
    ("concat", Function::Concat, [1, 64], "concat(A, B, …)"),
    ("tostring", Function::Concat, [1, 1], "tostring(VALUE): its text, without a format"),
    ("substr", Function::Substr, [2, 3], "substr(TEXT, START, LENGTH), from 1 on"),
    ("replace", Function::Replace, [3, 3], "replace(TEXT, OLD, NEW)"),
];

/// The operators with the strength of their binding. Longer signs come before their beginnings.
const OPERATORS: [(&str, Function, u8); 14] = [
    ("or", Function::Coalesce, 1),
    ("and", Function::All, 2),
    (">=", Function::Compare(CompareOp::GreaterOrEqual), 4),
    ("<=", Function::Compare(CompareOp::LessOrEqual), 4),
    (">", Function::Compare(CompareOp::Greater), 4),
    ("<", Function::Compare(CompareOp::Less), 4),
    ("!=", Function::Compare(CompareOp::NotEqual), 4),
    ("==", Function::Compare(CompareOp::Equal), 4),
    ("=", Function::Compare(CompareOp::Equal), 4),
    ("+", Function::Compute(Operator::Add), 5),
    ("-", Function::Compute(Operator::Subtract), 5),
    ("*", Function::Compute(Operator::Multiply), 6),
    ("/", Function::Compute(Operator::Divide), 6),
    ("%", Function::Compute(Operator::Remainder), 6),
];

impl Reader<'_> {
    /// Reads an expression whose operators bind more tightly than `weakest`.
    pub(super) fn expression(&mut self, weakest: u8) -> Result<Expression, Mistake> {
        self.count_operator()?;
        let mut left = self.atom()?;
        loop {
            let mut stronger = OPERATORS.into_iter().filter(|(_, _, strength)| *strength > weakest);
            let found =
                stronger.find(|(sign, _, strength)| if *strength <= 2 { self.keyword(sign) } else { self.sign(sign) });
            let Some((_, function, strength)) = found else { return Ok(left) };
            left = Expression::Call(function, vec![left, self.expression(strength)?]);
        }
    }

    /// Reads an item of a list. Alone, a text in quotes or with a minus in it is a name.
    pub(super) fn operand(&mut self) -> Result<Expression, Mistake> {
        let (bare, after) = self.rest().split_at(syntax::name_len(self.rest(), true));
        let is_name = bare.starts_with(|first: char| !first.is_ascii_digit() && first != '-') && bare != "by";
        let found = syntax::string(self.rest()).or_else(|| is_name.then(|| (bare.to_owned(), after)));
        let is_alone = |after: &str| !after.trim_start().starts_with(|next| "(+-*/%<>=!".contains(next));
        let Some((name, after)) = found.filter(|(_, after)| is_alone(after)) else { return self.expression(0) };
        let name = Expression::Name(name, self.at);
        self.advance(self.rest().len() - after.len());
        Ok(name)
    }

    /// Reads a condition up to a place. It is words, unless it computes. Also returns words that mean the same in a search.
    pub(super) fn condition(&mut self, end: usize) -> Result<(Expression, Option<String>), Mistake> {
        let (start, mut inner) = (self.at, Reader::new(self.text, self.at..end, 0).without_subqueries());
        let typed = inner.rest().trim_end();
        inner.operators = self.operators;
        if typed.is_empty() {
            return Err(self.expected("a condition, such as status:>=500"));
        }
        let computed = inner.expression(0).ok().filter(|it| inner.rest().is_empty() && it.computes(false));
        if let Some(computed) = computed {
            (self.at, self.operators) = (end, inner.operators);
            return Ok((computed, None));
        }
        let (mut words, has_sets) = self.words(end)?;
        let mut is_searchable = !has_sets && !typed.contains(['%', '`']);
        self.at = start;
        for term in words.terms_mut() {
            match &term.tests[..] {
                [Test::Text(text)] if is_operator(text) => {
                    return Err(self.mistake(format!(
                        "{text} is no word to find; test a field like status:>=500, path:/api/* or status:in(500, 502)"
                    )));
                }
                tests => is_searchable &= tests.iter().all(is_searchable_test),
            }
        }
        self.at = end;
        let all = Node::All(words.clauses.into_iter().map(|clause| clause.node).collect());
        Ok((Expression::Words(all, start), is_searchable.then(|| typed.to_owned())))
    }

    fn atom(&mut self) -> Result<Expression, Mistake> {
        let (start, rest) = (self.at, self.rest());
        if self.sign("-") {
            let minus = Expression::Constant(Value::Number(-1.0, Unit::Plain));
            return Ok(Expression::Call(Function::Compute(Operator::Multiply), vec![minus, self.expression(6)?]));
        }
        if self.keyword("not") {
            return Ok(Expression::Call(Function::Not, vec![self.expression(3)?]));
        }
        if self.sign("(") {
            return self.expression(0).and_then(|inner| self.close(inner));
        }
        if let Some((text, after)) = syntax::string(rest) {
            self.advance(rest.len() - after.len());
            return Ok(if rest.starts_with('`') {
                Expression::Name(text, start)
            } else {
                Expression::Constant(Value::of_text(text))
            });
        }
        let word = &rest[..syntax::name_len(rest, false)];
        if word.is_empty() || word == "by" {
            return Err(self.expected("a field, a number or a function"));
        }
        self.advance(word.len());
        match parse_quantity(word).map(quantity) {
            Some(Value::Number(number, Unit::Plain)) if rest[word.len()..].starts_with('%') && self.is_percent() => {
                Ok(Expression::Constant(Value::Number(number / 100.0, Unit::Share)))
            }
            Some(value) => Ok(Expression::Constant(word.parse().map_or(value, Value::of_integer))),
            None if self.sign("(") => self.call(&word.to_ascii_lowercase(), start),
            None => Ok(Expression::Name(word.to_owned(), start)),
        }
    }

    /// Moves over a percent sign, unless it is an operator.
    fn is_percent(&mut self) -> bool {
        !self.rest()[1..].starts_with(|next: char| next.is_alphanumeric() || next == '(') && self.sign("%")
    }

    /// Reads the arguments of a function or a measure.
    fn call(&mut self, name: &str, start: usize) -> Result<Expression, Mistake> {
        let percent =
            name.strip_prefix('p').and_then(|it| format!("{it}e-2").parse().ok()).filter(|it| (0.0..=1.0).contains(it));
        let measure = MEASURES.iter().find(|measure| measure.0 == name).map(|measure| measure.1);
        if let Some(aggregate) = measure.or(percent.map(Aggregate::Quantile)) {
            let of = match name {
                "count" if self.sign("*") || self.rest().starts_with(')') => None,
                "count_if" | "share" => Some(self.argument_in_words(&[')'])?),
                _ => Some(self.operand()?),
            };
            self.close(())?;
            let name = if of.is_none() { name } else { self.text[start..self.at].trim_end() };
            return Ok(Expression::Measure(aggregate, of.map(Box::new), name.to_owned(), start));
        }
        let Some((_, function, [least, most], about)) = FUNCTIONS.into_iter().find(|function| function.0 == name)
        else {
            return Err(Mistake::at(self.text, start, format!("there is no function {name}")));
        };
        let mut arguments = Vec::new();
        while arguments.is_empty() || self.sign(",") {
            let is_last =
                syntax::closing(self.rest(), &[',', ')']).is_some_and(|end| self.rest()[end..].starts_with(')'));
            arguments.push(match function {
                Function::If if arguments.is_empty() => self.argument_in_words(&[',', ')'])?,
                Function::Bin(_) if is_last => {
                    return self.bin(arguments.pop().unwrap_or(Expression::Name("time".into(), start)));
                }
                _ if most == 1 || (arguments.is_empty() && name == "bin") => self.operand()?,
                _ => self.expression(0)?,
            });
        }
        match (least..=most).contains(&arguments.len()) && name != "bin" {
            true => self.close(Expression::Call(function, arguments)),
            false => Err(Mistake::at(self.text, start, format!("wrong number of arguments; write {about}"))),
        }
    }

    fn bin(&mut self, of: Expression) -> Result<Expression, Mistake> {
        let typed = &self.rest()[..syntax::name_len(self.rest(), false)];
        let months = typed.strip_suffix("mo").and_then(|months| months.parse().ok()).filter(|it| (1..=12).contains(it));
        let is_time = matches!(&of, Expression::Name(name, _) if name == "time");
        let size = match parse_quantity(typed).map(quantity) {
            Some(Value::Number(size, unit)) if size > 0.0 && (unit == Unit::Seconds || !is_time) => Some((size, unit)),
            _ => None,
        };
        let bin = months.map(Bin::Months).or(size.map(|(size, _)| Bin::Size(size)));
        let bin = bin.ok_or_else(|| self.expected("the size of a bin, such as 5m, 1d, 1w or 1mo"))?;
        self.advance(typed.len());
        let size = Expression::Constant(size.map_or(Value::Empty, |(size, unit)| Value::Number(size, unit)));
        self.close(Expression::Call(Function::Bin(bin), vec![of, size]))
    }

    fn argument_in_words(&mut self, ends: &[char]) -> Result<Expression, Mistake> {
        let len = syntax::closing(self.rest(), ends).ok_or_else(|| self.mistake("the parenthesis is not closed"))?;
        Ok(self.condition(self.at + len)?.0)
    }

    fn close<T>(&mut self, inner: T) -> Result<T, Mistake> {
        if self.sign(")") { Ok(inner) } else { Err(self.expected(")")) }
    }

    /// Limits the depth of the tree, which recursive functions walk.
    fn count_operator(&mut self) -> Result<(), Mistake> {
        self.operators += 1;
        let message = || format!("a stage can have at most {OPERANDS_MAX} operands and functions");
        if self.operators > OPERANDS_MAX { Err(self.mistake(message())) } else { Ok(()) }
    }
}

impl Expression {
    pub(super) fn has_measure(&self) -> bool {
        matches!(self, Self::Measure(..)) || matches!(self, Self::Call(_, all) if all.iter().any(Self::has_measure))
    }

    /// Returns the name of its column, if it was typed like this.
    pub(super) fn name(&self, typed: &str) -> String {
        match self {
            Self::Name(name, _) | Self::Measure(_, _, name, _) => name.clone(),
            Self::Call(Function::Bin(_), all) => all[0].name(typed),
            Self::Constant(_) | Self::Call(..) | Self::Words(..) => typed.to_owned(),
        }
    }

    /// Returns whether a condition has a comparison that words cannot express.
    fn computes(&self, is_compared: bool) -> bool {
        match self {
            Self::Call(Function::Compare(op), sides) => match &sides[..] {
                [Self::Name(name, _), _] if name == "time" => true,
                // `path=/a/b` and `day=2027-01-09` are words.
                [Self::Name(..), other] if matches!(op, CompareOp::Equal | CompareOp::NotEqual) => other.has_function(),
                [Self::Name(..), Self::Constant(value)] => {
                    matches!(value, Value::Text(_) | Value::Number(_, Unit::Share))
                }
                [Self::Name(name, _), Self::Name(..)] => name != "level",
                _ => sides.iter().any(|side| side.computes(true)) || matches!(sides[0], Self::Constant(_)),
            },
            Self::Call(Function::All | Function::Coalesce | Function::Not, all) if !is_compared => {
                all.iter().any(|one| one.computes(false))
            }
            Self::Call(..) | Self::Measure(..) => is_compared,
            Self::Name(..) | Self::Constant(_) | Self::Words(..) => false,
        }
    }

    /// Returns whether it has only numbers, as a date without quotes has.
    pub(super) fn is_arithmetic(&self) -> bool {
        matches!(self, Self::Constant(Value::Number(..)))
            || matches!(self, Self::Call(Function::Compute(_), all) if all.iter().all(Self::is_arithmetic))
    }

    fn has_function(&self) -> bool {
        match self {
            Self::Call(Function::Compute(_), all) => all.iter().any(Self::has_function),
            other => matches!(other, Self::Call(..) | Self::Measure(..)),
        }
    }
}

/// Returns a limit of a search as a value.
pub(super) fn quantity(quantity: Quantity) -> Value {
    match quantity {
        Quantity::Number(number) => Value::of_number(number, Unit::Plain),
        Quantity::Duration(span) => Value::Number(span.as_seconds(), Unit::Seconds),
        Quantity::Bytes(bytes) => Value::Number(bytes as f64, Unit::Bytes),
    }
}

/// Returns whether a search reads a test like a stage. In a comparison, it skips values such as `2d`, or all that have a unit.
fn is_searchable_test(test: &Test) -> bool {
    let Test::Field(name, value) = test else { return true };
    !matches!(value, words::Value::Compare(_, Quantity::Number(_) | Quantity::Duration(_)))
        && !["time", "line"].contains(&name.trim_end_matches("_extracted"))
}

/// Returns whether a word of a condition is the syntax of another language.
fn is_operator(word: &str) -> bool {
    let is_call = ["isnotnull(", "isnull(", "ispresent(", "isempty(", "isnotempty(", "like(", "match("]
        .iter()
        .any(|it| word.starts_with(it));
    is_call
        || ["<", ">", "<=", ">=", "=", "==", "!=", "=~", "like", "LIKE", "IN", "contains", "between", "BETWEEN"]
            .contains(&word)
}

/// Maximum operands and functions in a stage.
const OPERANDS_MAX: usize = 256;
