//! The state machine that makes all decisions of a node about the mesh. It does no I/O and reads no clock.
//!
//! Handling an input never fails. The callers (`node` and `sim`) perform the outputs in order and decide nothing. The
//! state machine never reads records; it handles only ids, hashes, sizes and deadlines.
//!
//! [`Replica`] passes each input on to its parts: `members`, `segments`, `journal`, `push`, `repair` and so on. Each
//! part owns its state. Through `scope`, every part can also read members and expiry, and change segments. Reactions
//! that concern several parts are in this file and in the files whose names begin with `on_`.

use std::time::Duration;

use self::announce::Announced;
use self::archiving::Archiving;
use self::classes::Classes;
use self::context::{Context, Timer};
use self::deletions::{Deletions, Received};
use self::disk::Disk;
use self::erasures::Erasures;
use self::expiry::Expiry;
use self::fetch::Fetches;
use self::handover::Handover;
use self::journal::Journal;
use self::members::{Absences, Members};
use self::missing::Missing;
use self::on_balance::Balance;
use self::on_rise::Rise;
use self::on_rollback::Rollback;
use self::persistence::Persistence;
use self::policies::Policies;
use self::push::Push;
use self::receive::Receiving;
use self::refill::Refill;
use self::repair::Rounds;
use self::requests::Requests;
use self::saved::Saved;
use self::scope::{Facts, Scope};
use self::scrub::Scrub;
use self::seal::Seals;
use self::segments::Segments;
use self::serve::Serving;
use self::share::Share;
use self::state::{State, UNKNOWN_LOSS};
use self::stop::Stopping;
use crate::config::Config;
use crate::id::{Boot, NodeId};
use crate::message::Message;
use crate::time::{Instant, Now};

/// Borrows the fields that a part can use besides its own state. This is a macro because a method would borrow the
/// whole replica, including the part itself.
macro_rules! scope {
    ($replica:expr) => {
        &mut $crate::replica::Scope {
            context: &mut $replica.context,
            members: &$replica.members,
            segments: &mut $replica.segments,
            expiry: &$replica.expiry,
        }
    };
}

mod announce;
mod archiving;
mod classes;
mod confirmations;
mod context;
mod countdown;
mod deletions;
mod disk;
mod erasures;
mod evidence;
mod exchanges;
mod expiry;
mod fetch;
mod footprint;
mod handover;
mod interface;
mod journal;
mod lifetimes;
mod members;
mod missing;
mod on_archive;
mod on_balance;
mod on_classes;
mod on_comparison;
mod on_configure;
mod on_confirmations;
mod on_delivery;
mod on_erasures;
mod on_handover;
mod on_loss;
mod on_members;
mod on_persisted;
mod on_restore;
mod on_rise;
mod on_rollback;
mod on_stop;
mod on_storage;
mod on_upkeep;
mod parts;
mod peer_map;
mod persistence;
mod policies;
mod progress;
mod push;
mod receive;
mod refill;
mod repair;
mod requests;
mod saved;
mod scope;
mod scrub;
mod seal;
mod segments;
mod serve;
mod share;
mod shedding;
mod show;
mod state;
mod status;
mod stop;
mod sure_time;
mod totals;

pub use self::confirmations::confirmation_key;
pub use self::expiry::{ClockStatus, RetentionStatus, ShorterRetention, confirmed_clock};
pub use self::footprint::Size;
pub use self::interface::{
    Announcement, Append, DiskState, Event, Input, Output, Peer, Persistent, Purpose, Recovered, RecoveredSegment,
    StoreFailure, StoredBatch, Ticket, View,
};
pub use self::on_archive::ArchiveStatus;
pub use self::on_balance::{BalanceStatus, Fill};
pub use self::on_classes::{ClassError, ClassStatus, Excess, PendingTerms};
pub use self::on_erasures::{ErasureError, Remains, RequestStage, RequestStatus};
pub use self::on_rise::{LevelStatus, risen_level};
pub use self::policies::Durability;
pub use self::progress::Remaining;
pub use self::scrub::ScrubStatus;
pub use self::status::{MemberStatus, OwnSegment, RepairStatus, SegmentStatus, SegmentTotals};
pub use crate::member::MemberState;

/// The state machine of one node.
pub struct Replica {
    context: Context,
    members: Members,
    segments: Segments,
    expiry: Expiry,
    journal: Journal,
    push: Push,
    receiving: Receiving,
    fetches: Fetches,
    refill: Refill,
    handover: Handover,
    missing: Missing,
    serving: Serving,
    rounds: Rounds,
    seals: Seals,
    scrub: Scrub,
    deletions: Deletions,
    erasures: Erasures,
    requests: Requests,
    policies: Policies,
    saved_classes: Saved,
    archiving: Archiving,
    share: Share,
    balance: Balance,
    disk: Disk,
    persistence: Persistence,
    announced: Announced,
    rise: Rise,
    rollback: Rollback,
    stop: Option<Stopping>,
    has_begun: bool,
}

impl Replica {
    /// Creates the state machine of the node `id`. `boot` identifies this start of the node, and `found` is what its
    /// disk contains. Equal arguments and inputs give equal outputs. Call [`Replica::handle_timeout`] right afterwards.
    pub fn new(id: NodeId, boot: Boot, config: Config, found: Recovered, seed: u64) -> Self {
        let mut context = Context::new(id, boot, config, seed);
        let policies = Policies::recovered(&found.policies);
        context.classes = Classes::recovered(&found.classes, policies.table());
        // If the saved state is unreadable, the node joins as a new member and gets the member table from the others.
        let mut state = State::decode(&found.state).unwrap_or_default().of(id);
        let members = Members::recovered(&context, &mut state, Absences::recovered(&found.absences));
        let rise;
        (rise, context.level) = Rise::recovered(&context.config, &found, members.table());
        let mut segments = Segments::recovered(found.segments);
        let has_unknown_loss = state.quarantined.remove(&UNKNOWN_LOSS).is_some();
        segments.remember_quarantined(state.quarantined);
        Self {
            rollback: Rollback::recovered(members.table(), policies.table()),
            context,
            members,
            segments,
            expiry: Expiry::recovered(&found.expiry),
            journal: Journal::default(),
            push: Push::default(),
            receiving: Receiving::default(),
            fetches: Fetches::default(),
            refill: Refill::default(),
            handover: Handover::default(),
            missing: Missing::default(),
            serving: Serving::default(),
            rounds: Rounds::default(),
            seals: Seals::default(),
            scrub: Scrub::recovered(&found.scrub),
            deletions: Deletions::recovered(&found.deletions, found.has_lost_deletions),
            erasures: Erasures::default(),
            requests: Requests::recovered(&found.requests),
            policies,
            saved_classes: Saved::default(),
            archiving: Archiving::default(),
            share: Share::recovered(&found.share),
            balance: Balance::default(),
            disk: Disk::default(),
            persistence: Persistence::new(has_unknown_loss),
            announced: Announced::default(),
            rise,
            stop: None,
            has_begun: false,
        }
    }

    /// Handles something that has happened.
    pub fn handle_input(&mut self, now: Now, input: Input) {
        self.enter(now);
        if self.stop.as_ref().is_some_and(Stopping::is_done) {
            return;
        }
        match input {
            Input::Message { from, .. } | Input::Batches { from, .. } | Input::Extent { from, .. }
                if self.level_with(from).is_err() => {}
            Input::Peers(news) => self.on_peers(news),
            Input::Founded => self.on_founded(),
            Input::Append(append) => self.on_append(append),
            Input::Stored(batches) => self.on_stored(batches),
            Input::StoreFailed { from, batches, reason } => self.on_store_failed(from, &batches, reason),
            Input::Disk(state) => self.disk.note(&mut self.context, state),
            Input::Message { from, message } => self.on_message(from, message),
            Input::Batches { from, frames } => self.on_batches(from, frames),
            Input::Extent { from, extent, bytes } => self.on_extent(from, extent, bytes),
            Input::Coalesced(extent) => self.on_coalesced(extent),
            Input::Sealed { segment, extent } => self.on_sealed(segment, extent),
            Input::Adopted { from, extent, batches } => self.on_adopted(from, extent, batches),
            Input::LedgerLoaded { segment, entries } => self.segments.on_loaded(&mut self.context, segment, entries),
            Input::Verified { segment, damaged, whole } => self.on_verified(segment, &damaged, whole),
            Input::Quarantined { segment, seqs } => self.on_quarantined(segment, &seqs),
            Input::Erased { segment, is_done, has_changed } => self.on_erased(segment, is_done, has_changed),
            Input::Purged { is_done } => self.erasures.on_purged(&mut self.context, is_done),
            Input::Sent { to, segment, seqs, bytes, purpose } => self.on_sent(to, (segment, &seqs), bytes, purpose),
            Input::Unreadable(segment) => self.on_unreadable(segment),
            Input::Dropped { segment, is_gone } => self.on_dropped(segment, is_gone),
            Input::Persisted { what, outcome } => self.on_persisted(what, outcome),
            Input::Measured { segment, batches, bytes } => self.on_measured(&segment, batches, bytes),
            Input::Crowded => self.context.crowded_at = Some(now.instant),
            Input::Room { percent } => self.members.note_room(percent),
            Input::Space { stored_bytes, free_bytes } => self.on_space(stored_bytes, free_bytes),
            Input::Archived(outcome) => self.on_archived(outcome),
            Input::ArchiveRead { id, reading } => self.archiving.read = (id, reading),
            Input::ArchiveFound(hours) => self.on_found(&hours),
            Input::Forget(node) => self.forget(node),
            Input::AcceptLoss => self.accept_loss(),
            Input::Replace(node) => self.replace(node),
            Input::Configure(settings) => self.configure(&settings),
            Input::Leave => self.leave(),
            Input::Delete(deletion) => self.deletions.delete(&mut self.context, &self.members, deletion),
            Input::Policy(row) => self.policies.change(&mut self.context, &self.members, &[row]),
            Input::Policies(rows) => {
                self.policies.change(&mut self.context, &self.members, &rows);
                self.check_stops();
            }
            Input::Discard(segment, seqs) => self.discard(segment, &seqs),
            Input::Stop => self.begin_stop(),
        }
    }

    /// Handles the passing of time.
    pub fn handle_timeout(&mut self, now: Now) {
        self.enter(now);
        let mut due = Vec::new();
        while let Some(timer) = self.context.due() {
            due.push(timer);
        }
        due.into_iter().for_each(|timer| self.on_timer(timer));
    }

    /// Returns the next output. After calls of [`Replica::handle_input`] and [`Replica::handle_timeout`], call this
    /// until it returns none.
    pub fn poll_output(&mut self) -> Option<Output> {
        if let Some(output) = self.context.poll() {
            return Some(output);
        }
        self.flush();
        self.context.poll()
    }

    /// Returns when [`Replica::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.context.next_timeout()
    }

    fn enter(&mut self, now: Now) {
        self.context.now = now;
        if self.has_begun {
            self.context.sure.observe(now);
            return;
        }
        self.has_begun = true;
        self.expiry.begin(&mut self.context, &self.members, &self.segments);
        self.follow_shedding();
        let change = self.members.begin(&mut self.context);
        self.on_table_changed(change);
        self.context.arm(Timer::Repair, Duration::ZERO);
        self.seals.begin(&self.segments);
        self.segments.load_next(&mut self.context);
    }

    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Acknowledge => self.journal.on_timer(scope!(self)),
            Timer::Push => self.push.on_timer(scope!(self)),
            Timer::Serve => self.serving.on_timer(scope!(self)),
            Timer::Repair => self.on_repair_timer(),
            Timer::Announce => self.announce_changes(),
            Timer::Stop => self.on_stop_timer(),
            Timer::Tick => self.on_tick(),
        }
    }

    fn on_tick(&mut self) {
        self.context.arm(Timer::Tick, TICK);
        if self.stop.as_ref().is_some_and(Stopping::is_done) {
            return;
        }
        self.tick_level();
        self.tick_members();
        self.disk.tick(&mut self.context);
        self.push.tick(scope!(self));
        self.fetches.tick(&self.context);
        let scope = scope!(self);
        self.refill.tick(scope.facts(), &self.fetches);
        self.tick_expiry();
        self.seals.tick(scope!(self), &self.receiving);
        self.tick_scrub();
        self.tick_deletions();
        self.policies.tick(&mut self.context, &self.members);
        self.tick_archive();
        self.tick_balance();
        self.tick_handover();
        self.members.exchange(&mut self.context);
        self.segments.tidy(&mut self.context);
        self.announce_changes();
    }

    fn on_message(&mut self, from: NodeId, message: Message) {
        match message {
            Message::Held { segment, held } => {
                self.check_journal(&segment, &held);
                self.push.on_held(scope!(self), from, segment, &held);
            }
            Message::Ask { segments } => self.receiving.on_ask(&mut self.segments, from, segments),
            Message::Members { digest, rows, answer } => self.on_members(from, digest, rows, answer),
            Message::MembersKnown { digest } => self.on_members_known(digest),
            Message::Compare { salt, members, digest, believed_departed } => {
                self.members.hear_departed(from, believed_departed, self.context.now.instant);
                self.on_compare(from, salt, members, digest);
            }
            Message::Same { salt } => self.on_same(from, salt),
            Message::Volume { batches } => self.refill.on_volume(&self.members, from, batches),
            Message::Later { salt } => self.on_later(from, salt),
            Message::Differ { salt, level } => self.on_differ(from, salt, level),
            Message::Have { salt, intent, segments } => self.on_have(from, (salt, intent), segments),
            Message::Confirm { salt, intent, segments } => self.on_confirm(from, (salt, intent), segments),
            Message::Want { segments } => self.on_want(from, segments),
            Message::Tree { segment, salt, nodes } => self.on_tree(from, segment, salt, nodes),
            Message::Suspect { segment, .. } => self.scrub.on_suspect(&self.context, &self.segments, segment),
            Message::Offer { extent, .. } => self.on_offer(from, extent),
            Message::Take { extent } => self.on_take(from, extent),
            Message::Deletions { digest, rows, asks } => {
                let received = Received { from, digest, rows, asks };
                self.deletions.on_rows(&mut self.context, &self.members, received);
            }
            Message::DeletionsKnown { digest } => self.deletions.on_known(&self.context, from, digest),
            Message::Policies { rows } => {
                self.policies.on_rows(&mut self.context, &self.members, rows);
                self.check_stops();
            }
            Message::PolicyDigests { digests, asks } => {
                self.policies.on_digests(&mut self.context, from, &digests, asks)
            }
            Message::Unavailable { segment, seqs } => self.on_unavailable(from, segment, &seqs),
        }
    }

    fn facts(&self) -> Facts<'_> {
        let Self { context, members, segments, expiry, .. } = self;
        Facts { context, members, segments, expiry }
    }
}

/// Interval of periodic work.
const TICK: Duration = Duration::from_secs(1);
