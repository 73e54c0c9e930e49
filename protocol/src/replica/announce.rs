//! Announces this node's state to all others by gossip. Every announcement reaches every member, so announcements are
//! rate-limited.

use std::time::Duration;

use super::context::{Context, Timer};
use super::interface::{Announcement, Output};
use super::members::Members;
use crate::time::{Instant, Timestamp};

/// The last announcement.
#[derive(Debug, Default)]
pub(super) struct Announced {
    said: Announcement,
    since: Option<Instant>,
}

impl Announced {
    /// Returns the wall clock time in the last announcement.
    pub(super) fn at(&self) -> Option<Timestamp> {
        self.said.at
    }

    /// Tells whether the last announcement is too recent for any other, and then sets a timer. So a busy node does not compute
    /// one for each batch.
    pub(super) fn must_wait(&self, context: &mut Context) -> bool {
        let left = self.since.map(|since| PAUSE.saturating_sub(context.ago(since))).filter(|left| !left.is_zero());
        left.inspect(|left| context.arm(Timer::Announce, *left)).is_some()
    }

    /// Announces `said` if it differs from the last announcement, or if the last announcement is older than
    /// [`REPEAT_EVERY`]. If the last announcement is too recent, sets a timer to announce `said` later.
    pub(super) fn announce(&mut self, context: &mut Context, members: &Members, mut said: Announcement) {
        let ago = self.since.map(|since| context.ago(since));
        if said == self.said && ago.is_some_and(|ago| ago < REPEAT_EVERY) {
            return;
        }
        let pause = self.pause(members, &said);
        match ago {
            Some(ago) if ago < pause => context.arm(Timer::Announce, pause - ago),
            Some(_) | None => {
                said.at = Some(context.now.timestamp);
                self.said = said.clone();
                self.since = Some(context.now.instant);
                context.output(Output::Announce(said));
            }
        }
    }

    /// Returns the minimum time between the last announcement and `said`. If only the heads differ, this time grows
    /// with the number of peers.
    fn pause(&self, members: &Members, said: &Announcement) -> Duration {
        match said.differs_in_heads_alone(&self.said) {
            true => (PAUSE * members.multiples_of(PAUSE_PEERS)).min(HEADS_PAUSE_MAX),
            false => PAUSE,
        }
    }
}

/// Minimum time between two announcements.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause between announcements of new heads is one [`PAUSE`] for every [`PAUSE_PEERS`] peers, so it is longer in a
/// large mesh.
const PAUSE_PEERS: usize = 8;
/// Maximum pause before new heads are announced.
const HEADS_PAUSE_MAX: Duration = Duration::from_secs(5);
/// An unchanged announcement is repeated after this time, to renew its timestamp. If this node goes away, query answers
/// say that its records up to the last timestamp are included. The interval is a guess.
const REPEAT_EVERY: Duration = Duration::from_secs(20);
