//! Evaluates the groups of rules that are this node's duty.
//!
//! The `catalog` follows the policies. Each group is a duty, whose opaque state is a `GroupState`. An `Evaluation`
//! leads from one state to the next.

mod alerting;
mod catalog;
mod causes;
mod evaluation;
mod lines;
mod memory;
mod ports;
mod recording;
mod status;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_api::alerts::states::GroupStatus;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{CancelOnDrop, Masks};
use logmesh_runtime::announce::Seen;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::policies::PolicyTable;
use logmesh_settings::config::AlertSettings;
use logmesh_template::Interrupt;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};

pub(crate) use self::catalog::BuiltIn;
use self::catalog::Catalog;
pub use self::catalog::Loaded;
use self::evaluation::Evaluation;
pub use self::memory::without_erased;
use self::memory::{GroupState, RuleMemory};
pub(crate) use self::ports::{Queries, Receivers};
use super::alert::{Alert, Notice, RuleCounts};
use super::duties::{Duties, Evaluate, Turn};
use super::history::History;
use super::rule::Group;
use super::rule::kept::is_kept;
use super::silences::Silences;

/// Evaluates the groups that are this node's duty.
pub struct Ruler {
    parts: Parts,
    catalog: Mutex<Arc<Catalog>>,
    /// The last result for each group that this node has evaluated. It also has what is not handed over, such as lines.
    remembered: Mutex<BTreeMap<String, Remembered>>,
    /// Limits the queries of all rules, so that they leave room for those of people.
    permits: Semaphore,
    built_in_changed: Notify,
    /// The silences as of the last request for states.
    silences: Mutex<Silences>,
}

/// The surroundings of a ruler.
pub struct Parts {
    /// `external_url` is set, and has no final slash.
    pub settings: AlertSettings,
    /// Answers the queries of rules.
    pub queries: Arc<dyn Queries>,
    /// Maximum queries of rules at a time.
    pub queries_max: usize,
    /// Takes alerts and samples.
    pub receivers: Arc<dyn Receivers>,
    /// Records the changes of alerts.
    pub history: History,
    /// Has the groups of rules.
    pub policies: watch::Receiver<Arc<PolicyTable>>,
    /// Has the names of the nodes.
    pub seen: watch::Receiver<Arc<Seen>>,
}

struct Remembered {
    group: Arc<Loaded>,
    state: GroupState,
    /// The hash of the encoded state.
    hash: blake3::Hash,
    /// The version of the tenant's deletions when the turn began.
    deletions: Option<u64>,
}

impl Ruler {
    /// Returns a ruler, which evaluates nothing until [`Ruler::run`].
    pub fn new(parts: Parts) -> Self {
        let permits = Semaphore::new(parts.queries_max);
        Self {
            parts,
            catalog: Mutex::default(),
            remembered: Mutex::default(),
            permits,
            built_in_changed: Notify::new(),
            silences: Mutex::default(),
        }
    }

    /// Keeps one duty for each group, as long as the node runs. Sleeps while the policies do not change.
    pub async fn run(self: &Arc<Self>, duties: &Duties) -> Outcome {
        let (ruler, mut policies) = (self.clone(), self.parts.policies.clone());
        let evaluate: Evaluate = Arc::new(move |turn| ruler.clone().take_turn(turn).boxed());
        let (mut listed, mut catalog) = (BTreeMap::new(), self.catalog());
        loop {
            let before = std::mem::replace(&mut catalog, self.catalog());
            self.adopt_removed_groups(duties, &before, &catalog).await;
            for (source, groups) in catalog.by_source() {
                let wanted: Vec<_> = groups.map(|group| (group.id.clone(), group.interval())).collect();
                if listed.insert(source, wanted.clone()).as_ref() != Some(&wanted) {
                    duties.set(source, wanted, evaluate.clone());
                }
            }
            self.end_removed_groups(&catalog, Clock::timestamp());
            tokio::select! {
                changed = policies.changed() => if changed.is_err() { return Ok(()) },
                () = self.built_in_changed.notified() => {}
            }
        }
    }

    /// Sets or removes the group about the mesh itself, whose rules get their observations from a function.
    pub fn set_built_in(&self, built_in: Option<(Group, BuiltIn)>) {
        let mut catalog = self.catalog.lock();
        *catalog = Arc::new(catalog.with_built_in(built_in));
        self.built_in_changed.notify_one();
    }

    /// Returns the groups that a reader may see, in the order of their namespaces and names. The empty tenant stands
    /// for the mesh.
    pub fn groups(&self, tenants: &[String], selector: Option<&str>) -> Vec<Arc<Loaded>> {
        let mut groups: Vec<_> =
            self.catalog().all().filter(|group| group.stored.is_visible(tenants, selector)).cloned().collect();
        groups.sort_by_cached_key(|group| (group.stored.tenant.is_empty(), group.stored.key()));
        groups
    }

    /// Returns the group with this id of any tenant.
    pub fn group(&self, id: &str) -> Option<Arc<Loaded>> {
        self.catalog().get(id)
    }

    /// Returns the groups of all tenants that have a rule whose samples are kept.
    pub(crate) fn keeping(&self) -> Vec<Arc<Loaded>> {
        self.catalog().all().filter(|group| group.stored.spec.rules.iter().any(is_kept)).cloned().collect()
    }

    /// Returns the numbers of rules of each tenant.
    pub fn rule_counts(&self) -> BTreeMap<String, RuleCounts> {
        let mut counts = BTreeMap::<String, RuleCounts>::new();
        for stored in self.catalog().all().map(|group| &group.stored).filter(|stored| !stored.tenant.is_empty()) {
            let RuleCounts { alerting, recording, kept } = counts.entry(stored.tenant.clone()).or_default();
            let alerts = stored.spec.rules.iter().filter(|rule| rule.alert.is_some()).count();
            (*alerting, *recording) = (*alerting + alerts, *recording + stored.spec.rules.len() - alerts);
            *kept += stored.spec.rules.iter().filter(|rule| is_kept(rule)).count();
        }
        counts
    }

    /// Describes the rules whose last evaluation on this node has failed. Leaves out the errors, which can quote lines.
    pub fn failing(&self) -> Vec<String> {
        let (catalog, now, mut failing) = (self.catalog(), Clock::timestamp(), Vec::new());
        for (id, Remembered { group, state, .. }) in self.remembered.lock().iter() {
            // Another node may evaluate the group by now.
            let is_current = catalog.get(id).is_some_and(|present| Arc::ptr_eq(&present, group))
                && state.at.is_some_and(|at| is_recent(at, group.interval(), now));
            let rules = state.rules.iter().filter(|rule| is_current && rule.error.is_some());
            failing
                .extend(rules.map(|rule| format!("the rule {:?} of the tenant {:?}", rule.name, group.stored.tenant)));
        }
        failing
    }

    /// Returns the states of groups, wherever they are evaluated.
    pub async fn statuses(&self, duties: &Duties, groups: Vec<Arc<Loaded>>) -> Vec<GroupStatus> {
        let of_source = |source| {
            let keys = groups.iter().filter(|group| group.source() == source).map(|group| group.id.clone());
            duties.states(source, keys.collect())
        };
        let found = futures::future::join_all(catalog::SOURCES.map(of_source)).await;
        let states: BTreeMap<_, _> = found.into_iter().flatten().collect();
        let (masks, silences, now) = (self.masks(), self.silences(), Clock::timestamp());
        let status = move |group: Arc<Loaded>| {
            let state = states.get(&group.id).map(|(_, bytes)| GroupState::of(&group.stored, bytes).shown(&masks));
            let mut status = status::of_group(&group, state.unwrap_or_default());
            let is_silenced = silences.of_group(&group.stored.tenant, group.stored.selector.as_deref(), now);
            let alerts = status.rules.iter_mut().flat_map(|rule| &mut rule.alerting).flat_map(|it| &mut it.alerts);
            alerts.for_each(|alert| alert.silenced = is_silenced(&alert.labels));
            status
        };
        blocking(move || groups.into_iter().map(status).collect()).await
    }

    fn silences(&self) -> Silences {
        let (table, mut known) = (self.parts.policies.borrow().clone(), self.silences.lock());
        *known = known.updated(&table, Clock::timestamp());
        known.clone()
    }

    /// Evaluates a group, and returns its next state.
    async fn take_turn(self: Arc<Self>, turn: Turn) -> Vec<u8> {
        let Some(group) = self.compile(&turn.key).await else { return turn.state };
        let (key, receivers) = (group.stored.key(), &self.parts.receivers);
        if self.remembered.lock().get(&turn.key).is_some_and(|own| !group.continues(&own.group)) {
            self.end_removed_groups(&self.catalog(), turn.at);
        }
        let mut state = self.recall(&group, &turn);
        state.lineage = Some(group.stored.lineage());
        let deletions = self.masks().version(&group.stored.tenant);
        let has_new_deletions = self.remembered.lock().get(&turn.key).is_none_or(|own| own.deletions != deletions);
        if has_new_deletions {
            state.rules.iter_mut().for_each(|rule| rule.alerts.forget_lines());
        }
        for rule in state.align(&group.stored.spec) {
            self.end_rule(&group, rule, turn.at);
        }
        match group.compiled().await {
            Ok(compiled) => {
                if has_new_deletions {
                    compiled.rules.iter().filter_map(|rule| rule.condition.as_ref()).for_each(|it| it.forget());
                }
                Evaluation::new(&self, &group, &compiled, turn.at, deletions).run(&mut state).await;
            }
            Err(error) => state.fail(turn.at, &error),
        }
        // After a deletion during this turn, the next one finds out which alerts remain.
        let masks = self.masks();
        if masks.version(&group.stored.tenant) == deletions {
            state.remove(|quoted| masks.outdates(quoted));
        }
        (state.sent, state.node) = (receivers.sent(&key).await, Some(self.parts.history.node.clone()));
        let (state, bytes) = if state.has_alerts() { blocking(|| encoded(state)).await } else { encoded(state) };
        let remembered = Remembered { group: group.clone(), state, hash: blake3::hash(&bytes), deletions };
        self.remembered.lock().insert(turn.key.clone(), remembered);
        if !self.catalog().continues(&group) {
            self.end_removed_groups(&self.catalog(), turn.at);
        }
        bytes
    }

    /// Compiles a group and returns it. Begins again if the group is replaced meanwhile.
    async fn compile(&self, id: &str) -> Option<Arc<Loaded>> {
        let mut policies = self.parts.policies.clone();
        loop {
            let group = self.catalog().get(id)?;
            let replaced = async { while policies.changed().await.is_ok() && self.is_current(&group) {} };
            let is_compiled = tokio::select! {
                biased;
                _ = group.compiled() => true,
                () = replaced => self.is_current(&group),
            };
            if is_compiled {
                return Some(group);
            }
        }
    }

    /// Returns whether a group is neither removed nor replaced.
    fn is_current(&self, group: &Loaded) -> bool {
        self.catalog().get(&group.id).is_some_and(|present| std::ptr::eq(&*present, group))
    }

    /// Returns the state with which a turn begins, and tells the receivers what was already sent.
    fn recall(&self, group: &Loaded, turn: &Turn) -> GroupState {
        let (hash, key) = (blake3::hash(&turn.state), group.stored.key());
        let is_same = |own: &&Remembered| own.hash == hash && group.continues(&own.group);
        let own = self.remembered.lock().get(&turn.key).filter(is_same).map(|own| own.state.clone());
        let mut state = own.unwrap_or_else(|| GroupState::of(&group.stored, &turn.state));
        self.parts.receivers.restore(&key, std::mem::take(&mut state.sent));
        for mut rival in turn.rivals.iter().map(|bytes| GroupState::of(&group.stored, bytes)) {
            self.parts.receivers.restore(&key, std::mem::take(&mut rival.sent));
            let is_recent = rival.at.is_some_and(|at| is_recent(at, group.interval(), turn.at));
            state.absorb(rival, is_recent);
        }
        state.clamp(turn.at);
        state
    }

    /// Remembers the states of removed groups that no live node has in its memory, because their node has restarted or
    /// left since their last turn. Their alerts would otherwise never be resolved.
    async fn adopt_removed_groups(&self, duties: &Duties, before: &Catalog, catalog: &Catalog) {
        let is_unknown = |id: &String| catalog.get(id).is_none() && !self.remembered.lock().contains_key(id);
        for source in catalog::SOURCES {
            let ids = before.all().filter(|group| group.source() == source).map(|group| group.id.clone());
            let removed: Vec<String> = ids.filter(is_unknown).collect();
            if removed.is_empty() {
                continue;
            }
            for (id, (node, bytes)) in duties.states(source, removed).await {
                let is_live_peer = self.parts.seen.borrow().view.peers.get(&node).is_some_and(|peer| peer.live);
                let Some(group) = before.get(&id).filter(|_| !is_live_peer) else { continue };
                let mut state = GroupState::of(&group.stored, &bytes);
                self.parts.receivers.restore(&group.stored.key(), std::mem::take(&mut state.sent));
                self.remembered
                    .lock()
                    .insert(id, Remembered { group, state, hash: blake3::hash(&bytes), deletions: None });
            }
        }
    }

    /// Resolves the alerts of the groups that are gone, if this node has evaluated them last.
    fn end_removed_groups(&self, catalog: &Catalog, now: Timestamp) {
        let removed: Vec<_> = self.remembered.lock().extract_if(.., |_, own| !catalog.continues(&own.group)).collect();
        for (_, Remembered { group, mut state, deletions, .. }) in removed {
            if deletions != self.masks().version(&group.stored.tenant) {
                state.rules.iter_mut().for_each(|rule| rule.alerts.forget_lines());
            }
            if state.at.is_some_and(|at| is_recent(at, group.interval(), now)) {
                state.rules.into_iter().for_each(|rule| self.end_rule(&group, rule, now));
            }
        }
    }

    fn end_rule(&self, group: &Loaded, mut rule: RuleMemory, at: Timestamp) {
        if rule.is_alert {
            self.parts.history.record(&group.stored, &rule.name, at, rule.alerts.end(at));
            self.notify(group, &rule, at, rule.alerts.to_send());
        } else if !self.catalog().continues(group) || !group.records() {
            self.parts.receivers.end_series(&group.stored.key());
        }
    }

    fn notify(&self, group: &Loaded, rule: &RuleMemory, at: Timestamp, alerts: Vec<Alert>) {
        self.parts.receivers.notify(Notice {
            group: group.stored.key(),
            selector: group.stored.selector.clone(),
            rule: rule.name.clone(),
            namesake: rule.namesake,
            interval: group.interval(),
            at,
            alerts,
        });
    }

    fn masks(&self) -> Arc<Masks> {
        self.parts.history.deleted.borrow().masks.clone()
    }

    /// Returns the groups of the present policies.
    fn catalog(&self) -> Arc<Catalog> {
        let mut catalog = self.catalog.lock();
        let table = self.parts.policies.borrow().clone();
        if !catalog.is_of(&table) {
            *catalog = Arc::new(catalog.with_table(table));
        }
        catalog.clone()
    }
}

fn encoded(state: GroupState) -> (GroupState, Vec<u8>) {
    let bytes = state.encode();
    (state, bytes)
}

/// Returns whether an evaluation at `at` is one of the last ones before `now`.
fn is_recent(at: Timestamp, interval: Duration, now: Timestamp) -> bool {
    now <= at.saturating_add(2 * interval + TAKEOVER_MAX)
}

/// Runs work that can take long on another thread. Its panic becomes that of the caller. The work is interrupted when the
/// future is dropped, as when its group is removed or the node stops.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let interrupt = Interrupt::default();
    let _cancel = CancelOnDrop::new(interrupt.clone());
    match tokio::task::spawn_blocking(move || interrupt.within(work))
        .await
        .map_err(tokio::task::JoinError::try_into_panic)
    {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// The time within which another node takes a group over. A guess.
const TAKEOVER_MAX: Duration = Duration::from_secs(30);
