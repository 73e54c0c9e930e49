//! The part of `logmesh status` about records that were cut at a limit. They are no problem for `--check`, because any sender
//! can cause them.

use std::time::Duration;

use logmesh_api::status::CutRecords;

use super::super::output::{Colour, Paint, human_count, human_duration, printable};

/// Returns a line with the number of records and their limits.
pub(super) fn show(cuts: &CutRecords, paint: Paint) -> String {
    let CutRecords { protocol, limits, records, last_seconds_ago } = cuts;
    let ago = human_duration(Duration::try_from_secs_f64(*last_seconds_ago).unwrap_or_default());
    let cause = if limits.is_empty() { "too many or too deeply nested values".to_owned() } else { limits.join(", ") };
    let records = human_count(*records);
    let said = format!("{protocol}: {cause} (records: {records}, the last {ago} ago); search for truncated:true");
    format!("cut       {}\n", paint.paint(Colour::Yellow, &printable(&said)))
}
