//! Tells which labels the alerts of a rule will have, before it is evaluated.

use logmesh_logql::{Expr, Grouping, MetricExpr, VectorOp};

use super::Rule;
use crate::alert::Pairs;
use crate::matchers::Matchers;
use crate::message::outgoing;

impl Rule {
    /// Tells whether all alerts of this rule in `tenant` match, or none. Returns `None` if that depends on the alert.
    pub(crate) fn decide(&self, tenant: &str, matchers: &Matchers) -> Option<bool> {
        let known = outgoing::labels(self.fixed_labels(), tenant);
        let is_absent = |name: &str| name == outgoing::TENANT_LABEL || !self.may_vary(name);
        matchers.decide(|name| known.get(name).map(String::as_str).or_else(|| is_absent(name).then_some("")))
    }

    /// Returns the labels that are equal in all alerts.
    fn fixed_labels(&self) -> Pairs {
        let mut labels = Pairs::new();
        labels.extend(self.labels().map(|(name, value)| (name.clone(), value.clone())));
        labels.retain(|_, value| !is_template(value));
        labels.insert("alertname".to_owned(), self.name.clone());
        labels
    }

    /// Returns whether a template or a series may give a value to a label.
    fn may_vary(&self, label: &str) -> bool {
        if let Some((_, value)) = self.labels().filter(|(name, _)| *name == label).last() {
            return is_template(value);
        }
        (self.condition.is_some() && OF_CONDITIONS.contains(&label))
            || matches!(&self.expr, Expr::Metric(metric) if may_have(metric, label))
    }
}

fn is_template(text: &str) -> bool {
    text.contains("{{")
}

fn may_have(expr: &MetricExpr, label: &str) -> bool {
    let keeps = |grouping: &Grouping| match grouping {
        Grouping::By(names) => names.iter().any(|name| name == label),
        Grouping::Without(names) => names.iter().all(|name| name != label),
    };
    match expr {
        MetricExpr::Literal(_) | MetricExpr::VectorOf(_) => false,
        MetricExpr::Range(range) => range.grouping.as_ref().is_none_or(keeps),
        MetricExpr::Vector(of) => {
            let selects = of.op.takes_parameter() || matches!(of.op, VectorOp::Sort | VectorOp::SortDesc);
            (selects || of.grouping.as_ref().is_some_and(keeps)) && may_have(&of.of, label)
        }
        MetricExpr::LabelReplace(replace) => replace.target == label || may_have(&replace.of, label),
        MetricExpr::Binary(operation) => may_have(&operation.left, label) || may_have(&operation.right, label),
    }
}

/// The labels that conditions add to those of their query.
const OF_CONDITIONS: [&str; 2] = ["pattern", "field"];
