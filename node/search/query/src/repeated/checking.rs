//! Extends the [cross-check](crate::compared::checks) of one window to its new batches. Narrows their footprints in the same stages as a
//! query, but walks through the times in slices, so that its memory is limited for any number of entries.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::segment::{SegmentId, Window};
use logmesh_protocol::seq_set::SeqSet;
use logmesh_protocol::time::TimeRange;
use logmesh_store::Footprint;
use tokio::time::timeout;

use super::ENTRIES_MAX;
use crate::compared::{
    CheckAnswer, CheckQuery, CheckStep, CrossCheck, FOOTPRINTS_MAX, Footprints, Repeat, SegmentKey, Stage,
    TenantStreams, batch_count,
};
use crate::error::QueryError;
use crate::service::QueryService;
use crate::wire::{Answer, Ask, Outcome, Scan, Scanned, Work};

/// The node that reads each segment, and its batches.
pub(super) type Holders = BTreeMap<SegmentId, (NodeId, SeqSet)>;

/// Returns a cross-check of exactly the batches of `holders`, or `None` if `check` is at least as useful.
pub(super) async fn extend(
    service: &QueryService,
    window: Window,
    holders: &Holders,
    mut check: CrossCheck,
) -> Result<Option<CrossCheck>, QueryError> {
    let masks = service.coordinator.local.deleted.borrow().masks.clone();
    if check.has_erased(&masks) {
        check = CrossCheck::default();
    }
    check.erasures = masks.erased_times().filter(|(.., time)| window.overlaps(time)).map(|(id, ..)| id).collect();
    check.erasures.dedup();
    let mut changed = holders.clone();
    changed
        .retain(|id, (_, seqs)| !check.batches.get(&SegmentKey::of(id)).is_some_and(|known| known.is_superset(seqs)));
    let batches = holders.iter().map(|(id, (_, seqs))| (SegmentKey::of(id), seqs.clone())).collect();
    // The other batches may be in the archive, or on nodes that are away.
    if changed.is_empty() || batch_count(&batches) < batch_count(&check.batches) {
        return Ok(None);
    }
    let known = std::mem::replace(&mut check.batches, batches);
    let mut checking =
        Checking { service, holders: &changed, streams: TenantStreams::new(), erasures: check.erasures.clone() };
    let whole = TimeRange { start: window.start(), end: window.end() };
    let news = checking.ask(whole, CheckStep::News(known)).await?.ok_or_else(|| failed("too many streams"))?;
    (checking.holders, checking.streams) = (holders, news.streams);
    let Some(range) = news.all.range() else { return Ok(Some(check)) };
    let before = check.range.unwrap_or(range);
    check.range = Some(TimeRange { start: before.start.min(range.start), end: before.end.max(range.end) });
    if holders.len() > 1 {
        let shared = checking.ask(range, CheckStep::Spans).await?.map(|spans| spans.overlaps.intersection(&news.all));
        checking.resolve(&mut check, shared.unwrap_or(news.all)).await?;
    }
    Ok(Some(check))
}

struct Checking<'a> {
    service: &'a QueryService,
    holders: &'a Holders,
    /// The streams of the new batches.
    streams: TenantStreams,
    erasures: Vec<DeletionId>,
}

/// The answers of all nodes.
struct Merged {
    all: Footprints,
    /// Those that several segments have.
    overlaps: Footprints,
    streams: TenantStreams,
    /// Whether twice as many footprints would probably be within the limits.
    has_room: bool,
}

impl Checking<'_> {
    /// Adds the equal entries among `suspects` to the repeats, and the times that have too many entries to compare.
    async fn resolve(&self, check: &mut CrossCheck, mut suspects: Footprints) -> Result<(), QueryError> {
        let mut length = Window::LENGTH;
        while let Some(rest) = suspects.range() {
            length = length.min(Duration::from_nanos(rest.nanos()));
            let end = rest.start.saturating_add(length);
            let slice = suspects.within(TimeRange { end, ..rest });
            match self.narrow(slice.clone()).await? {
                None if length > SLICE_MIN => {
                    length /= 4;
                    continue;
                }
                None if self.may_have_erased(&slice) => return Err(failed("too many entries")),
                None => self.add(check, &slice),
                Some((equal, has_room)) => {
                    self.add(check, &equal);
                    length *= if has_room { 2 } else { 1 };
                }
            }
            suspects = suspects.within(TimeRange { start: end, ..rest });
        }
        Ok(())
    }

    /// Returns the equal entries among `suspects`, and [`Merged::has_room`]. Returns `None` if they have too many entries.
    async fn narrow(&self, mut suspects: Footprints) -> Result<Option<(Footprints, bool)>, QueryError> {
        let mut has_room = true;
        for stage in [Stage::Times, Stage::Hashes] {
            let Some(range) = suspects.range() else { break };
            let step = CheckStep::Suspects(stage, suspects.coarsened(ENTRIES_MAX as usize).encode());
            let Some(found) = self.ask(range, step).await? else { return Ok(None) };
            (suspects, has_room) = (found.overlaps.intersection(&suspects), has_room && found.has_room);
        }
        Ok(Some((suspects, has_room)))
    }

    /// Spans include erased entries, in contrast to the results of a comparison.
    fn may_have_erased(&self, spans: &Footprints) -> bool {
        let mut alone = CrossCheck::default();
        self.add(&mut alone, spans);
        alone.has_erased(&self.service.coordinator.local.deleted.borrow().masks)
    }

    fn add(&self, check: &mut CrossCheck, equal: &Footprints) {
        for (tenant, streams) in self.streams.iter().filter(|_| !equal.is_empty()) {
            let (salt, mut repeats) = (CheckAnswer::salt(tenant), Vec::new());
            for (plain, tagged) in streams {
                let repeat =
                    |it: &Footprint| Repeat { stream: (*plain as u16, *tagged as u16), first: it.first, last: it.last };
                repeats.extend(equal.of_stream(plain ^ salt).iter().map(repeat));
            }
            check.add(tenant, repeats);
        }
    }

    /// Returns `None` if the footprints are too many.
    async fn ask(&self, range: TimeRange, step: CheckStep) -> Result<Option<Merged>, QueryError> {
        let mut shares = BTreeMap::<NodeId, Vec<_>>::new();
        self.holders.iter().for_each(|(id, (node, seqs))| shares.entry(*node).or_default().push((*id, seqs.clone())));
        let footprints_max = SLICE_FOOTPRINTS_MAX / (shares.len() as u64).min(SHARES_MAX);
        let query = CheckQuery { range, step, footprints_max, erasures: self.erasures.clone() };
        let answers = try_join_all(shares.into_iter().map(|(node, assigned)| self.ask_node(node, assigned, &query)));
        let answers = timeout(TIMEOUT, answers).await.map_err(|_| QueryError::TimedOut(TIMEOUT))??;
        let fit = |parts: u64| {
            answers.iter().all(|answer| answer.count <= footprints_max / parts)
                && answers.iter().map(|answer| answer.count).sum::<u64>() <= SLICE_FOOTPRINTS_MAX / parts
        };
        if !fit(1) {
            return Ok(None);
        }
        let has_room = fit(3);
        let merged = self.service.run_blocking(move || Merged::of(answers, has_room)).await?;
        merged.map(Some).ok_or_else(|| failed("malformed footprints"))
    }

    async fn ask_node(
        &self,
        node: NodeId,
        assigned: Vec<(SegmentId, SeqSet)>,
        query: &CheckQuery,
    ) -> Result<CheckAnswer, QueryError> {
        let (tenants, work) = (self.streams.keys().cloned().collect(), Work::CrossCheck(Box::new(query.clone())));
        let scan = Ask::Scan(Box::new(Scan { tenants, work, own: None, assigned, uses_cache: true }));
        match self.service.coordinator.ask_once(node, scan).await {
            Some(Answer::Scanned(scanned)) => match *scanned {
                Scanned { outcome: Outcome::CrossCheck(answer), read, .. } if read.damaged.is_empty() => Ok(answer),
                Scanned { .. } => Err(failed("a node lacks batches")),
            },
            Some(Answer::Failed(why)) => Err(failed(&why)),
            Some(_) | None => Err(failed("a node has not answered")),
        }
    }
}

impl Merged {
    fn of(answers: Vec<CheckAnswer>, has_room: bool) -> Option<Self> {
        let sets: Vec<_> = answers.iter().map(|answer| Footprints::decode(&answer.all)).collect::<Option<_>>()?;
        let (all, mut overlaps) = Footprints::union_and_overlaps(&Vec::from_iter(&sets));
        let mut streams = TenantStreams::new();
        for answer in answers {
            overlaps = overlaps.union(&Footprints::decode(&answer.overlaps)?);
            answer.streams.into_iter().for_each(|(tenant, own)| streams.entry(tenant).or_default().extend(own));
        }
        Some(Self { all, overlaps, streams, has_room })
    }
}

fn failed(why: &str) -> QueryError {
    QueryError::NodeFailed(why.to_owned())
}

/// Maximum footprints that are merged at once.
const SLICE_FOOTPRINTS_MAX: u64 = FOOTPRINTS_MAX / 2;
/// Maximum shares into which that limit is divided, because often only a few nodes share streams.
const SHARES_MAX: u64 = 4;
/// A shorter slice is not divided.
const SLICE_MIN: Duration = Duration::from_millis(10);
/// Maximum time for the answers to one request.
const TIMEOUT: Duration = Duration::from_mins(2);
