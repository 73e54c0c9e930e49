//! Reads the values of a tenant's limits. A row for the tenant precedes a row for all tenants, which precedes the
//! node's settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::warn;

use super::bucket::Rate;
use super::{Limit, STREAMS_MAX};
use crate::policies::PolicyTable;
use logmesh_settings::config::Config;

/// The values of all limits for one tenant.
pub struct Values {
    /// The node's settings, changed by the limits that have the same names.
    pub config: Arc<Config>,
    values: BTreeMap<Limit, (Option<u64>, Source)>,
    /// One sentence for each row that this node cannot apply.
    pub ignored: Vec<String>,
}

/// The origin of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Tenant,
    AllTenants,
    Node,
}

impl Values {
    /// Returns the values for `tenant`, or for tenants without rows of their own. `row` looks up a policy.
    pub fn read<'a>(config: &Arc<Config>, tenant: Option<&str>, row: impl Fn(&str) -> Option<&'a str>) -> Self {
        let mut values = Self { config: config.clone(), values: BTreeMap::new(), ignored: Vec::new() };
        for &limit in Limit::ALL {
            let configured = config.setting(limit.name()).and_then(|text| limit.parse(&text).ok()?);
            let default = (limit == Limit::Burst).then_some(BURST_MILLIS);
            values.values.insert(limit, (configured.or(default), Source::Node));
            let own = tenant.and_then(|tenant| row(&key(limit, Some(tenant))));
            for (text, source) in [(own, Source::Tenant), (row(&key(limit, None)), Source::AllTenants)] {
                match text.map(|text| values.set(limit, text, source)) {
                    Some(Ok(())) => break,
                    Some(Err(why)) => values.ignored.push(format!("{}: {why}", limit.name())),
                    None => {}
                }
            }
        }
        values
    }

    fn set(&mut self, limit: Limit, text: &str, source: Source) -> Result<(), String> {
        let value = limit.parse(text)?;
        if let Some(changed) = self.config.with_setting(limit.name(), text) {
            self.config = Arc::new(changed?);
        } else if limit == Limit::Burst && !value.is_some_and(|millis| (1000..=600_000).contains(&millis)) {
            return Err(format!("{text} is not between 1s and 10m"));
        } else if limit == Limit::ActiveStreams && value > Some(STREAMS_MAX as u64) {
            return Err(format!("a node tracks at most {STREAMS_MAX} streams"));
        } else if value == Some(0) {
            return Err("the value must be at least 1; write none for no limit".to_owned());
        }
        self.values.insert(limit, (value, source));
        Ok(())
    }

    /// Logs the ignored rows.
    pub(super) fn logged(self, tenant: &str) -> Self {
        self.ignored.iter().for_each(|why| warn!(tenant, why, "limit ignored"));
        self
    }

    /// Returns the value of a limit, or `None` if it is unlimited.
    pub fn value(&self, limit: Limit) -> Option<u64> {
        self.values[&limit].0
    }

    /// Returns the origin of the value.
    pub fn source(&self, limit: Limit) -> Source {
        self.values[&limit].1
    }

    /// Returns the value of a limit per second, together with the burst.
    pub(super) fn rate(&self, limit: Limit) -> Option<Rate> {
        Some(Rate { per_second: self.value(limit)? as f64, burst_seconds: self.value(Limit::Burst)? as f64 / 1000.0 })
    }
}

impl Source {
    /// Returns the word for the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tenant => "tenant",
            Self::AllTenants => "all tenants",
            Self::Node => "node",
        }
    }
}

/// Returns the key of the policy that sets `limit` for one tenant or for all.
pub fn key(limit: Limit, tenant: Option<&str>) -> String {
    match tenant {
        Some(tenant) => format!("{PREFIX}{}/{tenant}", limit.name()),
        None => format!("{PREFIX}{}", limit.name()),
    }
}

/// Returns the tenant, the name and the value of each limit that is set for a single tenant.
pub fn rows(table: &PolicyTable) -> impl Iterator<Item = (&str, &str, &str)> {
    table.with_prefix(PREFIX).filter_map(|(key, value)| {
        let (name, tenant) = key.strip_prefix(PREFIX)?.split_once('/')?;
        Some((tenant, name, value))
    })
}

const PREFIX: &str = crate::policies::kinds::Kind::Limit.prefix();
/// Default of `limits.burst`. Shippers send about once a second, and wait at least a second after a refusal.
const BURST_MILLIS: u64 = 2000;
