//! The part of a node in a cross-check. It reads the records of all tenants, and returns no text. It includes deleted
//! records until their erasure is ordered, because a deletion can be cancelled.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use logmesh_logql::Repeated;
use logmesh_protocol::record::Labels;
use logmesh_protocol::rows::LineText;
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_store::{Footprint, Hiding, NewsRequest, Precision, ReadError, ScanRequest, StreamRequest, Suspects};

use super::footprints::visit;
use super::{ReadStats, Run};
use crate::compared::{Batches, CheckAnswer, CheckQuery, CheckStep, Footprints, SegmentKey, Stage};
use crate::mask::Mask;
use crate::tenants::tagged;
use crate::wire::{Outcome, Scanned, unreadable};

impl Run<'_> {
    /// Returns the footprints of all segments, and those that several of them have.
    pub(super) fn cross_check(&self, query: &CheckQuery) -> Result<Scanned, String> {
        // Further batches do no harm, and a part of an extent is slow to read.
        let held = self.store.batches(self.ids, &query.range).unwrap_or_default();
        let mut only = self.only.clone();
        self.ids
            .iter()
            .zip(held)
            .for_each(|(id, held)| _ = only.entry(*id).and_modify(|seqs| *seqs = seqs.union(&held)));
        let suspects = match &query.step {
            CheckStep::Suspects(_, suspects) => Footprints::decode(suspects).ok_or("malformed footprints")?,
            CheckStep::News(_) | CheckStep::Spans => Footprints::default(),
        };
        let (lists, answer, read, mut all, mut overlaps): (_, _, _, Footprints, Footprints) = Default::default();
        let erased = self.masks.eraser(&query.erasures)?.removed;
        let mut reader = Reader { run: self, query, erased, only, lists, answer, read };
        for segment in self.ids {
            let own = reader.read_segment(*segment, &suspects).map_err(unreadable)?;
            self.check_cancelled()?;
            if !own.is_empty() {
                (overlaps, all) = (overlaps.union(&all.intersection(&own)), all.union(&own));
            }
            if suspects.is_empty() && reader.answer.count <= query.footprints_max {
                // Spans only need to cover the entries. One for each stream is enough for the new ones.
                let count = if matches!(query.step, CheckStep::Spans) { SPANS_MAX } else { 1 };
                (overlaps, all) = (overlaps.coarsened(count), all.coarsened(count));
                reader.answer.count = all.len() as u64;
            }
            if reader.answer.count > query.footprints_max {
                (overlaps, all, reader.answer.streams) = Default::default();
                break;
            }
        }
        Ok(reader.read.with(Outcome::CrossCheck(CheckAnswer {
            all: all.encode(),
            overlaps: overlaps.encode(),
            ..reader.answer
        })))
    }
}

struct Reader<'a> {
    run: &'a Run<'a>,
    query: &'a CheckQuery,
    /// By tenant.
    erased: BTreeMap<String, Mask>,
    only: BTreeMap<SegmentId, SeqSet>,
    /// The footprints of the current segment. Each list has one stream.
    lists: Vec<Vec<Footprint>>,
    answer: CheckAnswer,
    read: ReadStats,
}

/// The suspects of all tenants, and the salt of one.
struct Salted<'a>(&'a Footprints, u64);

impl Reader<'_> {
    fn read_segment(&mut self, segment: SegmentId, suspects: &Footprints) -> Result<Footprints, ReadError> {
        let Run { store, tenants, .. } = self.run;
        match &self.query.step {
            CheckStep::News(known) => {
                let tenants = store.all_tenants(self.query.range, &segment);
                if !tenants.as_ref().is_ok_and(|tenants| !tenants.is_empty()) {
                    // This read reports the damaged and the missing batches.
                    self.add_spans(segment, "", None);
                }
                if self.read.damaged.is_empty() {
                    tenants?.iter().for_each(|tenant| self.add_spans(segment, tenant, Some(known)));
                }
            }
            CheckStep::Spans => tenants.iter().for_each(|tenant| self.add_spans(segment, tenant, None)),
            CheckStep::Suspects(stage, _) => {
                tenants.iter().try_for_each(|tenant| self.add_entries(segment, tenant, suspects, *stage))?;
            }
        }
        Ok(Footprints::of(std::mem::take(&mut self.lists)))
    }

    /// Given the known batches, leaves them out, and lists the streams of the others.
    fn add_spans(&mut self, segment: SegmentId, tenant: &str, known: Option<&Batches>) {
        let (salt, streams, range) = (CheckAnswer::salt(tenant), RefCell::new(Vec::new()), self.query.range);
        let count = Cell::new(self.answer.count);
        let select = |labels: &Labels| {
            let hash = Repeated::hash_of_stream(labels);
            count.set(count.get() + 1);
            (count.get() <= self.query.footprints_max).then_some(())?;
            streams.borrow_mut().extend(known.map(|_| (hash, Repeated::hash_of_stream(&tagged(labels, tenant)))));
            Some(hash ^ salt)
        };
        let own = known.and_then(|known| Some((segment, known.get(&SegmentKey::of(&segment))?.clone())));
        let news = self.run.store.news(NewsRequest {
            streams: StreamRequest { tenant, range, required: &[] },
            select: &select,
            segments: &[segment],
            only: &self.only,
            known: &own.into_iter().collect(),
            known_range: range,
            // One footprint for each stream, with exact times.
            precision: Precision::Pushes,
            footprints_max: 0,
            is_cancelled: &|| self.run.cancelled.is_raised(),
        });
        if known.is_some() && !news.footprints.is_empty() {
            self.answer.streams.entry(tenant.to_owned()).or_default().extend(streams.into_inner());
        }
        self.answer.count = count.get();
        self.lists.extend(news.footprints);
        self.read.add_missing(news.outcome);
    }

    fn add_entries(
        &mut self,
        segment: SegmentId,
        tenant: &str,
        suspects: &Footprints,
        stage: Stage,
    ) -> Result<(), ReadError> {
        let (salt, segments, run) = (CheckAnswer::salt(tenant), [segment], self.run);
        let request = ScanRequest {
            only: Some(&self.only),
            lines: if stage == Stage::Times { LineText::Lengths } else { LineText::Lines },
            suspects: Some(&Salted(suspects, salt)),
            hiding: self.erased.get(tenant).map(|mask| mask as &dyn Hiding),
            uses_window_indexes: false,
            is_cancelled: &|| run.cancelled.is_raised(),
            ..ScanRequest::new(tenant, self.query.range, &segments)
        };
        let outcome = run.store.scan(&request, &mut |scanned| {
            let mut found = Vec::with_capacity(scanned.rows.len());
            visit(&scanned.rows, suspects, salt, stage, |_, footprint| found.push(footprint));
            found.dedup();
            self.answer.count += found.len() as u64;
            self.lists.extend(found.chunk_by(|one, other| one.stream == other.stream).map(<[_]>::to_vec));
            if self.answer.count > self.query.footprints_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        self.read.add_missing(outcome);
        Ok(())
    }
}

impl Suspects for Salted<'_> {
    fn of(&self, labels: &Labels) -> &[Footprint] {
        self.0.of_stream(Repeated::hash_of_stream(labels) ^ self.1)
    }
}

/// Number of spans above which those of a stream are joined.
const SPANS_MAX: usize = 50_000;
