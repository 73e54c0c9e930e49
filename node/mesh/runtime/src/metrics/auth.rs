//! Metrics of access control.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// Counts refused requests.
#[derive(Default)]
pub struct AuthMetrics {
    pub failures: Counter,
    pub forbidden: Counter,
}

impl AuthMetrics {
    /// Registers counters that stand at zero.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let new = Self::default();
        registry.register("auth_failures", "Requests with an unknown, revoked or expired token", new.failures.clone());
        registry.register("auth_forbidden", "Requests whose token lacked a right or a tenant", new.forbidden.clone());
        new
    }
}
