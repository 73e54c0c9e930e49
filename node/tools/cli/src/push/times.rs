//! Determines the time at which each line was written. If a file is sent again, its lines must get the same times, so
//! that queries recognise the duplicates.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use logmesh_ingest::Repeats;
use logmesh_ingest::table::Row;
use logmesh_ingest::timestamps::{Doubt, Finding, FoundTimestamp, Layout, Neighbours, TimestampReader};

/// The times of the lines of one source.
///
/// A line without a timestamp, such as a line of a stack trace, gets the time of the line before it plus one
/// nanosecond. A line with the same timestamp as any earlier line also gets one nanosecond more. This keeps the lines
/// in order, and identical lines remain separate records.
#[derive(Debug)]
pub(super) struct LineTimes {
    /// Finds the timestamps in lines. `None` if all lines get the current time.
    reader: Option<TimestampReader>,
    /// Whether the source is a pipe, so that lines arrive as they are written. The arrival time then helps to date
    /// lines without a timestamp.
    is_live: bool,
    last: Option<Last>,
    neighbours: Neighbours,
    repeats: Repeats,
    /// The doubts about the lines of the last call, each with the index of its first line and the number of lines.
    pub(super) doubts: BTreeMap<Doubt, (usize, u64)>,
    seen: SeenTimes,
}

/// The last timestamp that was found.
#[derive(Clone, Copy, Debug)]
struct Last {
    found_nanos: i64,
    /// The time given to the last line. It is later than the timestamp if several lines share that timestamp.
    line_nanos: i64,
    at: Instant,
}

/// Which timestamps were found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SeenTimes {
    /// The number of lines with each layout.
    pub(super) layouts: BTreeMap<Layout, u64>,
    /// Lines without a timestamp.
    pub(super) without: u64,
    /// Whether any timestamp was without a time zone.
    pub(super) has_local: bool,
    /// The earliest and the latest time of a line.
    pub(super) range: Option<(i64, i64)>,
}

impl LineTimes {
    /// Returns the times of a source. Without a reader, all lines get the current time.
    pub(super) fn new(reader: Option<TimestampReader>, is_live: bool) -> Self {
        let repeats = Repeats::new(TIMESTAMPS_MAX);
        Self {
            reader,
            is_live,
            last: None,
            neighbours: Neighbours::default(),
            repeats,
            doubts: BTreeMap::new(),
            seen: SeenTimes::default(),
        }
    }

    /// Returns the time of each line, in nanoseconds since 1970.
    pub(super) fn of(&mut self, lines: &[&[u8]], rows: &[Row<'_>]) -> Vec<i64> {
        if let Some(reader) = self.reader.as_mut().filter(|_| self.is_live) {
            reader.latest = jiff::Timestamp::now();
        }
        let mut times = Vec::with_capacity(lines.len());
        let future = now_nanos().saturating_add(FUTURE_NANOS_MAX);
        self.doubts.clear();
        for (line, row) in lines.iter().zip(rows) {
            let following = lines[times.len() + 1..].iter().copied();
            let read = |reader| self.neighbours.check(reader, row.time(reader, line), following);
            let Finding { found, doubt } = self.reader.as_ref().map(read).unwrap_or_default();
            let is_future = found.is_some_and(|found| found.is_local && found.nanos > future);
            if let Some(doubt) = doubt.or(is_future.then_some(Doubt::Future)) {
                self.doubts.entry(doubt).or_insert((times.len(), 0)).1 += 1;
            }
            if let (Some(found), None) = (found, self.last) {
                // The lines before the first timestamp get times just before it.
                let count = i64::try_from(times.len()).unwrap_or(i64::MAX);
                times = (0..count).map(|at| found.nanos.saturating_sub(count - at)).collect();
            }
            times.push(self.next(found));
        }
        if self.last.is_none() {
            let now = now_nanos();
            let from = self.seen.range.map_or(now, |(_, last)| now.max(last + 1));
            times = (from..).take(lines.len()).collect();
        }
        self.seen.add_range(&times);
        times
    }

    /// Returns what was found so far.
    pub(super) fn seen(&self) -> &SeenTimes {
        &self.seen
    }

    fn next(&mut self, found: Option<FoundTimestamp>) -> i64 {
        let Some(found) = found else {
            self.seen.without += 1;
            let Some(last) = &mut self.last else { return 0 };
            last.line_nanos = last.line_nanos.saturating_add(1).max(self.repeats.next(last.found_nanos));
            let passed = last.at.elapsed();
            if self.is_live && passed > SAME_MOMENT {
                let passed = i64::try_from(passed.as_nanos()).unwrap_or(i64::MAX);
                last.line_nanos = last.line_nanos.max(last.found_nanos.saturating_add(passed));
            }
            return last.line_nanos;
        };
        *self.seen.layouts.entry(found.layout).or_default() += 1;
        self.seen.has_local |= found.is_local;
        let line_nanos = self.repeats.next(found.nanos);
        self.last = Some(Last { found_nanos: found.nanos, line_nanos, at: Instant::now() });
        line_nanos
    }
}

impl SeenTimes {
    /// Adds what was found in another source.
    pub(super) fn merge(&mut self, other: &Self) {
        for (layout, count) in &other.layouts {
            *self.layouts.entry(*layout).or_default() += count;
        }
        self.without += other.without;
        self.has_local |= other.has_local;
        if let Some((first, last)) = other.range {
            self.add_range(&[first, last]);
        }
    }

    fn add_range(&mut self, times: &[i64]) {
        let (Some(first), Some(last)) = (times.iter().min(), times.iter().max()) else { return };
        self.range = Some(self.range.map_or((*first, *last), |range| (range.0.min(*first), range.1.max(*last))));
    }
}

/// Returns the current time.
pub(super) fn now_nanos() -> i64 {
    i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX)
}

/// Lines without a timestamp that arrive within this duration were probably written together with the last timestamp.
/// If such a line arrives later from a pipe, the elapsed time is added to the timestamp.
const SAME_MOMENT: Duration = Duration::from_secs(1);
/// Maximum timestamps that a source remembers, in up to 8 MiB.
const TIMESTAMPS_MAX: usize = 250_000;
/// A later time without a zone is reported. It is the default of `limits.future_max`.
const FUTURE_NANOS_MAX: i64 = 600_000_000_000;

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;
    use logmesh_ingest::timestamps::TimestampFormat;

    use super::*;

    fn times(lines: &[&str]) -> (Vec<i64>, SeenTimes) {
        let latest = jiff::Timestamp::from_second(2_000_000_000).unwrap();
        let reader = TimestampReader { format: TimestampFormat::Common, zone: TimeZone::UTC, latest };
        let mut times = LineTimes::new(Some(reader), false);
        let lines: Vec<&[u8]> = lines.iter().map(|line| line.as_bytes()).collect();
        let given = times.of(&lines, &Vec::from_iter(lines.iter().map(|_| Row::default())));
        (given, times.seen.clone())
    }

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn every_line_has_a_time_of_its_own() {
        let lines = [
            "Log begins",
            "2001-09-09 01:46:40 error",
            "    at main",
            "2001-09-09 01:46:40 error",
            "2001-09-09 01:46:41 again",
            "2001-09-09 01:46:39 late",
        ];
        let (given, seen) = times(&lines);
        let from = 1_000_000_000 * SECOND;
        assert_eq!(given, [from - 1, from, from + 1, from + 2, from + SECOND, from - SECOND]);
        assert_eq!((seen.layouts.get(&Layout::YearFirst), seen.without, seen.has_local), (Some(&4), 2, true));
        assert_eq!(seen.range, Some((from - SECOND, from + SECOND)));
        assert_eq!(times(&lines).0, given);
    }

    #[test]
    fn a_timestamp_that_returns_gets_a_new_time_which_further_lines_do_not_change() {
        let (a, b) = ("2001-09-09 01:46:40 A", "2001-09-09 01:46:41 B");
        let lines = [a, "  at main", b, a, "  at main", b];
        let given = times(&lines).0;
        let since: Vec<i64> = given.iter().map(|time| time - 1_000_000_000 * SECOND).collect();
        assert_eq!(since, [0, 1, SECOND, 2, 3, SECOND + 1]);
        assert_eq!(times(&lines[..4]).0, given[..4]);
    }

    #[test]
    fn a_line_that_mentions_a_date_stays_with_its_neighbours() {
        let (own, mention) = ("2001-09-09 01:46:40 a", "Commit: 2001-01-01T09:00:00Z");
        let given = times(&[mention, own, mention, "panic: no config", own]).0;
        assert_eq!(given, [-1, 0, 1, 2, 3].map(|nanos| 1_000_000_000 * SECOND + nanos));
    }

    #[test]
    fn lines_without_any_timestamp_are_of_now() {
        let before = now_nanos();
        let (given, seen) = times(&["a", "b", "a"]);
        assert!(given[0] >= before && given[0] <= now_nanos(), "{given:?}");
        assert_eq!((given[1], given[2]), (given[0] + 1, given[0] + 2));
        assert_eq!(seen.without, 3);
    }

    #[test]
    fn time_passes_between_the_lines_of_a_live_source() {
        let reader =
            TimestampReader { format: TimestampFormat::Common, zone: TimeZone::UTC, latest: jiff::Timestamp::now() };
        let mut times = LineTimes::new(Some(reader), true);
        let from = times.of(&[b"2001-09-09 01:46:40 x"], &[Row::default()])[0];
        times.last.as_mut().unwrap().at -= Duration::from_secs(3600);
        assert!(times.of(&[b"no timestamp"], &[Row::default()])[0] >= from + 3600 * SECOND);
    }
}
