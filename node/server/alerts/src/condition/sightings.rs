//! Remembers when each key last had a line, so that an evaluation reads only the time since the one before.
//!
//! All lines are counted; none is sampled. The past is read in slices, the newest first, and again from time to time, which
//! finds records that arrived late or were missing in an incomplete answer.

use std::collections::HashMap;
use std::time::Duration;

use logmesh_protocol::query::Completeness;
use logmesh_protocol::time::Timestamp;
use logmesh_query::{QueryError, combine};
use tokio::time::Instant;

use super::counts::{Counted, Counts, Key, Reader, Times};

/// The keys that had lines in a period that moves with time.
#[derive(Default)]
pub(super) struct Sightings {
    /// The end of the last bucket with a line. Buckets lie on a grid, so all nodes forget a key at the same time.
    seen: HashMap<Key, Timestamp>,
    length: Duration,
    /// The end of the period.
    until: Option<Timestamp>,
    /// The reading of the past that is in progress.
    reading: Option<Reading>,
    /// When to read the past again. `None` until it has been read once.
    read_again: Option<Instant>,
    /// Covers the last reading and all that was added since.
    completeness: Completeness,
}

struct Reading {
    /// The end of the next slice.
    until: Timestamp,
    /// The length of the next slice.
    buckets: u32,
    spent: Duration,
    completeness: Completeness,
}

impl Sightings {
    /// Moves the period, which has `length`, so that it ends with the first time. Returns for each further time the lines
    /// that [`Sightings::advance`] needs.
    pub(super) async fn read(
        &mut self,
        reader: Reader<'_>,
        counted: &Counted,
        length: Duration,
        times: Times,
    ) -> Result<Vec<Counts>, QueryError> {
        self.length = length;
        match self.until.map(|until| distance(until, times.first)) {
            Some(Duration::ZERO) => {}
            Some(gap) if gap <= self.bucket().max(times.step).max(GAP_MAX) => {
                let counts = self.count(reader, counted, gap, Times::once(times.first)).await?;
                self.advance(&counts[0], times.first);
            }
            Some(_) | None => (self.until, self.reading, self.read_again) = (Some(times.first), None, None),
        }
        self.read_past(reader, counted).await?;
        self.forget()?;
        let mut further = vec![Counts::new()];
        if times.count > 1 {
            let later = Times { first: times.first.saturating_add(times.step), count: times.count - 1, ..times };
            further.extend(self.count(reader, counted, times.step, later).await?);
        }
        Ok(further)
    }

    /// Adds the lines since the end of the period, and lets it end at `until`.
    pub(super) fn advance(&mut self, counts: &Counts, until: Timestamp) {
        self.note(counts, until);
        self.until = self.until.max(Some(until));
    }

    /// Returns the keys of the period, each with a time that is not before its last line.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, Timestamp)> {
        let (start, until) = (self.start(), self.until.unwrap_or_default());
        self.seen.iter().filter(move |(_, last)| **last > start).map(move |(key, last)| (key, until.min(*last)))
    }

    /// Returns whether a key had a line in the period.
    pub(super) fn contains(&self, key: &Key) -> bool {
        self.seen.get(key).is_some_and(|last| *last > self.start())
    }

    /// Fails until the whole period has been read once. Each call of [`Sightings::read`] reads further.
    pub(super) fn require_whole(&self) -> Result<(), QueryError> {
        let busy = || QueryError::Busy("the rule is still reading the earlier logs that it needs".to_owned());
        self.read_again.map(drop).ok_or_else(busy)
    }

    /// Returns whether keys may be missing.
    pub(super) fn completeness(&self) -> &Completeness {
        &self.completeness
    }

    /// Returns the precision of the times.
    pub(super) fn bucket(&self) -> Duration {
        let seconds = (self.length.as_secs() / BUCKETS).max(1);
        // The store has tallies for half minutes.
        Duration::from_secs(if seconds < 30 { seconds } else { seconds / 30 * 30 })
    }

    async fn count(
        &mut self,
        reader: Reader<'_>,
        counted: &Counted,
        window: Duration,
        times: Times,
    ) -> Result<Vec<Counts>, QueryError> {
        let (counts, completeness) = reader.count(counted, window, times).await?;
        combine(&mut self.completeness, completeness);
        Ok(counts)
    }

    /// Begins or continues a reading, if one is due.
    async fn read_past(&mut self, reader: Reader<'_>, counted: &Counted) -> Result<(), QueryError> {
        let began = Instant::now();
        if self.reading.is_none() && self.read_again.is_none_or(|due| due <= began) {
            let until = self.until.unwrap_or_default();
            self.reading =
                Some(Reading { until, buckets: 1, spent: Duration::ZERO, completeness: Completeness::default() });
        }
        while began.elapsed() < READING_TIME_MAX
            && let Some(mut reading) = self.reading.take()
        {
            let outcome = self.read_slice(reader, counted, &mut reading).await;
            if reading.until > self.start() {
                self.reading = Some(reading);
            } else {
                self.read_again = Some(Instant::now() + reading.spent * PAUSE_FACTOR);
                self.completeness = reading.completeness;
            }
            outcome?;
        }
        Ok(())
    }

    async fn read_slice(
        &mut self,
        reader: Reader<'_>,
        counted: &Counted,
        reading: &mut Reading,
    ) -> Result<(), QueryError> {
        let (began, bucket, until) = (Instant::now(), self.bucket(), reading.until);
        let wanted = std::mem::replace(&mut reading.buckets, 1);
        // Only the newest slice can be a part of a bucket.
        let (step, count) = match distance(self.end_of_bucket(until).saturating_sub(bucket), until) {
            part if part < bucket => (part, 1),
            _ => (bucket, wanted.min(distance(self.start(), until).div_duration_f64(bucket).ceil() as u32).max(1)),
        };
        let times = Times { first: until.saturating_sub(step * (count - 1)), step, count };
        let (counts, completeness) = reader.count(counted, step, times).await?;
        times.iter().zip(&counts).for_each(|(at, counts)| self.note(counts, at));
        combine(&mut reading.completeness, completeness);
        reading.until = times.first.saturating_sub(step);
        reading.spent += began.elapsed();
        reading.buckets = if began.elapsed() < QUICK { wanted.saturating_mul(GROWTH) } else { wanted.div_ceil(2) };
        Ok(())
    }

    fn note(&mut self, counts: &Counts, at: Timestamp) {
        // A window that ends with the first nanosecond of a bucket lies in the one before.
        let end = self.end_of_bucket(at.saturating_sub(Duration::from_nanos(1)));
        for (key, _) in counts {
            if self.seen.len() <= KEYS_MAX || self.seen.contains_key(key) {
                let last = self.seen.entry(key.clone()).or_insert(end);
                *last = end.max(*last);
            }
        }
    }

    /// Removes the keys before the period. Fails if too many remain.
    fn forget(&mut self) -> Result<(), QueryError> {
        let start = self.start();
        self.seen.retain(|_, last| *last > start);
        if self.seen.len() <= KEYS_MAX {
            return Ok(());
        }
        Err(QueryError::Invalid(format!(
            "the earlier logs have more than {KEYS_MAX} different labels or patterns; select fewer lines or a shorter time"
        )))
    }

    fn start(&self) -> Timestamp {
        self.until.unwrap_or_default().saturating_sub(self.length)
    }

    /// Returns the last nanosecond of the bucket with `at`.
    fn end_of_bucket(&self, at: Timestamp) -> Timestamp {
        let bucket = self.bucket().as_nanos() as i64;
        at.saturating_add(Duration::from_nanos((bucket - 1 - at.as_nanos().rem_euclid(bucket)).unsigned_abs()))
    }
}

/// Returns the time from `start` to `end`, or zero.
pub(super) fn distance(start: Timestamp, end: Timestamp) -> Duration {
    Duration::from_nanos(end.max(start).as_nanos().abs_diff(start.as_nanos()))
}

/// Number of buckets in a period.
const BUCKETS: u64 = 96;
/// Maximum keys of a period. Evaluations fail while there are more.
const KEYS_MAX: usize = 50_000;
/// Maximum time since the last evaluation that one query may cover, if buckets are shorter. After a longer gap, the whole
/// period is read again.
const GAP_MAX: Duration = Duration::from_mins(2);
/// Time after which an evaluation begins no further slice. The next evaluation continues.
const READING_TIME_MAX: Duration = Duration::from_secs(5);
/// The pause after a reading is this many times as long as the reading, which limits its share of the mesh's time.
const PAUSE_FACTOR: u32 = 200;
/// After a slice that took less time, the next one is [`GROWTH`] times as long.
const QUICK: Duration = Duration::from_millis(500);
const GROWTH: u32 = 8;
