//! Shortens long lines and values for a terminal. It must never change what a pipe or a file gets.

use std::borrow::Cow;
use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;

use super::output::{human_bytes, warn};

/// Whether long lines and values are shortened.
#[derive(Debug, Default, Args)]
pub(super) struct Shortening {
    /// Print long lines and values whole. Otherwise, the default output shows only their beginning and end on a terminal
    #[arg(long)]
    whole: bool,
    #[arg(skip)]
    has_shortened: AtomicBool,
    #[arg(skip)]
    has_explained: AtomicBool,
}

impl Shortening {
    /// Returns the line of an entry as it is shown.
    pub(super) fn line<'a>(&self, line: &'a str) -> Cow<'a, str> {
        self.apply(line, LINE_BYTES_MAX)
    }

    /// Returns a single value as it is shown.
    pub(super) fn value<'a>(&self, value: &'a str) -> Cow<'a, str> {
        self.apply(value, VALUE_BYTES_MAX)
    }

    /// Returns the values of the labels of an entry or a series as they are shown. The more are long, the shorter each becomes.
    pub(super) fn values<'a>(&self, values: impl Iterator<Item = &'a str> + Clone) -> Vec<Cow<'a, str>> {
        let long = values.clone().filter(|value| value.len() > VALUE_BYTES_MIN).count();
        let bytes_max = (LONG_VALUES_BYTES / long.max(1)).clamp(VALUE_BYTES_MIN, VALUE_BYTES_MAX);
        values.map(|value| self.apply(value, bytes_max)).collect()
    }

    /// Names the flag once, as soon as something was shortened.
    pub(super) fn explain(&self) {
        if self.has_shortened.load(Ordering::Relaxed) && !self.has_explained.swap(true, Ordering::Relaxed) {
            warn("long lines and values are shortened; --whole prints all of them");
        }
    }

    /// The end gets the larger part, because a prompt ends with its question.
    fn apply<'a>(&self, text: &'a str, bytes_max: usize) -> Cow<'a, str> {
        if text.len() <= bytes_max + MARK_BYTES || self.whole || !io::stdout().is_terminal() {
            return Cow::Borrowed(text);
        }
        self.has_shortened.store(true, Ordering::Relaxed);
        let (head, tail) = (bytes_max / 3, text.len() - bytes_max * 2 / 3);
        let (head, tail) = (text.floor_char_boundary(head), text.ceil_char_boundary(tail));
        Cow::Owned(format!("{}[…{}…]{}", &text[..head], human_bytes((tail - head) as u64), &text[tail..]))
    }
}

/// Maximum size of a shown line: about a screen.
const LINE_BYTES_MAX: usize = 4 << 10;
/// Size that the long values of an entry share.
const LONG_VALUES_BYTES: usize = 2 << 10;
/// Maximum size of a shown value.
const VALUE_BYTES_MAX: usize = 600;
/// Size up to which a value is always shown, such as an id.
const VALUE_BYTES_MIN: usize = 64;
/// Approximate size of the mark. Leaving out less would save nothing.
const MARK_BYTES: usize = 16;
