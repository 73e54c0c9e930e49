//! The job of a forwarder: sends batches and reports, one request at a time, and keeps the store within its budget.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use logmesh_api::forwarding::{self as wire, Answer, BATCHES_PATH, REPORT_PATH, Report};
use logmesh_api::hosts;
use logmesh_protocol::replica::Input;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Mesh;
use logmesh_runtime::metrics::Metrics;
use logmesh_runtime::shared_settings::SharedSettings;
use logmesh_store::{Commit, DiskState, Store};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep_until};
use tracing::{error, info, warn};

use super::enrol::Key;
use super::link::{Failed, pause_of, plain};
pub use super::outbox::Holdings;
use super::outbox::{Outbox, SETTINGS_PREFIX};
use super::request::{BYTES_MAX, Request, UNPACKED_BYTES_MAX};
use super::route::with_jitter;
use super::{Closed, Forwarding, Progress, Session};
use crate::checkpoint::{Batches, Checkpoint};

/// The parts of the node on which the job works.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Parts {
    pub shared: Arc<Forwarding>,
    pub mesh: Mesh,
    pub store: Store,
    pub metrics: Arc<Metrics>,
    pub settings: Arc<SharedSettings>,
    /// Whether the node collects the logs of its host.
    pub collects: bool,
}

/// The state of the job.
pub struct Sender {
    parts: Parts,
    session: Session,
    outbox: Outbox,
    times: Times,
    checkpoints: Checkpoints,
    /// The time up to which everything is collected, and the one up to which it is also sent.
    collected_until: Option<Timestamp>,
    caught_up: Option<Timestamp>,
    /// Whether the last report has shown the forwarder as behind.
    was_behind: bool,
    /// Maximum size of the next request. It shrinks if a member or a proxy refuses a request as too large.
    bytes_max: usize,
    /// The size before compression of the batches that were sent since the outbox was saved.
    unsaved_bytes: usize,
    saved_lost: u64,
    /// The lost batches at the start.
    earlier_lost: u64,
    sent_bytes: u64,
    refused_records: u64,
    /// When and why members last refused records for good, and last put batches off.
    refusal: Option<(Instant, String)>,
    delay: Option<(Instant, String)>,
}

/// When things happened last, or are due next.
struct Times {
    looked: Instant,
    aged: Instant,
    saved: Instant,
    turned: Instant,
    last_receipt: Instant,
    last_batches: Instant,
    next_report: Instant,
    /// The end of a pause that a member has asked for.
    next_batches: Instant,
    /// When the postponed batches are due again.
    resume: Option<Instant>,
    /// Set when the node stops.
    deadline: Option<Instant>,
}

#[derive(Default)]
struct Checkpoints {
    collected: Checkpoint<Option<Timestamp>>,
    sent: Checkpoint<Instant>,
    confirmed: Checkpoint<Instant>,
}

enum Purpose {
    Enrol(Key),
    /// A report, with any number of batches.
    Deliver(Request),
}

type Flight = (Purpose, BoxFuture<'static, Result<Answer, Failed>>);

impl Sender {
    /// Returns the job. `holdings` are those of the start, before retention has removed any.
    pub fn new(parts: Parts, session: Session, holdings: Holdings) -> Self {
        let settings = parts.store.settings(SETTINGS_PREFIX);
        let settings = settings.inspect_err(|error| error!(%error, "cannot read which batches are confirmed"));
        let (outbox, now) = (Outbox::new(&settings.unwrap_or_default(), holdings), Instant::now());
        session.terms().inspect(|terms| parts.shared.set_terms(terms));
        let times = Times {
            looked: now,
            aged: now,
            saved: now,
            turned: now,
            last_receipt: now,
            last_batches: now,
            next_report: now,
            next_batches: now,
            resume: None,
            deadline: None,
        };
        Self {
            parts,
            session,
            times,
            checkpoints: Checkpoints::default(),
            collected_until: None,
            caught_up: None,
            was_behind: false,
            bytes_max: BYTES_MAX,
            unsaved_bytes: 0,
            saved_lost: outbox.lost,
            earlier_lost: outbox.lost,
            outbox,
            sent_bytes: 0,
            refused_records: 0,
            refusal: None,
            delay: None,
        }
    }

    /// Runs until the node stops. While nothing arrives, it wakes only for its reports.
    pub async fn run(&mut self) -> Outcome {
        let (shared, mut flight) = (self.parts.shared.clone(), None::<Flight>);
        loop {
            self.look().await?;
            if self.is_over(flight.is_some()) {
                self.end().await;
                shared.ended.cancel();
                return Ok(());
            }
            flight = flight.or_else(|| self.next_flight());
            let wake = [self.times.deadline, self.next_save(), flight.is_none().then(|| self.next_turn())];
            let (wake, next_look) = (wake.into_iter().flatten().min(), self.times.looked + LOOK_PAUSE);
            tokio::select! {
                Some(outcome) = OptionFuture::from(flight.as_mut().map(|(_, answer)| answer)) => {
                    self.on_outcome(flight.take().expect("its answer has arrived").0, outcome);
                }
                Some(()) = OptionFuture::from(wake.map(sleep_until)) => {}
                () = async { shared.stored.notified().await; sleep_until(next_look).await } => {}
                () = shared.ending.cancelled(), if self.times.deadline.is_none() => {
                    self.times.deadline = Some(Instant::now() + shared.drain_time());
                }
            }
        }
    }

    /// Learns of new batches, discards and saves, and publishes the state.
    async fn look(&mut self) -> Outcome {
        let now = Instant::now();
        self.collected_until = self.collected_until().or(self.collected_until);
        let holdings = self.parts.mesh.ask(|replica, _| replica.holdings()).await;
        if now >= self.times.aged + NEW_FOR {
            self.outbox.age();
            self.times.aged = now;
        }
        self.outbox.update(holdings.ok_or_else(Failure::no_state_machine)?);
        self.times.looked = now;
        if self.times.resume.take_if(|at| *at <= now).is_some() {
            self.outbox.resume();
        }
        let is_disk_full = self.parts.store.disk().state == DiskState::Full;
        for (segment, seqs) in self.outbox.surplus(if is_disk_full { 0 } else { self.parts.shared.disk_max }) {
            self.parts.mesh.tell(Input::Discard(segment, seqs)).await;
        }
        self.publish(now);
        let is_urgent = self.unsaved_bytes >= UNPACKED_BYTES_MAX / 2 || self.outbox.lost != self.saved_lost;
        if is_urgent || self.next_save().is_some_and(|at| at <= now) {
            self.save().await;
        }
        Ok(())
    }

    /// Returns the time up to which the lines of this host are stored, if it is known.
    fn collected_until(&self) -> Option<Timestamp> {
        if !self.parts.collects {
            return Some(Clock::timestamp());
        }
        // The lag counts only from the start, although the unread lines can be much older.
        let is_known = |lag: &Duration| {
            self.collected_until.is_some() || (lag.is_zero() && self.parts.shared.started.elapsed() > 2 * COLLECT_TIME)
        };
        Some(Clock::timestamp().saturating_sub(self.collection_lag().filter(is_known)? + COLLECT_TIME))
    }

    fn collection_lag(&self) -> Option<Duration> {
        let sources = self.parts.metrics.collection.status()?.sources;
        Some(Duration::from_secs(sources.iter().map(|source| source.lag_seconds).max().unwrap_or(0)))
    }

    fn publish(&mut self, now: Instant) {
        let ((unsent, unsent_amount), (unconfirmed, amount)) = (self.outbox.unsent(), self.outbox.unconfirmed());
        if self.caught_up > Some(Clock::timestamp()) {
            // The clock was set back.
            self.checkpoints.collected = Checkpoint::default();
        }
        self.caught_up = self.checkpoints.collected.advance(self.collected_until, unsent.clone()).flatten();
        let recent = |noted: &Option<(Instant, String)>, time: Duration| {
            noted.as_ref().filter(|(at, _)| now < *at + time).map(|(_, reason)| reason.clone())
        };
        let (disk_max, lost) = (self.parts.shared.disk_max, self.outbox.lost - self.earlier_lost);
        let problems = [
            (amount.bytes >= disk_max).then(|| Closed::Budget { disk_max }.to_string()),
            recent(&self.delay, POSTPONE_TIME).filter(|_| unsent_amount.batches > 0),
            (lost > 0).then(|| format!("retention or damage has removed {lost} batches before they were sent")),
        ];
        let status = hosts::Forwarding {
            host: self.session.terms().map(|terms| terms.host.clone()).unwrap_or_default(),
            member: self.session.answering.clone(),
            unsent_batches: unsent_amount.batches,
            unconfirmed_batches: amount.batches,
            unconfirmed_bytes: amount.bytes,
            is_outdated: false,
            sent_bytes: self.sent_bytes,
            refused_records: self.refused_records,
            lost_batches: self.outbox.lost,
            problems: self.session.problems().chain(problems.into_iter().flatten()).collect(),
        };
        self.parts.metrics.health.unconfirmed_bytes.set(i64::try_from(amount.bytes).unwrap_or(i64::MAX));
        self.parts.shared.progress.send_replace(Progress {
            status,
            refusal: recent(&self.refusal, REFUSAL_SHOWN_FOR),
            counted_until: Some(now),
            sent_until: self.checkpoints.sent.advance(now, unsent),
            confirmed_until: self.checkpoints.confirmed.advance(now, unconfirmed),
        });
    }

    fn next_save(&self) -> Option<Instant> {
        self.outbox.has_changes().then_some(self.times.saved + SAVE_PAUSE)
    }

    /// Saves the outbox. If that fails, a restart only sends some batches again.
    async fn save(&mut self) {
        if self.outbox.lost != self.saved_lost {
            error!(batches = self.outbox.lost - self.saved_lost, "retention or damage has removed unsent records");
        }
        (self.times.saved, self.unsaved_bytes, self.saved_lost) = (Instant::now(), 0, self.outbox.lost);
        let (store, changes, (reply, answer)) = (&self.parts.store, self.outbox.changes(), oneshot::channel());
        store.commit_with(Commit::Append(Vec::new()), changes.clone().into(), Box::new(|done| _ = reply.send(done)));
        // A full disk refuses commits, but its reserve takes single settings.
        let singly = || block_in_place(|| changes.iter().try_for_each(|(key, value)| store.put_setting(key, value)));
        match if matches!(answer.await, Ok(Ok(_))) { Ok(()) } else { singly() } {
            Ok(()) => self.outbox.on_saved(),
            Err(error) => warn!(%error, "cannot save which batches are confirmed"),
        }
    }

    /// Returns when the next batches may leave, or `None` if there are none. They wait a little for further ones.
    fn next_batches(&self) -> Option<Instant> {
        let is_awaited = self.parts.shared.waiting.load(Ordering::Relaxed) > 0 || self.times.deadline.is_some();
        let gathered = self.times.last_batches + if is_awaited { Duration::ZERO } else { GATHER_TIME };
        let is_due = self.session.route.is_proven() && !self.outbox.due().is_empty();
        is_due.then(|| gathered.max(self.times.next_batches).max(self.session.route.ready_at()))
    }

    fn next_turn(&self) -> Instant {
        [self.next_batches(), self.times.resume].into_iter().flatten().fold(self.times.next_report, Instant::min)
    }

    /// Starts the request that is due, if any.
    fn next_flight(&mut self) -> Option<Flight> {
        let now = Instant::now();
        self.return_for_receipts(now);
        let has_batches = self.next_batches().is_some_and(|at| at <= now);
        if !has_batches && now < self.times.next_report && !(self.was_behind && self.is_current()) {
            return None;
        }
        let enrolment = self.session.enrolment();
        self.share_terms();
        if let Some((key, call)) = enrolment {
            return Some((Purpose::Enrol(key), self.session.link.start(call)));
        }
        let request = if has_batches && self.session.route.is_proven() { self.read(now) } else { Request::default() };
        let path = if request.frames.is_empty() { REPORT_PATH } else { BATCHES_PATH };
        let (report, bodies) = (self.report(), request.frames.iter().map(|frame| &frame.body[..]));
        self.was_behind = !self.is_current();
        let Some(call) = self.session.call(path, wire::encode(&report, bodies)) else {
            (self.times.next_report, self.was_behind) = (now + KEY_POLL_PAUSE, false);
            return None;
        };
        Some((Purpose::Deliver(request), self.session.link.start(call)))
    }

    /// Now and then, tries a member that still has the only copy of many batches.
    fn return_for_receipts(&mut self, now: Instant) {
        let other = self.outbox.receipt_members().find(|member| *member != self.session.route.member());
        if let Some(member) = other.filter(|_| now >= self.times.turned + RETURN_PAUSE) {
            self.session.route.turn_to(member, now);
            (self.times.turned, self.times.next_report) = (now, now.max(self.session.route.ready_at()));
        }
    }

    fn read(&mut self, now: Instant) -> Request {
        let request = block_in_place(|| Request::read(&self.parts.store, &self.outbox.due(), self.bytes_max));
        self.outbox.give_up(&request.damaged);
        if !request.unread.is_empty() {
            self.postpone(&request.unread, POSTPONE_TIME, "some records cannot be read from the disk".to_owned());
        }
        if !request.is_full {
            self.times.last_batches = now;
        }
        request
    }

    fn report(&self) -> Report {
        let (unsent, amount) = self.outbox.unsent();
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            caught_up: self.caught_up,
            oldest_unsent: self.oldest_unsent(&unsent),
            unsent_bytes: amount.bytes,
            lost_batches: self.outbox.lost,
            retention_seconds: self.parts.settings.current().retention.as_secs(),
            has_stopped: false,
            has_receipts: self.outbox.receipt_members().next().is_some(),
            terms: self.session.terms().map(|terms| terms.digest.clone()).unwrap_or_default(),
            matched_rules: Some(self.parts.shared.matches.recent(Clock::timestamp())),
        }
    }

    fn oldest_unsent(&self, unsent: &Batches) -> Option<Timestamp> {
        let oldest = unsent.keys().next().map(|segment| segment.window);
        // After a restart, members still have the time of an earlier report.
        let caught_up = self.caught_up.unwrap_or_else(Clock::timestamp);
        oldest.filter(|window| window.end() <= caught_up).map(|window| window.start())
    }

    /// Tells whether a report would show no delay.
    fn is_current(&self) -> bool {
        let recently = Clock::timestamp().saturating_sub(2 * (self.session.report_interval() + COLLECT_TIME));
        self.caught_up >= Some(recently) && self.oldest_unsent(&self.outbox.unsent().0).is_none()
    }

    fn on_outcome(&mut self, purpose: Purpose, outcome: Result<Answer, Failed>) {
        match (purpose, outcome) {
            (Purpose::Enrol(key), outcome) => {
                self.session.on_enrolment(&key, outcome);
                self.times.next_report = self.session.route.ready_at();
            }
            (Purpose::Deliver(request), Ok(answer)) => self.on_answer(&request, answer),
            (Purpose::Deliver(request), Err(failed)) => self.on_failure(&request, &failed),
        }
        self.share_terms();
    }

    fn on_answer(&mut self, request: &Request, mut answer: Answer) {
        let (now, member) = (Instant::now(), self.session.route.member().to_owned());
        answer.later.sort_unstable();
        let is_later = |at: usize| answer.later.binary_search(&at).is_ok();
        let (taken, later) = (request.batches(|at| !is_later(at)), request.batches(is_later));
        let reason = plain(answer.reason.as_deref().unwrap_or_default());
        if !later.is_empty() {
            let pause = with_jitter(pause_of(answer.retry_after_seconds.max(1)));
            self.postpone(&later, pause, format!("the member {member} takes some records only later: {reason}"));
            self.times.next_batches = now + if taken.is_empty() { pause.min(PAUSE_MAX) } else { Duration::ZERO };
        }
        if answer.refused > 0 {
            self.refused_records = self.refused_records.saturating_add(answer.refused);
            if self.refusal.replace((now, reason)).is_none() {
                warn!(member, records = answer.refused, "records refused; `logmesh status` counts them, and says why");
            }
        }
        if answer.receipt.is_some() || self.session.answering.as_ref() != Some(&member) {
            (self.times.last_receipt, self.times.turned) = (now, now);
        }
        self.outbox.on_answer(&member, &answer, (taken, request.unpacked_bytes), now);
        self.session.on_answer(&mut answer, !request.frames.is_empty() || self.outbox.due().is_empty());
        self.sent_bytes += request.bytes as u64;
        self.unsaved_bytes += request.unpacked_bytes;
        self.bytes_max = BYTES_MAX.min(self.bytes_max + request.bytes / 16);
        // The pauses grow from the start, which has little to report, and from the last receipt.
        let has_receipts = self.outbox.receipt_members().any(|issuer| issuer == member);
        let soon = [
            Some(COLLECT_TIME.max(now - self.parts.shared.started)),
            has_receipts.then(|| now - self.times.last_receipt),
        ];
        let regular = self.session.report_interval().mul_f64(rand::random_range(0.9..1.0));
        self.times.next_report = now + soon.into_iter().flatten().fold(regular, Duration::min).max(LOOK_PAUSE);
    }

    fn on_failure(&mut self, request: &Request, failed: &Failed) {
        self.was_behind = false;
        if matches!(failed.status, Some(400 | 413)) && !request.frames.is_empty() {
            match request.frames.len() {
                1 => self.postpone(&request.batches(|_| true), POSTPONE_TIME, format!("a batch is held up: {failed}")),
                _ => self.bytes_max = request.bytes / 2,
            }
            self.times.next_batches = Instant::now() + LOOK_PAUSE;
            return;
        }
        self.session.on_failure(failed);
        // A member that takes no batches still gets the regular reports.
        if request.frames.is_empty() || !self.session.route.is_proven() {
            self.times.next_report = self.session.route.ready_at();
        }
    }

    fn postpone(&mut self, batches: &Batches, pause: Duration, problem: String) {
        let now = Instant::now();
        self.outbox.postpone(batches);
        self.times.resume = Some(self.times.resume.map_or(now + pause, |at| at.min(now + pause)));
        self.delay = Some((now, problem));
    }

    fn share_terms(&self) {
        let shared = &self.parts.shared;
        if let Some(terms) = self.session.terms().filter(|terms| shared.terms.borrow().as_ref() != Some(*terms)) {
            shared.set_terms(terms);
        }
    }

    /// Tells whether a stopping node has done all that it can.
    fn is_over(&self, is_in_flight: bool) -> bool {
        self.times.deadline.is_some_and(|deadline| {
            let is_done = self.outbox.unconfirmed().0.is_empty() || self.next_turn() > deadline;
            deadline <= Instant::now() || (is_done && !is_in_flight)
        })
    }

    /// Saves the outbox, and sends the last report.
    async fn end(&mut self) {
        self.save().await;
        let unsent_batches = self.outbox.unsent().1.batches;
        let is_collected = self.parts.shared.is_collected.load(Ordering::SeqCst);
        let body = wire::encode(&Report { has_stopped: unsent_batches == 0 && is_collected, ..self.report() }, []);
        match unsent_batches {
            0 => info!("members have all stored records of this host"),
            _ => warn!(unsent_batches, "stopping before members have all records; the next start sends them"),
        }
        for _ in 0..LAST_ATTEMPTS {
            let Some(call) = self.session.call(REPORT_PATH, body.clone()) else { return };
            let Err(failed) = self.session.link.start(call).await else { return };
            self.session.on_failure(&failed);
        }
    }
}

/// Minimum time between two looks at the store, and between two reports.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two requests with batches, unless the first was full, or a client waits.
const GATHER_TIME: Duration = Duration::from_millis(500);
/// How long batches go before the backlog.
const NEW_FOR: Duration = Duration::from_secs(5);
/// Maximum time for which few confirmations are not saved.
const SAVE_PAUSE: Duration = Duration::from_secs(10);
/// The time after which collection without lag has stored a line.
const COLLECT_TIME: Duration = Duration::from_secs(1);
/// How long batches wait that cannot be read, or that a proxy refuses.
const POSTPONE_TIME: Duration = Duration::from_secs(60);
/// Maximum time for which postponed batches delay the others, which may belong to another tenant.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time between two attempts to return to a member with receipts.
const RETURN_PAUSE: Duration = Duration::from_secs(60);
/// The time between two looks for a missing enrolment key.
const KEY_POLL_PAUSE: Duration = Duration::from_secs(1);
/// How long refused records count as a problem.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_hours(1);
/// Maximum attempts to send the last report. Enough for the retries of one member, and for two others.
const LAST_ATTEMPTS: usize = 5;
