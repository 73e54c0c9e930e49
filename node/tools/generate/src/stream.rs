//! The labels of generated log entries.

/// A stream: all entries with the same labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream {
    pub(crate) service: &'static str,
    /// `None` if log shippers do not know the level of such a line.
    pub(crate) level: Option<&'static str>,
    /// The namespace, if the service runs in Kubernetes.
    pub(crate) namespace: Option<&'static str>,
    pub(crate) host: u16,
    /// Tells apart the pods that follow each other on a host, if they are ever replaced.
    pub(crate) pod: Option<u32>,
}

impl Stream {
    /// Returns names and values of the labels: `service_name` and `host`, and depending on the kind `level`, or
    /// `namespace`, `pod` and `container`.
    pub fn labels(&self) -> Vec<(&'static str, String)> {
        let mut labels = vec![("service_name", self.service.to_owned()), ("host", host_name(self.host))];
        labels.extend(self.level.map(|level| ("level", level.to_owned())));
        if let Some(namespace) = self.namespace {
            labels.push(("namespace", namespace.to_owned()));
            let suffix = self.pod.map(|pod| format!("{:03x}", pod & 0xfff)).unwrap_or_default();
            labels.push(("pod", pod_name(self.service, self.host) + &suffix));
            labels.extend(self.pod.map(|_| ("stream", "stdout".to_owned())));
            labels.push(("container", self.service.to_owned()));
        }
        labels
    }

    /// Returns the number of the host.
    pub fn host(&self) -> u16 {
        self.host
    }

    /// Returns the attributes of the OpenTelemetry resource that writes this stream.
    pub fn resource(&self) -> Vec<(&'static str, String)> {
        let mut attributes = vec![
            ("service.name", self.service.to_owned()),
            ("service.version", format!("2.{}.0", self.service.len())),
            ("host.name", host_name(self.host)),
            ("k8s.pod.name", pod_name(self.service, self.host)),
            ("telemetry.sdk.name", "opentelemetry".to_owned()),
            ("telemetry.sdk.language", "python".to_owned()),
        ];
        attributes.extend(self.namespace.map(|namespace| ("k8s.namespace.name", namespace.to_owned())));
        attributes
    }
}

pub(crate) fn host_name(host: u16) -> String {
    format!("host-{host}")
}

/// Returns the name of the pod of `service` on a host, in the form that a Deployment gives it.
pub(crate) fn pod_name(service: &str, host: u16) -> String {
    let hash = |seed: u32| service.bytes().fold(seed, |hash, byte| hash.wrapping_mul(31).wrapping_add(u32::from(byte)));
    format!("{service}-{:08x}-{:05x}", hash(7), hash(u32::from(host) + 11) & 0xf_ffff)
}
