//! Turns the stages of a question into its plan.
//!
//! `sort` and `table` only change the order and the columns that the rows will have. Rows are collected where `stats` or `head`
//! needs them, and at the end.

mod condition;
mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logmesh_base::record::DETECTED_LEVEL;
use logmesh_logql::question::{
    Aggregate, Bin, End, Function, Input, Measure, Operator, Order, Phase, Program, Slot, Step, prune, read_time,
};
use logmesh_logql::{CompareOp, Dimension, Lookup, Unit, Value, unit_of_name};

use super::habits::nearest;
use super::syntax::{Expression, Kind, Named, Stage};
use super::{Mistake, Question};
use crate::words::{field_label, own_labels};
use link::{Links, Selects};

/// The inputs of a plan other than its question.
#[derive(Clone, Debug, Default)]
pub struct Context<'a> {
    /// The tables of `lookup`. A missing one may have any column.
    pub tables: BTreeMap<String, Arc<Lookup>>,
    /// A table for each of [`Question::sets`].
    pub sets: Vec<Arc<Lookup>>,
    /// The name of the zone.
    pub zone: &'a str,
    /// Maximum rows of the answer.
    pub rows_max: usize,
    /// For a subquery, the name of the field whose different values it returns.
    pub set_of: Option<&'a str>,
    /// Whether streams may lack the name of their service, so that lines must tell it.
    pub has_unknown_services: bool,
}

/// The plan of a question.
#[derive(Debug)]
pub struct Lowered {
    /// The program that computes the rows.
    pub program: Program,
    /// The columns of the answer.
    pub columns: Vec<Column>,
    /// The measures of values, each with its name and that of its argument.
    pub measures: Vec<(Slot, String, String)>,
    /// The keys of the fields that the program reads.
    pub fields: Vec<String>,
    /// Those that may be arrays.
    pub lists: Vec<String>,
    /// The keys that need labels of their own, because another key has their usual one.
    pub rivals: Vec<String>,
    /// Labels that must have a value in a column of a table.
    pub demands: Vec<(String, Arc<Lookup>, usize)>,
    /// Whether the rows are still records, which have further fields.
    pub is_open: bool,
    links: Option<Links>,
}

/// A column of the rows.
#[derive(Clone, Debug, Default)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its values.
    pub slot: Slot,
    /// Whether it is a group of the last `stats`.
    pub is_group: bool,
    /// The size of its bins.
    pub bin: Option<Bin>,
    /// The measure that has made it.
    pub aggregate: Option<Aggregate>,
    /// The seconds that a plain 1 means.
    pub scale: Option<f64>,
    /// The kind of quantity in the column, if a name reveals it.
    pub dimension: Option<Dimension>,
    /// Whether its cells are texts, even if they look like numbers.
    pub is_text: bool,
    /// Whether `sort` has named it.
    pub is_sorted: bool,
    selects: Option<Selects>,
}

/// The plan up to a stage.
struct Lowering<'a> {
    question: &'a Question,
    context: &'a Context<'a>,
    plan: Lowered,
    steps: Vec<Step>,
    /// `None` stands for the newest record first.
    order: Option<Vec<Order>>,
    keys: Vec<(Slot, String)>,
    slots: Slot,
    /// Whether the columns of a table are unknown.
    is_lenient: bool,
    tests: usize,
    /// The place of the stage.
    at: usize,
}

impl Question {
    /// Returns the plan of the stages. The caller searches for [`Question::search`] and [`Question::filters`].
    pub fn lower(&self, context: &Context<'_>) -> Result<Lowered, Mistake> {
        let plan = self.lower_with(context, Vec::new())?;
        let has_rival = |key: &&String| {
            let label = field_label(key);
            label != **key && plan.fields.iter().any(|other| other != *key && field_label(other) == label)
        };
        let rivals = Vec::from_iter(plan.fields.iter().filter(has_rival).cloned());
        if rivals.is_empty() { Ok(plan) } else { self.lower_with(context, rivals) }
    }

    fn lower_with(&self, context: &Context<'_>, rivals: Vec<String>) -> Result<Lowered, Mistake> {
        let (inputs, phases, tables, columns, measures, fields, lists, demands, steps, keys) = Default::default();
        let program = Program { inputs, phases, tables, zone: context.zone.to_owned() };
        let plan = Lowered { program, columns, measures, fields, lists, rivals, demands, is_open: true, links: None };
        let at = self.span.start;
        let mut lowering = Lowering {
            question: self,
            context,
            plan,
            steps,
            order: None,
            keys,
            slots: 0,
            is_lenient: false,
            tests: 0,
            at,
        };
        let first = self.stages.iter().take_while(|stage| matches!(stage.kind, Kind::Where(..))).count();
        for (at, stage) in self.stages.iter().enumerate() {
            if at >= first || !matches!(stage.kind, Kind::Where(_, Some(_))) {
                lowering.stage(stage)?;
            }
        }
        lowering.finish()
    }
}

impl Lowering<'_> {
    fn stage(&mut self, stage: &Stage) -> Result<(), Mistake> {
        self.at = stage.bar;
        match &stage.kind {
            Kind::Stats(measures, groups) => self.stats(measures, groups)?,
            Kind::Where(condition, _) => self.keep(condition)?,
            Kind::Sort(keys) => self.order = Some(keys.iter().map(|key| self.sort_key(key)).collect::<Result<_, _>>()?),
            Kind::Head(limit) => self.head(*limit)?,
            Kind::Table(all) => {
                let columns = all.iter().map(|named| self.named(named)).collect::<Result<_, _>>()?;
                self.default_order()?;
                self.close(columns, all.iter())?;
            }
            Kind::Extract(extractor, names, from) => {
                let (from, mut slots) = (self.value(from)?.slot, Vec::new());
                for name in names {
                    slots.push(self.slot()?);
                    self.set(Column::new(name, self.slots - 1));
                }
                self.plan.columns.retain(|column| column.name != "_");
                self.steps.push(Step::Extract(extractor.clone(), from, slots));
            }
            Kind::Unroll(named) => {
                let (from, into) = (self.value(&named.value)?.slot, self.slot()?);
                self.plan.lists.extend(self.keys.iter().filter(|(slot, _)| *slot == from).map(|(_, key)| key.clone()));
                self.steps.push(Step::Unroll(from, into));
                self.set(Column::new(&named.name, into));
            }
            Kind::Eval(all) => all.iter().try_for_each(|named| self.named(named).map(|column| self.set(column)))?,
            Kind::Lookup(name, key) => self.lookup(name, key)?,
        }
        Ok(())
    }

    fn stats(&mut self, results: &[Named], groups: &[Named]) -> Result<(), Mistake> {
        let mut columns = Vec::new();
        for named in groups {
            let column = self.named(named)?;
            let selects = self.plan.program.phases.is_empty().then(|| self.selects(named));
            columns.push(Column { is_group: true, aggregate: None, selects, ..column });
        }
        let (mut measures, mut measured) = (Vec::new(), Vec::new());
        results.iter().try_for_each(|named| self.collect(&named.value, &named.name, (&mut measures, &mut measured)))?;
        self.plan.links = self.plan.program.phases.is_empty().then(|| self.links(groups.len()));
        self.order = Some(columns.iter().map(|column| column.order(false)).collect());
        self.end(End::Stats { groups: columns.iter().map(|column| column.slot).collect(), measures });
        (self.plan.columns, self.plan.is_open, self.is_lenient) = ([measured, columns.clone()].concat(), false, false);
        for named in results {
            columns.push(self.named(named)?);
        }
        self.close(columns, groups.iter().chain(results))
    }

    /// Adds the measures within an expression for the column `name`, and a column for each.
    fn collect(
        &mut self,
        value: &Expression,
        name: &str,
        (measures, columns): (&mut Vec<Measure>, &mut Vec<Column>),
    ) -> Result<(), Mistake> {
        let (aggregate, of, own_name, at) = match value {
            Expression::Call(_, all) => {
                return all.iter().try_for_each(|it| self.collect(it, name, (measures, columns)));
            }
            Expression::Measure(aggregate, of, name, at) if columns.iter().all(|it| it.name != *name) => {
                (*aggregate, of, name, *at)
            }
            _ => return Ok(()),
        };
        let (mut of, into) = (of.as_deref().map(|of| self.value(of)).transpose()?, self.slot()?);
        // Without a step that reads them, nodes give a measure only the first and last time of equal rows.
        if let Some(of) = of.as_mut().filter(|_| aggregate == Aggregate::Values) {
            of.slot = self.call(Function::Concat, vec![of.slot])?;
        }
        let time = match aggregate {
            Aggregate::First | Aggregate::Last => {
                let bin = self.plan.columns.iter().find(|column| column.bin.is_some()).cloned();
                let time = self.column("time")?.or(bin);
                Some(time.ok_or_else(|| self.mistake(at, "first and last need a column named time"))?.slot)
            }
            _ => None,
        };
        let is_count = matches!(aggregate, Aggregate::Count | Aggregate::Share | Aggregate::Distinct);
        let Column { scale, dimension, .. } = of.clone().filter(|_| !is_count).unwrap_or_default();
        self.plan.measures.extend(of.iter().filter(|_| !is_count).map(|of| (into, name.to_owned(), of.name.clone())));
        measures.push(Measure { aggregate, of: of.map(|of| of.slot), time, into, scale, dimension, unit: None });
        let scale = scale.filter(|_| !matches!(aggregate, Aggregate::Variance(_)));
        columns.push(Column { aggregate: Some(aggregate), scale, dimension, ..Column::new(own_name, into) });
        Ok(())
    }

    fn sort_key(&mut self, (key, is_descending): &(Expression, bool)) -> Result<Order, Mistake> {
        let column = self.value(key)?;
        if self.plan.is_open && matches!(key, Expression::Name(..)) {
            self.set(column.clone());
        }
        Ok(column.order(*is_descending))
    }

    fn head(&mut self, limit: usize) -> Result<(), Mistake> {
        let end = End::Top { order: self.default_order()?, limit };
        // The coordinator sorts the first rows of all nodes again.
        if self.plan.program.phases.is_empty() {
            self.end(end.clone());
        }
        self.end(end);
        Ok(())
    }

    fn default_order(&mut self) -> Result<Vec<Order>, Mistake> {
        if self.order.is_none() {
            self.order = Some(vec![Column::new("", self.input(Input::Time)?).order(true)]);
        }
        Ok(self.order.clone().unwrap_or_default())
    }

    fn lookup(&mut self, name: &str, key: &Named) -> Result<(), Mistake> {
        let Column { slot, name: field, .. } = self.value(&key.value)?;
        let Some(table) = self.context.tables.get(name) else {
            self.is_lenient = true;
            return Ok(());
        };
        let (at, column) = self.table(table, &key.name);
        let row = self.call(Function::Find(at, column), vec![slot])?;
        for (other, name) in
            table.columns().iter().enumerate().filter(|(other, name)| *other != column && **name != field)
        {
            let slot = self.call(Function::Cell(at, other), vec![row])?;
            self.set(Column::new(name, slot));
        }
        Ok(())
    }

    /// Returns the index of a table, and of its key: the column with the name of the field, or else the first.
    fn table(&mut self, table: &Arc<Lookup>, field: &str) -> (usize, usize) {
        let tables = &mut self.plan.program.tables;
        let at = tables.iter().position(|known| Arc::ptr_eq(known, table)).unwrap_or(tables.len());
        tables.extend((at == tables.len()).then(|| table.clone()));
        (at, table.columns().iter().position(|name| name.eq_ignore_ascii_case(field)).unwrap_or(0))
    }

    fn finish(mut self) -> Result<Lowered, Mistake> {
        if let Some(field) = self.context.set_of {
            let named = self.plan.columns.iter().find(|column| column.name == field);
            let only = named
                .or(self.plan.columns.first().filter(|_| self.plan.columns.len() == 1))
                .filter(|_| !self.plan.is_open);
            let only =
                only.cloned().ok_or_else(|| self.mistake(self.at, "a subquery must end with | table and one field"))?;
            self.steps.push(Step::Keep(only.slot));
            self.end(End::Stats { groups: vec![only.slot], measures: Vec::new() });
            (self.order, self.plan.columns) = (Some(Vec::new()), vec![only]);
        } else if self.plan.is_open {
            let (time, line) = (self.required("time", 0)?, self.required("line", 0)?);
            self.plan.columns.retain(|column| column.name != "time" && column.name != "line");
            self.plan.columns = [vec![time], std::mem::take(&mut self.plan.columns), vec![line]].concat();
        }
        self.head(self.context.rows_max)?;
        let Lowered { program, columns, fields, lists, .. } = &mut self.plan;
        let sorted = Vec::from_iter(self.order.iter().flatten().map(|order| order.slot));
        columns.iter_mut().for_each(|column| column.is_sorted = sorted.contains(&column.slot));
        let mut needed = BTreeSet::from_iter(columns.iter().map(|column| column.slot));
        for Phase { steps, end } in program.phases.iter_mut().rev() {
            if let End::Top { order, .. } = end {
                let shown =
                    columns.iter().filter(|column| needed.contains(&column.slot)).map(|column| column.order(false));
                for next in shown.chain(needed.iter().map(|slot| Column::new("", *slot).order(false))) {
                    order.extend(order.iter().all(|known| known.slot != next.slot).then_some(next));
                }
            }
            needed = end.reads().into_iter().collect();
            prune(steps, &mut needed);
        }
        program.inputs.retain(|(slot, _)| needed.contains(slot));
        fields.extend(self.keys.into_iter().filter(|(slot, _)| needed.contains(slot)).map(|(_, key)| key));
        lists.retain(|list| fields.contains(list));
        Ok(self.plan)
    }

    fn named(&mut self, named: &Named) -> Result<Column, Mistake> {
        let column = self.value(&named.value)?;
        let Column { name, scale, dimension, .. } = Column::new(&named.name, column.slot);
        Ok(Column { name, scale: column.scale.or(scale), dimension: column.dimension.or(dimension), ..column })
    }

    /// Adds the steps for an expression, and returns its result.
    fn value(&mut self, value: &Expression) -> Result<Column, Mistake> {
        let (function, arguments) = match value {
            Expression::Name(name, at) => return self.required(name, *at),
            Expression::Measure(_, _, name, at) => {
                let column = self.plan.columns.iter().find(|column| column.name == *name).cloned();
                return column.ok_or_else(|| {
                    self.mistake(*at, format!("{name} is a measure, which only stats computes; name it there with as"))
                });
            }
            Expression::Words(node, at) => return Ok(Column::new("", self.condition(node, *at)?)),
            Expression::Constant(value) => return Ok(Column::new("", self.constant(value.clone())?)),
            Expression::Call(function, arguments) => (function, arguments),
        };
        let typed = arguments;
        let mut arguments = match (function, &typed[..]) {
            (Function::Compare(op), [one, other]) => vec![self.side(one, *op, other)?, self.side(other, *op, one)?],
            _ => typed.iter().map(|argument| self.value(argument)).collect::<Result<Vec<_>, _>>()?,
        };
        let (dimension, mut function) = (arguments.iter().find_map(|it| it.dimension), function.clone());
        for (argument, typed) in arguments.iter_mut().zip(typed).filter(|_| function.takes_numbers()) {
            argument.slot = match typed {
                Expression::Constant(value @ Value::Number(..)) => self.constant(beside(value.clone(), dimension))?,
                _ => self.quantity(argument)?,
            };
        }
        if let (Function::Bin(bin), [_, Expression::Constant(size)]) = (&mut function, &typed[..])
            && let Value::Number(size, _) = beside(size.clone(), dimension)
        {
            *bin = Bin::Size(size);
        }
        let slots = match (&function, &arguments[..]) {
            (Function::Compare(_) | Function::Compute(Operator::Add | Operator::Subtract), [one, other]) => {
                self.alike(one, other)?
            }
            (Function::Bin(_), [one, size]) => vec![self.in_unit_of(one, size, typed)?, size.slot],
            _ => arguments.iter().map(|argument| argument.slot).collect(),
        };
        let bin = if let Function::Bin(bin) = function { Some(bin) } else { None };
        let keeps_unit = matches!(function, Function::Round | Function::Abs | Function::Coalesce);
        Ok(Column {
            bin,
            scale: arguments[0].scale.filter(|_| keeps_unit),
            dimension,
            is_text: function == Function::Concat,
            ..Column::new("", self.call(function, slots)?)
        })
    }

    /// Returns the values of a column, with `5m` as its dimension reads it.
    fn quantity(&mut self, column: &Column) -> Result<Slot, Mistake> {
        let is_time = self.plan.program.inputs.contains(&(column.slot, Input::Time));
        column
            .dimension
            .filter(|_| !is_time)
            .map_or(Ok(column.slot), |dimension| self.call(Function::Read(dimension), vec![column.slot]))
    }

    /// Like [`Lowering::value`], for a side of a comparison. It refuses limits that no value can pass.
    fn side(&mut self, own: &Expression, op: CompareOp, other: &Expression) -> Result<Column, Mistake> {
        let is_time = matches!(other, Expression::Name(name, _) if name == "time" && self.is_time(name));
        let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        match own {
            Expression::Constant(Value::Text(text)) if is_time || (is_order && Value::read(text).is_none()) => {
                let time = read_time(text, self.context.zone).ok_or_else(|| self.mistake(self.at, LIMITS))?;
                self.value(&Expression::Constant(time))
            }
            _ if is_time && own.is_arithmetic() => Err(self.mistake(self.at, LIMITS)),
            _ => self.value(own),
        }
    }

    /// Returns whether a name stands for the time of the records.
    fn is_time(&mut self, name: &str) -> bool {
        let slot = self.column(name).ok().flatten().map(|column| column.slot);
        slot.is_some_and(|slot| self.plan.program.inputs.contains(&(slot, Input::Time)))
    }

    /// Returns a value in the unit of the size of its bins, if its name tells how.
    fn in_unit_of(&mut self, value: &Column, size: &Column, typed: &[Expression]) -> Result<Slot, Mistake> {
        let Some(scale) = value.scale else { return Ok(value.slot) };
        if !matches!(typed[1], Expression::Constant(Value::Number(_, Unit::Plain))) {
            return self.call(Function::Like(scale), vec![value.slot, size.slot]);
        }
        let unit = self.constant(Value::Number(scale, Unit::Seconds))?;
        let seconds = self.call(Function::Like(scale), vec![value.slot, unit])?;
        self.call(Function::Compute(Operator::Divide), vec![seconds, unit])
    }

    /// Returns two values, of which a plain one has become a duration if the other is one, and a name tells the unit.
    fn alike(&mut self, one: &Column, other: &Column) -> Result<Vec<Slot>, Mistake> {
        let mut like = |own: &Column, other: &Column| match own.scale.or(other.scale.filter(|_| own.name.is_empty())) {
            Some(scale) => self.call(Function::Like(scale), vec![own.slot, other.slot]),
            None => Ok(own.slot),
        };
        Ok(vec![like(one, other)?, like(other, one)?])
    }

    fn required(&mut self, name: &str, at: usize) -> Result<Column, Mistake> {
        self.column(name)?.ok_or_else(|| {
            let names = || self.plan.columns.iter().map(|column| column.name.as_str());
            let advice = nearest(name, names()).map(|right| format!("write {}", super::name(right)));
            let all = || format!("the columns are {}", Vec::from_iter(names().map(super::name)).join(", "));
            self.mistake(at, format!("there is no column {name} here; {}", advice.unwrap_or_else(all)))
        })
    }

    /// Returns the column or field with a name, unless the rows cannot have it.
    fn column(&mut self, name: &str) -> Result<Option<Column>, Mistake> {
        if let Some(known) = self.plan.columns.iter().find(|column| column.name == name) {
            return Ok(Some(known.clone()));
        }
        let slot = match name {
            _ if !self.plan.is_open && !self.is_lenient => return Ok(None),
            _ if !self.plan.is_open => self.constant(Value::Empty)?,
            "time" => self.input(Input::Time)?,
            "line" => self.input(Input::Line)?,
            "level" => self.field(DETECTED_LEVEL)?,
            "time_extracted" | "line_extracted" | "level_extracted" => self.field(&name.replace("_extracted", ""))?,
            "service_extracted" => {
                let slots = vec![self.field(name)?, self.field("service")?];
                self.call(Function::Coalesce, slots)?
            }
            "service" if self.context.has_unknown_services => self.any_service()?,
            "service" => self.field(SERVICE_NAME)?,
            _ => self.field(name)?,
        };
        Ok(Some(Column::new(name, slot)))
    }

    fn any_service(&mut self) -> Result<Slot, Mistake> {
        let (label, field) = (self.field(SERVICE_NAME)?, self.field("service")?);
        let unknown = self.constant(Value::of_text("unknown_service"))?;
        let is_unknown = self.call(Function::Compare(CompareOp::Equal), vec![label, unknown])?;
        let told = self.call(Function::If, vec![is_unknown, field])?;
        self.call(Function::Coalesce, vec![told, label])
    }

    fn field(&mut self, key: &str) -> Result<Slot, Mistake> {
        if self.plan.rivals.iter().any(|rival| rival == key) {
            let slots = own_labels(key).map(|label| self.input(Input::Field(label))).collect::<Result<_, _>>()?;
            return self.call(Function::Coalesce, slots);
        }
        let slot = self.input(Input::Field(field_label(key)))?;
        self.keys.extend(Some((slot, key.to_owned())).filter(|key| !self.keys.contains(key)));
        Ok(slot)
    }

    fn input(&mut self, input: Input) -> Result<Slot, Mistake> {
        if let Some((slot, _)) = self.plan.program.inputs.iter().find(|(_, known)| *known == input) {
            return Ok(*slot);
        }
        self.slot().inspect(|slot| self.plan.program.inputs.push((*slot, input)))
    }

    fn constant(&mut self, value: Value) -> Result<Slot, Mistake> {
        self.call(Function::Constant(value), Vec::new())
    }

    fn call(&mut self, function: Function, arguments: Vec<Slot>) -> Result<Slot, Mistake> {
        self.slot().inspect(|slot| self.steps.push(Step::Call(function, arguments, *slot)))
    }

    fn slot(&mut self) -> Result<Slot, Mistake> {
        self.slots += 1;
        let message = || format!("a question can have at most {SLOTS_MAX} fields, functions and measures");
        if self.slots > SLOTS_MAX { Err(self.mistake(self.at, message())) } else { Ok(self.slots - 1) }
    }

    /// Adds a column, or replaces the one with its name, which stays a group or a value.
    fn set(&mut self, column: Column) {
        match self.plan.columns.iter_mut().find(|known| known.name == column.name) {
            Some(known) => *known = Column { is_group: known.is_group, ..column },
            None => self.plan.columns.push(Column { is_group: false, ..column }),
        }
    }

    /// Makes these the only columns.
    fn close<'n>(&mut self, columns: Vec<Column>, typed: impl Iterator<Item = &'n Named>) -> Result<(), Mistake> {
        let mut names = BTreeSet::new();
        if let Some(twice) = typed.into_iter().find(|named| !names.insert(&named.name)) {
            return Err(
                self.mistake(twice.span.start, format!("two columns are named {}; rename one with as", twice.name))
            );
        }
        (self.plan.columns, self.plan.is_open, self.is_lenient) = (columns, false, false);
        Ok(())
    }

    fn end(&mut self, end: End) {
        self.plan.program.phases.push(Phase { steps: std::mem::take(&mut self.steps), end });
    }

    fn mistake(&self, at: usize, message: impl Into<String>) -> Mistake {
        Mistake::at(&self.question.text, at, message)
    }
}

impl Column {
    fn new(name: &str, slot: Slot) -> Self {
        Self {
            name: name.to_owned(),
            slot,
            scale: unit_of_name(name),
            dimension: Dimension::of_name(name),
            ..Self::default()
        }
    }

    fn order(&self, is_descending: bool) -> Order {
        Order { slot: self.slot, is_descending, scale: self.scale, dimension: self.dimension }
    }
}

/// Returns a constant as it is meant beside a column with this dimension. Beside cores, `500m` is no duration.
fn beside(constant: Value, dimension: Option<Dimension>) -> Value {
    match (constant, dimension) {
        (Value::Number(seconds, Unit::Seconds), Some(Dimension::Cores)) if seconds % 60.0 == 0.0 => {
            Value::Number(seconds / 60e3, Unit::Plain)
        }
        (constant, _) => constant,
    }
}

const LIMITS: &str = "a limit is a number, a duration, a size, or a time in quotes, as in time > \"2027-01-09 10:00\"";
const SERVICE_NAME: &str = "service_name";
/// Maximum values of a row.
const SLOTS_MAX: Slot = 4096;
