//! Narrows down the difference between two nodes: from days to windows to segments. Everything here follows from the
//! peer's message and from what this node holds; no state is kept between the messages of a round.

use std::collections::{BTreeMap, BTreeSet};

use super::common::Common;
use crate::id::NodeId;
use crate::message::{
    DAYS_MAX, FINGERPRINTS_MAX, Fingerprint, Has, Intent, Level, Salt, ShortName, WINDOWS_MAX, by_journal,
};
use crate::replica::scope::Facts;
use crate::replica::show;
use crate::segment::{SegmentId, Window};

/// The answer to one level of differences.
#[derive(Default)]
pub(in crate::replica) struct Answer {
    /// The next level.
    pub(in crate::replica) level: Option<Level>,
    /// Segments of which this node shows what it holds.
    pub(in crate::replica) show: Vec<SegmentId>,
}

/// Returns the first level.
pub(super) fn days(common: &Common, salt: Salt) -> Level {
    let days = common.days().into_iter();
    Level::Days(days.map(|(day, digest)| (day, digest.salted(u64::from_le_bytes(salt)))).collect())
}

/// Compares the digests or segments that a peer has sent with what this node holds. Ignores the segments listed in
/// [`Level::Held`], because the caller compares them.
pub(in crate::replica) fn answer(facts: Facts<'_>, from: NodeId, salt: Salt, level: &Level) -> Answer {
    let (common, word) = (Common::with(facts, from), u64::from_le_bytes(salt));
    let salted = |windows: Vec<(u32, _)>| -> Vec<(u32, Fingerprint)> {
        windows
            .into_iter()
            .map(|(window, digest): (u32, crate::merkle::Digest)| (window, digest.salted(word)))
            .collect()
    };
    match level {
        Level::Days(theirs) => {
            let mine = common.days().into_iter().map(|(day, digest)| (day, digest.salted(word)));
            let days = choose(differing(mine, theirs), DAYS_MAX, [salt[0], salt[1]]);
            let windows = salted(common.windows_of(&days));
            Answer { level: Some(Level::Windows { windows, days: days.into_iter().collect() }), show: Vec::new() }
        }
        Level::Windows { days, windows: theirs } => {
            let days = first(days, DAYS_MAX);
            let windows = differing(salted(common.windows_of(&days)), theirs);
            let windows = choose(windows, facts.context.config.pages.windows, [salt[2], salt[3]]);
            Answer { level: Some(segments(facts, from, &common, (salt, windows))), show: Vec::new() }
        }
        Level::Held { windows, segments } => {
            let known: BTreeSet<SegmentId> = segments.iter().map(|has| has.segment).collect();
            let all = all_in(facts, from, &common, &first(windows, WINDOWS_MAX));
            Answer { level: None, show: all.into_iter().filter(|id| !known.contains(id)).collect() }
        }
        Level::Segments { windows, segments } => {
            let theirs: BTreeMap<ShortName, Fingerprint> = segments.iter().copied().collect();
            compare_segments(facts, from, (&common, salt), (first(windows, WINDOWS_MAX), theirs))
        }
        Level::Unknown { windows, segments } => {
            let mine = common.segments_of(&first(windows, WINDOWS_MAX), salt);
            Answer { level: None, show: segments.iter().filter_map(|name| Some(mine.get(name)?.1)).collect() }
        }
    }
}

/// Returns the level below the windows: fingerprints of their segments or, if there are few segments with few gaps, the
/// batches held. Listing the batches then takes no more space than fingerprints, and saves a level.
fn segments(facts: Facts<'_>, peer: NodeId, common: &Common, (salt, windows): (Salt, BTreeSet<u32>)) -> Level {
    let mut ids = all_in(facts, peer, common, &windows);
    ids.sort_by_key(by_journal);
    let held: Vec<Has> = ids.into_iter().filter_map(|id| show::has(facts, id, (salt, Intent::Repair))).collect();
    let intervals: usize = held.iter().map(|has| has.held.ranges().len()).sum();
    if held.len() <= facts.context.config.pages.segments && intervals <= 2 * held.len() {
        return Level::Held { windows: windows.into_iter().collect(), segments: held };
    }
    let segments = common.segments_of(&windows, salt).into_iter().map(|(name, (digest, _))| (name, digest));
    Level::Segments { segments: segments.take(FINGERPRINTS_MAX).collect(), windows: windows.into_iter().collect() }
}

/// Selects the segments that differ, so that the peer is told which of their batches this node has. Asks the peer about
/// segments that this node does not have.
fn compare_segments(
    facts: Facts<'_>,
    from: NodeId,
    (common, salt): (&Common, Salt),
    (windows, theirs): (BTreeSet<u32>, BTreeMap<ShortName, Fingerprint>),
) -> Answer {
    let mine = common.segments_of(&windows, salt);
    let differing = mine.iter().filter(|(name, (digest, _))| theirs.get(*name) != Some(digest));
    let mut show: BTreeSet<SegmentId> = differing.map(|(_, (_, id))| *id).collect();
    // Segments that are still changing are not compared by digest. They are always selected, because older batches may
    // be missing in them.
    show.extend(active_in(facts, from, common, &windows));
    let unknown: Vec<_> = theirs.into_keys().filter(|name| !mine.contains_key(name)).collect();
    let windows = windows.into_iter().collect();
    let level = (!unknown.is_empty()).then_some(Level::Unknown { windows, segments: unknown });
    Answer { level, show: show.into_iter().collect() }
}

/// Returns all segments of some windows that both nodes should hold.
fn all_in(facts: Facts<'_>, peer: NodeId, common: &Common, windows: &BTreeSet<u32>) -> Vec<SegmentId> {
    common.ids_of(windows).chain(active_in(facts, peer, common, windows)).collect()
}

/// Returns the segments of some windows that both nodes should hold and that are not compared by digest, because they
/// are still changing.
fn active_in(facts: Facts<'_>, peer: NodeId, common: &Common, windows: &BTreeSet<u32>) -> Vec<SegmentId> {
    let compared: BTreeSet<SegmentId> = common.ids_of(windows).collect();
    let others = windows.iter().flat_map(|window| facts.segments.in_window(Window(*window))).map(|(id, _)| *id);
    let others = others.filter(|id| !compared.contains(id));
    let is_common = |id: &SegmentId| {
        let order = facts.order(id);
        let holders = order.holders();
        holders.contains(&facts.context.id) && holders.contains(&peer) && !facts.is_expiring(id)
    };
    others.filter(is_common).collect()
}

fn first(keys: &[u32], most: usize) -> BTreeSet<u32> {
    keys.iter().copied().take(most).collect()
}

/// Returns the days or windows that only one node has, or for which the two nodes have different fingerprints.
fn differing(mine: impl IntoIterator<Item = (u32, Fingerprint)>, theirs: &[(u32, Fingerprint)]) -> BTreeSet<u32> {
    let mine: BTreeSet<_> = mine.into_iter().collect();
    let theirs: BTreeSet<_> = theirs.iter().copied().collect();
    mine.symmetric_difference(&theirs).map(|(key, _)| *key).collect()
}

/// Returns at most `most` days or windows. One half is the newest, and the other begins at a `random` place. The newest can
/// differ for days, such as while a node doubts its clock and keeps expired segments, and must not hide the older ones.
fn choose(keys: BTreeSet<u32>, most: usize, random: [u8; 2]) -> BTreeSet<u32> {
    let mut keys = Vec::from_iter(keys.into_iter().rev());
    if keys.len() > most {
        let older = &mut keys[most / 2..];
        older.rotate_left(usize::from(u16::from_le_bytes(random)) % older.len());
    }
    keys.into_iter().take(most).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_compares_the_newest_windows_and_all_others_get_their_turn() {
        let rounds = Vec::from_iter((0..8).map(|random| choose((0..10).collect(), 4, [random, 0])));
        assert!(rounds.iter().all(|it| it.len() == 4 && it.contains(&9) && it.contains(&8)), "{rounds:?}");
        assert_eq!(BTreeSet::from_iter(rounds.into_iter().flatten()), (0..10).collect());
    }
}
