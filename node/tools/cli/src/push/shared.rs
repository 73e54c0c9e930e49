//! Keeps the equal lines of several files apart. The files of one push share a stream, in which queries show equal lines
//! with equal times once.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};

/// The lines of all sources so far, with their times.
#[derive(Debug, Default)]
pub(super) struct SharedLines {
    hashes: Mutex<HashSet<u64>>,
    hasher: RandomState,
}

impl SharedLines {
    /// Moves each line to the first nanosecond at which no source has an equal one. The resulting entries do not depend
    /// on the order of the calls, and include those that each source has alone, so sending files again adds nothing.
    pub(super) fn separate(&self, lines: &[&[u8]], times: &mut [i64]) {
        let of_lines: Vec<u64> = lines.iter().map(|line| self.hasher.hash_one(line)).collect();
        let mut hashes = self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        for (line, time) in of_lines.into_iter().zip(times) {
            while hashes.contains(&line.wrapping_add_signed(*time)) {
                *time = time.wrapping_add(1);
            }
            if hashes.len() < LINES_MAX {
                hashes.insert(line.wrapping_add_signed(*time));
            }
        }
    }
}

/// Maximum lines that are remembered, in 36 MiB. Further lines are still compared with these.
const LINES_MAX: usize = 3_500_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lines_of_two_files_get_different_times_in_either_order() {
        let one: (&[&[u8]], _) = (&[b"a", b"a", b"b"], vec![1000, 1001, 1002]);
        let other: (&[&[u8]], _) = (&[b"a", b"c"], vec![1000, 1002]);
        for files in [[one.clone(), other.clone()], [other, one]] {
            let (shared, mut entries) = (SharedLines::default(), Vec::new());
            for (lines, mut times) in files {
                shared.separate(lines, &mut times);
                entries.extend(lines.iter().map(|line| line[0]).zip(times));
            }
            entries.sort_unstable();
            assert_eq!(entries, [(b'a', 1000), (b'a', 1001), (b'a', 1002), (b'b', 1002), (b'c', 1002)]);
        }
    }
}
