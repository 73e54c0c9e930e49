//! Receives batches and extents from peers, and passes them to the store. Once they are durable, their origin is told.
//!
//! A node never refuses data because its own placement says that the data belongs elsewhere. If its limits are reached,
//! it drops data without an answer, and the sender tries again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::context::Context;
use super::interface::Output;
use super::members::Members;
use super::scope::Scope;
use super::segments::Segments;
use crate::batch::BatchFrame;
use crate::id::NodeId;
use crate::message::{Message, SEGMENTS_MAX};
use crate::segment::{ExtentId, SegmentId};
use crate::seq_set::SeqSet;

/// What the store is writing for peers, and which nodes to tell about it.
#[derive(Debug, Default)]
pub(super) struct Receiving {
    /// Batches that the store is writing, with their sizes. Their total size is at most [`STORING_BYTES_MAX`], unless
    /// there is only one batch.
    storing: BTreeMap<(SegmentId, u32), u64>,
    storing_bytes: u64,
    /// Extents from peers that the store is writing, with their sizes. Their total size is at most
    /// [`ADOPTING_BYTES_MAX`], unless there is only one extent.
    adopting: BTreeMap<ExtentId, u64>,
    /// Nodes that must be told what this node holds of a segment.
    to_tell: BTreeSet<(NodeId, SegmentId)>,
}

impl Receiving {
    /// Passes new batches to the store.
    pub(super) fn on_batches(&mut self, scope: &mut Scope<'_>, from: NodeId, frames: Vec<BatchFrame>) {
        let mut wanted = Vec::new();
        for frame in frames {
            let (place, bytes) = ((frame.segment, frame.seq), frame.body.len() as u64);
            if frame.segment.origin() == from {
                self.to_tell.insert((from, frame.segment));
            }
            let is_held = scope.segments.find(&frame.segment).is_some_and(|segment| segment.held.contains(frame.seq));
            let fits = self.storing_bytes + bytes <= STORING_BYTES_MAX || self.storing.is_empty();
            if !is_held && fits && !self.storing.contains_key(&place) {
                self.storing.insert(place, bytes);
                self.storing_bytes += bytes;
                wanted.push(frame);
            }
        }
        if !wanted.is_empty() {
            scope.context.output(Output::StoreFrames { from, frames: wanted });
        }
    }

    /// Passes an extent to the store. Drops the extent if it overlaps with another extent or with batches that are
    /// being stored, or if the extents being stored are too large together. The sender of a dropped extent is told what
    /// this node holds.
    pub(super) fn on_extent(&mut self, scope: &mut Scope<'_>, from: NodeId, extent: ExtentId, bytes: Bytes) {
        let (seqs, size) = (extent.seqs(), bytes.len() as u64);
        let is_sealed = |segment: &super::segments::Segment| !segment.sealed.intersection(&seqs).is_empty();
        let overlaps = scope.segments.find(&extent.segment).is_some_and(is_sealed)
            || !self.underway(&extent.segment).intersection(&seqs).is_empty();
        let adopting: u64 = self.adopting.values().sum();
        if overlaps || (adopting > 0 && adopting + size > ADOPTING_BYTES_MAX) {
            self.to_tell.insert((from, extent.segment));
            return;
        }
        self.adopting.insert(extent, size);
        scope.context.output(Output::Adopt { from, extent, bytes });
    }

    /// Notes that the store has answered for a batch.
    pub(super) fn on_answered(&mut self, segment: &SegmentId, seq: u32) {
        self.storing_bytes -= self.storing.remove(&(*segment, seq)).unwrap_or(0);
    }

    /// Notes that the store has written an extent from a peer, or has refused it. Returns false if no peer has sent it.
    pub(super) fn on_adopted(&mut self, extent: &ExtentId) -> bool {
        self.adopting.remove(extent).is_some()
    }

    /// Remembers to tell the origin of some segments what this node holds. The origin may rely on the answer, so its
    /// earlier confirmations no longer allow this node to drop these segments.
    pub(super) fn on_ask(&mut self, segments: &mut Segments, from: NodeId, asked: Vec<SegmentId>) {
        for id in asked.into_iter().take(SEGMENTS_MAX) {
            if let Some(segment) = segments.find_mut(&id) {
                segment.note_unequal(from);
            }
            self.to_tell.insert((from, id));
        }
    }

    /// Remembers to tell a segment's origin what this node holds. This is necessary if the data came from the origin,
    /// or if the origin may be about to send the same data.
    pub(super) fn tell_origin(&mut self, members: &Members, from: NodeId, segment: SegmentId) {
        let origin = segment.origin();
        let is_pushing = members.is_live(origin) && members.boot(origin) == Some(segment.journal.boot);
        if from == origin || is_pushing {
            self.to_tell.insert((origin, segment));
        }
    }

    /// Tells other nodes what this node holds, once for all batches that arrived together.
    pub(super) fn tell(&mut self, context: &mut Context, segments: &Segments) {
        while let Some((to, segment)) = self.to_tell.pop_first() {
            let mut held = segments.held(&segment);
            if planted!(HeldBeforeDurable) {
                held = held.union(&self.underway(&segment));
            }
            context.send(to, Message::Held { segment, held });
        }
    }

    /// Returns the batches of a segment that are being stored.
    pub(super) fn underway(&self, segment: &SegmentId) -> SeqSet {
        let storing = self.storing.range((*segment, 0)..=(*segment, u32::MAX)).map(|((_, seq), _)| *seq);
        let adopting = self.adopting.range(ExtentId { segment: *segment, from: 0, to: 0 }..).map(|(extent, _)| extent);
        let adopting = adopting.take_while(|extent| extent.segment == *segment);
        adopting.fold(storing.collect(), |set: SeqSet, extent| set.union(&extent.seqs()))
    }

    /// Returns the number of extents that are being stored, and the size of all extents and batches.
    pub(super) fn pending(&self) -> (usize, u64) {
        (self.adopting.len(), self.adopting.values().sum::<u64>() + self.storing_bytes)
    }

    /// Returns the number of batches that are being stored, their size, the limit for this size, and the number of
    /// extents that are being stored.
    pub(super) fn sizes(&self) -> (usize, u64, u64, usize) {
        // A batch that is larger than the limit is accepted if no other batch is being stored.
        let most = STORING_BYTES_MAX.max(self.storing.values().max().copied().unwrap_or(0));
        (self.storing.len(), self.storing_bytes, most, self.adopting.len())
    }
}

/// Maximum bytes of batches from peers that the store writes at the same time.
const STORING_BYTES_MAX: u64 = 64 << 20;
/// Maximum bytes of extents from peers that the store writes at the same time.
const ADOPTING_BYTES_MAX: u64 = 64 << 20;
