//! The metrics of release d39dcb6 that have a better name or a successor. Both names are served.
//!
//! OpenMetrics calls the family of the counter `x_total` just `x`, and forbids a second family of that name. To serve
//! the old gauge `x` too, `x_total` is a family of its own, of the type `unknown`.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The values. Set whenever `/metrics` is read.
#[derive(Clone, Debug, Default)]
pub struct OldNames {
    /// Live peers. Unlike `logmesh_members{state="live"}`, this leaves out the node itself.
    pub members_live: Gauge,
    pub gossip_refused: Counter,
    pub net_refused: Counter,
    pub frames_bytes_out: Counter,
    pub frames_bytes_in: Counter,
    pub scans_cancelled: Counter,
}

impl OldNames {
    /// Registers values that are all zero.
    pub(super) fn register(registry: &mut Registry) -> Self {
        let new = Self::default();
        registry.register("members_live", "Other members that are live", new.members_live.clone());
        registry.register_collector(Box::new(new.clone()));
        new
    }
}

impl Collector for OldNames {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let net_refused = "Connections on the mesh port that were refused or closed because of what they sent";
        for (name, help, counter) in [
            ("gossip_refused", "Gossip datagrams that could not be decrypted", &self.gossip_refused),
            ("net_refused", net_refused, &self.net_refused),
            ("frames_bytes_out", "Bytes of frames sent to members", &self.frames_bytes_out),
            ("frames_bytes_in", "Bytes of frames received from members", &self.frames_bytes_in),
            ("scans_cancelled", "Scans that were cancelled because the client had disconnected", &self.scans_cancelled),
        ] {
            let (total, value) = (format!("{name}_total"), counter.get());
            encoder.encode_descriptor(&total, &format!("{help}."), None, MetricType::Unknown)?.encode_gauge(&value)?;
            let help = format!("The old name of logmesh_{total}.");
            encoder.encode_descriptor(name, &help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        Ok(())
    }
}
