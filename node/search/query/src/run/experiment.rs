//! The part of a node in an experiment: reads the exposures, and then each outcome.

use logmesh_experiment::{Defect, JoinError, Lines, Measure, OUTCOMES_MAX, Recorder, SHARDS, Shard, Shards, VALUE_MAX};
use logmesh_logql::{FieldEntry, FieldReader, FieldSample, Lease, Repeated, id_spelling};
use logmesh_protocol::rows::Rows;
use parking_lot::Mutex;

use super::{ReadStats, Run};
use crate::wire::{Method, Outcome, Piece, Scanned, Tally, UnitScan};

/// The state that all threads of a pass share.
struct Pass<'a> {
    scan: &'a UnitScan,
    shards: Shards,
    lease: Mutex<Lease>,
    /// Whether to read whole lines instead of excerpts.
    reads_lines: bool,
}

/// The state of a thread that reads a source.
struct Worker<'a> {
    recorder: Recorder<'a>,
    /// The measure of the outcome, or `None` for the exposure.
    measure: Option<Measure>,
    lines: Lines,
}

impl Run<'_> {
    /// Returns the units or the events of as many shards as fit into the memory.
    pub(super) fn experiment(&self, scan: &UnitScan) -> Result<Scanned, String> {
        if scan.sources.len() != scan.measures.len() + 1 || scan.measures.len() > OUTCOMES_MAX || scan.first >= SHARDS {
            return Err("invalid request for an experiment".to_owned());
        }
        match self.pass(scan, scan.method == Method::ListExactly)? {
            Some(scanned) => Ok(scanned),
            None => Ok(self.pass(scan, true)?.expect("whole lines are enough")),
        }
    }

    /// Returns `None` if excerpts are not enough.
    fn pass(&self, scan: &UnitScan, reads_lines: bool) -> Result<Option<Scanned>, String> {
        let shards = Shards::new(&scan.measures, scan.seed, scan.first, scan.method == Method::Join);
        let pass = Pass { scan, shards, lease: Mutex::new(scan.budget.lease()), reads_lines };
        let (mut read, mut tally) = (ReadStats::default(), Tally::default());
        for source in 0..scan.sources.len() {
            let Some((more, lines)) = self.source(&pass, source)? else { return Ok(None) };
            if let Some(outcome) = source.checked_sub(1) {
                tally.add_read(outcome, lines);
            }
            read.add(more);
        }
        let (end, (names, shards)) = (pass.shards.kept().end, pass.shards.finish());
        let mut pieces = Vec::new();
        for shard in shards {
            match shard {
                Shard::Joined(units) => tally.add(&units, &scan.measures, &names),
                Shard::Listed(lists) => pieces.extend(lists.into_iter().map(Piece::Events)),
            }
        }
        pieces.insert(0, Piece::Head { end, names: names.lists(), tally });
        Ok(Some(read.with(Outcome::Experiment(pieces))))
    }

    /// Reads a source on all threads of the scan. Returns `None` if excerpts are not enough.
    fn source(&self, pass: &Pass<'_>, source: usize) -> Result<Option<(ReadStats, Lines)>, String> {
        let measure = source.checked_sub(1).map(|at| pass.scan.measures[at]);
        let worker = || Worker { recorder: pass.shards.recorder(source), measure, lines: Lines::default() };
        let read = self.read_fields(&pass.scan.sources[source], pass.reads_lines, worker, |worker, reader, rows| {
            worker.add(pass.scan, reader, rows).and_then(|()| pass.shrink())
        });
        let Some((mut read, workers)) = read? else { return Ok(None) };
        let mut lines = Lines::default();
        for worker in workers {
            read.rows_kept += worker.lines.total();
            lines.add(worker.lines);
            worker.recorder.finish();
        }
        pass.shrink().map_err(|error| error.to_string())?;
        Ok(Some((read, lines)))
    }
}

impl Pass<'_> {
    /// Leaves shards to a later pass until the rest fits into the memory.
    fn shrink(&self) -> Result<(), JoinError> {
        let mut lease = self.lease.lock();
        self.shards.shrink(|bytes| bytes as u64 <= self.scan.bytes_max && lease.cover(bytes))
    }
}

impl Worker<'_> {
    fn add(&mut self, scan: &UnitScan, reader: &mut FieldReader, rows: &Rows) -> Result<(), JoinError> {
        let (streams, entries) = match scan.method {
            Method::Join => (Vec::new(), Vec::new()),
            Method::List => {
                (rows.streams.iter().map(|stream| Repeated::hash_of_stream(&stream.labels)).collect(), Vec::new())
            }
            Method::ListExactly => (Vec::new(), Repeated::hashes(scan.seed, rows)),
        };
        let (Self { recorder, measure, lines }, mut result) = (self, Ok(()));
        reader.read(rows, |entry| {
            let time = rows.timestamps[entry.row].as_nanos();
            let hash = entries.get(entry.row).or(streams.get(entry.stream)).copied().unwrap_or(0);
            let Some(unit) = id_spelling(entry.keys[0]) else {
                lines.count(false);
                return recorder.reject(Defect::NoUnit, time, hash);
            };
            let value = value_of(&entry, *measure);
            lines.count(value.is_ok());
            match value {
                Err(defect) => {
                    recorder.reject(defect, time, hash);
                    if matches!(measure, Some(Measure::Sum | Measure::Mean)) {
                        recorder.observe(&unit, time, f64::NAN, hash);
                    }
                }
                Ok(value) if measure.is_some() => recorder.observe(&unit, time, value, hash),
                Ok(_) => result = result.and_then(|()| recorder.expose([&unit, entry.keys[1], entry.keys[2]], time)),
            }
        });
        result
    }
}

/// Returns the value of a line with a unit, or why it must be left out. An exposure has no measure.
#[inline]
fn value_of(entry: &FieldEntry<'_>, measure: Option<Measure>) -> Result<f64, Defect> {
    match (measure, entry.sample) {
        _ if entry.has_error => Err(Defect::PipelineError),
        (None, _) if entry.keys[1].is_empty() => Err(Defect::NoVariant),
        (None | Some(Measure::Rate), _) => Ok(1.0),
        (Some(_), FieldSample::Missing) => Err(Defect::NoValue),
        (Some(_), FieldSample::Number(value)) if value.abs() <= VALUE_MAX => Ok(value),
        (Some(_), FieldSample::Number(_) | FieldSample::Text) => Err(Defect::NotANumber),
    }
}
