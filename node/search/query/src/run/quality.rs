//! The part of a node in measuring quality: reads the predictions, and then the outcomes.

use std::borrow::Cow;

use logmesh_experiment::quality::{Plan, Prediction, Read, Recorder, Scan, Tally, Task, Value};
use logmesh_experiment::{JoinError, SHARDS};
use logmesh_logql::{FieldEntry, FieldSample, class_spelling, id_spelling};
use parking_lot::Mutex;

use super::{ReadStats, Run};
use crate::wire::{CasePiece, CaseScan, Head, KEYS, Outcome, Scanned};

impl Run<'_> {
    /// Returns the tally or the lines of as many shards as fit into the memory.
    pub(super) fn quality(&self, request: &CaseScan) -> Result<Scanned, String> {
        if request.first >= SHARDS {
            return Err("invalid request for the quality of a model".to_owned());
        }
        match self.cases(request, false)? {
            Some(scanned) => Ok(scanned),
            None => Ok(self.cases(request, true)?.expect("whole lines are enough")),
        }
    }

    /// Returns `None` if excerpts are not enough.
    fn cases(&self, request: &CaseScan, reads_lines: bool) -> Result<Option<Scanned>, String> {
        let (plan, failed) = (&request.plan, |error: JoinError| error.to_string());
        let scan = Scan::new(*plan, &request.names, request.first, request.joins).map_err(failed)?;
        let (mut stats, mut read, lease) = (ReadStats::default(), Read::default(), Mutex::new(request.budget.lease()));
        let shrink = || {
            let mut lease = lease.lock();
            scan.shrink(|bytes| bytes as u64 <= request.bytes_max && lease.cover(bytes))
        };
        for (fields, are_outcomes) in request.sources.iter().zip([false, true]) {
            let recorders = self.read_fields(
                fields,
                reads_lines,
                || scan.recorder(),
                |recorder, reader, rows| {
                    let mut result = Ok(());
                    reader.read(rows, |entry| {
                        let time = rows.timestamps[entry.row].as_nanos();
                        let added = if are_outcomes {
                            observe(recorder, plan, &entry, time)
                        } else {
                            predict(recorder, plan, &entry, time)
                        };
                        result = result.and(added);
                    });
                    result.and_then(|()| shrink())
                },
            );
            let Some((more, recorders)) = recorders? else { return Ok(None) };
            stats.add(more);
            recorders.into_iter().for_each(|recorder| read.merge(&recorder.finish(), 0..=u8::MAX));
            shrink().map_err(failed)?;
        }
        stats.rows_kept += read.total();
        let ((end, names, shards), mut tally, mut pieces) = (scan.finish(), Tally::default(), Vec::new());
        for cases in shards {
            if request.joins {
                tally.add(plan, cases).map_err(failed)?;
            } else {
                pieces.extend(cases.into_lists().into_iter().map(CasePiece::Lines));
            }
        }
        pieces.insert(0, CasePiece::Head(Box::new(Head { end, names, read, tally })));
        Ok(Some(stats.with(Outcome::Quality(pieces))))
    }
}

#[inline]
fn predict(recorder: &mut Recorder<'_>, plan: &Plan, entry: &FieldEntry<'_, KEYS>, time: i64) -> Result<(), JoinError> {
    let [id, version, group, text, unit] = entry.keys;
    let (id, unit, text) = (id_spelling(id), id_spelling(unit), if entry.has_error { &[] } else { text });
    let prediction = Prediction { id: id.as_deref(), version, group, unit: unit.as_deref(), time };
    if plan.task == Task::Ranking {
        return recorder.rank(prediction, (!class_spelling(text).is_empty()).then(|| items(text)));
    }
    recorder.predict(prediction, Value { text: &class_spelling(text), number: number_of(entry) })
}

#[inline]
fn observe(recorder: &mut Recorder<'_>, plan: &Plan, entry: &FieldEntry<'_, KEYS>, time: i64) -> Result<(), JoinError> {
    let text = match plan.task {
        _ if entry.has_error => Cow::default(),
        Task::Ranking => id_spelling(entry.keys[1]).unwrap_or_default(),
        Task::Class | Task::Number => class_spelling(if plan.has_label { entry.keys[1] } else { b"1" }),
    };
    let number = if plan.has_label { number_of(entry) } else { 1.0 };
    recorder.observe(id_spelling(entry.keys[0]).as_deref(), time, Value { text: &text, number })
}

/// Returns the sample, or NaN.
#[inline]
fn number_of(entry: &FieldEntry<'_, KEYS>) -> f64 {
    match entry.sample {
        FieldSample::Number(number) if !entry.has_error => number,
        FieldSample::Number(_) | FieldSample::Missing | FieldSample::Text => f64::NAN,
    }
}

/// Returns the items of a JSON array, of a list or tuple as Python prints it, or of a text with commas, each spelled as an id.
fn items(list: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let ([b'[', list @ .., b']'] | [b'(', list @ .., b')'] | list) = list.trim_ascii();
    let (mut is_quoted, mut is_escaped) = (false, false);
    let parts = list.split(move |byte| {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        *byte == b',' && !is_quoted
    });
    parts.map(|part| match part.trim_ascii() {
        quoted @ [b'"', .., b'"'] if quoted.contains(&b'\\') => {
            Cow::Owned(serde_json::from_slice::<String>(quoted).unwrap_or_default().into_bytes())
        }
        [b'"', item @ .., b'"'] | [b'\'', item @ .., b'\''] | item => id_spelling(item).unwrap_or_default(),
    })
}
