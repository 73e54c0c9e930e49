//! The coordinator's part of a question: turns the merged groups into rows, and runs the later phases on them.

mod collector;

use std::sync::Arc;

use super::leaves::Leaves;
use super::series::Stop;
use crate::ast::Grouping;
use crate::error::EvalError;
use crate::groups::{Cell, Group, HASHES, Share};
use crate::question::{Branch, End, Machine, Measures, Program, Slot, Value};
use crate::summary::Summary;
use collector::{Collector, Grouped, RowSink};

/// The answer to a question.
#[derive(Debug, Default)]
pub struct Answered {
    /// The rows, with the requested columns.
    pub rows: Vec<Vec<Value>>,
    /// For each phase that ends with [`End::Top`] at the coordinator, its index and whether it has left out rows.
    pub cuts: Vec<(usize, bool)>,
    /// For each measure of values, its slot, the rows that it has read, and those without a readable value.
    pub reads: Vec<(Slot, u64, u64)>,
    /// Whether any line has passed the search and the first steps.
    pub has_lines: bool,
    /// The program to run instead, if the values of a measure had several units.
    pub again: Option<Program>,
}

/// Receives the key and the measures of a group.
type GroupSink<'a> = dyn FnMut(&[u8], &mut Measures) -> Result<(), Stop> + 'a;

pub(super) fn finish(program: &Program, columns: &[Slot], mut leaves: Leaves<'_>) -> Result<Answered, EvalError> {
    let (machine, budget, mut answered) = (Machine::new(program), leaves.budget, Answered::default());
    let mut collectors = Vec::from_iter(program.phases.iter().map(|phase| Collector::new(&phase.end, budget)));
    let (mut row, mut bytes) = (program.empty_row(), 0);
    for at in 0..collectors.len() {
        let [own, later @ ..] = &mut collectors[at..] else { continue };
        let sink: &mut RowSink<'_> = &mut |row, count| match later.first_mut() {
            Some(next) => machine.run(&program.phases[at + 1].steps, row, &mut |row| next.add(row, count)),
            None => (0..count).try_for_each(|_| {
                let cells = Vec::from_iter(columns.iter().map(|slot| row[usize::from(*slot)].clone()));
                bytes += cells.iter().map(|cell| size_of::<Value>() + cell.text().len()).sum::<usize>();
                answered.rows.push(cells);
                collector::check(bytes, budget)
            }),
        };
        match own {
            Collector::Stats(grouped) if at == 0 => {
                read_groups(program, &mut leaves, grouped, (&mut row, sink))?;
                answered.has_lines = grouped.has_rows;
            }
            _ if at == 0 => read_rows(program, &mut leaves, &mut row, &mut |row, count| {
                answered.has_lines = true;
                sink(row, count)
            })?,
            _ => answered.cuts.extend(own.drain(&mut row, sink)?.map(|is_cut| (at, is_cut))),
        }
    }
    for (at, collector) in collectors.iter().enumerate() {
        let Collector::Stats(grouped) = collector else { continue };
        for (index, (measure, tally)) in grouped.tallies().enumerate() {
            answered.reads.push((measure.into, tally.read, tally.unread));
            if let Some(unit) = tally.common_unit(measure.scale)
                && let End::Stats { measures, .. } =
                    &mut answered.again.get_or_insert_with(|| program.clone()).phases[at].end
            {
                measures[index].unit = Some(unit);
            }
        }
        // The units in later phases may follow from those in this one.
        if answered.again.is_some() {
            break;
        }
    }
    Ok(answered)
}

fn read_rows(
    program: &Program,
    leaves: &mut Leaves<'_>,
    row: &mut [Value],
    sink: &mut RowSink<'_>,
) -> Result<(), EvalError> {
    let branches = Branch::all(&Arc::new(program.for_nodes()));
    failure(visit(leaves, 0, &[], &mut |key, group| {
        branches[0].codec.decode(key, row);
        Ok(sink(row, group.rows)?)
    }))
}

/// Passes on a row for each group. Several aggregations are joined in as many parts as the memory needs.
fn read_groups(
    program: &Program,
    leaves: &mut Leaves<'_>,
    grouped: &mut Grouped<'_>,
    (row, sink): (&mut [Value], &mut RowSink<'_>),
) -> Result<(), EvalError> {
    let branches = Branch::all(&Arc::new(program.for_nodes()));
    grouped.focus = leaves.leaves[0].focus.clone();
    grouped.expect(&branches);
    let mut names = branches[0].codec.names();
    names.truncate(names.len() - usize::from(branches[0].distinct.is_some()));
    if let [only @ Branch { distinct: None, .. }] = &branches[..]
        && !names.is_empty()
    {
        return failure(visit(leaves, 0, &[], &mut |key, group| {
            only.codec.decode(key, row);
            grouped.finish(group, &[], row);
            Ok(sink(row, 1)?)
        }));
    }
    let mut parts = vec![Share { labels: Grouping::By(names), seed: 1, hashes: 0..HASHES }];
    while let Some(part) = parts.pop() {
        let shares = if part.hashes == (0..HASHES) { &[] } else { std::slice::from_ref(&part) };
        let joined = branches.iter().enumerate().try_for_each(|(at, branch)| {
            visit(leaves, at, shares, &mut |key, group| {
                branch.codec.decode(key, row);
                grouped.join(row, branch, group, at == 0);
                if grouped.fits() { Ok(()) } else { Err(Stop::Full) }
            })
        });
        let Err(Stop::Full) = joined else {
            failure(joined).and_then(|()| grouped.drain(row, sink))?;
            continue;
        };
        let width = (part.hashes.end - part.hashes.start) / PARTS;
        if grouped.clear() <= 1 || width == 0 {
            return Err(EvalError::MemoryMax(leaves.budget.undivided_bytes_max() as u64));
        }
        let starts = (0..PARTS).map(|at| part.hashes.start + at * width);
        parts.extend(starts.map(|start| Share { hashes: start..start + width, ..part.clone() }));
    }
    Ok(())
}

/// Calls `take` with the key and the measures of each group of an aggregation that is in all `shares`.
fn visit(leaves: &mut Leaves<'_>, at: usize, shares: &[Share], take: &mut GroupSink<'_>) -> Result<(), Stop> {
    leaves.for_each_pass(at, shares, &mut |groups, source| {
        source.visit(groups, &mut |key, group| {
            let mut counted = Measures::default();
            let measures = match group {
                Group::Counts(cells) => {
                    counted.rows = cells.first().map_or(0, |cell| cell.value.cast_signed().max(0).cast_unsigned());
                    &mut counted
                }
                Group::Samples([Cell { value: Some(Summary::Measures(measures)), .. }]) => measures,
                Group::Samples(_) | Group::Bytes(_) => &mut counted,
            };
            if measures.rows > 0 { take(key, measures) } else { Ok(()) }
        })
    })
}

fn failure(result: Result<(), Stop>) -> Result<(), EvalError> {
    result.map_err(|stop| match stop {
        Stop::Failed(error) => *error,
        Stop::Full => unreachable!("the join handles its own lack of memory"),
    })
}

/// The number of parts into which groups are divided if they need too much memory.
const PARTS: u64 = 4;
