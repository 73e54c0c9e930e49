//! Finds what a comparison for drift leaves out although the user has asked for it.

use std::collections::BTreeSet;

use logmesh_base::record::metadata_pairs;
use logmesh_logql::FIELDS_MAX;

use super::DriftOptions;
use crate::compare::cells::Cells;
use crate::compare::choice::matching;
use crate::compare::profile::{Profile, Shape};
use crate::compare::unmatched::{UNMATCHED_MAX, nearest};
use crate::compare::{Choice, LINES_MIN, Parameter, Samples, Unmatched};

/// Returns the names that select none of the `known` fields, or only ones that are not compared. Few lines say too little about which fields exist.
pub(super) fn unmatched(
    known: &BTreeSet<String>,
    selection: &Cells<'_>,
    profile: &Profile,
    options: &DriftOptions,
) -> Vec<Unmatched> {
    if selection.lines.min(profile.whole.lines) < LINES_MIN {
        return Vec::new();
    }
    let (choice, saved) = (&options.choice, &profile.whole.fields);
    let known: BTreeSet<&str> = known.iter().map(String::as_str).collect();
    let mut all = choice.unmatched(&known, options.each.as_deref());
    let unused = choice.wanted().filter_map(|name| {
        let obstacles: Option<Vec<_>> =
            matching(name, &known).map(|it| obstacle(it, selection, profile, choice)).collect();
        Some(Unmatched::new(
            Parameter::Fields,
            name,
            format!("{name} is not compared, because {}", obstacles?.first()?),
        ))
    });
    all.extend(unused.take(UNMATCHED_MAX));
    let others = selection.fields.keys().copied().filter(|name| !saved.contains_key(*name)).collect();
    let lacking = saved.iter().filter(|(name, field)| {
        profile.is_file && field.shape != Shape::Unique && choice.allows(name) && selection.of(name).is_empty()
    });
    all.extend(lacking.take(UNMATCHED_MAX).filter_map(|(name, _)| {
        let near = nearest(name, &others)?;
        let summary = format!("the file had {name}, and the lines have {near}; check its header and --prefix");
        Some(Unmatched { nearest: Some(near.to_owned()), ..Unmatched::new(Parameter::Saved, name, summary) })
    }));
    all
}

/// Returns a report if lines have more fields than a query reads, unless the wanted ones are known by name.
pub(super) fn unread(samples: &Samples, profile: &Profile, choice: &Choice) -> Option<Unmatched> {
    let mut sources = samples.0[0].lines().flat_map(|line| &line.fields);
    let is_named = |choice: &Choice| !choice.is_open() && choice.wanted().all(|name| !name.ends_with('*'));
    let is_known = profile.is_file || is_named(choice) || is_named(&profile.choice);
    (!is_known && sources.any(|(_, pairs)| metadata_pairs(pairs).len() >= FIELDS_MAX)).then(|| {
        let advice = "give --fields full names, and name later ones in the query, as in | json age";
        Unmatched::new(
            Parameter::Query,
            "*",
            format!("only the first {FIELDS_MAX} fields of a line are read; {advice}"),
        )
    })
}

/// Returns why the values of a wanted field are not compared.
fn obstacle(field: &str, selection: &Cells<'_>, profile: &Profile, choice: &Choice) -> Option<&'static str> {
    let saved = profile.whole.fields.get(field);
    if !choice.allows(field) {
        Some("it is ignored, is the unit, or tells the two sets apart")
    } else if !profile.choice.allows(field) {
        Some("the baseline was saved without it")
    } else if profile.choice.is_deployment(field) || saved.is_some_and(|saved| saved.shape == Shape::Unique) {
        Some("it counts as an id, a time or a part of the deployment; give --fields its full name, also when you save")
    } else if saved.is_some_and(|saved| saved.shape.is_sparse(saved.present)) {
        Some("most of its values are rare texts; log a plain number or a coarser category")
    } else {
        (saved.is_none() && selection.of(field).is_empty()).then_some("its value is always missing")
    }
}
