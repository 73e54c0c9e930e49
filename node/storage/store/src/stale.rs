//! The start of a stored [cover](crate::window_index::Cover): the segments that have changed since its index was built. The
//! index stays valid for the others.

use std::collections::BTreeSet;

use logmesh_base::segment::SegmentId;
use logmesh_base::varint::{put_bytes, take_bytes};

/// Returns the start of a cover.
pub(crate) fn encode_stale(stale: &BTreeSet<SegmentId>) -> Vec<u8> {
    let mut out = MARK.to_vec();
    put_bytes(&mut out, &Vec::from_iter(stale.iter().flat_map(SegmentId::to_bytes)));
    out
}

/// Returns the stale segments of a cover, and the rest of it.
pub(crate) fn split_stale(cover: &[u8]) -> Option<(BTreeSet<SegmentId>, &[u8])> {
    let mut rest = cover.strip_prefix(&MARK)?;
    Some((take_bytes(&mut rest).ok()?.as_chunks().0.iter().map(SegmentId::from_bytes).collect(), rest))
}

/// Returns a cover in which these segments are stale, too.
pub(crate) fn with_stale(cover: &[u8], segments: &[SegmentId]) -> Option<Vec<u8>> {
    let (mut stale, rest) = split_stale(cover)?;
    stale.extend(segments);
    Some([&encode_stale(&stale), rest].concat())
}

/// The version of settings, and that of this list.
const MARK: [u8; 2] = [1, 0];
