//! Evaluates the operators and functions that use the results of range aggregations, series by series.
//!
//! An operator whose state exceeds its memory divides its own groups by a hash, and evaluates its input once for each of
//! these partitions. It asks the input only for the series of the partition, so that nodes can leave out the others.

mod aggregate;
mod binary;
mod choose;
mod collected;
mod matching;
mod reduce;

use logmesh_template::Interrupt;
use logmesh_template::regexes::{TextRegex, expand, expanded_len};

use super::leaves::Leaves;
use super::series::{Order, Point, Rank, Series, Sink, Stop};
use crate::ast::{Grouping, LabelReplace, VectorOp};
use crate::budget::Lease;
use crate::error::EvalError;
use crate::groups::{HASHES, Share, is_in_all, key};
use crate::inflation::Inflation;
use crate::plan::Root;
use crate::series_labels::SeriesLabels;
use aggregate::Fold;
pub(super) use binary::scalar;
use choose::Choice;
use collected::Collected;
use reduce::Reducer;

/// Passes the series of `root` to `sink`.
pub(super) fn evaluate(root: &Root, leaves: Leaves<'_>, sink: &mut Sink<'_>) -> Result<(), Stop> {
    let state_bytes_max = leaves.budget.bytes_max() / depth(root).max(1);
    Evaluation { steps: leaves.grid.len(), leaves, state_bytes_max, seeds: 0 }.stream(root, &[], sink)
}

struct Evaluation<'a> {
    leaves: Leaves<'a>,
    steps: usize,
    /// Maximum memory of one operator.
    state_bytes_max: usize,
    /// The number of seeds that operators have used for their hashes.
    seeds: u64,
}

/// Watches the memory of an operator for one partition.
struct Gauge {
    lease: Lease,
    bytes_max: usize,
    /// The limit instead of `bytes_max` if a smaller partition would not help.
    undivided_bytes_max: usize,
    is_divisible: bool,
    peak_bytes: usize,
}

impl Evaluation<'_> {
    /// Passes the series of `root` that are in all `shares` to `sink`.
    fn stream(&mut self, root: &Root, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        match root {
            // A scalar becomes a series without labels.
            Root::Literal(number) | Root::VectorOf(number) => self.constant(*number, shares, sink),
            Root::Binary { .. } => match scalar(root) {
                Some(number) => self.constant(number, shares, sink),
                None => self.binary(root, shares, sink),
            },
            Root::Leaf(at) => self.leaves.stream(*at, shares, sink),
            Root::Absent { leaf, labels } => self.absent(*leaf, labels, &mut only(shares, sink)),
            Root::Vector { op, parameter, grouping, of } => {
                let count = parameter.map_or(usize::MAX, |count| count as usize);
                let choice = |order| Choice::new(order, count, grouping, self.steps);
                match op {
                    VectorOp::Topk | VectorOp::ApproxTopk => {
                        self.choose(&choice(Order::GreatestFirst), of, shares, sink)
                    }
                    VectorOp::Bottomk => self.choose(&choice(Order::LeastFirst), of, shares, sink),
                    VectorOp::Sort => self.sort(Order::LeastFirst, of, shares, sink),
                    VectorOp::SortDesc => self.sort(Order::GreatestFirst, of, shares, sink),
                    VectorOp::Sum
                    | VectorOp::Min
                    | VectorOp::Max
                    | VectorOp::Avg
                    | VectorOp::Count
                    | VectorOp::Stdvar
                    | VectorOp::Stddev => self.fold((*op, grouping), of, shares, sink),
                }
            }
            Root::LabelReplace { of, replace, regex } => self.label_replace((replace, regex), of, shares, sink),
        }
    }

    fn constant(&self, number: f64, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        let points: Vec<Point> = (0..self.steps as u32).map(|step| (step, number)).collect();
        only(shares, sink)(Series::new(&[], &points))
    }

    fn absent(&mut self, leaf: usize, labels: &SeriesLabels, sink: &mut Sink<'_>) -> Result<(), Stop> {
        let mut is_absent = vec![true; self.steps];
        self.leaves.stream(leaf, &[], &mut |series| {
            series.points.iter().for_each(|(step, _)| is_absent[*step as usize] = false);
            Ok(())
        })?;
        let points: Vec<Point> =
            (0..).zip(is_absent).filter(|(_, absent)| *absent).map(|(step, _)| (step, 1.0)).collect();
        Series::new(&key::of(labels), &points).pass_to(sink)
    }

    /// Ranks series by their first values. Only instant queries, which have one, keep this order.
    fn sort(&mut self, order: Order, of: &Root, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        self.stream(of, shares, &mut |series| {
            sink(Series { rank: Rank { branch: 0, value: order.of(series.points[0].1) }, ..series })
        })
    }

    fn fold(
        &mut self,
        (op, grouping): (VectorOp, &Grouping),
        of: &Root,
        shares: &[Share],
        sink: &mut Sink<'_>,
    ) -> Result<(), Stop> {
        let of_input = |share: &Share| Share { labels: share.labels.after(grouping.clone()), ..share.clone() };
        let build = |this: &mut Self, shares: &[Share], gauge: &mut Gauge| {
            this.reduce(Fold::new(op, grouping, this.steps), of, shares, gauge)
        };
        let shares: Vec<Share> = shares.iter().map(of_input).collect();
        self.in_partitions(grouping, &shares, build, |_, fold, _| fold.finish(sink))
    }

    fn choose(&mut self, empty: &Choice<'_>, of: &Root, shares: &[Share], sink: &mut Sink<'_>) -> Result<(), Stop> {
        let (of_groups, others) = divide(shares, empty.grouping());
        let build =
            |this: &mut Self, shares: &[Share], gauge: &mut Gauge| this.reduce(empty.empty(), of, shares, gauge);
        let mut sink = only(&others, sink);
        self.in_partitions(empty.grouping(), &of_groups, build, |_, choice, _| choice.finish(&mut sink))
    }

    /// Evaluates `label_replace`. Its own partitions are by the new labels, so each of them needs the whole input.
    fn label_replace(
        &mut self,
        (replace, regex): (&LabelReplace, &TextRegex),
        of: &Root,
        shares: &[Share],
        sink: &mut Sink<'_>,
    ) -> Result<(), Stop> {
        let (of_input, of_output) = divide(shares, &Grouping::Without(vec![replace.target.clone()]));
        let build = |this: &mut Self, shares: &[Share], gauge: &mut Gauge| {
            let (mut replaced, mut scratch, mut inflation) = (Collected::default(), Vec::new(), Inflation::default());
            this.stream(of, &of_input, &mut |series| {
                let labels = replaced_labels(series.key, replace, regex, &mut inflation)?;
                let key = key::of(&labels);
                if is_in_all(shares, &key, &mut scratch) && !replaced.add(Series { key: &key, ..series }) {
                    let message = format!("label_replace results in several series with the labels {labels}");
                    return Err(EvalError::Matching(message).into());
                }
                gauge.check(replaced.size_bytes(), replaced.len())
            })?;
            Ok(replaced)
        };
        self.in_partitions(&Grouping::Without(Vec::new()), &of_output, build, |_, replaced, _| replaced.finish(sink))
    }

    /// Builds the state of an operator and passes it to `emit`, once for each partition by `labels`. Both get `shares` and
    /// the share of the partition. There is only one partition unless `build` stops with [`Stop::Full`].
    fn in_partitions<S>(
        &mut self,
        labels: &Grouping,
        shares: &[Share],
        build: impl Fn(&mut Self, &[Share], &mut Gauge) -> Result<S, Stop>,
        mut emit: impl FnMut(&mut Self, S, &[Share]) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        self.seeds += 1;
        let (seed, mut start, mut width) = (self.seeds, 0, HASHES);
        while start < HASHES {
            if Interrupt::is_raised_here() {
                return Err(EvalError::Interrupted.into());
            }
            let end = HASHES.min(start + width);
            let own = (end - start < HASHES).then(|| Share { labels: labels.clone(), seed, hashes: start..end });
            let shares: Vec<Share> = shares.iter().cloned().chain(own).collect();
            let mut gauge = Gauge {
                lease: self.leaves.budget.lease(),
                bytes_max: self.state_bytes_max,
                undivided_bytes_max: self.leaves.budget.undivided_bytes_max(),
                is_divisible: *labels != Grouping::By(Vec::new()) && width > HASHES / PARTITIONS_MAX,
                peak_bytes: 0,
            };
            match build(self, &shares, &mut gauge) {
                Ok(state) => emit(self, state, &shares)?,
                Err(Stop::Full) => {
                    width = (end - start).div_ceil(SPLIT);
                    continue;
                }
                Err(failed @ Stop::Failed(_)) => return Err(failed),
            }
            (start, width) = (end, if gauge.peak_bytes <= gauge.bytes_max / 3 { 2 * width } else { width });
        }
        Ok(())
    }
}

impl Gauge {
    /// Fails if a state of this size, with this number of groups, is too large.
    #[inline]
    fn check(&mut self, bytes: usize, groups: usize) -> Result<(), Stop> {
        self.peak_bytes = self.peak_bytes.max(bytes);
        if self.lease.cover(bytes) && bytes <= self.bytes_max {
            Ok(())
        } else if self.is_divisible && groups > 1 {
            Err(Stop::Full)
        } else if bytes > self.undivided_bytes_max {
            Err(EvalError::MemoryMax(self.undivided_bytes_max as u64).into())
        } else {
            Ok(())
        }
    }
}

/// Returns a sink that passes on only the series in all `shares`.
fn only<'a>(shares: &'a [Share], sink: &'a mut Sink<'_>) -> impl FnMut(Series<'_>) -> Result<(), Stop> + 'a {
    let mut scratch = Vec::new();
    move |series| if is_in_all(shares, series.key, &mut scratch) { sink(series) } else { Ok(()) }
}

/// Returns the shares that contain whole groups of `grouping`, and the others.
fn divide(shares: &[Share], grouping: &Grouping) -> (Vec<Share>, Vec<Share>) {
    shares.iter().cloned().partition(|share| grouping.includes(&share.labels))
}

/// Returns the greatest number of operators whose states exist at the same time.
fn depth(root: &Root) -> usize {
    match root {
        Root::Literal(_) | Root::VectorOf(_) | Root::Leaf(_) | Root::Absent { .. } => 0,
        Root::Vector { op: VectorOp::Sort | VectorOp::SortDesc, of, .. } => depth(of),
        Root::Vector { of, .. } | Root::LabelReplace { of, .. } => 1 + depth(of),
        Root::Binary { .. } => {
            let (first, links) = binary::chain(root);
            1 + links.iter().map(|link| depth(link.right)).fold(depth(first), usize::max)
        }
    }
}

fn replaced_labels(
    key: &[u8],
    replace: &LabelReplace,
    regex: &TextRegex,
    inflation: &mut Inflation,
) -> Result<SeriesLabels, EvalError> {
    let (labels, mut value) = (key::labels(key), String::new());
    let Some(found) = regex.groups(labels.value(&replace.source).unwrap_or_default()) else { return Ok(labels) };
    inflation.add(key.len() + expanded_len(&found, &replace.replacement), || key.len())?;
    expand(&found, &replace.replacement, &mut value);
    let others = labels.iter().filter(|(name, _)| *name != replace.target);
    let others = others.map(|(name, value)| (name.to_owned(), value.to_owned()));
    // As in PromQL, an empty replacement removes the label.
    let replaced = (!value.is_empty()).then(|| (replace.target.clone(), value));
    Ok(SeriesLabels::new(others.chain(replaced)))
}

/// Number of parts into which an operator divides a partition that is too large.
const SPLIT: u64 = 4;
/// An operator does not divide a partition that has at most this fraction of the hashes.
const PARTITIONS_MAX: u64 = 1 << 12;
