//! Runs the roster of duties on each host, as `node/server/alerts/src/duties` does. Duties only observe the rest of the simulation:
//! they have their own random numbers and use no bandwidth, so a seed has the same run with and without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use logmesh_protocol::duty::{Duty, Message, Output, Roster, Turn, TurnId};
use logmesh_protocol::id::Boot;
use logmesh_protocol::time::Instant;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

pub(crate) use self::turns::TurnRecord;
use self::turns::number_of;
use super::{ScheduledEvent, World, node, slot_of};
use crate::network::nanos;

mod checks;
mod turns;

/// The duties of a simulation. Their keys are their indexes.
pub(crate) struct Duties {
    pub(crate) intervals: Vec<Duration>,
    /// The turns of each duty, in the order in which they began.
    pub(crate) turns: Vec<Vec<TurnRecord>>,
    /// Hosts that exchange no messages with the others, although gossip works.
    pub(crate) muted: BTreeSet<u16>,
    /// The host on which the turns of the first duty never end.
    pub(crate) hangs_on: Option<u16>,
    /// The simulation time until which a host declines the first duty, because a turn has hung there.
    pub(crate) rest_until: u64,
    pub(crate) rng: ChaCha8Rng,
    hosts: Vec<DutyHost>,
    /// For each duty, the number of hosts that lack it for as long as faults last.
    lacking: Vec<u32>,
    /// Whether some turns are slow or fail, and some hosts lack duties.
    is_troubled: bool,
    /// Whether each tick checks that all duties get their turns.
    is_watched: bool,
    /// The states that hosts had when the faults ended, each with the run of its host.
    held: Vec<(u16, Boot, usize, u32)>,
}

struct DutyHost {
    run: Option<Run>,
    saved: BTreeMap<String, Vec<u8>>,
    /// The simulation time at which the host learns of each duty.
    learns_at: Vec<u64>,
    /// When a turn of each duty last began here.
    began_at: Vec<u64>,
    /// When each duty last had a turn on this host's side, or the host could not have led it.
    served_at: Vec<u64>,
}

/// The roster of a running process.
struct Run {
    boot: Boot,
    roster: Roster,
    known: Vec<usize>,
    is_joined: bool,
    is_candidate: bool,
    saved_at: u64,
    wake: Option<Instant>,
}

/// Something that happens to the rosters.
pub(super) enum Event {
    /// All hosts update their views and save their states.
    Tick,
    /// Ignored if the host has restarted since.
    At(u16, Boot, HostEvent),
}

pub(super) enum HostEvent {
    Wake(Instant),
    Arrival(u16, Message),
    /// The turn with this number in the records of a duty ends.
    Ended {
        duty: usize,
        id: TurnId,
        number: u32,
    },
}

impl World {
    /// Adds random duties.
    pub(crate) fn begin_duties(&mut self, mut rng: ChaCha8Rng) {
        let count = rng.random_range(1..=4);
        let intervals = (0..count).map(|_| Duration::from_millis(rng.random_range(1_000..5_000))).collect();
        let host = |_| {
            let mut learns_at = || match rng.random_range(0..10) {
                0 => u64::MAX,
                _ => nanos(Duration::from_millis(rng.random_range(1_000..6_000))),
            };
            let learns_at = (0..count).map(|_| learns_at()).collect();
            DutyHost {
                run: None,
                saved: BTreeMap::new(),
                learns_at,
                began_at: vec![0; count],
                served_at: vec![0; count],
            }
        };
        let hosts: Vec<DutyHost> = self.indices().map(host).collect();
        let lacking = |duty: usize| hosts.iter().filter(|host| host.learns_at[duty] == u64::MAX).count() as u32;
        self.duties = Some(Box::new(Duties {
            intervals,
            turns: vec![Vec::new(); count],
            muted: BTreeSet::new(),
            hangs_on: None,
            rest_until: 0,
            lacking: (0..count).map(lacking).collect(),
            hosts,
            rng,
            is_troubled: true,
            is_watched: true,
            held: Vec::new(),
        }));
        self.schedule(TICK, ScheduledEvent::Duty(Box::new(Event::Tick)));
    }

    /// Returns the duties, which must exist.
    pub(crate) fn duties(&mut self) -> &mut Duties {
        self.duties.as_mut().expect("the simulation has duties")
    }

    pub(super) fn wipe_duties(&mut self, index: u16) {
        if let Some(duties) = &mut self.duties {
            let host = &mut duties.hosts[usize::from(index)];
            (host.run, host.saved) = (None, BTreeMap::new());
        }
    }

    pub(super) fn stop_duties(&mut self, index: u16) {
        let now = self.hosts[&node(index)].now(self.nanos);
        if let Some(run) = self.run_of(index) {
            run.roster.stop(now);
            run.is_candidate = false;
            self.drive_roster(index);
            self.save_states(index);
        }
    }

    pub(super) fn on_duty_event(&mut self, event: Event) {
        let Event::At(index, boot, event) = event else { return self.on_duty_tick() };
        let (nanos, until) = (self.nanos, self.hosts.paused_until(index));
        if until > nanos {
            return self.queue.push(until, ScheduledEvent::Duty(Box::new(Event::At(index, boot, event))));
        }
        let now = self.hosts[&node(index)].now(nanos);
        let fails = self.duties().is_troubled && self.duties().rng.random_bool(0.02);
        let Some(run) = self.run_of(index).filter(|run| run.boot == boot) else { return };
        match event {
            HostEvent::Wake(at) if run.wake == Some(at) => run.wake = None,
            HostEvent::Wake(_) => return,
            HostEvent::Arrival(from, message) => run.roster.handle_message(now, node(from), message),
            HostEvent::Ended { duty, id, number } => {
                run.roster.handle_result(now, &duty.to_string(), id, (!fails).then(|| number.to_le_bytes().into()));
                self.duties().turns[duty][number as usize].ended_at = (!fails).then_some(nanos);
            }
        }
        self.drive_roster(index);
    }

    fn on_duty_tick(&mut self) {
        self.schedule(TICK, ScheduledEvent::Duty(Box::new(Event::Tick)));
        for index in self.indices() {
            let host = &self.hosts[&node(index)];
            if host.replica.is_some() && self.hosts.paused_until(index) <= self.nanos {
                self.start_roster(index);
                self.update_roster(index);
                self.drive_roster(index);
            }
        }
        if self.duties().is_watched {
            self.check_duties_are_served();
        }
    }

    fn start_roster(&mut self, index: u16) {
        if self.run_of(index).is_none() {
            let (boot, saved_at, duties) = (self.hosts[&node(index)].boot, self.nanos, self.duties());
            let roster = Roster::new(node(index), duties.rng.random());
            duties.hosts[usize::from(index)].run = Some(Run {
                boot,
                roster,
                known: Vec::new(),
                is_joined: false,
                is_candidate: false,
                saved_at,
                wake: None,
            });
        }
    }

    fn update_roster(&mut self, index: u16) {
        let (nanos, host) = (self.nanos, &self.hosts[&node(index)]);
        let (now, replica) = (host.now(nanos), host.replica.as_ref().expect("the host runs"));
        let duties = self.duties.as_mut().expect("the simulation has duties");
        let DutyHost { run, saved, learns_at, .. } = &mut duties.hosts[usize::from(index)];
        let run = run.as_mut().expect("the roster was started");
        run.is_joined |=
            self.gossip.sees_live(index) > 0 && replica.is_heard() || nanos > host.started_at + JOIN_WAIT_NANOS;
        if host.is_stopping {
            run.roster.stop(now);
            run.is_candidate = false;
        } else if run.is_joined {
            let view = replica.duty_view(now);
            run.is_candidate = view.contains(host.id);
            run.roster.handle_view(now, view);
        }
        let known: Vec<usize> = (0..learns_at.len()).filter(|duty| learns_at[*duty] <= nanos).collect();
        if known != run.known {
            let duty = |duty: &usize| {
                let key = duty.to_string();
                Duty { saved: saved.get(&key).cloned().unwrap_or_default(), key, interval: duties.intervals[*duty] }
            };
            run.roster.set_duties(now, known.iter().map(duty).collect());
            run.known = known;
        }
        if nanos >= run.saved_at + SAVE_PAUSE_NANOS {
            self.save_states(index);
        }
    }

    fn save_states(&mut self, index: u16) {
        let (nanos, is_writable) = (self.nanos, self.hosts[&node(index)].disk.check_writable().is_ok());
        let DutyHost { run, saved, .. } = &mut self.duties().hosts[usize::from(index)];
        if let Some(run) = run.as_mut().filter(|_| is_writable) {
            saved.extend(run.roster.take_unsaved());
            run.saved_at = nanos;
        }
    }

    /// Performs the outputs of a host's roster, and schedules its next timeout.
    fn drive_roster(&mut self, index: u16) {
        let (nanos, clock) = (self.nanos, self.hosts[&node(index)].clock);
        let (now, run) = (clock.now(nanos), self.run_of(index).expect("the host runs"));
        if run.roster.poll_timeout().is_some_and(|at| at <= now.instant) {
            run.roster.handle_timeout(now);
        }
        let outputs: Vec<Output> = std::iter::from_fn(|| run.roster.poll_output()).collect();
        if let Some(at) = run.roster.poll_timeout().filter(|at| run.wake.is_none_or(|wake| *at < wake)) {
            run.wake = Some(at);
            self.schedule_at(index, Duration::from_nanos(clock.until(nanos, at)), HostEvent::Wake(at));
        }
        for output in outputs {
            match output {
                Output::Send(to, message) => self.post_duties(index, slot_of(to), &message),
                Output::Run(id, turn) => self.begin_turn(index, id, &turn),
                Output::Cancel(_) | Output::Overdue(_) => {}
            }
        }
    }

    fn post_duties(&mut self, from: u16, to: u16, message: &Message) {
        let slowness = Duration::from_nanos(self.hosts[&node(from)].slowness + self.hosts[&node(to)].slowness);
        let duplicated = self.network.duplicated_per_mille;
        let copies = 1 + usize::from(self.duties().rng.random_range(0..1_000) < duplicated);
        for _ in 0..copies {
            let duties = self.duties.as_mut().expect("the simulation has duties");
            let is_muted = duties.muted.contains(&from) != duties.muted.contains(&to);
            let wait = self.network.datagram(self.nanos, node(from), node(to), &mut duties.rng).filter(|_| !is_muted);
            if let Some(wait) = wait {
                let message = Message::decode(&message.encode()).expect("messages can be decoded");
                self.schedule_at(to, wait + slowness, HostEvent::Arrival(from, message));
            }
        }
    }

    fn begin_turn(&mut self, index: u16, id: TurnId, turn: &Turn) {
        let (nanos, duty): (u64, usize) = (self.nanos, turn.key.parse().expect("keys are indexes"));
        let correct_time = self.hosts[&node(index)].clock.correct_time(nanos);
        let duties = self.duties();
        let record = TurnRecord::new(&duties.turns[duty], turn, index, (nanos, correct_time));
        let number = duties.turns[duty].len() as u32;
        duties.turns[duty].push(record);
        duties.hosts[usize::from(index)].began_at[duty] = nanos;
        let most_millis = if duties.is_troubled && duties.rng.random_bool(0.1) { 8_000 } else { 50 };
        let takes = Duration::from_millis(duties.rng.random_range(1..most_millis));
        if duty > 0 || duties.hangs_on != Some(index) {
            self.schedule_at(index, takes, HostEvent::Ended { duty, id, number });
        }
        let parents =
            || Vec::from_iter([&turn.state].into_iter().chain(&turn.rivals).filter_map(|state| number_of(state)));
        self.note(|| format!("{:?} begins turn {number} of duty {duty} after {:?}", node(index), parents()));
    }

    fn schedule_at(&mut self, index: u16, wait: Duration, event: HostEvent) {
        let boot = self.hosts[&node(index)].boot;
        self.schedule(wait, ScheduledEvent::Duty(Box::new(Event::At(index, boot, event))));
    }

    /// Returns the roster of the present process of a host, if it has one.
    fn run_of(&mut self, index: u16) -> Option<&mut Run> {
        let host = &self.hosts[&node(index)];
        let run = self.duties.as_mut()?.hosts[usize::from(index)].run.as_mut()?;
        (host.replica.is_some() && host.boot == run.boot).then_some(run)
    }
}

const TICK: Duration = Duration::from_millis(500);
/// Time after which a host gives up looking for its mesh.
const JOIN_WAIT_NANOS: u64 = 10_000_000_000;
/// Minimum time between two writes of the states.
const SAVE_PAUSE_NANOS: u64 = 2_000_000_000;
