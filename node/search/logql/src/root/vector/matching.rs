//! Binary operators between two vectors. One side is kept by signature, the set of labels by which series are matched.
//! The series of the other side then pass one by one.
//!
//! The rules for matching series are those of PromQL
//! (<https://prometheus.io/docs/prometheus/latest/querying/operators/#vector-matching>). They apply to each step
//! separately, and a series without a value at a step does not take part.

use super::binary::{Link, apply};
use super::collected::{Collected, insert};
use crate::ast::{Grouping, MatchSide};
use crate::error::EvalError;
use crate::groups::{KeyList, Keys, key};
use crate::root::series::{Point, Series, Stop};
use crate::series_labels::SeriesLabels;

/// The side of an operator that is kept: the "one" side, or the side that a set operator tests.
pub(super) struct Side<'a> {
    link: Link<'a>,
    signatures: Keys,
    /// For each signature, the steps with a value.
    partners: Vec<Vec<(u32, Partner)>>,
    /// The keys of the series. Empty for set operators.
    members: KeyList,
    points: usize,
    scratch: Vec<u8>,
}

#[derive(Clone, Copy)]
struct Partner {
    member: u32,
    value: f64,
}

impl<'a> Side<'a> {
    pub(super) fn new(link: Link<'a>) -> Self {
        let (signatures, members) = (Keys::default(), KeyList::default());
        Self { link, signatures, partners: Vec::new(), members, points: 0, scratch: Vec::new() }
    }

    /// Adds a series. Fails if another one has its signature at the same step, unless the operator is a set operator.
    pub(super) fn add(&mut self, series: Series<'_>) -> Result<(), Stop> {
        let signature = self.signatures.place(key::project(series.key, &self.link.matching.labels, &mut self.scratch));
        if signature == self.partners.len() {
            self.partners.push(Vec::with_capacity(series.points.len()));
        }
        let (member, is_set) = (self.members.len() as u32, self.link.op.is_set());
        if !is_set {
            self.members.push(series.key);
        }
        for (step, value) in series.points {
            match insert(&mut self.partners[signature], (*step, Partner { member, value: *value })) {
                None => self.points += 1,
                Some(_) if is_set => {}
                Some(other) => return Err(self.duplicate(signature, [other.member, member]).into()),
            }
        }
        Ok(())
    }

    pub(super) fn size_bytes(&self) -> usize {
        let partners = size_of_val(&self.partners[..]) + self.points * size_of::<(u32, Partner)>();
        self.signatures.size_bytes() + self.members.size_bytes() + partners
    }

    /// Keeps only the points at whose steps this side has the signature of `key`. If `wanted` is false, keeps the others.
    pub(super) fn filter(&mut self, key: &[u8], points: &mut Vec<Point>, wanted: bool) {
        let signature = self.signature(key);
        points.retain(|(step, _)| self.partner(signature, *step).is_some() == wanted);
    }

    /// Applies the operator to the points of a series of the other side, if [`Link::keeps_labels`].
    pub(super) fn join(&mut self, key: &[u8], points: &mut Vec<Point>) {
        let signature = self.signature(key);
        points.retain_mut(|point| self.result(signature, *point).map(|(_, result)| point.1 = result).is_some());
    }

    /// Applies the operator to a series of the other side, and adds the results with their new labels to `joined`.
    pub(super) fn join_into(&mut self, series: Series<'_>, joined: &mut Collected) -> Result<(), Stop> {
        let (signature, matching) = (self.signature(series.key), self.link.matching);
        let result = |point: &Point| self.result(signature, *point).map(|(member, result)| (member, (point.0, result)));
        let results: Vec<(u32, Point)> = series.points.iter().filter_map(result).collect();
        for same in results.chunk_by(|one, other| one.0 == other.0) {
            let (key, rule) = match &matching.group {
                None => (
                    key::project(series.key, &matching.labels, &mut self.scratch).to_vec(),
                    "many-to-one matching must be explicit (group_left/group_right)",
                ),
                Some(group) => (
                    with_included(series.key, self.members.get(same[0].0 as usize), &group.include),
                    "grouping labels must ensure unique matches",
                ),
            };
            let points: Vec<Point> = same.iter().map(|(_, point)| *point).collect();
            if !joined.add(Series { key: &key, points: &points, rank: series.rank }) {
                let message = format!("multiple matches for labels {}: {rule}", key::labels(series.key));
                return Err(EvalError::Matching(message).into());
            }
        }
        Ok(())
    }

    fn signature(&mut self, key: &[u8]) -> Option<usize> {
        self.signatures.find(key::project(key, &self.link.matching.labels, &mut self.scratch))
    }

    fn partner(&self, signature: Option<usize>, step: u32) -> Option<Partner> {
        let partners = &self.partners[signature?];
        Some(partners[partners.binary_search_by_key(&step, |(step, _)| *step).ok()?].1)
    }

    /// Returns the series of this side that matches a point of the other side, and the result for both.
    fn result(&self, signature: Option<usize>, (step, value): Point) -> Option<(u32, f64)> {
        let partner = self.partner(signature, step)?;
        let (left, right) = if self.link.is_flipped() { (partner.value, value) } else { (value, partner.value) };
        Some((partner.member, apply(self.link.op, self.link.bool_result, (left, right), left)?))
    }

    fn duplicate(&self, signature: usize, members: [u32; 2]) -> EvalError {
        let side = if self.link.is_flipped() { "left" } else { "right" };
        let [first, second] = members.map(|member| key::labels(self.members.get(member as usize)));
        EvalError::Matching(format!(
            "found duplicate series for the match group {} on the {side} hand-side of the operation: [{first}, {second}]; \
             many-to-many matching not allowed: matching labels must be unique on one side",
            key::labels(self.signatures.get(signature)),
        ))
    }
}

impl Link<'_> {
    /// Returns whether the "many" side is the right operand.
    pub(super) fn is_flipped(&self) -> bool {
        self.matching.group.as_ref().is_some_and(|group| group.many == MatchSide::Right)
    }

    /// Returns whether a result has the labels of its series on the "many" side.
    pub(super) fn keeps_labels(&self) -> bool {
        match &self.matching.group {
            Some(group) => group.include.is_empty(),
            None => self.matching.labels == Grouping::Without(Vec::new()),
        }
    }

    /// Returns the labels in which the operands of a result, and the result itself, agree.
    pub(super) fn common_labels(&self) -> Grouping {
        let included = self.matching.group.iter().flat_map(|group| &group.include).cloned().collect();
        self.matching.labels.after(Grouping::Without(included))
    }
}

/// Returns the key of a result: the labels of the "many" side, and those that `group_left` or `group_right` copies from
/// the "one" side.
fn with_included(many: &[u8], one: &[u8], include: &[String]) -> Vec<u8> {
    let (many, one) = (key::labels(many), key::labels(one));
    let own = many.iter().filter(|(name, _)| !include.iter().any(|included| included == name));
    let included = include.iter().filter_map(|name| Some((name.clone(), one.value(name)?.to_owned())));
    key::of(&SeriesLabels::new(own.map(|(name, value)| (name.to_owned(), value.to_owned())).chain(included)))
}
