//! Formats values like Go's package `fmt`: `Print` and `Printf` with all verbs and error messages.

mod float;
mod verb;

use std::fmt::Write;

use super::value::{Value, row_pairs};
use super::{OUTPUT_BYTES_MAX, arguments::CallError};
pub(super) use float::{shortest, write as write_float};
use verb::{Spec, Verb};

/// Appends a value as formatted by `%v`, unless the text is already too long.
pub(super) fn print(value: &Value<'_>, out: &mut String) {
    match value {
        // Lists and maps share their parts, so their text can be far larger than their memory.
        _ if out.len() > OUTPUT_BYTES_MAX => {}
        Value::Nil => out.push_str("<nil>"),
        Value::Bool(flag) => out.push_str(if *flag { "true" } else { "false" }),
        Value::Int(value, _) => write!(out, "{value}").expect("writing to a string never fails"),
        Value::Float(value) => out.push_str(&shortest(*value)),
        Value::Text(text) => out.push_str(text),
        Value::Time(time) => out.push_str(&time.to_string()),
        Value::Zone(zone) => out.push_str(zone.name()),
        Value::Named(_, _, name) => out.push_str(name),
        Value::List(list) => {
            out.push('[');
            for (at, item) in list.iter().enumerate() {
                out.push_str(if at > 0 { " " } else { "" });
                print(item, out);
            }
            out.push(']');
        }
        Value::Map(map) => print_pairs(map.iter().map(|(name, value)| (name.as_str(), value)), print, out),
        Value::Row(row) => print_pairs(row_pairs(*row), |value, out| out.push_str(value), out),
    }
}

fn print_pairs<'a, V>(pairs: impl IntoIterator<Item = (&'a str, V)>, print: impl Fn(V, &mut String), out: &mut String) {
    out.push_str("map[");
    for (at, (name, value)) in pairs.into_iter().enumerate() {
        out.push_str(if at > 0 { " " } else { "" });
        out.push_str(name);
        out.push(':');
        print(value, out);
    }
    out.push(']');
}

/// Formats values. Adjacent values are separated by a space if neither is text.
pub(super) fn print_all(values: &[Value<'_>]) -> String {
    let mut out = String::new();
    let mut text_before = true;
    for value in values {
        let text = matches!(value, Value::Text(_));
        if !text && !text_before {
            out.push(' ');
        }
        print(value, &mut out);
        text_before = text;
    }
    out
}

/// Formats values separated by spaces, with a newline at the end.
pub(super) fn print_line(values: &[Value<'_>]) -> String {
    let mut out = String::new();
    for (at, value) in values.iter().enumerate() {
        out.push_str(if at > 0 { " " } else { "" });
        print(value, &mut out);
    }
    out.push('\n');
    out
}

/// Formats values according to a format string.
pub(super) fn printf(format: &str, values: &[Value<'_>]) -> Result<String, CallError> {
    let mut printer =
        Printer { format, at: 0, values, next: 0, reordered: false, bad_index: false, out: String::new() };
    while let Some(len) = printer.rest().find('%') {
        let start = printer.at;
        printer.out.push_str(&format[start..start + len]);
        printer.at += len + 1;
        printer.verb();
        if printer.out.len() > OUTPUT_BYTES_MAX {
            return Err(CallError::too_long());
        }
    }
    let rest = printer.rest().to_owned();
    printer.out.push_str(&rest);
    printer.extra();
    Ok(printer.out)
}

/// Maximum width and precision, as in Go.
const WIDTH_MAX: i64 = 1_000_000;

struct Printer<'f, 'v, 'a> {
    format: &'f str,
    at: usize,
    values: &'v [Value<'a>],
    /// The index of the value for the next verb.
    next: usize,
    /// Whether the format contained an explicit index such as `[2]`. If so, unused values are not an error.
    reordered: bool,
    /// Whether the current verb has an invalid index.
    bad_index: bool,
    out: String,
}

impl Printer<'_, '_, '_> {
    fn rest(&self) -> &str {
        &self.format[self.at..]
    }

    fn take(&mut self, c: char) -> bool {
        let taken = self.rest().starts_with(c);
        self.at += if taken { c.len_utf8() } else { 0 };
        taken
    }

    /// Processes a verb after its percent sign.
    fn verb(&mut self) {
        let mut spec = Spec::default();
        self.flags(&mut spec);
        self.bad_index = false;
        let mut indexed = self.index();
        if self.take('*') {
            self.width_from_value(&mut spec);
            indexed = false;
        } else {
            spec.width = self.number();
            // As in Go, a width after an index is an error, for example `%[2]5d`.
            self.bad_index |= indexed && spec.width.is_some();
        }
        if self.take('.') {
            self.bad_index |= indexed;
            indexed = self.index();
            if self.take('*') {
                self.precision_from_value(&mut spec);
                indexed = false;
            } else {
                spec.precision = Some(self.number().unwrap_or(0));
            }
        }
        if !indexed {
            self.index();
        }
        let Some(verb) = self.rest().chars().next() else {
            self.out.push_str("%!(NOVERB)");
            return;
        };
        self.at += verb.len_utf8();
        if verb == '%' {
            self.out.push('%');
        } else if self.bad_index {
            write!(self.out, "%!{verb}(BADINDEX)").expect("writing to a string never fails");
        } else if let Some(value) = self.values.get(self.next) {
            self.next += 1;
            if verb == 'v' {
                spec.for_values();
            }
            Verb { spec, verb }.print(value, &mut self.out);
        } else {
            write!(self.out, "%!{verb}(MISSING)").expect("writing to a string never fails");
        }
    }

    fn flags(&mut self, spec: &mut Spec) {
        loop {
            match self.rest().chars().next() {
                Some('#') => spec.sharp = true,
                Some('0') => spec.zero = true,
                Some('+') => spec.plus = true,
                Some('-') => spec.minus = true,
                Some(' ') => spec.space = true,
                _ => return,
            }
            self.at += 1;
        }
    }

    /// Parses an optional number. Ignores numbers that are too large.
    fn number(&mut self) -> Option<usize> {
        let digits = self.rest().bytes().take_while(u8::is_ascii_digit).count();
        let number = self.rest()[..digits].parse::<i64>();
        self.at += digits;
        number.ok().filter(|number| *number <= WIDTH_MAX).and_then(|number| usize::try_from(number).ok())
    }

    /// Parses an optional index such as `[2]`. Returns whether there was a valid one.
    fn index(&mut self) -> bool {
        if !self.rest().starts_with('[') {
            return false;
        }
        self.reordered = true;
        let Some(len) = self.rest().find(']') else {
            self.bad_index = true;
            self.at += 1;
            return false;
        };
        let number =
            self.rest()[1..len].parse::<usize>().ok().filter(|number| (1..=self.values.len()).contains(number));
        self.at += len + 1;
        match number {
            Some(number) => self.next = number - 1,
            None => self.bad_index = true,
        }
        number.is_some()
    }

    fn number_from_value(&mut self) -> Option<i64> {
        let number = match self.values.get(self.next) {
            Some(Value::Int(number, _)) if number.abs() <= WIDTH_MAX => Some(*number),
            _ => None,
        };
        self.next += usize::from(self.next < self.values.len());
        number
    }

    fn width_from_value(&mut self, spec: &mut Spec) {
        match self.number_from_value() {
            None => self.out.push_str("%!(BADWIDTH)"),
            Some(width) => {
                spec.minus |= width < 0;
                spec.width = usize::try_from(width.abs()).ok();
            }
        }
    }

    fn precision_from_value(&mut self, spec: &mut Spec) {
        spec.precision = self.number_from_value().and_then(|precision| usize::try_from(precision).ok());
        if spec.precision.is_none() {
            self.out.push_str("%!(BADPREC)");
        }
    }

    /// Appends Go's message for unused values.
    fn extra(&mut self) {
        if self.reordered || self.next >= self.values.len() {
            return;
        }
        self.out.push_str("%!(EXTRA ");
        for (at, value) in self.values[self.next..].iter().enumerate() {
            self.out.push_str(if at > 0 { ", " } else { "" });
            self.out.push_str(value.type_name());
            if !matches!(value, Value::Nil) {
                self.out.push('=');
                print(value, &mut self.out);
            }
        }
        self.out.push(')');
    }
}
