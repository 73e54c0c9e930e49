//! Selects the records to erase. They are exactly those that queries hide.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::record::{Labels, RecordRef};
use logmesh_protocol::rows::{LinePattern, LineTest, Literal, Rows, StreamRows};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_store::{Hiding, ScanRequest, Store};

use super::Mask;

/// Some erasures, by the tenants of their records. Threads can share it.
#[derive(Debug)]
pub struct Eraser(pub(super) BTreeMap<String, Mask>);

impl Eraser {
    /// Returns whether any records of a tenant from `first` to `last` may be covered.
    pub fn may_cover(&self, tenant: &str, first: Timestamp, last: Timestamp) -> bool {
        self.0.get(tenant).is_some_and(|mask| mask.version(first, last).is_some())
    }

    /// Returns an erasure that covers a record. See [`logmesh_protocol::batch::Covers`].
    pub fn covers(&self, tenant: &str, labels: &[u8], record: &RecordRef<'_>) -> Option<DeletionId> {
        if !self.may_cover(tenant, record.timestamp, record.timestamp) {
            return None;
        }
        let rows = Rows {
            streams: vec![StreamRows { labels: Arc::new(Labels::from_bytes(labels).ok()?), rows: 0..1 }],
            timestamps: vec![record.timestamp],
            lines: Bytes::copy_from_slice(record.line),
            line_ends: vec![u32::try_from(record.line.len()).ok()?],
            metadata: vec![Bytes::copy_from_slice(record.metadata)],
            metadata_at: vec![0],
            ..Rows::default()
        };
        let mut found = None;
        self.0[tenant].each_deleted(&rows, |id, _| found = found.or(Some(id)));
        found
    }

    /// Returns whether these batches may have covered records. Like a query, reads only the blocks that can have them.
    pub fn finds(&self, store: &Store, segment: &SegmentId, seqs: &SeqSet) -> bool {
        let only = BTreeMap::from([(*segment, seqs.clone())]);
        self.0.iter().any(|(tenant, mask)| {
            let (tests, time) = (Vec::from_iter(line_test(mask)), time_of(mask));
            let request = ScanRequest {
                only: Some(&only),
                matches: &|labels| mask.may_hide_within(labels, time),
                tests: &tests,
                ..ScanRequest::new(tenant, time, std::slice::from_ref(segment))
            };
            let mut is_found = false;
            let outcome = store.scan(&request, &mut |scanned| {
                is_found |= !mask.deleted(&scanned.rows).is_empty();
                if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            is_found || !outcome.is_ok_and(|outcome| outcome.damaged.is_empty() && outcome.unreadable.is_empty())
        })
    }
}

/// Returns a test that all deleted lines pass, if there is one.
fn line_test(mask: &Mask) -> Option<LineTest<'static>> {
    let texts: Vec<_> = mask.rules.iter().map(|rule| rule.literals()).collect::<Option<_>>()?;
    let literals = texts.concat().into_iter().map(|text| Literal { text: text.into(), ignore_case: false });
    let patterns = literals.map(|literal| LinePattern { literals: vec![literal], confirm: None, automaton: None });
    let patterns: Vec<_> = patterns.collect();
    (patterns.len() <= LITERALS_MAX).then_some(LineTest { negative: false, patterns, in_metadata: false })
}

fn time_of(mask: &Mask) -> TimeRange {
    let times = mask.rules.iter().map(|rule| rule.time);
    let widest =
        |all: TimeRange, time: TimeRange| TimeRange { start: all.start.min(time.start), end: all.end.max(time.end) };
    times.reduce(widest).expect("a mask has a rule")
}

/// Maximum texts that are looked up in the index. With more, all blocks of the matching streams are read.
const LITERALS_MAX: usize = 64;
