//! Runs range aggregations by the cells of [`Cuts`], and turns these into the steps of the query.

use std::sync::Arc;

use logmesh_base::time::TimeRange;

use super::layer::{Frozen, Layer, Share};
use super::limits::Limits;
use super::metric::LeafRunner;
use super::tables;
use crate::ast::RangeOp;
use crate::error::EvalError;
use crate::groups::Kept;
use crate::plan::{Cuts, Grid, Piece};

/// Applies the limits to tables that have grown. If cells take too much memory, the scan continues without them.
pub(super) fn limit(leaves: &mut [LeafRunner], limits: &mut Limits) -> Result<(), EvalError> {
    if let Some(cuts) = cuts_by_cell(leaves) {
        let mut tables = tables(leaves);
        let bytes: usize = tables.iter().map(|table| table.size_bytes()).sum();
        let are_few = tables.iter().all(|table| table.len() <= cuts.groups_max);
        if are_few && bytes <= cuts.bytes_max && limits.allow(&mut tables) {
            return Ok(());
        }
        end_cells(leaves)?;
    }
    limits.apply(&mut tables(leaves))
}

/// Makes two runners of a scan agree on whether they use cells.
pub(super) fn align(one: &mut [LeafRunner], other: &mut [LeafRunner]) -> Result<(), EvalError> {
    if cuts_by_cell(one).is_some() != cuts_by_cell(other).is_some() {
        end_cells(one)?;
        end_cells(other)?;
    }
    Ok(())
}

/// Adds the pieces of earlier scans, and passes on the new layer. The tables then have the steps of the query.
pub(super) fn finish(leaves: &mut [LeafRunner], limits: &mut Limits) -> Result<(), EvalError> {
    let Some(cuts) = leaves.first().and_then(|leaf| leaf.steps.cuts.clone()) else { return Ok(()) };
    add_pieces(leaves, limits, &cuts.folded)?;
    if let Some(layer) = end_cells(leaves)? {
        _ = cuts.layer.set(Arc::new(layer));
        limit(leaves, limits)?;
    }
    add_pieces(leaves, limits, &cuts.kept)
}

fn add_pieces(leaves: &mut [LeafRunner], limits: &mut Limits, pieces: &[Piece]) -> Result<(), EvalError> {
    let mut pieces = Vec::from_iter(pieces);
    pieces.sort_by_key(|piece| Arc::as_ptr(&piece.layer));
    for pieces in pieces.chunk_by(|one, other| Arc::ptr_eq(&one.layer, &other.layer)) {
        for (leaf, frozen) in leaves.iter_mut().zip(&pieces[0].layer.leaves) {
            leaf.add_frozen(frozen, pieces.iter().map(|piece| (piece.cell.into(), piece.time)))?;
        }
        limit(leaves, limits)?;
    }
    Ok(())
}

/// Moves the aggregates from the cells to the steps of the query. Returns them as a layer, if there were cells.
fn end_cells(leaves: &mut [LeafRunner]) -> Result<Option<Layer>, EvalError> {
    let Some(cuts) = cuts_by_cell(leaves) else { return Ok(None) };
    let frozen = leaves.iter_mut().map(|leaf| leaf.end_cells(&cuts)).collect::<Result<_, _>>()?;
    let times = cuts.scanned().chain(cuts.folded.iter().map(|piece| piece.time));
    Ok(Some(Layer::new(frozen, times.map(|time| time.nanos()).sum())))
}

fn cuts_by_cell(leaves: &[LeafRunner]) -> Option<Arc<Cuts>> {
    leaves.first().filter(|leaf| leaf.steps.is_by_cell)?.steps.cuts.clone()
}

impl LeafRunner {
    /// Makes a runner without rows aggregate by cell.
    pub(super) fn begin_cells(&mut self, cuts: &Arc<Cuts>) {
        let (kept, cells) = match cuts.is_timed {
            true => (Kept::Sample(RangeOp::RateCounter), 1),
            false => (self.series().kept(), cuts.is_scanned.len()),
        };
        let table = self.series().beside(kept, Grid::of_len(cells));
        self.by_step = Some(std::mem::replace(self.series(), table));
        (self.steps.cuts, self.steps.is_by_cell) = (Some(cuts.clone()), true);
    }

    fn end_cells(&mut self, cuts: &Cuts) -> Result<Frozen, EvalError> {
        let table = self.by_step.take().expect("all range aggregations of a runner have cells, or none");
        let frozen = Frozen::new(std::mem::replace(self.series(), table).into_table(), cuts.is_timed);
        self.steps.is_by_cell = false;
        let cells = cuts.borders.windows(2).map(|borders| TimeRange { start: borders[0], end: borders[1] });
        self.add_frozen(&frozen, cells.enumerate()).map(|()| frozen)
    }

    fn add_frozen(
        &mut self,
        frozen: &Frozen,
        cells: impl Iterator<Item = (usize, TimeRange)>,
    ) -> Result<(), EvalError> {
        let shares = cells.map(|(cell, time)| Share { cell, time, steps: self.steps.of_piece(time.start) });
        let shares = Vec::from_iter(shares.filter(|share| share.steps.0 < share.steps.1));
        frozen.add_to(self.series(), &shares)
    }
}
