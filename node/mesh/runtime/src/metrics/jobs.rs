//! The metrics of the background jobs. Their label is `name`, because Prometheus uses `job` for the target.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge};

use super::Metrics;
use crate::jobs::{Jobs, Phase};

impl Metrics {
    /// Adds the metrics of `jobs`.
    pub fn with_jobs(mut self, jobs: &Jobs) -> Self {
        self.registry.register_collector(Box::new(jobs.clone()));
        self
    }
}

impl Collector for Jobs {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let states = self.states();
        let help = "1 if a background job runs or has completed its work, 0 if it has failed and is not restarted yet";
        let mut up = encoder.encode_descriptor("job_up", help, None, Gauge)?;
        for (name, state) in &states {
            up.encode_family(&[("name", name.as_str())])?.encode_gauge(&i64::from(state.phase != Phase::Down))?;
        }
        let help = "Restarts of a background job after a failure";
        let mut restarts = encoder.encode_descriptor("job_restarts", help, None, Counter)?;
        for (name, state) in &states {
            let labels = [("name", name.as_str())];
            restarts.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&state.restarts, None)?;
        }
        Ok(())
    }
}
