//! Adds up the streams of a window index to [rollups](crate::rollups).

use std::collections::{BTreeMap, BTreeSet};

use super::Growing;
use crate::columns::take_u32;
use crate::rollups::{STREAMS_PER_ROLLUP, kept_names, rollup_of};
use crate::window_index::{Names, take_counts};

/// The rollups of a tenant.
#[derive(Default)]
pub(super) struct Rollups<'a> {
    /// The names of their labels.
    pub(super) kept: BTreeSet<&'a str>,
    /// By their canonical labels.
    pub(super) sums: Vec<(Vec<u8>, Growing)>,
}

impl<'a> Rollups<'a> {
    /// Returns `None` if a sum exceeds 32 bits.
    pub(super) fn of(streams: &[(&[u8], &Growing)], names: &'a Names) -> Option<Self> {
        let values =
            names.iter().map(|(name, (_, values))| (&name[..], values.as_ref().map_or(usize::MAX, BTreeMap::len)));
        let labels = Vec::from_iter(streams.iter().map(|(labels, _)| *labels));
        let kept = kept_names(&labels, values, streams.len().div_ceil(STREAMS_PER_ROLLUP));
        let mut groups = BTreeMap::<Vec<u8>, Vec<&Growing>>::new();
        for (labels, stream) in streams {
            groups.entry(rollup_of(labels, &kept)).or_default().push(stream);
        }
        let sums = groups.into_iter().map(|(labels, streams)| Some((labels, sum(&streams)?))).collect::<Option<_>>()?;
        Some(Self { kept, sums })
    }
}

fn sum(streams: &[&Growing]) -> Option<Growing> {
    let (mut sum, mut cells, mut counts) = (Growing::default(), BTreeMap::<u32, (u32, u32)>::new(), Vec::new());
    for stream in streams {
        (sum.active, sum.shared) = (sum.active | stream.active, sum.shared | stream.shared);
        take_counts(&stream.counts, &(usize::MAX..usize::MAX), &mut counts)?;
        let sizes = &mut &stream.sizes[..];
        for (bin, count) in &counts {
            let cell = cells.entry(*bin).or_default();
            *cell = (cell.0.checked_add(*count)?, cell.1.checked_add(take_u32(sizes).ok()?)?);
        }
    }
    cells.into_iter().for_each(|(bin, amounts)| _ = sum.add_cell(bin as usize, amounts));
    Some(sum)
}
