//! Plans a question as a metric query with one step.

use std::sync::Arc;

use logmesh_base::codec;
use logmesh_base::time::{TimeRange, Timestamp};
use logmesh_template::units::Nanoseconds;
use twox_hash::XxHash3_128;

use super::{Leaf, Part, Plan, QueryParams, Work, plan};
use crate::ast::{
    Expr, FormatValue, Grouping, LabelFormat, LabelPick, LogExpr, MatchOp, Matcher, MetricExpr, RangeAggregation,
    RangeOp, Stage, VectorAggregation, VectorOp,
};
use crate::error::PlanError;
use crate::pipeline::{ERROR, ERROR_DETAILS};
use crate::question::{Branch, End, Function, Input, Operator, Phase, Program, Step, Unit, Value};

impl Program {
    /// Returns the plan for the lines of `log` in a range that is not empty, and a count of these lines.
    pub fn plan(&self, mut log: LogExpr, range: TimeRange) -> Result<(Plan, Expr), PlanError> {
        let program = Arc::new(self.for_nodes());
        let branches = Branch::all(&program);
        let plain = Vec::from_iter(branches.iter().filter(|it| it.codec.is_plain).flat_map(|it| it.codec.names()));
        // A line on which a stage fails still counts, and an empty value is a missing one.
        let errors = [ERROR, ERROR_DETAILS].map(|name| LabelPick::Name(name.to_owned()));
        let may_fail = log.stages.iter().any(|stage| !matches!(stage, Stage::LineFilter(_) | Stage::Fields(_)));
        let empty = |name: &String| {
            LabelPick::Matcher(Matcher { name: name.clone(), op: MatchOp::Equal, value: String::new() })
        };
        let may_be_empty = log.stages.iter().any(|stage| !stage.is_filter());
        let picks = errors.into_iter().filter(|_| may_fail).chain(plain.iter().filter(|_| may_be_empty).map(empty));
        log.stages.extend(Some(Vec::from_iter(picks)).filter(|picks| !picks.is_empty()).map(Stage::Drop));
        let count = RangeAggregation {
            op: RangeOp::CountOverTime,
            parameter: None,
            log,
            unwrap: None,
            range: Nanoseconds(i64::try_from(range.nanos()).unwrap_or(i64::MAX).max(1)),
            offset: Nanoseconds(0),
            grouping: None,
        };
        let (of, is_logql) =
            (Box::new(MetricExpr::Range(Box::new(count))), matches!(&branches[..], [it] if it.codec.is_plain));
        let sum = VectorAggregation { op: VectorOp::Sum, parameter: None, grouping: Some(Grouping::By(plain)), of };
        let expr = Expr::Metric(MetricExpr::Vector(sum));
        let plan = plan(&expr, &QueryParams::instant(Timestamp::from_nanos(range.end.as_nanos().saturating_sub(1))))?;
        Ok((Plan { part: plan.part.asking((!is_logql).then_some(program)), ..plan }, expr))
    }

    /// Returns whether the first phase only counts by the columns of tables. Its steps are then faster at the coordinator, where
    /// each key is looked up once.
    pub fn only_looks_up(&self) -> bool {
        let Some(Phase { steps, end: End::Stats { measures, .. } }) = self.phases.first() else { return false };
        let is_cell = |step: &Step| matches!(step, Step::Call(Function::Cell(..), ..));
        steps.iter().any(is_cell)
            && steps.iter().all(|step| is_cell(step) || matches!(step, Step::Call(Function::Find(..), ..)))
            && measures.iter().all(|measure| measure.of.is_none())
            && self.inputs.iter().all(|(_, input)| matches!(input, Input::Field(_)))
    }

    /// Leaves only a count in LogQL to the nodes, which release 0.3.0 can run. Returns false if the program needs lines or
    /// exact times.
    pub fn run_at_coordinator(&mut self, log: &mut LogExpr) -> bool {
        let branches = Branch::all(&Arc::new(self.for_nodes()));
        let grain = branches.first().and_then(Branch::grain);
        if branches.iter().any(|it| {
            it.reads_line()
                || it.filtered.is_some()
                || it.measures_time()
                || it.grain().is_some_and(|it| it % NANOS > 0)
        }) {
            return false;
        }
        let mut steps = Vec::new();
        let free = self.empty_row().len() as u16;
        if let Some((grain, (slot, input))) = grain.zip(self.inputs.iter_mut().find(|(_, it)| *it == Input::Time)) {
            // The offsets of zones are multiples of a quarter of an hour.
            let seconds = (1..=900).rev().find(|it| 900 % it == 0 && grain / NANOS % it == 0).unwrap_or(1);
            let value = FormatValue::Template(format!("{{{{ div (unixEpoch __timestamp__) {seconds} }}}}"));
            log.stages.push(Stage::LabelFormat(vec![LabelFormat { label: PERIOD.to_owned(), value }]));
            steps.push(Step::Call(
                Function::Constant(Value::Number(seconds as f64, Unit::Plain)),
                Vec::new(),
                free + 1,
            ));
            steps.push(Step::Call(Function::Compute(Operator::Multiply), vec![free, free + 1], free + 2));
            steps.push(Step::Call(Function::FromUnix, vec![free + 2], *slot));
            (*slot, *input) = (free, Input::Field(PERIOD.to_owned()));
        }
        self.phases[0].steps.splice(..0, steps);
        let end = End::Rows(self.inputs.iter().map(|(slot, _)| *slot).collect());
        self.phases.insert(0, Phase { steps: Vec::new(), end });
        true
    }
}

impl Part {
    /// Makes the part of a single count run the first phase of a question instead.
    pub fn asking(mut self, program: Option<Arc<Program>>) -> Self {
        let (Work::Metric { leaves, .. }, Some(program)) = (&mut self.work, program) else { return self };
        let ([count], None) = (&leaves[..], &self.program) else { return self };
        let leaf = |branch: Branch| {
            let (mut leaf, filters) = (count.clone(), branch.filtered.iter().flat_map(|(_, filters)| filters));
            leaf.aggregation.log.stages.extend(filters.cloned().map(Stage::LineFilter));
            Leaf {
                key: Grouping::By(branch.codec.names()),
                branch: (!branch.codec.is_plain).then(|| Arc::new(branch)),
                ..leaf
            }
        };
        *leaves = Branch::all(&program).into_iter().map(leaf).collect();
        self.matchers = vec![self.matchers[0].clone(); leaves.len()];
        Self { program: Some(program), ..self }
    }

    /// Returns the program that nodes need besides the text of the part.
    pub fn program(&self) -> Option<&Arc<Program>> {
        self.program.as_ref()
    }
}

impl Program {
    /// Returns a hash for the key of the cache.
    pub(super) fn hash(&self) -> u128 {
        let tables = Vec::from_iter(self.tables.iter().map(|table| table.hash()));
        XxHash3_128::oneshot(&codec::encode(0, &(&self.inputs, &self.phases, &self.zone, tables)))
    }
}

/// The label with the number of a record's period.
const PERIOD: &str = "__period";
const NANOS: i64 = 1_000_000_000;
