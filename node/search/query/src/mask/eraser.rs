//! Selects the records to erase. They are exactly those that queries hide. The nodes' own records lose only a deleted text.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use logmesh_protocol::condition::Condition;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::record::{Labels, RecordRef, put_metadata};
use logmesh_protocol::rows::{LinePattern, LineTest, Literal, Rows, StreamRows};
use logmesh_protocol::segment::SegmentId;
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_runtime::recorder::{AUDIT_TENANT, RESERVED_TENANTS};
use logmesh_store::object::{ExtentCopy, Object, ObjectError};
use logmesh_store::{Blanked, Foreign, Hiding, ScanRequest, Store};

use super::Mask;

/// Some erasures. Threads can share it.
#[derive(Debug)]
pub struct Eraser {
    /// The records to remove, by their tenants.
    pub(crate) removed: BTreeMap<String, Mask>,
    /// The texts to blank in the reserved tenants.
    pub(super) blanked: Mask,
}

impl Eraser {
    /// Returns whether any records of a tenant from `first` to `last` may be covered.
    fn may_cover(&self, tenant: &str, first: Timestamp, last: Timestamp) -> bool {
        let blanked = RESERVED_TENANTS.contains(&tenant).then_some(&self.blanked);
        self.removed.get(tenant).into_iter().chain(blanked).any(|mask| mask.version(first, last).is_some())
    }

    /// Returns an erasure that covers a record. See [`logmesh_protocol::batch::Covers`].
    pub fn covers(&self, tenant: &str, labels: &[u8], record: &RecordRef<'_>) -> Option<DeletionId> {
        let mask =
            self.removed.get(tenant).filter(|mask| mask.version(record.timestamp, record.timestamp).is_some())?;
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
        mask.each_deleted(&rows, |id, _| found = found.or(Some(id)));
        found
    }

    /// Returns one of the nodes' own records without the erased texts, if it has any. See [`logmesh_store::Blanks`].
    pub fn blanks(&self, tenant: &str, record: &RecordRef<'_>) -> Option<Blanked> {
        if self.blanked.rules.is_empty() || !RESERVED_TENANTS.contains(&tenant) {
            return None;
        }
        let (mut line, mut by) = (String::from_utf8_lossy(record.line).into_owned(), None);
        let mut pairs = Vec::from_iter(record.metadata().into_iter().map(|(name, value)| (name, value.to_owned())));
        for rule in self.blanked.covering(record.timestamp, record.timestamp) {
            let text = rule.text()?;
            let mut has_changed = text.blank_own(tenant, &mut line);
            for (_, value) in pairs.iter_mut().filter(|(name, _)| tenant != AUDIT_TENANT || !AUDITED.contains(name)) {
                has_changed |= text.blank(value);
            }
            by = by.or(has_changed.then_some(rule.id));
        }
        let mut blanked = Blanked { by: by?, metadata: Vec::new(), line };
        pairs.iter().for_each(|(name, value)| put_metadata(&mut blanked.metadata, name, value));
        Some(blanked)
    }

    /// Returns an extent without the erased records and texts, or `None` if it has none.
    pub fn erase_extent(&self, store: &Store, extent: &ExtentCopy) -> Result<Option<ExtentCopy>, ObjectError> {
        if !self.finds_in(Some(store), extent) {
            return Ok(None);
        }
        extent.erase(&|tenant, labels, record| self.covers(tenant, labels, record), &|tenant, record| {
            self.blanks(tenant, record)
        })
    }

    /// Like [`Eraser::erase_extent`], for an object. Without a store, it rebuilds each extent whose tenants and times may be covered.
    pub fn erase_object(&self, store: Option<&Store>, object: &Object) -> Result<Option<Object>, ObjectError> {
        object.erase(
            &|extent| self.finds_in(store, extent),
            &|tenant, labels, record| self.covers(tenant, labels, record),
            &|tenant, record| self.blanks(tenant, record),
        )
    }

    /// Like [`Eraser::finds`], for an extent in memory.
    fn finds_in(&self, store: Option<&Store>, extent: &ExtentCopy) -> bool {
        let Ok(summary) = extent.summary() else { return true };
        let finds = |store: &Store| {
            let finds = |foreign| self.finds(&store.scanning(foreign), &extent.id.segment, &extent.id.seqs());
            Foreign::of_extent(extent).map_or(true, finds)
        };
        summary.tenants.iter().any(|tenant| self.may_cover(tenant, summary.first, summary.last))
            && store.is_none_or(finds)
    }

    /// Returns whether these batches may have covered records. Like a query, reads only the blocks that can have them.
    pub fn finds(&self, store: &Store, segment: &SegmentId, seqs: &SeqSet) -> bool {
        let only = BTreeMap::from([(*segment, seqs.clone())]);
        let removed = self.removed.iter().map(|(tenant, mask)| (tenant.as_str(), mask));
        let blanked = RESERVED_TENANTS.iter().map(|tenant| (*tenant, &self.blanked));
        removed.chain(blanked).filter(|(_, mask)| !mask.rules.is_empty()).any(|(tenant, mask)| {
            let (tests, time) = (Vec::from_iter(line_test(mask)), time_of(mask));
            let conditions: Option<Vec<_>> = mask.rules.iter().map(|rule| rule.condition()).collect();
            let condition = conditions.filter(|all| all.len() <= LITERALS_MAX).map(Condition::any);
            let request = ScanRequest {
                condition: condition.as_ref(),
                only: Some(&only),
                uses_window_indexes: false,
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
    let patterns =
        literals.map(|literal| LinePattern { literals: vec![literal], confirm: None, automaton: None, escape: None });
    let patterns: Vec<_> = patterns.collect();
    (patterns.len() <= LITERALS_MAX).then_some(LineTest {
        negative: false,
        patterns,
        in_metadata: false,
        open_ends: None,
    })
}

fn time_of(mask: &Mask) -> TimeRange {
    let times = mask.rules.iter().map(|rule| rule.time);
    let widest =
        |all: TimeRange, time: TimeRange| TimeRange { start: all.start.min(time.start), end: all.end.max(time.end) };
    times.reduce(widest).expect("a mask has a rule")
}

/// The metadata of the audit trail that says who has asked, and with which result. No erasure changes it.
const AUDITED: [&str; 5] = ["user", "token", "address", "event", "status"];
/// Maximum texts or conditions that are looked up in the index. With more, all blocks of the matching streams are read.
const LITERALS_MAX: usize = 64;
