//! Keeps the equal lines of different files apart, also if separate commands or requests send them. All times of a file move by less than
//! their precision. The amount depends only on its first two records, so it stays when the file grows, or is renamed,
//! compressed or converted.

/// The nanoseconds that are added to the times of one source.
#[derive(Debug)]
pub struct Shift {
    /// The device and the inode, if the source is a file.
    file: Option<(u64, u64)>,
    nanos: Option<i64>,
}

impl Shift {
    /// Returns the shift of a source. `file` identifies it if it has a single record.
    pub fn new(file: Option<(u64, u64)>) -> Self {
        Self { file, nanos: None }
    }

    /// Moves the times of the next records. Times in nanoseconds stay.
    pub fn apply(&mut self, lines: &[&[u8]], times: &mut [i64]) {
        if self.nanos.is_none() && !lines.is_empty() {
            let (first, mut hasher) = (lines.len().min(2), flate2::Crc::new());
            hasher.update(&lines[..first].join(&b'\n'));
            if let Some((device, inode)) = self.file.filter(|_| first == 1) {
                hasher.update(&[device.to_le_bytes(), inode.to_le_bytes()].concat());
            }
            // Repeated and undated lines are a few nanoseconds beside their timestamp.
            let is_unit = |unit: &i64| {
                times[..first].iter().all(|time| time.wrapping_add(unit / 1000).rem_euclid(*unit) <= unit / 500)
            };
            let unit = UNITS_NANOS.into_iter().find(is_unit);
            self.nanos = Some(unit.map_or(0, |unit| i64::from(hasher.sum()) % (unit / 10 * 9)));
        }
        times.iter_mut().for_each(|time| *time = self.moved(*time));
    }

    /// Moves a time after the first records.
    pub(crate) fn moved(&self, time: i64) -> i64 {
        time.saturating_add(self.nanos.unwrap_or(0))
    }
}

/// A millisecond and a microsecond. The last tenth of each is left for repeated timestamps.
const UNITS_NANOS: [i64; 2] = [1_000_000, 1000];

#[cfg(test)]
mod tests {
    use super::*;

    fn shift(file: u64, lines: &str, time: i64) -> i64 {
        let lines = Vec::from_iter(lines.split(' ').map(str::as_bytes));
        let mut times = Vec::from_iter((time..).take(lines.len()));
        Shift::new(Some((0, file))).apply(&lines, &mut times);
        times[0] - time
    }

    #[test]
    fn a_file_keeps_its_shift_and_its_precision() {
        const SECOND: i64 = 1_000_000_000;
        assert_eq!(shift(1, "a b", SECOND), shift(2, "a b c", SECOND));
        assert_ne!(shift(1, "a b", SECOND), shift(1, "a c", SECOND));
        assert_ne!(shift(1, "a", SECOND), shift(2, "a", SECOND));
        assert!((1000..1_000_000).contains(&shift(1, "a b", SECOND - 3)));
        assert!((1..1000).contains(&shift(1, "a b", SECOND + 7000)));
        assert_eq!(shift(1, "a b", SECOND + 7007), 0);
    }
}
