//! The requests of backups and restores to a node, and how long they are repeated.

use std::collections::BTreeSet;
use std::io::Read;
use std::thread::sleep;
use std::time::{Duration, Instant};

use logmesh_api::hosts::{RESEND_PATH, Resending};
use logmesh_api::transfer::{
    self, ALWAYS, ArchiveOffer, Batches, Inventory, ObjectReport, Pending, StateReport, StateRequest, Wanted,
};
use logmesh_bucket::BucketError;
use logmesh_client::Failure;
use logmesh_client::client::{Answer, Client, ClientError, Target};
use logmesh_client::output::{printable, warn};
use logmesh_protocol::id::NodeId;
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::rfc3339;
use logmesh_runtime::policies::restoring::Restoring;
use logmesh_runtime::snapshot::Snapshot;
use logmesh_store::object::Name;
use serde::de::DeserializeOwned;

/// The connection to one node, which reaches the others. Threads can share it.
pub struct Link {
    client: Client,
    retry_for: Duration,
}

/// The time that is left for further attempts.
pub(crate) struct Patience {
    limit: Duration,
    since: Instant,
    pause: Duration,
    /// The last reason that was printed.
    said: String,
}

/// Why a step has failed.
pub enum Setback {
    /// The step may succeed later.
    Passing(Failure),
    /// The command must end.
    Lasting(Failure),
}

impl Link {
    /// Fails at once if the node does not answer, so that a wrong address costs no time.
    pub fn open(target: &Target, retry_for: Duration) -> Result<Self, Failure> {
        let client = target.client(REQUEST_TIMEOUT)?;
        client.get("/live", &[], &[])?;
        Ok(Self { client, retry_for })
    }

    pub(crate) fn patience(&self) -> Patience {
        Patience { limit: self.retry_for, since: Instant::now(), pause: PAUSE_MIN, said: String::new() }
    }

    /// Repeats a step while it fails for a passing reason.
    pub fn insist<T>(&self, step: impl Fn(&Self) -> Result<T, Setback>) -> Result<T, Failure> {
        let mut patience = self.patience();
        loop {
            match step(self) {
                Ok(value) => return Ok(value),
                Err(Setback::Passing(failure)) if patience.wait(&failure.to_string()) => {}
                Err(Setback::Passing(failure) | Setback::Lasting(failure)) => return Err(failure),
            }
        }
    }

    pub(crate) fn inventory(&self) -> Result<Inventory, Setback> {
        self.decode(self.client.get(transfer::INVENTORY_PATH, &[], &[])?)
    }

    /// Like [`Link::inventory`], but an unfinished restore is no gap.
    pub(crate) fn inventory_for_restore(&self) -> Result<Inventory, Setback> {
        self.decode(self.client.get(transfer::INVENTORY_PATH, &[("for_restore", "true")], &[])?)
    }

    pub(crate) fn snapshot(&self) -> Result<Snapshot, Setback> {
        let answer = self.accepted(self.client.get(transfer::SNAPSHOT_PATH, &[], &[])?)?;
        Snapshot::decode(&answer.body).map_err(|error| self.unreadable(error))
    }

    /// Returns the answer with the extents while it arrives. It ends soon after `bytes_max`.
    pub(crate) fn extents(&self, bytes_max: u64, wanted: &[Wanted]) -> Result<impl Read + use<>, Setback> {
        let answer = self.client.post_for_reader(transfer::EXTENTS_PATH, &transfer::encode(&(bytes_max, wanted)))?;
        answer.map_err(|answer| self.client.refused(answer.status.as_u16(), &answer.text()).into())
    }

    /// Returns those hours of `batches` of which the archive has further ones.
    pub(crate) fn compare_archive(&self, batches: &Batches) -> Result<Vec<(Class, Window)>, Setback> {
        self.decode(self.client.post(transfer::COMPARE_PATH, &[], &[BINARY], &transfer::encode(batches))?)
    }

    /// Merges a state into that of the mesh, and returns the changes.
    pub fn restore_state(
        &self,
        request: &StateRequest,
        state: &Snapshot,
        archive: Option<&str>,
        is_dry_run: bool,
    ) -> Result<StateReport, Setback> {
        let (body, is_dry_run) = ([transfer::framed(request), state.encode()].concat(), is_dry_run.to_string());
        let parameters =
            Vec::from_iter([("dry_run", &*is_dry_run)].into_iter().chain(archive.map(|it| ("archive", it))));
        self.decode(self.client.post(transfer::STATE_PATH, &parameters, &[BINARY], &body)?)
    }

    /// Tells the mesh the time of a restored backup. Returns whether forwarders may have later records that it lacks.
    pub fn note_backup(&self, time: Timestamp, state: &Snapshot) -> Result<bool, Setback> {
        let answer = self.client.post(
            RESEND_PATH,
            &[("backup", &rfc3339(time))],
            &[],
            state.forwarders.join("\n").as_bytes(),
        )?;
        Ok(self.accepted(answer)?.json::<Resending>(&self.client)?.since.is_some())
    }

    /// Returns how the mesh's archive relates to a backup.
    pub(crate) fn archive_offer(&self, id: Option<&str>, members: &[NodeId]) -> Result<ArchiveOffer, Setback> {
        let members = Vec::from_iter(members.iter().take(MEMBERS_TOLD_MAX).map(ToString::to_string));
        let parameters = members.iter().map(|member| ("member", member.as_str())).chain(id.map(|id| ("id", id)));
        let answer = self.client.get(transfer::ARCHIVE_PATH, &Vec::from_iter(parameters), &[])?;
        Ok(self.accepted(answer)?.json(&self.client)?)
    }

    /// Returns when the mesh knows all hours of its archive.
    pub(crate) fn end_restore(&self, again: bool) -> Result<(), Setback> {
        self.accepted(self.client.post(transfer::ARCHIVE_PATH, &[("again", &again.to_string())], &[], b"")?).map(drop)
    }

    /// Tells the mesh whether these records are still on their way. Returns the sources of all unfinished restores.
    pub(crate) fn set_pending(&self, records: &Restoring, is_pending: bool) -> Result<BTreeSet<String>, Setback> {
        let Restoring { source, tenants, range } = records;
        let limits = [("start", range.start, ALWAYS.start), ("end", range.end, ALWAYS.end)];
        let limits = Vec::from_iter(limits.iter().filter(|it| it.1 != it.2).map(|it| (it.0, rfc3339(it.1))));
        let limits = limits.iter().map(|(name, time)| (*name, time.as_str()));
        let tenants = tenants.iter().map(|tenant| ("tenant", tenant.as_str()));
        let parameters = Vec::from_iter(limits.chain(tenants).chain(source.as_deref().map(|it| ("source", it))));
        let answer = match is_pending {
            true => self.client.post(transfer::PENDING_PATH, &parameters, &[], b"")?,
            false => self.client.delete(transfer::PENDING_PATH, &parameters, &[])?,
        };
        // A node of 0.3.0 lacks the route.
        if answer.status.as_u16() == 404 {
            return Ok(BTreeSet::new());
        }
        Ok(self.accepted(answer)?.json::<Pending>(&self.client)?.sources)
    }

    pub(crate) fn store(&self, name: &Name, object: &[u8], tenants: &[String]) -> Result<ObjectReport, Setback> {
        let name = name.to_string();
        let tenants = tenants.iter().map(|tenant| ("tenant", tenant.as_str()));
        let parameters: Vec<_> = [("name", name.as_str())].into_iter().chain(tenants).collect();
        self.decode(self.client.post(transfer::OBJECT_PATH, &parameters, &[BINARY], object)?)
    }

    fn decode<T: DeserializeOwned>(&self, answer: Answer) -> Result<T, Setback> {
        transfer::decode(&self.accepted(answer)?.body).map_err(|error| self.unreadable(error))
    }

    fn accepted(&self, answer: Answer) -> Result<Answer, Setback> {
        Ok(answer.accepted(&self.client)?)
    }

    fn unreadable(&self, why: impl std::fmt::Display) -> Setback {
        let node = self.client.base();
        Setback::Lasting(Failure::NotDone(format!(
            "the answer of {node} cannot be read ({why}); use the logmesh of its release"
        )))
    }
}

impl Patience {
    /// Starts the time again after progress.
    pub(crate) fn renew(&mut self) {
        (self.since, self.pause) = (Instant::now(), PAUSE_MIN);
    }

    /// Says why, and pauses before the next attempt. Returns false if the time is over.
    pub(crate) fn wait(&mut self, why: &str) -> bool {
        if self.since.elapsed() >= self.limit {
            return false;
        }
        // A short wait is normal, for example when an hour expires during a backup.
        if self.said != why && self.since.elapsed() >= PAUSE_MAX {
            warn(&format!("{}; trying again", printable(why)));
            why.clone_into(&mut self.said);
        }
        sleep(self.pause);
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        true
    }
}

impl Setback {
    pub(crate) fn passing(why: impl Into<String>) -> Self {
        Self::Passing(Failure::NotDone(printable(&why.into())))
    }
}

impl From<ClientError> for Setback {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Unreachable { .. } | ClientError::Refused { status: 408 | 429 | 502..=504, .. } => {
                Self::Passing(error.into())
            }
            other => Self::Lasting(other.into()),
        }
    }
}

impl From<BucketError> for Setback {
    fn from(error: BucketError) -> Self {
        if error.is_transient() { Self::Passing(error.into()) } else { Self::Lasting(error.into()) }
    }
}

const BINARY: (&str, &str) = ("content-type", "application/octet-stream");
/// Maximum members of a backup by which a node recognises its archive. They must fit into an address.
const MEMBERS_TOLD_MAX: usize = 32;
/// Maximum time for a request, which can carry an object.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(10);
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(3);
