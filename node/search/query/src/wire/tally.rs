//! Adds up the units of an experiment. The sums are exact, so they do not depend on the division into shards and passes.

use std::collections::BTreeMap;

use logmesh_experiment::{Arm, Counts, Coverage, Defect, Lines, Measure, Names, Sample, Unit, Units};
use logmesh_logql::{Moments, usual_spelling};
use serde::{Deserialize, Serialize};

/// The sums over some units.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// The sums for each variant and group.
    cells: BTreeMap<[String; 2], Cell>,
    mixed_units: u64,
    /// The sums of these units for the variant that they saw first. Only the coordinator joins, so no message needs them.
    #[serde(skip)]
    mixed: BTreeMap<String, Cell>,
    defects: BTreeMap<(usize, Defect), u64>,
    /// The use of the lines of each outcome.
    coverage: BTreeMap<usize, Coverage>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Cell {
    units: u64,
    outcomes: Vec<Moments>,
}

impl Tally {
    /// Adds the units of a shard.
    pub(crate) fn add(&mut self, units: &Units, measures: &[Measure], names: &Names) {
        let [variants, groups] = names.lists();
        let empty = Cell { units: 0, outcomes: vec![Moments::default(); measures.len()] };
        let (mut mixed, mut cells) = (vec![empty.clone(); variants.len()], vec![empty; variants.len() * groups.len()]);
        for unit in units.iter() {
            let cell = match unit.variant_and_group() {
                Some([variant, group]) => cells.get_mut(usize::from(variant) * groups.len() + usize::from(group)),
                None => mixed.get_mut(usize::from(unit.first_variant())),
            };
            cell.into_iter().for_each(|cell| cell.add(unit, measures));
        }
        for (variant, cell) in variants.iter().zip(&mixed).filter(|(_, cell)| cell.units > 0) {
            self.mixed_units += cell.units;
            self.mixed.entry(variant.clone()).or_default().merge(cell);
        }
        for (at, cell) in cells.iter().enumerate().filter(|(_, cell)| cell.units > 0) {
            let key = [variants[at / groups.len()].clone(), groups[at % groups.len()].clone()];
            self.cells.entry(key).or_default().merge(cell);
        }
        units.defects().for_each(|(key, count)| *self.defects.entry(key).or_default() += count);
        (0..measures.len()).for_each(|at| self.coverage.entry(at).or_default().merge(units.coverage(at, names)));
    }

    /// Adds the lines of an outcome that a scan has read.
    pub(crate) fn add_read(&mut self, outcome: usize, lines: Lines) {
        self.coverage.entry(outcome).or_default().read.add(lines);
    }

    /// Adds the sums over other units.
    pub(crate) fn merge(&mut self, other: Self) {
        other.cells.into_iter().for_each(|(key, cell)| self.cells.entry(key).or_default().merge(&cell));
        other.defects.into_iter().for_each(|(key, count)| *self.defects.entry(key).or_default() += count);
        self.mixed_units += other.mixed_units;
        other.mixed.into_iter().for_each(|(name, cell)| self.mixed.entry(name).or_default().merge(&cell));
        other.coverage.into_iter().for_each(|(at, coverage)| self.coverage.entry(at).or_default().merge(coverage));
    }

    /// Returns the approximate size in memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.cells.iter().map(|([variant, group], cell)| variant.len() + group.len() + 256 * cell.outcomes.len()).sum()
    }

    /// Returns the input of the report.
    pub(crate) fn into_counts(mut self, outcomes: usize, has_groups: bool, is_complete: bool) -> Counts {
        let (mut variants, mut groups) = (BTreeMap::<String, Cell>::new(), BTreeMap::<String, BTreeMap<_, _>>::new());
        for ([variant, group], cell) in self.cells {
            variants.entry(variant.clone()).or_default().merge(&cell);
            if has_groups {
                groups.entry(group).or_default().insert(variant, cell.to_arm());
            }
        }
        if !self.mixed.is_empty() {
            variants.iter().for_each(|(name, cell)| self.mixed.entry(name.clone()).or_default().merge(cell));
        }
        Counts {
            coverage: (0..outcomes).map(|at| self.coverage.remove(&at).unwrap_or_default()).collect(),
            alike_variants: alike(variants.keys()),
            variants: variants.into_iter().map(|(name, cell)| (name, cell.to_arm())).collect(),
            groups,
            mixed_units: self.mixed_units,
            with_mixed_units: self.mixed.into_iter().map(|(name, cell)| (name, cell.to_arm())).collect(),
            defects: self.defects,
            is_incomplete: !is_complete,
        }
    }
}

impl Cell {
    #[inline]
    fn add(&mut self, unit: Unit<'_>, measures: &[Measure]) {
        self.units += 1;
        for (at, moments) in self.outcomes.iter_mut().enumerate() {
            match unit.value(at) {
                Some(value) => moments.add(value),
                None => moments.count += u64::from(measures[at] != Measure::Mean),
            }
        }
    }

    fn merge(&mut self, other: &Self) {
        self.units += other.units;
        self.outcomes.resize(other.outcomes.len(), Moments::default());
        self.outcomes.iter_mut().zip(&other.outcomes).for_each(|(moments, more)| moments.merge(more));
    }

    fn to_arm(&self) -> Arm {
        let sample = |moments: &Moments| Sample {
            count: moments.count,
            mean: moments.sum.mean(moments.count),
            variance: moments.variance(),
        };
        Arm { units: self.units, outcomes: self.outcomes.iter().map(sample).collect() }
    }
}

/// Returns two names that differ only in their case, in white space around them, or as `1` and `1.0` do.
fn alike<'a>(mut names: impl Iterator<Item = &'a String>) -> Option<[String; 2]> {
    let mut known = BTreeMap::new();
    names.find_map(|name| {
        let other = known.insert(usual_spelling(name.trim().to_lowercase().as_bytes()).into_owned(), name)?;
        Some([other.clone(), name.clone()])
    })
}
