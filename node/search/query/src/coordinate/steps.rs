//! Performs the two steps of a query that wait for other nodes: surveys and scans. It tells the protocol who has answered and how
//! much time has passed. The protocol decides who is slow, and who scans for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{AbortHandle, abortable, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::member::MemberRow;
use logmesh_protocol::query::{Action, BriefSurvey, Effort, Query, Race, ScanOrder, Step, SurveyAnswer, Surveyed};
use logmesh_protocol::time::TimeRange;
use parking_lot::Mutex;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};
use tracing::debug;

use super::{Coordinator, Failure, Parts, ScanResults};
use crate::admit::{Admitted, NoMemory};
use crate::error::QueryError;
use crate::pacing::{Only, Shared};
use crate::tenants::Scope;
use crate::wire::{Answer, ArchiveNote, Ask, Scan, Work};

/// The scans of a query for one kind of work.
#[derive(Clone, Copy)]
pub(crate) struct Steps<'a> {
    pub(crate) coordinator: &'a Coordinator,
    pub(crate) scope: &'a Scope,
    pub(crate) work: &'a Work,
    pub(crate) admitted: &'a Admitted,
    pub(crate) shared: &'a Shared,
}

/// The accepted scans with their nodes, by the node to which the plan has given their batches.
pub(crate) type Accepted = BTreeMap<NodeId, Vec<(NodeId, Result<Parts, Failure>)>>;

/// The state of a running scan.
pub(super) struct Watch<'a> {
    pub(super) admitted: &'a Admitted,
    /// The memory that the query has reserved for its result.
    kibibytes: AtomicUsize,
    /// Set if the node has sent something since the race last heard of it.
    heard: Mutex<Option<Effort>>,
}

/// A scan of a race.
struct Entrant<'a> {
    node: NodeId,
    watch: Arc<Watch<'a>>,
    abort: AbortHandle,
    result: Option<Result<Parts, Failure>>,
}

type Listed = Option<(Vec<MemberRow>, SurveyAnswer)>;

impl Steps<'_> {
    /// Surveys the nodes, and returns the next step. Notes the digests of their member `tables`.
    pub(crate) async fn survey(
        self,
        query: &mut Query,
        nodes: Vec<NodeId>,
        except: Vec<NodeId>,
        tables: &mut BTreeMap<NodeId, [u8; 16]>,
    ) -> Step {
        tables.clear();
        let (pacer, range) = (&self.coordinator.pacer, self.work.range());
        let (brief, except) = (&BriefSurvey::new(query.table(), range, &except), &except);
        let mut surveys = FuturesUnordered::new();
        for node in nodes {
            let slow =
                query.slow().contains(&node).then(|| Surveyed { node, range, except: except.clone(), at: pacer.now() });
            if let Some(answer) =
                slow.as_ref().and_then(|request| self.shared.kept.lock().recall(request, query.table()))
            {
                tables.insert(node, answer.members);
                query.on_survey(node, Vec::new(), answer);
                continue;
            }
            let slow = slow.map(|request| Surveyed { range: self.shared.kept.lock().widen(range), ..request });
            let wide = slow.as_ref().map(|wide| (wide.range, BriefSurvey::new(query.table(), wide.range, except)));
            surveys.push(async move {
                let (range, brief) = wide.as_ref().map_or((range, brief), |(range, brief)| (*range, brief));
                (node, self.coordinator.list(node, (range, except), brief).await, slow)
            });
        }
        // Ticks are counted, because a time in which this process has not run says nothing about other nodes.
        let (mut ticks, mut waited) = (ticks(), Duration::ZERO);
        while !surveys.is_empty() {
            tokio::select! {
                biased;
                Some((node, listed, slow)) = surveys.next() => if let Some((members, answer)) = listed {
                    slow.into_iter().for_each(|request| self.shared.kept.lock().keep(request, answer.clone()));
                    tables.insert(node, answer.members);
                    query.on_survey(node, members, answer);
                },
                _ = ticks.tick() => {
                    waited += Race::TICK;
                    let step = pacer.with(|speeds, now| query.on_waited(waited, speeds, now));
                    let late = query.unanswered().into_iter().filter(|node| query.slow().contains(node));
                    self.shared.await_nodes(late.collect(), query.slow());
                    if let Some(step) = step {
                        return step;
                    }
                }
            }
        }
        let Some(again) = query.await_copies() else { return query.next_step() };
        sleep(COPIES_PAUSE).await;
        again
    }

    /// Runs the scans of a plan. Also returns the nodes that are slow.
    pub(crate) async fn race(self, query: &mut Query, orders: BTreeMap<NodeId, ScanOrder>) -> (Accepted, Vec<NodeId>) {
        let (pacer, range, mut ticks) = (&self.coordinator.pacer, self.work.range(), ticks());
        let (mut race, mut entrants) = (Race::new(query, orders, pacer.now()), Vec::<Entrant<'_>>::new());
        let (mut scans, mut surveys) = (FuturesUnordered::new(), FuturesUnordered::new());
        loop {
            for action in race.take_actions() {
                match action {
                    Action::Scan(node, order) => {
                        let (watch, number) = (Arc::new(Watch::new(self.admitted)), entrants.len());
                        let (scan, abort) = abortable(self.scan(node, order, watch.clone()));
                        scans.push(scan.map(move |result| (number, result.ok())));
                        entrants.push(Entrant { node, watch, abort, result: None });
                    }
                    Action::Cancel(number) => entrants[number].cancel(),
                    Action::Survey { nodes, except } => {
                        let request = Arc::new((BriefSurvey::new(query.table(), range, &except), except));
                        surveys = FuturesUnordered::from_iter(nodes.into_iter().map(|node| {
                            let request = request.clone();
                            async move { (node, self.coordinator.list(node, (range, &request.1), &request.0).await) }
                        }));
                    }
                }
            }
            if race.is_done() {
                break;
            }
            tokio::select! {
                biased;
                Some((number, result)) = scans.next() => if let Some(result) = result {
                    let has_succeeded = result.as_ref().is_ok_and(Parts::is_whole);
                    entrants[number].result = Some(result);
                    pacer.with(|speeds, now| race.on_ended(number, has_succeeded, speeds, now));
                },
                Some((node, listed)) = surveys.next() => {
                    let answer = (node, listed.map(|(_, answer)| answer));
                    pacer.with(|speeds, now| race.on_survey(query, answer, speeds, now));
                }
                _ = ticks.tick() => pacer.with(|speeds, now| {
                    let heard = entrants.iter().enumerate().filter_map(|(at, it)| Some((at, it.watch.heard.lock().take()?)));
                    heard.for_each(|(number, effort)| race.on_progress(number, effort, speeds, now));
                    race.tick(query, speeds, now);
                    self.shared.await_nodes(race.awaited(), race.slow());
                }),
            }
        }
        let slow = race.slow().iter().copied().collect();
        let mut result = |number: usize| {
            (entrants[number].node, entrants[number].result.take().expect("an accepted scan has ended"))
        };
        let accepted = race.finish(query).into_iter();
        (accepted.map(|(node, numbers)| (node, numbers.into_iter().map(&mut result).collect())).collect(), slow)
    }

    /// Scans the parts of a scan that has moved, and nothing else. Fails unless each part is read whole.
    pub(crate) async fn scan_only(self, only: &Only) -> Result<ScanResults, QueryError> {
        let scans = only.parts.iter().map(|(node, assigned)| {
            self.scan(*node, ScanOrder { own: None, assigned: assigned.clone() }, Arc::new(Watch::new(self.admitted)))
        });
        let mut results = ScanResults::default();
        for scanned in join_all(scans).await {
            let failed = || QueryError::NodeFailed("a node could not read its batches again".to_owned());
            results.add(scanned.ok().filter(Parts::is_whole).ok_or_else(failed)?);
        }
        Ok(results)
    }

    async fn scan(self, node: NodeId, order: ScanOrder, watch: Arc<Watch<'_>>) -> Result<Parts, Failure> {
        let (Self { scope, work, .. }, ScanOrder { own, assigned }) = (self, order);
        let (tenants, uses_cache) = (scope.tenants.clone(), scope.uses_cache);
        let scan = Box::new(Scan { tenants, work: work.clone(), own, assigned, uses_cache });
        let scan = match &scope.selector {
            None => Ask::Scan(scan),
            Some(selector) => Ask::ScanWithin(scan, selector.clone()),
        };
        self.coordinator.scan_watched(node, scan, &watch).await
    }
}

impl Coordinator {
    /// Asks a node which batches it has.
    pub(crate) async fn list(
        &self,
        node: NodeId,
        (range, except): (TimeRange, &[NodeId]),
        brief: &BriefSurvey,
    ) -> Listed {
        let mut answers = self.ask(node, Ask::Brief(brief.clone()), self.survey_timeout, None).await;
        if matches!(answers.as_deref(), Ok([Answer::OtherMembers])) {
            answers = self.ask(node, Ask::Survey { range, except: except.to_vec() }, self.survey_timeout, None).await;
        }
        if let Err(Failure::Silent(reason) | Failure::Work(reason) | Failure::Busy(reason)) = &answers {
            debug!(%node, reason, "node did not answer a survey");
        }
        let mut answers = answers.ok()?;
        let Answer::Survey { members, mut answer } = answers.pop()? else { return None };
        if let Some(Answer::Archive(ArchiveNote::Read { coverage, .. })) = answers.pop() {
            answer.register = Some(coverage);
        }
        Some((members, answer))
    }
}

impl<'a> Watch<'a> {
    pub(super) fn new(admitted: &'a Admitted) -> Self {
        Self { admitted, kibibytes: AtomicUsize::new(0), heard: Mutex::new(None) }
    }

    /// Reserves memory for a further part of the result.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<(), NoMemory> {
        self.admitted.reserve(bytes).await.inspect(|()| self.on_reserved(bytes))
    }

    pub(super) fn on_reserved(&self, bytes: usize) {
        self.kibibytes.fetch_add(bytes.div_ceil(1 << 10), Ordering::Relaxed);
    }

    /// Notes that the node has sent something.
    pub(super) fn hear(&self, more: Effort) {
        let heard = &mut *self.heard.lock();
        let Effort { worked, passed } = heard.unwrap_or_default();
        *heard =
            Some(Effort { worked: worked.saturating_add(more.worked), passed: passed.saturating_add(more.passed) });
    }
}

impl Entrant<'_> {
    /// Ends the scan, and frees the memory of its result.
    fn cancel(&mut self) {
        self.abort.abort();
        self.result = None;
        self.watch.admitted.give_back(self.watch.kibibytes.swap(0, Ordering::Relaxed));
    }
}

fn ticks() -> Interval {
    let mut ticks = interval_at(Instant::now() + Race::TICK, Race::TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Time for the newest batches of a slow node to reach their holders. A guess: a few fsyncs.
const COPIES_PAUSE: Duration = Duration::from_millis(25);
