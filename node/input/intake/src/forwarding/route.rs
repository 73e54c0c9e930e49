//! Chooses the member that gets the next request, and its time. Has no clock.

use std::time::Duration;

use tokio::time::Instant;

use super::link::Failed;

/// The known members, in the order in which this forwarder prefers them.
pub(super) struct Route {
    members: Vec<Member>,
    present: usize,
    /// How many further requests the present member may leave unanswered. `None` until it has answered one.
    retries: Option<u32>,
    /// Whether the pauses stay short, because the host has little time left.
    is_hurried: bool,
}

struct Member {
    url: String,
    ready_at: Instant,
    /// The failures since it last took batches, or since it last answered.
    failures: u32,
}

impl Route {
    /// Begins with the member `first` if it is one of `urls`, which must not be empty. Each `id` has another order of
    /// members (rendezvous hashing), so forwarders spread evenly, also when a member fails.
    pub(super) fn new(mut urls: Vec<String>, id: &str, first: Option<&str>, now: Instant) -> Self {
        urls.sort_by_cached_key(|url| *blake3::hash(format!("{id} {url}").as_bytes()).as_bytes());
        urls.dedup();
        let present = urls.iter().position(|url| Some(url.as_str()) == first).unwrap_or(0);
        let members = urls.into_iter().map(|url| Member { url, ready_at: now, failures: 0 }).collect();
        Self { members, present, retries: None, is_hurried: false }
    }

    /// Replaces the members, but stays with the present one.
    pub(super) fn learn(&mut self, mut urls: Vec<String>, id: &str, now: Instant) {
        urls.push(self.member().to_owned());
        let mut new = Self {
            retries: self.retries,
            is_hurried: self.is_hurried,
            ..Self::new(urls, id, Some(self.member()), now)
        };
        for known in self.members.drain(..) {
            if let Some(member) = new.members.iter_mut().find(|member| member.url == known.url) {
                *member = known;
            }
        }
        *self = new;
    }

    pub(super) fn member(&self) -> &str {
        &self.members[self.present].url
    }

    /// Tells whether the present member has answered. Only then does it get batches.
    pub(super) fn is_proven(&self) -> bool {
        self.retries.is_some()
    }

    /// Returns the end of the present member's pause.
    pub(super) fn ready_at(&self) -> Instant {
        self.members[self.present].ready_at
    }

    /// Ends all pauses, and keeps the next ones short.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.is_hurried = true;
        self.members.iter_mut().for_each(|member| member.ready_at = member.ready_at.min(now));
    }

    /// Notes an answer. One to a report alone does not show that the member takes batches again.
    pub(super) fn on_answer(&mut self, ends_failures: bool) {
        self.retries = Some(RETRIES);
        if ends_failures {
            self.members[self.present].failures = 0;
        }
    }

    /// Notes a failure. Without a `Retry-After`, the pauses double up to `pause_max`.
    pub(super) fn on_failure(&mut self, failed: &Failed, pause_max: Duration, now: Instant) {
        let member = &mut self.members[self.present];
        // A proxy answers with 502 or 504 if it has lost the answer.
        let is_lost = matches!(failed.status, None | Some(408 | 502 | 504));
        if let Some(left) = self.retries.and_then(|retries| retries.checked_sub(1)).filter(|_| is_lost) {
            (self.retries, member.ready_at) = (Some(left), now + with_jitter(RETRY_PAUSE.max(failed.retry_after)));
            return;
        }
        let pause_max = if self.is_hurried { PAUSE_MIN } else { pause_max.max(PAUSE_MIN) };
        let backoff = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(member.failures)).min(pause_max);
        member.ready_at = now + with_jitter(backoff.max(failed.retry_after));
        member.failures = member.failures.saturating_add(1);
        // All members apply the same limits.
        if failed.status == Some(429) && self.is_proven() {
            return;
        }
        let next = self.members.iter().enumerate().min_by_key(|(_, member)| member.ready_at.max(now));
        let next = next.map_or(0, |(at, _)| at);
        let is_still_proven = next == self.present && matches!(failed.status, Some(503 | 507));
        (self.present, self.retries) = (next, self.retries.filter(|_| is_still_proven));
    }
}

/// Lengthens a pause by up to half, so that forwarders do not return together.
pub(super) fn with_jitter(pause: Duration) -> Duration {
    pause.mul_f64(1.0 + rand::random::<f64>() / 2.0)
}

/// How often a request without an answer is repeated with the same member, on which duplicates are harmless.
const RETRIES: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause after the first failure of a member.
const PAUSE_MIN: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    fn route(id: &str, now: Instant) -> Route {
        Route::new(["a", "b", "c"].map(str::to_owned).into(), id, None, now)
    }

    #[test]
    fn only_lost_answers_and_limits_keep_a_member() {
        for (status, failures_to_leave) in
            [(None, Some(3)), (Some(502), Some(3)), (Some(503), Some(1)), (Some(429), None)]
        {
            let now = Instant::now();
            let (mut route, failed) = (route("id", now), Failed { status, ..Failed::new("") });
            let first = route.member().to_owned();
            route.on_answer(true);
            let left = (1..10).find(|_| {
                route.on_failure(&failed, PAUSE_MIN, now);
                route.member() != first
            });
            assert_eq!(left, failures_to_leave, "{status:?}");
        }
    }

    #[test]
    fn no_member_is_asked_before_its_time() {
        let (now, retry_after) = (Instant::now(), Duration::from_secs(10));
        let mut route = route("id", now);
        for _ in 0..3 {
            assert_eq!(route.ready_at(), now);
            route.on_failure(&Failed { status: Some(503), retry_after, ..Failed::new("") }, PAUSE_MIN, now);
        }
        assert!((now + retry_after..=now + 2 * retry_after).contains(&route.ready_at()));
    }

    #[test]
    fn forwarders_spread_over_the_members() {
        let at_a = (0..300).filter(|id| route(&id.to_string(), Instant::now()).member() == "a").count();
        assert!((70..130).contains(&at_a), "{at_a}");
    }
}
