//! Rules out extents and slices by the indexes of the extents, whose heads a window index has. Reads no header.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use logmesh_base::condition::Condition;

use super::FEW_PARTS;
use crate::id_stripes::StripeReader;
use crate::index::DetachedIndex;
use crate::keys::IndexPage;
use crate::partial::Sliced;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::outcome::Findings;
use crate::scan::plan::Planner;
use crate::scan::skip::Verdict;
use crate::sort_rows::label_of;
use crate::window_index::{Names, STRIPED_EXTENTS_MIN, WindowIndex};

/// Names and values of labels, each with the ascending numbers of the streams that have it in any case.
type Labelled<'a> = BTreeMap<(&'a str, &'a str), Vec<u32>>;

/// Asks the indexes if the scan searches for an id, or filters by a label of few streams. Other conditions rule out too little.
pub(super) fn rule_out(
    planner: &Planner<'_>,
    index: &WindowIndex<'_>,
    (needed, sliced): (&mut [bool], &mut BTreeMap<usize, Sliced>),
    findings: &mut Findings,
) -> Option<()> {
    let (Planner { view, request, skipper, .. }, cover, mut labelled) = (planner, &index.cover, Labelled::new());
    let is_asked = |at: &u32| needed[*at as usize] && (skipper.has_id() || sliced.contains_key(&(*at as usize)));
    let (numbers, mut heads) = (Vec::from_iter((0..needed.len() as u32).filter(is_asked)), Vec::new());
    let tests_labels = request.condition.is_some_and(|condition| add_labels(condition, &mut labelled) > 0);
    let names = (tests_labels && !numbers.is_empty()).then(|| index.names()).flatten();
    find_streams(index, names.as_ref().filter(|_| !sliced.is_empty()), &mut labelled)?;
    if !skipper.has_id() && labelled.values().all(|streams| streams.len() * FEW_PARTS > index.stream_count as usize) {
        return Some(());
    }
    index.items(IndexPage::Heads, &numbers, |at, head| {
        heads.push((numbers[at] as usize, head.to_vec()));
        Some(())
    })?;
    let read_stripe = |number| index.stripe(number);
    let stripes = (skipper.has_id() && numbers.len() >= STRIPED_EXTENTS_MIN).then(|| index.stripes()).flatten();
    let stripes = stripes.map(|stripes| StripeReader::new(stripes, &read_stripe));
    let ask = |(extent, head): &(usize, Vec<u8>)| {
        let has_label = |block: usize, name: &str, value: Option<&str>| match value
            .and_then(|value| labelled.get(&(name, value)))
            .zip(sliced.get(extent))
        {
            Some((streams, sliced)) => sliced.may_have(block, streams),
            None => names.as_ref().is_none_or(|names| names.contains_key(name)),
        };
        let mut detached =
            DetachedIndex::decode(view, (cover.id(&cover.extents[*extent]), request.tenant), head, &has_label)?;
        detached.stripes = stripes.as_ref().zip(Some(*extent));
        Some((*extent, skipper.ask_index(&detached.head, &detached, &detached.blocks), detached.blocks))
    };
    let mut answers = Vec::new();
    let flow = in_order(Pace::of_indexes(view), &heads, &ask, &mut |_, answer| {
        answers.extend(answer);
        if (request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    for (extent, verdicts, blocks) in answers {
        if !verdicts.contains(&Verdict::Read) {
            findings.add_verdicts(&verdicts);
            needed[extent] = false;
        } else if let Some(sliced) = sliced.get_mut(&extent) {
            sliced
                .keep_blocks(|block| blocks.binary_search(&block).ok().is_none_or(|at| verdicts[at] == Verdict::Read));
        }
    }
    flow.continue_value()
}

/// Returns the number of tests of labels.
fn add_labels<'a>(condition: &'a Condition, labelled: &mut Labelled<'a>) -> usize {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().map(|part| add_labels(part, labelled)).sum(),
        Condition::StreamLabel(name, value) => {
            let value = value.as_deref().filter(|_| labelled.len() < LABELS_MAX);
            labelled.extend(value.map(|value| ((name.as_str(), value), Vec::new())));
            1
        }
        Condition::Text(_) | Condition::Value(_) | Condition::Field(_) => 0,
    }
}

/// Keeps the labels with one of these names, and adds their streams.
fn find_streams(index: &WindowIndex<'_>, names: Option<&Names>, labelled: &mut Labelled<'_>) -> Option<()> {
    labelled.retain(|(name, _), _| names.is_some_and(|names| names.contains_key(*name)));
    let count = if labelled.is_empty() { 0 } else { index.stream_count };
    index.streams(&Vec::from_iter(0..count), |number, stream| {
        for ((name, value), streams) in labelled.iter_mut() {
            let own = label_of(stream.labels, name).filter(|own| own.eq_ignore_ascii_case(value.as_bytes()));
            streams.extend(own.map(|_| number));
        }
        Some(())
    })
}

/// Maximum labels of a condition that are compared with each stream. Any block may have the others.
const LABELS_MAX: usize = 64;
