//! A running `journalctl`. If the node is killed, `journalctl` ends because its output is closed.

use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::{Builder, JoinHandle};

use super::export::{Entry, read_entry};

/// A `journalctl`, which is killed when this is dropped.
pub(super) struct Journalctl {
    pub(super) entries: Receiver<Entry>,
    child: Child,
    /// The first line of the standard error that reports a problem.
    warning: Arc<OnceLock<String>>,
    warning_thread: Option<JoinHandle<()>>,
}

impl Journalctl {
    /// Starts the program, and the threads that read its outputs.
    pub(super) fn start(arguments: &[String]) -> io::Result<Self> {
        let mut command = Command::new("journalctl");
        command.args(["--output=export", "--all", "--no-pager"]).args(arguments);
        // Ctrl-C must reach only the node, which would otherwise report a failure of the program.
        command.process_group(0);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut errors = BufReader::new(child.stderr.take().expect("it is piped"));
        let ((sender, entries), warning) = (sync_channel(QUEUED_MAX), Arc::<OnceLock<String>>::default());
        let mut process = Self { entries, child, warning: warning.clone(), warning_thread: None };
        let thread = || Builder::new().name("collect-journal".to_owned());
        thread().spawn(move || {
            while let Ok(Some(entry)) = read_entry(&mut output)
                && sender.send(entry).is_ok()
            {}
        })?;
        process.warning_thread = Some(thread().spawn(move || {
            if let Some(line) = first_problem(&mut errors) {
                warning.get_or_init(|| line);
            }
            let _ = io::copy(&mut errors, &mut io::sink());
        })?);
        Ok(process)
    }

    /// Returns the first message of the program, for example about missing permissions.
    pub(super) fn warning(&self) -> Option<String> {
        let warning = self.warning.get()?.trim_end_matches('.');
        let is_denied = warning.contains("permissions");
        let advice = if is_denied { "; add the node's user to the group systemd-journal" } else { "" };
        Some(format!("journalctl: {warning}{advice}"))
    }

    /// Waits for the program after its output has ended. Returns the reason if it has failed.
    pub(super) fn finish(mut self) -> Result<(), String> {
        let status = self.child.wait().map_err(|error| format!("journalctl: {error}"))?;
        let _ = self.warning_thread.take().map(JoinHandle::join);
        if status.success() { Ok(()) } else { Err(self.warning().unwrap_or(format!("journalctl ended with {status}"))) }
    }
}

impl Drop for Journalctl {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the first line that reports a problem. A file is "truncated" while journald creates it, which is harmless.
fn first_problem(errors: &mut impl BufRead) -> Option<String> {
    let mut lines = std::iter::from_fn(|| errors.by_ref().take(WARNING_BYTES_MAX).lines().next()?.ok());
    lines.find(|line| !line.contains("is truncated"))
}

/// Maximum decoded entries that wait for a poll. At the limit, `journalctl` blocks.
const QUEUED_MAX: usize = 32;
const WARNING_BYTES_MAX: u64 = 512;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_file_is_no_problem_and_hides_none() {
        let truncated = "Journal file /var/log/journal/1/user-1000.journal is truncated, ignoring file.\n";
        assert_eq!(first_problem(&mut truncated.as_bytes()), None);
        let both = format!("{truncated}Failed to open files\nmore\n");
        assert_eq!(first_problem(&mut both.as_bytes()).as_deref(), Some("Failed to open files"));
    }
}
