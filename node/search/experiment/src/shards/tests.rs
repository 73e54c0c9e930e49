//! Checks that every way to join random lines gives the result of a plain join.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::SHARDS;

const MEASURES: [Measure; 3] = [Measure::Rate, Measure::Sum, Measure::Mean];

#[derive(Clone, Debug)]
struct Line {
    id: u64,
    source: usize,
    /// Unit, variant and group.
    keys: [String; 3],
    time: i64,
    value: f64,
}

/// The variant and group of each unit, and the bits of its values, in ascending order. A unit in several variants has only
/// the first.
type Joined = Vec<Result<([String; 2], [Option<u64>; 3]), String>>;

#[test]
fn one_node_joins_in_one_pass_or_in_several() {
    let lines = lines();
    for (bytes_max, is_divided) in [(usize::MAX, false), (100_000, true)] {
        let (mut joined, mut first, mut passes) = (Vec::new(), 0, 0);
        while first < SHARDS {
            let shards = record(&lines, Shards::new(&MEASURES, 7, first, true), bytes_max).unwrap();
            (first, passes) = (shards.kept().end, passes + 1);
            let (names, shards) = shards.finish();
            for shard in shards {
                let Shard::Joined(units) = shard else { panic!("{shard:?}") };
                joined.extend(rows(&units, &names));
            }
        }
        joined.sort();
        assert!(joined == plain(&lines) && (passes > 2) == is_divided, "{passes} passes");
    }
}

#[test]
fn the_lists_of_nodes_that_share_lines_count_each_line_once() {
    let (lines, names, mut shards) = (lines(), Names::default(), vec![Vec::new(); SHARDS]);
    for part in [&lines[..20_000], &lines[15_000..]] {
        let (theirs, listed) = record(part, Shards::new(&MEASURES, 7, 0, false), usize::MAX).unwrap().finish();
        let numbers = names.adopt(&theirs.lists()).unwrap();
        for shard in listed {
            let Shard::Listed(lists) = shard else { panic!("{shard:?}") };
            for mut list in lists {
                list.renumber(&numbers);
                shards[list.shard()].push(list);
            }
        }
    }
    assert!(shards.iter().any(|lists| Units::join(&MEASURES, &names, lists.clone(), false).is_none()));
    let join = |lists| rows(&Units::join(&MEASURES, &names, lists, true).unwrap(), &names);
    let mut joined = Vec::from_iter(shards.into_iter().flat_map(join));
    joined.sort();
    assert!(joined == plain(&lines));
}

#[test]
fn units_and_lines_that_do_not_count_are_counted() {
    // Each line has its source, unit, variant, time and value. The unit 3 is in two variants.
    let lines = "0,1,a,5,0 0,2,b,5,0 0,3,a,5,0 0,3,b,5,0 0,4,b,5,0 \
                 2,1,,4,1 2,1,,5,1 2,1,,6,NaN 2,2,,4,1 2,3,,6,1 2,4,,6,NaN 2,8,,6,1 2,8,,7,1 2,9,,6,1";
    let line = |(id, text): (u64, &str)| {
        let parts = Vec::from_iter(text.split(','));
        let keys = [parts[1], parts[2], ""].map(str::to_owned);
        Line {
            id,
            source: parts[0].parse().unwrap(),
            keys,
            time: parts[3].parse().unwrap(),
            value: parts[4].parse().unwrap(),
        }
    };
    let lines = Vec::from_iter((0..).zip(lines.split(' ')).map(line));
    for joins in [true, false] {
        let (names, shards) = record(&lines, Shards::new(&MEASURES, 7, 0, joins), usize::MAX).unwrap().finish();
        let (mut all, mut exposed) = (crate::Coverage::default(), 0);
        for shard in shards {
            let units = match shard {
                Shard::Joined(units) => units,
                Shard::Listed(lists) => Units::join(&MEASURES, &names, lists, true).unwrap(),
            };
            all.merge(units.coverage(1, &names));
            exposed += units.iter().count();
        }
        assert_eq!((exposed, all.unmatched_units, all.early_units, all.units["a"], all.units["b"]), (4, 2, 1, 1, 0));
        assert!(all.before.values().sum::<u64>() >= all.early_units);
        assert_eq!(["a", "b"].map(|name| (all.values[name].usable, all.values[name].left_out)), [(1, 1), (0, 1)]);
    }
}

#[test]
fn limits_are_errors() {
    let shards = || Shards::new(&MEASURES, 7, 0, true);
    assert_eq!(record(&lines(), shards(), 100).err(), Some(JoinError::Memory));
    for (key, max, error) in [(1, crate::VARIANTS_MAX, JoinError::Variants), (2, crate::GROUPS_MAX, JoinError::Groups)]
    {
        let mut lines = Vec::from_iter(lines().into_iter().filter(|line| line.source == 0).take(max + 1));
        lines.iter_mut().for_each(|line| line.keys[key] = line.id.to_string());
        assert!(record(&lines[..max], shards(), usize::MAX).is_ok());
        assert_eq!(record(&lines, shards(), usize::MAX).err(), Some(error));
    }
}

/// Returns lines with many equal times. Their sums are exact as floating-point numbers.
fn lines() -> Vec<Line> {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let line = |id| {
        let unit = random.random_range(0..3000);
        let keys = [unit, (unit + i32::from(random.random_bool(0.02))) % 3, random.random_range(0..4)];
        let (source, time, value) = (random.random_range(0..4), random.random_range(-3..3), random.random_range(-9..9));
        Line { id, source, keys: keys.map(|key| key.to_string()), time, value: f64::from(value) / 4.0 }
    };
    (0..40_000).map(line).collect()
}

fn record(lines: &[Line], shards: Shards, bytes_max: usize) -> Result<Shards, JoinError> {
    for source in 0..=MEASURES.len() {
        let mut recorder = shards.recorder(source);
        for line in lines.iter().filter(|line| line.source == source) {
            match source {
                0 => recorder.expose(line.keys.each_ref().map(String::as_bytes), line.time)?,
                _ => recorder.observe(line.keys[0].as_bytes(), line.time, line.value, line.id),
            }
        }
        recorder.finish();
        shards.shrink(|bytes| bytes <= bytes_max)?;
    }
    Ok(shards)
}

fn rows(units: &Units, names: &Names) -> Joined {
    let lists = names.lists();
    let row = |unit: crate::Unit<'_>| {
        let pair = unit.variant_and_group().ok_or_else(|| lists[0][usize::from(unit.first_variant())].clone())?;
        let values = [0, 1, 2].map(|at| unit.value(at).map(f64::to_bits));
        Ok(([0, 1].map(|list| lists[list][usize::from(pair[list])].clone()), values))
    };
    units.iter().map(row).collect()
}

fn plain(lines: &[Line]) -> Joined {
    let (mut units, mut joined) = (BTreeMap::<&str, Vec<&Line>>::new(), Vec::new());
    lines.iter().for_each(|line| units.entry(&line.keys[0]).or_default().push(line));
    for lines in units.values() {
        let of = |source| lines.iter().filter(move |line| line.source == source);
        let Some(first) = of(0).min_by_key(|line| (line.time, &line.keys[1..])) else { continue };
        let value = |at: usize| {
            let values = Vec::from_iter(of(at + 1).filter(|line| line.time >= first.time).map(|line| line.value));
            let sum = values.iter().fold(0.0, |sum, value| sum + value);
            (!values.is_empty()).then(|| [1.0, sum, sum / values.len() as f64][at].to_bits())
        };
        let is_plain = of(0).all(|line| line.keys[1] == first.keys[1]);
        let row = ([first.keys[1].clone(), first.keys[2].clone()], [0, 1, 2].map(value));
        joined.push(if is_plain { Ok(row) } else { Err(first.keys[1].clone()) });
    }
    joined.sort();
    joined
}
