//! Reads the parts of a timestamp: numbers, the names of months and weekdays, and the time of day.

use jiff::civil::Time;

/// A position in a line. The methods advance it past the text that they parse. After a failure the position is
/// undefined, unless the method ran inside [`Cursor::attempt`].
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) text: &'a [u8],
    pub(super) at: usize,
}

impl<'a> Cursor<'a> {
    /// Returns the text that follows.
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Returns the byte that is `ahead` bytes after the position, or zero beyond the end.
    pub(super) fn peek(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    /// Runs `parse`, and keeps the position if it fails.
    pub(super) fn attempt<T>(&mut self, parse: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut copy = *self;
        let parsed = parse(&mut copy)?;
        *self = copy;
        Some(parsed)
    }

    /// Returns the number of digits that follow.
    pub(super) fn digits(&self) -> usize {
        self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count()
    }

    /// Returns the letters that follow.
    pub(super) fn letters(&self) -> &'a [u8] {
        let rest = self.rest();
        &rest[..rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count()]
    }

    /// Returns whether a name, such as that of a host, ends here.
    pub(super) fn is_end_of_name(&self) -> bool {
        match self.peek(0) {
            b'-' | b'_' | b'.' | b'/' | b'@' => !self.peek(1).is_ascii_alphanumeric(),
            next => !next.is_ascii_alphanumeric(),
        }
    }

    /// Reads a number of at most four digits.
    pub(super) fn number(&mut self, digits_min: usize, digits_max: usize) -> Option<i16> {
        let (mut number, mut digits) = (0, 0);
        while digits < digits_max && self.peek(digits).is_ascii_digit() {
            number = number * 10 + i16::from(self.peek(digits) - b'0');
            digits += 1;
        }
        self.at += digits;
        (digits >= digits_min).then_some(number)
    }

    /// Reads a number of `digits_min` to two digits.
    pub(super) fn small(&mut self, digits_min: usize) -> Option<i8> {
        self.number(digits_min, 2).map(|number| number as i8)
    }

    pub(super) fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        let byte = *self.text.get(self.at).filter(|byte| bytes.contains(byte))?;
        self.at += 1;
        Some(byte)
    }

    /// Reads `text` if it comes next, and returns whether it did.
    pub(super) fn take(&mut self, text: &str) -> bool {
        let is_next = self.rest().starts_with(text.as_bytes());
        self.at += if is_next { text.len() } else { 0 };
        is_next
    }

    /// Reads one or more spaces.
    pub(super) fn spaces(&mut self) -> Option<()> {
        self.one_of(b" ")?;
        while self.one_of(b" ").is_some() {}
        Some(())
    }

    /// Reads the English name of a month, or at least three of its letters.
    pub(super) fn month(&mut self) -> Option<i8> {
        self.name(&MONTHS).map(|index| index as i8 + 1)
    }

    /// Reads the English name of a weekday, or at least three of its letters.
    pub(super) fn weekday(&mut self) -> Option<()> {
        self.day_of_week().map(drop)
    }

    /// Like [`Cursor::weekday`], and returns the days after Monday.
    pub(super) fn day_of_week(&mut self) -> Option<i8> {
        self.name(&WEEKDAYS).map(|index| index as i8)
    }

    fn name(&mut self, names: &[&str]) -> Option<usize> {
        let letters = Some(self.letters()).filter(|letters| letters.len() >= 3)?;
        let begins =
            |name: &&str| name.as_bytes().get(..letters.len()).is_some_and(|name| name.eq_ignore_ascii_case(letters));
        let index = names.iter().position(begins)?;
        self.at += letters.len();
        Some(index)
    }

    /// Reads `11:51:57.123`, `11:51:57,123`, `11:5:7:6`, `11:51`, `11.51.57` or `11:51:57 PM`.
    pub(super) fn time(&mut self) -> Option<Time> {
        let hour = self.small(1)?;
        let mark = self.one_of(b":.")?;
        let is_padded = self.digits() == 2;
        let minute = self.small(if mark == b':' { 1 } else { 2 })?;
        let has_seconds = self.peek(0) == mark && self.peek(1).is_ascii_digit();
        let (second, nanos) = match has_seconds {
            true => {
                self.at += 1;
                (self.small(if mark == b':' { 1 } else { 2 })?, self.fraction())
            }
            false if is_padded && mark == b':' => (0, 0),
            false => return None,
        };
        if self.peek(0).is_ascii_digit() {
            return None;
        }
        let hour = self.attempt(|cursor| cursor.half_day(hour)).unwrap_or(hour);
        time_of(hour, minute, second, nanos)
    }

    /// Reads `115157` or `115157.123`.
    pub(super) fn compact_time(&mut self) -> Option<Time> {
        if self.digits() != 6 {
            return None;
        }
        time_of(self.small(2)?, self.small(2)?, self.small(2)?, self.fraction())
    }

    /// Reads up to nine decimals as nanoseconds and skips the others.
    fn fraction(&mut self) -> i32 {
        let mark = self.peek(0);
        if !matches!(mark, b'.' | b',' | b':') || !self.peek(1).is_ascii_digit() {
            return 0;
        }
        self.at += 1;
        let decimals = &self.rest()[..self.digits()];
        self.at += decimals.len();
        let number = decimals.iter().take(9).fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0'));
        // Milliseconds after a colon are a number of their own, which may lack its leading zeros.
        let places = if mark == b':' { decimals.len().max(3) } else { decimals.len() };
        number * 10_i32.pow(9 - places.min(9) as u32)
    }

    /// Reads `AM` or `PM`, and returns the hour on the 24-hour clock. Java, .NET and Node.js write a narrow space first.
    pub(super) fn half_day(&mut self, hour: i8) -> Option<i8> {
        _ = self.take(" ") || self.take("\u{202f}") || self.take("\u{a0}");
        let shift = if self.one_of(b"AaPp")?.eq_ignore_ascii_case(&b'p') { 12 } else { 0 };
        let is_half = self.one_of(b"Mm").is_some() || self.take(".m.") || self.take(".M.") || self.take(". m.");
        let is_offset =
            self.peek(0) == b'-' && self.peek(1).is_ascii_digit() && matches!(self.peek(3), b'0' | b'3' | b':');
        let goes_on = !self.is_end_of_name() && !is_offset;
        (is_half && !goes_on && (1..=12).contains(&hour)).then_some(hour % 12 + shift)
    }
}

fn time_of(hour: i8, minute: i8, second: i8, nanos: i32) -> Option<Time> {
    // 60 is a leap second.
    Time::new(hour, minute, if second == 60 { 59 } else { second }, nanos).ok()
}

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
