//! Reads `NO_PROXY` for all HTTP clients of a node. The one for S3 is in the lowest crate.

use std::net::IpAddr;

use ipnet::IpNet;

/// Tells whether `NO_PROXY` covers a host, which is in lower case and without brackets. `variable` reads the environment.
pub fn skips_proxy(host: &str, port: u16, variable: impl Fn(&str) -> Option<String>) -> bool {
    let entries = ["NO_PROXY", "no_proxy"].into_iter().filter_map(variable).find(|value| !value.trim().is_empty());
    let entries = entries.unwrap_or_default().to_ascii_lowercase();
    entries.split(',').flat_map(str::split_whitespace).any(|entry| covers(entry, host.trim_end_matches('.'), port))
}

/// Tells whether an entry of `NO_PROXY` covers a host. Names are not resolved.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    let has_port = entry.parse::<IpAddr>().is_err();
    let entry = entry.strip_suffix(&format!(":{port}")).filter(|_| has_port).unwrap_or(entry).trim_matches(['[', ']']);
    if let Ok(network) = entry.parse::<IpNet>().or_else(|_| entry.parse::<IpAddr>().map(IpNet::from)) {
        return host.parse().is_ok_and(|address: IpAddr| network.contains(&address));
    }
    // Release 0.2.0 also takes beginnings such as `10.*` and `10.`.
    if entry.ends_with(['*', '.']) && host.starts_with(entry.trim_end_matches('*')) {
        return true;
    }
    let is_end = entry.starts_with(['*', '.']);
    let domain = entry.trim_start_matches('*').trim_end_matches('.');
    !domain.is_empty() && host.strip_suffix(domain).is_some_and(|rest| is_end || rest.is_empty() || rest.ends_with('.'))
}
