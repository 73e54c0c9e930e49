//! Decides which alerts one receiver must get. For each rule, it compares the newest notice with what was delivered,
//! so a receiver that returns gets the present state instead of a backlog.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use logmesh_protocol::time::Timestamp;
use logmesh_query::Masks;
use logmesh_runtime::clock::Clock;
use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::incidents;
use crate::alert::{Alert, GroupKey, Notice};
use crate::message::{Message, outgoing};
use crate::receivers::client::{Recipients, Verdict};
use crate::receivers::{Format, Receiver, short_hash};
use crate::silences::Silences;

/// The rules that have alerts for one receiver.
pub(super) struct AlertQueue {
    rules: BTreeMap<RuleKey, Entry>,
    /// The rules with a waiting notice that is not being sent, in the order of their turns.
    ready: VecDeque<RuleKey>,
    /// The size of the waiting notices.
    bytes: usize,
    dropped: Counter,
}

/// A group, and the hash of a rule's name and position.
type RuleKey = (GroupKey, u32);

struct Entry {
    told: Told,
    waiting: Option<Waiting>,
    is_sending: bool,
    /// The end of the pause after a refusal.
    not_before: Instant,
    /// The time from which late recipients are tried again, and the pause before it.
    retry_at: Instant,
    retry_pause: Duration,
    used: Instant,
}

struct Waiting {
    notice: Arc<Notice>,
    bytes: usize,
    expires: Instant,
}

/// The alerts of a rule as a receiver knows them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Told {
    /// The time of the evaluation that was last sent.
    pub(super) sent_at: Timestamp,
    /// The time up to which resolved alerts need no message.
    pub(super) seen_at: Timestamp,
    /// The fingerprints of the firing alerts.
    pub(super) firing: BTreeSet<u32>,
    /// The incidents that may be open, for a receiver that has some.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) open: BTreeSet<u32>,
    /// The recipients whose e-mail the server has deferred, with the alerts as they know them, in the order of their turns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) late: Vec<(Recipients, Told)>,
}

/// A message that must be sent.
struct Due {
    message: Message,
    /// The alerts as its recipients know them, if these are late.
    late: Option<Told>,
}

/// Identifies a running delivery.
pub(super) struct Ticket {
    key: RuleKey,
    /// The notice that needs no further message after this one.
    settled: Option<Arc<Notice>>,
    told: Told,
    /// See [`Due::late`].
    late: Option<Told>,
}

impl AlertQueue {
    pub(super) fn new(dropped: Counter) -> Self {
        Self { rules: BTreeMap::new(), ready: VecDeque::new(), bytes: 0, dropped }
    }

    /// Takes the newest notice of a rule. Returns whether it waits to be sent.
    pub(super) fn offer(&mut self, receiver: &Receiver, notice: &Arc<Notice>, silences: &Silences) -> bool {
        let key = (notice.group.clone(), short_hash(&(&notice.rule, notice.namesake)));
        let is_over = |entry: &Entry| entry.is_idle() && entry.told.open.is_empty();
        if notice.alerts.is_empty() && self.rules.get(&key).is_none_or(is_over) {
            self.rules.remove(&key);
            return false;
        }
        let entry = self.rules.entry(key.clone()).or_insert_with(Entry::new);
        entry.used = Instant::now();
        // News for the other recipients do not wait for the late ones.
        if entry.not_before == entry.retry_at {
            entry.not_before = entry.used;
        }
        let was_idle = entry.is_idle();
        if was_idle && let (None, told) = next_due(receiver, notice, &entry.told, silences) {
            entry.told = told;
            return false;
        }
        let before = entry.waiting.as_ref();
        let waiting = Waiting::new(before.map_or_else(|| notice.clone(), |before| merge(&before.notice, notice)));
        let others = self.bytes - before.map_or(0, |before| before.bytes);
        if others > 0 && others + waiting.bytes > QUEUE_BYTES_MAX {
            // The next evaluation offers the alerts again.
            self.dropped.inc();
            return false;
        }
        (self.bytes, entry.waiting) = (others + waiting.bytes, Some(waiting));
        self.ready.extend(was_idle.then_some(key));
        true
    }

    /// Returns the next message. Drops the notices that are too old, or need no message any more.
    pub(super) fn begin(&mut self, receiver: &Receiver, silences: &Silences) -> Option<(Message, Ticket)> {
        loop {
            let now = Instant::now();
            let at = self.ready.iter().position(|key| self.rules[key].not_before <= now)?;
            let key = self.ready.remove(at)?;
            let entry = self.rules.get_mut(&key)?;
            let Waiting { notice, bytes, expires } = entry.waiting.as_ref()?;
            match next_due(receiver, notice, &entry.told, silences) {
                (None, told) => entry.told = told,
                (Some(_), _) if *expires <= now => _ = self.dropped.inc(),
                (Some(Due { late: Some(_), .. }), _) if now < entry.retry_at => {
                    entry.not_before = entry.retry_at;
                    self.ready.push_back(key);
                    continue;
                }
                (Some(Due { message, late }), told) => {
                    entry.is_sending = true;
                    let settled =
                        (receiver.format != Format::PagerDuty && told.late.is_empty()).then(|| notice.clone());
                    return Some((message, Ticket { key, settled, told, late }));
                }
            }
            self.bytes -= bytes;
            entry.waiting = None;
        }
    }

    /// Ends a delivery. Unless it has succeeded, the rule waits behind all others.
    pub(super) fn finish(&mut self, Ticket { key, settled, told, late }: Ticket, verdict: Verdict) {
        let Some(entry) = self.rules.get_mut(&key) else { return };
        entry.is_sending = false;
        match verdict {
            Verdict::Delivered | Verdict::Partial => {
                entry.told = told;
                let sent =
                    entry.waiting.take_if(|waiting| settled.is_some_and(|sent| Arc::ptr_eq(&waiting.notice, &sent)));
                self.bytes -= sent.map_or(0, |sent| sent.bytes);
            }
            Verdict::Deferred(recipients) => entry.defer(recipients, late, told),
            Verdict::Refused(_) => entry.not_before = Instant::now() + REFUSAL_PAUSE,
            Verdict::Failed(_) => {}
        }
        self.ready.extend(entry.waiting.is_some().then_some(key));
    }

    /// Returns the time at which the next notice can be sent.
    pub(super) fn wake_time(&self) -> Option<Instant> {
        self.ready.iter().map(|key| self.rules[key].not_before).min()
    }

    pub(super) fn has_work_of(&self, group: &GroupKey) -> bool {
        self.entries_of(group).any(|(_, entry)| !entry.is_idle() && entry.not_before <= Instant::now())
    }

    /// Returns what the receiver knows of each rule of a group.
    pub(super) fn told(&self, group: &GroupKey) -> impl Iterator<Item = (u32, &Told)> {
        // The record of a removed rule must end here, or the next evaluation would restore it.
        let is_needed = |Entry { told, used, .. }: &Entry| {
            !told.firing.is_empty() || !told.open.is_empty() || used.elapsed() < KEPT / 2
        };
        self.entries_of(group).filter(move |(_, entry)| is_needed(entry)).map(|((_, rule), entry)| (*rule, &entry.told))
    }

    /// Takes over what another node has delivered, if that is newer.
    pub(super) fn restore(&mut self, group: &GroupKey, rule: u32, told: &Told) {
        let entry = self.rules.entry((group.clone(), rule)).or_insert_with(Entry::new);
        if told.seen_at > entry.told.seen_at {
            (entry.told, entry.used) = (told.clone(), Instant::now());
        }
    }

    /// Applies deletions to the waiting notices. Those of groups with new deletions also lose their lines.
    pub(super) fn erase(&mut self, masks: &Masks, has_new_deletions: impl Fn(&GroupKey) -> bool) {
        for waiting in self.rules.values_mut().filter_map(|entry| entry.waiting.as_mut()) {
            let notice = Arc::make_mut(&mut waiting.notice);
            notice.erase(masks);
            if has_new_deletions(&notice.group) {
                notice.alerts.iter_mut().for_each(|alert| alert.lines.clear());
            }
        }
    }

    pub(super) fn sweep(&mut self) {
        self.rules.retain(|_, entry| !entry.is_idle() || entry.used.elapsed() < KEPT);
    }

    fn entries_of(&self, group: &GroupKey) -> impl Iterator<Item = (&RuleKey, &Entry)> {
        self.rules.range((group.clone(), 0)..=(group.clone(), u32::MAX))
    }
}

impl Entry {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            told: Told::default(),
            waiting: None,
            is_sending: false,
            not_before: now,
            retry_at: now,
            retry_pause: Duration::ZERO,
            used: now,
        }
    }

    /// Records that `recipients` have missed the message after which the others know `told`.
    fn defer(&mut self, recipients: Recipients, late: Option<Told>, told: Told) {
        self.retry_pause = if late.is_some() { 2 * self.retry_pause } else { Duration::ZERO };
        self.retry_pause = self.retry_pause.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        self.retry_at = Instant::now() + self.retry_pause;
        let before = std::mem::replace(&mut self.told, told);
        self.told.late.push((recipients, late.unwrap_or(Told { late: Vec::new(), ..before })));
    }

    fn is_idle(&self) -> bool {
        self.waiting.is_none() && !self.is_sending
    }
}

impl Told {
    /// Returns whether the alerts that still fire must be sent again.
    pub(super) fn is_old(&self, receiver: &Receiver, notice: &Notice) -> bool {
        Duration::from_nanos(notice.at.as_nanos().abs_diff(self.sent_at.as_nanos())) >= receiver.repeat
    }
}

impl Waiting {
    /// Firing alerts expire soon: if no newer notice replaces them, another node may have resolved them.
    fn new(notice: Arc<Notice>) -> Self {
        let size = |alert: &Alert| {
            let texts = alert.lines.iter().chain(&alert.link).map(String::len).sum::<usize>();
            outgoing::size_bytes(&alert.labels) + outgoing::size_bytes(&alert.annotations) + texts
        };
        let is_firing = notice.alerts.iter().any(|alert| alert.resolved_at.is_none());
        let life = if is_firing { 2 * notice.interval.min(KEPT) + FIRING_WAIT_EXTRA } else { KEPT };
        Self { bytes: notice.alerts.iter().map(size).sum(), expires: Instant::now() + life, notice }
    }
}

/// Returns the number by which [`Told`] knows an alert. It changes each time the alert starts to fire.
pub(super) fn fingerprint(alert: &Alert) -> u32 {
    short_hash(&(&alert.labels, alert.fired_at))
}

/// Returns the next message, if one is due, and what the receiver knows afterwards. Late recipients come last.
fn next_due(receiver: &Receiver, notice: &Arc<Notice>, told: &Told, silences: &Silences) -> (Option<Due>, Told) {
    let (message, mut next) = compare(receiver, notice, told, silences);
    next.late.clone_from(&told.late);
    let skipped = told.late.iter().fold(0, |all, (recipients, _)| all | recipients);
    if let Some(message) = message.filter(|_| skipped == 0 || skipped != receiver.recipients()) {
        return (Some(Due { message: Message { skipped, ..message }, late: None }), next);
    }
    for (recipients, known) in &told.late {
        next.late.remove(0);
        match compare(receiver, notice, known, silences) {
            (Some(message), _) => {
                let message = Message { skipped: !recipients, ..message };
                return (Some(Due { message, late: Some(known.clone()) }), next);
            }
            // They get a silenced alert when its silence ends.
            (None, known) if known.firing != next.firing => next.late.push((*recipients, known)),
            (None, _) => {}
        }
    }
    (None, next)
}

/// Returns the message for recipients that know `told`, if one is due, and what they know afterwards.
fn compare(receiver: &Receiver, notice: &Arc<Notice>, told: &Told, silences: &Silences) -> (Option<Message>, Told) {
    if receiver.format == Format::PagerDuty {
        return incidents::next_event(receiver, notice, told, silences);
    }
    let (is_direct, is_silenced) = (receiver.format.is_direct(), silences.of(notice, Clock::timestamp()));
    let mut next = Told { sent_at: told.sent_at, seen_at: notice.at, ..Told::default() };
    let (mut news, mut others) = (Vec::new(), Vec::new());
    for (at, alert) in notice.alerts.iter().enumerate().filter(|(_, alert)| receiver.takes_labels(&alert.labels)) {
        let fingerprint = fingerprint(alert);
        let (is_told, is_shown) = (told.firing.contains(&fingerprint), !(is_direct && is_silenced(&alert.labels)));
        let is_news = alert.resolved_at.map_or(!is_told, |end| is_told || end > told.seen_at.max(receiver.added));
        match alert.resolved_at {
            Some(end) => next.seen_at = next.seen_at.max(end),
            None => next.firing.extend((is_told || is_shown).then_some(fingerprint)),
        }
        // Prometheus repeats resolved alerts too, in case Alertmanager has lost them.
        let is_repeated = alert.resolved_at.is_none() || !is_direct;
        if is_shown && (is_news || is_repeated) {
            if is_news { &mut news } else { &mut others }.push(at);
        }
    }
    if news.is_empty() && (others.is_empty() || !told.is_old(receiver, notice)) {
        return (None, next);
    }
    news.sort_by_key(|&at| notice.alerts[at].resolved_at.is_some());
    news.append(&mut others);
    (
        Some(Message { notice: notice.clone(), shown: news, ended: Vec::new(), skipped: 0 }),
        Told { sent_at: notice.at, ..next },
    )
}

/// Returns `newer`, with the resolved alerts that only `older` still has, because the receiver may not have got them.
fn merge(older: &Notice, newer: &Arc<Notice>) -> Arc<Notice> {
    let present: BTreeSet<_> = newer.alerts.iter().map(|alert| &alert.labels).collect();
    let is_recent = |alert: &&Alert| alert.resolved_at.is_some_and(|end| newer.at < end.saturating_add(KEPT));
    let missing = older.alerts.iter().filter(is_recent).filter(|alert| !present.contains(&alert.labels));
    let missing: Vec<_> = missing.take(MERGED_ALERTS_MAX).cloned().collect();
    if missing.is_empty() {
        return newer.clone();
    }
    let mut merged = Notice::clone(newer);
    merged.alerts.extend(missing);
    Arc::new(merged)
}

/// Maximum size of the notices that wait for one receiver. Receivers share the memory of equal notices.
const QUEUE_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// Maximum resolved alerts of a rule that wait after the rule has forgotten them.
const MERGED_ALERTS_MAX: usize = 1000;
/// The time for which resolved alerts wait, and for which an unused record is kept.
const KEPT: Duration = Duration::from_secs(3600);
/// The time for which firing alerts wait, in addition to two intervals.
const FIRING_WAIT_EXTRA: Duration = Duration::from_secs(90);
/// The pause before a rule whose message was refused is sent again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);
/// The first pause before late recipients are tried again. It doubles with each attempt.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
