//! Finds the objects of the archive, and their extents. Listings are never cached. Footers are, because objects do not change.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use futures::StreamExt;
use logmesh_bucket::{Bucket, BucketError};
use logmesh_protocol::segment::{Class, Window};
use logmesh_store::object::{Footer, Name, ObjectError, class_prefix, day_prefix, window_prefix};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The footers that this node has read.
#[derive(Default)]
pub struct Catalog(Mutex<Footers>);

#[derive(Default)]
struct Footers {
    known: BTreeMap<Name, Known>,
    bytes: usize,
    /// When unused footers were last removed.
    swept: Option<Instant>,
}

struct Known {
    object: ListedObject,
    footer: Arc<Footer>,
    used: Instant,
}

/// An object in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// The name of the object.
    pub name: Name,
    pub(crate) bytes: u64,
    modified: SystemTime,
}

/// An object and its footer.
pub type Described = (ListedObject, Result<Arc<Footer>, Fault>);

/// Why an object cannot be read.
#[derive(Clone, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// It was listed, but does not exist any more. An erasure may have replaced it.
    #[error("missing")]
    Gone,
    /// Its bytes are wrong. The text says how.
    #[error("{0}")]
    Damaged(String),
    /// The bucket has failed, so the object may be intact. The text is a whole message.
    #[error("{0}")]
    Unreachable(String),
}

/// The requests of one task to the bucket, without retries, and the bytes that they have read from objects.
#[derive(Default)]
pub struct Traffic {
    requests: AtomicU64,
    bytes: AtomicU64,
}

impl Catalog {
    /// Lists the objects of an hour, and reads their footers.
    pub async fn hour(&self, bucket: &Bucket, class: Class, window: Window) -> Result<Vec<Described>, BucketError> {
        let traffic = Traffic::default();
        let objects = list(bucket, class, window..=window, &traffic).await?;
        Ok(self.describe(bucket, objects, &traffic).await)
    }

    /// Returns the objects with their footers, in the same order. Sends no further request after the bucket has failed.
    pub async fn describe(&self, bucket: &Bucket, objects: Vec<ListedObject>, traffic: &Traffic) -> Vec<Described> {
        let mut footers = futures::stream::iter(objects.clone())
            .map(|object| async move { (object, self.footer(bucket, &object, traffic).await) })
            .buffered(FOOTERS_AT_ONCE);
        let mut described: Vec<Described> = Vec::with_capacity(objects.len());
        while let Some((object, footer)) = footers.next().await {
            if let Err(Fault::Unreachable(_)) = &footer {
                described.extend(objects[described.len()..].iter().map(|object| (*object, footer.clone())));
                break;
            }
            described.push((object, footer));
        }
        described
    }

    /// Returns the footers of an hour that were read before, also of objects that do not exist any more.
    pub(crate) fn remembered(&self, class: Class, window: Window) -> Vec<(Name, Arc<Footer>)> {
        let (footers, first) = (self.0.lock(), Name { class, window, origin: None, hash: [0; 32] });
        let known = footers.known.range(first..).take_while(|(name, _)| (name.class, name.window) == (class, window));
        known.map(|(name, known)| (*name, known.footer.clone())).collect()
    }

    async fn footer(&self, bucket: &Bucket, object: &ListedObject, traffic: &Traffic) -> Result<Arc<Footer>, Fault> {
        if let Some(known) = self.0.lock().known.get_mut(&object.name).filter(|known| known.object == *object) {
            known.used = Instant::now();
            return Ok(known.footer.clone());
        }
        let (name, size) = (object.name.to_string(), object.bytes);
        let last = async |bytes: u64| {
            let range = size.saturating_sub(bytes)..size;
            traffic.add(1, range.end - range.start);
            bucket.get_range(&name, range).await
        };
        let mut tail = last(TAIL_BYTES_MIN + size.min(logmesh_store::object::BYTES_MAX) / BYTES_PER_TAIL_BYTE).await?;
        let length = Footer::length(&tail)?;
        if length > tail.len() {
            tail = last(length as u64).await?;
        }
        let footer = Arc::new(Footer::decode(&object.name, &tail, size)?);
        self.0.lock().keep(Known { object: *object, footer: footer.clone(), used: Instant::now() });
        Ok(footer)
    }
}

/// Lists the objects of a class in these windows, in order. Takes one request for each thousand objects.
pub async fn list(
    bucket: &Bucket,
    class: Class,
    windows: RangeInclusive<Window>,
    traffic: &Traffic,
) -> Result<Vec<ListedObject>, BucketError> {
    let (first, last) = (*windows.start(), *windows.end());
    let (after, before) = (window_prefix(class, first), window_prefix(class, last) + "~");
    // The last page of a listing has the names after `before`, too, as far as they have the prefix.
    let prefix = match first.day() == last.day() {
        true if first == last => after.clone(),
        true => day_prefix(class, first.day()),
        false => class_prefix(class),
    };
    let listed = bucket.list_between(&prefix, &after, &before).await;
    traffic.add(1 + listed.as_ref().map_or(0, |listed| listed.len() as u64 / PAGE_OBJECTS), 0);
    let object = |listed: logmesh_bucket::Listed| {
        let name = Name::parse(&listed.name).filter(|name| windows.contains(&name.window))?;
        Some(ListedObject { name, bytes: listed.bytes, modified: listed.modified })
    };
    Ok(listed?.into_iter().filter_map(object).collect())
}

impl Footers {
    /// Keeps a footer unless the cache is full of recent ones. Otherwise, a query with too many would replace each one before
    /// its next run needs it.
    fn keep(&mut self, known: Known) {
        let (bytes, now) = (known.size_bytes(), known.used);
        if self.bytes + bytes > FOOTERS_BYTES_MAX && self.swept.is_none_or(|swept| now - swept > RECENT / 4) {
            self.known.retain(|_, known| now - known.used < RECENT);
            (self.bytes, self.swept) = (self.known.values().map(Known::size_bytes).sum(), Some(now));
        }
        if self.bytes + bytes <= FOOTERS_BYTES_MAX {
            self.bytes += bytes;
            self.bytes -= self.known.insert(known.object.name, known).map_or(0, |earlier| earlier.size_bytes());
        }
    }
}

impl Known {
    fn size_bytes(&self) -> usize {
        2 * size_of::<(Name, Self)>() + self.footer.size_bytes()
    }
}

impl Traffic {
    /// Counts requests, and the bytes that they read.
    pub(crate) fn add(&self, requests: u64, bytes: u64) {
        self.requests.fetch_add(requests, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the requests and the bytes so far.
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.requests.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}

impl From<ObjectError> for Fault {
    fn from(error: ObjectError) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl From<BucketError> for Fault {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::NotFound(_) => Self::Gone,
            BucketError::CutShort(_) => Self::Damaged("cut short".to_owned()),
            BucketError::Cold(message)
            | BucketError::NoLocation(message)
            | BucketError::Denied(message)
            | BucketError::Full(message)
            | BucketError::Unreachable(message)
            | BucketError::Invalid(message)
            | BucketError::Other(message) => Self::Unreachable(message),
        }
    }
}

/// Maximum memory for footers. Enough for about 20,000 small objects, or 200 GB of full ones.
const FOOTERS_BYTES_MAX: usize = 16 << 20;
/// A full cache replaces only footers that were not used for this long. A guess.
const RECENT: Duration = Duration::from_secs(60);
/// Maximum requests for footers that one task has open.
const FOOTERS_AT_ONCE: usize = 32;
/// Minimum size of the first request for a footer: enough for the twelve extents that a quiet host seals in an hour.
const TAIL_BYTES_MIN: u64 = 1536;
/// The first request grows by one byte for this many bytes of the object, so that it has the footer of extents of 256 KiB.
const BYTES_PER_TAIL_BYTE: u64 = 2048;
/// The number of objects on a page of a listing (Amazon S3, `ListObjectsV2`).
const PAGE_OBJECTS: u64 = 1000;
