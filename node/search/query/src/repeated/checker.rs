//! The job that keeps the [cross-checks](crate::compared::checks) current. One member makes them, and the others fetch them from it.
//! Each cross-check is true by itself, so it does no harm if several members make them during a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::{OptionFuture, join_all};
use logmesh_protocol::deletion::DeletionId;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::query::{BriefSurvey, SurveyRow};
use logmesh_protocol::replica::{DiskState, MemberStatus};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::TimeRange;
use logmesh_runtime::clock::Clock;
use logmesh_store::Store;
use rand::seq::SliceRandom;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::checking::{Holders, extend};
use crate::compared::{AGE_MAX, CrossCheck, SavedChecks};
use crate::error::QueryError;
use crate::service::QueryService;
use crate::wire::{Answer, Ask};

impl QueryService {
    /// Compares the entries of all segments in the background, so that metric queries need not. Never ends.
    pub async fn keep_cross_checks(&self) {
        let (due, sizes, failed, erasures) = Default::default();
        let mut checker = Checker { service: self, due, sizes, failed, erasures, swept: Window(0) };
        loop {
            sleep(PAUSE * (1 + self.live_nodes() as u32 / NODES_PER_PAUSE)).await;
            if let Err(error) = checker.run_round().await {
                debug!(%error, "cross-checks not updated");
            }
        }
    }
}

struct Checker<'a> {
    service: &'a QueryService,
    /// The windows that may have new batches.
    due: BTreeSet<Window>,
    /// The size of each window on this node in the last round.
    sizes: BTreeMap<Window, u64>,
    /// The windows whose last check has failed, with the time of the next attempt.
    failed: BTreeMap<Window, Instant>,
    /// The erasures in the last round. A new one can delete the cross-check of any window.
    erasures: Vec<DeletionId>,
    /// Late records may reach only other nodes, so all windows become due in turn. This one was the last.
    swept: Window,
}

impl Checker<'_> {
    async fn run_round(&mut self) -> Result<(), QueryError> {
        let coordinator = &self.service.coordinator;
        let state = coordinator.mesh.ask(|replica, _| {
            let mut sizes = BTreeMap::<Window, u64>::new();
            replica.stored_by_window().for_each(|(window, _, bytes)| *sizes.entry(window).or_default() += bytes);
            (replica.members(), replica.retention_status().retention, sizes)
        });
        let (members, retention, sizes) = state.await.ok_or(QueryError::Stopping)?;
        let (nodes, now) = (self.ranked(members), Clock::timestamp());
        let oldest = sizes.keys().copied().fold(Window::of(now.saturating_sub(retention)), Window::min);
        let oldest = oldest.max(Window::of(now.saturating_sub(AGE_MAX)));
        let peer = nodes.iter().copied().find(|node| *node != coordinator.node);
        self.fetch(peer, oldest).await?;
        let shares = nodes.len().div_ceil(coordinator.settings.current().copies.max(1).into());
        if peer.is_some()
            && nodes[0] == coordinator.node
            && sizes.values().sum::<u64>() * shares as u64 >= MESH_BYTES_MIN
        {
            self.note_due(sizes, oldest, Window::of(now));
            // Neither the newest windows nor the older ones may take all the time.
            let recent = self.due.split_off(&Window::of(now.saturating_sub(Window::LENGTH)));
            for windows in [recent, std::mem::take(&mut self.due)] {
                self.check_some(&nodes, windows).await;
            }
        }
        let batches = self.with_store(|store| SavedChecks::read(store).batch_count()).await?;
        self.service.metrics.cross_checked_batches.set(batches as i64);
        Ok(())
    }

    /// Returns the live members. The first one makes the cross-checks.
    fn ranked(&self, mut members: Vec<MemberStatus>) -> Vec<NodeId> {
        let coordinator = &self.service.coordinator;
        let can_write = coordinator.local.store.disk().state == logmesh_store::DiskState::Writable;
        let seen = coordinator.seen.borrow();
        members.retain(|member| member.live && !member.refused && member.state.is_member());
        members.sort_by_key(|MemberStatus { node, weight, .. }| {
            (
                !seen.view.peers.get(node).map_or(can_write, |peer| peer.said.disk == DiskState::Writable),
                *weight == 0,
                *node,
            )
        });
        members.into_iter().map(|member| member.node).collect()
    }

    /// Saves the newer cross-checks of a peer, and deletes the expired ones.
    async fn fetch(&self, peer: Option<NodeId>, oldest: Window) -> Result<(), QueryError> {
        let mut saved = self.with_store(SavedChecks::read).await?;
        let asked = peer.map(|peer| self.service.coordinator.ask_once(peer, Ask::CrossChecks(saved.clone(), oldest)));
        let answer = OptionFuture::from(asked).await.flatten();
        let newer = if let Some(Answer::CrossChecks(newer)) = answer { newer } else { Vec::new() };
        let deleted = self.service.coordinator.local.deleted.clone();
        self.with_store(move |store| saved.update(store, &deleted, newer, oldest)).await?.map_err(QueryError::invalid)
    }

    fn note_due(&mut self, sizes: BTreeMap<Window, u64>, oldest: Window, current: Window) {
        let erasures = self.service.coordinator.local.deleted.borrow().masks.erasures();
        if std::mem::replace(&mut self.erasures, erasures) != self.erasures {
            self.sizes.clear();
        }
        let changed = sizes.iter().filter(|(window, bytes)| self.sizes.get(window) != Some(bytes));
        self.due.extend(changed.map(|(window, _)| *window));
        let end = if self.swept > oldest { self.swept } else { current };
        (self.sizes, self.swept) = (sizes, Window(end.0.saturating_sub(SWEPT_WINDOWS)));
        self.due.extend((self.swept.0..end.0).chain(current.0.saturating_sub(1)..=current.0 + 1).map(Window));
        self.failed.retain(|_, next| next.elapsed() < FAILURE_AGE_MAX);
        self.due.extend(self.failed.iter().filter(|(_, next)| **next <= Instant::now()).map(|(window, _)| *window));
        self.due.retain(|window| *window >= oldest);
    }

    /// Checks windows for about as long as a pause, the newest first. The others stay due.
    async fn check_some(&mut self, nodes: &[NodeId], mut rest: BTreeSet<Window>) {
        let began = Instant::now();
        while let Some(last) = rest.last().copied().filter(|_| began.elapsed() < PAUSE) {
            let windows = rest.split_off(&Window(last.0.saturating_sub(SURVEYED_WINDOWS_MAX - 1)));
            let range = TimeRange { start: windows.first().unwrap_or(&last).start(), end: last.end() };
            for (window, holders) in self.survey(nodes, range).await.unwrap_or_default().into_iter().rev() {
                let now = Instant::now();
                if began.elapsed() > PAUSE || self.failed.get(&window).is_some_and(|next| now < *next) {
                    self.due.insert(window);
                } else if let Err(error) = self.check(window, &holders).await {
                    self.failed.insert(window, Instant::now() + now.elapsed() * FAILURE_PAUSES);
                    debug!(window = window.0, %error, "entries not cross-checked");
                } else {
                    self.failed.remove(&window);
                }
            }
        }
        self.due.extend(rest);
    }

    /// Chooses a node for each segment, among those with the most batches. Prefers its origin, whose caches have it, except
    /// after a failure.
    async fn survey(&self, nodes: &[NodeId], range: TimeRange) -> Option<BTreeMap<Window, Holders>> {
        let (coordinator, mut nodes) = (&self.service.coordinator, nodes.to_vec());
        nodes.shuffle(&mut rand::rng());
        let brief =
            coordinator.mesh.ask(move |replica, _| BriefSurvey::new(replica.members_table(), range, &[])).await?;
        let answers = join_all(nodes.iter().map(|node| coordinator.list(*node, (range, &[]), &brief))).await;
        let mut windows = BTreeMap::<Window, Holders>::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            for SurveyRow { segment, held, .. } in answer.into_iter().flat_map(|(_, answer)| answer.rows) {
                let is_preferred =
                    |node: NodeId| node == segment.origin() && !self.failed.contains_key(&segment.window);
                let holders = windows.entry(segment.window).or_default();
                let best = holders.get(&segment).map(|(node, seqs)| (seqs.len(), is_preferred(*node)));
                if best < Some((held.len(), is_preferred(node))) {
                    holders.insert(segment, (node, held));
                }
            }
        }
        Some(windows)
    }

    async fn check(&self, window: Window, holders: &Holders) -> Result<(), QueryError> {
        let known = self.with_store(move |store| CrossCheck::read(store, window)).await?.unwrap_or_default();
        let Some(check) = extend(self.service, window, holders, known).await? else { return Ok(()) };
        let deleted = self.service.coordinator.local.deleted.clone();
        let save = move |store: &Store| SavedChecks::read(store).add(store, &deleted, window, &check);
        if let Err(error) = self.with_store(save).await? {
            warn!(%error, "cannot save the cross-check of an hour");
        }
        Ok(())
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let store = self.service.coordinator.local.store.clone();
        tokio::task::spawn_blocking(move || work(&store)).await.map_err(|_| QueryError::Panicked)
    }
}

/// Time between two rounds. A query compares the entries of about two rounds itself.
const PAUSE: Duration = Duration::from_secs(15);
/// Number of nodes that add one more pause between rounds, because a round asks all nodes.
const NODES_PER_PAUSE: u32 = 100;
/// Stored size of one copy of all records below which queries compare all entries themselves.
const MESH_BYTES_MIN: u64 = 1 << 20;
/// Number of older windows that become due in each round. A month then takes half an hour.
const SWEPT_WINDOWS: u32 = 6;
/// Maximum windows of one survey.
const SURVEYED_WINDOWS_MAX: u32 = 12;
/// After a failed check, its window waits this many times as long as the attempt took.
const FAILURE_PAUSES: u32 = 4;
/// A failure is forgotten if its window has no further attempt for this long, because it is no longer stored.
const FAILURE_AGE_MAX: Duration = Duration::from_mins(10);
