//! The record that stands for lines which were not collected.

use std::sync::Arc;

use logmesh_base::time::Timestamp;

use crate::collected::{Labels, Record, labels_of};
use crate::times::between;

/// Returns a record with the metadata `collect_gap`. The lines were written between `from` and `until`.
pub(crate) fn report(
    labels: Arc<Labels>,
    kind: &str,
    text: &str,
    (from, until): (Timestamp, Timestamp),
    now: Timestamp,
) -> Record {
    let show = |time: Timestamp| {
        jiff::Timestamp::from_nanosecond(time.as_nanos().into()).map(|time| format!("{time:.3}")).unwrap_or_default()
    };
    let (seconds, from, until) = (between(from, until).as_secs_f64(), show(from), show(until));
    let line = format!("logmesh: {text} (unread for at most {seconds:.1} s, from {from} until {until})");
    let metadata = labels_of([("collect_gap", kind), ("gap_from", &from), ("gap_until", &until)]);
    Record { labels, time: now, metadata, line, is_cut: false }
}
