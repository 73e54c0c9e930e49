//! Passes newly stored batches to the queries that follow new entries (`logmesh tail`). This never delays a push: if a
//! follower is too slow, its batches are dropped and counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Distributes the batches that this node accepts to the followers of their tenant.
#[derive(Debug, Default)]
pub struct Feed {
    queues: Mutex<Vec<Arc<Queue>>>,
    /// Number of queues. Pushes read it without taking the lock.
    followers: AtomicUsize,
}

/// The queue of one follower.
#[derive(Debug)]
struct Queue {
    tenant: String,
    waiting: Mutex<Waiting>,
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    bodies: VecDeque<Bytes>,
    bytes: usize,
    /// Batches that were dropped because the queue was full.
    missed: u64,
}

/// A subscription to the new batches of one tenant. Dropping it ends the subscription.
#[derive(Debug)]
pub(super) struct Follower {
    feed: Arc<Feed>,
    queue: Arc<Queue>,
}

/// Batches from the queue of a follower.
#[derive(Debug, Default)]
pub(super) struct Taken {
    /// The compressed bodies (see [`logmesh_protocol::batch::BatchFrame`]), in the order in which they became durable.
    pub(super) bodies: Vec<Bytes>,
    /// Number of batches that were dropped since the previous call of [`Follower::take`].
    pub(super) missed: u64,
}

impl Feed {
    /// Returns whether there are followers.
    pub fn is_followed(&self) -> bool {
        self.followers.load(Ordering::Acquire) > 0
    }

    /// Adds a durable batch to the queues of the tenant's followers. Never waits for them.
    pub fn publish(&self, tenant: &str, body: &Bytes) {
        for queue in self.queues.lock().iter().filter(|queue| queue.tenant == tenant) {
            queue.push(body);
        }
    }

    /// Returns the number of followers.
    pub fn followers(&self) -> usize {
        self.followers.load(Ordering::Acquire)
    }

    /// Subscribes to the batches of a tenant. Returns `None` if there are already [`FOLLOWERS_MAX`] followers.
    pub(super) fn follow(self: &Arc<Self>, tenant: &str) -> Option<Follower> {
        let mut queues = self.queues.lock();
        if queues.len() >= FOLLOWERS_MAX {
            return None;
        }
        let queue = Queue { tenant: tenant.to_owned(), waiting: Mutex::default(), arrived: Notify::new() };
        let queue = Arc::new(queue);
        queues.push(queue.clone());
        self.followers.store(queues.len(), Ordering::Release);
        Some(Follower { feed: self.clone(), queue })
    }
}

impl Queue {
    fn push(&self, body: &Bytes) {
        let mut waiting = self.waiting.lock();
        // An empty queue accepts any batch, even one above the limit.
        if !waiting.bodies.is_empty() && waiting.bytes + body.len() > WAITING_BYTES_MAX {
            waiting.missed += 1;
        } else {
            waiting.bytes += body.len();
            waiting.bodies.push_back(body.clone());
        }
        drop(waiting);
        self.arrived.notify_one();
    }
}

impl Follower {
    /// Waits for batches, and removes up to about [`TAKEN_BYTES`] of them from the queue. Cancel-safe.
    pub(super) async fn take(&mut self) -> Taken {
        loop {
            let arrived = self.queue.arrived.notified();
            let taken = self.take_waiting();
            if !taken.bodies.is_empty() || taken.missed > 0 {
                return taken;
            }
            arrived.await;
        }
    }

    fn take_waiting(&self) -> Taken {
        let mut waiting = self.queue.waiting.lock();
        let mut taken = Taken { missed: std::mem::take(&mut waiting.missed), ..Taken::default() };
        let mut bytes = 0;
        while let Some(body) = waiting.bodies.front() {
            if bytes > 0 && bytes + body.len() > TAKEN_BYTES {
                break;
            }
            bytes += body.len();
            taken.bodies.extend(waiting.bodies.pop_front());
        }
        waiting.bytes -= bytes;
        taken
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut queues = self.feed.queues.lock();
        queues.retain(|queue| !Arc::ptr_eq(queue, &self.queue));
        self.feed.followers.store(queues.len(), Ordering::Release);
    }
}

/// Maximum number of queries that follow the new entries of this node, including those that other nodes coordinate.
/// Further queries are refused and try again later.
pub const FOLLOWERS_MAX: usize = 512;
/// Maximum compressed bytes in the queue of a follower. Further batches are dropped.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// Approximate maximum of compressed bytes that a follower evaluates together.
const TAKEN_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn body(bytes: usize) -> Bytes {
        Bytes::from(vec![0; bytes])
    }

    #[tokio::test]
    async fn a_follower_gets_the_batches_of_its_tenant_in_order() {
        let feed = Arc::new(Feed::default());
        assert!(!feed.is_followed());
        let mut follower = feed.follow("a").unwrap();
        feed.publish("b", &body(1));
        feed.publish("a", &body(2));
        feed.publish("a", &body(3));
        let taken = follower.take().await;
        assert_eq!(taken.bodies.iter().map(Bytes::len).collect::<Vec<_>>(), [2, 3]);
        assert_eq!(taken.missed, 0);
        drop(follower);
        assert!(!feed.is_followed());
    }

    #[tokio::test]
    async fn a_full_queue_drops_and_counts_new_batches() {
        let feed = Arc::new(Feed::default());
        let mut follower = feed.follow("a").unwrap();
        for _ in 0..10 {
            feed.publish("a", &body(WAITING_BYTES_MAX / 8));
        }
        let mut got = (0, 0);
        while got.0 + got.1 < 10 {
            let taken = follower.take().await;
            assert!(taken.bodies.iter().map(Bytes::len).sum::<usize>() <= TAKEN_BYTES);
            got = (got.0 + taken.bodies.len(), got.1 + taken.missed as usize);
        }
        assert_eq!(got, (8, 2));
    }

    #[tokio::test]
    async fn a_waiting_follower_is_woken() {
        let feed = Arc::new(Feed::default());
        let mut follower = feed.follow("a").unwrap();
        let publisher = feed.clone();
        let waiting = tokio::spawn(async move { follower.take().await.bodies.len() });
        tokio::task::yield_now().await;
        publisher.publish("a", &body(1));
        assert_eq!(waiting.await.unwrap(), 1);
    }

    #[test]
    fn the_number_of_followers_is_limited() {
        let feed = Arc::new(Feed::default());
        let followers: Vec<_> = (0..FOLLOWERS_MAX).map(|_| feed.follow("a").unwrap()).collect();
        assert!(feed.follow("a").is_none());
        drop(followers);
        assert!(feed.follow("a").is_some());
    }
}
