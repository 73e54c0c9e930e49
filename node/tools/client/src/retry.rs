//! Decides when to send a push again: if the node cannot accept it yet, or does not answer.

use std::time::{Duration, Instant};

use super::client::{Answer, Client, ClientError};

/// The retries of one request.
#[derive(Debug)]
pub struct Retry {
    deadline: Instant,
    pause: Duration,
}

impl Retry {
    /// Allows retries for the duration `limit`.
    pub fn new(limit: Duration) -> Self {
        Self { deadline: Instant::now() + limit, pause: FIRST_PAUSE }
    }

    /// Returns how long to wait before the request is sent again. Returns `None` if the outcome is final: a retry would
    /// not help, or would be too late.
    pub fn pause_after(&mut self, outcome: &Result<Answer, ClientError>) -> Option<Duration> {
        let pause = match outcome {
            Ok(answer) if RETRIED.contains(&answer.status.as_u16()) => answer.retry_after.unwrap_or(self.pause),
            // The node may still be starting, so try again.
            Err(ClientError::Unreachable { .. }) => self.pause,
            Ok(_) | Err(_) => return None,
        };
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        (pause <= self.deadline.saturating_duration_since(Instant::now())).then_some(pause)
    }
}

/// Returns why a request is sent again.
pub fn reason(client: &Client, outcome: &Result<Answer, ClientError>) -> String {
    match outcome {
        Ok(answer) => format!("{} cannot take this now: {}", client.base(), answer.text()),
        Err(_) => format!("no answer from {}", client.base()),
    }
}

/// Statuses after which a request is sent again: too many requests, service unavailable, disk full.
const RETRIED: &[u16] = &[429, 503, 507];
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
