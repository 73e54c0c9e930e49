//! The settings of forwarders, and of the members that receive from them.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use logmesh_gossip::Secret;
use ureq::http::Uri;

use super::Config;
use super::check::Problem;

/// The section `forward`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardSettings {
    /// The addresses of members. With any, this node is a forwarder.
    pub to: Vec<String>,
    /// The file with an enrolment key.
    pub key_file: Option<PathBuf>,
    /// The file with the token of the pod, which replaces an enrolment key.
    pub pod_token_file: Option<PathBuf>,
    /// Whether a forwarder waits for the process that has its data directory.
    pub standby: bool,
    /// The certificates to trust instead of those of the system.
    pub ca: Option<PathBuf>,
    /// Whether the forwarder also uses the addresses that members tell it.
    pub discover: bool,
    /// The budget for the records on its disk.
    pub disk_max: u64,
    /// The address of this member for forwarders. Empty for that of its HTTP API.
    pub advertise: String,
    /// The maximum time between two reports that this member asks for.
    pub report_interval: Duration,
}

impl Default for ForwardSettings {
    fn default() -> Self {
        Self {
            to: Vec::new(),
            key_file: None,
            pod_token_file: None,
            standby: false,
            ca: None,
            discover: true,
            disk_max: 1 << 30,
            advertise: String::new(),
            // Three missed reports, and the next turn of the alerts, take less than two minutes.
            report_interval: Duration::from_secs(15),
        }
    }
}

impl Config {
    /// Tells whether this node is a forwarder.
    pub fn is_forwarder(&self) -> bool {
        !self.forward.to.is_empty()
    }

    /// Makes a forwarder a mesh of one, which no other node can reach or join.
    pub fn isolate(&mut self) {
        (self.own.mesh, self.own.advertise) = (SocketAddr::from(([127, 0, 0, 1], 0)), None);
        (self.secrets, self.mesh.copies, self.own.weight) = (vec![Secret::generate()], 1, 1);
        self.own.gossip_interval = Duration::from_secs(10);
        self.replace.clear();
    }
}

/// Checks the address of a member. Plain HTTP would show the credential to the network, so it needs loopback or `allows_plain`.
pub fn check_member_url(url: &str, allows_plain: bool) -> Result<(), String> {
    let uri = url.parse::<Uri>().ok().filter(|uri| uri.query().is_none() && !url.contains(['@', '#']));
    let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
    let is_local =
        host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some("https") => Ok(()),
        Some("http") if is_local || allows_plain => Ok(()),
        Some("http") => Err(format!("{url:?} has no TLS; use https://, or set http.insecure")),
        _ => Err(format!("{url:?} is not the address of a member's HTTP API; write it like https://10.0.0.1:3100")),
    }
}

/// Checks the addresses, and that a forwarder has nothing of a member.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    let Config { forward, own, .. } = config;
    for url in &forward.to {
        check_member_url(url, own.insecure).map_err(|why| Problem { key: "forward.to", why })?;
    }
    if !forward.advertise.is_empty() {
        check_member_url(&forward.advertise, own.insecure).map_err(|why| Problem { key: "forward.advertise", why })?;
    }
    let account = &config.kubernetes.forwarder_account;
    if !account.is_empty() && account.split_once('/').is_none_or(|(one, other)| one.is_empty() || other.is_empty()) {
        return Err(Problem { key: "kubernetes.forwarder_account", why: "write it as NAMESPACE/NAME".to_owned() });
    }
    let of_members = [
        ("kubernetes.forwarder_account", !account.is_empty()),
        ("node.secret_file", own.secret_file.is_some()),
        ("node.seeds", !own.seeds.is_empty()),
        ("archive.location", config.archive.location.is_some()),
    ];
    match of_members.into_iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) if config.is_forwarder() => Err(Problem {
            key,
            why: "a forwarder is no member, and must not have this; remove it, or forward.to".to_owned(),
        }),
        _ if forward.key_file.is_some() && !config.is_forwarder() => {
            Err(Problem { key: "forward.key_file", why: "it needs forward.to, the address of a member".to_owned() })
        }
        _ if forward.pod_token_file.is_some() && (forward.key_file.is_some() || !config.is_forwarder()) => {
            Err(Problem {
                key: "forward.pod_token_file",
                why: "it needs forward.to, and no forward.key_file".to_owned(),
            })
        }
        _ => Ok(()),
    }
}
