//! A spinner at the terminal while a query runs. It says for which hosts the query waits, and shows what the others have.
//! All this disappears when the answer arrives, so it is never taken for the answer.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use super::super::output::printable;

/// The spinner.
pub(crate) struct Waiting {
    begun: Instant,
    bar: ProgressBar,
}

impl Waiting {
    pub(crate) fn begin() -> Self {
        // The spinner hides itself if the standard error is not a terminal.
        let bar = ProgressBar::new_spinner().with_prefix(ASKING).with_finish(ProgressFinish::AndClear);
        bar.set_style(
            ProgressStyle::with_template("{spinner} {prefix} for {elapsed}{msg}").expect("the template is sound"),
        );
        bar.enable_steady_tick(PROGRESS_AFTER);
        Self { begun: Instant::now(), bar }
    }

    /// Names the hosts that the query waits for.
    pub(super) fn name(&self, hosts: &[String]) {
        let more =
            hosts.get(NAMES_MAX..).filter(|rest| !rest.is_empty()).map(|rest| format!(" and {} more", rest.len()));
        self.bar.set_prefix(match hosts {
            [] => ASKING.to_owned(),
            _ => format!("waiting for {}{}", hosts[..hosts.len().min(NAMES_MAX)].join(", "), more.unwrap_or_default()),
        });
    }

    /// Shows the start of an interim result below the spinner. An empty one removes it.
    pub(super) fn preview(&self, text: &[u8]) {
        let text = String::from_utf8_lossy(text);
        let shown = |line: &str| format!("\n  {}", printable(&String::from_iter(line.chars().take(CHARACTERS_MAX))));
        let lines = String::from_iter(text.lines().take(PREVIEW_LINES_MAX).map(shown));
        self.bar.set_message(if lines.is_empty() { lines } else { format!("; incomplete, so far:{lines}") });
    }

    /// Hides the spinner while `print` runs.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    /// Removes the spinner. Returns the elapsed time.
    pub(crate) fn end(self) -> Duration {
        self.bar.finish_and_clear();
        self.begun.elapsed()
    }
}

const ASKING: &str = "asking the mesh";
/// Duration after which a running query shows a spinner.
const PROGRESS_AFTER: Duration = Duration::from_millis(300);
/// Maximum hosts that the spinner names.
const NAMES_MAX: usize = 3;
/// Maximum lines of an interim result, and maximum characters of each. They must fit on the screen to be removed again.
const PREVIEW_LINES_MAX: usize = 10;
const CHARACTERS_MAX: usize = 150;
