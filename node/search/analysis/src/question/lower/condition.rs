//! Turns conditions in words into steps. A name is a column if a stage has made one, and otherwise a field of the record.

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::question::{Function, Input, Slot, Step};
use logmesh_logql::{LineFilter, LineOp, LinePattern, Stage};

use super::super::Mistake;
use super::super::expression::quantity;
use super::super::syntax::{Expression, SET_MARK};
use super::{Column, Lowering, SERVICE_NAME, beside};
use crate::words::{Node, Term, Test, Value, filter};

impl Lowering<'_> {
    /// Drops the rows that fail a condition. Each part has its own step, so that the later ones run for fewer rows.
    pub(super) fn keep(&mut self, condition: &Expression) -> Result<(), Mistake> {
        let Expression::Words(Node::All(parts), at) = condition else {
            return self.value(condition).map(|column| self.steps.push(Step::Keep(column.slot)));
        };
        for part in parts {
            let slot = self.condition(part, *at)?;
            let program = &self.plan.program;
            if let Some(Step::Call(Function::Find(table, column), key, _)) =
                self.steps.last().filter(|it| matches!(it, Step::Call(.., into) if *into == slot))
                && let Some((_, Input::Field(label))) = program.inputs.iter().find(|(input, _)| *input == key[0])
                && program.phases.is_empty()
            {
                self.plan.demands.push((label.clone(), program.tables[*table].clone(), *column));
            }
            self.steps.push(Step::Keep(slot));
        }
        Ok(())
    }

    pub(super) fn condition(&mut self, node: &Node, at: usize) -> Result<Slot, Mistake> {
        let (function, nodes) = match node {
            Node::Term(term) => return self.term(term, at),
            Node::Not(inner) => (Function::Not, std::slice::from_ref(&**inner)),
            Node::All(nodes) => (Function::All, &nodes[..]),
            Node::Any(nodes) => (Function::Coalesce, &nodes[..]),
        };
        let slots = nodes.iter().map(|node| self.condition(node, at)).collect::<Result<_, _>>()?;
        self.call(function, slots)
    }

    fn term(&mut self, Term { tests, .. }: &Term, at: usize) -> Result<Slot, Mistake> {
        let field = |test: &Test| match test {
            Test::Field(key, value) | Test::Label(key, value) => Some((key.clone(), value.clone())),
            Test::Key(keys, value) => Some((keys.join("."), value.clone())),
            Test::Text(_) | Test::Wildcard(_) | Test::Item(..) => None,
        };
        let (mut fields, mut slots) = (Vec::from_iter(tests.iter().filter_map(field)), Vec::new());
        // A search has a limit in several forms, of which the typed one is the last.
        if let Some((_, typed @ Value::Compare(..))) = fields.last().cloned() {
            fields.retain(|(_, value)| *value == typed || !matches!(value, Value::Compare(..)));
        }
        if let [(key, set @ Value::Exact(text))] = &fields[..]
            && key == "service"
            && text.starts_with(SET_MARK)
        {
            fields.push((SERVICE_NAME.to_owned(), set.clone()));
        }
        let has_service_name = fields.iter().any(|(key, _)| key == SERVICE_NAME);
        for (key, value) in &fields {
            let is_own = |name: &str| self.plan.columns.iter().any(|column| column.name == name);
            let column = match key.as_str() {
                DETECTED_LEVEL if is_own("level") && !is_own(key) => self.column("level")?,
                SERVICE_NAME if (is_own("service") || fields[0].0 == "service") && !is_own(key) => {
                    self.column("service")?
                }
                "service" if has_service_name && self.plan.is_open && !is_own(key) => {
                    Some(Column::new(key, self.field(key)?))
                }
                _ => self.column(key)?,
            };
            slots.extend(column.map(|column| self.test_value(&column, value)).transpose()?);
        }
        match (fields.first(), &tests[0]) {
            (Some((key, _)), _) if slots.is_empty() => slots.push(self.required(key, at)?.slot),
            (None, Test::Text(text)) => slots = self.test_text(LinePattern::Text(text.clone()))?,
            (None, Test::Wildcard(word)) => slots = self.test_text(LinePattern::Wildcard(word.clone()))?,
            _ => {}
        }
        if let [only] = slots[..] { Ok(only) } else { self.call(Function::Coalesce, slots) }
    }

    fn test_value(&mut self, column: &Column, value: &Value) -> Result<Slot, Mistake> {
        match value {
            Value::Present => Ok(column.slot),
            Value::Compare(..) if self.is_time(&column.name) => Err(self.mistake(self.at, super::LIMITS)),
            Value::Compare(op, limit) => {
                let limit = Column::new("", self.constant(beside(quantity(*limit), column.dimension))?);
                let slot = self.quantity(column)?;
                let sides = self.alike(&Column { slot, ..column.clone() }, &limit)?;
                self.call(Function::Compare(*op), sides)
            }
            Value::Exact(text)
                if let Some(at) = text.strip_prefix(SET_MARK).and_then(|at| at.parse::<usize>().ok()) =>
            {
                let (table, key) = self.table(&self.context.sets.get(at).cloned().unwrap_or_default(), &column.name);
                self.call(Function::Find(table, key), vec![column.slot])
            }
            _ => self
                .test(&Stage::LabelFilter(filter("value", value, false)))
                .and_then(|it| self.call(it, vec![column.slot])),
        }
    }

    /// Words are searched in the line and its metadata, or in all columns of a table.
    fn test_text(&mut self, pattern: LinePattern) -> Result<Vec<Slot>, Mistake> {
        let test = self.test(&Stage::LineFilter(LineFilter { op: LineOp::Words, alternatives: vec![pattern] }))?;
        let texts = match self.plan.is_open {
            true => vec![self.input(Input::Line)?, self.input(Input::Metadata)?],
            false => self.plan.columns.iter().map(|column| column.slot).collect(),
        };
        texts.into_iter().map(|text| self.call(test.clone(), vec![text])).collect()
    }

    fn test(&mut self, stage: &Stage) -> Result<Function, Mistake> {
        self.tests += 1;
        if self.tests > TESTS_MAX {
            return Err(self
                .mistake(self.at, format!("the stages of a question can test at most {TESTS_MAX} texts; use in(…)")));
        }
        stage.to_string().try_into().map(Function::Test).map_err(|error| self.mistake(self.at, error.to_string()))
    }
}

/// Maximum tests of texts. Each can be a regular expression, which every node compiles.
const TESTS_MAX: usize = 128;
