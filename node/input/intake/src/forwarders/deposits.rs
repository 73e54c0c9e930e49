//! Takes the deposits of forwarders. Positions stay on the member that has got them, under the name of their host. Other members
//! read them only when a forwarder with this name starts without positions.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use data_encoding::BASE64;
use logmesh_api::deposits::{BYTES_MAX, Deposit, Positions, RuleCounts};
use logmesh_api::hosts::includes;
use logmesh_collect::inheritance::{SHARD_BYTES_MAX, SHARDS};
use logmesh_protocol::time::Timestamp;
use logmesh_runtime::clock::Clock;
use logmesh_runtime::limits::{Bucket, Rate};
use logmesh_store::Store;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::Instant;

use super::Forwarders;
use super::key::{Identity, LIFETIME};
use super::roster::FORWARDERS_MAX;

/// The recent deposits on a member.
#[derive(Default)]
pub(super) struct Deposits {
    /// The rate of each forwarder, and the id of its last counts.
    hosts: Mutex<HashMap<String, (Bucket, u64)>>,
    tidied: Mutex<Option<Instant>>,
}

/// The positions of a host on one member. The store has the shards under keys of their own.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Kept {
    /// The id of the forwarder.
    owner: String,
    tenants: Vec<String>,
    time: Timestamp,
    positions: Positions,
}

/// Why a member does not take a deposit.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum DepositError {
    #[error("the body is no deposit, or a shard is beyond its limits")]
    Malformed,
    #[error("this host sends too many deposits")]
    Limited(Duration),
    #[error("this member has other positions; send all shards")]
    OtherBase,
    #[error("this member cannot store the positions")]
    Store,
}

impl Forwarders {
    /// Reserves the rate of a deposit before its body is read.
    pub fn admit_deposit(&self, identity: &Identity) -> Result<(), DepositError> {
        let (mut hosts, now) = (self.deposits.hosts.lock(), Instant::now());
        if hosts.len() > FORWARDERS_MAX {
            hosts.clear();
        }
        let (bucket, _) = hosts.entry(identity.claims.id.clone()).or_default();
        bucket.wait(RATE, now).map_or(Ok(()), |wait| Err(DepositError::Limited(wait)))?;
        bucket.add(RATE, now, REQUEST_BYTES);
        Ok(())
    }

    /// Stores the positions of a deposit, and blocks meanwhile. Passes the effects of rules on each tenant to `count`.
    /// Returns whether it asks for the positions of a predecessor.
    pub fn deposit(
        &self,
        store: &Store,
        identity: &Identity,
        body: &[u8],
        count: impl Fn(Option<&str>, &BTreeMap<String, u64>, &BTreeMap<String, Timestamp>),
    ) -> Result<bool, DepositError> {
        let Deposit { mut counts, positions, base, inherits } =
            serde_json::from_slice(body).map_err(|_| DepositError::Malformed)?;
        if let Some((bucket, last)) = self.deposits.hosts.lock().get_mut(&identity.claims.id) {
            bucket.add(RATE, Instant::now(), (body.len() + if inherits { BYTES_MAX / 2 } else { 0 }) as u64);
            counts.take_if(|counts| std::mem::replace(last, counts.id) == counts.id);
        }
        let RuleCounts { records, oldest, .. } = counts.unwrap_or_default();
        for (tenant, records) in &records {
            count(identity.key.tenant_for(tenant), records, &oldest);
        }
        if let Some(positions) = positions {
            keep(store, identity, positions, base)?;
            self.tidy_deposits(store);
        }
        Ok(inherits)
    }

    /// Returns the latest of the positions that members have `found`. They are empty if the predecessor has left none.
    pub fn inheritance(&self, identity: &Identity, found: Vec<Kept>) -> Option<Positions> {
        let is_granted = |kept: &Kept| kept.tenants.iter().all(|tenant| includes(&identity.key.terms.tenants, tenant));
        let replaces = self.roster.lock().table.row(&identity.claims.id).is_some_and(|row| row.replaces.is_some());
        let empty = (replaces || !found.is_empty()).then(Positions::default);
        found.into_iter().filter(is_granted).max_by_key(|kept| kept.time).map(|kept| kept.positions).or(empty)
    }

    /// Now and then, removes the positions of hosts that are gone.
    fn tidy_deposits(&self, store: &Store) {
        let mut tidied = self.deposits.tidied.lock();
        if tidied.is_some_and(|tidied| tidied.elapsed() < TIDY_EVERY) {
            return;
        }
        *tidied = Some(Instant::now());
        drop(tidied);
        let expired = store.settings(HOSTS_PREFIX).unwrap_or_default().into_iter().filter(|(_, bytes)| {
            let Kept { owner, time, .. } = serde_json::from_slice(bytes).unwrap_or_default();
            time.saturating_add(if self.roster.lock().table.has(&owner) { LIFETIME } else { FORGOTTEN_KEPT_FOR })
                < Clock::timestamp()
        });
        let keys = expired.take(TIDIED_MAX).flat_map(|(key, _)| {
            let shards = store.settings(&shards_prefix(&key[HOSTS_PREFIX.len()..])).unwrap_or_default();
            shards.into_keys().chain([key])
        });
        // A later call repeats this.
        _ = store.commit_settings(keys.map(|key| (key, Vec::new())).collect());
    }
}

/// Returns the name under which members keep the positions of a host. Hosts of different tenants can have the same name.
pub fn name_of(Identity { claims, key }: &Identity) -> String {
    let name = format!("{} {}", claims.host.to_ascii_lowercase(), key.tenant_for("default").unwrap_or_default());
    blake3::hash(name.as_bytes()).to_hex()[..32].to_owned()
}

/// Reads the positions with this name. Blocks meanwhile.
pub fn read(store: &Store, name: &str) -> Option<Kept> {
    let (mut kept, prefix) = (without_shards(store, name)?, shards_prefix(name));
    for (key, shard) in store.settings(&prefix).ok()? {
        kept.positions.shards.insert(key[prefix.len()..].parse().ok()?, BASE64.encode(&shard));
    }
    Some(kept)
}

fn keep(store: &Store, identity: &Identity, mut positions: Positions, base: Option<u64>) -> Result<(), DepositError> {
    let name = name_of(identity);
    let prefix = shards_prefix(&name);
    if base.is_some() && base != without_shards(store, &name).map(|kept| kept.positions.version) {
        return Err(DepositError::OtherBase);
    }
    let replaced = base.is_none().then(|| store.settings(&prefix)).transpose().map_err(|_| DepositError::Store)?;
    let mut changes = replaced.unwrap_or_default();
    changes.values_mut().for_each(Vec::clear);
    for (at, text) in std::mem::take(&mut positions.shards) {
        let shard = BASE64.decode(text.as_bytes()).ok().filter(|shard| at < SHARDS && shard.len() <= SHARD_BYTES_MAX);
        changes.insert(format!("{prefix}{at}"), shard.ok_or(DepositError::Malformed)?);
    }
    let (owner, tenants) = (identity.claims.id.clone(), identity.key.terms.tenants.clone());
    let kept = serde_json::to_vec(&Kept { owner, tenants, time: Clock::timestamp(), positions });
    changes.insert(format!("{HOSTS_PREFIX}{name}"), kept.expect("plain fields can be written as JSON"));
    store.commit_settings(changes.into_iter().collect()).map_err(|_| DepositError::Store)
}

fn without_shards(store: &Store, name: &str) -> Option<Kept> {
    serde_json::from_slice(&store.setting(&format!("{HOSTS_PREFIX}{name}")).ok()??).ok()
}

fn shards_prefix(name: &str) -> String {
    format!("deposits/shard/{name}/")
}

const HOSTS_PREFIX: &str = "deposits/host/";
/// The bytes of deposits that a host may send: the largest one in about the usual time between two reports.
const RATE: Rate = Rate { per_second: 65_536.0, burst_seconds: 32.0 };
/// The amount that each request counts besides its body, because it costs a write to the disk.
const REQUEST_BYTES: u64 = 32 << 10;
/// Minimum time between two searches for expired positions.
const TIDY_EVERY: Duration = Duration::from_hours(1);
/// Maximum hosts whose positions one search removes.
const TIDIED_MAX: usize = 2_000;
/// For how long after its last deposit the positions of a forgotten or revoked host stay.
const FORGOTTEN_KEPT_FOR: Duration = Duration::from_hours(24);
