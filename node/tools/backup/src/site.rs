//! The files of backups in a location. Other files are never read, changed or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use logmesh_bucket::{Bucket, BucketError, Draft, Listed, Location, Patience};
use logmesh_client::Failure;
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::snapshot::{self, Snapshot, Stamp};
use logmesh_store::object::{self, Footer, Name, Object};
use tokio::runtime::Runtime;

use super::manifest::{Entry, Manifest};

/// An open location. Its operations block, and threads can share it.
pub struct Site {
    runtime: Runtime,
    bucket: Bucket,
}

/// The files in a location.
#[derive(Debug, Default)]
pub struct Contents {
    pub(crate) objects: BTreeMap<Name, Listed>,
    /// The copies of each manifest.
    pub(crate) manifests: BTreeMap<Stamp, Vec<Listed>>,
    /// The snapshots of an archive, or those with which unfinished backups began.
    pub(crate) snapshots: BTreeSet<Stamp>,
    /// The names of the files that were found damaged or missing.
    pub(crate) marked: BTreeSet<String>,
    /// The objects that [`Site::probe`] has found in a storage class that cannot be read.
    pub(crate) cold: BTreeSet<Name>,
    /// Whether the location has the marker of an archive, or has files and no sign of backups.
    pub(crate) is_archive: bool,
    pub(crate) has_marker: bool,
}

/// A file that is damaged, missing, cut short or cold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The name of the file in its location.
    pub name: String,
    pub(crate) why: String,
    /// Whether only its storage class keeps the file from being read. It must not be replaced or removed for that.
    pub(crate) is_cold: bool,
}

/// The notes of prunes that have not finished, each with the objects that it removes.
pub(crate) type Prunes = BTreeMap<Stamp, BTreeSet<Name>>;

/// The outer error is about the location, the inner one about the file.
pub(crate) type Outcome<T> = Result<Result<T, Fault>, BucketError>;

impl Site {
    /// Opens a location with `open`, which runs within the runtime of the bucket.
    pub fn open(open: impl FnOnce() -> Result<Bucket, Failure>) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let bucket = runtime.block_on(async { open() })?;
        Ok(Self { runtime, bucket })
    }

    /// Returns the directory or the bucket.
    pub fn location(&self) -> &Location {
        self.bucket.location()
    }

    /// Limits how long each request is repeated.
    pub fn retrying_for(self, retry_for: Duration) -> Self {
        Self { bucket: self.bucket.with_patience(Patience { retry_for, ..Patience::PATIENT }), ..self }
    }

    /// Fails quickly if the location cannot be used.
    pub fn check(&self) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.check())
    }

    /// Creates the location if it is a missing directory.
    pub(crate) fn create(&self) -> Result<(), BucketError> {
        self.runtime.block_on(self.bucket.create())
    }

    /// Keeps other backups and prunes out of a directory until the result is dropped or the process ends. Returns `None`
    /// if the location has no lock, like a bucket.
    pub(crate) fn lock(&self) -> Result<Option<File>, Failure> {
        let Location::Directory(path) = self.location() else { return Ok(None) };
        let Ok(directory) = File::open(path) else { return Ok(None) };
        match directory.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(Failure::NotDone(format!("another backup or prune is running in {}", path.display())))
            }
            Ok(()) => Ok(Some(directory)),
            // Some network file systems have no locks.
            Err(TryLockError::Error(_)) => Ok(None),
        }
    }

    /// Lists the files.
    pub fn contents(&self) -> Result<Contents, BucketError> {
        let mut contents = Contents::default();
        for listed in self.runtime.block_on(self.bucket.list(object::PREFIX))? {
            if let Some(name) = Name::parse(&listed.name) {
                contents.objects.insert(name, listed);
            } else if let Some(stamp) = MANIFESTS.iter().find_map(|prefix| Stamp::parse(prefix, &listed.name)) {
                contents.manifests.entry(stamp).or_default().push(listed);
            } else {
                contents.snapshots.extend(Stamp::parse(snapshot::PREFIX, &listed.name));
                contents.marked.extend(listed.name.strip_prefix(MARKS).map(|name| name.replace('_', "/")));
                contents.has_marker |= listed.name == ARCHIVE_ID;
            }
        }
        // A backup writes its label before any other file.
        let has_files = !contents.objects.is_empty() || !contents.snapshots.is_empty();
        contents.is_archive =
            contents.has_marker || (has_files && contents.manifests.is_empty() && !self.has_label()?);
        Ok(contents)
    }

    /// Finds the cold objects among the `wanted` ones. Reads one byte of each whose storage class leaves a doubt.
    pub(crate) fn probe(&self, contents: &mut Contents, wanted: impl Fn(&Name) -> bool) -> Result<(), BucketError> {
        let doubtful = contents.objects.iter().filter(|(name, listed)| listed.may_be_cold() && wanted(name));
        let probes = stream::iter(doubtful).map(|(name, listed)| async move {
            let read = about_file(&listed.name, self.bucket.get_range(&listed.name, 0..1).await)?;
            Ok::<_, BucketError>(read.is_err_and(|fault| fault.is_cold).then_some(*name))
        });
        let cold: Vec<Option<Name>> = self.runtime.block_on(probes.buffer_unordered(PROBES_AT_ONCE).try_collect())?;
        contents.cold.extend(cold.into_iter().flatten());
        Ok(())
    }

    pub(crate) fn has_label(&self) -> Result<bool, BucketError> {
        match self.runtime.block_on(self.bucket.get(LABEL)) {
            Ok(_) | Err(BucketError::Cold(_)) => Ok(true),
            Err(BucketError::NotFound(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reads the id in the marker of an archive.
    pub(crate) fn marker(&self) -> Outcome<String> {
        Ok(self.get(ARCHIVE_ID)?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
    }

    /// Returns a sentence about a location that is taken for an archive.
    pub(crate) fn show_archive(&self, contents: &Contents) -> String {
        match contents.has_marker {
            true => format!("{} is the archive of a mesh", self.location()),
            false => format!(
                "{} has files of Logmesh and no sign of backups, so it is probably an archive that lacks its marker {ARCHIVE_ID}",
                self.location()
            ),
        }
    }

    /// Reads the notes of prunes. One that cannot be read names no objects.
    pub(crate) fn prunes(&self) -> Result<Prunes, BucketError> {
        let mut prunes = Prunes::new();
        for listed in self.runtime.block_on(self.bucket.list(PRUNES))? {
            let Some(stamp) = Stamp::parse(PRUNES, &listed.name) else { continue };
            let bytes = self.get(&listed.name)?.ok().filter(|bytes| stamp.matches(bytes)).unwrap_or_default();
            prunes.insert(stamp, String::from_utf8_lossy(&bytes).lines().filter_map(Name::parse).collect());
        }
        Ok(prunes)
    }

    /// Writes the note of a prune that is about to remove these objects.
    pub(crate) fn put_prune(&self, time: Timestamp, objects: &[Name]) -> Result<Stamp, BucketError> {
        let text: String = objects.iter().map(|name| name.to_string() + "\n").collect();
        let stamp = Stamp::of(time, text.as_bytes());
        self.put(&stamp.name(PRUNES), text).map(|()| stamp)
    }

    /// Tells whether the bucket has kept the bytes of a deleted file as an older version.
    pub fn has_kept_versions(&self) -> bool {
        self.bucket.counts().delete_markers > 0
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

    /// Reads a snapshot. A cold one is an error of the location: its deletions are not lost, so nothing may go on without them.
    pub(crate) fn snapshot(&self, stamp: &Stamp) -> Outcome<Snapshot> {
        let name = stamp.name(snapshot::PREFIX);
        let read = match self.runtime.block_on(self.bucket.get(&name)) {
            Err(error @ BucketError::Cold(_)) => return Err(error),
            read => about_file(&name, read)?,
        };
        Ok(read.and_then(|bytes| Snapshot::verify(stamp, &bytes).map_err(|error| Fault::new(&name, error))))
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
    pub fn show(&self, Fault { name, why, .. }: &Fault) -> String {
        format!("{}: {why}", self.location().address_of(name))
    }

    fn get(&self, name: &str) -> Outcome<Bytes> {
        about_file(name, self.runtime.block_on(self.bucket.get(name)))
    }
}

impl Contents {
    /// Returns the fault of an object that its size or a probe reveals.
    pub(crate) fn check(&self, entry: &Entry) -> Option<Fault> {
        let why = match self.objects.get(&entry.name).map(|listed| listed.bytes) {
            None => MISSING.to_owned(),
            Some(bytes) if bytes < entry.bytes => format!("cut short: it has {bytes} of {} bytes", entry.bytes),
            Some(bytes) if bytes > entry.bytes => format!("damaged: it has {bytes} bytes instead of {}", entry.bytes),
            Some(_) => return self.cold.contains(&entry.name).then(|| Fault::cold(entry.name)),
        };
        Some(Fault::new(entry.name, why))
    }

    /// Tells whether an object has no known fault.
    pub(crate) fn is_sound(&self, entry: &Entry) -> bool {
        self.check(entry).is_none() && !self.marked.contains(&entry.name.to_string())
    }

    /// Tells whether the backup with this manifest was interrupted before it had written both copies.
    pub(crate) fn is_interrupted(&self, manifest: &Stamp) -> bool {
        self.manifests[manifest].len() < MANIFESTS.len() && self.snapshots.iter().any(|it| it.time == manifest.time)
    }
}

impl Fault {
    pub(crate) fn new(name: impl ToString, why: impl ToString) -> Self {
        Self { name: name.to_string(), why: why.to_string(), is_cold: false }
    }

    fn cold(name: impl ToString) -> Self {
        Self { is_cold: true, ..Self::new(name, "in a storage class that cannot be read at once") }
    }

    /// Tells whether this is a cold file in the directory that `lost` names, so that its batches were not counted.
    pub(crate) fn explains(&self, lost: &Self) -> bool {
        self.is_cold && self.name.starts_with(&lost.name)
    }
}

fn about_file(name: &str, read: Result<Bytes, BucketError>) -> Outcome<Bytes> {
    match read {
        Ok(bytes) => Ok(Ok(bytes)),
        Err(BucketError::NotFound(_)) => Ok(Err(Fault::new(name, MISSING))),
        Err(BucketError::CutShort(_)) => Ok(Err(Fault::new(name, "cut short"))),
        Err(BucketError::Cold(_)) => Ok(Err(Fault::cold(name))),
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
/// The beginning of the names of the notes of prunes.
pub(crate) const PRUNES: &str = "v1/pruning/";
/// The marker of an archive.
pub(crate) const ARCHIVE_ID: &str = "v1/archive-id";
const MISSING: &str = "missing";
/// Maximum number of open requests of [`Site::probe`].
const PROBES_AT_ONCE: usize = 16;
/// The last bytes of an object that are read for its footer. Few footers are longer.
const TAIL_BYTES: u64 = 16 << 10;
