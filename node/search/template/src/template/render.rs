//! Executes the tree of a template for one row.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::arguments::{Arguments, CallError};
use super::functions::Function;
use super::patterns::PATTERNS;
use super::scope::Scope;
use super::tree::{Branch, Command, Node, Operand, OperandKind, Pipe, Program, RenderError, Span};
use super::value::Value;
use super::{OUTPUT_BYTES_MAX, TEMPLATE_NESTING_MAX, TemplateRow};
use super::{alert, format, methods};

/// Appends the output of a template to `out`.
pub(super) fn render(program: &Program, row: &dyn TemplateRow, out: &mut String) -> Result<(), RenderError> {
    PATTERNS.with_borrow_mut(|patterns| {
        let (dot, mut variables) = row.alert().map_or((Value::Row(row), Vec::new()), alert::root);
        variables.push(("$", dot.clone()));
        let (scope, start) = (Scope::new(row, patterns, program.has_older_times), out.len());
        let mut render = Render { program, scope, start, out, variables, depth: 0 };
        let rendered = render.nodes(&program.body, &dot).map(drop);
        if let Some(alert) = row.alert() {
            alert.steps.fetch_add(render.scope.work(), Ordering::Relaxed);
        }
        rendered
    })
}

struct Render<'a, 'o> {
    program: &'a Program,
    scope: Scope<'a, 'o>,
    out: &'o mut String,
    /// The length of `out` before this execution.
    start: usize,
    /// The variables by name, the most recent last.
    variables: Vec<(&'a str, Value<'a>)>,
    /// Current nesting of blocks, parentheses and template calls.
    depth: usize,
}

type Rendered<T> = Result<T, RenderError>;

/// What to do after a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Next,
    Break,
    Continue,
}

fn error<T>(span: Span, message: impl Into<String>) -> Rendered<T> {
    Err(RenderError { span, message: message.into() })
}

impl<'a> Render<'a, '_> {
    fn nodes(&mut self, nodes: &'a [Node], dot: &Value<'a>) -> Rendered<Flow> {
        for node in nodes {
            let flow = self.node(node, dot)?;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn node(&mut self, node: &'a Node, dot: &Value<'a>) -> Rendered<Flow> {
        self.step(Span::default(), 0)?;
        match node {
            Node::Text(text) => self.write(text, Span::default())?,
            Node::Label(name) => {
                let row = self.scope.row;
                self.write(row.label(name).unwrap_or_default(), Span::default())?;
            }
            Node::Action(pipe) => {
                let value = self.pipe(pipe, dot)?;
                if pipe.variables.is_empty() {
                    self.write_value(&value, pipe.span)?;
                }
            }
            Node::If(branch) => return self.condition(branch, dot, false),
            Node::With(branch) => return self.condition(branch, dot, true),
            Node::Range(branch) => return self.range(branch, dot),
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
            Node::Call { span, name, pipe } => self.call_template(*span, name, pipe.as_ref(), dot)?,
        }
        Ok(Flow::Next)
    }

    fn step(&mut self, span: Span, bytes: usize) -> Rendered<()> {
        self.scope.step(bytes).or_else(|mistake| match mistake {
            CallError::Calling(message) | CallError::Argument { message, .. } => error(span, message),
        })
    }

    /// Counts the bytes that the copy of a value has taken.
    fn count_copy(&mut self, span: Span, value: &Value<'a>) -> Rendered<()> {
        match value {
            Value::Text(Cow::Owned(text)) if text.len() > FREE_COPY_BYTES_MAX => self.step(span, text.len()),
            _ => Ok(()),
        }
    }

    fn write(&mut self, text: &str, span: Span) -> Rendered<()> {
        if self.out.len() - self.start + text.len() > OUTPUT_BYTES_MAX {
            return error(span, format!("the output has more than {OUTPUT_BYTES_MAX} bytes"));
        }
        self.step(span, text.len())?;
        self.out.push_str(text);
        Ok(())
    }

    fn write_value(&mut self, value: &Value<'a>, span: Span) -> Rendered<()> {
        match value {
            Value::Text(text) => self.write(text, span),
            Value::Nil => self.write("<no value>", span),
            _ => {
                let mut text = String::new();
                format::print(value, &mut text);
                self.write(&text, span)
            }
        }
    }

    fn enter(&mut self, span: Span) -> Rendered<()> {
        self.depth += 1;
        if self.depth > TEMPLATE_NESTING_MAX {
            return error(span, format!("nested deeper than {TEMPLATE_NESTING_MAX} levels"));
        }
        Ok(())
    }

    fn condition(&mut self, branch: &'a Branch, dot: &Value<'a>, with: bool) -> Rendered<Flow> {
        self.enter(branch.pipe.span)?;
        let known = self.variables.len();
        let value = self.pipe(&branch.pipe, dot)?;
        let flow = if value.is_true() {
            self.nodes(&branch.then, if with { &value } else { dot })?
        } else {
            self.nodes(&branch.otherwise, dot)?
        };
        self.variables.truncate(known);
        self.depth -= 1;
        Ok(flow)
    }

    fn range(&mut self, branch: &'a Branch, dot: &Value<'a>) -> Rendered<Flow> {
        let span = branch.pipe.span;
        self.enter(span)?;
        let known = self.variables.len();
        let value = self.pipe(&branch.pipe, dot)?;
        let looped = match &value {
            Value::Int(_, _) if branch.pipe.variables.len() > 1 => {
                return error(span, format!("can't use {} to iterate over more than one variable", printed(&value)));
            }
            Value::Int(count, _) => self.each(branch, (0..*count).map(|at| (Value::int(at), Value::int(at))))?,
            Value::List(list) => {
                let items = Rc::clone(list);
                self.each(branch, items.iter().enumerate().map(|(at, item)| (Value::count(at), item.clone())))?
            }
            Value::Map(map) => {
                let pairs = Rc::clone(map);
                self.each(branch, pairs.iter().map(|(name, item)| (Value::text(name.clone()), item.clone())))?
            }
            Value::Row(row) => {
                let pairs = super::value::row_pairs(*row);
                self.each(branch, pairs.into_iter().map(|(name, text)| (Value::text(name), Value::text(text))))?
            }
            Value::Nil => false,
            // `fromJson` returns an empty text for invalid JSON.
            Value::Text(text) if text.is_empty() => false,
            other @ (Value::Bool(_)
            | Value::Float(_)
            | Value::Text(_)
            | Value::Time(_)
            | Value::Zone(_)
            | Value::Named(..)) => {
                return error(span, format!("range can't iterate over {}", printed(other)));
            }
        };
        let flow = if looped { Flow::Next } else { self.nodes(&branch.otherwise, dot)? };
        self.variables.truncate(known);
        self.depth -= 1;
        Ok(flow)
    }

    /// Executes the body for each item. Returns whether there was at least one item.
    fn each(&mut self, branch: &'a Branch, items: impl Iterator<Item = (Value<'a>, Value<'a>)>) -> Rendered<bool> {
        let known = self.variables.len();
        let mut looped = false;
        for (key, item) in items {
            looped = true;
            self.step(branch.pipe.span, 0)?;
            self.count_copy(branch.pipe.span, &key).and(self.count_copy(branch.pipe.span, &item))?;
            match &*branch.pipe.variables {
                [] => {}
                [name] => self.set_loop_variable(branch, name, item.clone()),
                [key_name, name, ..] => {
                    self.set_loop_variable(branch, key_name, key);
                    self.set_loop_variable(branch, name, item.clone());
                }
            }
            let flow = self.nodes(&branch.then, &item)?;
            self.variables.truncate(known);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(looped)
    }

    fn set_loop_variable(&mut self, branch: &Branch, name: &'a str, value: Value<'a>) {
        if branch.pipe.assigns {
            self.assign(name, value);
        } else {
            self.variables.push((name, value));
        }
    }

    /// Assigns a new value to the most recent variable with this name. The parser has checked that it exists.
    fn assign(&mut self, name: &str, value: Value<'a>) {
        if let Some((_, place)) = self.variables.iter_mut().rev().find(|(known, _)| *known == name) {
            *place = value;
        }
    }

    fn call_template(&mut self, span: Span, name: &str, pipe: Option<&'a Pipe>, dot: &Value<'a>) -> Rendered<()> {
        self.enter(span)?;
        let value = match pipe {
            Some(pipe) => self.pipe(pipe, dot)?,
            None => Value::Nil,
        };
        let program = self.program;
        let Some((_, body)) = program.defined.iter().find(|(defined, _)| defined == name) else {
            return error(span, format!("template {name:?} not defined"));
        };
        let outside = std::mem::replace(&mut self.variables, vec![("$", value.clone())]);
        self.nodes(body, &value)?;
        self.variables = outside;
        self.depth -= 1;
        Ok(())
    }

    fn pipe(&mut self, pipe: &'a Pipe, dot: &Value<'a>) -> Rendered<Value<'a>> {
        let mut value = None;
        for command in &pipe.commands {
            value = Some(self.command(command, dot, value)?);
        }
        let value = value.unwrap_or(Value::Nil);
        for name in &pipe.variables {
            if pipe.assigns {
                self.assign(name, value.clone());
            } else {
                self.variables.push((name, value.clone()));
            }
        }
        Ok(value)
    }

    /// Evaluates a command. `last` is the value of the previous command in the pipeline.
    fn command(&mut self, command: &'a Command, dot: &Value<'a>, last: Option<Value<'a>>) -> Rendered<Value<'a>> {
        self.step(command.span, 0)?;
        let (first, others) = command.operands.split_first().expect("the parser rejects empty commands");
        if let OperandKind::Function(function) = &first.kind {
            return self.call(function, command, dot, last);
        }
        if others.is_empty() && last.is_none() {
            return self.operand(first, dot);
        }
        // Only methods accept arguments here.
        let (receiver, fields) = match &first.kind {
            OperandKind::Field(names) => (dot.clone(), names),
            OperandKind::Variable(name, names) => (self.variable(first.span, name)?, names),
            OperandKind::Chain(of, names) => (self.operand(of, dot)?, names),
            _ => return error(first.span, "can't give argument to non-function"),
        };
        let Some((method, fields)) = fields.split_last() else {
            return error(first.span, "can't give argument to non-function");
        };
        let receiver = self.fields(first.span, receiver, fields)?;
        let mut values = Vec::with_capacity(others.len() + 1);
        for operand in others {
            values.push(match operand.kind {
                // In Go, a literal such as `36e11` is a valid integer.
                OperandKind::Float(value) if value.fract() == 0.0 && value.abs() < i64::MAX as f64 => {
                    Value::int(value as i64)
                }
                _ => self.operand(operand, dot)?,
            });
        }
        values.extend(last);
        self.method(first.span, &receiver, method, &values)
    }

    fn method(&mut self, span: Span, receiver: &Value<'a>, name: &str, values: &[Value<'a>]) -> Rendered<Value<'a>> {
        match methods::call(receiver, name, values, self.scope.has_older_times) {
            // A loop can append to a list of bytes again and again.
            Some(Ok(list @ Value::List(_))) => self.step(span, list.bytes()).map(|()| list),
            Some(Ok(value)) => Ok(value),
            Some(Err(message)) => error(span, message),
            None if values.is_empty() || matches!(receiver, Value::Time(_)) => {
                error(span, format!("can't evaluate field {name} in type {}", receiver.type_name()))
            }
            None => error(span, format!("{name} is not a method but has arguments")),
        }
    }

    fn operand(&mut self, operand: &'a Operand, dot: &Value<'a>) -> Rendered<Value<'a>> {
        let value = match &operand.kind {
            OperandKind::Dot => dot.clone(),
            OperandKind::Nil => Value::Nil,
            OperandKind::Bool(flag) => Value::Bool(*flag),
            OperandKind::Int(value) => Value::int(*value),
            OperandKind::Float(value) => Value::Float(*value),
            OperandKind::Text(text) => Value::text(text.as_str()),
            OperandKind::Field(names) => self.fields(operand.span, dot.clone(), names)?,
            OperandKind::Variable(name, names) => {
                let value = self.variable(operand.span, name)?;
                self.fields(operand.span, value, names)?
            }
            OperandKind::Chain(of, names) => {
                let value = self.operand(of, dot)?;
                self.fields(of.span, value, names)?
            }
            OperandKind::Pipe(pipe) => {
                self.enter(operand.span)?;
                let value = self.pipe(pipe, dot)?;
                self.depth -= 1;
                value
            }
            OperandKind::Function(function) => {
                if let Some(message) = function.arity_error(0) {
                    return error(operand.span, message);
                }
                self.run(function, operand.span, &[], &[])?
            }
        };
        if matches!(
            operand.kind,
            OperandKind::Dot | OperandKind::Field(_) | OperandKind::Variable(..) | OperandKind::Chain(..)
        ) {
            self.count_copy(operand.span, &value)?;
        }
        Ok(value)
    }

    fn variable(&self, span: Span, name: &str) -> Rendered<Value<'a>> {
        let found = self.variables.iter().rev().find(|(known, _)| *known == name);
        found.map_or_else(|| error(span, format!("undefined variable: {name}")), |(_, value)| Ok(value.clone()))
    }

    fn fields(&mut self, span: Span, receiver: Value<'a>, names: &'a [String]) -> Rendered<Value<'a>> {
        let mut value = receiver;
        for name in names {
            value = match &value {
                Value::Row(row) => Value::text(row.label(name).unwrap_or_default()),
                Value::Map(map) => map.get(name).cloned().unwrap_or(Value::Nil),
                Value::Nil => return error(span, format!("nil pointer evaluating interface {{}}.{name}")),
                other => self.method(span, other, name, &[])?,
            };
        }
        Ok(value)
    }

    fn call(
        &mut self,
        function: &'static Function,
        command: &'a Command,
        dot: &Value<'a>,
        last: Option<Value<'a>>,
    ) -> Rendered<Value<'a>> {
        let operands = &command.operands[1..];
        if let Some(message) = function.arity_error(operands.len() + usize::from(last.is_some())) {
            return error(command.operands[0].span, message);
        }
        let stops_at = match function.name {
            "and" => Some(false),
            "or" => Some(true),
            _ => None,
        };
        let mut values = Vec::with_capacity(operands.len() + 1);
        for operand in operands {
            let value = self.operand(operand, dot)?;
            if stops_at == Some(value.is_true()) {
                return Ok(value);
            }
            values.push(value);
        }
        values.extend(last);
        self.run(function, command.span, operands, &values)
    }

    fn run(
        &mut self,
        function: &'static Function,
        span: Span,
        operands: &'a [Operand],
        values: &[Value<'a>],
    ) -> Rendered<Value<'a>> {
        self.step(span, values.iter().map(Value::bytes).sum())?;
        match (function.body)(&mut self.scope, Arguments(values)) {
            Ok(value) => {
                let bytes = value.bytes();
                self.step(span, bytes)?;
                if bytes > OUTPUT_BYTES_MAX && matches!(value, Value::Text(_)) {
                    return error(span, format!("error calling {}: the value is too long", function.name));
                }
                Ok(value)
            }
            Err(CallError::Calling(message)) => error(span, format!("error calling {}: {message}", function.name)),
            Err(CallError::Argument { at, expected, message }) => match operands.get(at) {
                Some(operand) if matches!(operand.kind, OperandKind::Nil) => {
                    error(operand.span, format!("cannot assign nil to {expected}"))
                }
                Some(operand) if operand.kind.is_literal() => {
                    error(operand.span, format!("expected {expected}; found {}", self.source(operand.span)))
                }
                Some(operand) => error(operand.span, message),
                None => error(span, message),
            },
        }
    }

    fn source(&self, span: Span) -> &'a str {
        self.program.text.get(span.start..span.end).unwrap_or_default()
    }
}

impl OperandKind {
    fn is_literal(&self) -> bool {
        match self {
            OperandKind::Bool(_) | OperandKind::Int(_) | OperandKind::Float(_) | OperandKind::Text(_) => true,
            OperandKind::Nil
            | OperandKind::Dot
            | OperandKind::Field(_)
            | OperandKind::Variable(..)
            | OperandKind::Function(_)
            | OperandKind::Pipe(_)
            | OperandKind::Chain(..) => false,
        }
    }
}

fn printed(value: &Value<'_>) -> String {
    let mut text = String::new();
    format::print(value, &mut text);
    text
}

/// Maximum length of a text whose copy counts no steps of its own.
const FREE_COPY_BYTES_MAX: usize = 256;
