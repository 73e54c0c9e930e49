//! Finds the streams of an extent or a batch that have a label.

use logmesh_base::moved::{ANY, MOVED_LABELS};
use logmesh_base::selection::{Required, folded};
use twox_hash::XxHash3_64;

/// For each label of each stream: a hash of its name and value, and the index of the stream. Sorted. Each name in the list
/// of moved labels counts as a value.
pub(crate) struct LabelIndex(Vec<(u32, u32)>);

impl LabelIndex {
    /// Indexes the labels of each stream.
    pub(crate) fn new<'a>(streams: impl Iterator<Item = impl Iterator<Item = (&'a [u8], &'a [u8])>>) -> Self {
        let mut index = Vec::new();
        for (stream, labels) in (0..).zip(streams) {
            for (name, value) in labels {
                index.push((hash_of(name, value), stream));
                if name == MOVED_LABELS.as_bytes() {
                    index.extend(value.split(|byte| *byte == b',').map(|moved| (hash_of(name, moved), stream)));
                }
            }
        }
        index.sort_unstable();
        index.dedup();
        index.shrink_to_fit();
        Self(index)
    }

    /// Returns all streams that have the rarest of these labels or have moved it, and possibly others, in ascending order.
    /// Returns `None` if no label has whole values.
    pub(crate) fn find<'a>(&self, labels: impl Iterator<Item = &'a Required>) -> Option<Vec<u32>> {
        let with_hash = |hash: u32| {
            let rest = &self.0[self.0.partition_point(|(other, _)| *other < hash)..];
            &rest[..rest.partition_point(|(other, _)| *other == hash)]
        };
        let each = labels.filter(|label| !label.is_prefix).filter_map(|label| {
            let mut hashes = hashes_for(label)?;
            hashes.extend([label.name.as_str(), ANY].map(|moved| hash_of(MOVED_LABELS.as_bytes(), moved.as_bytes())));
            Some(hashes)
        });
        let rarest = each.min_by_key(|hashes| hashes.iter().map(|hash| with_hash(*hash).len()).sum::<usize>())?;
        let mut found = Vec::from_iter(rarest.into_iter().flat_map(with_hash).map(|(_, stream)| *stream));
        found.sort_unstable();
        found.dedup();
        Some(found)
    }
}

/// Returns the hash of a label, which ignores the case of its value. Window indexes store it.
pub(crate) fn hash_of(name: &[u8], value: &[u8]) -> u32 {
    let hash = |value: &[u8]| XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(name), value) as u32;
    let is_folded = value.iter().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    if is_folded { hash(value) } else { hash(&Vec::from_iter(folded(value))) }
}

/// Returns the hashes of some beginnings of a value, the shortest first.
pub(crate) fn prefix_hashes(name: &[u8], value: &[u8]) -> impl DoubleEndedIterator<Item = u32> {
    let value = Vec::from_iter(folded(value));
    PREFIX_BYTES.into_iter().filter_map(move |len| Some(!hash_of(name, value.get(..len)?)))
}

/// Returns hashes of which each stream with a required label has one, or `None` if a beginning is too short.
pub(crate) fn hashes_for(label: &Required) -> Option<Vec<u32>> {
    let name = label.name.as_bytes();
    let hash = |text| if label.is_prefix { prefix_hashes(name, text).next_back() } else { Some(hash_of(name, text)) };
    label.texts.iter().map(Vec::as_slice).map(hash).collect()
}

/// The lengths of the beginnings that have a hash. A longer one is often as rare as the whole value.
const PREFIX_BYTES: [usize; 3] = [3, 6, 10];
