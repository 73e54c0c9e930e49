//! The syntax tree of a template.

use super::functions::Function;
use super::{TemplateError, TemplateFailure};

#[derive(Clone, Debug)]
pub(super) struct Program {
    /// The name in messages.
    pub(super) name: &'static str,
    /// The text, for messages.
    pub(super) text: String,
    pub(super) body: Vec<Node>,
    /// The templates defined within it.
    pub(super) defined: Vec<(String, Vec<Node>)>,
    /// See [`Template::use_older_times`](super::Template::use_older_times).
    pub(super) has_older_times: bool,
}

/// The use of a template, which decides its variables and functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    /// `line_format` and `label_format`.
    Line,
    /// The labels and annotations of an alerting rule.
    Alert,
}

/// A range of bytes in the template.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) start: usize,
    pub(super) end: usize,
}

/// An execution error and its position.
#[derive(Debug)]
pub(super) struct RenderError {
    pub(super) span: Span,
    pub(super) message: String,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    Text(String),
    /// A label of the line, such as `{{.level}}`. Labels are the most common actions, so they have a variant that is
    /// fast to execute.
    Label(String),
    /// A pipeline. Its value is printed unless it declares or assigns a variable.
    Action(Pipe),
    If(Branch),
    With(Branch),
    Range(Branch),
    Break,
    Continue,
    /// A call of a defined template.
    Call {
        span: Span,
        name: String,
        pipe: Option<Pipe>,
    },
}

/// A condition and its two branches.
#[derive(Clone, Debug)]
pub(super) struct Branch {
    pub(super) pipe: Pipe,
    pub(super) then: Vec<Node>,
    pub(super) otherwise: Vec<Node>,
}

/// A sequence of commands. Each gets the value of the previous one as its last argument.
#[derive(Clone, Debug)]
pub(super) struct Pipe {
    pub(super) span: Span,
    /// The variables that the value is assigned to. Only `range` can have two.
    pub(super) variables: Vec<String>,
    /// Whether the variables already exist.
    pub(super) assigns: bool,
    pub(super) commands: Vec<Command>,
}

/// A value, or a function with arguments.
#[derive(Clone, Debug)]
pub(super) struct Command {
    pub(super) span: Span,
    /// Never empty.
    pub(super) operands: Vec<Operand>,
}

#[derive(Clone, Debug)]
pub(super) struct Operand {
    pub(super) span: Span,
    pub(super) kind: OperandKind,
}

#[derive(Clone, Debug)]
pub(super) enum OperandKind {
    /// `.`
    Dot,
    Nil,
    /// `true`, `false`
    Bool(bool),
    /// An integer or a character.
    Int(i64),
    /// A number with a decimal point or an exponent.
    Float(f64),
    /// A quoted string.
    Text(String),
    /// `.a.b`
    Field(Vec<String>),
    /// `$x.a.b`. The name includes the dollar sign.
    Variable(String, Vec<String>),
    Function(&'static Function),
    /// A pipeline in parentheses.
    Pipe(Box<Pipe>),
    /// Fields of another operand.
    Chain(Box<Operand>, Vec<String>),
}

impl Program {
    /// Returns the error for a problem at byte `at`.
    pub(super) fn error(name: &'static str, text: &str, at: usize, message: String) -> TemplateError {
        let line = text.get(..at).unwrap_or(text).matches('\n').count() + 1;
        TemplateError { name, line, at, message }
    }

    /// Converts an execution error to a message with the position.
    pub(super) fn failure(&self, error: RenderError) -> TemplateFailure {
        let before = self.text.get(..error.span.start).unwrap_or(&self.text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let context = self.text.get(error.span.start..error.span.end).unwrap_or_default();
        let mut shown: String = context.chars().take(CONTEXT_CHARS_MAX).collect();
        if shown.len() < context.len() {
            shown.push_str("...");
        }
        TemplateFailure {
            name: self.name,
            line: before.matches('\n').count() + 1,
            column: before.len() - line_start,
            context: shown,
            message: error.message,
        }
    }
}

/// Maximum characters of the template that a message quotes.
const CONTEXT_CHARS_MAX: usize = 200;
