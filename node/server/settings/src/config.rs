//! The settings of a node. Flags, environment variables and the file are parsed and checked once, at the start. The
//! other modules get typed values, which do not change while the node runs.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use logmesh_gossip::Secret;
use logmesh_ingest::Limits;

mod alerts;
mod archive;
mod by_name;
mod check;
mod collect;
mod edit;
mod forward;
mod host_memory;
mod kind;
mod kubernetes;
mod layers;
pub mod listen;
mod memory;
mod mesh;
mod nearest;
mod oidc;
mod reference;
mod reserve;
mod settings;
mod tls;
mod yaml;

pub use alerts::AlertSettings;
pub use archive::ArchiveSettings;
pub use check::{check_node_name, check_tenant};
pub use collect::job_table;
pub use edit::edit;
pub use forward::{ForwardSettings, check_member_url};
pub use kubernetes::KubernetesSettings;
pub use layers::{ConfigError, Loaded, Typed, read_bytes};
pub use logmesh_http::tls::TlsFiles;
pub use logmesh_ingest::text::units::{parse_duration, parse_size, plain_duration, show_duration, show_size};
pub use memory::MemoryShares;
pub use mesh::{read_mesh_setting, show_mesh_setting};
pub use nearest::nearest;
pub use oidc::OidcSettings;
pub use reference::reference;
pub use reserve::Reserve;
pub use settings::{Flag, flags};

/// All settings of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Settings that can differ between nodes.
    pub own: Own,
    /// Settings that must be equal on all nodes.
    pub mesh: MeshWide,
    /// Limits of incoming records. Records beyond a limit are adapted or rejected; the other records in the push are stored.
    pub limits: Limits,
    /// Limits of queries.
    pub query: QueryLimits,
    /// The evaluation of alerting and recording rules.
    pub alerts: AlertSettings,
    /// The directory or bucket for old records.
    pub archive: ArchiveSettings,
    /// The role of a forwarder, and how members receive from forwarders.
    pub forward: ForwardSettings,
    /// The logs that the node collects on its host.
    pub collect: logmesh_collect::Settings,
    /// The objects of Kubernetes that a member follows.
    pub kubernetes: KubernetesSettings,
    /// The listeners for syslog, GELF and Forward.
    pub listen: listen::Listen,
    /// The name or id of the lost node whose segments this node takes over. Empty if there is none.
    pub replace: String,
    /// The mesh secrets. The node encrypts with the first one, and can decrypt with any of them. Empty until
    /// [`Loaded::admit`] has read them.
    pub secrets: Vec<Secret>,
}

/// Settings that can differ between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Own {
    /// The data directory.
    pub data: PathBuf,
    /// The address of the HTTP API.
    pub http: SocketAddr,
    /// The certificates of the HTTP API.
    pub tls: TlsFiles,
    /// The provider with which people sign in.
    pub oidc: OidcSettings,
    /// Whether HTTP clients need tokens.
    pub auth: AuthMode,
    /// The Unix groups whose members may read without a token.
    pub read_groups: Vec<String>,
    /// Whether the API may be open to a network without TLS or tokens.
    pub insecure: bool,
    /// Whether `/metrics` needs no token.
    pub open_metrics: bool,
    /// Files with tokens, each as `FILE=RIGHTS:TENANTS`.
    pub token_files: Vec<String>,
    /// Additional host names of the HTTP API. Web pages from these hosts may call the API.
    pub allowed_hosts: Vec<String>,
    /// Maximum number of HTTP connections.
    pub connections_max: usize,
    /// The address of a trace in a trace viewer, with `{id}` in place of its id. Empty if there is no viewer.
    pub trace_url: String,
    /// The address for peers: TCP for streams and UDP for gossip, on the same port number.
    pub mesh: SocketAddr,
    /// The address that peers connect to, if it is not `mesh`.
    pub advertise: Option<SocketAddr>,
    /// Mesh addresses (`host:port`) of nodes to contact at the start.
    pub seeds: Vec<String>,
    /// The file with the mesh secrets, one per line.
    pub secret_file: Option<PathBuf>,
    /// The name of this node.
    pub name: String,
    /// The failure domain. Empty if there is only one.
    pub zone: String,
    /// This node's share of the data, relative to the others.
    pub weight: u8,
    /// Whether a node that has been alone joins a mesh although its logs have not passed the rules of that mesh.
    pub with_unredacted_logs: bool,
    /// How long all members must run this release before the level of the mesh rises.
    pub rise_after: Duration,
    /// Which events are logged, as a `tracing` filter.
    pub log: String,
    /// The format of the log.
    pub log_format: LogFormat,
    /// How long a push waits for its copies.
    pub ack_timeout: Duration,
    /// Maximum time from the beginning of a group of pushes until the next one stops waiting for more.
    pub group_wait: Duration,
    /// The interval of repair rounds, before jitter.
    pub repair_interval: Duration,
    /// Maximum bytes per second that repair sends.
    pub repair_bytes_per_second: u64,
    /// How often the node reads and hashes all its data.
    pub scrub_period: Duration,
    /// Size at which a tail is sealed, before compression.
    pub seal_bytes: u64,
    /// How long a tail must receive no batches before it is sealed.
    pub seal_after_quiet: Duration,
    /// Has no effect.
    pub compression: String,
    /// Free disk space below which pushes are refused.
    pub disk_reserve: Reserve,
    /// The budget of memory in bytes.
    pub memory: u64,
    /// Maximum cores for searches and sealing. 0 means all that the process may use.
    pub cores: u32,
    /// Added to the nice value of the threads that search and seal.
    pub nice: u8,
    /// How long the node keeps serving after it is told to stop.
    pub stop_delay: Duration,
    /// Maximum duration of the handover when the node stops.
    pub stop_timeout: Duration,
    /// The interval of gossip messages.
    pub gossip_interval: Duration,
}

/// Settings that must be equal on all nodes. A node refuses peers whose values differ from its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshWide {
    /// Number of nodes that should hold each segment, including its origin.
    pub copies: u8,
    /// How long a segment is kept after the end of its window.
    pub retention: Duration,
    /// How long a holder must be away before a stand-in stores new batches in its place.
    pub standin_after: Duration,
    /// How long a member must be away before the others can consider it departed.
    pub depart_after: Duration,
}

/// Limits of queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryLimits {
    /// Maximum time range.
    pub range_max: Duration,
    /// Maximum number of entries in an answer.
    pub entries_max: u32,
    /// Maximum number of series in an answer.
    pub series_max: u32,
    /// Maximum duration.
    pub timeout: Duration,
    /// How long a scanning node can be silent before the query continues without it.
    pub silent_after: Duration,
    /// The budget for scans that repeat a late one on other nodes, in percent of the time of all scans.
    pub extra_scans_percent: u64,
    /// Maximum number of queries that the node coordinates at a time. Further queries wait for up to `timeout` and then
    /// get a 429.
    pub concurrency: u64,
    /// Maximum bytes of the results of all coordinated queries.
    pub memory_max: u64,
    /// Maximum bytes of the aggregates that the node keeps for later metric queries.
    pub cache_max: u64,
    /// Maximum number of clients that follow new entries (`logmesh tail`) on this node. Further clients get a 429.
    pub tails_max: u64,
}

/// When HTTP clients need tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMode {
    /// If the node serves a network with TLS. On loopback, clients have the rights of their Unix users.
    Auto,
    /// Always.
    Tokens,
    /// Never. Every client is an admin.
    None,
}

/// The format of the log on the standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Plain text.
    Text,
    /// One JSON object per line.
    Json,
}

impl Config {
    /// Tells whether the HTTP API uses TLS.
    pub fn has_tls(&self) -> bool {
        self.own.tls.is_on()
    }

    /// Returns the address of the HTTP API for a client on this host.
    pub fn url(&self) -> String {
        let (scheme, address) = (if self.has_tls() { "https" } else { "http" }, self.own.http);
        match address.ip().is_unspecified() {
            true => format!("{scheme}://localhost:{}", address.port()),
            false => format!("{scheme}://{address}"),
        }
    }

    /// Returns how the node divides its memory.
    pub fn memory(&self) -> MemoryShares {
        MemoryShares::of(self.own.memory)
    }

    /// Returns the settings of the state machine.
    pub fn machine(&self) -> logmesh_protocol::config::Config {
        logmesh_protocol::config::Config {
            copies: self.mesh.copies,
            retention: self.mesh.retention,
            standin_after: self.mesh.standin_after,
            depart_after: self.mesh.depart_after,
            ack_timeout: self.own.ack_timeout,
            repair_interval: self.own.repair_interval,
            repair_bytes_per_second: self.own.repair_bytes_per_second,
            seal_bytes: self.own.seal_bytes,
            seal_after: self.own.seal_after_quiet,
            archive_after: self.archive.location.is_some().then_some(self.archive.upload_after),
            reads_archive: self.archive.location.is_some(),
            scrub_period: self.own.scrub_period,
            stop_timeout: self.own.stop_timeout,
            zone: self.own.zone.clone(),
            weight: self.own.weight,
            rise_after: self.own.rise_after,
            ..logmesh_protocol::config::Config::default()
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        let mesh = MeshWide::default();
        // Loki accepts records that are up to a week old. Logmesh accepts all records within the retention period, so
        // that users can push old log files.
        let limits = Limits { past_max: PAST_MAX, windows_max: 1024, ..Limits::default() };
        Self {
            own: Own::default(),
            mesh,
            limits,
            query: QueryLimits::default(),
            alerts: AlertSettings::default(),
            archive: ArchiveSettings::default(),
            forward: ForwardSettings::default(),
            collect: logmesh_collect::Settings::default(),
            kubernetes: KubernetesSettings::default(),
            listen: listen::Listen::default(),
            replace: String::new(),
            secrets: Vec::new(),
        }
    }
}

impl Default for Own {
    /// Returns the defaults. For settings of the state machine, these are the state machine's own defaults.
    fn default() -> Self {
        let machine = logmesh_protocol::config::Config::default();
        Self {
            data: PathBuf::from("./data"),
            http: SocketAddr::from(([127, 0, 0, 1], 3100)),
            tls: TlsFiles::default(),
            oidc: OidcSettings::default(),
            auth: AuthMode::Auto,
            // The groups to which systemd opens the journal.
            read_groups: ["systemd-journal", "adm", "wheel"].map(str::to_owned).into(),
            insecure: false,
            open_metrics: false,
            token_files: Vec::new(),
            allowed_hosts: Vec::new(),
            // A guess: several connections for each host that pushes to this node.
            connections_max: 4_096,
            trace_url: String::new(),
            mesh: SocketAddr::from(([127, 0, 0, 1], 7946)),
            advertise: None,
            seeds: Vec::new(),
            secret_file: None,
            name: String::new(),
            zone: machine.zone,
            weight: machine.weight,
            with_unredacted_logs: false,
            rise_after: machine.rise_after,
            log: "info".to_owned(),
            log_format: LogFormat::Text,
            ack_timeout: machine.ack_timeout,
            group_wait: Duration::from_millis(40),
            repair_interval: machine.repair_interval,
            repair_bytes_per_second: machine.repair_bytes_per_second,
            scrub_period: machine.scrub_period,
            seal_bytes: machine.seal_bytes,
            seal_after_quiet: machine.seal_after,
            // Disk space matters more than search speed to most users.
            compression: "zstd".to_owned(),
            // A guess: RocksDB needs space to flush and compact acknowledged data.
            disk_reserve: Reserve { bytes: 1 << 30, percent: 0 },
            memory: memory::DEFAULT_BYTES,
            cores: 0,
            // Such a thread gets a tenth of a core that it shares with a normal one. With less, queries would time out.
            nice: 10,
            stop_delay: Duration::ZERO,
            stop_timeout: machine.stop_timeout,
            // With this interval, the other nodes notice a killed node after about a second.
            gossip_interval: Duration::from_millis(250),
        }
    }
}

impl Default for MeshWide {
    fn default() -> Self {
        let machine = logmesh_protocol::config::Config::default();
        Self {
            copies: machine.copies,
            retention: machine.retention,
            standin_after: machine.standin_after,
            depart_after: machine.depart_after,
        }
    }
}

impl QueryLimits {
    /// The default of `range_max`. It covers every calendar month, also one in which summer time ends.
    pub const RANGE_DEFAULT: Duration = Duration::from_hours(32 * 24);
}

impl Default for QueryLimits {
    /// Loki's documented defaults, except for `range_max`; `concurrency`, `memory_max`, `cache_max` and `tails_max` are guesses.
    fn default() -> Self {
        let shares = MemoryShares::of(memory::DEFAULT_BYTES);
        Self {
            range_max: Self::RANGE_DEFAULT,
            entries_max: 5_000,
            series_max: 500,
            timeout: Duration::from_secs(60),
            // Nodes send progress messages every 200 ms while they scan, so a node that is silent for 5 s has most
            // likely failed.
            silent_after: Duration::from_secs(5),
            extra_scans_percent: 5,
            concurrency: 16,
            memory_max: shares.queries as u64,
            cache_max: shares.aggregates as u64,
            tails_max: 32,
        }
    }
}

/// The default of `limits.past_max`, which means that only `mesh.retention` limits the age of records.
const PAST_MAX: Duration = Duration::from_secs(36_500 * 86_400);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_machine_gets_the_settings() {
        let mut config = Config::default();
        config.mesh.copies = 5;
        config.own.ack_timeout = Duration::from_millis(7);
        config.own.zone = "z".to_owned();
        let machine = config.machine();
        assert_eq!((machine.copies, machine.ack_timeout, machine.zone.as_str()), (5, Duration::from_millis(7), "z"));
    }
}
