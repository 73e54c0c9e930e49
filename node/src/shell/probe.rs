//! Finds out what listens at the address of a seed that does not answer gossip, so that an operator learns the cause.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// What a TCP connection to an address showed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The mesh port of a Logmesh node.
    Mesh,
    /// An HTTP server.
    Http,
    /// A server of another protocol.
    Other,
    /// A server that sends nothing within [`PROBE_TIMEOUT`]. It can be a busy node.
    Silent,
    /// The host refuses connections to this port.
    Closed,
    /// No connection within [`PROBE_TIMEOUT`], or a network error.
    Unreachable(String),
}

/// Returns what listens at `address`. Connects to it and sends the greeting of a node.
pub(super) async fn probe(address: SocketAddr) -> Probe {
    match timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => timeout(PROBE_TIMEOUT, greet(stream)).await.unwrap_or(Probe::Silent),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Probe::Closed,
        Ok(Err(error)) => Probe::Unreachable(error.to_string()),
        Err(_) => Probe::Unreachable(format!("no answer within {PROBE_TIMEOUT:?}")),
    }
}

async fn greet(mut stream: TcpStream) -> Probe {
    let mut answer = [0; GREETING.len()];
    let greeted = async {
        stream.write_all(GREETING).await?;
        // An HTTP server waits for the empty line that ends a request. It then rejects the greeting with an answer that
        // begins with `HTTP/`.
        stream.write_all(b"\r\n\r\n").await?;
        stream.read_exact(&mut answer).await
    };
    match greeted.await {
        Ok(_) if answer == *GREETING => Probe::Mesh,
        Ok(_) if answer.starts_with(b"HTTP/") => Probe::Http,
        Ok(_) | Err(_) => Probe::Other,
    }
}

/// What both sides of a libp2p connection send first (multistream-select 1.0).
const GREETING: &[u8; 20] = b"\x13/multistream/1.0.0\n";
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn tells_apart_what_listens_at_an_address() {
        for (answer, expected) in [
            (&GREETING[..], Probe::Mesh),
            (b"HTTP/1.1 400 Bad Request\r\n\r\n", Probe::Http),
            (b"220 mail.example.org ESMTP ready\r\n", Probe::Other),
            (b"", Probe::Other),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(answer).await.unwrap();
                stream.shutdown().await.unwrap();
                // Closing with unread bytes would reset the connection.
                let _ = stream.read_to_end(&mut Vec::new()).await;
            };
            let (found, ()) = tokio::join!(probe(address), server);
            assert_eq!(found, expected, "{answer:?}");
            drop(listener);
            assert_eq!(probe(address).await, Probe::Closed);
        }
    }

    #[tokio::test]
    async fn a_server_that_does_not_answer_in_time_may_be_a_node() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        assert_eq!(probe(listener.local_addr().unwrap()).await, Probe::Silent);
    }
}
