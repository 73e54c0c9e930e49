//! Uses the indexes of objects to rule out the extents that lack an id. Reads no header.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use logmesh_base::segment::SegmentId;
use logmesh_blocks::{Index, Indexed};

use crate::contents::Narrowed;
use crate::foreign::{Foreign, Located};
use crate::id_stripes::StripeReader;
use crate::object::ObjectIndex;
use crate::scan::in_order::{Pace, in_order};
use crate::scan::outcome::Findings;
use crate::scan::plan::Planner;
use crate::scan::skip::Verdict;

/// If a scan searches objects for an id, returns its segments with the extents that it must still plan.
pub(super) fn narrow(
    planner: &Planner<'_>,
    segments: &[SegmentId],
    findings: &mut Findings,
) -> BTreeMap<SegmentId, Narrowed> {
    let Planner { view, request, skipper, .. } = planner;
    let Some(foreign) = view.foreign().filter(|_| skipper.has_id()) else { return BTreeMap::new() };
    let (mut objects, mut lacking) = (BTreeMap::<u32, Vec<&Located>>::new(), BTreeSet::new());
    for located in segments.iter().flat_map(|segment| foreign.extents(segment)) {
        objects.entry(located.object).or_default().extend(located.entry.overlaps(&request.range).then_some(located));
    }
    objects.retain(|_, extents| ObjectIndex::is_worthwhile(extents.iter().map(|located| &located.entry)));
    let work = |extents: &Vec<&Located>| rule_out(planner, foreign, extents).unwrap_or_default();
    _ = in_order(Pace::of_indexes(view), &Vec::from_iter(objects.into_values()), &work, &mut |_, found| {
        found.values().for_each(|verdicts| findings.add_verdicts(verdicts));
        lacking.extend(found.into_keys());
        if (request.is_cancelled)() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let narrow = |segment: &SegmentId| {
        let mut narrowed = Narrowed::default();
        for Located { entry, seqs, .. } in foreign.extents(segment) {
            narrowed.held = narrowed.held.union(seqs);
            narrowed.needed.extend((!lacking.contains(&entry.digest)).then_some((entry.id, None)));
        }
        (narrowed.needed.len() < foreign.extents(segment).len()).then_some((*segment, narrowed))
    };
    segments.iter().filter_map(narrow).collect()
}

/// Returns the digests of those extents of one object that the scan need not read, with the verdicts for their blocks.
fn rule_out(
    planner: &Planner<'_>,
    foreign: &Foreign,
    extents: &[&Located],
) -> Option<BTreeMap<[u8; 32], Vec<Verdict>>> {
    let read = |range| foreign.read(extents[0].object, range).ok();
    let index = ObjectIndex::read(&extents[0].entry, read)?;
    let read_stripe = |number| read(index.stripe_range(number)?);
    let stripes = StripeReader::new(index.stripes, &read_stripe);
    let asked = BTreeSet::from_iter(extents.iter().map(|located| located.entry.digest));
    let found =
        index.extents.iter().enumerate().filter(|(_, it)| asked.contains(&it.digest)).filter_map(|(at, extent)| {
            let blocks =
                Vec::from_iter((0..extent.tenants.len()).filter(|at| extent.tenants[*at] == planner.request.tenant));
            let copy = Copied { index: &index, stripes: &stripes, at, head: extent.head()? };
            let verdicts = planner.skipper.ask_index(&copy.head, &copy, &blocks);
            (!verdicts.contains(&Verdict::Read)).then_some((extent.digest, verdicts))
        });
    Some(found.collect())
}

/// The index of an extent, as far as that of its object has it.
struct Copied<'a> {
    index: &'a ObjectIndex,
    stripes: &'a StripeReader<'a>,
    at: usize,
    head: Index,
}

impl Indexed for Copied<'_> {
    fn read(&self, _set: usize, _range: Range<usize>) -> Option<Cow<'_, [u8]>> {
        None
    }

    fn copied_ids(&self, key: u32, range: Range<usize>) -> Option<Vec<u8>> {
        self.stripes.page((self.at, &self.head), key, range)
    }

    fn has_label(&self, _block: usize, name: &str, _value: Option<&str>) -> bool {
        self.index.names.contains(name.as_bytes())
    }
}
