//! Assigns tenants and streams to retention classes. A record gets its class when it is accepted, and keeps it.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_collect::known_value;
use logmesh_ingest::moved::{MOVED_LABELS, as_sent};
use logmesh_ingest::{Accepted, Order};
use logmesh_logql::{StreamMatcher, parse_selector};
use logmesh_protocol::policy::PolicyTable;
use logmesh_protocol::record::{Chunk, ChunkWriter, Labels};
use logmesh_protocol::replica::ClassStatus;
use logmesh_protocol::retention::{DEFAULT_NAME, Definition, Definitions, Terms, used_classes, used_key};
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::{TimeRange, Timestamp};

use super::{PolicyError, expiry};
use crate::mesh::Groups;

#[cfg(test)]
mod tests;

/// The retention classes and their assignments in one table of policies.
#[derive(Default)]
pub struct Retention {
    /// The classes.
    pub definitions: Definitions,
    /// The assignments of each tenant.
    pub assignments: BTreeMap<String, Vec<Assignment>>,
    pasts: BTreeMap<String, Past>,
    table: Arc<PolicyTable>,
}

/// The history of a tenant's assignments and classes.
#[derive(Default)]
struct Past {
    /// The selector of each present or removed assignment, and the time of its last change.
    changes: Vec<(Option<StreamMatcher>, Timestamp)>,
    used: Vec<Class>,
}

/// Gives a class to streams of a tenant.
pub struct Assignment {
    /// None for all streams that no selector matches.
    pub selector: Option<StreamMatcher>,
    /// The class of these streams.
    pub class: Class,
}

/// Divides the records of one tenant into classes.
pub struct Classifier {
    retention: Arc<Retention>,
    tenant: String,
    /// The value of `mesh.retention`.
    default: Duration,
    /// The classes of a forwarder's mesh. They decide which records are too old, and the others only where records are stored.
    mesh: Option<Box<Classifier>>,
    /// Remembers the times of the records with an id that were too old for their class.
    order: Order,
}

impl Retention {
    /// Reads the classes and the assignments.
    pub fn of(table: Arc<PolicyTable>) -> Self {
        let (mut assignments, mut pasts) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Past>::new());
        for row in table.rows().filter(|row| row.key.starts_with(ASSIGNED)) {
            let Some((tenant, selector)) = row.key[ASSIGNED.len()..].split_once('/') else { continue };
            let Ok(selector) = Some(selector).filter(|text| !text.is_empty()).map(parse_selector).transpose() else {
                continue;
            };
            // A removal has no time.
            let changed_at = if row.value.is_some() { row.version } else { Timestamp::MAX };
            pasts.entry(tenant.to_owned()).or_default().changes.push((selector.clone(), changed_at));
            if let Some(class) = row.value.as_ref().and_then(|class| class.parse().ok()) {
                assignments.entry(tenant.to_owned()).or_default().push(Assignment { selector, class: Class(class) });
            }
        }
        for (tenant, class) in used_classes(&table) {
            pasts.entry(tenant.to_owned()).or_default().used.push(class);
        }
        Self { definitions: Definitions::of(&table), assignments, pasts, table }
    }

    pub(super) fn is_of(&self, table: &Arc<PolicyTable>) -> bool {
        Arc::ptr_eq(&self.table, table)
    }

    /// Returns the classifier for a tenant. `default` is the value of `mesh.retention`.
    pub fn classifier(self: Arc<Self>, tenant: &str, default: Duration) -> Classifier {
        Classifier { retention: self, tenant: tenant.to_owned(), default, mesh: None, order: Order::default() }
    }

    /// Returns the classes and assignments as they would be with another class in the assignment `key`.
    pub fn with_assignment(&self, key: &str, class: Option<Class>) -> Result<Self, PolicyError> {
        let mut table = PolicyTable::clone(&self.table);
        let row = match class {
            Some(class) => Some(table.put(key, class.0.to_string(), None, Timestamp::default())?),
            None => table.remove(key),
        };
        table.merge(row);
        Ok(Self::of(Arc::new(table)))
    }

    /// Returns the class in the assignment `key`.
    pub fn assigned(&self, key: &str) -> Option<Class> {
        self.table.get(key)?.parse().ok().map(Class)
    }

    /// Tells whether any tenant may have records in a class.
    pub fn was_assigned(&self, class: Class) -> bool {
        used_classes(&self.table).any(|(_, used)| used == class)
    }

    /// Returns the name of a class. An assignment can reach a node before its class.
    pub fn name(&self, class: Class) -> &str {
        self.find(class).map_or(if class == Class::DEFAULT { DEFAULT_NAME } else { "(unknown)" }, |(name, _)| name)
    }

    /// Returns the time from which no record of some streams is known to have expired. They may now get `classes`, and `may_match`
    /// tells whether a selector can cover one of them.
    pub fn whole_from(&self, tenant: &str, classes: &[Class], may_match: impl Fn(&StreamMatcher) -> bool) -> Timestamp {
        let expired = |class: Class| expiry::before(&self.table, class).start();
        let earlier = self.pasts.get(tenant).and_then(|Past { changes, used }| {
            let changes = changes.iter().filter(|(selector, _)| selector.as_ref().is_none_or(&may_match));
            // Before their last assignment, the streams may have had any class of the tenant.
            used.iter().copied().chain([Class::DEFAULT]).map(expired).max().min(changes.map(|(_, at)| *at).max())
        });
        classes.iter().copied().map(expired).chain(earlier).max().unwrap_or(Timestamp::MIN)
    }

    /// Returns the first window from which neither expiry nor a budget is known to have deleted records of a class.
    pub fn deleted_before(&self, class: Class) -> Window {
        let evicted_before = self.find(class).map_or(Window(0), |(_, definition)| definition.evicted_before);
        expiry::before(&self.table, class).max(evicted_before)
    }

    /// Returns a warning for each class whose budget may have deleted records of `tenants` within `range`.
    pub fn warnings(&self, tenants: &[String], range: TimeRange) -> BTreeSet<String> {
        let is_used = |class| {
            class == Class::DEFAULT || tenants.iter().any(|tenant| self.table.get(&used_key(tenant, class)).is_some())
        };
        let evicted = self
            .definitions
            .iter()
            .filter(|(_, definition)| Window::of(range.start) < definition.evicted_before && is_used(definition.class));
        let warn = |(name, definition): (&str, &Definition)| {
            let before = shown(definition.evicted_before.start());
            format!("records of the retention class {name} before {before} were deleted to stay within its disk budget")
        };
        evicted.map(warn).collect()
    }

    fn find(&self, class: Class) -> Option<(&str, &Definition)> {
        self.definitions.iter().find(|(_, definition)| definition.class == class)
    }
}

/// Tells whether this node exceeds the budget of a class by more than chance explains. The fullest node always exceeds it a
/// little, because an eviction needs a second one.
pub fn is_far_exceeded(class: &ClassStatus) -> bool {
    class.excess.zip(class.terms.budget_bytes).is_some_and(|(excess, budget)| {
        let percent = if excess.notice.is_some() { MOVED_EXCESS_PERCENT_MAX } else { EXCESS_PERCENT_MAX };
        excess.bytes > budget / 100 * percent
    })
}

/// Tells whether `terms` can delete records that `other` keeps.
pub fn keeps_less(terms: Terms, other: Terms) -> bool {
    let budget = |terms: Terms| deleting_budget(terms).unwrap_or(u64::MAX);
    terms.life() < other.life() || terms.archive < other.archive || budget(terms) < budget(other)
}

/// Returns the budget, unless the archive takes the records that exceed it.
pub fn deleting_budget(terms: Terms) -> Option<u64> {
    terms.budget_bytes.filter(|_| terms.archive.is_none())
}

impl Classifier {
    /// Lets the classes of a forwarder's mesh decide which records are too old.
    pub fn within(self, mesh: Option<Self>) -> Self {
        Self { mesh: mesh.map(Box::new), ..self }
    }

    /// Lets a record that is too old get the same time whenever it is sent with its id.
    pub fn with_order(self, order: Order) -> Self {
        Self { order, ..self }
    }

    /// Returns the classes that records of the tenant can get.
    pub fn classes(&self) -> Vec<Class> {
        let is_whole = self.assignments().iter().any(|assignment| assignment.selector.is_none());
        self.assignments()
            .iter()
            .map(|assignment| assignment.class)
            .chain((!is_whole).then_some(Class::DEFAULT))
            .collect()
    }

    /// Returns the class that new records of a stream get.
    pub fn class_of_stream(&self, labels: &Labels) -> Class {
        self.class_of(&labels.to_bytes(), &[])
    }

    /// Returns the terms that an operator wants for a class, for the nodes and the archive together.
    pub fn terms(&self, class: Class) -> Terms {
        let budget_bytes = self.retention.find(class).and_then(|(_, definition)| deleting_budget(definition.wanted));
        Terms { retention: self.kept_for(class), budget_bytes, archive: None }
    }

    /// Returns the longest retention that a record of the tenant can get.
    pub fn longest(&self) -> Duration {
        let judge = self.judge();
        let assigned = judge.assignments().iter().map(|assignment| judge.kept_for(assignment.class));
        assigned.fold(judge.kept_for(Class::DEFAULT), Duration::max)
    }

    /// Takes the records out of `accepted`, which was decoded with an age limit of at most [`Classifier::longest`].
    /// Rejects or adapts those that their class would delete at once.
    pub fn divide(&self, accepted: &mut Accepted, now: Timestamp) -> Groups {
        let mut groups = Groups::new();
        let is_plain = self.is_plain() && self.judge().is_plain();
        for group in std::mem::take(&mut accepted.groups) {
            if is_plain {
                groups.entry((Class::DEFAULT, group.window)).or_default().extend(group.chunks);
                continue;
            }
            for (place, chunk) in
                group.chunks.into_iter().flat_map(|chunk| self.split(&chunk, group.window, accepted, now))
            {
                groups.entry(place).or_default().push(chunk);
            }
        }
        groups
    }

    /// Returns the records of a chunk by class and window. Copies them only if they have several classes, or some may be too old.
    fn split(
        &self,
        bytes: &Bytes,
        window: Window,
        accepted: &mut Accepted,
        now: Timestamp,
    ) -> Vec<((Class, Window), Bytes)> {
        let chunk = Chunk::decode(bytes).expect("this node has encoded the chunk");
        let mut numbers = accepted.take_numbers(window, chunk.record_count()).into_iter();
        // The class of a stream with moved labels depends on the record.
        let is_marked = |labels: &[u8]| labels.windows(MOVED_LABELS.len()).any(|name| name == MOVED_LABELS.as_bytes());
        let classes_by = |classifier: &Self| {
            let class = |labels: &&[u8]| (!is_marked(labels)).then(|| classifier.class_of(labels, &[]));
            Vec::from_iter(chunk.streams.iter().map(class))
        };
        let (judge, classes, in_mesh) = (self.judge(), classes_by(self), self.mesh.as_deref().map(classes_by));
        let judged = in_mesh.as_ref().unwrap_or(&classes);
        let is_timely = |class: &Option<Class>| class.is_some_and(|class| judge.oldest(class, now) <= window.start());
        let common =
            classes.first().copied().flatten().filter(|first| classes.iter().all(|class| *class == Some(*first)));
        if let Some(class) = common.filter(|_| judged.iter().all(is_timely)) {
            return vec![((class, window), bytes.clone())];
        }
        let (mut parts, mut bounds) = (BTreeMap::<_, ChunkWriter>::new(), BTreeMap::new());
        for record in chunk.records().map(|record| record.expect("this node has encoded the record")) {
            let (labels, number) = (chunk.streams[record.stream as usize], numbers.next());
            let class = classes[record.stream as usize].unwrap_or_else(|| self.class_of(labels, record.metadata));
            let bound = in_mesh.as_ref().map_or(class, |in_mesh| {
                in_mesh[record.stream as usize].unwrap_or_else(|| judge.class_of(labels, record.metadata))
            });
            let (oldest, too_old) =
                bounds.entry(bound).or_insert_with(|| (judge.oldest(bound, now), judge.too_old(bound, now)));
            let (timestamp, metadata) = match record.timestamp < *oldest {
                false => (record.timestamp, Cow::from(record.metadata)),
                true if let Some((arrival, marked)) = accepted.on_too_old(&record, number, too_old, now) => {
                    (accepted.first_arrival(&self.order, &record, arrival, *oldest), marked.into())
                }
                true => continue,
            };
            let writer = parts.entry((class, Window::of(timestamp))).or_default();
            let place = writer.stream(labels);
            writer.push_bytes(place, timestamp, &metadata, record.line);
        }
        parts.into_iter().map(|(place, writer)| (place, writer.finish().into())).collect()
    }

    /// Returns the class of a record, by the labels with which it was sent. A selector wins against the whole tenant, and a
    /// longer retention against a shorter.
    /// If labels are unknown, returns the class with the longest retention that the record may have.
    fn class_of(&self, labels: &[u8], metadata: &[u8]) -> Class {
        let labels = LazyCell::new(|| {
            let labels = Labels::from_bytes(labels).expect("this node has encoded the labels");
            as_sent(&labels, metadata).unwrap_or(labels)
        });
        let decide = |selector: &StreamMatcher| selector.decide(|name| known_value(name, |name| labels.value(name)));
        let mut possible = Vec::new();
        let matching = self.assignments().iter().filter(|one| {
            let decision = one.selector.as_ref().map_or(Some(true), decide);
            possible.extend(decision.is_none().then_some(one.class));
            decision == Some(true)
        });
        let best = matching.max_by_key(|one| (one.selector.is_some(), self.kept_for(one.class)));
        let longer = |best, other| if self.kept_for(other) > self.kept_for(best) { other } else { best };
        possible.into_iter().fold(best.map_or(Class::DEFAULT, |one| one.class), longer)
    }

    /// Returns the classifier that decides which records are too old.
    fn judge(&self) -> &Self {
        self.mesh.as_deref().unwrap_or(self)
    }

    /// Tells whether `mesh.retention` alone applies to all records.
    fn is_plain(&self) -> bool {
        self.assignments().is_empty() && self.retention.find(Class::DEFAULT).is_none()
    }

    fn assignments(&self) -> &[Assignment] {
        self.retention.assignments.get(&self.tenant).map_or(&[], Vec::as_slice)
    }

    fn kept_for(&self, class: Class) -> Duration {
        let wanted = self.retention.find(class).map(|(_, definition)| definition.wanted);
        match class {
            Class::DEFAULT => self.default.max(wanted.and_then(|terms| terms.archive).unwrap_or_default()),
            _ => wanted.map_or(Duration::MAX, Terms::life),
        }
    }

    /// Returns the earliest timestamp that a class accepts.
    fn oldest(&self, class: Class, now: Timestamp) -> Timestamp {
        let kept_from = self.retention.find(class).map(|(_, definition)| definition.kept_from.start());
        now.saturating_sub(self.kept_for(class)).max(kept_from.filter(|from| *from <= now).unwrap_or_default())
    }

    fn too_old(&self, class: Class, now: Timestamp) -> String {
        let (name, oldest) = (self.retention.name(class), self.oldest(class, now));
        let limit = if oldest > now.saturating_sub(self.kept_for(class)) { "disk budget" } else { "retention" };
        format!(
            "too old for the {limit} of the class {name}; the oldest accepted now is {} (`logmesh retention list`)",
            shown(oldest)
        )
    }
}

/// Returns the key of an assignment. Its value is the number of the class.
pub fn assignment_key(tenant: &str, selector: Option<&str>) -> String {
    format!("{ASSIGNED}{tenant}/{}", selector.unwrap_or_default())
}

fn shown(time: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_second(time.as_nanos() / 1_000_000_000).unwrap_or_default()
}

const ASSIGNED: &str = crate::policies::kinds::Kind::Assignment.prefix();
/// An excess over a budget up to this is not reported. A guess.
const EXCESS_PERCENT_MAX: u64 = 25;
/// The same while moved copies are in their notice period, after which the budget may delete records.
const MOVED_EXCESS_PERCENT_MAX: u64 = 10;
