//! Writes the time of each entry. Lines of the same second share the formatted text, because formatting a date takes
//! longer than generating the rest of a line.

/// Formats times in UTC.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    format: &'static str,
    second: Option<i64>,
    text: String,
}

/// The time of one entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Time<'a> {
    /// Date and time up to the second, in the format of the kind of log.
    pub(crate) text: &'a str,
    /// Nanoseconds since the start of the second.
    pub(crate) nanos: u32,
}

impl Clock {
    /// Returns a clock with a format of strftime(3) that ends with the seconds.
    pub(crate) fn new(format: &'static str) -> Self {
        Self { format, second: None, text: String::new() }
    }

    /// Formats a time in nanoseconds since 1970.
    pub(crate) fn at(&mut self, nanos: i64) -> Time<'_> {
        let second = nanos.div_euclid(SECOND_NANOS);
        if self.second != Some(second) {
            let time = jiff::Timestamp::from_second(second).expect("64 bits of nanoseconds are between 1677 and 2262");
            self.text = time.strftime(self.format).to_string();
            self.second = Some(second);
        }
        let nanos = u32::try_from(nanos.rem_euclid(SECOND_NANOS)).expect("a second has fewer than 2^32 nanoseconds");
        Time { text: &self.text, nanos }
    }
}

impl Time<'_> {
    pub(crate) fn millis(self) -> u32 {
        self.nanos / 1_000_000
    }

    pub(crate) fn micros(self) -> u32 {
        self.nanos / 1_000
    }
}

const SECOND_NANOS: i64 = 1_000_000_000;
