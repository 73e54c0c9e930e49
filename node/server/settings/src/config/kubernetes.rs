//! The settings with which a member follows the objects of its Kubernetes cluster.

use logmesh_kubernetes::Api;

use super::Config;

/// The section `kubernetes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesSettings {
    /// The label of Node objects that gives the zone. Empty if the zone is not taken from the host.
    pub zone_label: String,
    /// The StatefulSet whose pods are the members. Empty if members have the names of their hosts.
    pub stateful_set: String,
    /// Whether hosts that no longer exist are forgotten.
    pub forget_hosts: bool,
    /// Whether the mesh stores the events of the cluster.
    pub events: bool,
    /// The service account whose pods can enrol as forwarders. Empty if there is none.
    pub forwarder_account: String,
    /// Maximum uncompressed bytes that such a forwarder sends in a second.
    pub forwarder_rate_max: u64,
    /// Maximum uncompressed bytes that it sends in a day.
    pub forwarder_daily_max: u64,
}

impl Default for KubernetesSettings {
    fn default() -> Self {
        Self {
            zone_label: String::new(),
            stateful_set: String::new(),
            forget_hosts: false,
            events: false,
            forwarder_account: String::new(),
            // Guesses: far above an ordinary host with its 110 pods.
            forwarder_rate_max: 20 << 20,
            forwarder_daily_max: 100 << 30,
        }
    }
}

impl Config {
    /// Returns the API server, or `None` if this node runs in no pod.
    pub fn kubernetes_api(&self) -> Option<Api> {
        Api::of_pod(&self.collect.kubernetes_account)
    }
}
