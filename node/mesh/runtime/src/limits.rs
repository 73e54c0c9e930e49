//! Limits for each tenant. Their values are policies, which all nodes share. Each node measures the usage by itself, so
//! a check never waits for another node.

mod bucket;
mod limit;
mod slots;
mod streams;
mod tenant;
mod values;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

pub use self::bucket::{Bucket, Rate};
pub use self::limit::Limit;
pub use self::slots::Slot;
pub use self::streams::{Arrival, Moved};
use self::tenant::Usage;
pub use self::tenant::{Exceeded, Readers, Tenant};
pub use self::values::{Values, key, rows};
use crate::metrics::Metrics;
use crate::policies::PolicyTable;
use logmesh_settings::config::Config;

/// Knows the limits and the usage of all tenants.
pub struct Limiter {
    config: Arc<Config>,
    metrics: Arc<Metrics>,
    /// One permit for each stream that can still be tracked.
    streams: Arc<Semaphore>,
    /// The common usage of the tenants beyond [`TENANTS_MAX`].
    surplus: Arc<Usage>,
    state: Mutex<State>,
}

struct State {
    policies: watch::Receiver<Arc<PolicyTable>>,
    tenants: HashMap<String, Known>,
    swept: Instant,
}

struct Known {
    /// `None` if the policies have changed since the tenant's last request.
    values: Option<Arc<Values>>,
    usage: Arc<Usage>,
    used: Instant,
}

impl Limiter {
    /// Returns a limiter that takes values from `policies`, and otherwise from `config`.
    pub fn new(config: &Config, policies: watch::Receiver<Arc<PolicyTable>>, metrics: Arc<Metrics>) -> Self {
        let streams = Arc::new(Semaphore::new(STREAMS_MAX));
        let state = Mutex::new(State { policies, tenants: HashMap::new(), swept: Instant::now() });
        Self { config: Arc::new(config.clone()), metrics, surplus: Arc::new(Usage::new(&streams)), streams, state }
    }

    /// Returns a limiter with fixed rows, whose keys lack the common prefix.
    #[cfg(feature = "testing")]
    pub fn with_rows(rows: &[(&str, &str)]) -> Self {
        let table = rows.iter().map(|(key, value)| (format!("limit/{key}"), *value)).collect();
        Self::new(&Config::default(), watch::channel(Arc::new(table)).1, Arc::new(Metrics::new()))
    }

    /// Returns a tenant with the limits that apply now.
    pub fn tenant(&self, name: &str) -> Tenant {
        let (state, now) = (&mut *self.state.lock(), Instant::now());
        let table = state.refresh(now);
        let read = || Arc::new(Values::read(&self.config, Some(name), |key| table.get(key)).logged(name));
        if state.tenants.len() < TENANTS_MAX && !state.tenants.contains_key(name) {
            let usage = Arc::new(Usage::new(&self.streams));
            state.tenants.insert(name.to_owned(), Known { values: None, usage, used: now });
        }
        let (values, usage) = match state.tenants.get_mut(name) {
            Some(known) => {
                known.used = now;
                (known.values.get_or_insert_with(read).clone(), known.usage.clone())
            }
            None => (read(), self.surplus.clone()),
        };
        Tenant { name: name.to_owned(), values, usage, metrics: self.metrics.clone() }
    }

    /// Returns a channel with the policies that contain the limits.
    pub fn policies(&self) -> watch::Receiver<Arc<PolicyTable>> {
        self.state.lock().policies.clone()
    }

    /// Returns the names of the tenants that have recently used this node, in order.
    pub fn active_tenants(&self) -> Vec<String> {
        let mut names: Vec<String> = self.state.lock().tenants.keys().cloned().collect();
        names.sort_unstable();
        names
    }

    /// Returns the tenants of a query.
    pub fn readers(&self, names: &[String]) -> Readers {
        Readers::new(names.iter().map(|name| self.tenant(name)).collect())
    }
}

impl State {
    /// Forgets outdated values and idle tenants. Returns the current policies.
    fn refresh(&mut self, now: Instant) -> Arc<PolicyTable> {
        if now >= self.swept + SWEEP_INTERVAL {
            self.swept = now;
            self.tenants.retain(|_, known| now < known.used + ACTIVE_FOR || known.usage.has_readers());
        }
        let table = self.policies.borrow_and_update();
        if table.has_changed() {
            self.tenants.values_mut().for_each(|known| known.values = None);
        }
        table.clone()
    }
}

/// Maximum tenants whose usage is measured separately. A guess.
const TENANTS_MAX: usize = 10_000;
/// Maximum tracked streams of all tenants. Each takes about 400 bytes. Further streams are accepted without limits.
const STREAMS_MAX: usize = 500_000;
/// Time for which a stream or a tenant stays active after its last use. Loki's `chunk_idle_period` has the same default.
const ACTIVE_FOR: Duration = Duration::from_secs(30 * 60);
/// Time between two searches for inactive streams or tenants.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests;
