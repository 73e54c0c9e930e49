//! Output for terminals: colours, tables, progress bars, errors, and numbers with units.

use std::error::Error;
use std::io::{self, IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};
pub use logmesh_api::wording::{human_bytes, human_count, human_duration};

/// A colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colour {
    /// Less important text.
    Dim,
    /// A good state.
    Green,
    /// A warning.
    Yellow,
    /// An error.
    Red,
    /// A name.
    Blue,
}

/// Whether a stream shows colours.
#[derive(Clone, Copy, Debug)]
pub struct Paint(bool);

impl Paint {
    /// Shows colours if the standard output is a terminal and `NO_COLOR` (no-color.org) is not set.
    pub fn stdout() -> Self {
        Self(io::stdout().is_terminal() && colours_wanted())
    }

    /// Shows colours if the standard error is a terminal and `NO_COLOR` is not set.
    pub fn stderr() -> Self {
        Self(io::stderr().is_terminal() && colours_wanted())
    }

    /// Shows no colours.
    pub fn plain() -> Self {
        Self(false)
    }

    /// Returns `text` in `colour`.
    pub fn paint(self, colour: Colour, text: &str) -> String {
        let code = match colour {
            Colour::Dim => 2,
            Colour::Green => 32,
            Colour::Yellow => 33,
            Colour::Red => 31,
            Colour::Blue => 34,
        };
        if self.0 { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// A standard stream. On a terminal, it replaces the control characters other than tabs and line feeds, so that no text from
/// logs or from other users can command the terminal. A pipe or a file gets all bytes.
pub struct Stream<W> {
    out: W,
    is_terminal: bool,
    has_colours: bool,
}

/// Returns the standard output.
pub fn stdout() -> Stream<io::Stdout> {
    Stream { out: io::stdout(), is_terminal: io::stdout().is_terminal(), has_colours: false }
}

/// Returns the standard error.
pub fn stderr() -> Stream<io::Stderr> {
    Stream { out: io::stderr(), is_terminal: io::stderr().is_terminal(), has_colours: false }
}

impl<W> Stream<W> {
    /// Lets the sequences of [`Paint`] pass. Foreign text should then be [`printable`], or it can have colours, too.
    pub fn with_colours(self, has_colours: bool) -> Self {
        Self { has_colours, ..self }
    }
}

impl<W: Write> Write for Stream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.is_terminal {
            return self.out.write(bytes);
        }
        let text = String::from_utf8_lossy(bytes);
        let is_colour = |at: usize| {
            let code = text[at..].strip_prefix("\x1b[").filter(|_| self.has_colours);
            code.is_some_and(|code| code.trim_start_matches(|c: char| c.is_ascii_digit()).starts_with('m'))
        };
        let passes = |at, c: char| !c.is_control() || matches!(c, '\t' | '\n') || is_colour(at);
        let shown = text.char_indices().map(|(at, c)| if passes(at, c) { c } else { char::REPLACEMENT_CHARACTER });
        self.out.write_all(shown.collect::<String>().as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn colours_wanted() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Prints an error and its causes to the standard error.
pub fn complain(error: &dyn Error) {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        // Some errors already contain the text of their cause.
        if !text.contains(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        cause = inner.source();
    }
    let label = Paint::stderr().paint(Colour::Red, "error:");
    if text.contains("No space left on device") {
        text.push_str(". The disk is full: free some space");
    }
    tell(&label, &text);
}

/// Prints a warning to the standard error.
pub fn warn(text: &str) {
    tell(&Paint::stderr().paint(Colour::Yellow, "warning:"), text);
}

fn tell(label: &str, text: &str) {
    let mut locked = io::stderr().lock();
    let _ = write!(locked, "{label} ").and_then(|()| writeln!(stderr(), "{text}"));
}

/// Returns a bar that shows how many of `whole` bytes are done. Without a terminal, it is invisible.
pub fn progress_bar(whole: Option<u64>) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let (bar, template) = match whole {
        Some(bytes) => (ProgressBar::new(bytes), "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta} left"),
        None => (ProgressBar::new_spinner(), "{spinner} {bytes} {bytes_per_sec}"),
    };
    bar.with_style(ProgressStyle::with_template(template).expect("the template is well formed"))
}

/// Returns a number with its noun.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Replaces control characters except tabs, because they could manipulate the terminal.
pub fn printable(text: &str) -> String {
    let printable = |c: char| match c {
        '\n' => ' ',
        c if c.is_control() && c != '\t' => char::REPLACEMENT_CHARACTER,
        c => c,
    };
    text.chars().map(printable).collect()
}

/// Aligns the columns of a table. The first row contains the headings.
pub fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest =
        |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| width(cell)).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(widest).collect();
    let mut text = String::new();
    for row in rows {
        let mut line = String::new();
        for (cell, wide) in row.iter().zip(&widths) {
            line.push_str(cell);
            line.push_str(&" ".repeat(wide - width(cell) + 2));
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Counts the visible characters of a cell.
fn width(cell: &str) -> usize {
    let mut count = 0;
    let mut letters = cell.chars();
    while let Some(letter) = letters.next() {
        if letter == '\x1b' {
            letters.by_ref().find(|end| *end == 'm');
        } else {
            count += 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn numbers_can_be_read() {
        for (bytes, shown) in
            [(0, "0 B"), (1023, "1023 B"), (1536, "1.5 KiB"), (1 << 20, "1.0 MiB"), (u64::MAX, "16384.0 PiB")]
        {
            assert_eq!(human_bytes(bytes), shown);
        }
        for (count, shown) in [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")] {
            assert_eq!(human_count(count), shown);
        }
        for (millis, shown) in [(1500, "1.5s"), (61_000, "1m 1s"), (3_660_000, "1h 1m"), (90_000_000, "1d 1h")] {
            assert_eq!(human_duration(Duration::from_millis(millis)), shown);
        }
    }

    #[test]
    fn columns_line_up_whatever_the_colours() {
        let painted = Paint(true).paint(Colour::Green, "live");
        let rows = [
            vec!["name".to_owned(), "state".to_owned(), "x".to_owned()],
            vec!["a".to_owned(), painted, "y".to_owned()],
        ];
        assert_eq!(table(&rows), "name  state  x\na     \x1b[32mlive\x1b[0m   y\n");
        assert_eq!(table(&[]), "");
    }

    #[test]
    fn a_line_cannot_command_the_terminal() {
        assert_eq!(printable("a\tb\x1b[2Jc\r\u{9b}"), "a\tb\u{fffd}[2Jc\u{fffd}\u{fffd}");
    }
}
