//! Chooses the proxy for a request from the environment, as Go and curl do. The choice of ureq ignores the scheme, and
//! knows neither subdomains nor networks in `NO_PROXY`.

use std::net::IpAddr;
use std::sync::Once;

use logmesh_bucket::skips_proxy;
use tracing::warn;
use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// Returns the proxy for `uri`, or `None` for a direct connection.
pub fn for_any(uri: &Uri) -> Option<Proxy> {
    static WARNED: Once = Once::new();
    let proxy = Proxy::new(choose(uri, |name| std::env::var(name).ok())?.trim()).ok();
    let proxy = proxy.filter(|proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https));
    if proxy.is_none() {
        WARNED.call_once(|| warn!("the proxy of the environment is not like http://HOST:PORT; connecting directly"));
    }
    proxy
}

/// Like [`for_any`], but never for plain HTTP, whose secrets a proxy would see.
pub fn for_https(uri: &Uri) -> Option<Proxy> {
    if uri.scheme_str() == Some("https") { for_any(uri) } else { None }
}

/// Tells whether requests to `uri` stay on this host.
pub fn is_loopback(uri: &Uri) -> bool {
    let host = host_of(uri);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn choose(uri: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let set = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
    let either = |name: &str| set(name).or_else(|| set(&name.to_ascii_lowercase()));
    let (name, usual_port) = if uri.scheme_str() == Some("https") { ("HTTPS_PROXY", 443) } else { ("HTTP_PROXY", 80) };
    if is_loopback(uri) || skips_proxy(&host_of(uri), uri.port_u16().unwrap_or(usual_port), &variable) {
        return None;
    }
    // Unlike Go and curl, release 0.2.0 takes `HTTP_PROXY` for HTTPS, and a host may have no other way out.
    [name, "ALL_PROXY", "HTTP_PROXY"].into_iter().find_map(either)
}

fn host_of(uri: &Uri) -> String {
    uri.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(url: &str, variables: &str) -> String {
        let value = |name: &str| variables.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        choose(&url.parse().unwrap(), |name| value(name).map(str::to_owned)).unwrap_or_default()
    }

    #[test]
    fn the_variable_of_the_scheme_wins() {
        for (url, variables, expected) in [
            ("https://a", "ALL_PROXY=all;https_proxy=own", "own"),
            ("https://a", "all_proxy=all;HTTPS_PROXY=", "all"),
            ("https://a", "HTTP_PROXY=other", "other"),
            ("http://a", "HTTPS_PROXY=other;HTTP_PROXY=own", "own"),
            ("https://[::1]", "ALL_PROXY=all", ""),
        ] {
            assert_eq!(chosen(url, variables), expected, "{url} {variables}");
        }
    }

    #[test]
    fn exceptions_are_domains_networks_and_ports() {
        for (entries, direct, proxied) in [
            ("x, Corp.test,,.", "corp.test a.b.CORP.test.", "acorp.test corp.test.org"),
            (".a.test *.b.test", "x.a.test x.b.test", "a.test xb.test"),
            ("10.0.0.0/8,fd00::/8", "10.1.2.3 [fd00::1]:1", "11.0.0.1 [fe00::1] a"),
            ("a:443,10.0.0.1:1,[fd00::1]:1,fd00::2:443", "a 10.0.0.1:1 [fd00::1]:1", "a:1 10.0.0.1 [fd00::2]"),
            ("10.*,11.", "10.0.0.1 11.0.0.1", "110.0.0.1"),
            ("*", "a 10.0.0.1", ""),
        ] {
            let found = |host| chosen(&format!("https://{host}"), &format!("HTTPS_PROXY=p;no_proxy={entries}"));
            for (hosts, expected) in [(direct, ""), (proxied, "p")] {
                hosts.split_whitespace().for_each(|host| assert_eq!(found(host), expected, "{entries} {host}"));
            }
        }
    }
}
