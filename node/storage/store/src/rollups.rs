//! Chooses rollups: the sums of all streams that differ only in labels with many values, such as the pods of a service.

use std::collections::{BTreeSet, HashMap};

use foldhash::fast::RandomState;
use logmesh_base::varint::put_bytes;

use crate::sort_rows::label_of;

/// Returns names whose values have at most `rollups_max` combinations in these streams. `names` has the number of values of
/// each. Prefers the service, and then the names with the fewest values.
pub(crate) fn kept_names<'a>(
    streams: &[&[u8]],
    names: impl Iterator<Item = (&'a str, usize)>,
    rollups_max: usize,
) -> BTreeSet<&'a str> {
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|(name, values)| (*name != "service_name", *values));
    let (mut kept, mut groups) = (BTreeSet::new(), vec![0; streams.len()]);
    for (name, _) in names {
        let mut numbers = HashMap::<_, _, RandomState>::default();
        let finer = Vec::from_iter(streams.iter().zip(&groups).map(|(labels, group)| {
            let next = numbers.len();
            *numbers.entry((*group, label_of(labels, name))).or_insert(next)
        }));
        if numbers.len() <= rollups_max {
            kept.insert(name);
            groups = finer;
        }
    }
    kept
}

/// Returns the canonical labels of a stream's rollup.
pub(crate) fn rollup_of(labels: &[u8], kept: &BTreeSet<&str>) -> Vec<u8> {
    joined(kept.iter().filter_map(|name| Some((name.as_bytes(), label_of(labels, name)?))))
}

/// Inverts [`logmesh_base::varint::pairs`].
pub(crate) fn joined<'a>(pairs: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Vec<u8> {
    let mut out = Vec::new();
    pairs.into_iter().flat_map(<[_; 2]>::from).for_each(|text| put_bytes(&mut out, text));
    out
}

/// Minimum streams for each rollup, on average.
pub(crate) const STREAMS_PER_ROLLUP: usize = 8;
/// Maximum names of labels of a tenant with rollups. Each query reads them.
pub(crate) const NAMES_MAX: usize = 128;
