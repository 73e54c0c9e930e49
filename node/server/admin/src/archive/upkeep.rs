//! Performs the upkeep of the archive: deletes expired objects, rewrites those with erased records, and saves the state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use logmesh_bucket::Bucket;
use logmesh_protocol::archive::{Batches, Expected, Hour, Outcome};
use logmesh_protocol::segment::{Class, Window};
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::archive::catalog::{self, Catalog, Described, Fault, ListedObject, Traffic};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::policies::{Policies, expiry};
use logmesh_runtime::snapshot::{self, Snapshot, Stamp};
use logmesh_store::object::{Footer, Name, Object, ObjectError, PREFIX, class_prefix, day_prefix, parse_day};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::info;

use super::objects::{Found, Objects, StepError, add_batches};

/// One step of an erasure.
#[derive(Clone)]
pub(crate) struct Erasure {
    /// The windows to look at.
    pub(crate) windows: RangeInclusive<Window>,
    /// The times in which records may be covered.
    pub(crate) ranges: Vec<TimeRange>,
    /// Returns an object without the covered records, or `None` if it has none.
    pub(crate) rewrite: Arc<Rewrite>,
}

type Rewrite = dyn Fn(&Object) -> Result<Option<Object>, ObjectError> + Send + Sync;

/// The hashes of objects that have no records of the present erasures, so that a second pass reads only new objects. At most
/// [`CLEAN_MAX`].
pub(crate) type Clean = BTreeSet<[u8; 32]>;

/// Deletes the objects of each class before its window.
pub(crate) async fn expire(
    objects: Objects<'_>,
    policies: &Policies,
    firsts: &[(Class, Window)],
) -> Result<(), StepError> {
    let bucket = objects.bucket;
    for &(class, first) in firsts {
        for day in days(bucket, class).await?.into_iter().filter(|day| day * 24 < first.0) {
            let listed = bucket.list(&day_prefix(class, day)).await?.into_iter().map(|listed| listed.name);
            let past: Vec<String> =
                listed.filter(|name| Name::parse(name).is_some_and(|it| it.window < first)).collect();
            let (count, last) = (past.len(), past.iter().filter_map(|name| Some(Name::parse(name)?.window)).max());
            let saved = expiry::save(policies, last.map(|window| (class, window))).await;
            saved.map_err(|error| StepError::Other(format!("expired hours not saved: {error}")))?;
            let deletions = stream::iter(past).map(|name| async move { bucket.delete(&name).await });
            deletions.buffer_unordered(DELETIONS_AT_ONCE).try_collect::<()>().await?;
            if count > 0 {
                objects.metrics.archive.expired_objects.inc_by(count as u64);
                info!(day = day_prefix(class, day), objects = count, "expired objects deleted from the archive");
            }
        }
    }
    Ok(())
}

/// Tells whether any object with records is left.
pub(crate) async fn has_objects(bucket: &Bucket) -> Result<bool, StepError> {
    for class in classes(bucket).await? {
        for day in days(bucket, class).await? {
            if bucket.list(&day_prefix(class, day)).await?.iter().any(|listed| Name::parse(&listed.name).is_some()) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Replaces the objects that have covered records, and names the windows that lack `expected` batches.
pub(crate) async fn erase(
    objects: Objects<'_>,
    catalog: &Catalog,
    erasure: &Erasure,
    clean: &mut Clean,
    mut expected: BTreeMap<Hour, Expected>,
) -> Result<Outcome, StepError> {
    expected.retain(|hour, _| erasure.reaches(hour.window));
    let mut pass = Pass { objects, erasure, clean, expected, replaced: Vec::new(), damaged: None };
    let next = pass.run(catalog).await?;
    let searched = pass.expected.keys().map(|hour| hour.window).filter(|window| next.is_none_or(|next| *window < next));
    let lacking = Vec::from_iter(BTreeSet::from_iter(searched));
    match (pass.damaged, next) {
        (Some(error), _) => Err(error),
        (None, _) if !lacking.is_empty() => Ok(Outcome::ErasedExcept { lacking, next }),
        (None, Some(next)) => Ok(Outcome::ErasedBefore(next)),
        (None, None) => Ok(Outcome::Done),
    }
}

/// Replaces all intact objects that have covered records, however long it takes.
pub(crate) async fn erase_intact(objects: Objects<'_>, catalog: &Catalog, erasure: &Erasure) -> Result<(), StepError> {
    let (mut rest, clean, mut reached) = (erasure.clone(), &mut Clean::new(), None);
    loop {
        let mut pass =
            Pass { objects, erasure: &rest, clean, expected: BTreeMap::new(), replaced: Vec::new(), damaged: None };
        let Some(next) = pass.run(catalog).await? else { return Ok(()) };
        if reached.replace((next, clean.len())) == reached {
            return Err(StepError::Other("the bucket lists an object that it does not return".to_owned()));
        }
        rest.windows = next..=*erasure.windows.end();
    }
}

/// The progress of one step of an erasure.
struct Pass<'a> {
    objects: Objects<'a>,
    erasure: &'a Erasure,
    clean: &'a mut Clean,
    /// The hours whose objects have not all been found.
    expected: BTreeMap<Hour, Expected>,
    /// The objects whose successors are stored.
    replaced: Vec<Name>,
    /// The first object that cannot be rewritten. It fails the step, but does not hold up the others.
    damaged: Option<StepError>,
}

impl Pass<'_> {
    /// Replaces objects, and returns the window before which it has ended early. Deletes an old object only after the new one
    /// was read back.
    async fn run(&mut self, catalog: &Catalog) -> Result<Option<Window>, StepError> {
        let next = self.rewrite_some(catalog).await;
        if !self.replaced.is_empty() {
            sleep(LISTING_TIME).await;
        }
        for name in std::mem::take(&mut self.replaced) {
            self.objects.bucket.delete(&name.to_string()).await?;
            info!(object = self.objects.address(&name), "records erased from an object of the archive");
        }
        next
    }

    /// Rewrites objects in the order of their hours, for about [`ERASE_FOR`].
    async fn rewrite_some(&mut self, catalog: &Catalog) -> Result<Option<Window>, StepError> {
        let (bucket, erasure, began, traffic) = (self.objects.bucket, self.erasure, Instant::now(), Traffic::default());
        let (from, to) = erasure.windows.clone().into_inner();
        for (day, classes) in days_of(bucket, erasure).await? {
            let mut listed: Vec<ListedObject> = Vec::new();
            for class in classes {
                let windows = Window(day * 24).max(from)..=Window(day * 24 + 23).min(to);
                listed.extend(catalog::list(bucket, class, windows, &traffic).await?);
            }
            listed.retain(|object| erasure.reaches(object.name.window));
            listed.sort_by_key(|object| object.name.window);
            let described = catalog.describe(bucket, listed, &traffic).await;
            self.note_found(&described);
            for (ListedObject { name, .. }, footer) in described {
                let is_there = match footer {
                    Err(Fault::Unreachable(message)) => return Err(StepError::Other(message)),
                    Ok(footer) if !erasure.may_cover(&footer) || self.clean.contains(&name.hash) => continue,
                    Ok(_) | Err(Fault::Gone | Fault::Damaged(_)) => self.rewrite(name).await?,
                };
                // Another node may have replaced the object for other erasures, so the hour must be listed again.
                if !is_there || (began.elapsed() >= ERASE_FOR && self.has_advanced(name)) {
                    return Ok(Some(name.window));
                }
            }
        }
        Ok(None)
    }

    /// Notes the hours that have all their objects.
    fn note_found(&mut self, described: &[Described]) {
        let mut found: BTreeMap<Hour, Batches> = BTreeMap::new();
        for (ListedObject { name, .. }, footer) in described {
            let batches = found.entry(Hour { class: name.class, window: name.window }).or_default();
            footer.iter().for_each(|footer| add_batches(batches, footer));
        }
        for (hour, batches) in found {
            if self.expected.get(&hour).is_some_and(|expected| expected.is_met(&batches)) {
                self.expected.remove(&hour);
            }
        }
    }

    /// Tells whether the next step would come further than this one.
    fn has_advanced(&self, last: Name) -> bool {
        self.clean.len() < CLEAN_MAX || last.window > *self.erasure.windows.start()
    }

    /// Stores an object without its covered records, if it has any. Returns whether it still exists.
    async fn rewrite(&mut self, name: Name) -> Result<bool, StepError> {
        let (objects, rewrite) = (self.objects, self.erasure.rewrite.clone());
        let rewritten = match objects.read(&name).await? {
            Found::Intact(old) => spawn_blocking(move || rewrite(&old)).await?,
            Found::Damaged(error) => Err(error),
            Found::Gone => return Ok(false),
        };
        let hash = match rewritten {
            Ok(None) => name.hash,
            Ok(Some(new)) => {
                let successor = *new.name();
                // If another node has stored the same object, it may be the only copy by now. A bad upload must not replace it.
                if !matches!(objects.read(&successor).await?, Found::Intact(_)) {
                    objects.store(new).await?;
                }
                self.replaced.push(name);
                successor.hash
            }
            Err(error) => {
                let (address, advice) = (objects.address(&name), "restore it from a copy, or delete it");
                self.damaged
                    .get_or_insert(StepError::Other(format!("cannot erase from {address} ({error}); {advice}")));
                return Ok(true);
            }
        };
        if self.clean.len() < CLEAN_MAX {
            self.clean.insert(hash);
        }
        Ok(true)
    }
}

/// Writes a snapshot, reads it back, and deletes all but the latest others.
pub(crate) async fn save(bucket: &Bucket, snapshot: Snapshot) -> Result<Outcome, StepError> {
    let bytes = spawn_blocking(move || snapshot.encode()).await?;
    let stamp = Stamp::of(Clock::timestamp(), &bytes);
    let name = stamp.name(snapshot::PREFIX);
    bucket.put(&name, bytes.into()).await?;
    if !stamp.matches(&bucket.get(&name).await?) {
        bucket.delete(&name).await?;
        return Err(StepError::Garbled(bucket.location().address_of(&name)));
    }
    let listed = bucket.list(snapshot::PREFIX).await?.into_iter().map(|listed| listed.name);
    let others: Vec<_> =
        listed.filter(|other| *other != name && Stamp::parse(snapshot::PREFIX, other).is_some()).collect();
    for old in others.iter().rev().skip(SNAPSHOTS_KEPT) {
        bucket.delete(old).await?;
    }
    Ok(Outcome::Done)
}

impl Erasure {
    fn reaches(&self, window: Window) -> bool {
        // The first window also has the records before 1970.
        let start = if window.0 == 0 { Timestamp::MIN } else { window.start() };
        let overlaps = |range: &TimeRange| range.start < window.end() && start < range.end;
        self.windows.contains(&window) && self.ranges.iter().any(overlaps)
    }

    fn may_cover(&self, footer: &Footer) -> bool {
        footer.entries().iter().any(|entry| self.ranges.iter().any(|range| entry.overlaps(range)))
    }
}

/// Returns the days that an erasure reaches, each with the classes that have objects in it.
async fn days_of(bucket: &Bucket, erasure: &Erasure) -> Result<BTreeMap<u32, Vec<Class>>, StepError> {
    let mut all: BTreeMap<u32, Vec<Class>> = BTreeMap::new();
    for class in classes(bucket).await? {
        let is_reached = |day: &u32| (0..24).any(|hour| erasure.reaches(Window(day * 24 + hour)));
        days(bucket, class)
            .await?
            .into_iter()
            .filter(is_reached)
            .for_each(|day| all.entry(day).or_default().push(class));
    }
    Ok(all)
}

pub(super) async fn classes(bucket: &Bucket) -> Result<Vec<Class>, StepError> {
    Ok(bucket.directories(PREFIX).await?.iter().filter_map(|name| name.parse().ok().map(Class)).collect())
}

pub(super) async fn days(bucket: &Bucket, class: Class) -> Result<Vec<u32>, StepError> {
    Ok(bucket.directories(&class_prefix(class)).await?.iter().filter_map(|name| parse_day(name)).collect())
}

/// The time after which a step of an erasure ends, so that uploads get their turn.
const ERASE_FOR: Duration = Duration::from_secs(20);
/// How long an old object stays beside its successor. A listing is not atomic, and could otherwise miss both.
const LISTING_TIME: Duration = Duration::from_secs(2);
/// Maximum number of objects that are remembered as clean, in about 5 MB. Further ones are read again.
const CLEAN_MAX: usize = 100_000;
const DELETIONS_AT_ONCE: usize = 16;
/// Number of snapshots that are kept besides the new one. A restore merges them, so it also gets what only one node knew.
const SNAPSHOTS_KEPT: usize = 7;
