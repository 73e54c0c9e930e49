//! Chains of binary operators, such as `a / b * 100 > 5`. A loop evaluates a chain, because it can be too long for
//! recursion.

use super::collected::Collected;
use super::matching::Side;
use super::{Evaluation, Gauge, divide, only};
use crate::ast::{BinaryOp, Grouping, Matching};
use crate::groups::Share;
use crate::plan::Root;
use crate::root::series::{Point, Rank, Series, Sink, Stop};

/// An operator of a chain with its right operand.
#[derive(Clone, Copy)]
pub(super) struct Link<'a> {
    pub(super) op: BinaryOp,
    pub(super) bool_result: bool,
    pub(super) matching: &'a Matching,
    number: u32,
    pub(super) right: &'a Root,
}

/// The value of the beginning of a chain: series, and the operators that they must still pass.
struct Flow<'a> {
    input: Input<'a>,
    stages: Vec<Stage<'a>>,
    /// The memory of the input and the stages.
    bytes: usize,
}

enum Input<'a> {
    Root(&'a Root),
    Collected(Collected),
}

/// An operator that changes only the points of a series.
enum Stage<'a> {
    ScalarLeft(f64, Link<'a>),
    ScalarRight(Link<'a>, f64),
    /// `and` if true, and `unless` if false.
    Filter(Side<'a>, bool),
    Join(Side<'a>),
}

/// The partition of a chain that is being evaluated.
struct Scope<'a> {
    shares: &'a [Share],
    gauge: &'a mut Gauge,
}

/// Operators with scalar right operands, from left to right.
pub(super) struct Scalars<'a>(Vec<(Link<'a>, f64)>);

/// Returns the value of `root` if it is a scalar.
pub(in crate::root) fn scalar(root: &Root) -> Option<f64> {
    let (Root::Literal(first), links) = chain(root) else { return None };
    links.iter().try_fold(*first, |left, link| Some(scalars(link.op, left, scalar(link.right)?)))
}

/// Returns the first operand of a chain, and its operators from left to right.
pub(super) fn chain(root: &Root) -> (&Root, Vec<Link<'_>>) {
    let (mut first, mut links) = (root, Vec::new());
    while let Root::Binary { op, bool_result, matching, number, left, right } = first {
        links.push(Link { op: *op, bool_result: *bool_result, matching, number: *number, right });
        first = left;
    }
    links.reverse();
    (first, links)
}

impl Evaluation<'_> {
    /// Evaluates a chain that is not a scalar. Its partitions are by the labels that all its operators match and keep.
    pub(super) fn binary(&mut self, root: &Root, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        let (first, links) = chain(root);
        let labels = links.iter().fold(Grouping::Without(Vec::new()), |all, link| link.common_labels().after(all));
        let (of_groups, others) = divide(shares, &labels);
        let build = |this: &mut Self, shares: &[Share], gauge: &mut Gauge| {
            let ((mut flow, links), mut scope) = (Flow::begin(first, &links), Scope { shares, gauge });
            for link in links {
                flow = this.link(flow, *link, &mut scope)?;
            }
            Ok(flow)
        };
        let mut sink = only(&others, sink);
        self.in_partitions(&labels, &of_groups, build, |this, flow, shares| this.run(flow, shares, &mut sink))
    }

    /// Adds an operator to a flow.
    fn link<'r>(&mut self, flow: Flow<'r>, link: Link<'r>, scope: &mut Scope<'_>) -> Result<Flow<'r>, Stop> {
        if let Some(number) = scalar(link.right) {
            return Ok(flow.then(Stage::ScalarRight(link, number), 0));
        }
        if link.op == BinaryOp::Or {
            return self.union(flow, link, scope);
        }
        let (many, one) = if link.is_flipped() { (Flow::of(link.right), flow) } else { (flow, Flow::of(link.right)) };
        let (mut side, held) = (Side::new(link), many.bytes + one.bytes);
        self.run(one, scope.shares, &mut |series| {
            side.add(series)?;
            scope.gauge.check(held + side.size_bytes(), usize::MAX)
        })?;
        let bytes = side.size_bytes();
        if link.op.is_set() {
            return Ok(many.then(Stage::Filter(side, link.op == BinaryOp::And), bytes));
        }
        if link.keeps_labels() {
            return Ok(many.then(Stage::Join(side), bytes));
        }
        let (mut joined, held) = (Collected::default(), many.bytes + bytes);
        self.run(many, scope.shares, &mut |series| {
            side.join_into(series, &mut joined)?;
            scope.gauge.check(held + joined.size_bytes(), usize::MAX)
        })?;
        Ok(Flow::from(joined))
    }

    /// Evaluates `or`. At each step, the left side takes precedence.
    fn union<'r>(&mut self, left: Flow<'r>, link: Link<'r>, scope: &mut Scope<'_>) -> Result<Flow<'r>, Stop> {
        let (mut side, mut joined, held) = (Side::new(link), Collected::default(), left.bytes);
        self.run(left, scope.shares, &mut |series| {
            side.add(series)?;
            joined.add(series);
            scope.gauge.check(held + side.size_bytes() + joined.size_bytes(), usize::MAX)
        })?;
        let held = side.size_bytes();
        self.run(Flow::of(link.right).then(Stage::Filter(side, false), held), scope.shares, &mut |series| {
            joined.add(Series { rank: Rank { branch: series.rank.branch.max(link.number), ..series.rank }, ..series });
            scope.gauge.check(held + joined.size_bytes(), usize::MAX)
        })?;
        Ok(Flow::from(joined))
    }

    /// Passes the series of a flow through its stages to `sink`.
    fn run(&mut self, flow: Flow<'_>, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        let (Flow { input, mut stages, .. }, mut points) = (flow, Vec::new());
        let mut pass = |series: Series<'_>| {
            points.clear();
            points.extend_from_slice(series.points);
            stages.iter_mut().for_each(|stage| stage.apply(series.key, &mut points));
            Series { points: &points, ..series }.pass_to(sink)
        };
        match input {
            Input::Root(root) => self.stream(root, shares, &mut pass),
            Input::Collected(collected) => collected.finish(&mut pass),
        }
    }
}

impl<'a> Scalars<'a> {
    /// Returns the index of a range aggregation and the operators after it, if `root` has nothing else.
    pub(super) fn around_leaf(root: &'a Root) -> Option<(usize, Self)> {
        let (Root::Leaf(leaf), links) = chain(root) else { return None };
        Some((*leaf, Self(links.into_iter().map(|link| Some((link, scalar(link.right)?))).collect::<Option<_>>()?)))
    }

    /// Applies the operators to the points of a series. Returns whether any remain.
    #[inline(always)]
    pub(super) fn apply(&self, points: &mut Vec<Point>) -> bool {
        self.0.iter().for_each(|(link, right)| with_scalar(points, link, |value| (value, *right)));
        !points.is_empty()
    }
}

impl<'a> Flow<'a> {
    fn of(root: &'a Root) -> Self {
        Self { input: Input::Root(root), stages: Vec::new(), bytes: 0 }
    }

    /// Returns the flow for a chain up to its first vector, and the operators after that.
    fn begin<'l>(first: &'a Root, mut links: &'l [Link<'a>]) -> (Self, &'l [Link<'a>]) {
        let Root::Literal(mut left) = *first else { return (Self::of(first), links) };
        loop {
            let (link, rest) = links.split_first().expect("the chain has a vector");
            match scalar(link.right) {
                Some(right) => (left, links) = (scalars(link.op, left, right), rest),
                None => return (Self::of(link.right).then(Stage::ScalarLeft(left, *link), 0), rest),
            }
        }
    }

    fn then(mut self, stage: Stage<'a>, bytes: usize) -> Self {
        self.stages.push(stage);
        Self { bytes: self.bytes + bytes, ..self }
    }
}

impl From<Collected> for Flow<'_> {
    fn from(collected: Collected) -> Self {
        Self { bytes: collected.size_bytes(), input: Input::Collected(collected), stages: Vec::new() }
    }
}

impl Stage<'_> {
    fn apply(&mut self, key: &[u8], points: &mut Vec<Point>) {
        match self {
            Stage::ScalarLeft(left, link) => with_scalar(points, link, |value| (*left, value)),
            Stage::ScalarRight(link, right) => with_scalar(points, link, |value| (value, *right)),
            Stage::Filter(side, wanted) => side.filter(key, points, *wanted),
            Stage::Join(side) => side.join(key, points),
        }
    }
}

/// Applies an operator between the points of a series and a scalar.
fn with_scalar(points: &mut Vec<Point>, link: &Link<'_>, operands: impl Fn(f64) -> (f64, f64)) {
    points.retain_mut(|(_, value)| {
        apply(link.op, link.bool_result, operands(*value), *value).map(|result| *value = result).is_some()
    });
}

/// Applies an operator to two scalars. Comparisons return 0 or 1.
fn scalars(op: BinaryOp, left: f64, right: f64) -> f64 {
    apply(op, true, (left, right), left).unwrap_or(f64::NAN)
}

/// Applies an operator. A comparison without `bool` is a filter: it returns either `kept` or `None`. `kept` is the
/// value of the vector operand, or of the left one if both are vectors.
pub(super) fn apply(op: BinaryOp, bool_result: bool, (left, right): (f64, f64), kept: f64) -> Option<f64> {
    Some(match op {
        BinaryOp::Compare(compare) => match (compare.holds(&left, &right), bool_result) {
            (holds, true) => f64::from(u8::from(holds)),
            (true, false) => kept,
            (false, false) => return None,
        },
        BinaryOp::Add => left + right,
        BinaryOp::Subtract => left - right,
        BinaryOp::Multiply => left * right,
        // As in Loki, division by zero is NaN.
        BinaryOp::Divide | BinaryOp::Modulo if right == 0.0 => f64::NAN,
        BinaryOp::Divide => left / right,
        BinaryOp::Modulo => left % right,
        BinaryOp::Power => left.powf(right),
        // Set operators work on series, and the parser rejects them for scalars.
        BinaryOp::And | BinaryOp::Or | BinaryOp::Unless => return None,
    })
}
