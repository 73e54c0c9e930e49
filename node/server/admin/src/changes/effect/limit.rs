//! The harm of a lower limit: the records that it rejects or delays.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use logmesh_logql::StreamEntry;
use logmesh_protocol::record::{DETECTED_LEVEL, Labels};
use logmesh_query::VolumeCell;
use logmesh_runtime::limits::{Limit, rows};

use super::super::change::Change;
use super::super::survey::{Criterion, STEP, StreamVolume, Survey, whole_streams};
use super::Harm;
use crate::services::Services;

/// Returns the harm of a change of `limit` for one tenant, or for all that have no value of their own.
pub(super) fn harm(services: &Services, change: &Change, limit: Limit, tenant: Option<&str>) -> Harm {
    let [before, max] = change.limit_values(services, tenant).map(|values| values.value(limit).unwrap_or(u64::MAX));
    if max >= before {
        return Harm::default();
    }
    let table = services.policies.table();
    let exempt = rows(&table).filter(|(_, name, _)| *name == limit.name()).map(|(tenant, ..)| tenant.to_owned());
    let (outcome, note) = consequence(limit);
    let survey = criterion(limit, max).map(|criterion| Survey::recent(outcome, tenant, criterion));
    Harm::new(note, survey.map(|survey| Survey { exempt: exempt.collect(), ..survey }))
}

/// Returns what happens to the records beyond a limit, as the end of a sentence and as a note.
fn consequence(limit: Limit) -> (&'static str, &'static str) {
    match limit {
        Limit::ByteRate
        | Limit::RecordRate
        | Limit::StreamByteRate
        | Limit::StreamRecordRate
        | Limit::Burst
        | Limit::ActiveStreams => (
            "would have exceeded the limit on a single node",
            "Pushes beyond the limit get a 429. Their records are lost unless the senders repeat them.",
        ),
        Limit::LabelValues => (
            "have a label with more values",
            "Further values of a label become metadata, so selectors with that label miss their records.",
        ),
        Limit::Past | Limit::Future => (
            "",
            "Records beyond the limit are rejected and lost. Stored records do not show how late or early they arrived.",
        ),
        _ if limit.is_for_pushes() => (
            "exceed the limit",
            "Records beyond the limit are rejected and lost. Listeners and collection may shorten them instead.",
        ),
        _ => ("", "Queries beyond the limit are refused. No record is lost."),
    }
}

/// Returns the test for records beyond `max`, or `None` if stored records do not show them.
fn criterion(limit: Limit, max: u64) -> Option<Criterion> {
    let rate = |amount: Amount, is_shared| {
        Criterion::Rates(Arc::new(move |_, streams| match is_shared {
            true => beyond_rate(streams, amount, max),
            false => streams.chunks(1).flat_map(|stream| beyond_rate(stream, amount, max)).collect(),
        }))
    };
    let labels = |size: fn(&Labels) -> usize| whole_streams(move |_, labels| size(labels) as u64 > max);
    let lines = |size: fn(&StreamEntry) -> usize| {
        let beyond = move |entry: &StreamEntry| (size(entry) as u64 > max).then(|| entry.line.clone());
        Criterion::Lines(Arc::new(move |_, stream| stream.entries.iter().filter_map(beyond).collect()))
    };
    Some(match limit {
        Limit::ByteRate | Limit::StreamByteRate => rate(|cell| cell.bytes, limit == Limit::ByteRate),
        Limit::RecordRate | Limit::StreamRecordRate => rate(|cell| cell.entries, limit == Limit::RecordRate),
        Limit::ActiveStreams => Criterion::Streams(Arc::new(move |_, streams| beyond_streams(streams, max))),
        Limit::LabelValues => Criterion::Streams(Arc::new(move |_, streams| beyond_values(streams, max))),
        Limit::LabelNames => labels(|labels| sent_labels(labels).count()),
        Limit::LabelNameBytes => labels(|labels| sent_labels(labels).map(|(name, _)| name.len()).max().unwrap_or(0)),
        Limit::LabelValueBytes => labels(|labels| sent_labels(labels).map(|(_, value)| value.len()).max().unwrap_or(0)),
        Limit::LineBytes => lines(|entry| entry.line.len()),
        Limit::MetadataBytes => lines(|entry| sent_metadata(entry).map(|(name, value)| name.len() + value.len()).sum()),
        Limit::MetadataEntries => lines(|entry| sent_metadata(entry).count()),
        Limit::Burst
        | Limit::Past
        | Limit::Future
        | Limit::Range
        | Limit::Entries
        | Limit::Series
        | Limit::ScannedBytes
        | Limit::RequestRate
        | Limit::Queries
        | Limit::Tails => return None,
    })
}

type Amount = fn(&VolumeCell) -> u64;

/// Returns the records of each stream that exceed a rate which the streams share. In each step, all lose the same share.
fn beyond_rate(streams: &[StreamVolume], amount: Amount, per_second: u64) -> Vec<u64> {
    let mut totals = BTreeMap::<u32, u64>::new();
    for (step, cell) in streams.iter().flat_map(|stream| &stream.cells) {
        *totals.entry(*step).or_default() += amount(cell);
    }
    let allowed = per_second as f64 * STEP.as_secs_f64();
    let beyond =
        |(step, cell): &(u32, VolumeCell)| cell.entries as f64 * (1.0 - allowed / totals[step] as f64).max(0.0);
    streams.iter().map(|stream| stream.cells.iter().map(beyond).sum::<f64>().round() as u64).collect()
}

/// Returns the records of all streams except the `max` largest.
fn beyond_streams(streams: &[StreamVolume], max: u64) -> Vec<u64> {
    let mut records: Vec<u64> = streams.iter().map(StreamVolume::records).collect();
    let mut by_size: Vec<usize> = (0..streams.len()).collect();
    by_size.sort_by_key(|at| Reverse(records[*at]));
    by_size.into_iter().take(usize::try_from(max).unwrap_or(usize::MAX)).for_each(|at| records[at] = 0);
    records
}

/// Returns the records of the streams that have a label with more than `max` values.
fn beyond_values(streams: &[StreamVolume], max: u64) -> Vec<u64> {
    let mut values = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (name, value) in streams.iter().flat_map(|stream| stream.labels.iter()) {
        values.entry(name).or_default().insert(value);
    }
    let is_beyond = |stream: &StreamVolume| stream.labels.iter().any(|(name, _)| values[name].len() as u64 > max);
    streams.iter().map(|stream| if is_beyond(stream) { stream.records() } else { 0 }).collect()
}

/// Returns the labels without the one that nodes add, which counts for no limit.
fn sent_labels(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().filter(|(name, _)| *name != "service_name")
}

fn sent_metadata(entry: &StreamEntry) -> impl Iterator<Item = &(String, String)> {
    entry.metadata.iter().filter(|(name, _)| name != DETECTED_LEVEL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_show_the_records_beyond_a_limit() {
        let stream = |pairs: &[(&str, &str)], records: &[u64]| StreamVolume {
            labels: Labels::new(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))),
            cells: (0..)
                .zip(records.iter().map(|&entries| VolumeCell { bytes: 10 * entries, entries, chunks: 1 }))
                .collect(),
        };
        let streams = [
            stream(&[("app", "web"), ("service_name", "web")], &[90, 30]),
            stream(&[("app", "db"), ("zone", "a")], &[30]),
        ];
        for (limit, max, expected) in [
            (Limit::RecordRate, 2, [0, 0]),
            (Limit::RecordRate, 1, [45, 15]),
            (Limit::ByteRate, 10, [45, 15]),
            (Limit::StreamRecordRate, 1, [30, 0]),
            (Limit::StreamByteRate, 1, [108, 24]),
            (Limit::ActiveStreams, 1, [0, 30]),
            (Limit::LabelValues, 1, [120, 30]),
            (Limit::LabelValues, 2, [0, 0]),
            (Limit::LabelNames, 1, [0, 30]),
            (Limit::LabelNameBytes, 3, [0, 30]),
            (Limit::LabelValueBytes, 2, [120, 0]),
        ] {
            let Some(Criterion::Streams(test) | Criterion::Rates(test)) = criterion(limit, max) else {
                panic!("{limit:?}")
            };
            assert_eq!(test("t", &streams), expected, "{limit:?} {max}");
        }
    }
}
