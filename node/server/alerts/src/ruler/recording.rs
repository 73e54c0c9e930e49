//! Evaluates the recording rules of a group, for each time whose samples a receiver lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_logql::SeriesLabels;
use logmesh_protocol::query::Claim;
use logmesh_protocol::time::Timestamp;
use tokio::time::Instant;

use super::evaluation::{Evaluation, Failure, between, concurrently};
use super::memory::RuleMemory;
use crate::alert::{Observation, Pairs, Samples};
use crate::rule::Rule;
use crate::rule::kept::KEEP;
use crate::state::{GroupBytes, bytes_of};

/// Evaluates and writes the times in their order, until one must wait.
pub(super) async fn evaluate(turn: &Evaluation<'_>, rules: &mut [RuleMemory]) {
    let Some(first) = rules.iter().position(|rule| !rule.is_alert) else { return };
    let (receivers, key) = (&turn.ruler.parts.receivers, turn.loaded.stored.key());
    let newest = turn.time_of_query(first, turn.at);
    let times = receivers.times_to_record(&key, newest, turn.group.interval);
    if times.is_empty() {
        // Without a receiver, the rules still show whether they work.
        samples_at(turn, newest, Duration::MAX, rules).await;
    }
    let began = Instant::now();
    for at in times {
        let Some(series) = samples_at(turn, at, between(at, newest), rules).await else { return };
        receivers.write(Samples { group: key.clone(), at, series });
        if began.elapsed() >= (turn.group.interval / 2).clamp(CATCHING_UP_MIN, CATCHING_UP_MAX) {
            return;
        }
    }
}

/// Returns the samples of all rules, or `None` if a later turn may get better ones. `age` is how long they have waited.
async fn samples_at(
    turn: &Evaluation<'_>,
    at: Timestamp,
    age: Duration,
    rules: &mut [RuleMemory],
) -> Option<Vec<(Pairs, f64)>> {
    let indexes = (0..rules.len()).filter(|index| !rules[*index].is_alert);
    let observe = |index| async move {
        let began = Instant::now();
        (index, turn.observe(index, at, false).await, began.elapsed())
    };
    let mut results = concurrently(indexes.map(observe).collect::<Vec<_>>()).await;
    results.sort_by_key(|(index, ..)| *index);
    let (mut samples, mut must_wait, added) = (BTreeMap::new(), false, GroupBytes::default());
    for (index, result, took) in results {
        let (memory, is_young) = (&mut rules[index], age < WAITING_MAX);
        let outcome = match result {
            Ok(observation) => {
                // A sample cannot be corrected. But while a node stays away, waiting would only delay every sample.
                let since = &mut memory.alerts.incomplete_since;
                *since = (!observation.completeness.supports(Claim::Settled)).then(|| since.unwrap_or(turn.at));
                must_wait |= is_young && since.is_some_and(|since| between(since, turn.at) < WAITING_MAX);
                add_samples(&turn.group.rules[index], observation, turn.group.limit, &added, &mut samples)
            }
            Err(Failure::Postponed) => return None,
            Err(Failure::Passing(error)) => {
                must_wait |= is_young;
                Err(error)
            }
            Err(Failure::Lasting(error)) => Err(error),
        };
        memory.finish(turn.at, took.as_secs_f32(), outcome.as_ref().err().map(String::as_str));
        memory.quoted = outcome.err().and_then(|_| turn.quoted(index, at, None));
    }
    (!must_wait).then(|| samples.into_iter().collect())
}

/// Adds all samples of a rule, or none. `added` counts the labels that the rules of the group add to their series.
fn add_samples(
    rule: &Rule,
    observation: Observation,
    limit: usize,
    added: &GroupBytes,
    all: &mut BTreeMap<Pairs, f64>,
) -> Result<(), String> {
    let (count, mut own) = (observation.series.len(), BTreeMap::new());
    if limit > 0 && count > limit {
        return Err(format!("exceeded limit of {limit} with {count} series"));
    }
    added.add(count * bytes_of(rule.labels())).map_err(|error| error.to_string())?;
    for series in observation.series {
        let mut labels = series.labels;
        labels.extend(rule.labels().map(|(name, value)| (name.clone(), value.clone())));
        labels.insert("__name__".to_owned(), rule.name.clone());
        labels.retain(|name, value| !value.is_empty() && name != KEEP);
        if all.contains_key(&labels) || own.contains_key(&labels) {
            let labels = SeriesLabels::new(labels);
            return Err(format!("several series have the labels {labels} after those of the rule were applied"));
        }
        own.insert(labels, series.value);
    }
    all.append(&mut own);
    Ok(())
}

/// Maximum time for which a sample waits for a complete answer. It is evaluated again in the first turn after that.
const WAITING_MAX: Duration = Duration::from_secs(30);
/// Minimum time for which a turn may begin further samples. With less, a busy node would record fewer than become due
/// while it makes up for missed alerts.
const CATCHING_UP_MIN: Duration = Duration::from_secs(5);
/// Maximum time after which a turn begins no further sample, so that the next alerts are on time.
const CATCHING_UP_MAX: Duration = Duration::from_secs(30);
