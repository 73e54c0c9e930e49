//! Finds the patterns in the lines of a log query, on a node that stores these lines.

use logmesh_base::record::{DETECTED_LEVEL, metadata_pairs};
use logmesh_base::rows::Rows;
use logmesh_base::time::TimeRange;
use logmesh_logql::{EvalError, LogExpr, PlanError, RowPipeline, Stats, StreamMatcher, lines_bytes, rows_within};
use logmesh_template::Interrupt;

use super::{Miner, UNKNOWN_LEVEL};

/// Passes the lines of a log query to a miner.
#[derive(Debug)]
pub struct PatternRunner {
    matcher: StreamMatcher,
    filters: RowPipeline,
    range: TimeRange,
    miner: Miner,
    interrupt: Interrupt,
    stats: Stats,
}

impl PatternRunner {
    /// Compiles the query for lines in `range`. The result contains the number of lines for each pattern and `step`.
    pub fn new(log: &LogExpr, range: TimeRange, step: std::time::Duration) -> Result<Self, PlanError> {
        Ok(Self {
            matcher: StreamMatcher::new(&log.selector)?,
            filters: RowPipeline::filtering(&log.stages)?,
            range,
            miner: Miner::new(range, step),
            interrupt: Interrupt::default(),
            stats: Stats::default(),
        })
    }

    /// Sets the flag that cancels the query. Once it is raised, [`PatternRunner::add_rows`] fails with
    /// [`EvalError::Interrupted`].
    pub fn until(self, interrupt: &Interrupt) -> Self {
        Self { filters: self.filters.until(interrupt), interrupt: interrupt.clone(), ..self }
    }

    /// Processes [selected](logmesh_logql::selected) rows. Rows of other streams or outside the time range are ignored.
    pub fn add_rows(&mut self, rows: &Rows) -> Result<(), EvalError> {
        for stream in rows.streams.iter().filter(|stream| self.matcher.may_match(&stream.labels)) {
            let range = rows_within(rows, &stream.rows, self.range);
            self.stats.rows += range.len() as u64;
            self.stats.bytes += lines_bytes(rows, &range);
            for row in self.filters.candidates(rows, range) {
                self.interrupt.check()?;
                if !self.filters.keeps(rows, &stream.labels, row) {
                    continue;
                }
                self.stats.rows_kept += 1;
                let line = self.filters.line(rows.line(row));
                let level = stream.labels.value(DETECTED_LEVEL).or_else(|| {
                    let metadata = metadata_pairs(rows.metadata_of(row));
                    metadata.into_iter().find_map(|(name, value)| (name == DETECTED_LEVEL).then_some(value))
                });
                let level = level.unwrap_or(UNKNOWN_LEVEL);
                self.miner.add_with_level(&String::from_utf8_lossy(line), rows.timestamps[row], level);
            }
        }
        Ok(())
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Returns the miner, which has the patterns.
    pub fn into_miner(self) -> Miner {
        self.miner
    }
}
