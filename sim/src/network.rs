//! The simulated network: partitions, latency, loss, duplication, reordering and bandwidth.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use logmesh_protocol::batch::BatchFrame;
use logmesh_protocol::id::NodeId;
use logmesh_protocol::segment::ExtentId;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::hosts::slot;
use crate::spec::{Latency, LinkQuality, Links};

/// What one node sends to another.
#[derive(Clone, Debug)]
pub enum Packet {
    /// An encoded message.
    Message(Bytes),
    /// Record batches.
    Batches(Vec<BatchFrame>),
    /// A sealed extent.
    Extent(Box<Extent>),
}

/// A sealed extent in transit.
#[derive(Clone, Debug)]
pub struct Extent {
    /// The extent's id.
    pub id: ExtentId,
    /// Encoded batch ids and sizes, in place of records.
    pub content: Bytes,
    /// Size that the real extent would have.
    pub bytes: u64,
}

impl Packet {
    /// Returns the size on the wire.
    pub fn bytes(&self) -> u64 {
        match self {
            Self::Message(bytes) => bytes.len() as u64,
            Self::Batches(frames) => frames.iter().map(|frame| frame.body.len() as u64).sum(),
            Self::Extent(extent) => extent.bytes,
        }
    }
}

/// Traffic since the start of the simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Number of messages.
    pub messages: u64,
    /// Bytes of messages.
    pub message_bytes: u64,
    /// Bytes of batches and extents.
    pub data_bytes: u64,
}

/// All links between hosts.
#[derive(Debug, Default)]
pub struct Network {
    links: Links,
    /// Zone and upstream bandwidth of each host, in bytes per second.
    hosts: Vec<(u16, Option<u64>)>,
    /// Simulation time until which each host is busy sending.
    sending_until: Vec<u64>,
    /// Links with faults. Each direction is separate.
    faults: BTreeMap<(u16, u16), LinkFault>,
    /// State of links that preserve order or have limited bandwidth.
    last: BTreeMap<(u16, u16), LinkQueue>,
    /// Additional loss on all links, in packets per thousand.
    pub loss_per_mille: u32,
    /// Additional duplication on all links, in packets per thousand.
    pub duplicated_per_mille: u32,
    /// Traffic since the start of the simulation.
    pub traffic: Traffic,
}

#[derive(Clone, Copy, Debug, Default)]
struct LinkQueue {
    arrives: u64,
    busy_until: u64,
}

/// Faults of one link in one direction.
#[derive(Clone, Copy, Debug, Default)]
struct LinkFault {
    is_cut: bool,
    quality: Option<LinkQuality>,
    /// Start, period and downtime per period of a flapping link, in nanoseconds.
    flaps: Option<(u64, u64, u64)>,
}

impl Network {
    /// Returns a network without hosts.
    pub(crate) fn new(links: Links) -> Self {
        Self { links, ..Self::default() }
    }

    /// Adds the next host.
    pub(crate) fn add(&mut self, zone: u16, bytes_per_second: Option<u64>) {
        self.hosts.push((zone, bytes_per_second));
        self.sending_until.push(0);
    }

    /// Drops everything that `from` sends to `to`.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.change_fault(from, to, |link| link.is_cut = true);
    }

    /// Replaces the quality of a link in one direction.
    pub fn change(&mut self, from: NodeId, to: NodeId, quality: LinkQuality) {
        self.change_fault(from, to, |link| link.quality = Some(quality));
    }

    /// Cuts a link in one direction for the time `down` in each `period`, starting at `now`.
    pub fn flap(&mut self, (from, to): (NodeId, NodeId), now: u64, period: Duration, down: Duration) {
        let times = (now, nanos(period).max(1), nanos(down));
        self.change_fault(from, to, |link| link.flaps = Some(times));
    }

    /// Removes all faults of a link in one direction.
    pub fn restore(&mut self, from: NodeId, to: NodeId) {
        if let Some(link) = link(&from, &to) {
            self.faults.remove(&link);
        }
    }

    /// Removes all faults of all links.
    pub fn heal(&mut self) {
        self.faults.clear();
        (self.loss_per_mille, self.duplicated_per_mille) = (0, 0);
    }

    fn change_fault(&mut self, from: NodeId, to: NodeId, change: impl FnOnce(&mut LinkFault)) {
        if let Some(link) = link(&from, &to) {
            change(self.faults.entry(link).or_default());
        }
    }

    /// Returns whether a link is up in one direction at the time `now`.
    pub fn reaches(&self, now: u64, from: NodeId, to: NodeId) -> bool {
        link(&from, &to).is_some_and(|link| !self.is_cut(now, link))
    }

    fn is_cut(&self, now: u64, link: (u16, u16)) -> bool {
        let Some(faults) = self.faults.get(&link) else { return false };
        let is_down = |(since, period, down): (u64, u64, u64)| now.saturating_sub(since) % period < down;
        faults.is_cut || faults.flaps.is_some_and(is_down)
    }

    fn quality(&self, link: (u16, u16)) -> LinkQuality {
        let zone = |host: u16| self.hosts.get(usize::from(host)).map_or(0, |(zone, _)| *zone);
        let faults = self.faults.get(&link).and_then(|faults| faults.quality);
        faults.unwrap_or_else(|| self.links.quality(zone(link.0), zone(link.1)))
    }

    /// Returns the latency of a gossip datagram, or `None` if it is lost.
    pub fn datagram(&self, now: u64, from: NodeId, to: NodeId, rng: &mut ChaCha8Rng) -> Option<Duration> {
        let link = link(&from, &to)?;
        if self.is_cut(now, link) {
            return None;
        }
        let quality = self.quality(link);
        let lost = u32::from(quality.lost_per_mille) + self.loss_per_mille;
        let arrives = lost == 0 || rng.random_range(0..1000) >= lost;
        arrives.then(|| draw(quality.latency, rng))
    }

    /// Sends a packet. Returns the times until it arrives: none if it is lost, two if it is duplicated.
    pub fn send(&mut self, now: u64, (from, to): (NodeId, NodeId), packet: &Packet, rng: &mut ChaCha8Rng) -> Arrivals {
        let bytes = packet.bytes();
        match packet {
            Packet::Message(_) => {
                self.traffic.messages += 1;
                self.traffic.message_bytes += bytes;
            }
            Packet::Batches(_) | Packet::Extent(..) => self.traffic.data_bytes += bytes,
        }
        let Some(link) = link(&from, &to).filter(|link| !self.is_cut(now, *link)) else { return [None, None] };
        let quality = self.quality(link);
        let lost = u32::from(quality.lost_per_mille) + self.loss_per_mille;
        if lost > 0 && rng.random_range(0..1000) < lost {
            return [None, None];
        }
        let Some(left) = self.transmission(now, link, &quality, bytes) else { return [None, None] };
        let wait = left + nanos(draw(quality.latency, rng));
        let unordered = u32::from(quality.reordered_per_mille);
        let may_overtake = unordered >= 1000 || (unordered > 0 && rng.random_range(0..1000) < unordered);
        let first = if may_overtake { wait } else { self.in_order(now, link, wait) };
        let doubled = u32::from(quality.duplicated_per_mille) + self.duplicated_per_mille;
        let second =
            (doubled > 0 && rng.random_range(0..1000) < doubled).then(|| left + nanos(draw(quality.latency, rng)));
        [Some(first), second].map(|wait| wait.map(Duration::from_nanos))
    }

    /// Returns the time until the host has sent this packet and everything queued before it. Returns `None` if the
    /// queue is too long.
    fn transmission(&mut self, now: u64, link: (u16, u16), quality: &LinkQuality, bytes: u64) -> Option<u64> {
        let mut left = 0;
        if let Some((_, Some(rate))) = self.hosts.get(usize::from(link.0)) {
            left = transmit(now, &mut self.sending_until[usize::from(link.0)], *rate, bytes)?;
        }
        if let Some(rate) = quality.bytes_per_second {
            left = left.max(transmit(now, &mut self.last.entry(link).or_default().busy_until, rate, bytes)?);
        }
        Some(left)
    }

    /// Delays a packet so that it does not overtake earlier ones. Returns the time until it arrives.
    fn in_order(&mut self, now: u64, link: (u16, u16), wait: u64) -> u64 {
        let last = self.last.entry(link).or_default();
        last.arrives = last.arrives.max(now + wait);
        last.arrives - now
    }
}

/// Times until a packet and its duplicate arrive.
pub type Arrivals = [Option<Duration>; 2];

fn transmit(now: u64, until: &mut u64, rate: u64, bytes: u64) -> Option<u64> {
    let begin = (*until).max(now);
    if begin - now > BACKLOG_MAX {
        return None;
    }
    *until = begin + u64::try_from(u128::from(bytes) * 1_000_000_000 / u128::from(rate.max(1))).unwrap_or(u64::MAX / 4);
    Some(*until - now)
}

/// Draws a time from a latency distribution.
pub(crate) fn draw(latency: Latency, rng: &mut ChaCha8Rng) -> Duration {
    let word: u64 = rng.random();
    // The lower 32 bits select a part of the distribution, and the upper 32 bits a position within this part.
    let (part, place) = (((word & 0xffff_ffff) * 100) >> 32, word >> 32);
    let (from, to) = match part {
        0..50 => (latency.min, latency.median),
        50..99 => (latency.median, latency.p99),
        _ => (latency.p99, latency.p99 * 3),
    };
    let width = nanos(to.saturating_sub(from));
    let within = u64::try_from((u128::from(width) * u128::from(place)) >> 32).unwrap_or(width);
    from + Duration::from_nanos(within)
}

fn link(from: &NodeId, to: &NodeId) -> Option<(u16, u16)> {
    let small = |id: &NodeId| slot(id).and_then(|slot| u16::try_from(slot).ok());
    Some((small(from)?, small(to)?))
}

pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX / 4)
}

/// Maximum backlog of a sender, in nanoseconds of sending time. Packets beyond it are dropped, because production
/// queues are bounded, too.
const BACKLOG_MAX: u64 = 5_000_000_000;
