//! Applies the results of a rule to its alerts, and notes when each of them fires.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use logmesh_api::alerts::preview::Period;
use logmesh_api::problems::to_the_second;
use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use parking_lot::Mutex;

use crate::alert::{Observed, Pairs};
use crate::rule::Rule;
use crate::state::{Answers, Change, Context, GroupBytes, Phase, RuleState, Usage, bytes_of};

/// A rule with its alerts so far. Clones share them.
#[derive(Clone)]
pub(super) struct Periods {
    rule: Arc<Rule>,
    /// The `limit` of the group.
    limit: usize,
    budget: Arc<Budget>,
    found: Arc<Mutex<Found>>,
}

/// The limits that all rules of the group share.
#[derive(Default)]
pub(super) struct Budget {
    /// Counts the labels in the periods.
    bytes: GroupBytes,
    /// Counts the steps of templates.
    usage: Usage,
}

#[derive(Default)]
struct Found {
    state: RuleState,
    periods: Vec<Period>,
    /// The index of the period of each firing alert.
    open: BTreeMap<Pairs, usize>,
}

impl Periods {
    pub(super) fn new(rule: Rule, limit: usize, budget: Arc<Budget>) -> Self {
        Self { rule: Arc::new(rule), limit, budget, found: Arc::default() }
    }

    pub(super) fn rule(&self) -> &Rule {
        &self.rule
    }

    /// Applies the series of successive times, at least one. Returns the last time, or why the rule cannot go on.
    pub(super) fn add(&self, results: impl Iterator<Item = (Timestamp, Vec<Observed>)>) -> Result<Timestamp, String> {
        let (found, answers) = (&mut *self.found.lock(), &Answers::default());
        let mut last = Timestamp::MIN;
        for (at, series) in results {
            // Records that are missing now were probably there at that time, so nothing waits for them.
            let observation = self.rule.observation_of(series, Completeness::default());
            let context = Context {
                at,
                limit: self.limit,
                gap_max: Duration::ZERO,
                external_url: "",
                answers,
                usage: &self.budget.usage.next(),
            };
            let stopped = |why: String| format!("the test has stopped at {}: {why}", to_the_second(at));
            let changes =
                found.state.step(&self.rule, &observation, &context).map_err(|error| stopped(error.to_string()))?;
            changes.into_iter().try_for_each(|change| found.note(change, at, &self.budget.bytes)).map_err(stopped)?;
            last = at;
        }
        Ok(last)
    }

    /// Returns the periods so far.
    pub(super) fn take(&self) -> Vec<Period> {
        std::mem::take(&mut self.found.lock().periods)
    }
}

impl Found {
    fn note(&mut self, Change { phase, mut alert }: Change, at: Timestamp, bytes: &GroupBytes) -> Result<(), String> {
        alert.labels.remove("alertname");
        match phase {
            Phase::Firing if self.periods.len() == PERIODS_MAX => {
                return Err(format!("alerts have fired {PERIODS_MAX} times"));
            }
            Phase::Firing => {
                bytes.add(bytes_of(&alert.labels)).map_err(|error| error.to_string())?;
                self.open.insert(alert.labels.clone(), self.periods.len());
                self.periods.push(Period {
                    labels: alert.labels,
                    active_at: rfc3339(alert.active_at),
                    fired_at: rfc3339(at),
                    resolved_at: None,
                    value: Some(alert.value).filter(|value| value.is_finite()),
                    finding: alert.annotations.remove("summary"),
                });
            }
            Phase::Resolved => {
                if let Some(period) = self.open.remove(&alert.labels).and_then(|index| self.periods.get_mut(index)) {
                    period.resolved_at = Some(rfc3339(at));
                }
            }
            Phase::Pending | Phase::Inactive => {}
        }
        Ok(())
    }
}

/// Maximum periods of a rule. The evaluation ends at the next one.
const PERIODS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule::Group;

    #[test]
    fn the_rules_of_a_test_share_the_steps_of_templates() {
        let group = "{name: g, rules: [{alert: A, expr: 'vector(1)', labels: {a: '{{ range 9999 }}{{ end }}'}}]}";
        let budget = Arc::default();
        let series = || vec![Observed { labels: Pairs::new(), value: 1.0, annotations: Pairs::new() }];
        let error = (0..500).find_map(|_| {
            let rule = Group::parse(group.as_bytes()).unwrap().rules.remove(0);
            Periods::new(rule, 0, Arc::clone(&budget)).add([(Timestamp::from_nanos(0), series())].into_iter()).err()
        });
        assert!(error.expect("a limit").contains("steps; simplify them"));
    }
}
