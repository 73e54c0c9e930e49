//! Predicts when a disk will be full.
//!
//! Retention frees space once an hour, and compactions take and return some. So the trend is that of the lowest room in
//! three successive spans. It must have fallen twice, which also ignores a single large file.

use std::collections::VecDeque;
use std::time::Duration;

/// The recent room of a disk.
pub(super) struct DiskTrend {
    /// Finds a disk that fills within an hour.
    fast: Scale,
    /// Finds a disk that fills within a day.
    slow: Scale,
    /// When retention begins to delete, if the node has run before that time.
    levels_at: Option<Duration>,
    is_filling: bool,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub struct DiskSample {
    /// The free space above the reserve.
    pub room_bytes: u64,
    /// The size of the records.
    pub stored_bytes: u64,
    /// The time until the oldest records expire.
    pub expiry_in: Duration,
    /// The growth that the budgets allow. `None` if some records have no budget.
    pub budget_left_bytes: Option<u64>,
}

struct Scale {
    span: Duration,
    horizon: Duration,
    /// The number of each recent slot, and its sample with the least room.
    slots: VecDeque<(u64, DiskSample)>,
}

impl DiskTrend {
    /// Returns a trend that finds a quickly filling disk after three times `span`.
    pub(super) fn new(span: Duration) -> Self {
        let scale = |span, horizon| Scale { span, horizon, slots: VecDeque::new() };
        Self { fast: scale(span, HOUR), slow: scale(SLOW_SPAN, 24 * HOUR), levels_at: None, is_filling: false }
    }

    /// Adds a sample at a time on the monotonic clock. Returns the time until the disk is full, if that is soon.
    pub(super) fn add(&mut self, now: Duration, sample: DiskSample) -> Option<Duration> {
        self.fast.add(now, sample);
        self.slow.add(now, sample);
        // Once retention deletes, some records expire in every hour.
        if sample.expiry_in > HOUR {
            self.levels_at = Some(now + sample.expiry_in);
        }
        self.levels_at = self.levels_at.filter(|at| now < *at + SLOW_SPAN * 3);
        let growing_for = self.levels_at.map(|at| at.saturating_sub(now));
        // A longer horizon for an alert that fires keeps it from flapping.
        let patience = if self.is_filling { 2 } else { 1 };
        let full_in = |scale: &Scale, growing_for| {
            scale.full_in(sample, growing_for).filter(|time| *time < scale.horizon * patience)
        };
        let is_new_low = self.slow.slots.iter().all(|(_, earlier)| sample.room_bytes <= earlier.room_bytes);
        // The short spans lie between two deletions, so they say nothing about the records after the next one.
        let soon = full_in(&self.fast, Some(sample.expiry_in)).filter(|_| is_new_low || self.is_filling);
        let found = soon.or_else(|| full_in(&self.slow, growing_for));
        self.is_filling = found.is_some();
        found
    }
}

impl Scale {
    fn add(&mut self, now: Duration, sample: DiskSample) {
        let slot = (now.div_duration_f64(self.span) * SLOTS_PER_SPAN as f64) as u64;
        match self.slots.back_mut() {
            Some((last, least)) if *last == slot && sample.room_bytes <= least.room_bytes => *least = sample,
            Some((last, _)) if *last == slot => {}
            Some(_) | None => self.slots.push_back((slot, sample)),
        }
        self.slots.retain(|(earlier, _)| earlier + 3 * SLOTS_PER_SPAN > slot);
    }

    /// Returns the time until the disk is full, if the records grow for at most `growing_for`.
    fn full_in(&self, now: DiskSample, growing_for: Option<Duration>) -> Option<Duration> {
        let newest = self.slots.back()?.0;
        let of_span = |age: u64| {
            let slots = self.slots.iter().filter(move |(slot, _)| (newest - slot) / SLOTS_PER_SPAN == age);
            slots.map(|(_, sample)| *sample)
        };
        let least = |age| of_span(age).min_by_key(|sample| sample.room_bytes);
        let [first, second, third] = [least(2)?, least(1)?, least(0)?];
        if of_span(2).all(|earlier| earlier.room_bytes <= now.room_bytes) {
            // The space has been freed again.
            return None;
        }
        let rate = |from: u64, to: u64| to.saturating_sub(from) as f64 / self.span.as_secs_f64();
        let filling = rate(second.room_bytes, first.room_bytes).min(rate(third.room_bytes, second.room_bytes));
        let storing = (rate(first.stored_bytes, third.stored_bytes) / 2.0).min(filling);
        let by_retention = growing_for.map_or(f64::INFINITY, |time| time.as_secs_f64() * storing);
        let growth = now.budget_left_bytes.map_or(by_retention, |left| by_retention.min(left as f64));
        let room = now.room_bytes as f64;
        // When the records have stopped growing, only other files fill the disk.
        let seconds = (room / filling).max((room - growth) / (filling - storing));
        Duration::try_from_secs_f64(seconds).ok()
    }
}

const HOUR: Duration = Duration::from_hours(1);
/// Longer than the hour between two deletions, so that each span has the moment before one.
const SLOW_SPAN: Duration = Duration::from_mins(72);
const SLOTS_PER_SPAN: u64 = 12;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first and the last minute of two days in which the disk counts as filling. `disk` returns for a minute
    /// the room and the records in MB.
    fn filling(retention_hours: u64, budget: Option<u64>, disk: fn(u64) -> (u64, u64)) -> Option<(u64, u64)> {
        let mut trend = DiskTrend::new(Duration::from_mins(5));
        let minutes = (0..2880).filter(|minute| {
            let (room, stored) = disk(*minute);
            let expiry_in = Duration::from_mins((retention_hours * 60).saturating_sub(*minute).max(60 - minute % 60));
            let budget_left_bytes = budget.map(|budget| budget.saturating_sub(stored) << 20);
            let sample =
                DiskSample { room_bytes: room << 20, stored_bytes: stored << 20, expiry_in, budget_left_bytes };
            trend.add(Duration::from_mins(*minute), sample).is_some()
        });
        let minutes: Vec<u64> = minutes.collect();
        Some((*minutes.first()?, *minutes.last()?))
    }

    #[test]
    fn a_disk_that_stays_level_is_not_filling() {
        assert_eq!(filling(0, None, |minute| (1000 - minute % 60 * 10, 9000 + minute % 60 * 10)), None, "retention");
        assert_eq!(filling(720, None, |minute| (if minute < 500 { 9000 } else { 100 }, 0)), None, "one large file");
        let until_ten_hours = |minute: u64| {
            let stored = 10 * if minute < 600 { minute } else { 540 + minute % 60 };
            (7000 - stored, stored)
        };
        assert_eq!(filling(10, None, until_ten_hours), None, "retention begins in time");
        assert_eq!(filling(720, Some(6000), until_ten_hours), None, "a budget");
        assert!(filling(720, None, until_ten_hours).is_some(), "nothing says that the growth will end");
    }

    #[test]
    fn a_filling_disk_is_found_in_time_and_until_there_is_room() {
        let until_cleared = |minute: u64| if minute < 1900 { (20_000 - minute * 10, minute * 10) } else { (20_000, 0) };
        let (first, last) = filling(720, None, until_cleared).unwrap();
        assert!((560..570).contains(&first) && (1899..1930).contains(&last), "a day before: {first} to {last}");
        let other_program =
            |minute: u64| (if (100..150).contains(&minute) { 5000 - (minute - 100) * 100 } else { 5000 }, 0);
        let (first, last) = filling(1, Some(0), other_program).unwrap();
        assert!((105..=111).contains(&first) && (149..=155).contains(&last), "{first} to {last}");
    }
}
