//! Lets a query explain itself: converts the details of scans, carries them between nodes, and adds hints.

use logmesh_api::explain::{ArchiveTraffic, CacheUse, DiskTraffic, Explanation, ScanReport, ScanStages, SkippedBlocks};
use logmesh_store::ScanDetails;

use super::tenants::Scope;
use super::wire::{Report, Work};

/// Returns the report of a node whose scans had these details.
pub(super) fn report_of(details: ScanDetails) -> ScanReport {
    let ScanDetails { planning, skipping, total, .. } = details;
    ScanReport {
        blocks_skipped: SkippedBlocks {
            streams: details.skipped_by_streams,
            time: details.skipped_by_time,
            text: details.skipped_by_text,
            fields: details.skipped_by_fields,
        },
        blocks_counted: details.blocks_counted,
        blocks_read: details.blocks_read,
        blocks_without_index: details.blocks_without_index,
        block_bytes: details.block_bytes,
        block_bytes_read: details.block_bytes_read,
        columns: details.columns,
        lines_rebuilt: details.lines_rebuilt,
        unsealed_bytes: details.unsealed_bytes,
        disk: DiskTraffic::default(),
        archive: ArchiveTraffic::default(),
        cache: CacheUse::default(),
        seconds: ScanStages {
            plan: planning.as_secs_f64(),
            index: skipping.as_secs_f64(),
            read: total.saturating_sub(planning + skipping).as_secs_f64(),
        },
    }
}

/// Decodes the report of another node. Returns `None` if it is invalid or too large.
pub(super) fn decode_report(text: &str) -> Option<Report> {
    (text.len() <= REPORT_BYTES_MAX).then(|| serde_json::from_str(text).ok()).flatten()
}

/// Completes the explanation of a scan for a client with this scope.
pub(super) fn for_client(mut explanation: Explanation, scope: &Scope, work: &Work) -> Explanation {
    // Streams share blocks, so any figure could tell something about a hidden stream, and so could a hint that depends on one.
    if !scope.shows_cost() {
        explanation = Explanation { restricted: true, ..Explanation::default() };
    }
    if !scope.shows_reads {
        explanation.nodes.iter_mut().flat_map(|scan| &mut scan.report).for_each(|it| it.disk = DiskTraffic::default());
    }
    let blocks_read = explanation.nodes.iter().flat_map(|scan| &scan.report).map(|report| report.blocks_read);
    if let Work::Part(part) = work
        && (explanation.restricted || blocks_read.fold(0, u64::saturating_add) >= HINT_BLOCKS_MIN)
    {
        explanation.hints.extend(part.hints());
    }
    explanation
}

/// Number of read blocks from which a query gets hints. With fewer, no spelling would be noticeably faster.
const HINT_BLOCKS_MIN: u64 = 4;
/// Maximum size of an encoded report.
const REPORT_BYTES_MAX: usize = 64 << 10;
