//! Go's `text/template` language with LogQL's functions, for `line_format` and `label_format`, and with those of
//! Prometheus for [`alert`]s.
//!
//! The [`lexer`] splits a template into tokens, the [`parser`] builds a tree ([`tree`]), and [`render`] executes it for
//! each line. Templates come from clients and can contain loops, so each execution is limited to [`STEPS_MAX`] steps
//! and [`OUTPUT_BYTES_MAX`] bytes.
//!
//! Differences from Go: there are no complex numbers, channels or function values; a slice of a string contains only
//! whole characters, because lines are UTF-8; and `Local` means UTC, so that all nodes return the same result.

mod alert;
mod arguments;
mod builtins;
mod decimal;
mod format;
mod functions;
mod layout;
mod lexer;
mod methods;
mod names;
mod number;
mod parser;
mod patterns;
mod render;
mod scope;
mod time;
mod tree;
mod value;

use std::fmt;

use logmesh_base::time::Timestamp;
use thiserror::Error;

pub use alert::{AlertData, AlertTemplate, TemplateQueries, TemplateSample};
pub use methods::has_newer_times;
pub use names::Names;
use tree::{Dialect, Node, Program};

/// Maximum bytes of a template.
pub const TEMPLATE_BYTES_MAX: usize = 64 << 10;
/// Maximum nesting of blocks, parentheses and template calls.
pub const TEMPLATE_NESTING_MAX: usize = 50;
/// Maximum steps of one execution. Each part of the template that is executed counts as a step, and so do every 64
/// bytes that functions read or write. A guess: about ten milliseconds.
pub const STEPS_MAX: u64 = 200_000;
/// Maximum bytes of the output, and of each intermediate value. This is four times the default maximum length of a
/// line.
pub const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// A compiled template.
#[derive(Clone, Debug)]
pub struct Template {
    program: Program,
}

/// The data that a template can access.
pub trait TemplateRow: fmt::Debug {
    /// Returns the value of the label `name`.
    fn label(&self, name: &str) -> Option<&str>;

    /// Calls `each` with the name and value of every label, in any order.
    fn each_label<'r>(&'r self, each: &mut dyn FnMut(&'r str, &'r str));

    /// Returns the line to which the template is applied.
    fn line(&self) -> &str;

    /// Returns the timestamp of the line.
    fn timestamp(&self) -> Timestamp;

    /// Returns the current time, which is the same for all lines of a query.
    fn now(&self) -> Timestamp;

    /// Returns the alert, if the template is one of an alerting rule.
    fn alert(&self) -> Option<&AlertData<'_>> {
        None
    }
}

/// The error for an invalid template. Clients display the message, which has the format of Go's library.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("template: {name}:{line}: {message}")]
pub struct TemplateError {
    /// The name of the template in messages.
    pub name: &'static str,
    /// The line within the template, from 1.
    pub line: usize,
    /// The byte offset within the template.
    pub at: usize,
    /// What is wrong.
    pub message: String,
}

/// The error for a failed execution of a template. The message has the format of Go's library and becomes the
/// `__error_details__` of a line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("template: {name}:{line}:{column}: executing \"{name}\" at <{context}>: {message}")]
pub struct TemplateFailure {
    /// The name of the template in messages.
    pub name: &'static str,
    /// The line within the template, from 1.
    pub line: usize,
    /// The byte offset within that line, from 0.
    pub column: usize,
    /// The part of the template that was being evaluated.
    pub context: String,
    /// What went wrong.
    pub message: String,
}

impl Template {
    /// Parses a template. `name` identifies it in messages: `line` or `label`.
    pub fn parse(name: &'static str, text: &str) -> Result<Self, TemplateError> {
        Ok(Self { program: parser::parse(name, text, Dialect::Line)? })
    }

    /// Gives the template the results of older releases where [`has_newer_times`] holds. Stored deletions depend on them.
    pub fn use_older_times(&mut self) {
        self.program.has_older_times = true;
    }

    /// Returns the labels that the template may read.
    pub fn names(&self) -> Names {
        names::names(&self.program)
    }

    /// Returns whether the template may read the line.
    pub fn reads_line(&self) -> bool {
        names::reads_line(&self.program)
    }

    /// Returns whether the template has only text and labels, so that it fails only if its output is too long.
    pub fn is_simple(&self) -> bool {
        self.program.body.iter().all(|node| matches!(node, Node::Text(_) | Node::Label(_)))
    }

    /// Returns the label whose value is the output, if the template has nothing else.
    #[inline]
    pub fn only_label(&self) -> Option<&str> {
        if let [Node::Label(name)] = &self.program.body[..] { Some(name) } else { None }
    }

    /// Appends the output to `out`. After a failure, `out` is unchanged.
    pub fn render(&self, row: &dyn TemplateRow, out: &mut String) -> Result<(), TemplateFailure> {
        // A copy needs no limit, and queries rely on its success.
        if let Some(name) = self.only_label() {
            out.push_str(row.label(name).unwrap_or_default());
            return Ok(());
        }
        let start = out.len();
        let rendered = render::render(&self.program, row, out);
        rendered.map_err(|error| {
            out.truncate(start);
            self.program.failure(error)
        })
    }
}

/// Parses a time as Go's `time.ParseInLocation` does. If the layout has no year, the year is 0.
pub fn read_go_time(layout: &str, text: &str, zone: &jiff::tz::TimeZone) -> Option<jiff::Timestamp> {
    layout::read(layout, text, &time::Zone::Named(zone.clone())).map(|time| time.at)
}

#[cfg(test)]
mod tests;
