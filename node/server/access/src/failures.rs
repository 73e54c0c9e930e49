//! Counts refused requests per address or token, so that an attacker cannot flood the log and the audit trail.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// The failures of each client in the current period.
pub struct Failures<Client> {
    since: Instant,
    counts: HashMap<Option<Client>, u32>,
}

impl<Client: Eq + Hash> Failures<Client> {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, counts: HashMap::new() }
    }

    /// Counts a failure, and returns the number of the client's failures in this period.
    pub fn count(&mut self, client: Client, now: Instant) -> u32 {
        if now.duration_since(self.since) >= PERIOD {
            *self = Self::new(now);
        }
        let client = Some(client);
        let fits = self.counts.len() < CLIENTS_MAX || self.counts.contains_key(&client);
        let count = self.counts.entry(client.filter(|_| fits)).or_default();
        *count = count.saturating_add(1);
        *count
    }
}

impl Failures<IpAddr> {
    /// Counts a failure. Returns false if the address has exceeded its limit.
    pub fn admit(&mut self, address: IpAddr, now: Instant) -> bool {
        let network = match address {
            IpAddr::V4(_) => address,
            // A single host usually controls a whole /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        };
        self.count(network, now) <= FAILURES_MAX
    }
}

/// Maximum failures of an address per period. Further ones get a 429 and are only counted.
pub const FAILURES_MAX: u32 = 20;
/// The time after which the counts begin again.
pub const PERIOD: Duration = Duration::from_secs(60);
/// Maximum clients with a count of their own. Further ones share one count.
const CLIENTS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_limited_per_network_and_period() {
        let now = Instant::now();
        let mut failures = Failures::new(now);
        let mut admitted =
            |address: fn(u16) -> IpAddr, now| (1..1000).filter(|at| failures.admit(address(*at), now)).count();
        assert_eq!(admitted(|_| [10, 0, 0, 1].into(), now), 20);
        assert_eq!(admitted(|at| [1, 0, 0, 0, 0, 0, 0, at].into(), now), 20);
        assert_eq!(admitted(|at| [2, at, 0, 0, 0, 0, 0, 0].into(), now), CLIENTS_MAX - 2 + 20);
        assert_eq!(admitted(|_| [10, 0, 0, 1].into(), now + PERIOD), 20);
    }
}
