//! The directory or bucket of an export, and the names in it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use logmesh_bucket::{Bucket, BucketError, Location};
use logmesh_export::Format;
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::lease::Lease;
use super::source::rfc3339;
use super::state::{HourState, MANIFEST, Manifest};
use crate::Failure;

/// An open destination.
pub(super) struct Destination {
    bucket: Bucket,
    runtime: Runtime,
    /// Has the files of an hour until they are whole.
    staging: TempDir,
    sorting: PathBuf,
    /// Locks a directory against other runs.
    _lock: Option<File>,
    /// Keeps other runs out of a place without locks.
    lease: Option<Arc<Lease>>,
}

/// The names of one tenant and hour.
pub(super) struct HourNames {
    /// `TENANT/date=YYYY-MM-DD`
    directory: String,
    /// `HH`
    hour: String,
    format: Format,
}

impl Destination {
    /// Creates a missing directory, and removes what an interrupted run has left in it.
    pub(super) fn open(bucket: Bucket, temporary: Option<&Path>) -> Result<Self, Failure> {
        // The worker renews the lease while the command reads.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        runtime.block_on(bucket.create())?;
        let (parent, lock) = match bucket.location() {
            Location::Directory(root) => (root.join(OWN).join("staging"), lock(root)?),
            Location::S3 { .. } => {
                let usual = || std::env::var_os("TMPDIR").map_or_else(|| "/var/tmp".into(), PathBuf::from);
                (temporary.map_or_else(usual, Path::to_owned), None)
            }
        };
        let lease = lock.is_none().then(|| runtime.block_on(Lease::take(&bucket))).transpose()?;
        if matches!(bucket.location(), Location::Directory(_)) {
            _ = fs::remove_dir_all(&parent);
            fs::create_dir_all(&parent).map_err(cannot_write(&parent))?;
        }
        let staging = TempDir::with_prefix_in("logmesh-export-", &parent).map_err(cannot_write(&parent))?;
        let sorting = temporary.map_or(parent, Path::to_owned);
        tempfile::tempfile_in(&sorting).map_err(cannot_write(&sorting))?;
        Ok(Self { bucket, runtime, staging, sorting, _lock: lock, lease })
    }

    pub(super) fn staging(&self) -> &Path {
        self.staging.path()
    }

    /// Returns the directory for the rows that do not fit into memory.
    pub(super) fn sorting(&self) -> &Path {
        &self.sorting
    }

    /// Returns the manifest, or `None` if there is no export yet.
    pub(super) fn manifest(&self) -> Result<Option<Manifest>, Failure> {
        let manifest = self.read(MANIFEST)?;
        if manifest.is_none() && !self.runtime.block_on(self.bucket.list(&format!("{OWN}/hours")))?.is_empty() {
            let location = self.bucket.location();
            return Err(Failure::Usage(format!(
                "the export in {location} has lost {MANIFEST}; choose another place, or empty this one"
            )));
        }
        Ok(manifest)
    }

    /// Writes the manifest, and the mark of a complete export.
    pub(super) fn save_manifest(&self, manifest: &Manifest) -> Result<(), Failure> {
        if !manifest.complete {
            self.change(|| self.bucket.delete(SUCCESS))?;
        }
        self.write(MANIFEST, manifest)?;
        if manifest.complete {
            self.change(|| self.bucket.put(SUCCESS, Bytes::new()))?;
        }
        Ok(())
    }

    pub(super) fn state(&self, names: &HourNames) -> Result<Option<HourState>, Failure> {
        self.read(&names.state())
    }

    /// Returns the hours of a tenant that have a state.
    pub(super) fn hours(&self, tenant: &str) -> Result<Vec<Window>, Failure> {
        let listed = self.runtime.block_on(self.bucket.list(&format!("{OWN}/hours/{}", directory_of(tenant))))?;
        let hour = |name: &str| {
            let (date, hour) = name.strip_suffix(".state")?.rsplit_once("/date=")?.1.split_once('/')?;
            let start: jiff::Timestamp = format!("{date}T{hour}:00:00Z").parse().ok()?;
            Some(Window::of(Timestamp::from_nanos(start.as_nanosecond().try_into().ok()?)))
        };
        Ok(listed.iter().filter_map(|listed| hour(&listed.name)).collect())
    }

    pub(super) fn save_state(&self, names: &HourNames, state: &HourState) -> Result<(), Failure> {
        self.write(&names.state(), state)
    }

    /// Returns the numbers of the files that an hour has.
    pub(super) fn files(&self, names: &HourNames) -> Result<Vec<u64>, Failure> {
        let listed = self.runtime.block_on(self.bucket.list(&names.directory))?;
        let number = |name: &str| {
            let number = name.rsplit_once('-')?.1.split_once('.')?.0.parse().ok()?;
            (names.file(number) == name).then_some(number)
        };
        Ok(listed.iter().filter_map(|listed| number(&listed.name)).collect())
    }

    /// Replaces the files `old` of an hour by staged ones. Further old files go first, so that no record is there twice if one
    /// file remains.
    pub(super) fn replace(&self, names: &HourNames, old: &[u64], staged: &[PathBuf]) -> Result<(), Failure> {
        for path in staged.iter().filter(|_| matches!(self.bucket.location(), Location::Directory(_))) {
            File::open(path).and_then(|file| file.sync_all()).map_err(cannot_write(path))?;
        }
        for number in old.iter().filter(|number| **number > 0 || staged.is_empty()) {
            let name = names.file(*number);
            self.change(|| self.bucket.delete(&name))?;
        }
        for (number, path) in (0..).zip(staged) {
            let name = names.file(number);
            match self.bucket.location() {
                Location::Directory(root) => {
                    let name = root.join(name);
                    self.change(|| async { rename(path, &name).map_err(cannot_write(&name)) })?;
                }
                Location::S3 { .. } => {
                    self.change(|| self.bucket.put_file(&name, path))?;
                    fs::remove_file(path).map_err(cannot_write(path))?;
                }
            }
        }
        Ok(())
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure> {
        let bytes = match self.runtime.block_on(self.bucket.get(name)) {
            Err(BucketError::NotFound(_)) => return Ok(None),
            bytes => bytes?,
        };
        serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            Failure::NotDone(format!(
                "{} is damaged, or from a newer release: {error}",
                self.bucket.location().address_of(name)
            ))
        })
    }

    fn write(&self, name: &str, value: &impl Serialize) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(value).expect("all keys are strings") + "\n";
        self.change(|| self.bucket.put(name, text.clone().into()))
    }

    /// Makes a change, unless another run has taken the place over.
    fn change<E: Into<Failure>, F: Future<Output = Result<(), E>>>(
        &self,
        change: impl Fn() -> F,
    ) -> Result<(), Failure> {
        let change = || async { change().await.map_err(Into::into) };
        match &self.lease {
            Some(lease) => self.runtime.block_on(lease.hold(change)),
            None => self.runtime.block_on(change()),
        }
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        self.lease.iter().for_each(|lease| self.runtime.block_on(lease.release()));
    }
}

impl HourNames {
    pub(super) fn new(tenant: &str, hour: u32, format: Format) -> Self {
        let start = rfc3339(Window(hour).start());
        Self {
            directory: format!("{}/date={}", directory_of(tenant), &start[..10]),
            hour: start[11..13].to_owned(),
            format,
        }
    }

    pub(super) fn file(&self, number: u64) -> String {
        format!("{}/{}-{number}.{}", self.directory, self.hour, self.format.name())
    }

    fn state(&self) -> String {
        format!("{OWN}/hours/{}/{}.state", self.directory, self.hour)
    }
}

/// Returns the directory of a tenant. Each byte that a path, a pattern or an engine treats specially becomes `@` and two
/// hexadecimal digits. Engines skip names that begin with `_` or `.`.
fn directory_of(tenant: &str) -> String {
    let escape = |(at, byte): (usize, u8)| {
        let is_plain = byte.is_ascii_alphanumeric() || byte == b'-' || (at > 0 && b"_.".contains(&byte));
        if is_plain { char::from(byte).to_string() } else { format!("@{byte:02x}") }
    };
    let name: String = tenant.bytes().enumerate().map(escape).collect();
    match name.len() {
        1..=NAME_BYTES_MAX => name,
        _ => format!("@@{}", blake3::hash(tenant.as_bytes())),
    }
}

fn lock(directory: &Path) -> Result<Option<File>, Failure> {
    let file = File::open(directory).map_err(cannot_write(directory))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            Err(Failure::NotDone(format!("another export writes to {}", directory.display())))
        }
        Ok(()) => Ok(Some(file)),
        // Some network file systems cannot lock directories.
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

/// Moves a file to `TENANT/DATE/NAME`, durably.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().into_iter().try_for_each(fs::create_dir_all)?;
    fs::rename(from, to)?;
    to.ancestors().skip(1).take(3).try_for_each(|directory| File::open(directory)?.sync_all())
}

fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |source| Failure::File { what: format!("cannot write to {}", path.display()), source }
}

/// The directory of the files that only the command reads.
const OWN: &str = "_logmesh";
/// The empty file by which Hadoop and Spark mark a finished output.
const SUCCESS: &str = "_SUCCESS";
/// Maximum length of a name in a directory.
const NAME_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_has_one_visible_directory() {
        for (tenant, expected) in [
            ("team-a_1.x", "team-a_1.x"),
            ("..", "@2e."),
            ("../a", "@2e.@2fa"),
            ("_logmesh", "@5flogmesh"),
            ("logmesh:audit", "logmesh@3aaudit"),
            ("a*(é)@", "a@2a@28@c3@a9@29@40"),
        ] {
            assert_eq!(HourNames::new(tenant, 25, Format::Csv).file(0), format!("{expected}/date=1970-01-02/01-0.csv"));
        }
        assert_eq!([directory_of(""), directory_of(&"*".repeat(150))].map(|name| name.len()), [66, 66]);
    }
}
