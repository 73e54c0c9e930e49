//! Sends objects to the mesh until its inventory shows their batches on all their holders.

use std::collections::BTreeMap;

use logmesh_api::transfer::{Batches, Inventory, Keeping};
use logmesh_client::Failure;
use logmesh_client::time::now;
use logmesh_protocol::archive::Hour;
use logmesh_protocol::segment::{Class, Window};
use logmesh_store::object::{Footer, Object};
use parking_lot::Mutex;

use super::archive::Archiving;
use super::choose::Selection;
use crate::link::{Link, Setback};
use crate::manifest::Entry;
use crate::site::{Contents, Fault, Site};
use crate::work::{Progress, in_parallel};

/// A restore of objects.
pub struct Sending<'a> {
    /// The mesh to fill.
    pub link: &'a Link,
    /// The location to read.
    pub site: &'a Site,
    /// Its files.
    pub contents: &'a Contents,
    /// Counts what is sent.
    pub progress: &'a Progress,
    /// Empty for all.
    pub tenants: &'a [String],
    /// The records that it should bring.
    pub selection: &'a Selection,
    /// The hours that the mesh keeps.
    pub keeping: &'a BTreeMap<Class, Keeping>,
    /// The decision about the archive, which applies when all objects are sent.
    pub archiving: &'a Archiving,
}

/// An object, and what has become of it.
pub struct Job {
    /// The object.
    pub entry: Entry,
    /// The batches that the mesh must have. Sending tells which of them belong to the tenants, and are intact.
    pub wanted: Batches,
    /// Why it is not whole.
    pub fault: Option<Fault>,
    is_sent: bool,
    has_failed: bool,
}

impl Sending<'_> {
    /// Returns the jobs, and why answers of the mesh are incomplete at the end.
    pub fn run(&self, objects: Vec<Entry>) -> Result<(Vec<Job>, Vec<String>), Failure> {
        let job =
            |entry: Entry| Job { wanted: entry.batches.clone(), entry, fault: None, is_sent: false, has_failed: false };
        let (mut jobs, mut patience) = (Vec::from_iter(objects.into_iter().map(job)), self.link.patience());
        let (mut has_begun, mut has_ended) = (false, false);
        loop {
            let inventory = self.progress.time("list", || self.link.insist(Link::inventory_for_restore))?;
            let sent = jobs.iter().filter(|job| job.is_sent).count();
            let mut due: Vec<&mut Job> = jobs.iter_mut().filter(|job| self.is_due(job, &inventory)).collect();
            if !std::mem::replace(&mut has_begun, true) {
                self.announce(&due)?;
            }
            if due.is_empty() {
                // A mesh that waits for the end of the restore has a gap until then.
                if !std::mem::replace(&mut has_ended, true) {
                    self.archiving.end(self.link)?;
                    if !inventory.gaps.is_empty() {
                        continue;
                    }
                }
                if inventory.gaps.is_empty() || !patience.wait(&inventory.gaps.join("; ")) {
                    let unfinished = self.conclude(&jobs, &inventory)?;
                    return Ok((jobs, [inventory.gaps, unfinished].concat()));
                }
                continue;
            }
            // The newest records come first, because people wait for them.
            due.sort_by_key(|job| (job.has_failed, std::cmp::Reverse(job.entry.name.window)));
            self.progress.expect(due.iter().filter(|job| !job.is_sent).map(|job| job.entry.bytes).sum());
            let (is_repetition, problem) = (due.iter().all(|job| job.is_sent), Mutex::new(None));
            let outcome = in_parallel(due, |job| self.send(job, &problem));
            if jobs.iter().filter(|job| job.is_sent).count() > sent {
                patience.renew();
            }
            let failure = match (outcome, problem.into_inner()) {
                (Err(Setback::Lasting(failure)), _) => return Err(failure),
                (Err(Setback::Passing(failure)), _) => failure,
                (Ok(()), Some(why)) => Failure::NotDone(why),
                (Ok(()), None) if is_repetition => {
                    Failure::NotDone("the mesh does not show all records yet".to_owned())
                }
                (Ok(()), None) => continue,
            };
            if !patience.wait(&failure.to_string()) {
                return Err(failure);
            }
        }
    }

    /// Returns the class of an object if the mesh would delete the object's hour.
    pub fn refusing(&self, entry: &Entry) -> Option<&Keeping> {
        self.refusing_hour(Hour { class: entry.name.class, window: entry.name.window })
    }

    pub(super) fn refusing_hour(&self, hour: Hour) -> Option<&Keeping> {
        self.keeping.get(&hour.class).filter(|keeping| {
            let unexpired_from = keeping.unexpired_from.max(Window::of(now().saturating_sub(keeping.life)));
            hour.window < unexpired_from.max(keeping.unevicted_from)
        })
    }

    fn is_due(&self, job: &Job, inventory: &Inventory) -> bool {
        let is_archived =
            job.is_sent && inventory.archived.contains_key(&(job.entry.name.class, job.entry.name.window));
        !is_archived && self.refusing(&job.entry).is_none() && !job.wanted.without(&inventory.copied).is_empty()
    }

    /// If a holder fails, notes the `problem`, and lets the other holders get the other objects. Ends the round when an object
    /// fails again.
    fn send(&self, job: &mut Job, problem: &Mutex<Option<String>>) -> Result<(), Setback> {
        let Some(bytes) = self.read(job)?.filter(|_| self.refusing(&job.entry).is_none()) else {
            job.wanted = Batches::default();
            return Ok(());
        };
        let report = self.progress.time("store", || self.link.store(&job.entry.name, &bytes, self.tenants))?;
        if !report.problems.is_empty() {
            let why = format!("not all copies were stored: {}", report.problems.join("; "));
            if std::mem::replace(&mut job.has_failed, true) {
                return Err(Setback::passing(why));
            }
            *problem.lock() = Some(logmesh_client::output::printable(&why));
            return Ok(());
        }
        if !report.damaged.is_empty() && job.fault.is_none() {
            return Err(Setback::passing(format!("{} was damaged on its way to the nodes", job.entry.name)));
        }
        job.wanted = report.batches;
        if !std::mem::replace(&mut job.is_sent, true) {
            self.progress.advance(job.entry.bytes, job.entry.bytes);
        }
        Ok(())
    }

    /// Reads and verifies an object. Returns a damaged one if its footer is intact, because the nodes verify each extent.
    fn read(&self, job: &mut Job) -> Result<Option<bytes::Bytes>, Setback> {
        let name = &job.entry.name;
        let read = self.progress.time("read", || self.site.object_bytes(self.contents, name))?;
        let verify = |bytes| Object::verify(name, bytes).map_err(|error| Fault::new(name, error));
        let Err(fault) = self.progress.time("hash", || read.clone().and_then(verify)) else { return Ok(read.ok()) };
        if job.fault.is_none() {
            self.progress.warn(&self.site.show(job.fault.insert(self.contents.check(&job.entry).unwrap_or(fault))));
        }
        Ok(read.ok().filter(|bytes| Footer::decode(name, bytes, bytes.len() as u64).is_ok()))
    }
}
