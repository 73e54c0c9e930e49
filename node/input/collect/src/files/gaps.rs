//! Reports a pause of collection, and the files that have vanished during it, as records. It must never claim to know how
//! many lines are lost.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use logmesh_base::codec;
use logmesh_base::time::{TimeRange, Timestamp};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::listing::Kind;
use super::{Files, Known, LOST_AFTER, NO_INODE};
use crate::collected::{Collected, Labels, POSITION_VERSION, labels_of};
use crate::containers::{PodLog, docker_mark};
use crate::ended;
use crate::gap::report;
use crate::pods::Container;
use crate::settings::{Format, Settings};
use crate::status::SourceStatus;
use crate::times::between;

/// The pause before this run.
pub(super) struct Pause {
    /// The last stored time at which the previous run has looked at its files. `None` after the first poll.
    from: Option<Timestamp>,
    /// The time of the first poll.
    until: Option<Timestamp>,
    /// The labels of the records that belong to no file.
    labels: Arc<Labels>,
    /// Number of files that were reported.
    reported: usize,
    /// Whether the previous run could store nothing at its end, so that its positions lack the lines that it has seen.
    was_blocked: bool,
}

/// The stored state that a report about a file needs. It is no part of the position, which older releases must read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note {
    /// The labels of a container, which nothing reveals after its deletion.
    pub(super) labels: Labels,
    risk: Risk,
}

/// The meaning of a file's absence at the next start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Risk {
    /// The file may have got further lines.
    #[default]
    Open,
    /// The file is missing already, and not reported yet. It was last read at this time.
    Missed(Timestamp),
    /// The file can get no further lines, or was reported.
    Settled,
}

impl Pause {
    /// Gives the files their notes, and marks those that the first scans must find.
    pub(super) fn restore(
        settings: &Settings,
        known: &mut BTreeMap<u64, Known>,
        stored: &BTreeMap<String, Vec<u8>>,
    ) -> Self {
        let read_at = stored.get(READ_AT_KEY).and_then(|bytes| codec::decode(POSITION_VERSION, bytes).ok());
        let from = known.values().map(|file| file.position.written_after).max().max(read_at);
        let all = HashSet::<String>::from_iter(known.values().map(|file| file.position.log.clone()));
        let mut logs = HashSet::new();
        for (id, file) in known.iter_mut().rev() {
            let note = stored.get(&note_key(*id)).and_then(|bytes| codec::decode(POSITION_VERSION, bytes).ok());
            file.note = note.unwrap_or_default();
            let position = &file.position;
            let is_newest = !position.is_rotated && logs.insert(position.log.clone());
            let may_grow = is_newest && position.stamp.inode != NO_INODE && !ended::has_successor(&position.log, &all);
            file.missed_since = match file.note.risk {
                Risk::Settled => None,
                Risk::Missed(since) => Some(since),
                Risk::Open if position.unread_bytes > 0 && position.stamp.inode != NO_INODE => {
                    Some(position.written_after)
                }
                Risk::Open => may_grow.then(|| position.written_after.max(read_at.unwrap_or(Timestamp::MIN))),
            };
        }
        let labels = settings.labels.clone().into_iter().chain(labels_of([("job", PAUSE_JOB)]));
        Self {
            from,
            until: None,
            labels: Arc::new(labels.collect()),
            reported: 0,
            was_blocked: stored.contains_key(BLOCKED_KEY),
        }
    }
}

impl Files {
    /// Notes which containers have ended, and makes the next poll look at all files and store its time.
    pub(crate) fn handle_stopping(&mut self, ended_pods: &HashSet<String>) {
        for file in self.known.values_mut() {
            let log = Path::new(&file.position.log);
            file.has_ended = match file.format(&self.jobs) {
                Format::Docker => ended::is_docker_stopped(&self.access, log),
                Format::Cri => ended_pods.contains(&ended::name_of(log)),
                Format::Plain => false,
            };
        }
        (self.is_stopping, self.must_scan, self.checked_at) = (true, true, Timestamp::MIN);
    }

    /// Adds the reports that are due, together with the state that keeps them from being repeated.
    pub(super) fn report_gaps(&mut self, now: Timestamp, collected: &mut Collected) {
        let until = *self.pause.until.get_or_insert(now);
        if self.tenants.held.contains("") {
            return;
        }
        let from = self.pause.from.take();
        from.inspect(|from| self.report_pause(*from, now, collected));
        let lost = self.take_lost(now);
        let room = REPORTS_MAX.saturating_sub(self.pause.reported);
        for (id, from) in lost.iter().take(room) {
            let text = format!("{} has vanished, and its last lines may be lost", self.known[id].position.log);
            let part = collected.part(self.known[id].tenant(&self.jobs, &self.tenants));
            part.push(report(self.labels_of(*id, now), "file", &text, (*from, until), now));
            if self.pause.was_blocked {
                part.note_loss(TimeRange { start: (*from).min(until), end: until });
            }
        }
        if let Some(from) = lost.iter().skip(room).map(|(_, from)| *from).min() {
            let text = format!("{} further files have vanished, and their last lines may be lost", lost.len() - room);
            collected.push(report(self.pause.labels.clone(), "files", &text, (from, until), now));
        }
        if let Some((id, _)) = lost.first() {
            let (files, file) = (lost.len(), &self.known[id].position.log);
            warn!(files, file, "files vanished while collection was paused, and no copy found; lines may be lost");
        }
        self.pause.reported += lost.len();
        self.update_notes(collected);
        if from.is_some() || !self.changed.is_empty() || self.is_stopping {
            collected.put_position(READ_AT_KEY.to_owned(), &self.checked_at);
        }
    }

    /// Reports the time in which no process had the files open. Only containers commonly live for less than a pause.
    fn report_pause(&self, from: Timestamp, now: Timestamp, collected: &mut Collected) {
        let until = self.descriptors.since.unwrap_or(now);
        if until <= from {
            return info!("collection continues without a pause");
        }
        info!(seconds_max = between(from, until).as_secs_f32(), "collection continues after a pause");
        if self.known.values().any(|file| file.format(&self.jobs) != Format::Plain) {
            let text = "collection was paused; containers that were created and deleted meanwhile have left no trace";
            collected.push(report(self.pause.labels.clone(), "pause", text, (from, until), now));
        }
    }

    /// Counts the missed files that will not be found any more. Returns one for each log, with the time of its last read.
    fn take_lost(&mut self, now: Timestamp) -> Vec<(u64, Timestamp)> {
        // A file that waits for a descriptor may continue a missed one.
        if self.is_crowded || self.known.values().all(|file| file.missed_since.is_none()) {
            return Vec::new();
        }
        let current = self.known.values().filter(|file| file.kind == Some(Kind::Current));
        let current = HashSet::<String>::from_iter(current.map(|file| file.position.log.clone()));
        let mut lost = HashMap::new();
        for (id, file) in self.known.iter_mut().filter(|(_, file)| file.missed_since.is_some()) {
            if file.is_held(&self.jobs, &self.tenants) {
                continue;
            }
            let log = Path::new(&file.position.log);
            let is_container = file.format(&self.jobs) != Format::Plain;
            let is_late = file.gone_since.is_some_and(|since| between(since, now) >= LOST_AFTER);
            // A deleted pod does not return. Other files may be on a disk that is not mounted yet.
            let is_removed = || {
                let [own, above] = [1, 3].map(|steps| log.ancestors().nth(steps));
                own.is_some_and(is_absent) && above.is_some_and(|above| above.ends_with("pods") && above.exists())
            };
            if !(is_late || (is_container && file.gone_since.is_some() && is_removed())) {
                continue;
            }
            let Some(since) = file.missed_since.take().filter(|_| file.job.is_some()) else { continue };
            // A file that still exists is excluded now, or cannot be read.
            if current.contains(&file.position.log) || is_absent(log) {
                lost.entry(file.position.log.clone()).or_insert((*id, since));
            }
        }
        lost.retain(|_, (id, _)| {
            self.container_of(&self.known[id], now).is_none_or(|container| !container.is_excluded)
        });
        lost.values().filter_map(|(id, _)| self.known[id].job).for_each(|job| self.statuses[job].gaps += 1);
        lost.into_values().collect()
    }

    pub(super) fn container_of(&self, file: &Known, now: Timestamp) -> Option<Container> {
        let log = PodLog::parse(&file.position.log).filter(|_| file.format(&self.jobs) == Format::Cri)?;
        Some(self.pods.as_ref()?.find(&log, now, now).pod.container(log.container))
    }

    /// Returns the labels that the lines of a file had.
    pub(super) fn labels_of(&self, id: u64, now: Timestamp) -> Arc<Labels> {
        let file = &self.known[&id];
        let (job, log) = (&self.jobs[file.job.expect("only files of a job are reported")], &file.position.log);
        let mut labels = file.note.labels.clone();
        if labels.is_empty() {
            labels = labels_of([("job", &job.name), ("filename", log)]);
            let further = match job.format {
                Format::Plain => None,
                Format::Docker => docker_mark(log),
                Format::Cri => self.container_of(file, now).map(|container| container.labels),
            };
            labels.extend(PodLog::parse(log).filter(|_| job.format == Format::Cri).iter().flat_map(PodLog::labels));
            labels = further.into_iter().flatten().chain(labels).chain(job.labels.clone()).collect();
        }
        // Stages can change labels, but must not change or drop the report.
        let mut probe = report(Arc::new(labels), "", "", (now, now), now);
        job.stages.apply(&mut probe, &mut None, now, &mut SourceStatus::default());
        probe.labels
    }

    fn update_notes(&mut self, collected: &mut Collected) {
        for (id, file) in self.known.iter_mut().filter(|(_, file)| !file.is_held(&self.jobs, &self.tenants)) {
            let is_gone = file.kind.is_none() && !self.is_crowded;
            let is_over = match &file.reader {
                Some(reader) => file.is_idle() && (file.has_ended || (is_gone && reader.is_deleted)),
                None => is_gone || (file.has_ended && file.position.unread_bytes == 0),
            };
            let risk = file.missed_since.map_or(if is_over { Risk::Settled } else { Risk::Open }, Risk::Missed);
            let is_container = file.format(&self.jobs) != Format::Plain;
            let reader = file.reader.as_ref().filter(|_| is_container && file.note.labels.is_empty());
            let labels = reader.and_then(|reader| reader.known_labels());
            if labels.is_some() || risk != file.note.risk {
                file.note = Note { labels: labels.unwrap_or_else(|| std::mem::take(&mut file.note.labels)), risk };
                collected.part(file.tenant(&self.jobs, &self.tenants)).put_position(note_key(*id), &file.note);
            }
        }
    }
}

/// Returns the key of a file's note.
pub(super) fn note_key(id: u64) -> String {
    format!("collect/note/{id}")
}

pub(super) fn is_absent(path: &Path) -> bool {
    path.metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// The key of the last time at which all open files were checked.
const READ_AT_KEY: &str = "collect/read_at";
/// The key that exists from a refusal of collected records until all is stored again. It is written without them.
pub const BLOCKED_KEY: &str = "collect/blocked";
/// The label `job` of the reports that belong to no file.
const PAUSE_JOB: &str = "logmesh-collect";
/// Maximum files that get a report of their own after one start. The others share one.
const REPORTS_MAX: usize = 1000;
