//! Stores the batches of one request of a forwarder, within its limits and those of its tenants.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use logmesh_ingest::{BodyError, Limits, forwarded};
use logmesh_intake::forwarders::key::Identity;
use logmesh_intake::forwarders::roster::Limited;
use logmesh_intake::forwarders::row::Row;
use logmesh_intake::{Delivery, IntakeError, Stored, run_decoder};
use logmesh_protocol::batch::BATCH_BYTES_MAX;
use logmesh_runtime::budget::Share;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_store::{unpack_unknown, unpacked_len};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::app::SharedApp;
use crate::http::refusal::Refused;

/// The only request with batches that a forwarder has in progress on this member.
pub(super) struct Turn {
    app: SharedApp,
    pub(super) identity: Identity,
    /// The bytes that count against the rate, whether or not they are stored.
    spent: u64,
    /// Held until the first batches of a large request are decoded.
    decoder: Option<OwnedSemaphorePermit>,
}

/// The fate of the batches of a request.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) later: Vec<usize>,
    pub(super) retry_after: Duration,
    pub(super) refused: u64,
    pub(super) reason: Option<String>,
    /// Whether some are stored only on this member so far.
    pub(super) has_one_copy: bool,
}

/// The uncompressed batches of one tenant.
#[derive(Default)]
struct Group {
    indexes: Vec<usize>,
    batches: Vec<Vec<u8>>,
    records: u64,
}

impl Turn {
    /// Begins a request, unless the forwarder has reached a limit.
    pub(super) fn begin(app: &SharedApp, identity: Identity) -> Result<Self, Refused> {
        let (now, mut roster) = (Clock::timestamp(), app.forwarders.roster.lock());
        roster.update(&identity.claims, now, Row::resume);
        roster.begin(&identity, now).map_err(|Limited { sentence, retry_after }| {
            Refused::new(StatusCode::TOO_MANY_REQUESTS, sentence).retry_after(retry_after)
        })?;
        Ok(Self { app: app.clone(), identity, spent: REQUEST_BYTES_MIN, decoder: None })
    }

    /// Stores compressed batches. `share` is the memory of the body.
    pub(super) async fn store(mut self, packed: Vec<Bytes>, mut share: Share) -> Result<Outcome, Refused> {
        let sent: usize = packed.iter().map(Bytes::len).sum();
        let unpacked: usize = packed.iter().filter_map(|batch| unpacked_len(batch).ok()).sum();
        self.spent = self.spent.max(sent as u64);
        if unpacked > BATCH_BYTES_MAX {
            return Err(send_fewer(&format!("the batches have more than {BATCH_BYTES_MAX} bytes together")));
        }
        if unpacked > SMALL_BYTES_MAX {
            let decoder = timeout(DECODER_WAIT, self.app.forwarders.decoders.clone().acquire_owned()).await;
            self.decoder = Some(decoder.ok().and_then(Result::ok).ok_or_else(busy)?);
        }
        share.grow(sent + unpacked).await?;
        self.spent = self.spent.max(unpacked as u64);
        let identity = self.identity.clone();
        let (groups, mut outcome) = run_decoder(unpacked, move || by_tenant(&identity, &packed)).await?;
        let mut result = Ok(());
        for (tenant, group) in groups {
            result = self.store_group(tenant, group, &mut outcome).await;
            if result.is_err() {
                break;
            }
        }
        self.change_row(|row| row.refused_records = row.refused_records.saturating_add(outcome.refused));
        result.map(|()| outcome)
    }

    async fn store_group(&mut self, tenant: String, group: Group, outcome: &mut Outcome) -> Result<(), Refused> {
        let (Group { indexes, batches, records }, decoded) = (group, Arc::new(AtomicU64::new(0)));
        let unpacked = batches.iter().map(Vec::len).sum::<usize>() as u64;
        let stored = self.push(tenant, batches, decoded.clone()).await;
        // Stamped labels can make the records much larger than the batches.
        let bytes = decoded.load(Ordering::Relaxed).max(unpacked);
        self.spent += bytes - unpacked;
        let error = match stored {
            Ok(Stored { accepted, copies, postponed, .. }) => {
                self.change_row(|row| row.count(accepted.record_count, bytes, Clock::timestamp()));
                outcome.has_one_copy |= copies < 2;
                let Some(postponed) = postponed else {
                    outcome.refuse(accepted.rejected.count, || accepted.rejected.to_string());
                    return Ok(());
                };
                postponed
            }
            Err(error) => error,
        };
        match error.retry_after() {
            Some(after) => {
                outcome.later.extend(indexes);
                (outcome.retry_after, outcome.reason) = (outcome.retry_after.max(after), Some(error.to_string()));
            }
            None if indexes.len() > 1 => return Err(send_fewer(&error.to_string())),
            None => outcome.refuse(records.max(1), || error.to_string()),
        }
        Ok(())
    }

    /// Passes batches to the intake, and sets `decoded` to the size of their records.
    async fn push(
        &mut self,
        tenant: String,
        batches: Vec<Vec<u8>>,
        decoded: Arc<AtomicU64>,
    ) -> Result<Stored, IntakeError> {
        let mut admitted = self.app.intake.admit(Delivery { is_answered: true, ..Delivery::new(PROTOCOL, tenant) })?;
        admitted.body_bytes = batches.iter().map(Vec::len).sum();
        admitted.share.grow(2 * admitted.body_bytes).await?;
        let (stamps, decoder) = (self.identity.stamps(), self.decoder.take());
        let decode = move |limits: &Limits, now| {
            let _decoder = decoder;
            let result = forwarded::decode(&batches, &stamps, limits, now);
            let bytes = match &result {
                Ok(accepted) => accepted.groups.iter().flat_map(|group| &group.chunks).map(Bytes::len).sum(),
                Err(BodyError::Malformed(_)) => 0,
                Err(_) => forwarded::CHUNKS_BYTES_MAX,
            };
            decoded.store(bytes as u64, Ordering::Relaxed);
            result
        };
        self.app.intake.store(admitted, decode).await
    }

    fn change_row(&self, change: impl FnOnce(&mut Row)) {
        self.app.forwarders.roster.lock().update(&self.identity.claims, Clock::timestamp(), change);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.app.forwarders.roster.lock().end(&self.identity, self.spent);
    }
}

impl Outcome {
    fn refuse(&mut self, records: u64, reason: impl FnOnce() -> String) {
        if records > 0 {
            self.refused = self.refused.saturating_add(records);
            self.reason.get_or_insert_with(reason);
        }
    }
}

/// Decompresses batches. Refuses those that are malformed, or for a tenant that the key does not allow.
fn by_tenant(identity: &Identity, packed: &[Bytes]) -> (BTreeMap<String, Group>, Outcome) {
    let (mut groups, mut outcome) = (BTreeMap::<String, Group>::new(), Outcome::default());
    for (index, batch) in packed.iter().enumerate() {
        let mut add = || {
            let batch = unpack_unknown(batch).map_err(|error| (1, format!("malformed batch: {error}")))?;
            let (sent, records) = forwarded::describe(&batch).map_err(|error| (1, error.to_string()))?;
            // The events of a forwarder describe its own mesh of one.
            if RESERVED_TENANTS.contains(&sent) {
                return Ok(());
            }
            let foreign = || (records.max(1), format!("the enrolment key does not allow the tenant {sent:.150}"));
            let group = groups.entry(identity.key.tenant_for(sent).ok_or_else(foreign)?.to_owned()).or_default();
            group.records = group.records.saturating_add(records);
            group.indexes.push(index);
            group.batches.push(batch);
            Ok::<_, (u64, String)>(())
        };
        if let Err((records, reason)) = add() {
            outcome.refuse(records, || reason);
        }
    }
    (groups, outcome)
}

fn busy() -> Refused {
    let sentence = "this member is taking the backlogs of many forwarders; send this again a little later";
    Refused::new(StatusCode::TOO_MANY_REQUESTS, sentence).retry_after(DECODER_WAIT)
}

fn send_fewer(why: &str) -> Refused {
    Refused::new(StatusCode::PAYLOAD_TOO_LARGE, format!("{why}; send fewer batches at a time"))
}

/// The value of the label `protocol` in metrics.
pub(super) const PROTOCOL: &str = "forwarder";
/// Maximum size of a body: the largest batch, which may not compress, and a report.
pub(super) const BODY_BYTES_MAX: usize = BATCH_BYTES_MAX + (1 << 20);
/// The least that a request counts against the rate, because each one costs a write to the disk.
const REQUEST_BYTES_MIN: u64 = 16 << 10;
/// Maximum size of the batches of a request that does not wait behind backlogs.
const SMALL_BYTES_MAX: usize = 64 << 10;
/// How long a larger request waits. Forwarders wait ten seconds for the answer.
const DECODER_WAIT: Duration = Duration::from_secs(3);
