//! The table of all settings. Each row has the name, purpose, flag and range of a setting, and functions to read and
//! show its value. Flags, environment, file, reference and `logmesh config` all use this table. Defaults are those of
//! [`Config::default`].

use super::archive::{endpoint, location};
use super::collect::{choice, jobs, pairs, sources};
use super::kind::{
    address, auth_mode, count, duration, globs, list, log_format, optional_address, optional_path, parsed_list, path,
    size, switch, text,
};
use super::oidc::grants;
use super::{Config, reserve};

/// One setting.
pub(super) struct Setting {
    /// The section and the name of the setting, such as `mesh.copies`.
    pub(super) key: &'static str,
    /// The purpose of the setting, as lines that begin with a space. The first sentence is the help text of the flag.
    pub(super) purpose: &'static [&'static str],
    /// The flag of `logmesh run` without its dashes, followed by the name of its value, such as `seed HOST:PORT`.
    flag: Option<&'static str>,
    /// The smallest and the largest value.
    pub(super) range: Option<(&'static str, &'static str)>,
    /// Parses a value and sets it in the configuration.
    pub(super) set: fn(&mut Config, &str) -> Result<(), String>,
    /// Returns the value from the configuration.
    pub(super) show: fn(&Config) -> Shown,
    /// Tells whether the value is within the range.
    pub(super) is_within: fn(&Config) -> bool,
}

/// A flag of `logmesh run` that sets a setting.
pub struct Flag {
    /// The key of the setting.
    pub key: &'static str,
    /// The name, without its dashes.
    pub name: &'static str,
    /// The name of the value in the help text, such as `HOST:PORT`. Empty for a switch.
    pub value: &'static str,
    /// The help text: the purpose of the setting, its default and its environment variable.
    pub help: String,
    /// Whether the flag can be repeated.
    pub is_list: bool,
}

/// A value as it is written in the configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Shown {
    /// Text, also for durations, sizes, addresses and paths. Empty if the setting has no value.
    Text(String),
    /// A bare number.
    Number(u64),
    /// True or false.
    Switch(bool),
    /// Several texts.
    List(Vec<String>),
}

impl Setting {
    /// Returns the name of the environment variable, such as `LOGMESH_COPIES` or `LOGMESH_LIMITS_LINE_BYTES_MAX`.
    pub(super) fn variable(&self) -> String {
        let short = self.key.strip_prefix("node.").or(self.key.strip_prefix("mesh.")).unwrap_or(self.key);
        format!("LOGMESH_{}", short.replace('.', "_").to_uppercase())
    }

    /// Returns the flag with its dashes, if `logmesh run` has one.
    pub(super) fn flag_name(&self) -> Option<String> {
        let name = self.flag?.split(' ').next().unwrap_or_default();
        Some(format!("--{name}"))
    }

    /// Returns the flag with its help text.
    fn to_flag(&self) -> Option<Flag> {
        let (name, value) = self.flag?.split_once(' ').unwrap_or((self.flag?, ""));
        let purpose = self.purpose.concat();
        let sentence = purpose.split(". ").next().unwrap_or_default().trim().trim_end_matches('.');
        let default = (self.show)(&Config::default());
        let is_list = matches!(default, Shown::List(_));
        let repeated = if is_list { ". Can be repeated" } else { "" };
        let default = match default {
            Shown::Text(text) if !text.is_empty() => format!(" [default: {text}]"),
            Shown::Number(number) => format!(" [default: {number}]"),
            Shown::Text(_) | Shown::Switch(_) | Shown::List(_) => String::new(),
        };
        let help = format!("{sentence}{repeated}{default} [env: {}]", self.variable());
        Some(Flag { key: self.key, name, value, help, is_list })
    }
}

/// Returns the flags of `logmesh run`.
pub fn flags() -> impl Iterator<Item = Flag> {
    SETTINGS.iter().filter_map(Setting::to_flag)
}

impl Shown {
    /// Returns the value as TOML writes it.
    pub(super) fn to_toml(&self) -> toml::Value {
        match self {
            Self::Text(text) => toml::Value::String(text.clone()),
            Self::Number(number) => toml::Value::Integer(i64::try_from(*number).unwrap_or(i64::MAX)),
            Self::Switch(on) => toml::Value::Boolean(*on),
            Self::List(items) => toml::Value::Array(items.iter().cloned().map(toml::Value::String).collect()),
        }
    }

    /// Returns the value as JSON writes it.
    pub(super) fn to_json(&self) -> serde_json::Value {
        match self {
            Self::Text(text) => text.as_str().into(),
            Self::Number(number) => (*number).into(),
            Self::Switch(on) => (*on).into(),
            Self::List(items) => items.clone().into(),
        }
    }
}

macro_rules! settings {
    ($(
        $(#[doc = $purpose:literal])+
        $key:literal: $($field:ident).+ as $kind:ident $(in $from:literal ..= $to:literal)? $(, --$flag:literal)?;
    )+) => {
        /// All settings, in the order of the reference.
        pub(super) const SETTINGS: &[Setting] = &[$(Setting {
            key: $key,
            purpose: &[$($purpose),+],
            flag: settings!(@optional $($flag)?),
            range: settings!(@optional $((concat!($from), concat!($to)))?),
            set: |config, typed| {
                config.$($field).+ = $kind::read(typed)?;
                Ok(())
            },
            show: |config| $kind::show(&config.$($field).+),
            is_within: settings!(@within $kind, $($field).+ $(, concat!($from), concat!($to))?),
        }),+];
    };
    (@optional $value:expr) => { Some($value) };
    (@optional) => { None };
    (@within $kind:ident, $($field:ident).+, $from:expr, $to:expr) => {
        |config| is_within(&config.$($field).+, $kind::read, ($from, $to))
    };
    (@within $kind:ident, $($field:ident).+) => { |_| true };
}

settings! {
    /// Directory for the node's identity and all its data.
    "node.data": own.data as path, --"data DIR";
    /// Address of the HTTP API. Any address but a loopback one needs TLS and tokens, or http.insecure.
    "node.http": own.http as address, --"http IP:PORT";
    /// Address on which this node listens for the other nodes: TCP for data and UDP for gossip, on the same port
    /// number. Any address but a loopback one needs a mesh secret.
    "node.mesh": own.mesh as address, --"mesh IP:PORT";
    /// Address at which the other nodes reach this one, if it is not that of --mesh. Needed behind NAT, in
    /// containers, and if --mesh is 0.0.0.0.
    "node.advertise": own.advertise as optional_address, --"advertise IP:PORT";
    /// Mesh address (host:port) of another node, which tells this one about the rest of the mesh. Name two or three
    /// nodes; the list can be the same on all hosts.
    "node.seeds": own.seeds as list, --"seed HOST:PORT";
    /// File with the mesh secret, made once by `logmesh keygen` and copied to every host. To change the secret, add
    /// the new one as a second line on every node and restart them in any order. Then remove the old line and
    /// restart them again. Without this file, the node has a private secret, which only the nodes of its Unix user share.
    "node.secret_file": own.secret_file as optional_path, --"secret-file FILE";
    /// Name of this node in messages and in `logmesh status`. The host name if empty.
    "node.name": own.name as text, --"name NAME";
    /// Rack, data centre or other group of hosts that can fail together; copies go to different zones.
    "node.zone": own.zone as text, --"zone NAME";
    /// Share of the data that this node stores, relative to the other nodes. A node with 2 stores twice as much as
    /// one with 1. A node with 0 holds no copies for others, and leaves the mesh when it is stopped.
    "node.weight": own.weight as count in 0..=100, --"weight N";
    /// Name or id of a lost node that this new node replaces. Less data moves than after `logmesh forget`.
    "node.replace": replace as text, --"replace NODE";
    /// Let a node that has stored logs alone join a mesh with other rules, without the check of `logmesh join`. All members
    /// then serve these logs as they are.
    "node.with_unredacted_logs": own.with_unredacted_logs as switch;
    /// How long after an upgrade of all members the level of the mesh rises. That turns the new features on, and ends the
    /// way back. The shortest time among the members counts.
    "node.rise_after": own.rise_after as duration in "1s"..="365d";
    /// Which events are logged: error, warn, info, debug or trace. A part of the program can have a level of its
    /// own: info,logmesh_gossip=debug.
    "node.log": own.log as text, --"log LEVEL";
    /// Format of the log, which goes to the standard error: text or json.
    "node.log_format": own.log_format as log_format;
    /// Memory of the node, from which it derives the sizes of its caches and its limits for pushes and queries. The
    /// default is lower if the host or the node's cgroup has less to spare. See deploy/manual/reference/memory.md.
    "node.memory": own.memory as size in "256MiB"..="1TiB";
    /// Maximum cores that searches and sealing use together. With 0, they use all cores, or the CPU quota of the node's
    /// cgroup if it has one.
    "node.cores": own.cores as count in 0..=4096;
    /// How far the priority of searches and sealing is below that of pushes, as for nice(1). 0 makes it equal.
    "node.nice": own.nice as count in 0..=19;
    /// How long a node that is told to stop keeps serving while /ready fails, so that load balancers can notice it.
    "node.stop_delay": own.stop_delay as duration in "0s"..="5m";
    /// How long a node that is told to stop may take to send its newest records to the others.
    "node.stop_timeout": own.stop_timeout as duration in "0s"..="1h";
    /// Interval of gossip messages. The others notice after about 10 intervals that a node has failed, and after about 45
    /// in a mesh of more than 32 nodes.
    "node.gossip_interval": own.gossip_interval as duration in "20ms"..="10s";
    /// PEM file with the certificate for HTTPS. Intermediate certificates follow it in the same file. The node reloads
    /// the files for TLS when they change. `logmesh keygen --tls` makes a self-signed certificate and its key.
    "http.tls_cert": own.tls.cert as optional_path, --"tls-cert FILE";
    /// PEM file with the private key of the certificate.
    "http.tls_key": own.tls.key as optional_path, --"tls-key FILE";
    /// Require a client certificate that is in this PEM file or signed by an authority in it. A certificate does not
    /// replace a token.
    "http.tls_client_ca": own.tls.client_ca as optional_path, --"tls-client-ca FILE";
    /// Whether HTTP clients need tokens: auto, tokens or none. With auto, they do if the node serves a network with TLS.
    /// On loopback, they then have the rights of their Unix users: root and the node's user are admins, and all may push.
    /// With none, every client is an admin.
    "http.auth": own.auth as auth_mode, --"auth MODE";
    /// Unix groups whose members may read all logs and the metrics without a token, on loopback with http.auth = "auto".
    "http.read_groups": own.read_groups as list;
    /// Serve a network without TLS or tokens, so that every host on it can read and delete all logs. Behind a proxy
    /// that provides TLS, combine this with http.auth = "tokens".
    "http.insecure": own.insecure as switch, --"insecure";
    /// Serve /metrics without a token. Metrics contain the names of tenants, but no logs.
    "http.open_metrics": own.open_metrics as switch, --"open-metrics";
    /// Files that each contain a token for this node, with its rights, such as "/run/secrets/grafana=read:*" and
    /// "/run/secrets/admin=admin". The node reloads them when they change.
    "http.token_files": own.token_files as globs;
    /// Another host name under which clients reach the HTTP API, such as the public name of a reverse proxy. A node with
    /// TLS accepts all names. Otherwise, a node on a loopback address answers only to loopback names and to these, and a
    /// node on another address refuses unknown names only from web browsers and Grafana. Grafana needs no entry if the node
    /// requires tokens. Web pages of these hosts may use the API; those of other sites may not.
    "http.allowed_hosts": own.allowed_hosts as list, --"allowed-host NAME";
    /// Maximum number of HTTP connections. A new one beyond it closes the one that has been idle the longest. The
    /// limit is lower if the process may not open that many files (ulimit -n).
    "http.connections_max": own.connections_max as count in 16..=1_000_000;
    /// Address of a trace in your trace viewer, such as `https://jaeger.example.com/trace/{id}`. The page links to it
    /// from the lines of a trace, with the id of the trace in place of `{id}`.
    "http.trace_url": own.trace_url as text;
    /// The URL of the provider, exactly as in the claim iss of its tokens. With a provider, all clients need tokens.
    "oidc.issuer": own.oidc.issuer as text;
    /// The id under which the provider knows Logmesh. Register the address of the page as its redirect URI.
    "oidc.client_id": own.oidc.client_id as text;
    /// File with the client's secret, if the provider requires one. The node reads it at the start.
    "oidc.client_secret_file": own.oidc.client_secret_file as optional_path;
    /// Audiences of accepted tokens besides client_id, such as the client id of a Grafana that forwards tokens.
    "oidc.audiences": own.oidc.audiences as list;
    /// The scopes that the page requests besides openid. Some providers need groups, and offline_access to renew tokens.
    "oidc.scopes": own.oidc.scopes as list;
    /// The claim whose values give rights. Dots separate nested names, as in realm_access.roles.
    "oidc.claim": own.oidc.claim as text;
    /// The rights for values of the claim, such as "shop-team=read+delete:shop+web", "support=read:*" and "ops=admin".
    /// A selector can follow the tenants, as in `cart-team=read:shop{team="cart"}`.
    "oidc.grants": own.oidc.grants as grants;
    /// PEM file with the certificates that verify the provider, instead of those of the system.
    "oidc.ca": own.oidc.ca as optional_path;
    /// Socket that receives syslog, GELF or Fluent Forward, such as syslog+udp://127.0.0.1:5514. The protocols are
    /// syslog, gelf and forward; the transports are udp, tcp and tls. Append /NAME to write to another tenant than
    /// default. Any address but a loopback one needs allowed_networks, tls_client_ca or http.insecure.
    "listen.endpoints": listen.endpoints as parsed_list, --"listen URL";
    /// Address or network, such as 10.0.0.0/8, that may send to the sockets of --listen. All may send if empty.
    "listen.allowed_networks": listen.allowed_networks as parsed_list, --"listen-allow NETWORK";
    /// PEM file with the authorities whose client certificates the TLS sockets of --listen require. If empty,
    /// http.tls_client_ca applies. The node's own certificate is http.tls_cert.
    "listen.tls_client_ca": listen.tls_client_ca as optional_path, --"listen-client-ca FILE";
    /// Maximum connections of each endpoint. Further ones are closed.
    "listen.connections_max": listen.connections_max as count in 1..=100000;
    /// Maximum size of a message over TCP or TLS, and of each event in a Forward chunk. Larger ones are dropped.
    "listen.message_bytes_max": listen.message_bytes_max as size in "64KiB"..="256MiB";
    /// Time zone of syslog timestamps that have none, such as Europe/Berlin. That of this host if empty.
    "listen.syslog_timezone": listen.syslog_timezone as text;
    /// Format of syslog timestamps: auto, dmy, mdy, ymd, a pattern such as %d.%m. %T, or none for the time of arrival.
    "listen.syslog_time_format": listen.syslog_time_format as text;
    /// Number of nodes that store each record; must be equal on all nodes.
    "mesh.copies": mesh.copies as count in 1..=9, --"copies N";
    /// How long records are kept. Their own time counts, not the time at which they arrived.
    "mesh.retention": mesh.retention as duration in "1h"..="36500d";
    /// How long a node must be away before another one stores new records in its place.
    "mesh.standin_after": mesh.standin_after as duration in "1s"..="7d";
    /// How long a node must be away before the mesh gives it up and copies its data elsewhere.
    "mesh.depart_after": mesh.depart_after as duration in "1s"..="365d";

    /// Collect the logs of this host: the journal, containers and the files in /var/log.
    "collect.enabled": collect.enabled as switch, --"collect";
    /// The built-in sources to look for, or none. The files of syslog are read only if the journal is not.
    "collect.sources": collect.sources as sources;
    /// Further files for --collect, such as '/srv/**/*.log'. Their rotated files are found without being named.
    "collect.paths": collect.paths as globs, --"collect-path GLOB";
    /// Globs of files that are never collected. A relative one, such as *.gz, applies in all directories.
    "collect.exclude": collect.exclude as globs;
    /// Files with labels, encodings or formats of their own. Write each job as a table [[collect.jobs]].
    "collect.jobs": collect.jobs as jobs;
    /// The tenant of the collected records.
    "collect.tenant": collect.tenant as text;
    /// Labels for all collected records, each as NAME=VALUE.
    "collect.labels": collect.labels as pairs;
    /// Labels for the records from the journal, each as NAME=VALUE.
    "collect.journal_labels": collect.journal_labels as pairs;
    /// Joins stack traces in files and containers: none, java, python, go, node, dotnet, ruby, php, rust, auto for all
    /// of them, or a regular expression that matches the first line of each record.
    "collect.multiline": collect.multiline as text;
    /// Where a source starts when it runs for the first time: beginning, or end to skip its existing logs.
    "collect.start": collect.start as choice;
    /// The directory with the host's var and run, if the node runs in a container that mounts them elsewhere.
    "collect.root": collect.root as path;
    /// Maximum files that collection keeps open. Further files take turns.
    "collect.open_files_max": collect.open_files_max as count in 1..=100000;
    /// Maximum lines of the node's own log that are collected for each second. Others are dropped and counted.
    "collect.own_lines_per_second": collect.own_lines_per_second as count;
    /// Name of this host in Kubernetes (spec.nodeName). The name of the node if empty.
    "collect.kubernetes_node": collect.kubernetes_node as text;
    /// Directory with the files token and ca.crt for the Kubernetes API server.
    "collect.kubernetes_account": collect.kubernetes_account as path;
    /// Labels of pods that become labels of their logs, in addition to app.
    "collect.pod_labels": collect.pod_labels as list;
    /// Give the logs of a pod the labels of its workload, such as a Deployment. It names the service of a pod without app.
    "collect.pod_workloads": collect.pod_workloads as switch;
    /// Store the logs and the events of each namespace in the tenant of the same name, instead of collect.tenant.
    "collect.namespace_tenants": collect.namespace_tenants as switch;
    /// Label of the host's Node object that gives node.zone if that is empty, such as topology.kubernetes.io/zone.
    "kubernetes.zone_label": kubernetes.zone_label as text;
    /// Name of the StatefulSet whose pods are the members. A member leaves the mesh when the set is scaled below its
    /// number, and joins again when it is scaled up. If this is empty, members have the names of their hosts.
    "kubernetes.stateful_set": kubernetes.stateful_set as text;
    /// Forget a member or a forwarder that is away, if its host has been deleted or replaced. Logs that only it had are lost.
    "kubernetes.forget_hosts": kubernetes.forget_hosts as switch;
    /// Store the events of the cluster. One member at a time reads them.
    "kubernetes.events": kubernetes.events as switch;
    /// Service account, as NAMESPACE/NAME, whose pods can enrol as the forwarders of their hosts without an enrolment key.
    "kubernetes.forwarder_account": kubernetes.forwarder_account as text;
    /// Maximum uncompressed bytes that such a forwarder sends in a second.
    "kubernetes.forwarder_rate_max": kubernetes.forwarder_rate_max as size in "64KiB"..="1TiB";
    /// Maximum uncompressed bytes that such a forwarder sends in a day of UTC.
    "kubernetes.forwarder_daily_max": kubernetes.forwarder_daily_max as size in "1MiB"..="1024TiB";
    /// How long a push waits for another node to store the records too. After that, it succeeds with one copy, and
    /// the others follow.
    "replication.ack_timeout": own.ack_timeout as duration in "1ms"..="1m";
    /// How long frequent small pushes may wait for each other, so that they share an fsync and their copies. 0s gives the
    /// quickest answers, and takes more CPU time.
    "replication.group_wait": own.group_wait as duration in "0s"..="1s";
    /// How often the node compares its data with that of another node.
    "replication.repair_interval": own.repair_interval as duration in "100ms"..="1h";
    /// Maximum rate at which the node sends missing copies. By default, these take what the hosts have to spare:
    /// the receiver sets the pace, and a node that falls behind with pushes slows them to 12 MiB per second.
    "replication.repair_bytes_per_second": own.repair_bytes_per_second as size in "64KiB"..="1TiB";
    /// Amount of new records that is compressed together, before compression. More compresses better and takes
    /// more memory. With hundreds of streams, 64MiB spares them a second compression, but makes searches of the
    /// newest records slower. With few streams, values above 16MiB only delay compression.
    "store.seal_bytes": own.seal_bytes as size in "64KiB"..="128MiB";
    /// New records are also compressed when no others have arrived for this time. If it is a minute or longer, less than
    /// 64 KiB wait for the end of their hour.
    "store.seal_after_quiet": own.seal_after_quiet as duration in "1s"..="1d";
    /// Has no effect. Records are always compressed with zstd.
    "store.compression": own.compression as text;
    /// How often the node reads all its data to find damage. It goes on after a restart.
    "store.scrub_period": own.scrub_period as duration in "1m"..="3650d";
    /// Free disk space below which the node refuses pushes with status 507. It still answers queries. A size from
    /// 1MiB to 1024TiB, or a share of the disk from 1% to 99%.
    "store.disk_reserve": own.disk_reserve as reserve;
    /// Maximum length of a line. A longer one keeps its beginning and its end.
    "limits.line_bytes_max": limits.line_bytes_max as size in "1B"..="4MiB";
    /// Maximum number of labels of a stream.
    "limits.label_names_max": limits.label_names_max as count in 1..=256;
    /// Maximum length of a label name.
    "limits.label_name_bytes_max": limits.label_name_bytes_max as size in "1B"..="64KiB";
    /// Maximum length of a label value.
    "limits.label_value_bytes_max": limits.label_value_bytes_max as size in "1B"..="64KiB";
    /// Maximum size of a record's structured metadata, names and values together. The default shrinks if a
    /// record could otherwise exceed 4MiB.
    "limits.metadata_bytes_max": limits.metadata_bytes_max as size in "0B"..="2MiB";
    /// Maximum number of a record's metadata entries.
    "limits.metadata_entries_max": limits.metadata_entries_max as count in 0..=4096;
    /// Whether the node finds the level of each line (such as error) and stores it as metadata `detected_level`.
    "limits.detect_levels": limits.detect_levels as switch;
    /// Labels that can name the service of a stream. A stream without the label service_name gets the value of the
    /// first of these that it has, or unknown_service. Grafana's Logs Drilldown lists streams by it. An empty list
    /// (in the environment: a comma) leaves streams unchanged.
    "limits.discover_service_name": limits.discover_service_name as list;
    /// How far the time of a record may be ahead of the node's clock.
    "limits.future_max": limits.future_max as duration in "0s"..="1d";
    /// Maximum age of a record when it arrives. Records older than mesh.retention are always refused.
    "limits.past_max": limits.past_max as duration in "0s"..="36500d";
    /// Maximum size of a push after decompression. A larger one is refused with status 413.
    "limits.body_bytes_max": limits.body_bytes_max as size in "1KiB"..="1GiB";
    /// Size at which the records of one push are split into chunks.
    "limits.chunk_bytes_max": limits.chunk_bytes_max as size in "4KiB"..="4MiB";
    /// Maximum size of one push in memory, with the labels that its records share.
    "limits.chunks_bytes_max": limits.chunks_bytes_max as size in "64KiB"..="1GiB";
    /// Maximum number of streams in one push.
    "limits.streams_max": limits.streams_max as count in 1..=1_000_000;
    /// Maximum number of different hours in the times of one push.
    "limits.windows_max": limits.windows_max as count in 1..=1_000_000;
    /// Maximum time range of a query. While this has its default value, a query may also cover ten years or the whole
    /// retention of its tenants, and Grafana may ask for any range.
    "query.range_max": query.range_max as duration in "1m"..="36500d";
    /// Maximum number of log entries in an answer.
    "query.entries_max": query.entries_max as count in 1..=1_000_000;
    /// Maximum number of series in an answer.
    "query.series_max": query.series_max as count in 1..=100_000;
    /// Maximum duration of a query.
    "query.timeout": query.timeout as duration in "10ms"..="1h";
    /// How long a query waits for a node that no longer responds before it continues without it.
    "query.silent_after": query.silent_after as duration in "1s"..="1h";
    /// Budget for scans that repeat a late scan on other nodes, in percent of the CPU time of all scans. With 0, queries
    /// always wait for a slow host.
    "query.extra_scans_percent": query.extra_scans_percent as count in 0..=100;
    /// Maximum number of queries that clients can run on this node at the same time. Others wait for up to
    /// query.timeout and are then refused with status 429.
    "query.concurrency": query.concurrency as count in 1..=1024;
    /// Memory for the results and groups of all running queries. New queries wait if it is used up. A metric query with
    /// more groups reads the logs several times. Other queries that need more than this alone are refused with status 400.
    /// The default follows node.memory.
    "query.memory_max": query.memory_max as size in "8MiB"..="1TiB";
    /// Memory for the aggregates of recent metric queries, with which a refreshed chart or a rule reads only what is new.
    /// 0 turns this cache off. A request turns it off with the header `Cache-Control: no-cache`.
    /// The default follows node.memory.
    "query.cache_max": query.cache_max as size in "0B"..="1TiB";
    /// Maximum number of clients that can follow new log entries (`logmesh tail`) on this node. Others are refused
    /// with status 429. From each other node, at most 128 are accepted.
    "query.tails_max": query.tails_max as count in 1..=1024;
    /// The address of the page for links in notifications, such as `https://logs.example.com`. If it is not set, links
    /// lead to the node that has evaluated the rule.
    "alerts.external_url": alerts.external_url as text;
    /// How late a line may arrive and still be counted by a rule. Recording rules, and alerting rules whose windows
    /// overlap by less than this, look back accordingly, unless their group has a query_offset.
    "alerts.late_max": alerts.late_max as duration in "0s"..="1h";
    /// How long an evaluation waits for a complete answer before it uses an incomplete one.
    "alerts.wait_max": alerts.wait_max as duration in "0s"..="1m";
    /// How long incomplete answers can delay that an alert is resolved, or that an absence is reported.
    "alerts.gap_max": alerts.gap_max as duration in "0s"..="24h";
    /// How long collection must fail, or a stopped node must be away, before the mesh reports this to its receivers. The times of
    /// the other alerts about the mesh change in proportion.
    "alerts.watch_after": alerts.watch_after as duration in "1s"..="1h";
    /// Address of a member's HTTP API, such as `https://10.0.0.1:3100`, which makes this node a forwarder. A forwarder has no
    /// mesh secret, and sends its logs to members.
    "forward.to": forward.to as list, --"forward-to URL";
    /// File with an enrolment key from `logmesh enrolment create`. A forwarder exchanges it once for a credential of its own, and
    /// then deletes the file.
    "forward.key_file": forward.key_file as optional_path, --"forward-key-file FILE";
    /// File with a token of this pod for the audience logmesh. It replaces an enrolment key if the members have
    /// kubernetes.forwarder_account.
    "forward.pod_token_file": forward.pod_token_file as optional_path;
    /// If another forwarder still uses the data directory, report ready, keep the log files open, and take over when it stops.
    "forward.standby": forward.standby as switch;
    /// PEM file with the authorities of the members' certificates, instead of those of the system. Self-signed certificates need
    /// none, because the enrolment key contains them.
    "forward.ca": forward.ca as optional_path;
    /// Whether a forwarder also uses the addresses that members tell it. Turn it off if only forward.to can be reached.
    "forward.discover": forward.discover as switch;
    /// Disk budget of a forwarder. Beyond it, the oldest confirmed records are deleted. If the unconfirmed ones alone exceed it,
    /// collection waits and pushes are refused.
    "forward.disk_max": forward.disk_max as size in "1MiB"..="1024GiB";
    /// On a member: the address at which forwarders reach it. If it is not set, that is node.http, if it has TLS.
    "forward.advertise": forward.advertise as text;
    /// On a member: the maximum time between two reports of a forwarder. After three of them and five seconds, a forwarder counts
    /// as silent. Use the same value on all members.
    "forward.report_interval": forward.report_interval as duration in "200ms"..="1m";
    /// The archive: s3://BUCKET/PREFIX, or a directory that all hosts share. `logmesh retention set --archive` chooses the
    /// classes that use it.
    "archive.location": archive.location as location;
    /// The address of an S3 server other than AWS. If it is not set, AWS_ENDPOINT_URL applies.
    "archive.endpoint": archive.endpoint as endpoint;
    /// The region of the bucket. If it is not set, AWS_REGION applies, or else us-east-1.
    "archive.region": archive.region as text;
    /// A file with the keys, in the form of ~/.aws/credentials. A change of it needs no restart. If it is not set,
    /// AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY apply, or else ~/.aws/credentials.
    "archive.credentials_file": archive.credentials_file as optional_path;
    /// The profile in the file with the keys. If it is not set, AWS_PROFILE applies, or else default.
    "archive.profile": archive.profile as text;
    /// PEM file with the certificates that verify the S3 server, instead of those of the system.
    "archive.ca_file": archive.ca_file as optional_path;
    /// Whether a node without keys asks the cloud's metadata service for those of its host's role.
    "archive.allow_metadata": archive.allow_metadata as switch;
    /// Maximum time that records wait for their upload. A node also uploads when an hour is over, or 56 MiB are ready. A
    /// shorter time makes more and smaller objects.
    "archive.upload_after": archive.upload_after as duration in "1s"..="24h";
}

fn is_within<T: PartialOrd>(value: &T, read: fn(&str) -> Result<T, String>, (from, to): (&str, &str)) -> bool {
    let bound = |text: &str| read(text).expect("a bound can be read");
    bound(from) <= *value && *value <= bound(to)
}

/// Returns the setting with this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::super::LogFormat;
    use super::*;

    #[test]
    fn every_setting_reads_what_it_shows() {
        for setting in SETTINGS {
            let mut config = Config::default();
            let shown = (setting.show)(&config);
            let typed = match &shown {
                Shown::Text(text) => text.clone(),
                Shown::Number(number) => number.to_string(),
                Shown::Switch(on) => on.to_string(),
                Shown::List(items) => items.join(","),
            };
            assert_eq!((setting.set)(&mut config, &typed), Ok(()), "{}", setting.key);
            assert_eq!(config, Config::default(), "{}", setting.key);
            assert_eq!((setting.show)(&config), shown, "{}", setting.key);
        }
    }

    #[test]
    fn no_two_settings_share_a_variable_or_a_flag() {
        let variables: BTreeSet<_> = SETTINGS.iter().map(Setting::variable).collect();
        assert_eq!(variables.len(), SETTINGS.len());
        let names: Vec<_> = flags().map(|flag| flag.name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    }

    #[test]
    fn every_flag_has_a_sentence_its_default_and_its_variable() {
        let help = |name| flags().find(|flag| flag.name == name).unwrap().help;
        assert_eq!(
            help("copies"),
            "Number of nodes that store each record; must be equal on all nodes [default: 3] [env: LOGMESH_COPIES]"
        );
        assert!(help("seed").ends_with(". Can be repeated [env: LOGMESH_SEEDS]"), "{}", help("seed"));
        assert_eq!(flags().count(), SETTINGS.iter().filter(|setting| setting.flag.is_some()).count());
    }

    #[test]
    fn every_bound_can_be_read_and_holds() {
        for setting in SETTINGS.iter().filter(|setting| setting.range.is_some()) {
            assert!((setting.is_within)(&Config::default()), "{}", setting.key);
            let (from, to) = setting.range.unwrap();
            for bound in [from, to] {
                let mut config = Config::default();
                (setting.set)(&mut config, bound).unwrap();
                assert!((setting.is_within)(&config), "{} = {bound}", setting.key);
            }
        }
    }

    #[test]
    fn a_setting_that_is_typed_is_meant() {
        let mut config = Config::default();
        for (key, typed) in [
            ("node.data", "/srv/logs"),
            ("node.advertise", "[::1]:7"),
            ("node.seeds", "a:1, b:2,"),
            ("node.log_format", "json"),
            ("mesh.retention", "7d"),
            ("store.compression", "lz4"),
            ("limits.line_bytes_max", "1MiB"),
            ("query.concurrency", "3"),
        ] {
            (find(key).unwrap().set)(&mut config, typed).unwrap();
        }
        assert_eq!(config.own.data, PathBuf::from("/srv/logs"));
        assert_eq!(config.own.advertise, Some("[::1]:7".parse().unwrap()));
        assert_eq!(config.own.seeds, ["a:1", "b:2"]);
        assert_eq!(config.own.log_format, LogFormat::Json);
        assert_eq!(config.mesh.retention.as_secs(), 7 * 86_400);
        assert_eq!(config.limits.line_bytes_max, 1 << 20);
        assert_eq!(config.query.concurrency, 3);
        let unknown = (find("node.log_format").unwrap().set)(&mut config, "xml");
        assert_eq!(unknown, Err("\"xml\" is neither text nor json".to_owned()));
    }
}
