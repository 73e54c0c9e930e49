//! Checks that settings are within their ranges and consistent with each other.

use logmesh_protocol::member::ZONE_BYTES_MAX;

use super::settings::{SETTINGS, Shown};
use super::{Config, Own};

/// A setting that cannot be used, and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) key: &'static str,
    pub(super) why: String,
}

/// Returns the first problem.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    check_names(&config.own)?;
    check_addresses(&config.own)?;
    check_trace_url(&config.own.trace_url)?;
    config.alerts.check().or_else(|why| refuse("alerts.external_url", why))?;
    super::tls::check(&config.own.tls)?;
    super::oidc::check(&config.own)?;
    super::forward::check(config)?;
    check_ranges(config)?;
    check_tenant(&config.collect.tenant).or_else(|why| refuse("collect.tenant", why.to_owned()))?;
    config.collect.check(crate::stages::compile).map_err(|error| Problem { key: error.key, why: error.why })?;
    config.listen.check(&config.own)?;
    check_relations(config)
}

fn check_names(own: &Own) -> Result<(), Problem> {
    for (key, name, bytes_max) in [("node.name", &own.name, NAME_BYTES_MAX), ("node.zone", &own.zone, ZONE_BYTES_MAX)] {
        check_name(name, bytes_max).or_else(|why| refuse(key, why))?;
    }
    Ok(())
}

/// Checks the letters and the length of the name of a node.
pub fn check_node_name(name: &str) -> Result<(), String> {
    check_name(name, NAME_BYTES_MAX)
}

fn check_name(name: &str, bytes_max: usize) -> Result<(), String> {
    let fits = name.bytes().all(|letter| letter.is_ascii_alphanumeric() || NAME_LETTERS.contains(char::from(letter)));
    if fits && name.len() <= bytes_max {
        return Ok(());
    }
    Err(format!("{name:?} has more than {bytes_max} characters, or others than a-z, A-Z, 0-9 and {NAME_LETTERS}"))
}

/// Checks the name of a tenant by Loki's rules (Loki documentation, "Manage tenant isolation").
pub fn check_tenant(name: &str) -> Result<(), &'static str> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!-_.*'()".contains(&byte);
    let is_good = (1..=150).contains(&name.len()) && name.bytes().all(allowed) && name != "." && name != "..";
    is_good.then_some(()).ok_or("a tenant must have 1 to 150 letters, digits or !-_.*'(), and must not be . or ..")
}

fn check_addresses(own: &Own) -> Result<(), Problem> {
    if own.mesh.ip().is_unspecified() && own.advertise.is_none() {
        let why = format!("other nodes cannot connect to {}; add --advertise with an address of this host", own.mesh);
        return refuse("node.mesh", why);
    }
    if let Some(advertise) = own.advertise.filter(|address| address.ip().is_unspecified()) {
        return refuse(
            "node.advertise",
            format!("other nodes cannot connect to {advertise}; use an address of this host"),
        );
    }
    if own.http == own.mesh && own.http.port() != 0 {
        return refuse("node.http", format!("{} is the mesh address, too; use another port", own.http));
    }
    if own.seeds.len() > SEEDS_MAX {
        return refuse(
            "node.seeds",
            format!("there are {}; at most {SEEDS_MAX} are allowed, and three are enough", own.seeds.len()),
        );
    }
    if let Some(host) = own.allowed_hosts.iter().find(|host| !is_host_name(host)) {
        return refuse(
            "http.allowed_hosts",
            format!("{host:?} is not a host name; write it without scheme, port and path"),
        );
    }
    for seed in &own.seeds {
        let port =
            seed.rsplit_once(':').filter(|(host, _)| !host.is_empty()).and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none_or(|port| port == 0) {
            return refuse("node.seeds", format!("{seed:?} has no port; write it like 10.0.0.1:7946"));
        }
    }
    Ok(())
}

fn is_host_name(host: &str) -> bool {
    let is_name = host.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"-_.".contains(&letter));
    (is_name && !host.is_empty()) || host.parse::<std::net::IpAddr>().is_ok()
}

/// Ids come from logs, so they must not be able to choose the scheme or the host of the link.
fn check_trace_url(url: &str) -> Result<(), Problem> {
    let parts = url.strip_prefix("https://").or(url.strip_prefix("http://")).and_then(|rest| rest.split_once('/'));
    let is_good = parts.is_some_and(|(host, path)| !host.is_empty() && !host.contains('{') && path.contains("{id}"));
    if is_good || url.is_empty() {
        return Ok(());
    }
    let why = format!("{url:?} must begin with http:// or https://, a host and a slash, and then contain {{id}}");
    refuse("http.trace_url", why)
}

fn check_ranges(config: &Config) -> Result<(), Problem> {
    let outside = SETTINGS.iter().find(|setting| !(setting.is_within)(config));
    let Some((setting, (from, to))) = outside.and_then(|setting| Some((setting, setting.range?))) else {
        return Ok(());
    };
    let value = match (setting.show)(config) {
        Shown::Text(text) => text,
        other => other.to_json().to_string(),
    };
    refuse(setting.key, format!("{value} is not between {from} and {to}"))
}

/// Checks settings that limit each other.
fn check_relations(config: &Config) -> Result<(), Problem> {
    let (mesh, limits) = (&config.mesh, &config.limits);
    if mesh.depart_after <= mesh.standin_after {
        return refuse("mesh.depart_after", "it must be longer than mesh.standin_after".to_owned());
    }
    if limits.least().line_bytes_max > limits.body_bytes_max {
        return refuse("limits.line_bytes_max", "a line cannot be longer than limits.body_bytes_max".to_owned());
    }
    limits.check().or_else(|error| refuse("limits.line_bytes_max", error.to_string()))
}

fn refuse(key: &'static str, why: String) -> Result<(), Problem> {
    Err(Problem { key, why })
}

/// Maximum length of the name of a node. Kubernetes and DNS allow this many characters.
pub(super) const NAME_BYTES_MAX: usize = 253;

/// Characters that names can have besides letters and digits.
pub(super) const NAME_LETTERS: &str = "._-";

/// Maximum number of seeds. The gossip crate resolves at most this many.
const SEEDS_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_node_can_have_the_longest_name_of_kubernetes() {
        assert!(check_names(&Own { name: "n".repeat(253), ..Own::default() }).is_ok());
    }

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(check(&Config::default()), Ok(()));
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        type Change = fn(&mut Config);
        let cases: &[(&str, Change)] = &[
            ("node.name", |config| config.own.name = "a b".to_owned()),
            ("node.name", |config| config.own.name = "n".repeat(254)),
            ("node.zone", |config| config.own.zone = "z".repeat(65)),
            ("node.weight", |config| config.own.weight = 101),
            ("node.mesh", |config| config.own.mesh = "0.0.0.0:7946".parse().unwrap()),
            ("node.advertise", |config| config.own.advertise = Some("0.0.0.0:7946".parse().unwrap())),
            ("node.http", |config| config.own.http = config.own.mesh),
            ("node.seeds", |config| config.own.seeds = vec!["host".to_owned()]),
            ("node.seeds", |config| config.own.seeds = vec![":7946".to_owned()]),
            ("node.seeds", |config| config.own.seeds = vec!["h:1".to_owned(); SEEDS_MAX + 1]),
            ("http.allowed_hosts", |config| config.own.allowed_hosts = vec!["https://logs.example.com".to_owned()]),
            ("http.trace_url", |config| config.own.trace_url = "javascript:alert('/{id}')".to_owned()),
            ("http.trace_url", |config| config.own.trace_url = "https://{id}.example.com/{id}".to_owned()),
            ("http.trace_url", |config| config.own.trace_url = "https://jaeger.example.com/trace/".to_owned()),
            ("mesh.copies", |config| config.mesh.copies = 0),
            ("mesh.depart_after", |config| config.mesh.depart_after = config.mesh.standin_after),
            ("limits.line_bytes_max", |config| config.limits.body_bytes_max = 1 << 10),
            ("store.seal_bytes", |config| config.own.seal_bytes = 0),
            ("query.timeout", |config| config.query.timeout = Duration::ZERO),
            ("query.concurrency", |config| config.query.concurrency = 0),
            ("query.tails_max", |config| config.query.tails_max = u64::MAX),
        ];
        for (key, change) in cases {
            let mut config = Config::default();
            change(&mut config);
            assert_eq!(check(&config).map_err(|problem| problem.key), Err(*key));
        }
    }

    #[test]
    fn both_addresses_can_have_port_0() {
        let mut config = Config::default();
        config.own.http = "127.0.0.1:0".parse().unwrap();
        config.own.mesh = config.own.http;
        assert_eq!(check(&config), Ok(()));
    }
}
