//! Keeps the equal lines of different files apart, also if separate commands or requests send them. Each time moves by less
//! than its precision. The amount depends only on the records up to its own, so it stays when the file grows, or is renamed,
//! compressed or converted. Only the first record also depends on the next.

use std::collections::BTreeMap;

use flate2::Crc;

/// The nanoseconds that are added to the times of one source.
#[derive(Debug, Default)]
pub struct Shift {
    /// The device and the inode, if the source is a file.
    file: Option<(u64, u64)>,
    /// The end of [`UNITS_NANOS`] from the precision of the first records on.
    units: &'static [i64],
    /// The amount for the first record, and for the undated ones before the first timestamp.
    first_nanos: Option<i64>,
    /// The checksum of all records so far.
    records: Crc,
    /// The last amount for each timestamp. It only grows, so the lines of a timestamp keep their order.
    amounts: BTreeMap<i64, i64>,
    /// The time of the last record, and its timestamp with the unit if it has one.
    last: Option<(i64, Option<(i64, i64)>)>,
}

impl Shift {
    /// Returns the shift of a source. `file` identifies it if it has a single record.
    pub fn new(file: Option<(u64, u64)>) -> Self {
        Self { file, ..Self::default() }
    }

    /// Moves the times of the next records. Times in nanoseconds stay.
    pub fn apply(&mut self, lines: &[&[u8]], times: &mut [i64]) {
        if self.first_nanos.is_none() && !lines.is_empty() {
            self.begin(lines, times);
        }
        lines.iter().zip(times).for_each(|(line, time)| *time = self.moved(line, *time));
    }

    /// Reads the first two records, without moving them.
    pub(crate) fn begin(&mut self, lines: &[&[u8]], times: &[i64]) {
        let (first, mut hasher) = (lines.len().min(2), Crc::new());
        hasher.update(&lines[..first].join(&b'\n'));
        if let Some((device, inode)) = self.file.filter(|_| first == 1) {
            hasher.update(&[device.to_le_bytes(), inode.to_le_bytes()].concat());
        }
        // Repeated and undated lines are a few nanoseconds beside their timestamp.
        let is_unit = |unit: &i64| {
            times[..first].iter().all(|time| time.wrapping_add(unit / 1000).rem_euclid(*unit) <= unit / 500)
        };
        self.units = UNITS_NANOS.iter().position(is_unit).map_or(&[], |at| &UNITS_NANOS[at..]);
        self.first_nanos = Some(self.units.first().map_or(0, |unit| i64::from(hasher.sum()) % (unit / 10)));
    }

    /// Moves the time of the next record. The lines that share a timestamp must have consecutive nanoseconds.
    ///
    /// The first tenth of a unit is for the first record. Other timestamps begin in the next five tenths. Each further line
    /// adds a step, and the steps shrink so that they stay within three tenths. The rest is for the repeats themselves.
    pub(crate) fn moved(&mut self, line: &[u8], time: i64) -> i64 {
        if self.units.is_empty() {
            return time;
        }
        self.records.update(line);
        self.records.update(b"\n");
        let (timestamp, hash) = (self.timestamp_of(time), i64::from(self.records.sum()));
        let is_first = self.last.replace((time, timestamp)).is_none();
        let first = time.saturating_add(self.first_nanos.unwrap_or(0));
        let Some((written, unit)) = timestamp else { return if self.amounts.is_empty() { first } else { time } };
        let amount = match (self.amounts.get(&written), time - written) {
            _ if is_first => 0,
            (None, 0) | (Some(0), _) => unit / 10 + hash % (unit / 2),
            // The timestamp is forgotten, and its line must follow the earlier ones.
            (None, _) => unit / 10 * 9,
            (Some(last), repeats) => last + hash % (1 + unit / 40 / repeats.max(1)),
        };
        self.amounts.insert(written, amount);
        if self.amounts.len() > TIMESTAMPS_MAX {
            self.amounts.pop_first();
        }
        if is_first { first } else { time.saturating_add(amount) }
    }

    /// Returns the coarse timestamp that a time belongs to, with its unit.
    fn timestamp_of(&self, time: i64) -> Option<(i64, i64)> {
        if let Some((_, Some(timestamp))) = self.last.filter(|(last, _)| last.checked_add(1) == Some(time)) {
            return Some(timestamp);
        }
        let is_full = self.amounts.len() >= TIMESTAMPS_MAX;
        let is_known = |(written, unit): &(i64, i64)| {
            *written == time || self.amounts.contains_key(written) || (is_full && time - written < unit / 10)
        };
        // Undated lines before the first timestamp have moved by more than a smaller unit.
        let units = if self.amounts.is_empty() { &self.units[..1] } else { self.units };
        units.iter().map(|unit| (time.saturating_sub(time.rem_euclid(*unit)), *unit)).find(is_known)
    }
}

/// A millisecond and a microsecond.
static UNITS_NANOS: [i64; 2] = [1_000_000, 1000];
/// Maximum timestamps that a source remembers, in about 3 MiB.
const TIMESTAMPS_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Repeats;

    /// Returns the times of lines with these timestamps, which are read in pieces.
    fn times(lines: &[(i64, &str)], piece_lines: usize) -> Vec<i64> {
        let (mut repeats, mut shift) = (Repeats::new(usize::MAX), Shift::new(None));
        let mut times = Vec::from_iter(lines.iter().map(|(written, _)| repeats.next(*written)));
        let lines = Vec::from_iter(lines.iter().map(|(_, line)| line.as_bytes()));
        lines
            .chunks(piece_lines)
            .zip(times.chunks_mut(piece_lines))
            .for_each(|(lines, times)| shift.apply(lines, times));
        times
    }

    #[test]
    fn files_share_only_the_times_of_their_common_beginning() {
        for step in [0, SECOND] {
            let file = |own| Vec::from_iter((0..).map(|at| SECOND + at * step).zip(["h", "h", own, "h", "h"]));
            let (one, other) = (times(&file("a"), 9), times(&file("b"), 9));
            assert!(one[..2] == other[..2] && one[2..].iter().all(|time| !other.contains(time)));
        }
        assert_ne!(times(&[(SECOND, "h"), (SECOND, "a")], 9)[0], times(&[(SECOND, "h"), (SECOND, "b")], 9)[0]);
    }

    #[test]
    fn lines_keep_their_order_and_their_precision() {
        for (unit, count) in [(1_000_000, 90_000), (1000, 90), (1, 1)] {
            let lines = Vec::from_iter((0..2 * count).map(|at| (SECOND + (7007 + at % 2) * unit, "a")));
            let moved = times(&lines, 100);
            assert!(lines.iter().zip(&moved).all(|((written, _), time)| written / unit == time / unit));
            assert!(moved.iter().zip(&moved[2..]).all(|(time, next)| time < next));
        }
        let seconds = (0..2 * TIMESTAMPS_MAX as i64).chain([5]);
        let moved = times(&Vec::from_iter(seconds.map(|second| (second * SECOND, "a"))), 100);
        assert!((moved[5] + 1..5 * SECOND + 1_000_000).contains(moved.last().unwrap()));
    }

    proptest::proptest! {
        #[test]
        fn times_depend_neither_on_the_reads_nor_on_later_lines(
            lines in proptest::collection::vec((1..4i64, "[ab]"), 2..30),
            piece_lines in 1..5usize,
            length in 2..30usize,
        ) {
            let lines = Vec::from_iter(lines.iter().map(|(second, line)| (second * SECOND, line.as_str())));
            let (length, from) = (length.min(lines.len()), usize::from(piece_lines == 1));
            assert_eq!(times(&lines[..length], piece_lines)[from..], times(&lines, 99)[from..length]);
        }
    }

    const SECOND: i64 = 1_000_000_000;
}
