//! Tells a peer which batches this node holds: as sets with Merkle roots or, if only the roots differ, as nodes of the
//! Merkle tree.

use super::evidence::salt_for;
use super::scope::{Facts, Scope};
use crate::id::NodeId;
use crate::merkle::{Digest, Path};
use crate::message::{Fingerprint, Has, Intent, Message, NODES_MAX, Salt, by_journal};
use crate::segment::SegmentId;
use crate::seq_set::SeqSet;

/// The salt under which something was shown, and why.
pub(super) type Shown = (Salt, Intent);

/// Tells a peer which batches of some segments this node has. Sends no record data.
pub(super) fn show(scope: &mut Scope<'_>, to: NodeId, mut segments: Vec<SegmentId>, intent: Intent) {
    segments.sort_by_key(by_journal);
    for segments in segments.chunks(scope.context.config.pages.segments) {
        let salt = salt_for(scope.context, scope.members, to);
        let has: Vec<Has> = segments.iter().filter_map(|id| has(scope.facts(), *id, (salt, intent))).collect();
        if !has.is_empty() {
            scope.context.send(to, Message::Have { salt, intent, segments: has });
        }
    }
}

/// Returns what this node holds of a segment.
pub(super) fn has(facts: Facts<'_>, id: SegmentId, (salt, intent): Shown) -> Option<Has> {
    let segment = facts.segments.find(&id)?;
    let held = match intent {
        // Even the newest batches are included, because batches that are not listed are not handed over.
        Intent::Handoff(_) | Intent::Drop => segment.held.clone(),
        Intent::Repair | Intent::Answer => {
            let settled = segment.settled(facts.context.now.instant, facts.context.config.repair_grace);
            settled.difference(&segment.quarantined)
        }
    };
    let root = segment.root().filter(|_| held == segment.held);
    Some(Has { segment: id, held, root: root.map(|root| root.salted(u64::from_le_bytes(salt))) })
}

/// Requests the quarantined batches from all peers that may have intact copies.
pub(super) fn seek_quarantined(scope: &mut Scope<'_>) {
    let mut ids: Vec<SegmentId> = scope.segments.quarantined().map(|(id, _)| id).collect();
    if ids.is_empty() {
        return;
    }
    let page = scope.context.config.pages.segments;
    if ids.len() > page {
        // Segments that no peer can restore must not keep the others from their turn.
        let first = scope.context.below(ids.len() as u64) as usize;
        ids.rotate_left(first);
    }
    for peer in scope.members.reachable() {
        let facts = scope.facts();
        // A running node that leaves, has left or has weight 0 is not in the placement order, but can still have batches.
        let is_ordered = facts.members.is_placed(peer) && facts.members.has_weight(peer);
        let may_have = |id: &SegmentId| !is_ordered || facts.order(id).all().contains(&peer);
        let sought = ids.iter().copied().filter(may_have).take(page).collect();
        show(scope, peer, sought, Intent::Repair);
    }
}

/// Sends the children of some nodes of a segment's Merkle tree.
pub(super) fn show_tree(scope: &mut Scope<'_>, to: NodeId, segment: SegmentId, paths: Vec<Path>) {
    let salt = scope.context.salt();
    let Some(ledger) = scope.segments.warm(scope.context, &segment) else { return };
    let salted = |(child, digest): (u8, Digest)| (child, digest.salted(u64::from_le_bytes(salt)));
    let children = |path: Path| (path, ledger.children(path).into_iter().map(salted).collect());
    let nodes = paths.into_iter().take(NODES_MAX).map(children).collect();
    scope.context.send(to, Message::Tree { segment, salt, nodes });
}

/// Compares nodes of a peer's Merkle tree with those of this node, and sends the next level where they differ. Returns
/// the batches whose ids differ.
pub(super) fn compare_tree(
    scope: &mut Scope<'_>,
    from: NodeId,
    (segment, salt): (SegmentId, Salt),
    nodes: Vec<(Path, Vec<(u8, Fingerprint)>)>,
) -> SeqSet {
    let Some(ledger) = scope.segments.warm(scope.context, &segment) else { return SeqSet::new() };
    let word = u64::from_le_bytes(salt);
    let (mut below, mut suspect) = (Vec::new(), SeqSet::new());
    for (path, theirs) in nodes.into_iter().take(NODES_MAX) {
        for (child, digest) in ledger.children(path) {
            // Ignore children that only one of the two Merkle trees has. Batches are missing there, and the comparison
            // of the batch numbers finds them.
            let differs = theirs.iter().any(|(at, theirs)| *at == child && *theirs != digest.salted(word));
            match path.child(child).filter(|_| differs) {
                Some(lower) if path.level == 1 => _ = suspect.insert(u32::from(lower.index)),
                Some(lower) => below.push(lower),
                None => {}
            }
        }
    }
    if !below.is_empty() {
        show_tree(scope, from, segment, below);
    }
    if !suspect.is_empty() {
        scope.context.send(from, Message::Suspect { segment, seqs: suspect.clone() });
    }
    suspect
}
