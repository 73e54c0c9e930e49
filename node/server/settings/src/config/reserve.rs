//! The setting `store.disk_reserve`: a size, or a share of the disk.

use std::ops::RangeInclusive;

use super::settings::Shown;
use super::{parse_size, show_size};

/// The free space that a node leaves on its disk: the larger of `bytes` and `percent` of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The fixed size.
    pub bytes: u64,
    /// The share of the disk.
    pub percent: u8,
}

impl Reserve {
    /// Returns the reserve in bytes on a disk of `disk_bytes`.
    pub fn of(self, disk_bytes: u64) -> u64 {
        self.bytes.max(disk_bytes / 100 * u64::from(self.percent))
    }
}

pub(super) fn read(typed: &str) -> Result<Reserve, String> {
    let Some(number) = typed.trim().strip_suffix('%') else {
        let bytes = parse_size(typed).map_err(|why| format!("{why}, or as a share like 15%"))?;
        let reserve = BYTES.contains(&bytes).then_some(Reserve { bytes, percent: 0 });
        return reserve.ok_or_else(|| format!("{typed} is not between 1MiB and 1024TiB"));
    };
    let percent = number.trim().parse().ok().filter(|percent| PERCENT.contains(percent));
    let reserve = percent.map(|percent| Reserve { bytes: *BYTES.start(), percent });
    reserve.ok_or_else(|| format!("{typed:?} is not a whole number of percent from 1% to 99%"))
}

pub(super) fn show(reserve: &Reserve) -> Shown {
    Shown::Text(if reserve.percent > 0 { format!("{}%", reserve.percent) } else { show_size(reserve.bytes) })
}

const BYTES: RangeInclusive<u64> = 1 << 20..=1 << 50;
const PERCENT: RangeInclusive<u8> = 1..=99;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserve_is_a_size_or_a_share() {
        for (typed, shown, bytes) in [("2048MiB", "2GiB", 2 << 30), ("15%", "15%", 15 << 30), (" 5 %", "5%", 5 << 30)] {
            let reserve = read(typed).unwrap();
            assert_eq!((show(&reserve), reserve.of(100 << 30)), (Shown::Text(shown.to_owned()), bytes));
        }
        for bad in ["", "%", "0%", "100%", "-1%", "1.5%", "15", "1025TiB"] {
            assert!(read(bad).is_err(), "{bad:?} was read");
        }
    }
}
