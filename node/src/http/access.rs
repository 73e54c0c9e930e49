//! Refuses requests that a browser sends for a web page of another site. On a node without tokens, any page
//! that an operator opens could otherwise read and delete logs.
//!
//! There are two attacks:
//!
//! - **Cross-site requests.** A page of `evil.example` posts to `http://localhost:3100`. The browser names the page's
//!   site in `Origin`, and in `Sec-Fetch-Site` (Fetch Metadata, W3C). Clients other than browsers send neither, and
//!   Grafana removes `Origin` when it forwards a request.
//! - **DNS rebinding.** `evil.example` first resolves to the attacker's server and then to the node. The browser then
//!   considers the node part of the page's own site. Only the header `Host` shows the foreign name.
//!
//! A node that listens on loopback therefore answers only to loopback names and configured ones, whatever the client.
//!
//! A node that listens on another address cannot know all names that clients use for it, such as a Compose service, a
//! Kubernetes service, a DNS alias or the public name of a reverse proxy. DNS rebinding needs a browser and a name that
//! the attacker has registered. Such a node therefore accepts every name from clients that are not browsers (log
//! shippers, Grafana's backend, Prometheus, probes). From a browser it accepts IP addresses, names that cannot be
//! registered, its own name and configured ones.
//!
//! Grafana forwards the headers of its user's browser, so it looks like one. Names need no check if TLS or tokens already
//! defeat DNS rebinding:
//!
//! - With TLS, the browser refuses the node's certificate for the attacker's name. Only the probes work without TLS.
//! - With tokens, the attacker's page has none, because browsers keep them for each site. Routes that need no token keep
//!   the check. So do requests with `Origin`, because a page of an unknown name must not count as the node's own.
//!
//! Links on other sites may open the page of the node. It has no data of its own, and no other site can read or frame it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{ACCEPT_LANGUAGE, HOST, HeaderName, ORIGIN, USER_AGENT};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::Response;
use logmesh_api::manual;
use logmesh_settings::config::Own;

use super::page;
use super::refusal::Refused;

/// The names that the node answers to.
#[derive(Debug)]
pub(super) struct Access {
    is_loopback: bool,
    has_tls: bool,
    /// The routes that refuse requests without a valid token.
    with_tokens: BTreeSet<&'static str>,
    /// The node's name.
    own: String,
    /// The names in `http.allowed_hosts`.
    allowed: Vec<String>,
}

/// Passes a request on, or refuses it.
pub(super) async fn check(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    let route = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    access.check(route, request.uri(), request.headers())?;
    Ok(next.run(request).await)
}

impl Access {
    /// Returns the rules of a node with these settings. `with_tokens` are the routes that require a token.
    pub(super) fn new(own: &Own, with_tokens: BTreeSet<&'static str>) -> Self {
        Self {
            is_loopback: own.http.ip().to_canonical().is_loopback(),
            has_tls: own.tls.is_on(),
            with_tokens,
            own: own.name.clone(),
            allowed: own.allowed_hosts.clone(),
        }
    }

    fn check(&self, route: &str, uri: &Uri, headers: &HeaderMap) -> Result<(), Refused> {
        let mut hosts: Vec<Authority> = uri.authority().cloned().into_iter().collect();
        // Accept requests without `Host`. HTTP/1.0 clients may omit it, but browsers always send it.
        for host in headers.get_all(HOST).iter().filter(|host| !host.is_empty()) {
            hosts.push(authority(host).ok_or_else(|| Refused::bad_request("the header Host is not a host name"))?);
        }
        // The `fetch` of Node.js sends `Accept-Language`. MCP takes only POST, with which a browser always sends `Origin`.
        let is_browser = if route == MCP { headers.contains_key(ORIGIN) } else { is_browser(headers) };
        let is_protected = self.has_tls || (self.with_tokens.contains(route) && !headers.contains_key(ORIGIN));
        if let Some(host) = hosts.iter().find(|host| !is_protected && !self.answers_to(host.host(), is_browser)) {
            return Err(wrong_host(host.host()));
        }
        if is_page(uri.path(), headers) {
            return Ok(());
        }
        let mut is_allowed_site = false;
        for origin in headers.get_all(ORIGIN) {
            let site = site(origin);
            is_allowed_site = site.as_ref().is_some_and(|(host, _)| self.is_allowed(host));
            if !is_allowed_site && !site.is_some_and(|site| hosts.iter().any(|host| is_same(&site, host))) {
                return Err(other_site(&String::from_utf8_lossy(origin.as_bytes())));
            }
        }
        if !is_allowed_site && headers.get_all(SEC_FETCH_SITE).iter().any(|site| site == "cross-site") {
            return Err(other_site("another site"));
        }
        Ok(())
    }

    fn answers_to(&self, host: &str, is_browser: bool) -> bool {
        if self.is_allowed(host) {
            return true;
        }
        let name = plain(host);
        let address = name.parse::<IpAddr>();
        if self.is_loopback {
            return name == "localhost" || address.is_ok_and(|address| address.is_loopback());
        }
        let is_private = !name.contains('.') || PRIVATE_DOMAINS.iter().any(|domain| name.ends_with(domain));
        !is_browser || address.is_ok() || is_private || name == plain(&self.own)
    }

    fn is_allowed(&self, host: &str) -> bool {
        self.allowed.iter().any(|allowed| plain(allowed) == plain(host))
    }
}

/// Tells whether a browser opens the page of the node, or loads one of its files. Browsers send `Origin` for fonts and
/// scripts, so behind a proxy that changes `Host`, these would seem to come from another site.
fn is_page(path: &str, headers: &HeaderMap) -> bool {
    let is_opened = headers.get(SEC_FETCH_DEST).is_some_and(|destination| destination == "document");
    let is_document = page::PATHS.contains(&path) || path.starts_with(page::LINES) || path.starts_with(manual::PATH);
    path.starts_with(page::ASSETS) || (is_opened && is_document)
}

/// Tells whether a browser may have sent these headers. Browsers add `Accept-Language` and `User-Agent` to every
/// request, and a page can change but not remove them (Fetch standard, "Fetching").
pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    let is_mozilla = |agent: &HeaderValue| agent.as_bytes().starts_with(b"Mozilla/");
    [ORIGIN, SEC_FETCH_SITE, ACCEPT_LANGUAGE].iter().any(|name| headers.contains_key(name))
        || headers.get(USER_AGENT).is_some_and(is_mozilla)
}

/// Normalises a host name or address: removes brackets and a final dot, and converts it to lower case.
fn plain(host: &str) -> String {
    host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

fn authority(header: &HeaderValue) -> Option<Authority> {
    header.to_str().ok()?.parse().ok().filter(|authority: &Authority| !authority.as_str().contains('@'))
}

/// Returns the host and port of an `Origin`; none if it is `null` or malformed.
fn site(origin: &HeaderValue) -> Option<(String, u16)> {
    let uri: Uri = origin.to_str().ok()?.parse().ok()?;
    let port = uri.port_u16().or(default_port(uri.scheme_str()?))?;
    Some((uri.host()?.to_owned(), port))
}

/// Tells whether the site of a page is the `host` to which its request was sent. If `Host` has no port, the page must
/// use the default port of HTTP or HTTPS, as it does behind a reverse proxy.
fn is_same((name, port): &(String, u16), host: &Authority) -> bool {
    let is_port = host.port_u16().map_or([80, 443].contains(port), |other| other == *port);
    is_port && host.host().eq_ignore_ascii_case(name)
}

fn default_port(scheme: &str) -> Option<u16> {
    match scheme {
        "http" => Some(80),
        "https" => Some(443),
        _ => None,
    }
}

fn wrong_host(host: &str) -> Refused {
    let host: String = host.chars().take(SHOWN_CHARS).collect();
    let sentence = format!(
        "this node does not answer to the name {host:?}; if it is yours, add it to http.allowed_hosts (--allowed-host {host})"
    );
    Refused::new(StatusCode::FORBIDDEN, sentence)
}

fn other_site(origin: &str) -> Refused {
    let origin: String = origin.chars().take(SHOWN_CHARS).collect();
    let sentence = format!(
        "a web page of {origin} sent this request, and pages of other sites may not use this node; if you trust that \
         site, add its host name to http.allowed_hosts (--allowed-host)"
    );
    Refused::new(StatusCode::FORBIDDEN, sentence)
}

const MCP: &str = "/logmesh/v1/mcp";
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const SEC_FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");
/// Domains in which no one can register a name: RFC 6761, RFC 6762, RFC 8375 and ICANN resolution 2024.07.29.06.
const PRIVATE_DOMAINS: &[&str] = &[".localhost", ".local", ".home.arpa", ".internal"];
/// Maximum length of a host name that is repeated in an answer. DNS names are never longer.
const SHOWN_CHARS: usize = 253;

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK: &str = "127.0.0.1:3100";
    const NETWORK: &str = "0.0.0.0:3100";
    const LABELS: &str = "/loki/api/v1/labels";
    const BROWSER: (&str, &str) = ("accept-language", "en");

    fn check(listen: &str, headers: &[(&str, &str)], is_answered: bool) {
        let own = Own {
            http: listen.parse().unwrap(),
            name: "node-1.example.org".to_owned(),
            allowed_hosts: vec!["logs.example.com".to_owned()],
            ..Own::default()
        };
        let read = |(name, value): &(&str, &str)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        let map = headers.iter().map(read).collect::<HeaderMap>();
        let outcome = Access::new(&own, BTreeSet::new()).check(LABELS, &Uri::from_static(LABELS), &map);
        assert_eq!(outcome.is_ok(), is_answered, "{listen} {headers:?}: {outcome:?}");
        if let Err(refused) = outcome {
            assert!(refused.to_string().contains("http.allowed_hosts"), "{refused}");
        }
    }

    #[test]
    fn a_loopback_node_answers_to_loopback_names_and_configured_ones() {
        for host in ["localhost:3100", "LOCALHOST", "127.0.0.1:3100", "127.1.2.3", "[::1]:3100", "logs.example.com"] {
            check(LOOPBACK, &[("host", host)], true);
            check(LOOPBACK, &[("host", host), BROWSER], true);
        }
        for host in ["evil.example:3100", "192.168.1.1", "localhost.evil.example", "node", "[fe80::1]"] {
            check(LOOPBACK, &[("host", host)], false);
        }
        check(LOOPBACK, &[], true);
        check(LOOPBACK, &[("host", "localhost"), ("host", "evil.example")], false);
    }

    #[test]
    fn a_network_node_refuses_registered_names_from_browsers_only() {
        let known = [
            "10.0.0.5:3100",
            "[fd00::5]:3100",
            "localhost:3100",
            "logmesh:3100",
            "logmesh.monitoring.svc.cluster.local",
        ];
        for host in known.into_iter().chain(["node-1.example.org:3100", "logs.example.com"]) {
            check(NETWORK, &[("host", host)], true);
            check(NETWORK, &[("host", host), BROWSER], true);
        }
        // Clients that are not browsers, such as Prometheus, may use any host name.
        check(NETWORK, &[("host", "other.example"), ("user-agent", "Prometheus/3.0.0")], true);
        check(NETWORK, &[("host", "other.example"), BROWSER], false);
        check(NETWORK, &[("host", "other.example"), ("user-agent", "Mozilla/5.0 (X11)")], false);
        // After DNS rebinding, the browser considers the page and the node to be the same site.
        let rebound = [("host", "evil.example:3100"), ("origin", "http://evil.example:3100")];
        check(NETWORK, &rebound, false);
    }

    #[test]
    fn tls_and_tokens_replace_the_check_of_names_only() {
        let host = ("host", "logmesh.logmesh.svc:3100");
        let grafana = [host, BROWSER, ("sec-fetch-site", "same-origin")];
        let page = [host, ("origin", "https://logmesh.logmesh.svc:3100")];
        let other_page = [host, ("origin", "https://evil.example")];
        let other_site = [host, ("sec-fetch-site", "cross-site")];
        // The answers with no protection, with tokens, with TLS, and with both.
        for (route, headers, expected) in [
            (LABELS, &grafana[..], [false, true, true, true]),
            ("/metrics", &grafana, [false, false, true, true]),
            (LABELS, &page, [false, false, true, true]),
            (LABELS, &other_page, [false; 4]),
            (LABELS, &other_site, [false; 4]),
        ] {
            let read = |(name, value): &(&str, &str)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
            let map = headers.iter().map(read).collect::<HeaderMap>();
            for listen in [LOOPBACK, NETWORK] {
                let found = [(false, false), (false, true), (true, false), (true, true)].map(|(tls, tokens)| {
                    let mut own = Own { http: listen.parse().unwrap(), ..Own::default() };
                    own.tls.cert = tls.then(|| "tls.crt".into());
                    let access = Access::new(&own, tokens.then_some(LABELS).into_iter().collect());
                    access.check(route, &Uri::from_static(route), &map).is_ok()
                });
                assert_eq!(found, expected, "{listen} {route} {headers:?}");
            }
        }
    }

    #[test]
    fn pages_of_other_sites_are_refused() {
        let host = ("host", "localhost:3100");
        for origin in ["https://evil.example", "null", "http://localhost:8080", "http://127.0.0.1:3100", "x", ""] {
            check(LOOPBACK, &[host, ("origin", origin)], false);
        }
        check(LOOPBACK, &[host, ("sec-fetch-site", "cross-site")], false);
        check(LOOPBACK, &[("origin", "http://localhost:3100")], false);
        for origin in ["http://localhost:3100", "https://logs.example.com"] {
            check(LOOPBACK, &[host, ("origin", origin)], true);
        }
        check(LOOPBACK, &[host, ("sec-fetch-site", "same-origin")], true);
        check(LOOPBACK, &[host, ("sec-fetch-site", "none")], true);
    }

    #[test]
    fn links_on_other_sites_open_only_the_page() {
        let access = Access::new(&Own { http: LOOPBACK.parse().unwrap(), ..Own::default() }, BTreeSet::new());
        let headers = |to: &str| {
            let pairs = [("host", "localhost:3100"), ("sec-fetch-site", "cross-site"), ("sec-fetch-dest", to)];
            pairs.iter().map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap())).collect()
        };
        let is_answered =
            |path: &'static str, to: &str| access.check(path, &Uri::from_static(path), &headers(to)).is_ok();
        assert!(is_answered("/?query=%7B%7D", "document") && is_answered("/mesh", "document"));
        assert!(!is_answered("/", "iframe") && is_answered("/assets/page.js", "script"));
        assert!(!is_answered("/loki/api/v1/labels", "document"));
    }

    #[test]
    fn pages_behind_a_proxy_that_forwards_the_name_are_the_nodes_own() {
        for (host, origin, is_answered) in [
            ("logmesh.internal", "https://logmesh.internal", true),
            ("logmesh.internal", "http://logmesh.internal", true),
            ("logmesh.internal", "http://logmesh.internal:8080", false),
            ("logmesh.internal:8443", "https://logmesh.internal:8443", true),
        ] {
            check(NETWORK, &[("host", host), ("origin", origin)], is_answered);
        }
    }
}
