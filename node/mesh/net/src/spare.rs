//! Keeps the streams of finished requests for further ones. Opening a stream takes a round trip, and libp2p searches all
//! connections for it, so a request to each member would cost the square of their number.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::peer::Link;

/// The unused request streams to one member. The member may have closed any of them: released versions do so instead of
/// reading a second request.
pub(crate) struct SpareStreams<S>(Mutex<Vec<Spare<S>>>);

struct Spare<S> {
    stream: S,
    link: Link,
    since: Instant,
}

impl<S> SpareStreams<S> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Keeps a stream whose response has ended. `link` is the state of the connections when the member accepted the request.
    pub(crate) fn keep(&self, stream: S, link: Link, now: Instant) {
        let mut spares = self.0.lock();
        if spares.len() < STREAMS_MAX {
            spares.push(Spare { stream, link, since: now });
        }
    }

    /// Returns the stream that was used last. Closes those from before a change of `link`, because they could hang on a broken
    /// connection while a new one works.
    pub(crate) fn take(&self, link: Link, now: Instant) -> Option<S> {
        let mut spares = self.0.lock();
        spares.retain(|spare| spare.link == link && now.duration_since(spare.since) < UNUSED_MAX);
        spares.pop().map(|spare| spare.stream)
    }
}

/// Maximum spare streams to one member. Further ones are closed. A guess: the queries that a dashboard runs at once.
const STREAMS_MAX: usize = 8;
/// A stream that was unused for this long is not used again. A guess: rules and dashboards repeat their queries each minute.
pub(crate) const UNUSED_MAX: Duration = Duration::from_secs(70);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_streams_are_kept_and_only_while_they_probably_work() {
        let (link, now) = (Link { connected: true, ..Link::default() }, Instant::now());
        let taken = |later: Link, after: Duration| {
            let spares = SpareStreams::new();
            (0..100).for_each(|stream| spares.keep(stream, link, now));
            Vec::from_iter(std::iter::from_fn(|| spares.take(later, now + after)))
        };
        assert_eq!(taken(link, UNUSED_MAX / 2), Vec::from_iter((0..STREAMS_MAX).rev()));
        assert!(taken(link, UNUSED_MAX).is_empty());
        assert!(taken(Link { failures: 1, ..link }, Duration::ZERO).is_empty());
        assert!(taken(Link { wakeups: 1, ..link }, Duration::ZERO).is_empty());
    }
}
