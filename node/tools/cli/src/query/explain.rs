//! Prints how a query was answered, for `logmesh query --explain`.

use logmesh_api::explain::{Explanation, NodeScan, QueryStages, ScanReport};

use super::super::node_names::NodeNames;
use super::super::output::{human_bytes, human_count, printable, table};

/// Returns an explanation as text.
pub(super) fn show(explanation: &Explanation, names: &NodeNames) -> String {
    let mut text = match explanation.restricted {
        true => "the figures are not shown, because this token may read only some streams\n".to_owned(),
        false => [summary(&explanation.total(), explanation.seconds), nodes(&explanation.nodes, names)].join("\n"),
    };
    let slow = explanation.slow.iter().map(|node| names.name(node));
    text.extend(
        slow.map(|name| format!("slow host: {name}; other nodes scan their copies of its records if they can\n")),
    );
    text.extend(explanation.hints.iter().map(|hint| format!("hint: {}\n", printable(hint))));
    text
}

fn summary(total: &ScanReport, QueryStages { queue, survey, scan, merge }: QueryStages) -> String {
    let skipped = total.blocks_skipped;
    let reasons = [
        (skipped.streams, "of other streams"),
        (skipped.time, "of other times"),
        (skipped.text, "without the text"),
        (skipped.fields, "without the fields or values"),
    ];
    let (read, size) = (human_bytes(total.block_bytes_read), human_bytes(total.block_bytes));
    let columns = total.columns.iter().map(|name| printable(name));
    let stages = [(queue, "queue"), (survey, "survey"), (scan, "scan"), (merge, "merge")];
    let (reused, scanned) = (total.cache.reused_seconds as f64, total.cache.scanned_seconds as f64);
    let cached = (1_000.0 * reused / (reused + scanned).max(1.0)).floor() / 10.0;
    let rows = [
        ("from the cache", format!("{cached} % of the time range")),
        (
            "blocks skipped",
            list(reasons.iter().filter(|(count, _)| *count > 0).map(|(count, why)| counted(*count, why))),
        ),
        ("blocks counted", counted(total.blocks_counted, "without reading them")),
        ("blocks read", counted(total.blocks_read, &format!("({read} of their {size})"))),
        ("without index", counted(total.blocks_without_index, "of these, from an older release")),
        ("columns read", list(columns)),
        ("lines rebuilt", counted(total.lines_rebuilt, "from all columns")),
        ("not sealed yet", format!("{}, searched line by line", human_bytes(total.unsealed_bytes))),
        ("disk", counted(total.disk.reads, &format!("reads of {}", human_bytes(total.disk.bytes)))),
        ("archive", counted(total.archive.requests, &format!("requests for {}", human_bytes(total.archive.bytes)))),
        ("time", list(stages.iter().map(|(seconds, stage)| format!("{stage} {}", milliseconds(*seconds))))),
    ];
    let rows = rows.into_iter().filter(|(name, value)| name.starts_with("blocks") || !value.starts_with("0 "));
    table(&Vec::from_iter(rows.map(|(name, value)| vec![format!("{name}:"), value])))
}

fn nodes(scans: &[NodeScan], names: &NodeNames) -> String {
    let row = |scan: &NodeScan| {
        let mut row = vec![names.name(&scan.node), milliseconds(scan.seconds)];
        match &scan.report {
            Some(ScanReport { seconds, blocks_read, .. }) => {
                row.extend([seconds.plan, seconds.index, seconds.read].map(milliseconds));
                row.push(human_count(*blocks_read));
            }
            None => row.extend(["unknown"; 4].map(str::to_owned)),
        }
        row
    };
    let headings = ["NODE", "TOTAL", "PLAN", "INDEX", "READ", "BLOCKS"].map(str::to_owned).to_vec();
    table(&Vec::from_iter([headings].into_iter().chain(scans.iter().map(row))))
}

fn counted(count: u64, what: &str) -> String {
    format!("{} {what}", human_count(count))
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.reduce(|all, item| format!("{all}, {item}")).unwrap_or_else(|| "none".to_owned())
}

fn milliseconds(seconds: f64) -> String {
    format!("{:.1} ms", seconds * 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_report_has_only_its_total_time() {
        let nodes = r#"{"nodes":[{"node":"a","seconds":0.002},{"node":"b","report":{"blocks_read":1200,"new":1}}]}"#;
        let text = show(&serde_json::from_str(nodes).unwrap(), &NodeNames::default());
        assert!(text.contains("a     2.0 ms  unknown") && text.contains("1,200 (0 B of their 0 B)"), "{text}");
    }
}
