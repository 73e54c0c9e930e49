//! Rollups: the sums of all streams that differ only in labels with many values, such as the pods of a service.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::RandomState;
use logmesh_base::varint::put_bytes;

use super::Growing;
use crate::columns::take_u32;
use crate::sort_rows::label_of;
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
        let kept = kept_names(streams, names);
        let mut groups = BTreeMap::<Vec<u8>, Vec<&Growing>>::new();
        for (labels, stream) in streams {
            let mut rest = Vec::new();
            let pairs = kept.iter().filter_map(|name| Some([name.as_bytes(), label_of(labels, name)?]));
            pairs.flatten().for_each(|text| put_bytes(&mut rest, text));
            groups.entry(rest).or_default().push(stream);
        }
        let sums = groups.into_iter().map(|(labels, streams)| Some((labels, sum(&streams)?))).collect::<Option<_>>()?;
        Some(Self { kept, sums })
    }
}

/// Returns names whose values have few combinations. Prefers the service, and then the names with the fewest values.
fn kept_names<'a>(streams: &[(&[u8], &Growing)], names: &'a Names) -> BTreeSet<&'a str> {
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|(name, (_, values))| {
        (*name != "service_name", values.as_ref().map_or(usize::MAX, BTreeMap::len))
    });
    let (mut kept, mut groups) = (BTreeSet::new(), vec![0; streams.len()]);
    for (name, _) in names {
        let mut numbers = HashMap::<_, _, RandomState>::default();
        let finer = Vec::from_iter(streams.iter().zip(&groups).map(|((labels, _), group)| {
            let next = numbers.len();
            *numbers.entry((*group, label_of(labels, name))).or_insert(next)
        }));
        if numbers.len() <= streams.len().div_ceil(STREAMS_PER_ROLLUP) {
            kept.insert(name.as_str());
            groups = finer;
        }
    }
    kept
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

/// Minimum streams for each rollup, on average.
const STREAMS_PER_ROLLUP: usize = 8;
