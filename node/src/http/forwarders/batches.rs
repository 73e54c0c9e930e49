//! Stores the batches of one request of a forwarder, within its limits and those of its tenants.

mod outcome;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use logmesh_ingest::forwarded::{self, Rejections};
use logmesh_ingest::{BodyError, Limits};
use logmesh_intake::forwarders::key::Identity;
use logmesh_intake::forwarders::roster::Limited;
use logmesh_intake::{Delivery, IntakeError, Known, Stored, run_decoder};
use logmesh_logql::QueryParams;
use logmesh_protocol::batch::BATCH_BYTES_MAX;
use logmesh_protocol::forwarding::{Report, Row};
use logmesh_protocol::replica::Replica;
use logmesh_protocol::time::{TimeRange, Timestamp};
use logmesh_query::{QueryError, Scope};
use logmesh_runtime::budget::Share;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::recorder::RESERVED_TENANTS;
use logmesh_store::{unpack_unknown, unpacked_len};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tracing::warn;

use self::outcome::{Outcome, Part};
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

/// The uncompressed batches of one tenant.
#[derive(Default)]
struct Group {
    parts: Vec<Part>,
    batches: Vec<Vec<u8>>,
}

/// The results of decoding that the intake does not return.
#[derive(Default)]
struct Decoded {
    /// The size of the records.
    bytes: usize,
    rejections: Vec<Rejections>,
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
    pub(super) async fn store(
        mut self,
        report: Report,
        packed: Vec<Bytes>,
        mut share: Share,
    ) -> Result<Outcome, Refused> {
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
        let stored = self.app.forwarders.roster.lock().table.unanswered(&identity.claims.id).iter().copied().collect();
        let (groups, mut outcome) = run_decoder(unpacked, move || by_tenant(&identity, &packed, &stored)).await?;
        for (tenant, group) in groups {
            let resent = group.parts.partition_point(|part| report.first_resent.is_none_or(|first| part.index < first));
            let is_ordered =
                || self.app.forwarders.keys(&self.app.policies).resend.is_some_and(|order| order.is_agreed);
            let known = match &group.batches[resent..] {
                batches @ [_, ..] if is_ordered() => Some(self.find_known(&tenant, batches).await?),
                _ => None,
            };
            self.store_group(tenant, group, known, &mut outcome).await?;
        }
        Ok(outcome)
    }

    /// Reads the stored entries of the host from the times of `batches`. In doubt, a record is stored twice.
    async fn find_known(&self, tenant: &str, batches: &[Vec<u8>]) -> Result<Known, Refused> {
        let (mut known, claims) = (Known::default(), &self.identity.claims);
        for TimeRange { start, end } in forwarded::ranges(batches).into_iter().take(KNOWN_HOURS_MAX) {
            let (label, host) = self.identity.stamps().swap_remove(0);
            let query = logmesh_logql::parse(&format!("{{{label}={host:?}}}")).map_err(|_| IntakeError::Bug)?;
            let (scope, limit) = (Scope::new(vec![tenant.to_owned()], None), (KNOWN_MAX - known.count()) as u32);
            let params = QueryParams { limit, ..QueryParams::range(start, end, Duration::from_secs(1)) };
            let found = self.app.queries.read_entries(&scope, &query, &params, |entries| known.with(&entries)).await;
            match found {
                Ok((more, _)) if more.count() < KNOWN_MAX => known = more,
                Err(QueryError::Busy(_) | QueryError::Looking | QueryError::Stopping) => return Err(busy()),
                Ok(_) | Err(_) => {
                    warn!(
                        host = claims.host,
                        "cannot compare all resent records with the stored ones; some may count twice"
                    );
                    return Ok(found.map(|(known, _)| known).unwrap_or_default());
                }
            }
        }
        Ok(known)
    }

    async fn store_group(
        &mut self,
        tenant: String,
        group: Group,
        known: Option<Known>,
        outcome: &mut Outcome,
    ) -> Result<(), Refused> {
        let (Group { parts, batches }, decoded) = (group, Arc::<Mutex<Decoded>>::default());
        let unpacked = batches.iter().map(Vec::len).sum::<usize>();
        outcome.has_one_copy |= known.is_some();
        let stored = self.push(tenant, batches, known, decoded.clone()).await;
        let Decoded { bytes, mut rejections } = std::mem::take(&mut *decoded.lock());
        // Stamped labels can make the records much larger than the batches.
        self.spent += bytes.saturating_sub(unpacked) as u64;
        let error = match stored {
            Ok(Stored { accepted, copies, postponed, .. }) => {
                // Refused records come again, and must not use up the volume of the day.
                let bytes = if accepted.rejected.is_empty() { bytes.max(unpacked) } else { bytes };
                self.change_row(|row| row.count(accepted.record_count, bytes as u64, Clock::timestamp()));
                outcome.has_one_copy |= copies < 2;
                // Records may only seem expired while the clock of this member is in doubt.
                let Some(postponed) = postponed.filter(|_| accepted.rejected.untimely.latest_old.is_some()) else {
                    forwarded::add_late(&mut rejections, &accepted);
                    let may_return = !accepted.rejected.is_empty() && self.may_keep_longer().await;
                    let whole = outcome.on_stored(&parts, rejections, &accepted, may_return);
                    self.app.forwarders.roster.lock().table.on_stored(&self.identity.claims.id, whole);
                    return Ok(());
                };
                postponed
            }
            Err(error) => error,
        };
        match (error.retry_after(), &parts[..]) {
            (Some(after), _) => outcome.postpone(&parts, after, error.to_string()),
            (None, [part]) => outcome.refuse(part, error.to_string()),
            (None, _) => return Err(send_fewer(&error.to_string())),
        }
        Ok(())
    }

    /// Passes batches to the intake, without the `known` records.
    async fn push(
        &mut self,
        tenant: String,
        batches: Vec<Vec<u8>>,
        known: Option<Known>,
        decoded: Arc<Mutex<Decoded>>,
    ) -> Result<Stored, IntakeError> {
        // No second member could confirm a held record, and the forwarder keeps it anyway.
        if self.app.intake.held().is_some_and(|held| !held.informed.is_cancelled()) {
            return Err(IntakeError::Store);
        }
        let retention = self.app.intake.classifier(&tenant).longest();
        let mut admitted = self.app.intake.admit(Delivery { is_answered: true, ..Delivery::new(PROTOCOL, tenant) })?;
        admitted.body_bytes = batches.iter().map(Vec::len).sum();
        admitted.share.grow(2 * admitted.body_bytes).await?;
        let (stamps, decoder) = (self.identity.stamps(), self.decoder.take());
        let decode = move |limits: &Limits, now: Timestamp| {
            let (_decoder, mut decoded) = (decoder, decoded.lock());
            // The mesh has taken resent records before, when they were younger.
            let relaxed = known.is_some().then(|| Limits { past_max: retention, ..limits.clone() });
            let limits = relaxed.as_ref().unwrap_or(limits);
            let result = forwarded::decode(&batches, &stamps, limits, now, now.saturating_sub(retention));
            decoded.bytes = match &result {
                Ok((accepted, _)) => accepted.groups.iter().flat_map(|group| &group.chunks).map(Bytes::len).sum(),
                Err(BodyError::Malformed(_)) => 0,
                Err(_) => forwarded::CHUNKS_BYTES_MAX,
            };
            let (mut accepted, rejections) = result?;
            decoded.rejections = rejections;
            known.unwrap_or_default().remove_from(&mut accepted, limits).map(|()| accepted)
        };
        self.app.intake.store(admitted, decode).await
    }

    /// Tells whether an operator can still undo a shorter retention.
    async fn may_keep_longer(&self) -> bool {
        let is_pending = |replica: &Replica, _| {
            replica.retention_status().shorter.is_some() || replica.classes().iter().any(|it| it.pending.is_some())
        };
        self.app.mesh.ask(is_pending).await != Some(false)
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

/// Decompresses the batches that are not `stored` yet. Refuses those that are malformed, or for a tenant that the key does
/// not allow.
fn by_tenant(identity: &Identity, packed: &[Bytes], stored: &HashSet<u128>) -> (BTreeMap<String, Group>, Outcome) {
    let (mut groups, mut outcome) = (BTreeMap::<String, Group>::new(), Outcome::default());
    for (index, batch) in packed.iter().enumerate() {
        let mut part = Part { index, ..Part::default() };
        match unpack(batch, &mut part).map(|batch| (batch, identity.key.tenant_for(&part.tenant).map(str::to_owned))) {
            Err(reason) => outcome.refuse(&part, reason),
            // The events of a forwarder describe its own mesh of one.
            Ok(_) if RESERVED_TENANTS.contains(&part.tenant.as_str()) => {}
            Ok(_) if stored.contains(&part.hash) => outcome.on_repeated(&part),
            Ok((_, None)) => {
                outcome.refuse(&part, format!("the enrolment key does not allow the tenant {}", part.tenant))
            }
            Ok((batch, Some(tenant))) => {
                let group = groups.entry(tenant).or_default();
                group.parts.push(part);
                group.batches.push(batch);
            }
        }
    }
    (groups, outcome)
}

/// Decompresses a batch, and fills in `part`.
fn unpack(packed: &[u8], part: &mut Part) -> Result<Vec<u8>, String> {
    let batch = unpack_unknown(packed).map_err(|error| format!("malformed batch: {error}"))?;
    let (tenant, records) = forwarded::describe(&batch).map_err(|error| error.to_string())?;
    (part.tenant, part.records) = (tenant.chars().take(TENANT_CHARS_MAX).collect(), records);
    part.hash = u128::from_le_bytes(*blake3::hash(packed).as_bytes().first_chunk().expect("a hash has 32 bytes"));
    Ok(batch)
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
/// Maximum stored entries, and hours, with which the resent batches of a tenant in one request are compared.
const KNOWN_MAX: usize = 200_000;
const KNOWN_HOURS_MAX: usize = 64;
/// Maximum length of a quoted tenant. No valid name is as long.
const TENANT_CHARS_MAX: usize = 200;
