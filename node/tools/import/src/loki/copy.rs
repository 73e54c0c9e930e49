//! Pushes the pages from Loki to the node, and records the progress after each. The next page is read meanwhile.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use logmesh_api::push::RecordCounts;
use logmesh_client::Failure;
use logmesh_client::loki_push::{self, Rejections, StreamBody};
use logmesh_client::output::{human_count, stderr, warn};
use logmesh_client::retry::{self, Retry};

use super::checks::Mesh;
use super::page::Entry;
use super::pages::Pages;
use super::reader::{Reader, show_time};
use super::state::{Progress, StateFile, Tally};

/// Copies the entries of one tenant.
pub(super) struct Copier<'a> {
    pub(super) mesh: &'a Mesh,
    pub(super) file: &'a StateFile,
    pub(super) allows_loss: bool,
    pub(super) retry_for: Duration,
}

/// Shows the progress as a bar in a terminal, and otherwise as a line now and then.
struct Display {
    bar: Option<ProgressBar>,
    shown: Instant,
}

impl Copier<'_> {
    /// Copies the rest of the range. After an interruption, a page may be pushed twice; queries count its entries once.
    pub(super) fn run(&self, source: Reader, progress: &mut Progress) -> Result<(), Failure> {
        self.file.save(progress)?;
        let (mut pages, (sender, batches)) = (Pages::new(source, progress), sync_channel(0));
        thread::spawn(move || while sender.send(pages.read()).is_ok() {});
        let (mut display, mut tally) = (Display::new(), progress.tally);
        while let Some(batch) = batches.recv().expect("the reader ends after the receiver")? {
            if !self.allows_loss {
                batch.entries.iter().try_for_each(|entry| self.mesh.check_fit(entry)).map_err(|why| inexact(&why))?;
            }
            for entries in requests(&batch.entries) {
                self.push(entries, &mut tally)?;
            }
            if let Some(next) = batch.next {
                (progress.position, progress.tally) = (next, tally);
                self.file.save(progress)?;
                display.show(progress);
            }
        }
        Ok(())
    }

    fn push(&self, entries: &[Entry], tally: &mut Tally) -> Result<(), Failure> {
        let (client, body) = (self.mesh.client(), encode(entries));
        let headers = [&self.mesh.headers()[..], &[("content-type", "application/x-protobuf")]].concat();
        let (mut retry, mut has_warned) = (Retry::new(self.retry_for), false);
        let answer = loop {
            let outcome = client.post("/loki/api/v1/push", &[], &headers, &body);
            let Some(pause) = retry.pause_after(&outcome) else { break outcome? };
            if pause >= NOTICED_PAUSE && !std::mem::replace(&mut has_warned, true) {
                warn(&format!("{}; waiting", retry::reason(client, &outcome)));
            }
            thread::sleep(pause);
        };
        let rejections =
            Rejections::of(&answer).ok_or_else(|| client.refused(answer.status.as_u16(), &answer.text()))?;
        let (sent, rejected) = (entries.len() as u64, rejections.count);
        let counts =
            answer.records.unwrap_or(RecordCounts { stored: sent.saturating_sub(rejected), ..RecordCounts::default() });
        let dropped = sent.saturating_sub(counts.stored + rejected);
        if (rejected > 0 && tally.rejected == 0) || (counts.adapted > 0 && tally.adapted == 0) || !self.allows_loss {
            match (rejected + counts.adapted, dropped) {
                (0, 0) => {}
                (0, _) => return Err(inexact("a rule of the mesh drops entries; `logmesh rules list` shows it")),
                _ if self.allows_loss => warn(&answer.text()),
                _ => return Err(inexact(&format!("the node says: {}", answer.text()))),
            }
        }
        tally.stored += counts.stored;
        tally.rejected += rejected;
        tally.dropped += dropped;
        tally.adapted += counts.adapted;
        Ok(())
    }
}

impl Display {
    fn new() -> Self {
        let style = || ProgressStyle::with_template("{bar:40} {msg}, {eta} left").expect("the template is well formed");
        Self {
            bar: io::stderr().is_terminal().then(|| ProgressBar::new(100).with_style(style())),
            shown: Instant::now(),
        }
    }

    fn show(&mut self, progress: &Progress) {
        let (percent, count) = (progress.percent(), human_count(progress.tally.stored));
        let text = format!("{percent} %, {count} entries, at {:.19}Z", show_time(progress.position.nanos));
        if let Some(bar) = &self.bar {
            bar.set_position(percent);
            bar.set_message(text);
        } else if self.shown.elapsed() >= LINE_INTERVAL {
            self.shown = Instant::now();
            let _ = writeln!(stderr(), "{text}");
        }
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

fn inexact(why: &str) -> Failure {
    Failure::NotDone(format!(
        "stopped, because the copy would not be exact: {why}. Remove the cause, or add --allow-loss"
    ))
}

/// Divides entries into pushes.
fn requests(entries: &[Entry]) -> impl Iterator<Item = &[Entry]> {
    let mut bytes = 0;
    entries.split_inclusive(move |entry| {
        let metadata: usize = entry.metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
        bytes += (entry.line.len() + metadata).max(PUSH_BYTES / PUSH_ENTRIES_MAX);
        let is_full = bytes >= PUSH_BYTES;
        bytes = if is_full { 0 } else { bytes };
        is_full
    })
}

fn encode(entries: &[Entry]) -> Vec<u8> {
    let encode_stream = |entries: &[Entry]| {
        let labels: Vec<_> = entries[0].labels.iter().map(|(name, value)| (name, value.clone())).collect();
        let mut stream = StreamBody::new(&labels);
        entries.iter().for_each(|entry| stream.add_with(entry.nanos, entry.line.as_bytes(), entry.sent_metadata()));
        stream
    };
    loki_push::body(&entries.chunk_by(|a, b| Arc::ptr_eq(&a.labels, &b.labels)).map(encode_stream).collect::<Vec<_>>())
}

/// The size at which a push is sent.
const PUSH_BYTES: usize = 2 << 20;
/// Maximum entries of a push, which is below the default of `limits.streams_max`.
const PUSH_ENTRIES_MAX: usize = 8192;
/// The shortest pause that the user is told about.
const NOTICED_PAUSE: Duration = Duration::from_secs(3);
const LINE_INTERVAL: Duration = Duration::from_secs(10);
