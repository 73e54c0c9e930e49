//! The results of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::output::{human_bytes, human_count, human_duration, table};

/// The results of all clients so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Report {
    /// Entries that were accepted. An entry with a stack trace counts as one line.
    pub(super) lines: u64,
    /// Size of the accepted entries, with their line breaks.
    pub(super) bytes: u64,
    /// Pushes that failed, or were accepted only in part.
    pub(super) errors: u64,
    /// Pushes that were sent again.
    pub(super) retries: u64,
    pub(super) latencies: Latencies,
    pub(super) first_error: Option<String>,
}

/// How long the target took to accept pushes. Durations are rounded down by at most 2 %, which limits the memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Latencies {
    /// The number of pushes for each duration in microseconds.
    counts: BTreeMap<u64, u64>,
}

impl Report {
    /// Returns the results as a table.
    pub(super) fn table(&self, elapsed: Duration) -> String {
        let per_second = |amount: u64| amount as f64 / elapsed.as_secs_f64().max(1e-9);
        let latencies = match [50, 90, 99, 100].map(|percent| self.latencies.quantile(percent)) {
            [Some(p50), Some(p90), Some(p99), Some(max)] => {
                let [p50, p90, p99, max] = [p50, p90, p99, max].map(|latency| latency.as_secs_f64() * 1e3);
                format!("p50 {p50:.1} ms, p90 {p90:.1} ms, p99 {p99:.1} ms, max {max:.1} ms")
            }
            _ => "-".to_owned(),
        };
        let (megabytes, lines) = (per_second(self.bytes) / 1e6, per_second(self.lines) as u64);
        let rows = [
            ("lines", human_count(self.lines)),
            ("bytes", human_bytes(self.bytes)),
            ("time", human_duration(elapsed)),
            ("rate", format!("{megabytes:.1} MB/s, {} lines/s", human_count(lines))),
            ("errors", human_count(self.errors)),
            ("retries", human_count(self.retries)),
            ("latency", latencies),
        ];
        table(&rows.map(|(name, value)| vec![name.to_owned(), value]))
    }

    /// Returns the results as JSON.
    pub(super) fn json(&self, elapsed: Duration) -> serde_json::Value {
        let [p50, p90, p99, max] = [50, 90, 99, 100]
            .map(|percent| self.latencies.quantile(percent).map(|latency| latency.as_secs_f64() * 1e3));
        serde_json::json!({
            "lines": self.lines,
            "bytes": self.bytes,
            "seconds": elapsed.as_secs_f64(),
            "errors": self.errors,
            "retries": self.retries,
            "latency_ms": { "p50": p50, "p90": p90, "p99": p99, "max": max },
        })
    }
}

impl Latencies {
    /// Adds the latency of one push.
    pub(super) fn add(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let dropped_bits = (u64::BITS - micros.leading_zeros()).saturating_sub(KEPT_BITS);
        *self.counts.entry(micros >> dropped_bits << dropped_bits).or_default() += 1;
    }

    /// Returns the latency that `percent` of the pushes did not exceed.
    fn quantile(&self, percent: u64) -> Option<Duration> {
        let wanted = (self.counts.values().sum::<u64>() * percent).div_ceil(100);
        let mut seen = 0;
        for (micros, count) in &self.counts {
            seen += count;
            if seen >= wanted {
                return Some(Duration::from_micros(*micros));
            }
        }
        None
    }
}

const KEPT_BITS: u32 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_close_to_the_exact_ones() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.quantile(50), None);
        (1..=1_000).for_each(|millis| latencies.add(Duration::from_millis(millis)));
        for (percent, exact) in [(50, 500.0), (99, 990.0), (100, 1_000.0)] {
            let millis = latencies.quantile(percent).unwrap().as_secs_f64() * 1e3;
            assert!(millis > exact * 0.98 && millis <= exact, "p{percent} is {millis}");
        }
        assert!(latencies.counts.len() < 500);
    }
}
