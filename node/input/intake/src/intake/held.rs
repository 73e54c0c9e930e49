//! Keeps the records that a new node accepts before it knows the rules of its mesh, and then passes them through these rules.
//!
//! Held records are settings of the store. They are durable, but no query, peer, backup or archive reads them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use logmesh_ingest::{Accepted, BodyError, Group, Limits, decode_unsplit};
use logmesh_protocol::codec;
use logmesh_protocol::forwarding::Amount;
use logmesh_protocol::record::{Chunk, ChunkWriter};
use logmesh_protocol::segment::Window;
use logmesh_protocol::time::Timestamp;
use logmesh_protocol::varint::{put_bytes, take_bytes};
use logmesh_runtime::clock::Clock;
use logmesh_runtime::jobs::{Failure, Outcome};
use logmesh_runtime::mesh::Refusal;
use logmesh_store::{Commit, CommitError, Store, WriteError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{OnceCell, RwLock, RwLockReadGuard, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::{Admitted, Delivery, Holds, Intake, IntakeError, PAUSE_MAX, Stored, run_decoder};

/// The records of a node that does not know its rules yet.
pub struct Held {
    /// Cancelled when the node knows the rules. It holds no further records.
    pub informed: CancellationToken,
    /// Cancelled when all held records have passed the rules, and no file has them as they were sent.
    pub released: CancellationToken,
    /// Whether acknowledged records are missing in all answers.
    pub has_records: watch::Sender<bool>,
    /// The held chunks, or why they cannot be read.
    queue: Mutex<Result<Queue, Failure>>,
    /// Each delivery that is being held has a read lock.
    holding: RwLock<()>,
    /// Set when the store has [`Held::WITNESS_KEY`].
    witnessed: OnceCell<()>,
    /// Until when deliveries wait for the rules instead of being held.
    wait_until: Instant,
}

/// Describes the held chunks.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Queue {
    /// Some numbers may have no chunk.
    numbers: Range<u64>,
    /// The size of their settings. It can be too large after a kill.
    bytes: u64,
}

/// The permission to hold one delivery.
pub(super) struct Holding<'a> {
    held: &'a Held,
    _lock: RwLockReadGuard<'a, ()>,
}

/// The properties that chunks must share to be released together.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Kind {
    tenant: String,
    /// See [`Accepted::splits`].
    splits: bool,
}

/// Some held chunks of one [`Kind`].
#[derive(Default)]
struct Part {
    /// Whether a record exceeds a limit, and must be cut after the rules.
    has_cuts: bool,
    keys: Vec<String>,
    chunks: BTreeMap<Window, Vec<Bytes>>,
}

impl Held {
    /// The setting that exists from before the first held record until the release. It needs a copy outside the database.
    pub const WITNESS_KEY: &str = "holding";

    /// Returns `None` unless the node `is_new`, or an earlier run has ended before the release. Deliveries wait for the rules
    /// for `wait`. Blocks.
    pub(super) fn open(store: &Store, is_new: bool, wait: Duration) -> Option<Self> {
        let queue = match store.setting(QUEUE_KEY) {
            Ok(Some(bytes)) => codec::decode(VERSION, &bytes).map_err(unreadable),
            Ok(None) if is_new => {
                // A node may be killed after it has met others, and before it has saved their rules. A failure loses no record.
                _ = store.put_setting(QUEUE_KEY, &codec::encode(VERSION, &Queue::default()));
                Ok(Queue::default())
            }
            Ok(None) => return None,
            Err(error) => Err(unreadable(error)),
        };
        let has_records = watch::Sender::new(queue != Ok(Queue::default()));
        Some(Self { queue: Mutex::new(queue), wait_until: Instant::now() + wait, ..Self::empty(has_records) })
    }

    /// Returns a queue for a store without held records. Deliveries do not wait for the rules.
    pub(super) fn empty(has_records: watch::Sender<bool>) -> Self {
        Self {
            informed: CancellationToken::new(),
            released: CancellationToken::new(),
            has_records,
            queue: Mutex::new(Ok(Queue::default())),
            holding: RwLock::default(),
            witnessed: OnceCell::new(),
            wait_until: Instant::now(),
        }
    }

    /// Tells whether an earlier run has left held records. Blocks.
    pub fn exist_in(store: &Store) -> bool {
        Self::open(store, false, Duration::ZERO).is_some_and(|held| *held.has_records.borrow())
    }

    /// Tells whether the store should have held records, even if it has lost them. Blocks.
    pub fn is_witnessed(store: &Store) -> bool {
        !matches!(store.setting(Self::WITNESS_KEY), Ok(None))
    }

    /// Returns the approximate number and size of the held chunks. The number is zero only if the node holds nothing.
    pub fn amount(&self) -> Amount {
        let Queue { numbers, bytes } = self.queue.lock().clone().unwrap_or_default();
        let amount = Amount { batches: 1.max(numbers.end - numbers.start), bytes };
        if *self.has_records.borrow() { amount } else { Amount::default() }
    }

    /// Notes outside the database that it holds records.
    async fn witness(&self, store: &Store) -> Result<(), IntakeError> {
        let noted = self.witnessed.get_or_try_init(|| async {
            let writer = store.clone();
            match spawn_blocking(move || writer.put_setting(Self::WITNESS_KEY, &[VERSION])).await {
                Ok(Ok(())) => Ok(()),
                Ok(Err(WriteError::DiskFull)) => Err(IntakeError::of_refusal(Refusal::DiskFull, &store.disk())),
                Ok(Err(_)) | Err(_) => Err(IntakeError::of_refusal(Refusal::Store, &store.disk())),
            }
        });
        noted.await.copied()
    }

    /// Queues one atomic write of chunks and positions, and returns the size of the chunks. The lock keeps the writes in the
    /// order of their numbers.
    fn write(
        &self,
        store: &Store,
        admitted: &Admitted,
        accepted: &mut Accepted,
    ) -> Result<(oneshot::Receiver<Result<(), CommitError>>, u64), IntakeError> {
        let mut queue = self.queue.lock();
        let (queue, mut settings) = (queue.as_mut().map_err(|_| IntakeError::Store)?, admitted.positions.to_vec());
        let (kind, before) = (Kind { tenant: admitted.delivery.tenant.clone(), splits: accepted.splits }, queue.bytes);
        for Group { window, chunks, .. } in std::mem::take(&mut accepted.groups) {
            for chunk in chunks {
                let mut value = Vec::new();
                put_bytes(&mut value, &codec::encode(VERSION, &(&kind, window, accepted.adapted.cut > 0)));
                value.extend_from_slice(&chunk);
                queue.bytes += KEY_BYTES + value.len() as u64;
                settings.push((key(queue.numbers.end), value));
                queue.numbers.end += 1;
                self.has_records.send_if_modified(|has_records| !std::mem::replace(has_records, true));
            }
        }
        settings.push((QUEUE_KEY.to_owned(), codec::encode(VERSION, &*queue)));
        let (reply, answer) = oneshot::channel();
        store.commit_with(Commit::Append(Vec::new()), settings.into(), Box::new(|it| _ = reply.send(it.map(drop))));
        Ok((answer, queue.bytes - before))
    }
}

impl Intake {
    /// Makes the intake hold records until [`Intake::release`].
    pub fn with_holds(self, holds: Holds) -> Self {
        Self { holds: Some(Arc::new(holds)), ..self }
    }

    /// See [`Holds::must_hide`].
    pub fn must_hide(&self) -> bool {
        self.holds.as_ref().is_some_and(|holds| holds.must_hide)
    }

    /// Returns the held records until they are released.
    pub fn held(&self) -> Option<&Arc<Held>> {
        self.holds.as_ref()?.current()
    }

    /// Waits briefly for the rules. Returns `None` if the node knows them.
    pub(super) async fn must_hold(&self) -> Option<Holding<'_>> {
        let held = self.held().filter(|held| !held.informed.is_cancelled())?;
        _ = timeout_at(held.wait_until, held.informed.cancelled()).await;
        let holding = Holding { held, _lock: held.holding.read().await };
        (!held.informed.is_cancelled()).then_some(holding)
    }

    /// Like [`Intake::store`], but only decodes the records, and holds them.
    pub(super) async fn hold(
        &self,
        holding: Holding<'_>,
        admitted: Admitted,
        decode: impl FnOnce(&Limits, Timestamp) -> Result<Accepted, BodyError> + Send + 'static,
    ) -> Result<Stored, IntakeError> {
        let decoder = admitted.tenant.start_decoding().await?;
        // The retention of the mesh is unknown, so it cannot limit the age of records yet.
        let limits = admitted.tenant.values.config.limits.clone().within_batch();
        let (past_max, is_collected) = (limits.past_max, !admitted.positions.is_empty());
        let decoded = run_decoder(admitted.body_bytes, move || {
            let _decoder = decoder;
            let (limits, now) = (Limits { keeps_whole: true, ..limits }, Clock::timestamp());
            if is_collected { decode_unsplit(&limits, |limits| decode(limits, now)) } else { decode(&limits, now) }
        });
        let mut accepted = decoded.await??;
        admitted.tenant.on_rejected(&mut accepted.rejected);
        if !admitted.delivery.is_answered && !accepted.rejected.is_empty() {
            accepted.rejected.first = vec![WITHHELD.to_owned()];
        }
        if !accepted.groups.is_empty() {
            holding.held.witness(&self.store).await?;
        }
        self.given.save(&self.store, &accepted.given);
        let (written, bytes) = holding.held.write(&self.store, &admitted, &mut accepted)?;
        let refused = |refusal| {
            holding.held.queue.lock().iter_mut().for_each(|queue| queue.bytes -= bytes);
            IntakeError::of_refusal(refusal, &self.store.disk())
        };
        match written.await {
            Ok(Ok(())) => {}
            Ok(Err(CommitError::DiskFull)) => return Err(refused(Refusal::DiskFull)),
            Ok(Err(_)) | Err(_) => return Err(refused(Refusal::Store)),
        }
        self.forwarding.iter().for_each(|forwarding| forwarding.on_stored());
        // The records themselves count when they are released.
        self.metrics
            .on_accepted(admitted.delivery.protocol, &Accepted { record_count: 0, lines_bytes: 0, ..accepted.clone() });
        let postponed = if is_collected { None } else { self.postpone_untimely(&accepted.rejected, past_max).await };
        Ok(Stored { accepted, dropped: 0, copies: 1, postponed, warnings: Vec::new() })
    }

    /// Ends the holding, and stores the held records like new ones. The node must know its rules, and have saved them. After a
    /// failure or a kill, a further call continues.
    pub async fn release(&self, held: &Held) -> Outcome {
        held.informed.cancel();
        drop(held.holding.write().await);
        if *held.has_records.borrow() {
            let (mut queue, mut progress, mut chunks_max) = (held.queue.lock().clone()?, Instant::now(), CHUNKS_MAX);
            while !queue.numbers.is_empty() {
                let (store, all) = (self.store.clone(), queue.clone());
                let (parts, rest) = spawn_blocking(move || read_parts(&store, all, chunks_max)).await??;
                let Err(error) = self.store_parts(parts).await else {
                    *held.queue.lock() = Ok(rest.clone());
                    (queue, progress, chunks_max) = (rest, Instant::now(), CHUNKS_MAX.min(2 * chunks_max));
                    continue;
                };
                if progress.elapsed() > STALL_MAX {
                    return Err(Failure::new(format!("held records wait: {error}")));
                }
                // The chunks may exceed a limit only together.
                chunks_max = chunks_max.div_ceil(4);
                sleep(error.retry_after().map_or(PAUSE_MAX, |pause| pause.min(PAUSE_MAX))).await;
            }
            let store = self.store.clone();
            spawn_blocking(move || store.purge_settings()).await?.map_err(failed)?;
        }
        let store = self.store.clone();
        let forget =
            move || if Held::is_witnessed(&store) { store.put_setting(Held::WITNESS_KEY, &[]) } else { Ok(()) };
        spawn_blocking(forget).await?.map_err(failed)?;
        let store = self.store.clone();
        // If this fails, the next start only waits for the rules again.
        _ = spawn_blocking(move || store.put_setting(QUEUE_KEY, &[])).await?;
        if let Some(holds) = self.holds.clone() {
            spawn_blocking(move || holds.end_joining()).await?.map_err(failed)?;
        }
        held.has_records.send_replace(false);
        held.released.cancel();
        self.forwarding.iter().for_each(|forwarding| forwarding.on_stored());
        Ok(())
    }

    /// Stores each part, and removes its chunks in the same write. The records are acknowledged, so none may be rejected.
    async fn store_parts(&self, parts: BTreeMap<Kind, Part>) -> Result<(), IntakeError> {
        for (Kind { tenant, splits }, Part { has_cuts, keys, chunks }) in parts {
            let mut admitted =
                self.admit(Delivery { copies: 1, is_relayed: true, ..Delivery::new(PROTOCOL, tenant) })?;
            admitted.positions = keys.into_iter().map(|key| (key, Vec::new())).collect();
            admitted
                .share
                .grow(2 * chunks.values().flatten().map(Bytes::len).sum::<usize>().min(RELEASE_BYTES))
                .await?;
            let mut accepted = Accepted { splits, restamps: true, ..Accepted::default() };
            accepted.adapted.cut = has_cuts.into();
            self.store(admitted, move |limits, now| Ok(with_chunks(accepted, chunks, limits, now))).await?;
        }
        Ok(())
    }
}

/// Saves `queue`, and then reads its first chunks. Returns these by their kinds, and the rest of the queue.
fn read_parts(store: &Store, mut queue: Queue, chunks_max: usize) -> Result<(BTreeMap<Kind, Part>, Queue), Failure> {
    // This also waits for the writes of deliveries whose clients have disconnected.
    store.commit_settings([(QUEUE_KEY.to_owned(), codec::encode(VERSION, &queue))].into()).map_err(failed)?;
    let (mut parts, mut bytes) = (BTreeMap::<Kind, Part>::new(), 0);
    let mut numbers = queue.numbers.by_ref().take(chunks_max);
    while bytes < RELEASE_BYTES
        && let Some(next) = numbers.next()
    {
        if let Some(value) = store.setting(&key(next)).map_err(unreadable)? {
            queue.bytes = queue.bytes.saturating_sub(KEY_BYTES + value.len() as u64);
            let mut chunk = &value[..];
            let head = take_bytes(&mut chunk).map_err(unreadable)?;
            let (kind, window, has_cuts): (_, _, bool) = codec::decode(VERSION, head).map_err(unreadable)?;
            Chunk::decode(chunk).map_err(unreadable)?;
            bytes += chunk.len();
            let part = parts.entry(kind).or_default();
            part.has_cuts |= has_cuts;
            part.keys.push(key(next));
            part.chunks.entry(window).or_default().push(Bytes::copy_from_slice(chunk));
        }
    }
    Ok((parts, queue))
}

/// Adds held chunks to `accepted`. A record that is too old for all retention classes gets the time `now`.
fn with_chunks(
    mut accepted: Accepted,
    chunks: BTreeMap<Window, Vec<Bytes>>,
    limits: &Limits,
    now: Timestamp,
) -> Accepted {
    let (oldest, mut timely) = (now.saturating_sub(limits.past_max), BTreeMap::<Window, Vec<Bytes>>::new());
    for (window, chunks) in chunks {
        if window.start() >= oldest {
            timely.entry(window).or_default().extend(chunks);
            continue;
        }
        for chunk in chunks.iter().flat_map(|chunk| Chunk::decode(chunk)) {
            for (window, writer) in restamped(&mut accepted, &chunk, oldest, now) {
                timely.entry(window).or_default().push(writer.finish().into());
            }
        }
    }
    for (window, chunks) in timely {
        let mut record_count = 0;
        for chunk in chunks.iter().flat_map(|chunk| Chunk::decode(chunk)) {
            record_count += u64::from(chunk.record_count());
            accepted.lines_bytes += chunk.records().flatten().map(|record| record.line.len() as u64).sum::<u64>();
        }
        accepted.record_count += record_count;
        accepted.groups.push(Group { window, chunks, record_count });
    }
    accepted
}

/// Returns the records of a chunk by window, after those before `oldest` have got the time `now`.
fn restamped(
    accepted: &mut Accepted,
    chunk: &Chunk<'_>,
    oldest: Timestamp,
    now: Timestamp,
) -> BTreeMap<Window, ChunkWriter> {
    let mut writers = BTreeMap::<Window, ChunkWriter>::new();
    for record in chunk.records().flatten() {
        let adapted = (record.timestamp < oldest).then(|| accepted.on_too_old(&record, None, TOO_OLD, now)).flatten();
        let (timestamp, metadata) = adapted.unwrap_or_else(|| (record.timestamp, record.metadata.to_vec()));
        let writer = writers.entry(Window::of(timestamp)).or_default();
        let stream = writer.stream(chunk.streams[record.stream as usize]);
        writer.push_bytes(stream, timestamp, &metadata, record.line);
    }
    writers
}

fn key(number: u64) -> String {
    format!("{QUEUE_KEY}/{number:016x}")
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new(format!("cannot read the held records: {error}"))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(format!("cannot release the held records: {error}"))
}

/// The setting with the [`Queue`]. It exists from the first start of a new node, or the first held record, until the release.
const QUEUE_KEY: &str = "held";
/// Approximate size of the key of a chunk in the database.
const KEY_BYTES: u64 = 32;
const VERSION: u8 = 1;
/// The value of the label `protocol` in metrics. Such a delivery is decoded already, and its records are whole.
pub(super) const PROTOCOL: &str = "held";
/// Approximate size of the chunks that are released together.
const RELEASE_BYTES: usize = 2 << 20;
/// Maximum chunks that are released together.
const CHUNKS_MAX: usize = 4_096;
/// Time without progress after which the release reports a failure.
const STALL_MAX: Duration = Duration::from_secs(30);
const TOO_OLD: &str = "too old for the mesh (mesh.retention, limits.past_max)";
/// Replaces the messages about rejected records, which quote labels.
const WITHHELD: &str = "details are left out, because this node does not know the rules of its mesh yet";
