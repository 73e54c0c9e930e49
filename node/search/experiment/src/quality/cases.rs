//! Joins the predictions and outcomes of one shard. The result depends neither on the order of the lines nor on their copies.

use std::hint::black_box;

use serde::{Deserialize, Serialize};

use super::question::Task;
use super::scan::{CLASSES, GROUPS, VERSIONS};
use crate::partition::{PIECE_EVENTS_MAX, place_of};

/// The predictions of a shard, and their labels.
#[derive(Debug)]
pub struct Cases {
    list: CaseList,
    task: Task,
    /// Whether an outcome becomes a label at once. Otherwise, it stays in the list.
    labels_at_once: bool,
    /// The index of the first case at or after each [place](place_of). Empty until the cases are sorted.
    starts: Vec<u32>,
    /// The time and the label of the latest outcome of each case.
    labels: Vec<(i64, f64)>,
}

/// Predictions and outcomes of one shard, as nodes send them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CaseList {
    shard: u8,
    cases: Vec<Case>,
    outcomes: Vec<Outcome>,
}

/// A prediction, or one place of a ranking. It has no padding, so that ten million fit into the default memory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[repr(C, packed)]
pub(super) struct Case {
    pub(super) id: u64,
    /// The bits of the score or the number, or the hash of the item.
    pub(super) value: u64,
    pub(super) version: u8,
    pub(super) group: u8,
    /// The predicted class, or the place of the item.
    pub(super) class: u8,
    pub(super) step: u8,
    /// The fold of the unit, or [`CONFLICT`].
    pub(super) fold: u8,
}

/// A line with a label.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) id: u64,
    /// The hash of the item of a ranking.
    pub(super) item: u64,
    pub(super) time: i64,
    /// The number of the class, the number, or the relevance.
    pub(super) label: f64,
}

/// The result of the join for one prediction.
#[derive(Clone, Copy, Debug)]
pub(super) enum Truth {
    /// Its lines contradict each other, or its latest outcomes do.
    Conflict,
    Missing,
    /// The number of the class, or the number.
    Label(f64),
    /// The NDCG and the reciprocal rank.
    Ranked([f64; 2]),
}

impl Cases {
    pub(super) fn new(task: Task, shard: u8, joins: bool) -> Self {
        let (list, labels_at_once) = (CaseList { shard, ..CaseList::default() }, joins && task != Task::Ranking);
        Self { list, task, labels_at_once, starts: Vec::new(), labels: Vec::new() }
    }

    /// Joins the lists that all scans have returned for one shard.
    pub fn join(task: Task, lists: &[CaseList]) -> Self {
        let mut all = Self::new(task, 0, true);
        lists.iter().for_each(|list| all.add_cases(0, &list.cases));
        lists.iter().for_each(|list| all.add_outcomes(0, &list.outcomes));
        all
    }

    /// Returns lists that each fit into a message. The scan must not join.
    pub fn into_lists(self) -> Vec<CaseList> {
        let empty = || CaseList { shard: self.list.shard, ..CaseList::default() };
        let cases = self.list.cases.chunks(PIECE_EVENTS_MAX).map(|part| CaseList { cases: part.to_vec(), ..empty() });
        let outcomes = self.list.outcomes.chunks(PIECE_EVENTS_MAX);
        cases.chain(outcomes.map(|part| CaseList { outcomes: part.to_vec(), ..empty() })).collect()
    }

    /// Returns the size in memory. It includes the labels before they exist, because all shards get them at once.
    pub(super) fn size_bytes(&self) -> usize {
        let joined = size_of::<Case>() + size_of::<(i64, f64)>() + size_of::<u32>().div_ceil(CASES_PER_PLACE);
        self.list.size_bytes().max(usize::from(self.labels_at_once) * self.list.cases.len() * joined)
    }

    pub(super) fn add_cases(&mut self, _shard: u8, cases: &[Case]) {
        extend(&mut self.list.cases, cases);
    }

    pub(super) fn add_outcomes(&mut self, _shard: u8, outcomes: &[Outcome]) {
        if !self.labels_at_once {
            return extend(&mut self.list.outcomes, outcomes);
        }
        self.sort();
        let (cases, starts) = (&self.list.cases, &self.starts);
        let start = |outcome: &Outcome| starts[place_of(outcome.id, starts.len())] as usize;
        // These loads overlap, unlike those between the branches of a search.
        let load = |at: usize| cases.get(at).map_or(0, |case| case.id ^ self.labels[at].0 as u64);
        black_box(outcomes.iter().map(start).fold(0, |all, at| all ^ load(at) ^ load(at + CASES_PER_PLACE - 1)));
        for outcome in outcomes {
            let near = cases[start(outcome)..].iter().zip(&mut self.labels[start(outcome)..]);
            for (_, (time, label)) in
                near.take_while(|(case, _)| { case.id } <= outcome.id).filter(|(case, _)| { case.id } == outcome.id)
            {
                if outcome.time > *time {
                    (*time, *label) = (outcome.time, outcome.label);
                } else if outcome.time == *time && outcome.label != *label {
                    *label = f64::NAN;
                }
            }
        }
    }

    /// Calls `take` for each prediction. `top` is the number of places of a ranking.
    #[inline]
    pub(super) fn for_each(mut self, top: usize, mut take: impl FnMut(Case, Truth)) {
        self.sort();
        if self.task == Task::Ranking {
            return self.for_each_ranking(top, take);
        }
        for (case, (time, label)) in self.list.cases.into_iter().zip(self.labels) {
            let truth = if time == NEVER { Truth::Missing } else { Truth::Label(label) };
            take(case, if case.fold == CONFLICT || label.is_nan() { Truth::Conflict } else { truth });
        }
    }

    fn for_each_ranking(self, top: usize, mut take: impl FnMut(Case, Truth)) {
        let CaseList { cases, mut outcomes, .. } = self.list;
        // The latest outcome of an item counts, and the most relevant one among those of one time.
        outcomes.sort_unstable_by_key(|it| (it.id, it.item, !it.time, !it.label.abs().to_bits()));
        outcomes.dedup_by_key(|outcome| (outcome.id, outcome.item));
        let (discounts, mut ideal) = (Vec::from_iter((0..top).map(|at| 1.0 / (at as f64 + 2.0).log2())), Vec::new());
        for ranking in cases.chunk_by(|one, other| (one.id, one.version) == (other.id, other.version)) {
            let id = ranking[0].id;
            let rest = &outcomes[outcomes.partition_point(|outcome| outcome.id < id)..];
            let own = &rest[..rest.partition_point(|outcome| outcome.id == id)];
            let truth = match own {
                _ if ranking.iter().any(|case| case.fold == CONFLICT) => Truth::Conflict,
                [] => Truth::Missing,
                _ => Truth::Ranked(judge_ranking(ranking, own, &discounts, &mut ideal)),
            };
            take(ranking[0], truth);
        }
    }

    /// Sorts the cases by id, keeps one for each version, and prepares the search. Does nothing the second time.
    fn sort(&mut self) {
        if !self.starts.is_empty() {
            return;
        }
        let (cases, is_ranking) = (&mut self.list.cases, self.task == Task::Ranking);
        let key = |case: &Case| (case.id, case.version, if is_ranking { case.class } else { 0 });
        cases.sort_unstable_by_key(|case| case.id);
        cases.chunk_by_mut(|one, other| { one.id } == { other.id }).for_each(|run| run.sort_unstable_by_key(key));
        cases.dedup_by(|other, kept| {
            let is_same = key(other) == key(kept);
            if is_same {
                let is_equal = (other.value, other.group, other.class) == (kept.value, kept.group, kept.class);
                kept.fold = if is_equal { kept.fold.max(other.fold) } else { CONFLICT };
                kept.step = kept.step.min(other.step);
            }
            is_same
        });
        cases.shrink_to_fit();
        let places = cases.len() / CASES_PER_PLACE + 1;
        self.starts.reserve_exact(places);
        for (at, case) in cases.iter().enumerate() {
            self.starts.resize(place_of(case.id, places) + 1, at as u32);
        }
        self.starts.resize(places, cases.len() as u32);
        self.labels = vec![(NEVER, 0.0); if is_ranking { 0 } else { cases.len() }];
    }
}

impl CaseList {
    /// Returns the index of the shard.
    pub fn shard(&self) -> usize {
        self.shard.into()
    }

    /// Returns the size in memory.
    pub fn size_bytes(&self) -> usize {
        self.cases.capacity() * size_of::<Case>() + self.outcomes.capacity() * size_of::<Outcome>()
    }

    /// Replaces the numbers of names by the result of [`Names::adopt`](crate::Names::adopt).
    pub fn renumber(&mut self, task: Task, numbers: &[Vec<u8>; 3]) {
        let new = |list: usize, old: u8| numbers[list].get(usize::from(old)).copied().unwrap_or(0);
        for case in &mut self.cases {
            (case.version, case.group) = (new(VERSIONS, case.version), new(GROUPS, case.group));
        }
        if task == Task::Class {
            self.cases.iter_mut().for_each(|case| case.class = new(CLASSES, case.class));
            self.outcomes.iter_mut().for_each(|outcome| outcome.label = new(CLASSES, outcome.label as u8).into());
        }
    }
}

/// Returns the NDCG with linear gains, and the reciprocal rank. `outcomes` are sorted by their items. `ideal` is a buffer.
fn judge_ranking(ranking: &[Case], outcomes: &[Outcome], discounts: &[f64], ideal: &mut Vec<f64>) -> [f64; 2] {
    let (mut gain, mut reciprocal) = (0.0, 0.0_f64);
    for (place, (case, discount)) in ranking.iter().zip(discounts).enumerate() {
        let item = case.value;
        if let Ok(at) = outcomes.binary_search_by_key(&item, |outcome| outcome.item)
            && outcomes[at].label > 0.0
            && ranking[..place].iter().all(|earlier| { earlier.value } != item)
        {
            gain += outcomes[at].label * discount;
            reciprocal = reciprocal.max(1.0 / (place + 1) as f64);
        }
    }
    ideal.clear();
    ideal.extend(outcomes.iter().map(|outcome| outcome.label));
    ideal.sort_unstable_by(|one, other| other.total_cmp(one));
    let best: f64 = ideal.iter().zip(discounts).map(|(relevance, discount)| relevance * discount).sum();
    [if best > 0.0 { gain / best } else { 0.0 }, reciprocal]
}

/// Appends to a list. It grows in small steps, because all shards grow at about the same time.
fn extend<T: Copy>(list: &mut Vec<T>, more: &[T]) {
    if list.len() + more.len() > list.capacity() {
        list.reserve_exact(more.len() + list.len() / 4);
    }
    list.extend_from_slice(more);
}

/// The fold of a case whose lines contradict each other. It is greater than all others.
const CONFLICT: u8 = u8::MAX;
/// The time of the label of a case without an outcome.
const NEVER: i64 = i64::MIN;
/// Mean number of cases that a search passes.
const CASES_PER_PLACE: usize = 4;
