//! Compares cursors, to notice entries that journald has deleted before they were read.
//!
//! A cursor begins with `s=SEQUENCE;i=NUMBER`. journald numbers the entries of all its files with one counter, but the
//! numbers of two sequences need not be comparable.

/// Entries that are missing between two that were read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Gap {
    /// Their number, or 0 if it is unknown. In that case, it is also possible that none is missing.
    pub(super) entries: u64,
}

/// Returns the gap between two entries that were read after each other. `is_last_gone` says that `last` is deleted.
pub(super) fn gap(last: &str, next: &str, is_last_gone: bool) -> Option<Gap> {
    let ((last_sequence, last), (next_sequence, next)) = (place(last)?, place(next)?);
    match next.checked_sub(last).and_then(|distance| distance.checked_sub(1)) {
        Some(0) => None,
        Some(entries) if last_sequence == next_sequence => {
            (is_last_gone || entries > REORDERED_MAX).then_some(Gap { entries })
        }
        Some(_) | None => is_last_gone.then_some(Gap { entries: 0 }),
    }
}

/// Compares two cursors. The sequence and the number of an entry can change when journald moves it from `/run` to `/var`.
pub(super) fn is_same_entry(one: &str, other: &str) -> bool {
    let (ones, others) = (one.split(';'), other.split(';'));
    one == other || (ones.clone().next() != others.clone().next() && ones.skip(2).eq(others.skip(2)))
}

fn place(cursor: &str) -> Option<(&str, u64)> {
    let mut parts = cursor.split(';');
    let sequence = parts.next()?.strip_prefix("s=")?;
    Some((sequence, u64::from_str_radix(parts.next()?.strip_prefix("i=")?, 16).ok()?))
}

/// Maximum numbers that can be skipped without a loss, because `journalctl` orders the entries of different files by
/// their times. A guess. journald deletes whole files, which have hundreds of entries.
const REORDERED_MAX: u64 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_numbers_are_a_gap() {
        for (next, is_last_gone, entries) in [
            ("s=a;i=11;b=1", true, None),
            ("s=b;i=11;b=1", true, None),
            ("s=a;i=13;b=1", true, Some(2)),
            ("s=a;i=13;b=1", false, None),
            ("s=a;i=f;b=1", false, None),
            ("s=a;i=111;b=2", false, Some(256)),
            ("s=b;i=111;b=1", false, None),
            ("s=b;i=111;b=1", true, Some(0)),
            ("s=b;i=1;b=2", true, Some(0)),
            ("other", true, None),
        ] {
            assert_eq!(gap("s=a;i=10;b=1", next, is_last_gone), entries.map(|entries| Gap { entries }), "{next}");
        }
    }
}
