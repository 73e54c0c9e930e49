//! A client that follows a query over a WebSocket.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use serde_json::Value;
use tungstenite::client::IntoClientRequest;
use tungstenite::{Error, HandshakeError, Message, WebSocket};

use super::{Client, Stream};

/// An open tail.
pub struct Tail {
    socket: WebSocket<Box<dyn Stream>>,
}

/// Everything that a tail has received.
#[derive(Debug, Default)]
pub struct Received {
    /// The number of times that each line was received.
    pub lines: BTreeMap<String, u32>,
    /// The timestamps of the entries, in the order of arrival.
    pub times: Vec<u64>,
    /// The number of entries reported as dropped.
    pub dropped: usize,
    /// The last frame.
    pub frame: Value,
}

impl Tail {
    /// Opens a live tail, which receives new records. On failure, returns the HTTP status and the message of the node.
    pub fn open(client: &Client, params: &[(&str, &str)], headers: &[(&str, &str)]) -> Result<Self, (u16, String)> {
        let query =
            params.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect::<Vec<_>>().join("&");
        let url = client.url(&format!("/loki/api/v1/tail?{query}")).replacen("http", "ws", 1);
        let mut request = url.into_client_request().expect("the URL is valid");
        let authorization = client.authorization.as_deref().map(|value| ("authorization", value));
        for (name, value) in authorization.iter().chain(headers) {
            let name: tungstenite::http::HeaderName = name.parse().expect("a header's name");
            request.headers_mut().insert(name, value.parse().expect("a header's value"));
        }
        match tungstenite::client(request, client.connect()) {
            Ok((socket, _)) => Ok(Self { socket }),
            Err(HandshakeError::Failure(Error::Http(response))) => {
                let message = response.body().as_deref().map(String::from_utf8_lossy).unwrap_or_default().into_owned();
                Err((response.status().as_u16(), message))
            }
            Err(error) => panic!("WebSocket handshake failed: {error}"),
        }
    }

    /// Reads frames until `enough` returns true. Panics with `what` after `deadline`.
    pub fn read_until(
        &mut self,
        received: &mut Received,
        deadline: Duration,
        what: &str,
        enough: impl Fn(&Received) -> bool,
    ) {
        let begun = Instant::now();
        self.socket
            .get_ref()
            .socket()
            .set_read_timeout(Some(Duration::from_millis(200)))
            .expect("a time-out can be set");
        while !enough(received) {
            let (lines, dropped) = (received.times.len(), received.dropped);
            assert!(begun.elapsed() < deadline, "not within {deadline:?}: {what}; {lines} entries, {dropped} dropped");
            match self.socket.read() {
                Ok(Message::Text(text)) => received.add(serde_json::from_str(&text).expect("a frame is JSON")),
                Ok(Message::Close(frame)) => panic!("the node closed the connection: {frame:?}"),
                Ok(_) => {}
                Err(Error::Io(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(error) => panic!("the tail failed: {error}"),
            }
        }
    }
}

impl Received {
    fn add(&mut self, frame: Value) {
        for stream in frame["streams"].as_array().expect("streams are a list") {
            for value in stream["values"].as_array().expect("values are a list") {
                let line = value[1].as_str().expect("a line is text").to_owned();
                *self.lines.entry(line).or_default() += 1;
                self.times.push(value[0].as_str().expect("nanoseconds are text").parse().expect("nanoseconds"));
            }
        }
        self.dropped += frame["dropped_entries"].as_array().map_or(0, Vec::len);
        self.frame = frame;
    }

    /// Fails unless exactly `lines` were received, each once.
    pub fn assert_exactly<'a>(&self, lines: impl IntoIterator<Item = &'a str>) {
        let wanted: BTreeMap<String, u32> = lines.into_iter().map(|line| (line.to_owned(), 1)).collect();
        assert_eq!(self.lines, wanted);
    }
}

/// Encodes a value for a URL.
fn encode(value: &str) -> String {
    let keep = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    value.bytes().map(|byte| if keep(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}
