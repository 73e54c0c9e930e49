//! The option `--rate`: how fast to send.

use std::time::Duration;

use logmesh_settings::config::parse_size;

use super::batches::{Batch, BatchLimit};

/// A maximum per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rate {
    Bytes(u64),
    Lines(u64),
}

impl Rate {
    /// Returns the largest batch. At low rates, it is a tenth of a second's entries, so that entries arrive evenly.
    pub(super) fn batch_limit(rate: Option<Self>) -> BatchLimit {
        let all = BatchLimit { bytes: PUSH_BYTES, entries: u64::MAX };
        match rate {
            None => all,
            Some(Self::Bytes(bytes)) => BatchLimit { bytes: (bytes / 10).clamp(1, PUSH_BYTES), ..all },
            Some(Self::Lines(lines)) => BatchLimit { entries: (lines / 10).max(1), ..all },
        }
    }

    /// Returns the time in which as much as `batch` may be sent.
    pub(super) fn time_for(self, batch: &Batch) -> Duration {
        Duration::from_secs_f64(match self {
            Self::Bytes(bytes) => batch.bytes() as f64 / bytes as f64,
            Self::Lines(lines) => batch.len() as f64 / lines as f64,
        })
    }
}

/// Parses `5MB` or `200lines`. A number without a unit is an error, because its unit would be a guess.
pub(super) fn parse_rate(typed: &str) -> Result<Rate, String> {
    let refused = || format!("{typed:?} is not a rate; write it like 5MB or 200lines, both per second");
    let text = typed.trim().trim_end_matches("/s").trim_end();
    let rate = match text.strip_suffix("lines").or(text.strip_suffix("line")) {
        Some(lines) => Rate::Lines(lines.trim_end().parse().map_err(|_| refused())?),
        None if text.ends_with(|c: char| c.is_ascii_digit()) => return Err(refused()),
        None => Rate::Bytes(parse_size(text).map_err(|_| refused())?),
    };
    if matches!(rate, Rate::Bytes(0) | Rate::Lines(0)) { Err(refused()) } else { Ok(rate) }
}

/// Maximum size of a push, like that of common log shippers.
const PUSH_BYTES: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_need_a_unit() {
        for (typed, rate) in [
            ("5MB", Rate::Bytes(5_000_000)),
            ("64KiB/s", Rate::Bytes(65_536)),
            ("200lines", Rate::Lines(200)),
            ("1 line/s", Rate::Lines(1)),
        ] {
            assert_eq!(parse_rate(typed), Ok(rate), "{typed}");
        }
        for bad in ["", "5", "0MB", "0lines", "-1lines", "fast", "5M", "lines"] {
            assert!(parse_rate(bad).is_err(), "{bad}");
        }
    }
}
