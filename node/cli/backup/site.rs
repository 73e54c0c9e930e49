//! The files of backups in a location. Other files are never read, changed or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::time::Duration;

use bytes::Bytes;
use logmesh::snapshot::{self, Snapshot, Stamp};
use logmesh_bucket::{Bucket, BucketError, Draft, Listed, Location, Patience};
use logmesh_protocol::time::Timestamp;
use logmesh_store::object::{self, Footer, Name, Object};
use rustix::fs::Mode;
use tokio::runtime::Runtime;

use super::manifest::{Entry, Manifest};
use crate::Failure;
use crate::location::BucketFlags;

/// An open location. Its operations block, and threads can share it.
pub(crate) struct Site {
    runtime: Runtime,
    bucket: Bucket,
}

/// The files in a location.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) objects: BTreeMap<Name, Listed>,
    /// The copies of each manifest.
    pub(crate) manifests: BTreeMap<Stamp, Vec<Listed>>,
    /// The snapshots of an archive, or those with which unfinished backups began.
    pub(crate) snapshots: BTreeSet<Stamp>,
    /// The names of the files that were found damaged or missing.
    pub(crate) marked: BTreeSet<String>,
    pub(crate) is_archive: bool,
}

/// A file that is damaged, missing or cut short.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) name: String,
    pub(crate) why: String,
}

/// The outer error is about the location, the inner one about the file.
pub(crate) type Outcome<T> = Result<Result<T, Fault>, BucketError>;

impl Site {
    /// Opens a location. From now on, only its user can read the files that this process creates.
    pub(crate) fn open(location: &Location, flags: &BucketFlags) -> Result<Self, Failure> {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let bucket = runtime.block_on(async { flags.open(location) })?;
        Ok(Self { runtime, bucket })
    }

    pub(crate) fn location(&self) -> &Location {
        self.bucket.location()
    }

    /// Limits how long each request is repeated.
    pub(crate) fn retrying_for(self, retry_for: Duration) -> Self {
        Self { bucket: self.bucket.with_patience(Patience { retry_for, ..Patience::PATIENT }), ..self }
    }

    /// Fails quickly if the location cannot be used.
    pub(crate) fn check(&self) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.check())
    }

    /// Creates the location if it is a missing directory.
    pub(crate) fn create(&self) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.create())
    }

    /// Keeps other backups and prunes out of a directory until the result is dropped or the process ends. A bucket has no
    /// lock, which costs concurrent backups only time.
    pub(crate) fn lock(&self) -> Result<Option<File>, Failure> {
        let Location::Directory(path) = self.location() else { return Ok(None) };
        let Ok(directory) = File::open(path) else { return Ok(None) };
        match directory.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(Failure::NotDone(format!("another backup or prune is running in {}", path.display())))
            }
            // Some network file systems have no locks.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(Some(directory)),
        }
    }

    pub(crate) fn contents(&self) -> Result<Contents, BucketError> {
        let mut contents = Contents::default();
        for listed in self.runtime.block_on(self.bucket.list(object::PREFIX))? {
            if let Some(name) = Name::parse(&listed.name) {
                contents.objects.insert(name, listed);
            } else if let Some(stamp) = MANIFESTS.iter().find_map(|prefix| Stamp::parse(prefix, &listed.name)) {
                contents.manifests.entry(stamp).or_default().push(listed);
            } else {
                contents.snapshots.extend(Stamp::parse(snapshot::PREFIX, &listed.name));
                contents.marked.extend(listed.name.strip_prefix(MARKS).map(|name| name.replace('_', "/")));
                contents.is_archive |= listed.name == ARCHIVE_ID;
            }
        }
        Ok(contents)
    }

    pub(crate) fn put(&self, name: &str, bytes: impl Into<Bytes>) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.put(name, bytes.into()))
    }

    /// Begins an object.
    pub(crate) fn draft(&self) -> Result<Draft, BucketError> {
        self.runtime.block_on(self.bucket.draft(object::TARGET_BYTES as usize))
    }

    pub(crate) fn put_draft(&self, name: &Name, draft: Draft) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.put_draft(&name.to_string(), draft))
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.delete(name))
    }

    /// Tells the next backup to repair a file. Does nothing in a location that cannot be written.
    pub(crate) fn mark(&self, name: &str) {
        let bucket = self.bucket.with_patience(Patience::QUICK);
        let _ = self.runtime.block_on(bucket.put(&mark_of(name), Bytes::new()));
    }

    pub(crate) fn unmark(&self, name: &str) -> Result<(), BucketError> {
        self.delete(&mark_of(name))
    }

    /// Reads an object without verifying it.
    pub(crate) fn object_bytes(&self, contents: &Contents, name: &Name) -> Outcome<Bytes> {
        match contents.objects.get(name) {
            Some(listed) if listed.bytes > object::BYTES_MAX => Ok(Err(Fault::new(name, "damaged: too large"))),
            Some(_) | None => self.get(&name.to_string()),
        }
    }

    /// Reads an object, and verifies its hash.
    pub(crate) fn object(&self, contents: &Contents, name: &Name) -> Outcome<Object> {
        let verify = |bytes| Object::verify(name, bytes).map_err(|error| Fault::new(name, error));
        Ok(self.object_bytes(contents, name)?.and_then(verify))
    }

    /// Reads only the footer of an object.
    pub(crate) fn entry(&self, name: &Name, listed: &Listed) -> Outcome<Entry> {
        let tail = |length: u64| {
            let range = listed.bytes.saturating_sub(length)..listed.bytes;
            about_file(&listed.name, self.runtime.block_on(self.bucket.get_range(&listed.name, range)))
        };
        let mut read = tail(TAIL_BYTES)?;
        if let Some(length) =
            read.as_ref().ok().and_then(|bytes| Footer::length(bytes).ok().filter(|it| *it > bytes.len()))
        {
            read = tail(length as u64)?;
        }
        let decode = |bytes: Bytes| Footer::decode(name, &bytes, listed.bytes).map_err(|error| Fault::new(name, error));
        Ok(read.and_then(decode).map(|footer| Entry::new(*name, listed.bytes, &footer)))
    }

    pub(crate) fn snapshot(&self, stamp: &Stamp) -> Outcome<Snapshot> {
        let name = stamp.name(snapshot::PREFIX);
        Ok(self.get(&name)?.and_then(|bytes| Snapshot::verify(stamp, &bytes).map_err(|error| Fault::new(&name, error))))
    }

    /// Reads both copies of a manifest. Returns it if one is intact, and adds the others to `faults`.
    pub(crate) fn manifest(&self, stamp: &Stamp, faults: &mut Vec<Fault>) -> Result<Option<Manifest>, Failure> {
        let mut intact = None;
        for name in MANIFESTS.map(|prefix| stamp.name(prefix)) {
            match self.get(&name)? {
                Ok(bytes) if stamp.matches(&bytes) => intact = Some(bytes),
                Ok(_) => faults.push(Fault::new(&name, "damaged or cut short")),
                Err(fault) => faults.push(fault),
            }
        }
        let later =
            || Failure::NotDone(format!("a later release has written the backup {}; upgrade logmesh", stamp.time));
        intact.map(|bytes| Manifest::decode(&bytes).ok_or_else(later)).transpose()
    }

    /// Writes both copies of the manifest of the backup that began at `time`.
    pub(crate) fn put_manifest(&self, time: Timestamp, manifest: &Manifest) -> Result<Stamp, BucketError> {
        let bytes = Bytes::from(manifest.encode());
        let stamp = Stamp::of(time, &bytes);
        MANIFESTS.iter().try_for_each(|prefix| self.put(&stamp.name(prefix), bytes.clone())).map(|()| stamp)
    }

    pub(crate) fn delete_manifest(&self, stamp: &Stamp) -> Result<(), BucketError> {
        MANIFESTS.iter().try_for_each(|prefix| self.delete(&stamp.name(prefix)))
    }

    /// Returns a sentence that names the file.
    pub(crate) fn show(&self, Fault { name, why }: &Fault) -> String {
        format!("{}: {why}", self.location().address_of(name))
    }

    fn get(&self, name: &str) -> Outcome<Bytes> {
        about_file(name, self.runtime.block_on(self.bucket.get(name)))
    }
}

impl Contents {
    /// Returns the fault of an object that its size reveals.
    pub(crate) fn check(&self, entry: &Entry) -> Option<Fault> {
        let why = match self.objects.get(&entry.name).map(|listed| listed.bytes) {
            None => MISSING.to_owned(),
            Some(bytes) if bytes < entry.bytes => format!("cut short: it has {bytes} of {} bytes", entry.bytes),
            Some(bytes) if bytes > entry.bytes => format!("damaged: it has {bytes} bytes instead of {}", entry.bytes),
            Some(_) => return None,
        };
        Some(Fault::new(entry.name, why))
    }

    /// Tells whether the backup with this manifest was interrupted before it had written both copies.
    pub(crate) fn is_interrupted(&self, manifest: &Stamp) -> bool {
        self.manifests[manifest].len() < MANIFESTS.len() && self.snapshots.iter().any(|it| it.time == manifest.time)
    }
}

impl Fault {
    pub(crate) fn new(name: impl ToString, why: impl ToString) -> Self {
        Self { name: name.to_string(), why: why.to_string() }
    }
}

fn about_file(name: &str, read: Result<Bytes, BucketError>) -> Outcome<Bytes> {
    match read {
        Ok(bytes) => Ok(Ok(bytes)),
        Err(BucketError::NotFound(_)) => Ok(Err(Fault::new(name, MISSING))),
        Err(BucketError::CutShort(_)) => Ok(Err(Fault::new(name, "cut short"))),
        Err(BucketError::Other(why)) => Ok(Err(Fault::new(name, why))),
        Err(error) => Err(error),
    }
}

fn mark_of(name: &str) -> String {
    format!("{MARKS}{}", name.replace('/', "_"))
}

/// The beginnings of the names of the two copies of each manifest.
pub(crate) const MANIFESTS: [&str; 2] = ["v1/backups/", "v1/backups-copy/"];
/// The file that tells people and archives that a location has backups.
pub(crate) const LABEL: &str = "logmesh-backup";
/// The beginning of the names of empty files, each of which names a file to repair.
const MARKS: &str = "v1/damaged/";
const ARCHIVE_ID: &str = "v1/archive-id";
const MISSING: &str = "missing";
/// The last bytes of an object that are read for its footer. Few footers are longer.
const TAIL_BYTES: u64 = 16 << 10;
