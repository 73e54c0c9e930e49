//! The longest time range of a query. A value that an operator has chosen always holds. The default must not keep clients
//! from reading what the mesh stores.

use std::time::Duration;

use logmesh_runtime::limits::{Limit, Readers};
use logmesh_settings::config::QueryLimits;

use super::client::Client;
use crate::app::App;

/// Returns the longest range that `client` may request from `tenants`, whose limits are `readers`.
pub(super) fn range_max(app: &App, client: Client, tenants: &[String], readers: &Readers) -> Duration {
    let limit = readers.range_within(UNLIMITED);
    if limit != QueryLimits::RANGE_DEFAULT || readers.has_policy(Limit::Range) {
        return limit;
    }
    // People ask for years when they mean everything. Such a query reads no more than one over the whole retention.
    if client.is_grafana() { UNLIMITED } else { retention(app, tenants).max(PLAUSIBLE) + MARGIN }
}

/// Returns the longest retention of any record of `tenants`.
pub(super) fn retention(app: &App, tenants: &[String]) -> Duration {
    let default = app.settings.current().retention;
    let longest = tenants.iter().map(|tenant| app.policies.retention().classifier(tenant, default).longest());
    longest.fold(default, Duration::max).min(UNLIMITED)
}

/// The greatest value of `query.range_max` and of a retention.
const UNLIMITED: Duration = Duration::from_hours(36_500 * 24);
/// The longest range that is unlikely to come from a time in the wrong unit.
const PLAUSIBLE: Duration = Duration::from_hours(3_653 * 24);
/// Time by which a range may exceed the retention, because clients round their ranges to whole days.
const MARGIN: Duration = Duration::from_hours(2 * 24);
