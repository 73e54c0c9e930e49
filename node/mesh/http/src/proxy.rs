//! Chooses the proxy for a request from the environment, as Go does. The choice of ureq ignores the scheme, and knows no
//! networks in `NO_PROXY`.

use std::net::IpAddr;
use std::sync::Once;

use hyper_util::client::proxy::matcher::Matcher;
use tracing::warn;
use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use crate::Destination;

/// Tells whether requests to `uri` stay on this host.
pub fn is_loopback(uri: &Uri) -> bool {
    let host = host_of(uri);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// Returns the proxy for `uri`, or `None` for a direct connection.
pub(crate) fn choose(destination: Destination, uri: &Uri) -> Option<Proxy> {
    static WARNED: Once = Once::new();
    let proxy = Proxy::new(address(destination, uri, |name| std::env::var(name).ok())?.trim()).ok();
    let proxy = proxy.filter(|proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https));
    if proxy.is_none() {
        WARNED.call_once(|| warn!("the proxy of the environment is not like http://HOST:PORT; connecting directly"));
    }
    proxy
}

fn address(destination: Destination, uri: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let set = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
    let either = |name: &str| set(name).or_else(|| set(&name.to_ascii_lowercase()));
    let is_secure = uri.scheme_str() == Some("https");
    let names: &[&str] = match (destination, is_secure) {
        (Destination::Platform | Destination::Node, _) | (Destination::Service, false) => &[],
        (Destination::Service | Destination::Loki, true) => &["HTTPS_PROXY", "ALL_PROXY", "HTTP_PROXY"],
        (Destination::S3, true) => &["HTTPS_PROXY", "ALL_PROXY"],
        (Destination::S3 | Destination::Loki, false) => &["HTTP_PROXY", "ALL_PROXY"],
    };
    let proxy = names.iter().copied().find_map(either).filter(|_| !is_loopback(uri))?;
    let port = format!(":{}", uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }));
    let entries = either("NO_PROXY").unwrap_or_default();
    let entries = entries.split([',', ' ', '\t', '\n']).map(|entry| for_matcher(entry, &port));
    // The matcher takes `.example.com` also for that name itself, which the manual promises only for S3.
    let is_own_name = |name: &str| name.eq_ignore_ascii_case(host_of(uri)) && destination != Destination::S3;
    let entries = Vec::from_iter(entries.filter(|entry| !entry.strip_prefix('.').is_some_and(is_own_name)));
    Matcher::builder().all("any").no(entries.join(",")).build_lossy().intercept(uri).map(|_| proxy)
}

/// Removes from an entry of `NO_PROXY` what the matcher does not know: the port of the request, brackets, and the star of
/// `*.example.com`. An entry with another port then matches no host.
fn for_matcher<'a>(entry: &'a str, port: &str) -> &'a str {
    let host = entry.strip_suffix(port).filter(|_| entry.parse::<IpAddr>().is_err()).unwrap_or(entry);
    host.strip_prefix('*').filter(|rest| !rest.is_empty()).unwrap_or(host).trim_matches(['[', ']'])
}

fn host_of(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::Destination::{Loki, Node, Platform, S3, Service};
    use super::*;

    fn chosen(destination: Destination, url: &str, variables: &str) -> String {
        let value = |name: &str| variables.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        address(destination, &url.parse().unwrap(), |name| value(name).map(str::to_owned)).unwrap_or_default()
    }

    #[test]
    fn the_destination_and_the_scheme_choose_the_variable() {
        for (destination, url, variables, expected) in [
            (Service, "https://a", "ALL_PROXY=all;https_proxy=own", "own"),
            (Service, "https://a", "all_proxy=all;HTTPS_PROXY=", "all"),
            (Service, "https://a", "HTTP_PROXY=other", "other"),
            (Service, "https://[::1]", "ALL_PROXY=all", ""),
            (Service, "http://a", "ALL_PROXY=all;HTTP_PROXY=own", ""),
            (Loki, "http://a", "HTTPS_PROXY=other;HTTP_PROXY=own", "own"),
            (S3, "http://a", "HTTPS_PROXY=other;HTTP_PROXY=own", "own"),
            (S3, "https://a", "HTTP_PROXY=other", ""),
            (S3, "https://a.test", "ALL_PROXY=all;NO_PROXY=.a.test", ""),
            (Platform, "https://a", "ALL_PROXY=all", ""),
            (Node, "https://a", "ALL_PROXY=all", ""),
        ] {
            assert_eq!(chosen(destination, url, variables), expected, "{destination:?} {url} {variables}");
        }
    }

    #[test]
    fn exceptions_are_domains_networks_and_ports() {
        for (entries, direct, proxied) in [
            ("x, Corp.test,,.", "corp.test a.b.CORP.test.", "acorp.test corp.test.org"),
            (".a.test *.b.test", "x.a.test x.b.test", "a.test b.test xb.test"),
            ("10.0.0.0/8,fd00::/8", "10.1.2.3 [fd00::1]:1", "11.0.0.1 [fe00::1] a"),
            ("a:443,10.0.0.1:1,[fd00::1]:1,fd00::2:443", "a 10.0.0.1:1 [fd00::1]:1", "a:1 10.0.0.1 [fd00::2]"),
            ("*", "a 10.0.0.1", ""),
        ] {
            let found =
                |host| chosen(Service, &format!("https://{host}"), &format!("HTTPS_PROXY=p;no_proxy={entries}"));
            for (hosts, expected) in [(direct, ""), (proxied, "p")] {
                hosts.split_whitespace().for_each(|host| assert_eq!(found(host), expected, "{entries} {host}"));
            }
        }
    }
}
