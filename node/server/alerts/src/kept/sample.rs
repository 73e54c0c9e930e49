//! The record of a sample. It has all series of one time, so that it is stored whole or not at all. A time without lines has
//! a record without series, and a gap has no record.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use logmesh_logql::{Expr, LogExpr, MatchOp, Matcher, MergedEntry, QueryParams, Selector};
use logmesh_protocol::query::{Completeness, Doubt};
use logmesh_protocol::record::{ChunkWriter, Labels};
use logmesh_protocol::retention::used_key;
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_query::{QueryError, Scope};
use logmesh_runtime::budget::Budget;
use logmesh_runtime::mesh::Push;
use logmesh_runtime::recorder::ALERTS_TENANT;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::tally::Tally;
use super::{Figure, Keeper};
use crate::alert::Pairs;

/// The line of a record, as JSON. Its names are shorter than any text that can be erased. A line that cannot be read is a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sample {
    /// The version of this format.
    #[serde(rename = "v")]
    pub(super) version: u8,
    #[serde(rename = "whole")]
    pub(super) is_complete: bool,
    /// Whether late lines have changed the result. A record with this is only a *mark* on the one with the same `made` and
    /// `revision`. It has no series, because a copy of the labels could outlive their erasure.
    #[serde(rename = "late", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_outdated: bool,
    /// When its first revision was made.
    pub(super) made: Timestamp,
    /// The number of corrections for late lines.
    #[serde(rename = "rev")]
    pub(super) revision: u32,
    /// The lines just before its query.
    #[serde(default)]
    pub(super) tally: Tally,
    /// Labels and values, sorted. JSON has no number for some values, so they are texts.
    #[serde(rename = "all")]
    pub(super) series: Vec<(Pairs, String)>,
}

/// Samples by their numbers.
pub(super) type Samples = BTreeMap<i64, Sample>;

/// An encoded sample.
pub(super) struct Record {
    pub(super) time: Timestamp,
    pub(super) metadata: Vec<u8>,
    pub(super) line: String,
}

impl Sample {
    pub(super) const VERSION: u8 = 1;

    /// Returns the mark for this sample.
    pub(super) fn mark(&self) -> Self {
        Self { is_complete: false, is_outdated: true, tally: Tally::default(), series: Vec::new(), ..*self }
    }

    /// Returns whether a series is missing in `other`, or is lower there by more than the order of additions explains.
    pub(super) fn exceeds(&self, other: &Self) -> bool {
        let number = |text: &str| text.parse().unwrap_or(f64::NAN);
        let others = BTreeMap::from_iter(other.series.iter().map(|(labels, value)| (labels, number(value))));
        self.series.iter().any(|(labels, value)| {
            others.get(labels).is_none_or(|other| number(value) - other > other.abs() * ROUNDING_MAX)
        })
    }

    /// Orders the records of one time. The earlier of two wins, because a restore may have brought only some of the logs yet.
    fn rank(&self) -> impl Ord {
        (self.is_complete, Reverse(self.made), self.revision, &self.series)
    }
}

impl Keeper {
    /// Returns the best record of each time. The query counts for the tenants in `charged`.
    pub(super) async fn read(
        &self,
        figure: &Figure,
        numbers: Range<i64>,
        charged: &[String],
    ) -> Result<(Samples, Completeness), QueryError> {
        let matchers = labels(figure).map(|(name, value)| Matcher { name, op: MatchOp::Equal, value }).into();
        let expr = Expr::Log(LogExpr { selector: Selector { matchers }, stages: Vec::new() });
        let mut scope = Scope::new(vec![ALERTS_TENANT.to_owned()], None);
        scope.charged = charged.to_vec();
        let range = QueryParams::range(figure.time(numbers.start), figure.end(numbers.end - 1), figure.interval);
        let (params, figure) = (QueryParams { limit: RECORDS_MAX, ..range }, figure.clone());
        let choose = move |all: Vec<_>| (all.len() < RECORDS_MAX as usize).then(|| best(&figure, &all));
        let (samples, mut completeness) = self.queries.read_entries(&scope, &expr, &params, choose).await?;
        // These doubts are about the classes of logs. An evicted sample is a gap.
        completeness.notices.retain(|_, doubt| *doubt != Doubt::Evicted);
        let too_many = || QueryError::Invalid(format!("these samples have more than {RECORDS_MAX} records"));
        Ok((samples.ok_or_else(too_many)?, completeness))
    }

    /// Stores records. Returns `None` if this node cannot do that now.
    pub(super) async fn write(&self, figure: &Figure, class: Class, records: &[Record]) -> Option<()> {
        // Nodes keep the deletions of a tenant only as long as the classes that it has used.
        for key in [figure.group.stored.tenant.as_str(), ALERTS_TENANT].map(|tenant| used_key(tenant, class)) {
            if self.policies.table().get(&key).is_none() {
                self.policies.put(&key, String::new(), None).await.ok()?;
            }
        }
        let (stream, coordinator) = (Labels::new(labels(figure)).to_bytes(), &self.queries.coordinator);
        for records in records.chunks(PUSHED_MAX) {
            let mut writers = BTreeMap::new();
            for Record { time, metadata, line } in records {
                let writer = writers.entry((class, Window::of(*time))).or_insert_with(ChunkWriter::new);
                let place = writer.stream(&stream);
                writer.push(place, *time, metadata, line);
            }
            let groups = writers.into_iter().map(|(key, writer)| (key, vec![writer.finish().into()])).collect();
            let ((reply, answer), share) = (oneshot::channel(), Budget::new(0).share());
            let (tenant, copies) = (ALERTS_TENANT.to_owned(), coordinator.settings.current().copies.min(COPIES));
            let push = Push { tenant, groups, positions: Arc::default(), copies, share, reply };
            coordinator.mesh.push(push, answer).await.ok()?;
        }
        Some(())
    }
}

fn best(figure: &Figure, entries: &[MergedEntry]) -> Samples {
    let (mut samples, mut marks) = (Samples::new(), BTreeSet::new());
    for MergedEntry { entry, .. } in entries {
        let Ok(sample) = serde_json::from_str::<Sample>(&entry.line) else { continue };
        let number = figure.number(entry.timestamp) + 1;
        if sample.is_outdated {
            marks.insert((number, sample.made, sample.revision));
        } else if sample.version == Sample::VERSION
            && samples.get(&number).is_none_or(|known| known.rank() < sample.rank())
        {
            samples.insert(number, sample);
        }
    }
    for (number, sample) in &mut samples {
        sample.is_outdated = marks.contains(&(*number, sample.made, sample.revision));
    }
    samples
}

/// Returns the labels of the stream. They have no text from logs or people, because no erasure blanks them.
fn labels(figure: &Figure) -> [(String, String); 2] {
    [("figure", figure.id.as_str()), ("service_name", "kept")].map(|(name, value)| (name.to_owned(), value.to_owned()))
}

/// Maximum size of a line. A larger sample is a gap.
pub(super) const LINE_BYTES_MAX: usize = 64 << 10;
/// Maximum relative difference between two results of the same lines.
const ROUNDING_MAX: f64 = 1e-9;
/// Maximum records of a push, so that they fit into a batch.
const PUSHED_MAX: usize = 48;
/// Maximum records of a read. Callers then ask for fewer times.
const RECORDS_MAX: u32 = 20_000;
/// The copies that a push waits for.
const COPIES: u8 = 2;
