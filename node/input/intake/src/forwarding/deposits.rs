//! Sends members the counts of rules and the positions of collection, and fetches the positions of a predecessor. It must never
//! send a position before members have confirmed all records that precede it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use logmesh_api::deposits::{Deposit, PATH, Positions, RuleCounts};
use logmesh_collect::inheritance::{Exported, export, is_exported};
use logmesh_runtime::jobs::Outcome;
use logmesh_runtime::limits::{Bucket, Rate};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::link::{Call, Failed, Link};
use super::{Forwarding, Session};
use crate::rules::Applied;

/// The state that collection, the intake and the sender share with the [`Depositor`].
#[derive(Default)]
pub struct Deposits {
    /// The way to the present member, while it answers.
    member: Mutex<Option<Member>>,
    counts: Mutex<RuleCounts>,
    stored: Mutex<Stored>,
    /// Set from a start without positions until a member has answered.
    asked: Mutex<Option<Instant>>,
    inherited: Mutex<Option<Exported>>,
    changed: Notify,
    ended: CancellationToken,
}

#[derive(Default)]
struct Stored {
    positions: BTreeMap<String, Vec<u8>>,
    /// The time of their last change, until the job takes it.
    changed: Option<Instant>,
}

#[derive(Clone)]
struct Member {
    link: Link,
    url: String,
    bearer: String,
    report_interval: Duration,
}

/// The state of the job.
#[derive(Default)]
pub struct Depositor {
    /// Positions whose records are not confirmed yet, and a time at which these were stored.
    awaited: Option<(Instant, Exported)>,
    confirmed: Option<Exported>,
    /// The address of a member, the version that it has, and its content.
    deposited: Option<(String, u64, Exported)>,
    /// The counts of a request without an answer.
    counts: Option<RuleCounts>,
    pace: Bucket,
    failures: u32,
}

impl Deposits {
    /// Notes the positions with which collection starts. Without any, the job asks for those of a predecessor.
    pub fn handle_start(&self, positions: &BTreeMap<String, Vec<u8>>) {
        if positions.is_empty() {
            *self.asked.lock() = Some(Instant::now());
            self.changed.notify_one();
        }
        self.handle_stored(&Vec::from_iter(positions.clone()));
    }

    /// Notes positions whose records are stored. An empty value removes its key.
    pub fn handle_stored(&self, changes: &[(String, Vec<u8>)]) {
        let Stored { positions, changed } = &mut *self.stored.lock();
        for (key, value) in changes.iter().filter(|(key, _)| is_exported(key)) {
            _ = if value.is_empty() { positions.remove(key) } else { positions.insert(key.clone(), value.clone()) };
            *changed = Some(Instant::now());
            self.changed.notify_one();
        }
    }

    /// Tells whether collection should still wait for the positions of a predecessor.
    pub fn is_inheriting(&self) -> bool {
        let wait = if self.member.lock().is_some() { ANSWER_WAIT } else { MEMBER_WAIT };
        self.asked.lock().is_some_and(|asked| asked.elapsed() < wait)
    }

    /// Returns the positions of a predecessor, once. They are partial if it may have sent later lines.
    pub fn take_inherited(&self) -> Option<Exported> {
        self.inherited.lock().take()
    }

    /// Counts records that a rule has dropped or changed.
    pub(crate) fn count(&self, tenant: &str, Applied { rule, records, oldest, .. }: &Applied) {
        let RuleCounts { records: all, oldest: times, .. } = &mut *self.counts.lock();
        times.entry(rule.id.clone()).and_modify(|time| *time = *oldest.min(time)).or_insert(*oldest);
        let tenant = if all.len() < TENANTS_MAX || all.contains_key(tenant) { tenant } else { "" };
        *all.entry(tenant.to_owned()).or_default().entry(rule.id.clone()).or_default() += records;
        self.changed.notify_one();
    }

    /// Follows the member and the credential of the sender.
    pub(super) fn follow(&self, session: &Session) {
        let call = session.call(PATH, Vec::new()).filter(|_| session.route.is_proven());
        *self.member.lock() = call.map(|Call { member: url, bearer, .. }| Member {
            link: session.link.clone(),
            url,
            bearer,
            report_interval: session.report_interval(),
        });
    }

    /// Waits briefly for the last deposit, which follows the end of the sender.
    pub(super) async fn finish(&self) {
        _ = timeout(LAST_DEPOSIT_TIME, self.ended.cancelled()).await;
    }
}

impl Depositor {
    /// Runs until the node stops. It sends nothing while nothing changes.
    pub async fn run(&mut self, shared: &Arc<Forwarding>) -> Outcome {
        let (deposits, mut progress) = (&shared.deposits, shared.progress.subscribe());
        while !shared.ended.is_cancelled() {
            progress.mark_unchanged();
            let pause = self.deposit(shared, false).await;
            tokio::select! {
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                _ = progress.changed(), if pause.is_none() => {}
                () = deposits.changed.notified(), if pause.is_none() => {}
                () = shared.ended.cancelled() => {}
            }
        }
        self.deposit(shared, true).await;
        deposits.ended.cancel();
        Ok(())
    }

    /// Sends a deposit if one is due, and then returns the pause before the next.
    async fn deposit(&mut self, shared: &Forwarding, is_last: bool) -> Option<Duration> {
        self.advance(shared);
        let member = shared.deposits.member.lock().clone()?;
        let is_final = is_last && self.awaited.is_none();
        let mut outcome = self.send(&shared.deposits, &member, is_final).await?;
        if outcome.as_ref().is_err_and(|failed| failed.status == Some(412)) {
            self.deposited = None;
            outcome = self.send(&shared.deposits, &member, is_final).await?;
        }
        if let Err(failed) = outcome {
            self.failures = DOUBLINGS_MAX.min(self.failures + 1);
            return Some(failed.retry_after.max(PAUSE_MIN * (1 << self.failures)));
        }
        let seconds = member.report_interval.as_secs_f64();
        let (rate, now) = (Rate { per_second: 1.0 / seconds, burst_seconds: BURST * seconds }, Instant::now());
        self.failures = 0;
        self.pace.add(rate, now, 1);
        Some(self.pace.wait(rate, now).unwrap_or(PAUSE_MIN))
    }

    /// Notes which positions are confirmed, and begins to wait for newer ones.
    fn advance(&mut self, shared: &Forwarding) {
        let confirmed_until = shared.progress.borrow().confirmed_until;
        loop {
            if let Some((_, positions)) = self.awaited.take_if(|(stored, _)| Some(*stored) < confirmed_until) {
                self.confirmed = Some(positions);
            }
            let Stored { positions, changed } = &mut *shared.deposits.stored.lock();
            let Some(stored) = changed.take_if(|_| self.awaited.is_none()) else { return };
            self.awaited = Some((stored, block_in_place(|| export(positions))));
            shared.on_stored();
        }
    }

    /// Returns `None` if there is nothing to send.
    async fn send(&mut self, deposits: &Deposits, member: &Member, is_final: bool) -> Option<Result<(), Failed>> {
        if self.counts.is_none() {
            let counts = std::mem::take(&mut *deposits.counts.lock());
            self.counts = (!counts.records.is_empty()).then(|| RuleCounts { id: rand::random(), ..counts });
        }
        self.deposited.take_if(|(url, ..)| *url != member.url);
        // New positions would replace those of the predecessor.
        let inherits = deposits.asked.lock().is_some();
        let positions = if inherits { None } else { self.changes(is_final) };
        if positions.is_none() && self.counts.is_none() && !inherits {
            return None;
        }
        let base = self.deposited.as_ref().map(|(_, version, _)| *version);
        let deposit = Deposit { counts: self.counts.clone(), positions, base, inherits };
        let body = serde_json::to_vec(&deposit).expect("plain fields can be written as JSON");
        let call = Call { member: member.url.clone(), path: PATH, bearer: member.bearer.clone(), body };
        Some(member.link.start(call).await.map(|answer| {
            self.counts = None;
            if let Some(Positions { version, .. }) = deposit.positions {
                self.deposited = self.confirmed.clone().map(|content| (member.url.clone(), version, content));
            }
            if inherits {
                *deposits.inherited.lock() = answer.inherited.as_ref().map(decode);
                *deposits.asked.lock() = None;
            }
        }))
    }

    /// Returns the confirmed shards that the member lacks, or `None` if it needs no deposit.
    fn changes(&self, is_final: bool) -> Option<Positions> {
        let (confirmed, known) = (self.confirmed.as_ref()?, self.deposited.as_ref().map(|(.., known)| known));
        let differs = |(at, shard): &(u8, &Vec<u8>)| {
            known.map_or(!shard.is_empty(), |known| known.shards[usize::from(*at)] != **shard)
        };
        let shards = (0..).zip(&confirmed.shards).filter(differs).map(|(at, shard)| (at, BASE64.encode(shard)));
        let (shards, is_final) = (BTreeMap::from_iter(shards), is_final && !confirmed.is_partial);
        (is_final || !shards.is_empty()).then(|| Positions { version: rand::random(), is_final, shards })
    }
}

fn decode(positions: &Positions) -> Exported {
    let shards = positions.shards.values().filter_map(|shard| BASE64.decode(shard.as_bytes()).ok());
    Exported { shards: shards.collect(), is_partial: !positions.is_final }
}

/// How long the first collection waits while no member answers. A host must also collect while it is offline.
const MEMBER_WAIT: Duration = Duration::from_secs(5);
/// How long it waits while a member answers reports.
const ANSWER_WAIT: Duration = Duration::from_secs(20);
/// Minimum time between two deposits.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// How often failures double this pause.
const DOUBLINGS_MAX: u32 = 10;
/// Number of deposits that can follow each other quickly. After these, there is one for each report.
const BURST: f64 = 16.0;
/// Maximum time by which the last deposit delays a stop.
const LAST_DEPOSIT_TIME: Duration = Duration::from_secs(2);
/// Maximum tenants in the counts of a deposit. Further ones are counted without their names.
const TENANTS_MAX: usize = 100;
