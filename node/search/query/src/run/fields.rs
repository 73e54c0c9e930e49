//! Reads a few fields of each entry on all threads of a scan, for a join.

use std::ops::ControlFlow;

use logmesh_experiment::JoinError;
use logmesh_logql::{FieldReader, FieldScan};
use logmesh_protocol::rows::{Counting, LineText, Rows};
use parking_lot::Mutex;

use super::{EachEntry, RUNNERS_MAX, ReadStats, Receiver, RowRequest, Run};

impl Run<'_> {
    /// Passes all rows to `add`, with the reader and the worker of a thread. Returns the workers, or `None` if excerpts are
    /// not enough, and the caller must start again with `reads_lines`.
    pub(super) fn read_fields<W: Send, const KEYS: usize>(
        &self,
        fields: &FieldScan<KEYS>,
        reads_lines: bool,
        new_worker: impl Fn() -> W + Sync,
        add: impl Fn(&mut W, &mut FieldReader<KEYS>, &Rows) -> Result<(), JoinError> + Sync,
    ) -> Result<Option<(ReadStats, Vec<W>)>, String> {
        let part = fields.part();
        let scan = part.scan().map_err(|error| error.to_string())?;
        let counter = scan.counter(self.cancelled).map_err(|error| error.to_string())?.ok_or("not a scan of fields")?;
        let (lines, counting): (_, &dyn Counting) = match scan.shorten() {
            _ if reads_lines => (LineText::Lines, &EachEntry),
            _ if !scan.needs_lines() => (LineText::Lengths, &counter.each_entry()),
            shorten => (shorten.map_or(LineText::Lines, LineText::Excerpts), &counter.each_entry()),
        };
        let wanted = RowRequest {
            condition: Some(scan.condition()),
            tests: &scan.line_tests(self.cancelled),
            lines,
            counting: Some(counting),
            ..RowRequest::new(part.range(), part.selectors())
        };
        let workers: [Mutex<Option<(FieldReader<KEYS>, W)>>; RUNNERS_MAX] = Default::default();
        let add = |rows: &Rows| {
            let idle = workers.iter().find_map(Mutex::try_lock);
            let place = &mut *idle.unwrap_or_else(|| workers[rand::random_range(0..RUNNERS_MAX)].lock());
            let (reader, worker) = match place {
                Some(known) => known,
                None => {
                    let reader = scan.field_reader(fields, self.cancelled).map_err(|error| error.to_string())?;
                    place.insert((reader, new_worker()))
                }
            };
            self.cancelled.within(|| add(worker, reader, rows)).map_err(|error| error.to_string())?;
            reader.failure().map_or(Ok(()), |error| Err(error.to_string()))?;
            Ok(if reader.needs_text() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        };
        let read = self.scan(&wanted, Receiver::Unordered(&add, &|_| true))?;
        let used = workers.into_iter().filter_map(Mutex::into_inner);
        let workers: Option<_> = used.map(|(reader, worker)| (!reader.needs_text()).then_some(worker)).collect();
        Ok(workers.map(|workers| (read, workers)))
    }
}
