//! Rules out extents and slices by the indexes of the extents, whose heads a window index has. Reads no header.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::OnceLock;

use logmesh_base::condition::Condition;
use logmesh_base::selection::Required;

use super::{FEW_PARTS, LABELS_MAX};
use crate::id_stripes::StripeReader;
use crate::index::DetachedIndex;
use crate::keys::IndexPage;
use crate::partial::Sliced;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::outcome::Findings;
use crate::scan::plan::Planner;
use crate::scan::skip::Verdict;
use crate::window_index::{STRIPED_EXTENTS_MIN, WindowIndex};

/// Names and values of labels, each with the ascending numbers of the streams that may have it in any case.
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
    let names = OnceLock::new();
    let has_name = |name: &str| match index.own.labels {
        Some(_) => index.own.label(name).is_some(),
        None => names.get_or_init(|| index.names()).as_ref().is_none_or(|names| names.contains_key(name)),
    };
    request
        .condition
        .iter()
        .filter(|_| !numbers.is_empty())
        .for_each(|it| add_labels(index, &has_name, it, &mut labelled));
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
            .and_then(|it| labelled.get(&(name, it)))
        {
            Some(streams) => sliced.get(extent).map_or(!streams.is_empty(), |sliced| sliced.may_have(block, streams)),
            None => has_name(name),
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

/// Looks up the labels of a condition whose names the window may have.
fn add_labels<'a>(
    index: &WindowIndex<'_>,
    has_name: &dyn Fn(&str) -> bool,
    condition: &'a Condition,
    labelled: &mut Labelled<'a>,
) {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => {
            parts.iter().for_each(|part| add_labels(index, has_name, part, labelled))
        }
        Condition::StreamLabel(name, Some(value)) if labelled.len() < LABELS_MAX && has_name(name) => {
            let streams = index.candidates(&[Required::one_of(name, [value])]);
            labelled.extend(streams.map(|streams| ((name.as_str(), value.as_str()), streams)));
        }
        Condition::StreamLabel(..)
        | Condition::Text(_)
        | Condition::Value(_)
        | Condition::Token(_)
        | Condition::Field(_)
        | Condition::Unusual(..) => {}
    }
}
