//! Simulated clients: they push appends according to the spec's loads, wait for answers, and retry.

use std::collections::BTreeMap;
use std::time::Duration;

use logmesh_protocol::id::NodeId;
use logmesh_protocol::replica::Ticket;
use logmesh_protocol::segment::Window;
use rand::RngExt;

use super::{ScheduledEvent, World, node, slot_of};
use crate::host::{CrashPoint, Host};
use crate::network::nanos;
use crate::spec::{Load, Shape};

/// All waiting clients, and measurements since the last sample.
#[derive(Debug, Default)]
pub(super) struct Clients {
    waiting: BTreeMap<Ticket, Waiting>,
    /// Latencies of acknowledgements in microseconds.
    pub(super) ack_micros: Vec<u32>,
    /// Number of acknowledgements, indexed by the number of copies that they reported.
    pub(super) copies_reported: Vec<u64>,
    /// Requests that failed after all retries.
    pub(super) failed_requests: u64,
}

/// A client that waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) node: NodeId,
    pub(super) since: u64,
    /// The window of the client's records.
    window: Window,
    /// Arguments of a retry: index of the load, index of the node that was asked, and number of retries left.
    retry: Option<(usize, usize, u8)>,
}

impl Waiting {
    /// Returns the arguments of the client's next retry, if one is left.
    fn next_retry(&self) -> Option<(usize, usize, u8)> {
        let (load, at, tries) = self.retry?;
        Some((load, at, tries.checked_sub(1)?))
    }
}

impl Clients {
    /// Registers the client of an append, if the host is running.
    pub(super) fn on_request(&mut self, ticket: Ticket, since: u64, window: Window, host: &Host) {
        if host.replica.is_some() {
            self.waiting.insert(ticket, Waiting { node: host.id, since, window, retry: None });
        }
    }

    /// Removes all clients that wait for a host that went down. Returns the arguments of their retries.
    pub(super) fn forget(&mut self, node: NodeId) -> Vec<(usize, usize, u8)> {
        let gone = self.waiting.extract_if(.., |_, waiting| waiting.node == node);
        let retries: Vec<_> = gone.map(|(_, waiting)| waiting.next_retry()).collect();
        self.failed_requests += retries.iter().filter(|retry| retry.is_none()).count() as u64;
        retries.into_iter().flatten().collect()
    }

    /// Returns all waiting clients, in the order of their requests.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (&Ticket, &Waiting)> {
        self.waiting.iter()
    }
}

impl World {
    /// Schedules the first requests of all loads.
    pub(super) fn begin_loads(&mut self) {
        for load in 0..self.spec.loads.len() {
            let nodes: Vec<u16> = match &self.spec.loads[load].nodes[..] {
                [] => self.indices().collect(),
                nodes => nodes.to_vec(),
            };
            for index in nodes {
                let begin = self.spec.loads[load].from + self.pause(load) / 2;
                self.schedule(begin, ScheduledEvent::Push { load, slot: index });
            }
        }
    }

    /// Returns a random time until the next request to a node.
    fn pause(&mut self, load: usize) -> Duration {
        let rate = rate_at(&self.spec.loads[load], self.age()).max(1);
        let mean = 1_000 * 1_000_000_000 / rate;
        Duration::from_nanos(mean / 2 + self.random.clients.random_range(0..=mean))
    }

    pub(super) fn on_push(&mut self, load: usize, to: NodeId) {
        if self.spec.loads[load].until.is_some_and(|until| self.age() >= until) {
            return;
        }
        let pause = self.pause(load);
        self.schedule(pause, ScheduledEvent::Push { load, slot: slot_of(to) });
        // Clients do not know nodes that have never started.
        if self.hosts[&to].starts > 0 {
            let retries = self.spec.loads[load].retries;
            self.request(load, usize::from(slot_of(to)), retries);
        }
    }

    pub(super) fn on_retry(&mut self, load: usize, at: usize, tries: u8) {
        self.request(load, at, tries);
    }

    /// Sends a request to a node. If the node is down, the client retries at the next node.
    fn request(&mut self, load: usize, at: usize, tries: u8) {
        let to = node(at as u16);
        if self.hosts[&to].replica.is_none() || self.hosts[&to].is_stopping {
            match tries.checked_sub(1) {
                Some(tries) => self.retry_later(load, at, tries),
                None => self.clients.failed_requests += 1,
            }
            return;
        }
        for _ in 0..self.spec.loads[load].tenants {
            let (window, bytes) = self.draw_batch(load, to);
            let copies = self.spec.loads[load].copies;
            let ticket = self.give_append(to, window, copies, bytes);
            if let Some(waiting) = self.clients.waiting.get_mut(&ticket) {
                waiting.retry = Some((load, at, tries));
            }
        }
        self.drive(to);
    }

    pub(super) fn retry_later(&mut self, load: usize, at: usize, tries: u8) {
        let next = (at + 1) % self.hosts.len();
        self.schedule(RETRY_AFTER, ScheduledEvent::Retry { load, at: next, tries });
    }

    fn draw_batch(&mut self, load: usize, to: NodeId) -> (Window, u64) {
        let load = &self.spec.loads[load];
        let rng = &mut self.random.clients;
        let now = Window::of(self.hosts[&to].now(self.nanos).timestamp);
        let (late_per_mille, hours) = load.late;
        let die = rng.random_range(0..1000);
        let window = match die {
            _ if die < late_per_mille => Window(now.0.saturating_sub(rng.random_range(0..=u32::from(hours)))),
            _ if die < late_per_mille + load.future_per_mille => Window(now.0 + 1),
            _ => now,
        };
        let (from, to) = load.batch_bytes;
        (window, u64::from(rng.random_range(from..=to.max(from))))
    }

    pub(super) fn on_acknowledged(&mut self, id: NodeId, ticket: Ticket, copies: u8) -> bool {
        self.mark(&[5, ticket.0, u64::from(copies)]);
        self.update_established();
        self.oracle.on_acknowledged(self.nanos, ticket, copies, &self.hosts);
        self.answers.insert(ticket, Some(copies));
        if let Some(waiting) = self.clients.waiting.remove(&ticket) {
            let micros = (self.nanos - waiting.since) / 1_000;
            self.clients.ack_micros.push(u32::try_from(micros).unwrap_or(u32::MAX));
            let by_copies = &mut self.clients.copies_reported;
            by_copies.resize(by_copies.len().max(usize::from(copies) + 1), 0);
            by_copies[usize::from(copies)] += 1;
        }
        let host = &mut self.hosts[&id];
        host.counters.accepted += 1;
        if host.crash_point == Some(CrashPoint::Acknowledged) {
            self.note(|| format!("{id:?} crashed after an acknowledgement"));
            self.power_off(id);
            return false;
        }
        true
    }

    pub(super) fn on_refused(&mut self, id: NodeId, ticket: Ticket) {
        self.mark(&[6, ticket.0]);
        self.oracle.on_refused(ticket);
        self.answers.insert(ticket, None);
        self.hosts[&id].counters.refused += 1;
        let Some(waiting) = self.clients.waiting.remove(&ticket) else { return };
        self.check_refusal(id, waiting.window);
        match waiting.next_retry() {
            Some((load, at, tries)) => self.retry_later(load, at, tries),
            None => self.clients.failed_requests += 1,
        }
    }
}

/// Returns the request rate when the simulation has run for `age`, in requests per node per 1,000 seconds.
fn rate_at(load: &Load, age: Duration) -> u64 {
    let usual = load.per_node_per_1000_s;
    match load.shape {
        Shape::Steady => usual,
        Shape::Diurnal(period) => {
            // A triangle wave, which needs only integers.
            let period = nanos(period).max(2);
            let phase = nanos(age) % period;
            let height = if phase < period / 2 { phase } else { period - phase };
            usual / 5 + u64::try_from(u128::from(usual) * 16 / 5 * u128::from(height) / u128::from(period)).unwrap_or(0)
        }
        Shape::Burst { factor, start, duration } if age >= start && age < start + duration => usual * u64::from(factor),
        Shape::Burst { .. } => usual,
    }
}

/// Time until a client retries a failed request.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diurnal_rate_oscillates() {
        let load = Load { shape: Shape::Diurnal(Duration::from_secs(100)), ..Load::default() };
        let rates: Vec<u64> = [0, 25, 50, 75, 100].map(|at| rate_at(&load, Duration::from_secs(at))).into();
        assert_eq!(rates, [200, 1_000, 1_800, 1_000, 200]);
    }

    #[test]
    fn a_burst_ends() {
        let (start, duration) = (Duration::from_secs(10), Duration::from_secs(5));
        let load = Load { shape: Shape::Burst { factor: 10, start, duration }, ..Load::default() };
        let rates: Vec<u64> = [9, 10, 14, 15].map(|at| rate_at(&load, Duration::from_secs(at))).into();
        assert_eq!(rates, [1_000, 10_000, 10_000, 1_000]);
    }
}
