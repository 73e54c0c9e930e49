//! Chooses the pieces of earlier scans that a scan uses, and the cells that it reads.

use std::collections::BTreeMap;
use std::sync::Arc;

use logmesh_logql::{CUTS_MAX, Cuts, Layer, Part, Piece};
use logmesh_protocol::time::{TimeRange, Timestamp};

/// The pieces for one scan.
pub(super) struct Choice<'a> {
    part: &'a Part,
    panes: Vec<Timestamp>,
    /// The borders that the cells should have. They include `panes`.
    borders: Vec<Timestamp>,
    is_timed: bool,
    /// By their starts. They do not overlap.
    chosen: BTreeMap<Timestamp, Piece>,
    cells: Vec<(TimeRange, Source)>,
}

/// Where the new layer gets the aggregates of a cell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Scan,
    Pieces,
    /// No step needs them, or they stay in their layer.
    Nowhere,
}

impl<'a> Choice<'a> {
    pub(super) fn new(part: &'a Part, panes: Vec<Timestamp>, borders: Vec<Timestamp>, is_timed: bool) -> Self {
        Self { part, panes, borders, is_timed, chosen: BTreeMap::new(), cells: Vec::new() }
    }

    /// Adds the useful ones of an entry's pieces, and returns whether there are any. `changed` returns the times within a range
    /// at which they are outdated.
    pub(super) fn add(&mut self, pieces: &[Piece], changed: impl FnOnce(TimeRange) -> Vec<TimeRange>) -> bool {
        let mut useful = Vec::new();
        for piece in pieces {
            let mut add = |time| useful.extend(self.is_useful(time, piece).then(|| Piece { time, ..piece.clone() }));
            if self.is_timed { divide(&self.borders, piece.time).for_each(add) } else { add(piece.time) }
        }
        let (Some(first), Some(last)) = (useful.first(), useful.last()) else { return false };
        let changed = changed(TimeRange { start: first.time.start, end: last.time.end });
        useful.retain(|Piece { time, .. }| changed.iter().all(|it| it.end <= time.start || time.end <= it.start));
        let has_any = !useful.is_empty();
        self.chosen.extend(useful.into_iter().map(|piece| (piece.time.start, piece)));
        has_any
    }

    fn is_useful(&self, time: TimeRange, piece: &Piece) -> bool {
        let leaves = self.part.leaves_at(time.start);
        leaves != 0
            && leaves & piece.leaves == leaves
            && is_within_one(&self.panes, time)
            && self.chosen.range(..time.end).next_back().is_none_or(|(_, other)| other.time.end <= time.start)
    }

    /// Adds the cells and the pieces to `cuts`. Returns `None` if the cells are too many.
    pub(super) fn cuts(&mut self, mut cuts: Cuts) -> Option<Cuts> {
        let pieces = Vec::from_iter(std::mem::take(&mut self.chosen).into_values());
        let (base, mut start) = (base_of(&pieces), self.borders[0]);
        for piece in pieces {
            self.add_gap(TimeRange { start, end: piece.time.start });
            start = piece.time.end;
            let is_kept = base.as_ref().is_some_and(|base| Arc::ptr_eq(base, &piece.layer));
            self.add_cell(piece.time, if is_kept { Source::Nowhere } else { Source::Pieces });
            if is_kept { cuts.kept.push(piece) } else { cuts.folded.push(piece) }
        }
        let end = *self.borders.last()?;
        self.add_gap(TimeRange { start, end });
        cuts.borders = self.cells.iter().map(|(time, _)| time.start).chain([end]).collect();
        cuts.is_scanned = self.cells.iter().map(|(_, source)| *source == Source::Scan).collect();
        (self.cells.len() <= CUTS_MAX).then_some(Cuts { is_timed: self.is_timed, ..cuts })
    }

    fn add_gap(&mut self, gap: TimeRange) {
        for time in Vec::from_iter(divide(&self.borders, gap)) {
            self.add_cell(time, if self.part.leaves_at(time.start) == 0 { Source::Nowhere } else { Source::Scan });
        }
    }

    /// Adds a cell, or extends the last one. So the short pieces of the present become long ones as time passes.
    fn add_cell(&mut self, time: TimeRange, source: Source) {
        if let Some((last, _)) = self.cells.last_mut().filter(|(_, last)| *last == source)
            && (source == Source::Nowhere || is_within_one(&self.borders, TimeRange { end: time.end, ..*last }))
        {
            last.end = time.end;
        } else {
            self.cells.push((time, source));
        }
    }

    /// Returns the pieces of the whole range after the scan, unless it has produced no layer.
    pub(super) fn into_pieces(self, cuts: &Cuts) -> Option<Vec<Piece>> {
        let (layer, mut pieces) = (cuts.layer.get()?, cuts.kept.clone());
        for (cell, (time, _)) in (0..).zip(self.cells).filter(|(_, (_, source))| *source != Source::Nowhere) {
            pieces.push(Piece { time, leaves: self.part.leaves_at(time.start), layer: layer.clone(), cell });
        }
        pieces.sort_by_key(|piece| piece.time.start);
        if self.is_timed {
            pieces.dedup_by(|next, kept| {
                let is_alike = next.leaves == kept.leaves && Arc::ptr_eq(&next.layer, &kept.layer);
                let continues = is_alike && next.time.start == kept.time.end;
                if continues {
                    kept.time.end = next.time.end;
                }
                continues
            });
        }
        Some(pieces)
    }
}

/// Returns the layer that is not worth copying into the new one: it is much larger than all others, and mostly in use.
fn base_of(pieces: &[Piece]) -> Option<Arc<Layer>> {
    let layers = BTreeMap::from_iter(pieces.iter().map(|piece| (Arc::as_ptr(&piece.layer), &piece.layer)));
    let largest = *layers.values().max_by_key(|layer| layer.size_bytes())?;
    let other_bytes = layers.values().map(|layer| layer.size_bytes()).sum::<usize>() - largest.size_bytes();
    let used = pieces.iter().filter(|piece| Arc::ptr_eq(&piece.layer, largest)).map(|piece| piece.time.nanos());
    let is_mostly_used = used.sum::<u64>() >= largest.nanos() / 2;
    (is_mostly_used && other_bytes <= largest.size_bytes() / BASE_FACTOR).then(|| largest.clone())
}

/// Returns the parts of `time` that lie between two consecutive borders.
fn divide(borders: &[Timestamp], time: TimeRange) -> impl Iterator<Item = TimeRange> {
    let first = borders.partition_point(|border| *border <= time.start).saturating_sub(1);
    let parts = borders[first..].windows(2);
    let parts = parts.map(move |cell| TimeRange { start: cell[0].max(time.start), end: cell[1].min(time.end) });
    parts.take_while(|part| part.start < part.end)
}

fn is_within_one(borders: &[Timestamp], time: TimeRange) -> bool {
    divide(borders, time).next() == Some(time)
}

/// A layer stays as it is while it is this many times larger than all others together.
const BASE_FACTOR: usize = 4;
