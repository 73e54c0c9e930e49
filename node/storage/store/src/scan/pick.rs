//! Finds the rows of a block that can be in the result of a query, so that only these are read further.

use logmesh_base::rows::{Detached, Excerpts, LineText, Needs, Picking, Rows, Shorten};
use logmesh_base::time::Timestamp;
use logmesh_blocks::{Block, BlockError, Needle, RowSet};

use crate::scan::filter::LineFilter;
use crate::scan::search::Search;

impl Search<'_> {
    /// Returns the filters that rows must pass first.
    pub(super) fn picking(&self) -> Option<&dyn Picking> {
        match self.request.lines {
            LineText::Picked(picking) => Some(picking),
            LineText::Lengths | LineText::Excerpts(_) | LineText::Lines => self.request.counting?.picking(),
        }
    }

    /// Returns the selected rows that pass the filters.
    pub(super) fn passing(
        &self,
        block: &Block<'_>,
        selected: RowSet,
        picking: &dyn Picking,
    ) -> Result<RowSet, BlockError> {
        let selected = self.with_captured(block, selected, picking)?;
        let Some(needs) = picking.needs().filter(|_| !selected.is_empty()) else { return Ok(selected) };
        let (mut rows, count) =
            (Rows { streams: self.streams(&selected), ..Rows::default() }, selected.len(self.entry.row_count()));
        rows.timestamps = vec![Timestamp::from_nanos(self.entry.first); count];
        self.add_metadata(block, &selected, picking.shorten(), &mut rows)?;
        match (needs, picking.shorten()) {
            (Needs::Metadata, _) => {}
            (Needs::Excerpts, Some(shorten)) => {
                rows.excerpts = Some(self.excerpts(block, &selected, shorten, &mut rows.detached)?);
            }
            (Needs::Excerpts | Needs::Lines, _) => {
                let lines = block.lines(&selected)?;
                rows.timestamps = block.timestamps_of(&selected)?.into_iter().map(Timestamp::from_nanos).collect();
                (rows.lines, rows.line_ends) = (lines.text.into(), lines.ends);
            }
        }
        let mut passing = picking.passing(&rows);
        if passing.len() == count {
            return Ok(selected);
        }
        passing.iter_mut().for_each(|place| *place = selected.row(*place as usize));
        Ok(RowSet::Some(passing))
    }

    /// Returns the selected rows whose line has the text of [`Picking::captured`], if the label can come from nowhere else.
    fn with_captured(&self, block: &Block<'_>, selected: RowSet, picking: &dyn Picking) -> Result<RowSet, BlockError> {
        let (Some((name, text)), Some(shorten)) = (picking.captured(), picking.shorten()) else { return Ok(selected) };
        if self.may_have_label(block, name, shorten)? {
            return Ok(selected);
        }
        block.find(&Needle::new(text.as_bytes(), false), selected)
    }

    /// Returns the excerpts of the selected rows. Unwraps their text, if the query does so and the block allows it.
    pub(super) fn excerpts(
        &self,
        block: &Block<'_>,
        selected: &RowSet,
        shorten: &dyn Shorten,
        detached: &mut Detached,
    ) -> Result<Excerpts, BlockError> {
        if let Some(wrapped) = shorten.wrapped()
            && !self.may_have_label(block, wrapped.label(), wrapped.rivals())?
            && let Some(inner) = block.unwrapped(selected, wrapped)?
        {
            let tests = wrapped.tests();
            let passing =
                LineFilter::new(&tests).select(&inner.text, inner.row_count(), inner.rows.clone(), &RowSet::All)?;
            return inner.excerpts(&passing, (wrapped.outer().unwrap_or(shorten), wrapped.inner()), detached);
        }
        block.excerpts(selected, shorten, detached)
    }

    /// Returns whether a stream has the label `name`, or `shorten` may need some metadata.
    fn may_have_label(&self, block: &Block<'_>, name: &str, shorten: &dyn Shorten) -> Result<bool, BlockError> {
        let is_label = self.matching.iter().flatten().any(|labels| labels.value(name).is_some());
        Ok(is_label || self.needs_metadata(block, Some(shorten))?)
    }

    /// Returns the selected rows that can be within the limit. `timestamps` has their times, and loses those of the others.
    pub(super) fn within_limit(&self, selected: RowSet, timestamps: &mut Vec<i64>, picking: &dyn Picking) -> RowSet {
        let selected = self.at_times(selected, timestamps, self.request.needed_times());
        // A result may lack the repeated rows.
        let Some(limit) = picking.limit() else { return selected };
        let limit = limit + self.entry.repeated.len();
        if timestamps.len() <= limit {
            return selected;
        }
        // Keep all rows with the time of the last one, because the query decides their order.
        let position = |time: i64| if self.request.newest_first { !time } else { time };
        let mut positions = Vec::from_iter(timestamps.iter().copied().map(position));
        let last = *positions.select_nth_unstable(limit.saturating_sub(1)).1;
        self.at_times(selected, timestamps, |time| position(time) <= last)
    }

    /// Keeps only the rows, and their `timestamps`, whose times pass a test.
    fn at_times(&self, selected: RowSet, timestamps: &mut Vec<i64>, is_kept: impl Fn(i64) -> bool) -> RowSet {
        if timestamps.iter().all(|time| is_kept(*time)) {
            return selected;
        }
        let mut kept = timestamps.iter().map(|time| is_kept(*time));
        let selected = selected.filter(self.entry.row_count(), |_| kept.next() == Some(true));
        timestamps.retain(|time| is_kept(*time));
        selected
    }
}
