//! The sections of the manual that say what to do about a problem. Each node serves them below [`PATH`].

/// The path of the manual's index.
pub const PATH: &str = "/manual/";

macro_rules! topics {
    ($($name:ident = $address:literal,)*) => {
        /// The subject of a problem in `logmesh status`, or of a built-in alert.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Topic { $(#[doc = $address] $name,)* }

        impl Topic {
            /// All topics.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the URL of the section on the node at `node`, which has no final slash.
            pub fn url(self, node: &str) -> String {
                format!("{node}{PATH}{}", match self { $(Self::$name => $address,)* })
            }
        }
    };
}

topics! {
    Alerts = "reference/built-in-alerts",
    Archive = "reference/archive-faults#when-something-fails",
    Away = "guides/troubleshooting#a-node-is-away",
    Certificates = "guides/security#tls",
    Collection = "guides/collecting#check-that-it-works",
    Copies = "guides/troubleshooting#copies-are-missing",
    Disk = "guides/troubleshooting#a-disk-is-full-or-fails",
    Forwarders = "guides/forwarders#is-a-host-late",
    Hosts = "guides/operating",
    Jobs = "guides/troubleshooting#a-background-job-has-failed",
    Kubernetes = "start/kubernetes",
    Receivers = "guides/receivers",
    Retention = "guides/retention",
    Rules = "guides/troubleshooting#logs-are-missing-after-a-change",
    Secret = "reference/private-secret#former-secrets",
    Sockets = "reference/protocols#losses-of-sockets",
    Tokens = "guides/tokens",
}
