//! A leaky bucket that measures a rate. It accepts any amount while it is not full, so a node can decide before it
//! knows the size of a push, and no push is too large ever to pass.

use std::time::Duration;

use tokio::time::Instant;

/// The used amount that has not drained yet. The rate is an argument, so a new limit applies immediately.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bucket {
    level: f64,
    changed: Option<Instant>,
}

/// An allowed rate.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// The amount that drains in a second.
    pub per_second: f64,
    /// The size of the bucket, as a time of draining.
    pub burst_seconds: f64,
}

impl Bucket {
    /// Returns the time until the bucket accepts more, in whole seconds, or `None` if it does now.
    pub fn wait(&self, rate: Rate, now: Instant) -> Option<Duration> {
        let excess = self.level(rate, now) + 1.0 - rate.per_second * rate.burst_seconds;
        (excess > 0.0).then(|| Duration::from_secs((excess / rate.per_second).ceil() as u64))
    }

    /// Adds a used amount.
    pub fn add(&mut self, rate: Rate, now: Instant, amount: u64) {
        *self = Self { level: self.level(rate, now) + amount as f64, changed: Some(now) };
    }

    fn level(&self, rate: Rate, now: Instant) -> f64 {
        let seconds = self.changed.map_or(0.0, |changed| now.duration_since(changed).as_secs_f64());
        (self.level - seconds * rate.per_second).max(0.0)
    }
}
