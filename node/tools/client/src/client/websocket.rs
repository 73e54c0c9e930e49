//! Opens WebSockets to a node, with the same token and certificates as other requests.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use tungstenite::client::IntoClientRequest;
use tungstenite::http::header::AUTHORIZATION;
use tungstenite::http::{HeaderValue, Uri};
use tungstenite::{Error, HandshakeError};

use super::{CATEGORIZE, CONNECT_TIMEOUT, Client, ClientError};

/// An open WebSocket.
pub type WebSocket = tungstenite::WebSocket<Box<dyn Stream>>;

/// A connection with or without TLS.
pub trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

impl Client {
    /// Opens a WebSocket. `path` can have a query string.
    pub fn websocket(&self, path: &str, tenant: Option<&str>) -> Result<WebSocket, ClientError> {
        let bad = |why: String| ClientError::Address { node: self.base.clone(), why };
        let rest = self.base.strip_prefix("http").ok_or_else(|| bad("the scheme is not http or https".to_owned()))?;
        let mut request = format!("ws{rest}{path}").into_client_request().map_err(|error| bad(error.to_string()))?;
        if let Some(tenant) = tenant {
            let tenant = HeaderValue::from_str(tenant).map_err(|error| bad(error.to_string()))?;
            request.headers_mut().insert("X-Scope-OrgID", tenant);
        }
        request.headers_mut().extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        if self.categorizes {
            request.headers_mut().insert(CATEGORIZE.0, HeaderValue::from_static(CATEGORIZE.1));
        }
        let lost = |error| self.failed(ureq::Error::Io(error));
        let stream = self.stream(request.uri()).map_err(lost)?;
        match tungstenite::client(request, stream) {
            Ok((socket, response)) => {
                crate::scope::note(response.headers());
                Ok(socket)
            }
            Err(HandshakeError::Failure(Error::Http(response))) => {
                let said = response.body().as_deref().map(String::from_utf8_lossy).unwrap_or_default();
                Err(self.refused(response.status().as_u16(), said.trim()))
            }
            Err(HandshakeError::Failure(Error::Io(error))) => Err(lost(error)),
            Err(error) => Err(lost(io::Error::other(error.to_string()))),
        }
    }

    fn stream(&self, url: &Uri) -> io::Result<Box<dyn Stream>> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        Ok(match &self.tls {
            Some(tls) => Box::new(tls.connect(host, open(host, url.port_u16().unwrap_or(443))?)?),
            None => Box::new(open(host, url.port_u16().unwrap_or(80))?),
        })
    }
}

/// Connects to the first address of `host` that answers.
fn open(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failed = io::Error::from(io::ErrorKind::NotFound);
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(stream) => {
                stream.set_read_timeout(Some(SILENCE_MAX))?;
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// Time without any message after which the connection counts as lost. Nodes send a ping every 15 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);
