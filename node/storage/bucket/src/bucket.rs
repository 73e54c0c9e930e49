//! The crate's public API: the operations on objects, which are the same for a directory and for S3.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::directory::Directory;
use crate::draft::{Content, Draft};
use crate::location::{Between, is_name};
use crate::s3::{OldVersions, S3, UnlistedCopy};
use crate::{Access, BucketError, Counts, Location};

/// An open location. Clones share connections and counts. All operations need a tokio runtime with timers.
#[derive(Clone)]
pub struct Bucket {
    location: Arc<Location>,
    backend: Backend,
    counts: Arc<Mutex<Counts>>,
    patience: Patience,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The whole name, relative to the location.
    pub name: String,
    /// The size.
    pub bytes: u64,
    /// When the object was written, by the clock of the server.
    pub modified: SystemTime,
    /// The storage class, such as `GLACIER`. `None` for `STANDARD`, and in a directory.
    pub storage_class: Option<String>,
}

/// How long an operation on S3 waits and retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// An attempt fails when it makes no progress for this time. So it need not grow with the size of an object.
    pub timeout: Duration,
    /// No attempt begins later than this after the first one.
    pub retry_for: Duration,
}

#[derive(Clone)]
enum Backend {
    Directory(Arc<Directory>),
    S3(Arc<S3>),
}

impl Bucket {
    /// Checks the settings and finds the credentials. Sends nothing, and creates nothing.
    pub fn open(location: &Location, access: &Access) -> Result<Self, BucketError> {
        let counts = Arc::<Mutex<Counts>>::default();
        let backend = match location {
            Location::Directory(root) => Backend::Directory(Arc::new(Directory::new(root, access.is_private))),
            Location::S3 { bucket, prefix } => {
                let s3 = S3::open(bucket, prefix, access, counts.clone());
                Backend::S3(Arc::new(s3.map_err(|error| error.within(&format!("cannot use {location}")))?))
            }
        };
        Ok(Self { location: Arc::new(location.clone()), backend, counts, patience: access.patience })
    }

    /// Returns a clone with other timeouts.
    pub fn with_patience(&self, patience: Patience) -> Self {
        Self { patience, ..self.clone() }
    }

    /// Returns the location.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// Returns the traffic so far.
    pub fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    /// Checks that the location exists and can be listed. Waits no longer than [`Patience::QUICK`].
    pub async fn check(&self) -> Result<(), BucketError> {
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                self.on_disk(directory, |counts| counts.lists += 1, Directory::check).await
            }
            Backend::S3(s3) => {
                let retry_for = self.patience.retry_for.min(Patience::QUICK.retry_for);
                s3.check(Patience { timeout: self.patience.timeout.min(Patience::QUICK.timeout), retry_for }).await
            }
        };
        outcome.map_err(self.failed("use", ""))
    }

    /// Creates the location if it is a missing directory, and checks it. No other operation creates it, so that a disk that
    /// is not mounted is an error instead of an empty location.
    pub async fn create(&self) -> Result<(), BucketError> {
        if let Backend::Directory(directory) = &self.backend {
            self.on_disk(directory, |_| {}, Directory::create).await.map_err(self.failed("create", ""))?;
        }
        self.check().await
    }

    /// Writes or replaces an object with one request. When it returns, the object is durable.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let (owned, length) = (checked(name)?.to_owned(), bytes.len() as u64);
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                let put = move |directory: &Directory| directory.put(&owned, |file| file.write_all(&bytes));
                self.on_disk(directory, |counts| counts.puts += 1, put).await
            }
            Backend::S3(s3) => s3.put(self.patience, name, bytes).await,
        };
        outcome.map(|()| self.counts.lock().bytes_written += length).map_err(self.failed("write", name))
    }

    /// Writes or replaces an object with the content of a file of any size. For S3, it holds up to 80 MiB in memory.
    pub async fn put_file(&self, name: &str, path: &Path) -> Result<(), BucketError> {
        let owned = checked(name)?.to_owned();
        let unreadable = |error| BucketError::Other(format!("cannot read {}: {error}", path.display()));
        let source = tokio::fs::File::open(path).await.map_err(unreadable)?;
        let length = source.metadata().await.map_err(unreadable)?.len();
        let mut source = source.into_std().await;
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                let copy = move |file: &mut File| io::copy(&mut source, file).map(drop);
                self.on_disk(directory, |counts| counts.puts += 1, move |directory| directory.put(&owned, copy)).await
            }
            Backend::S3(s3) => s3.put_file(self.patience, name, source, length).await,
        };
        outcome.map(|()| self.counts.lock().bytes_written += length).map_err(self.failed("write", name))
    }

    /// Begins an object of usually at most `bytes_max`, whose name is not known yet.
    pub async fn draft(&self, bytes_max: usize) -> Result<Draft, BucketError> {
        let failure = format!("cannot write to {}", self.location);
        let content = match &self.backend {
            Backend::Directory(directory) => {
                let file = self.on_disk(directory, |_| {}, Directory::unnamed).await;
                Content::File(file.map_err(|error| error.within(&failure))?)
            }
            // Growing would copy the object, and need its memory twice. Pages that are never written cost none.
            Backend::S3(_) => Content::Memory(Vec::with_capacity(bytes_max)),
        };
        Ok(Draft { content, bytes: 0, failure })
    }

    /// Like [`Self::put`], for a draft of this bucket.
    pub async fn put_draft(&self, name: &str, draft: Draft) -> Result<(), BucketError> {
        let (owned, length) = (checked(name)?.to_owned(), draft.bytes);
        let outcome = match (draft.content, &self.backend) {
            (Content::Memory(bytes), _) => return self.put(name, bytes.into()).await,
            (Content::File(file), Backend::Directory(directory)) => {
                self.on_disk(directory, |counts| counts.puts += 1, move |directory| directory.name(file, &owned)).await
            }
            (Content::File(_), Backend::S3(_)) => Err(BucketError::Invalid("the draft is for a directory".to_owned())),
        };
        outcome.map(|()| self.counts.lock().bytes_written += length).map_err(self.failed("write", name))
    }

    /// Reads a whole object of at most [`OBJECT_BYTES_MAX`].
    pub async fn get(&self, name: &str) -> Result<Bytes, BucketError> {
        self.read(name, None).await
    }

    /// Reads exactly this range of an object, or fails with [`BucketError::CutShort`]. An empty range needs no request.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        if range.is_empty() { Ok(Bytes::new()) } else { self.read(name, Some(range)).await }
    }

    /// Lists all objects below a directory, at any depth, sorted by name. `a` and `a/` both find `a/b`, but not `ab`. The
    /// empty prefix finds everything.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Listed>, BucketError> {
        self.list_after(prefix, "").await
    }

    /// Like [`Self::list`], but only the objects whose whole names sort after the text `after`.
    pub async fn list_after(&self, prefix: &str, after: &str) -> Result<Vec<Listed>, BucketError> {
        self.list_between(prefix, after, "").await
    }

    /// Like [`Self::list_after`], and stops at the first name that does not sort before the text `before`, unless that is empty.
    pub async fn list_between(&self, prefix: &str, after: &str, before: &str) -> Result<Vec<Listed>, BucketError> {
        let (prefix, between) = (checked_prefix(prefix)?, Between { after: after.into(), before: before.into() });
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                let prefix = prefix.to_owned();
                self.on_disk(directory, |counts| counts.lists += 1, move |directory| directory.list(&prefix, &between))
                    .await
            }
            Backend::S3(s3) => s3.list(self.patience, prefix, &between).await,
        };
        let mut listed = outcome.map_err(self.failed("list", prefix))?;
        listed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(listed)
    }

    /// Returns the last parts of the directories directly below a directory, sorted: `b` for the prefix `a` and the object
    /// `a/b/c`. Some servers also return directories that have become empty.
    pub async fn directories(&self, prefix: &str) -> Result<Vec<String>, BucketError> {
        let prefix = checked_prefix(prefix)?;
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                let prefix = prefix.to_owned();
                self.on_disk(directory, |counts| counts.lists += 1, move |directory| directory.directories(&prefix))
                    .await
            }
            Backend::S3(s3) => s3.directories(self.patience, prefix).await,
        };
        let mut names = outcome.map_err(self.failed("list", prefix))?;
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Lists the old versions of the objects below a directory. Only S3 can have any.
    pub async fn old_versions(&self, prefix: &str) -> Result<OldVersions, BucketError> {
        let Backend::S3(s3) = &self.backend else { return Ok(OldVersions::default()) };
        s3.old_versions(self.patience, checked_prefix(prefix)?)
            .await
            .map_err(self.failed("list the versions in", prefix))
    }

    /// Returns the signs that the storage keeps deleted objects where no listing shows them.
    pub async fn unlisted_copies(&self) -> Vec<UnlistedCopy> {
        let Backend::S3(s3) = &self.backend else { return Vec::new() };
        s3.unlisted_copies(self.patience).await
    }

    /// Deletes an object. An object that does not exist is no error.
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        let owned = checked(name)?.to_owned();
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                self.on_disk(directory, |counts| counts.deletes += 1, move |directory| directory.delete(&owned)).await
            }
            Backend::S3(s3) => s3.delete(self.patience, name).await,
        };
        match outcome {
            Err(BucketError::NotFound(_)) => Ok(()),
            other => other.map_err(self.failed("delete", name)),
        }
    }

    async fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let owned = checked(name)?.to_owned();
        let outcome = match &self.backend {
            Backend::Directory(directory) => {
                self.on_disk(directory, |counts| counts.gets += 1, move |directory| directory.get(&owned, range)).await
            }
            Backend::S3(s3) => s3.get(self.patience, name, range).await,
        };
        outcome.inspect(|bytes| self.counts.lock().bytes_read += bytes.len() as u64).map_err(self.failed("read", name))
    }

    /// Counts an operation on a directory, and runs it on a thread that may block.
    async fn on_disk<T: Send + 'static>(
        &self,
        directory: &Arc<Directory>,
        count: fn(&mut Counts),
        operation: impl FnOnce(&Directory) -> Result<T, BucketError> + Send + 'static,
    ) -> Result<T, BucketError> {
        count(&mut self.counts.lock());
        let directory = directory.clone();
        let outcome = tokio::task::spawn_blocking(move || operation(&directory)).await;
        let outcome = outcome.unwrap_or_else(|error| Err(BucketError::Other(error.to_string())));
        self.counts.lock().failures += u64::from(!matches!(outcome, Ok(_) | Err(BucketError::NotFound(_))));
        outcome
    }

    fn failed(&self, verb: &str, name: &str) -> impl FnOnce(BucketError) -> BucketError {
        move |error| error.within(&format!("cannot {verb} {}", self.location.address_of(name)))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Bucket({})", self.location)
    }
}

impl Listed {
    /// Tells whether reading may fail with [`BucketError::Cold`]. Only an attempt shows it: an object keeps its class while it is
    /// restored, and in the archive tiers of Intelligent-Tiering.
    pub fn may_be_cold(&self) -> bool {
        self.storage_class.as_deref().is_some_and(|class| !INSTANT_CLASSES.contains(&class))
    }
}

impl Patience {
    /// For work that a user waits for, such as a query.
    pub const QUICK: Self = Self { timeout: Duration::from_secs(10), retry_for: Duration::from_secs(2) };
    /// For transfers, which should outlast the restart of a server. This is the default.
    pub const PATIENT: Self = Self { timeout: Duration::from_secs(60), retry_for: Duration::from_secs(180) };
}

impl Default for Patience {
    fn default() -> Self {
        Self::PATIENT
    }
}

fn checked(name: &str) -> Result<&str, BucketError> {
    if is_name(name) { Ok(name) } else { Err(BucketError::Invalid(format!("{name:?} is not the name of an object"))) }
}

fn checked_prefix(prefix: &str) -> Result<&str, BucketError> {
    if prefix.is_empty() { Ok(prefix) } else { checked(prefix.strip_suffix('/').unwrap_or(prefix)) }
}

/// The other storage classes of AWS and Google that can always be read.
const INSTANT_CLASSES: [&str; 7] =
    ["STANDARD_IA", "ONEZONE_IA", "GLACIER_IR", "REDUCED_REDUNDANCY", "EXPRESS_ONEZONE", "NEARLINE", "COLDLINE"];

/// Maximum size that one read returns. A larger one is an error.
pub const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// Maximum number of objects in a listing. A longer one is an error.
pub const LISTED_MAX: usize = 2_000_000;
