//! Follows the files of all jobs by polling. `scan` decides which files are open, and this module reads them in turn.

mod candidate;
mod content;
mod dating;
mod descriptors;
mod gaps;
pub(crate) mod inherited;
mod lines;
mod listing;
mod losses;
mod position;
mod reader;
mod rewriting;
mod scan;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::time::Duration;

use logmesh_base::codec;
use logmesh_base::time::Timestamp;
use tracing::warn;

pub(crate) use self::descriptors::Descriptors;
pub use self::gaps::BLOCKED_KEY;
use self::gaps::{Note, Pause, note_key};
use self::listing::{Directories, Kind, describe};
use self::losses::{Loss, unread_from};
use self::position::{Position, Stamp};
use self::reader::{Context, Reader, State};
use self::rewriting::{Earlier, Sequel};
use crate::access::Access;
use crate::collected::{Collected, OwnLimit, POLL_BYTES, POSITION_VERSION};
use crate::containers::PodLog;
use crate::job::Job;
use crate::pods::{Pods, Verdict};
use crate::settings::{Format, Start};
use crate::sources::Sources;
use crate::status::SourceStatus;
use crate::tenants::Tenants;
use crate::times::between;

/// The files of all jobs.
pub(crate) struct Files {
    access: Access,
    jobs: Vec<Job>,
    /// The counters and the problem of each job.
    statuses: Vec<SourceStatus>,
    /// The jobs that run for the first time.
    new_jobs: BTreeSet<usize>,
    /// The configured jobs that have never found a file with their present globs.
    empty_jobs: BTreeSet<usize>,
    start: Start,
    pods: Option<Pods>,
    pub(crate) tenants: Tenants,
    own: OwnLimit,
    open_max: usize,
    known: BTreeMap<u64, Known>,
    next_id: u64,
    /// The files whose positions have changed or were removed since the last poll.
    changed: BTreeSet<u64>,
    /// Files that are not read because they are copies, each with its original.
    copies: HashMap<Stamp, u64>,
    /// The inodes of files that are either copies or logs of their own, each with the time at which it was found.
    undecided: HashMap<(u64, u64), Timestamp>,
    directories: Directories,
    /// The time of the first scan, or the last known time of the previous run. Files created later have no history.
    watched_since: Option<Timestamp>,
    /// The time at which the positions of all open files were last stored.
    saved_at: Timestamp,
    /// Whether the next check must scan even if no directory has changed.
    must_scan: bool,
    scanned_at: Timestamp,
    checked_at: Timestamp,
    /// The file with which the next poll begins.
    turn: u64,
    /// Whether no run will follow.
    is_ending: bool,
    /// Whether the node stops, so that each poll stores its time.
    is_stopping: bool,
    /// Whether the last scan has left files with unread lines closed, because too many are open.
    is_crowded: bool,
    descriptors: Descriptors,
    pause: Pause,
}

/// A file with a position. It may be open, closed or gone.
struct Known {
    position: Position,
    /// The index of the job. `None` if the job is no longer configured.
    job: Option<usize>,
    reader: Option<Box<Reader>>,
    /// The result of the last scan. `None` if it has not found the file.
    kind: Option<Kind>,
    /// The name under which a scan has last found the file.
    path: PathBuf,
    /// The reason why the end of a compressed file could not be read.
    damage: Option<String>,
    /// The time of the last read, if the file could get further lines when the node stopped, and has not been found since.
    missed_since: Option<Timestamp>,
    /// Whether the container of the file has ended. This is known only during a stop.
    has_ended: bool,
    /// Whether the file was truncated while the node could store nothing, and may have had lines that no check has seen.
    is_truncated_blindly: bool,
    note: Note,
    gone_since: Option<Timestamp>,
    behind_since: Option<Timestamp>,
    /// Bytes that the last poll has read, until they are stored.
    storing_bytes: u64,
}

impl Files {
    pub(crate) fn new(sources: Sources, positions: &BTreeMap<String, Vec<u8>>) -> Self {
        let Sources { ref settings, host, jobs, pods, descriptors } = sources;
        let restore = |(key, bytes): (&String, &Vec<u8>)| {
            let id: u64 = key.strip_prefix(FILE_PREFIX)?.parse().ok()?;
            let position = Position::decode(key, bytes)?;
            let damage = positions.get(&damage_key(id)).and_then(|bytes| codec::decode(POSITION_VERSION, bytes).ok());
            let damage = damage.filter(|(stamp, _): &(Stamp, String)| *stamp == position.stamp).map(|(_, why)| why);
            Some((id, Known { damage, ..Known::new(jobs.iter().position(|job| job.name == position.job), position) }))
        };
        let is_empty = |job: &Job| !job.is_built_in && !positions.contains_key(&found_key(job));
        let mut known: BTreeMap<u64, Known> = positions.iter().filter_map(restore).collect();
        pods.iter().for_each(|pods| pods.restore(positions));
        let pause = Pause::restore(settings, &mut known, positions);
        // Only the file of a pod that the API server has reported gets labels.
        let labelled = known.values().filter(|file| !file.note.labels.is_empty() && file.format(&jobs) == Format::Cri);
        for log in labelled.filter_map(|file| PodLog::parse(&file.position.log)) {
            pods.iter().for_each(|pods| pods.recall(&log));
        }
        Self {
            access: Access::new(&host.data),
            statuses: jobs.iter().map(|job| SourceStatus { name: job.name.clone(), ..Default::default() }).collect(),
            new_jobs: (0..jobs.len()).filter(|at| !positions.contains_key(&job_key(&jobs[*at]))).collect(),
            empty_jobs: (0..jobs.len()).filter(|at| is_empty(&jobs[*at])).collect(),
            jobs,
            start: settings.start,
            pods,
            tenants: Tenants::new(settings),
            own: OwnLimit::new(settings),
            open_max: settings.open_files_max,
            next_id: known.last_key_value().map_or(0, |(id, _)| id + 1),
            watched_since: known.values().map(|file| file.position.written_after).max(),
            saved_at: Timestamp::MIN,
            known,
            changed: BTreeSet::new(),
            copies: HashMap::new(),
            undecided: HashMap::new(),
            directories: Directories::default(),
            must_scan: true,
            scanned_at: Timestamp::MIN,
            checked_at: Timestamp::MIN,
            turn: 0,
            is_ending: false,
            is_stopping: false,
            is_crowded: false,
            descriptors,
            pause,
        }
    }

    /// Adds new records and all positions that have changed.
    pub(crate) fn poll(&mut self, now: Timestamp, collected: &mut Collected) {
        self.check(now);
        let in_turn = self.known.range(self.turn..).chain(self.known.range(..self.turn));
        let is_due = |file: &Known| file.has_work() && !file.is_held(&self.jobs, &self.tenants);
        let due: Vec<u64> = in_turn.filter(|(_, file)| is_due(file)).map(|(id, _)| *id).collect();
        for id in due {
            if collected.bytes() >= POLL_BYTES {
                (self.turn, collected.has_more) = (id, true);
                break;
            }
            if self.take_over(now, id) && self.resume(now, id) {
                let from = unread_from(&self.known[&id].position);
                let loss = self.read(now, id, collected);
                loss.into_iter().for_each(|loss| self.report_loss((id, loss), (from, now), now, collected));
            }
        }
        if between(self.saved_at, now) >= SAVE_INTERVAL {
            self.saved_at = now;
            self.changed.extend(self.known.iter().filter(|(_, file)| file.reader.is_some()).map(|(id, _)| id));
        }
        self.limit_deleted(|reader| reader.verdict == Verdict::Pending);
        self.report_unread(now, collected);
        self.report_gaps(now, collected);
        for id in std::mem::take(&mut self.changed) {
            let file = self.known.get(&id);
            let tenant = file.map_or("", |file| file.tenant(&self.jobs, &self.tenants));
            if self.tenants.held.contains(tenant) {
                self.changed.insert(id);
                continue;
            }
            let position = file.map(|file| file.position.encode());
            match file {
                None => collected.positions.extend([note_key(id), damage_key(id)].map(|key| (key, Vec::new()))),
                Some(Known { damage: Some(damage), position, .. }) => {
                    collected.part(tenant).put_position(damage_key(id), &(position.stamp, damage));
                }
                Some(_) => {}
            }
            collected.part(tenant).positions.push((format!("{FILE_PREFIX}{id}"), position.unwrap_or_default()));
        }
        if self.tenants.held.contains("") {
            return;
        }
        self.pods.iter().for_each(|pods| pods.save(collected));
        for job in std::mem::take(&mut self.new_jobs) {
            collected.put_position(job_key(&self.jobs[job]), &());
        }
        for job in self.empty_jobs.extract_if(.., |job| self.statuses[*job].files > Some(0)) {
            collected.put_position(found_key(&self.jobs[job]), &());
        }
    }

    pub(crate) fn handle_stored(&mut self) {
        for file in self.known.values_mut().filter(|file| !file.is_held(&self.jobs, &self.tenants)) {
            file.storing_bytes = 0;
            file.behind_since = file.behind_since.filter(|_| file.lag_bytes() > 0 || file.is_losing());
        }
    }

    pub(crate) fn handle_ending(&mut self) {
        if !std::mem::replace(&mut self.is_ending, true) {
            (self.must_scan, self.checked_at) = (true, Timestamp::MIN);
        }
    }

    /// Opens new files, and closes deleted ones beyond their limit, because these may be the reason for a full disk.
    pub(crate) fn handle_blocked(&mut self, now: Timestamp) {
        self.check(now);
        for file in self.known.values_mut().filter(|file| file.state() == Some(State::Truncated)) {
            file.is_truncated_blindly = true;
            file.behind_since.get_or_insert(now);
        }
        self.limit_deleted(|_| true);
    }

    /// Closes the deleted files beyond their limit, among those that cannot be read now.
    fn limit_deleted(&mut self, is_waiting: fn(&Reader) -> bool) {
        let mut held_bytes = 0;
        let is_deleted = |file: &&mut Known| file.reader.as_ref().is_some_and(|it| it.is_deleted && is_waiting(it));
        for file in self.known.values_mut().rev().filter(is_deleted) {
            held_bytes += file.position.stamp.bytes;
            if held_bytes > DELETED_BYTES_MAX || file.position.unread_bytes == 0 {
                file.reader = None;
            }
        }
    }

    pub(crate) fn status(&self, now: Timestamp) -> impl Iterator<Item = SourceStatus> {
        let mut statuses = self.statuses.clone();
        for file in self.known.values() {
            if let (Some(damage), Some(job), Some(_)) = (&file.damage, file.job, file.kind) {
                let problem =
                    || format!("cannot read the end of {}: {damage}; replace or delete it", file.path.display());
                statuses[job].problem.get_or_insert_with(problem);
            }
            let (Some(job), Some(since)) = (file.job, file.behind_since) else { continue };
            let status = &mut statuses[job];
            *status.lag_bytes.get_or_insert(0) += file.lag_bytes();
            status.lag_seconds = status.lag_seconds.max(between(since, now).as_secs());
        }
        for job in &self.empty_jobs {
            let (status, paths) = (&mut statuses[*job], &self.jobs[*job].typed_paths);
            if status.files == Some(0) && status.problem.is_none() {
                let advice = "check the paths, the exclusions, and whether an earlier job has these files";
                status.problem = Some(format!("it has never found a file at {paths}; {advice}"));
                status.reads_all = true;
            }
        }
        statuses.into_iter().zip(&self.jobs).filter_map(|(mut status, job)| {
            let is_used = status.files > Some(0) || status.records > 0 || status.gaps > 0;
            let pods = self.pods.as_ref().filter(|_| is_used && job.format == Format::Cri);
            if let Some(problem) = pods.filter(|_| status.problem.is_none()).and_then(|pods| pods.problem()) {
                let mut readers = self.known.values().filter_map(|file| file.reader.as_ref());
                (status.problem, status.reads_all) = (Some(problem), readers.all(|it| it.verdict != Verdict::Pending));
            }
            (is_used || !job.is_built_in || status.problem.is_some()).then_some(status)
        })
    }

    /// Looks for changes: in active files at every call, and in other files and in directories once per interval.
    pub(crate) fn check(&mut self, now: Timestamp) {
        let is_due = between(self.checked_at, now) >= CHECK_INTERVAL;
        for file in self.known.values_mut() {
            let Some(reader) = &mut file.reader else { continue };
            let is_active = between(reader.changed_at, now) < ACTIVE_DURATION;
            // The next read reports the error.
            if (is_due || is_active) && reader.check(now, &mut file.position).is_err() {
                reader.state = State::Behind;
            }
            self.must_scan |= reader.state == State::Truncated;
            if file.lag_bytes() > 0 {
                file.behind_since.get_or_insert(now);
            }
        }
        if !is_due {
            return;
        }
        self.checked_at = now;
        let has_changed = self.directories.have_changed();
        if has_changed || self.must_scan || between(self.scanned_at, now) >= SCAN_INTERVAL {
            // The time of a directory is coarse, so a change during this scan may not alter it. Scan once more.
            (self.must_scan, self.scanned_at) = (has_changed || self.scanned_at == Timestamp::MIN, now);
            self.scan(now);
        }
    }

    fn read(&mut self, now: Timestamp, id: u64, collected: &mut Collected) -> Option<Loss> {
        let file = self.known.get_mut(&id)?;
        let (reader, job) = (file.reader.as_mut()?, file.job?);
        let (position, status) = (&mut file.position, &mut self.statuses[job]);
        let (offsets, unread_bytes) = (position.offsets, position.unread_bytes);
        let (job, access, pods) = (&self.jobs[job], &self.access, self.pods.as_ref());
        let collected = collected.part(self.tenants.of(job, &position.log));
        let mut context =
            Context { now, is_ending: self.is_ending, job, access, pods, own: &mut self.own, status, collected };
        let outcome = reader.read(&mut context, position, file.kind);
        file.storing_bytes = unread_bytes.saturating_sub(position.unread_bytes);
        if (offsets, unread_bytes) != (position.offsets, position.unread_bytes) {
            self.changed.insert(id);
        }
        let loss = reader.take_loss();
        match (outcome, reader.state) {
            (Ok(()), State::Behind | State::AtEnd) => return loss,
            (Ok(()), State::Done) => {
                file.damage = reader.damage().filter(|_| position.unread_bytes == 0).map(str::to_owned);
                self.must_scan |= file.kind.is_none();
            }
            (Ok(()), State::Truncated) => {
                count_truncation(status, &position.log);
                (file.kind, self.must_scan) = (None, true);
            }
            (Err(error), _) => status.problem = Some(describe(&file.path, &error)),
        }
        if reader.is_deleted || reader.state == State::Truncated {
            // The inode may now get other lines that look the same.
            position.stamp.inode = NO_INODE;
            self.changed.insert(id);
        }
        file.reader = None;
        loss
    }

    /// Moves unfinished lines to a container's new file, because runtimes can rotate between the fragments of a line.
    /// Returns false if the file must wait until the earlier ones are read.
    fn take_over(&mut self, now: Timestamp, id: u64) -> bool {
        let file = &self.known[&id];
        let is_container = file.job.is_some_and(|job| self.jobs[job].format != Format::Plain);
        if !is_container
            || file.position.unread_bytes == 0
            || !file.reader.as_ref().is_some_and(|reader| reader.is_at_start())
        {
            return true;
        }
        let log = file.position.log.clone();
        let mut files: Vec<_> =
            self.known.iter_mut().filter(|(_, file)| file.reader.is_some() && file.position.log == log).collect();
        files.sort_by_key(|(_, file)| (file.kind == Some(Kind::Current), file.position.stamp.modified));
        let at = files.iter().position(|(other, _)| **other == id).expect("the file is open");
        let [.., (earlier_id, earlier), (_, file)] = &mut files[..=at] else { return true };
        let (Some(from), Some(to)) = (&mut earlier.reader, &mut file.reader) else { return true };
        if from.check(now, &mut earlier.position).is_ok() && from.state == State::Behind {
            return false;
        }
        to.take_over(from, &mut earlier.position);
        self.changed.insert(**earlier_id);
        true
    }

    /// Skips the lines that a new file has in common with the one that it replaces. Returns false if the file must wait.
    fn resume(&mut self, now: Timestamp, id: u64) -> bool {
        let file = &self.known[&id];
        let (Some(job), Some(reader)) = (file.job.map(|job| &self.jobs[job]), &file.reader) else { return true };
        let is_unread = !file.has_read() && reader.state == State::Behind && file.position.unread_bytes > 0;
        if !is_unread || file.kind != Some(Kind::Current) || job.format != Format::Plain {
            return true;
        }
        let (log, may_wait) =
            (file.position.log.clone(), between(reader.opened_at, now) < REWRITE_WAIT && !self.is_ending);
        let mut files = self.known.range_mut(..=id).rev().filter(|(_, file)| file.position.log == log);
        let (Some((_, file)), Some((earlier_id, earlier))) = (files.next(), files.find(|(_, file)| file.is_replaced()))
        else {
            return true;
        };
        if may_wait && earlier.reader.is_some() && earlier.position.unread_bytes > 0 {
            return false;
        }
        let is_recent = earlier.gone_since.is_none_or(|since| between(since, now) < REWRITE_WAIT);
        let reader = file.reader.as_mut().expect("the file is open");
        match reader.resume(job, now, &mut file.position, Earlier { position: &earlier.position, is_recent }) {
            Ok(Sequel::ContinuesAt(_)) => {
                (earlier.missed_since, earlier.position.unread_bytes, earlier.is_truncated_blindly) = (None, 0, false);
                if earlier.reader.is_none() {
                    // The next version of the file can get this inode, and must not continue at the older position.
                    earlier.position.stamp.inode = NO_INODE;
                }
                self.changed.extend([id, *earlier_id]);
                true
            }
            Ok(Sequel::Undecided) => self.is_ending,
            // The read reports the error.
            Ok(Sequel::New) | Err(_) => true,
        }
    }
}

impl Known {
    fn new(job: Option<usize>, position: Position) -> Self {
        Self {
            position,
            job,
            reader: None,
            kind: None,
            path: PathBuf::new(),
            damage: None,
            missed_since: None,
            has_ended: false,
            is_truncated_blindly: false,
            note: Note::default(),
            gone_since: None,
            behind_since: None,
            storing_bytes: 0,
        }
    }

    fn state(&self) -> Option<State> {
        self.reader.as_ref().map(|reader| reader.state)
    }

    fn tenant(&self, jobs: &[Job], tenants: &Tenants) -> &str {
        self.job.map_or("", |job| tenants.of(&jobs[job], &self.position.log))
    }

    fn is_held(&self, jobs: &[Job], tenants: &Tenants) -> bool {
        !tenants.held.is_empty() && tenants.held.contains(self.tenant(jobs, tenants))
    }

    fn format(&self, jobs: &[Job]) -> Format {
        self.job.map_or(Format::Plain, |job| jobs[job].format)
    }

    fn has_read(&self) -> bool {
        self.position.fingerprint.tail().1 > 0
    }

    /// Returns whether lines were read from the file, and it was then truncated or deleted without a rotation.
    fn is_replaced(&self) -> bool {
        let is_gone = self.reader.as_ref().is_none_or(|reader| reader.is_deleted || reader.state == State::Truncated);
        is_gone && self.kind.is_none() && !self.position.is_rotated && self.has_read()
    }

    fn has_work(&self) -> bool {
        self.reader.is_some() && !(self.is_idle() && self.kind == Some(Kind::Current))
    }

    fn is_idle(&self) -> bool {
        self.state() == Some(State::AtEnd) && self.position.unread_bytes == 0
    }

    /// Returns the bytes that wait to be stored. An unfinished record at the end waits for its writer and does not count.
    fn lag_bytes(&self) -> u64 {
        self.storing_bytes + if self.state() == Some(State::Behind) { self.position.unread_bytes } else { 0 }
    }
}

fn count_truncation(status: &mut SourceStatus, log: &str) {
    status.truncations += 1;
    if status.truncations.is_power_of_two() {
        let count = status.truncations;
        warn!(file = log, count, "file truncated; lines written just before can be lost, so rotate it by renaming");
    }
}

fn job_key(job: &Job) -> String {
    format!("{JOB_PREFIX}{}", job.name)
}

/// Returns the key that exists once the globs of a job have matched a file.
fn found_key(job: &Job) -> String {
    format!("{FOUND_PREFIX}{}", &blake3::hash(format!("{} {}", job.name, job.typed_paths).as_bytes()).to_hex()[..16])
}

/// Returns the key of the damage of a compressed file, which is not read again after a restart.
fn damage_key(id: u64) -> String {
    format!("{DAMAGE_PREFIX}{id}")
}

pub(crate) const FILE_PREFIX: &str = "collect/file/";
pub(crate) const JOB_PREFIX: &str = "collect/job/";
pub(crate) const FOUND_PREFIX: &str = "collect/found/";
pub(crate) const DAMAGE_PREFIX: &str = "collect/damage/";
/// The inode in the position of a file that the node saw being deleted or truncated.
const NO_INODE: (u64, u64) = (0, 0);
/// The interval at which the positions of quiet files are stored. After a restart, they bound the age of new lines.
const SAVE_INTERVAL: Duration = Duration::from_secs(3600);
/// The interval at which directories and quiet files are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a file is checked at every poll after a change.
const ACTIVE_DURATION: Duration = Duration::from_secs(5);
/// The interval of scans while no directory changes. They notice new permissions, and closed files that have grown.
const SCAN_INTERVAL: Duration = Duration::from_secs(30);
/// How long a file must be gone, without a copy, before its lines count as lost.
const LOST_AFTER: Duration = Duration::from_secs(20);
/// Maximum time that a program takes to write its file again. A guess.
const REWRITE_WAIT: Duration = Duration::from_secs(10);
/// Maximum size of the deleted files that stay open while nothing can be stored. The oldest are closed and count as lost.
const DELETED_BYTES_MAX: u64 = 1 << 30;
