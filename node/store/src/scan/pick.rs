//! Finds the rows of a block that can be in the result of a log query, so that only their lines are rebuilt.

use logmesh_blocks::{Block, BlockError, RowSet};
use logmesh_protocol::rows::{LineText, Needs, Picking, Structure};

use crate::scan::search::Search;

impl Search<'_> {
    /// Returns the selected rows that the query may pick. `timestamps` has the time of each row of the block.
    pub(super) fn picked(
        &self,
        block: &Block<'_>,
        mut selected: RowSet,
        timestamps: &[i64],
        picking: &dyn Picking,
    ) -> Result<RowSet, BlockError> {
        if let Some(needs) = picking.needs() {
            let shorten = |structure: &Structure<'_>| picking.shorten(structure);
            let text = match needs {
                Needs::Metadata => LineText::Lengths,
                Needs::Excerpts => LineText::Excerpts(&shorten),
                Needs::Lines => LineText::Lines,
            };
            let passing = picking.passing(&self.rows(block, &selected, timestamps, text)?);
            selected = RowSet::Some(passing.into_iter().map(|place| selected.row(place as usize)).collect());
        }
        // A result may lack the repeated rows. Without spans, their number is unknown.
        let Some(limit) = picking.limit().filter(|_| self.entry.spans.is_some()) else { return Ok(selected) };
        let limit = limit + self.entry.repeated.len();
        if selected.len(timestamps.len()) <= limit {
            return Ok(selected);
        }
        // Keep all rows with the time of the last one, because the query decides their order.
        let position = |time: i64| if self.request.newest_first { !time } else { time };
        let last = *selected.pick(timestamps, position).select_nth_unstable(limit.saturating_sub(1)).1;
        Ok(selected.filter(timestamps.len(), |row| position(timestamps[row]) <= last))
    }
}
