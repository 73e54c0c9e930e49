//! Chooses the extents whose [counts](crate::counts) a window index merges.
//!
//! An origin answers for its own segments, so each group has one origin. A group spans a day, an hour or five minutes, and has
//! 10 to 24 slots. A scan takes the largest groups that suit its range and its steps.

use std::collections::{BTreeMap, BTreeSet};

use logmesh_blocks::Storage;

use super::Pages;
use crate::columns::Decoder;
use crate::cores;
use crate::counts::{Counts, Merger, Part, SECOND};
use crate::db::View;
use crate::index::DetachedCounts;
use crate::keys::IndexPage;
use crate::period::Period;
use crate::window_index::{Cover, Merged};

/// Merges the counts of the tenants of one index.
pub(super) struct Merging<'a> {
    view: &'a View<'a>,
    period: Period,
    cover: &'a Cover,
    decoder: Decoder,
    /// The size that further pages may have. The first page that exceeds it ends the merging.
    spare_bytes: usize,
}

impl<'a> Merging<'a> {
    pub(super) fn new(view: &'a View<'a>, period: Period, cover: &'a Cover) -> Option<Self> {
        let spare_bytes = view.db.settings.index_bytes_max / MEMORY_PARTS;
        Some(Self { view, period, cover, decoder: Decoder::new().ok()?, spare_bytes })
    }

    /// Adds the pages of a tenant, given the counts of its extents. Returns their descriptions, the longest slots first.
    pub(super) fn add(&mut self, tenant: u32, counted: &[(usize, DetachedCounts)], pages: &mut Pages) -> Vec<Merged> {
        let mut all = Vec::new();
        for (span_nanos, slot_nanos) in &SPANS[usize::from(!self.period.is_day)..] {
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for (at, counts) in counted {
                let extent = &self.cover.extents[*at];
                let key = (self.cover.id(extent).segment.origin(), extent.first.div_euclid(*span_nanos));
                groups.entry(key).or_default().push((*at, counts));
            }
            groups.retain(|_, group| group.len() >= EXTENTS_MIN);
            for (group, part) in groups.values().flat_map(|group| [(group, Part::Words), (group, Part::Values)]) {
                let Some((merged, stored)) = self.merge(group, (part, *slot_nanos), pages) else { continue };
                pages.stored.push((IndexPage::Merged(tenant, all.len() as u32), stored));
                all.push(merged);
            }
        }
        all
    }

    /// Returns `None` if the counts of a group are not worth a page, or do not fit.
    fn merge(
        &mut self,
        group: &[(usize, &DetachedCounts)],
        (part, slot_nanos): (Part, i64),
        pages: &mut Pages,
    ) -> Option<(Merged, Vec<u8>)> {
        (self.spare_bytes > 0).then_some(())?;
        let omitted = BTreeSet::from_iter(group.iter().flat_map(|(_, counts)| &counts.place.omitted));
        let omitted = Vec::from_iter(omitted.into_iter().cloned());
        let (mut merger, mut extents, mut blocks) = (Merger::new(part, slot_nanos, &omitted), Vec::new(), 0);
        for (at, counts) in group {
            // The purge of an erasure may wait for the end of the build.
            self.view.db.unindexed.lock().building.as_ref()?;
            let filters = counts.filters(self.view, self.cover.id(&self.cover.extents[*at]))?;
            let bytes = filters.read(counts.place.bytes.clone()).ok()?;
            let added = merger.add(&Counts::open(&bytes)?, &mut self.decoder)?;
            extents.extend((added > 0).then_some(*at));
            blocks += added as u64;
            (merger.size_bytes() <= self.view.db.settings.index_bytes_max / MEMORY_PARTS).then_some(())?;
            cores::take_turns();
        }
        let stored = merger.finish(&mut pages.encoder)?;
        let fits = stored.len() <= self.spare_bytes;
        self.spare_bytes = self.spare_bytes.saturating_sub(stored.len());
        fits.then_some((Merged { part, slot_nanos, extents, blocks, omitted }, stored))
    }
}

/// The times that groups span, each with the length of their slots.
const SPANS: [(i64, i64); 3] =
    [(86_400 * SECOND, 3_600 * SECOND), (3_600 * SECOND, 300 * SECOND), (300 * SECOND, 30 * SECOND)];
/// Minimum extents of a group.
const EXTENTS_MIN: usize = 3;
/// The sums of one group may take one of this many parts of the memory for an index, and so may all pages.
const MEMORY_PARTS: usize = 2;
