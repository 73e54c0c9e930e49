//! The part of `logmesh status` about the logs that the node collects on its host.

use std::time::Duration;

use logmesh_collect::{SourceStatus, Status, UNKNOWN_LABELS};

use super::super::output::{human_bytes, human_count, human_duration, printable, table};

/// Returns a table of the sources.
pub(super) fn show(status: &Status) -> String {
    if status.sources.is_empty() {
        return "collect   no logs found on this host; name files with --collect-path\n".to_owned();
    }
    let mut rows = vec![["SOURCE", "FILES", "RECORDS", "LAG", "NOTES"].map(str::to_owned).to_vec()];
    rows.extend(status.sources.iter().map(row));
    let mut text = format!("\n{}", table(&rows));
    for source in &status.sources {
        let lines = source.warnings.iter().map(|warning| format!("warning   source {}: {warning}", source.name));
        text.extend(lines.map(|line| printable(&line) + "\n"));
    }
    text.extend(status.repeats.iter().map(|warning| format!("warning   {}\n", printable(warning))));
    if status.too_old > 0 {
        text.push_str(&format!("skipped   records older than the retention: {}\n", human_count(status.too_old)));
    }
    if let Some(reason) = &status.last_rejection {
        text.push_str(&format!(
            "rejected  records: {}; the last reason: {}\n",
            human_count(status.rejected),
            printable(reason)
        ));
    }
    text
}

fn row(source: &SourceStatus) -> Vec<String> {
    let time = human_duration(Duration::from_secs(source.lag_seconds));
    let notes = [
        (source.dropped > 0).then(|| format!("{} dropped", human_count(source.dropped))),
        (source.lost_bytes > 0).then(|| format!("{} lost", human_bytes(source.lost_bytes))),
        (source.truncations > 0)
            .then(|| format!("{} truncations, which can lose lines", human_count(source.truncations))),
        (source.gaps > 0).then(|| gaps(source)),
        (source.unlabelled > 0).then(|| {
            format!("{} with {UNKNOWN_LABELS}, as their container was unknown", human_count(source.unlabelled))
        }),
        (source.unread_times > 0).then(|| {
            format!("{} with an unread or future time; check `format` and `location`", human_count(source.unread_times))
        }),
    ];
    vec![
        printable(&source.name),
        source.files.map_or("-".to_owned(), human_count),
        human_count(source.records),
        source.lag_bytes.map_or(time.clone(), |bytes| format!("{time}, {}", human_bytes(bytes))),
        notes.into_iter().flatten().collect::<Vec<_>>().join("; "),
    ]
}

fn gaps(source: &SourceStatus) -> String {
    let gaps = human_count(source.gaps);
    match (source.files, source.lost_entries) {
        (Some(_), _) => format!(r#"{gaps} vanished during a downtime, so lines may be lost; query | collect_gap!="""#),
        (None, 0) => format!("gaps: {gaps}, where journald deleted entries that may have been unread"),
        (None, entries) => format!("gaps: {gaps}, where journald deleted {} unread entries", human_count(entries)),
    }
}
