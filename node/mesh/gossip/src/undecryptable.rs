//! Remembers which addresses sent gossip that this node cannot decrypt. Usually these are nodes with another mesh
//! secret.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The latest sources of undecryptable datagrams.
#[derive(Default)]
pub(crate) struct Undecryptable {
    sources: BTreeMap<SocketAddr, Instant>,
}

impl Undecryptable {
    /// Records a datagram from `source`. At [`SOURCES_MAX`], the source that has been silent for the longest time is
    /// forgotten.
    pub(crate) fn note(&mut self, source: SocketAddr, now: Instant) {
        if self.sources.len() >= SOURCES_MAX && !self.sources.contains_key(&source) {
            let oldest = self.sources.iter().min_by_key(|(_, at)| **at).map(|(source, _)| *source);
            oldest.map(|oldest| self.sources.remove(&oldest));
        }
        self.sources.insert(source, now);
    }

    /// Forgets a source whose gossip can be decrypted now.
    pub(crate) fn forget(&mut self, source: SocketAddr) {
        self.sources.remove(&source);
    }

    /// Returns the sources heard within the last [`RECENT`], most recent first.
    pub(crate) fn recent(&self, now: Instant) -> Vec<SocketAddr> {
        let recent = self.sources.iter().filter(|(_, at)| now.saturating_duration_since(**at) < RECENT);
        let mut recent: Vec<(Instant, SocketAddr)> = recent.map(|(source, at)| (*at, *source)).collect();
        recent.sort_by(|one, other| other.cmp(one));
        recent.into_iter().map(|(_, source)| source).collect()
    }
}

/// Maximum sources to remember. Without a limit, an attacker could fill the memory by sending datagrams from forged
/// addresses.
const SOURCES_MAX: usize = 16;
const RECENT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_sources_are_remembered() {
        let start = Instant::now();
        let source = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let mut undecryptable = Undecryptable::default();
        for second in 0..100 {
            undecryptable.note(source(second), start + Duration::from_secs(second.into()));
        }
        let recent = undecryptable.recent(start + Duration::from_secs(150));
        assert_eq!(recent, [99, 98, 97, 96, 95, 94, 93, 92, 91].map(source));
        assert_eq!(undecryptable.sources.len(), SOURCES_MAX);
        undecryptable.forget(source(99));
        assert!(!undecryptable.recent(start + Duration::from_secs(150)).contains(&source(99)));
    }
}
