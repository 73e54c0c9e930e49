//! Decides whether a query reports that lines are absent or too few. An incomplete answer could cause such a report.

use logmesh_logql::{BinaryOp, BinaryOperation, CompareOp, MetricExpr, RangeOp, VectorOp};

use super::ranges;

/// The direction in which missing records move a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Drift {
    None,
    Down,
    Up,
    /// Either way, as with ratios and quantiles. The other records are a fair sample for these.
    Unknown,
}

/// Returns whether missing records make series of `expr` appear.
pub(super) fn is_reported_by(expr: &MetricExpr) -> bool {
    match expr {
        MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => false,
        MetricExpr::Range(range) => range.op == RangeOp::AbsentOverTime,
        MetricExpr::Vector(aggregation) => is_reported_by(&aggregation.of),
        MetricExpr::LabelReplace(replace) => is_reported_by(&replace.of),
        MetricExpr::Binary(BinaryOperation { op: BinaryOp::Unless, left, right, .. }) => {
            is_reported_by(left) || ranges(right).iter().any(|range| range.op != RangeOp::AbsentOverTime)
        }
        MetricExpr::Binary(operation) => {
            let is_filter = matches!(operation.op, BinaryOp::Compare(_)) && !operation.bool_result;
            (is_filter && truth(operation) == Drift::Up)
                || is_reported_by(&operation.left)
                || is_reported_by(&operation.right)
        }
    }
}

/// Returns whether `expr` reports nothing but absence, so that further records can only remove its series.
pub(super) fn is_all_of(expr: &MetricExpr) -> bool {
    match expr {
        MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => true,
        MetricExpr::Range(range) => range.op == RangeOp::AbsentOverTime,
        MetricExpr::Vector(_) => false,
        MetricExpr::LabelReplace(replace) => is_all_of(&replace.of),
        MetricExpr::Binary(BinaryOperation { op, left, right, .. }) => {
            *op != BinaryOp::Unless && is_all_of(left) && is_all_of(right)
        }
    }
}

fn drift(expr: &MetricExpr) -> Drift {
    match expr {
        MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => Drift::None,
        // Older records have their copies, so a comparison with the past drifts only on its present side.
        MetricExpr::Range(range) if range.op == RangeOp::AbsentOverTime || range.offset.0 > 0 => Drift::None,
        MetricExpr::Range(range) if range.op.takes_lines() || range.op == RangeOp::SumOverTime => Drift::Down,
        MetricExpr::Range(_) => Drift::Unknown,
        MetricExpr::Vector(aggregation) if aggregation.op == VectorOp::Count => {
            if is_reported_by(&aggregation.of) {
                Drift::Up
            } else {
                Drift::Down
            }
        }
        MetricExpr::Vector(aggregation) => drift(&aggregation.of),
        MetricExpr::LabelReplace(replace) => drift(&replace.of),
        MetricExpr::Binary(operation) => drift_of_operation(operation),
    }
}

fn drift_of_operation(operation: &BinaryOperation) -> Drift {
    let (left, right) = (|| drift(&operation.left), || drift(&operation.right));
    match operation.op {
        BinaryOp::Compare(_) if operation.bool_result => truth(operation),
        BinaryOp::Compare(_) if matches!(*operation.left, MetricExpr::Literal(_)) => right(),
        BinaryOp::Compare(_) | BinaryOp::And | BinaryOp::Unless => left(),
        BinaryOp::Add | BinaryOp::Multiply | BinaryOp::Or => left().and(right()),
        BinaryOp::Subtract | BinaryOp::Divide => left().and(right().reversed()),
        BinaryOp::Modulo | BinaryOp::Power => Drift::Unknown,
    }
}

/// Returns [`Drift::Up`] if missing records make a comparison true, and [`Drift::Down`] if they make it false.
fn truth(operation: &BinaryOperation) -> Drift {
    let (left, right) = (drift(&operation.left), drift(&operation.right));
    let is_zero = |side: &MetricExpr| matches!(side, MetricExpr::Literal(0.0) | MetricExpr::VectorOf(0.0));
    match operation.op {
        BinaryOp::Compare(CompareOp::Greater | CompareOp::GreaterOrEqual) => left.and(right.reversed()),
        BinaryOp::Compare(CompareOp::Less | CompareOp::LessOrEqual) => right.and(left.reversed()),
        BinaryOp::Compare(CompareOp::Equal) if is_zero(&operation.left) || is_zero(&operation.right) => {
            left.and(right).reversed()
        }
        _ => Drift::Unknown,
    }
}

impl Drift {
    fn reversed(self) -> Self {
        match self {
            Self::Down => Self::Up,
            Self::Up => Self::Down,
            Self::None | Self::Unknown => self,
        }
    }

    /// Returns the drift of a sum.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, drift) | (drift, Self::None) => drift,
            _ if self == other => self,
            _ => Self::Unknown,
        }
    }
}
