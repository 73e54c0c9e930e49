//! Sets up all HTTP clients, and TLS for clients and listeners. No client follows a redirect, so its secrets go only to
//! the configured address. Each request of a node can be recognised by [`names_a_node`] or by its `Via`.

mod proxy;
pub mod tls;

use std::time::Duration;

use ureq::config::ConfigBuilder;
use ureq::http::header::{RETRY_AFTER, USER_AGENT, VIA};
use ureq::http::{HeaderMap, HeaderValue, Request};
use ureq::middleware::MiddlewareNext;
use ureq::typestate::AgentScope;
use ureq::{Agent, RequestExt, SendBody};

pub use self::proxy::is_loopback;
use self::tls::Connector;

/// Where the requests of a client go. This decides its name and its proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// From a node to a receiver, an identity provider or a member. Plain HTTP uses no proxy, which would see its secrets.
    Service,
    /// From a node to the API server of Kubernetes or the metadata service of a cloud. Never uses a proxy.
    Platform,
    /// From a node or a command to S3, or to the service that issues its keys.
    S3,
    /// From a command to a node. Never uses a proxy, because those of the environment usually cannot reach nodes.
    Node,
    /// From the import to Loki.
    Loki,
}

impl Destination {
    /// Begins a blocking client, to which the caller adds its limits. Any status counts as a response. Without `tls`,
    /// it trusts no certificate.
    pub fn client(self, tls: Option<&Connector>) -> ConfigBuilder<AgentScope> {
        Agent::config_builder()
            .tls_config(tls.cloned().unwrap_or_default().requests)
            .user_agent(self.user_agent())
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .middleware(move |request: Request<SendBody>, next: MiddlewareNext| next.handle(self.prepare(request)))
    }

    /// Like [`Destination::client`], but for object_store, which is asynchronous.
    pub fn async_client(self, tls: Option<&Connector>) -> reqwest::ClientBuilder {
        let proxy = move |url: &reqwest::Url| Some(proxy::choose(self, &url.as_str().parse().ok()?)?.uri().to_string());
        reqwest::Client::builder()
            .tls_backend_preconfigured((*tls.cloned().unwrap_or_default().sockets).clone())
            .user_agent(self.user_agent())
            .redirect(reqwest::redirect::Policy::none())
            .proxy(reqwest::Proxy::custom(proxy))
    }

    fn user_agent(self) -> &'static str {
        match self {
            Self::Service | Self::Platform | Self::S3 => concat!("Logmesh/", env!("CARGO_PKG_VERSION")),
            Self::Node => concat!("logmesh-cli/", env!("CARGO_PKG_VERSION")),
            Self::Loki => concat!("logmesh-import/", env!("CARGO_PKG_VERSION")),
        }
    }

    /// Marks a request that hides the client's name. Chooses its proxy, because one client can reach several hosts.
    fn prepare(self, mut request: Request<SendBody>) -> Request<SendBody> {
        if request.headers().contains_key(USER_AGENT) {
            request.headers_mut().entry(VIA).or_insert(HeaderValue::from_static("1.1 logmesh"));
        }
        let Some(proxy) = proxy::choose(self, request.uri()) else { return request };
        request.middleware_config().expect("an agent runs the request").proxy(Some(proxy)).build()
    }
}

/// Tells whether a `User-Agent` is that of a node. Nodes send to addresses that others choose, such as those of receivers,
/// so their requests must not get the rights of their Unix user.
pub fn names_a_node(user_agent: &HeaderValue) -> bool {
    user_agent.as_bytes().get(..8).is_some_and(|name| name.eq_ignore_ascii_case(b"logmesh/"))
}

/// Returns the pause that a response asks for, in seconds or with a future date (RFC 9110, section 10.2.3).
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().map(Duration::from_secs).ok().or_else(|| {
        let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        time.duration_since(jiff::Timestamp::now()).try_into().ok()
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::Destination::{Loki, Node, Platform, S3, Service};
    use super::*;

    /// Answers the one request of `send` with a redirect, which must not be followed. Tells whether a node would
    /// recognise the request as that of a node.
    fn is_recognised(send: impl FnOnce(&str) -> u16) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            stream.write_all(b"HTTP/1.1 302 Found\r\nlocation: /\r\ncontent-length: 0\r\n\r\n").unwrap();
            head
        });
        assert_eq!(send(&url), 302);
        let head = server.join().unwrap();
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        headers.any(|(name, value)| VIA == name || (USER_AGENT == name && names_a_node(&value.parse().unwrap())))
    }

    #[test]
    fn clients_follow_no_redirect_and_only_those_of_nodes_are_recognised() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for (destination, expected) in [(Service, true), (Platform, true), (S3, true), (Node, false), (Loki, false)] {
            let blocking = destination.client(None).build().new_agent();
            assert_eq!(is_recognised(|url| blocking.get(url).call().unwrap().status().as_u16()), expected);
            let other = destination.async_client(None).build().unwrap();
            let send = |url: &str| runtime.block_on(async { other.get(url).send().await }).unwrap().status().as_u16();
            assert_eq!(is_recognised(send), expected);
        }
        let agent = Service.client(None).build().new_agent();
        assert!(is_recognised(|url| agent.get(url).header(USER_AGENT, "curl/8").call().unwrap().status().as_u16()));
    }

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        let read = |text: &str| retry_after(&HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]));
        assert_eq!(read("3"), Some(Duration::from_secs(3)));
        assert!(read("Fri, 01 Jan 2100 00:00:00 GMT") > Some(Duration::from_secs(3600)));
        assert_eq!([read("Sun, 06 Nov 1994 08:49:37 GMT"), read("soon")], [None, None]);
    }
}
