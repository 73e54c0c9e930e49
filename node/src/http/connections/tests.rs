//! Tests of the limits on connections, with a small router.

use std::net::SocketAddr;

use axum::routing::get;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::*;

/// A server with two routes: `/quick` answers immediately, and `/slow` waits for a permit from `answers`.
struct Served {
    address: SocketAddr,
    answers: Arc<Semaphore>,
    end: CancellationToken,
    server: JoinHandle<()>,
}

async fn start(connections_max: usize) -> Served {
    let answers = Arc::new(Semaphore::new(0));
    let permits = answers.clone();
    let slow = async move || {
        permits.acquire().await.unwrap().forget();
        "slow"
    };
    let router = Router::new().route("/quick", get("quick")).route("/slow", get(slow));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (listener, end) = (Some(Listener { socket: listener, tls: None, owners: None }), CancellationToken::new());
    let mut server = Server {
        listener,
        router,
        connections_max,
        closed: Counter::default(),
        draining: end.child_token(),
        end: end.clone(),
    };
    let server = tokio::spawn(async move { server.run().await });
    Served { address, answers, end, server }
}

impl Served {
    async fn send(&self, path: &str) -> TcpStream {
        let mut client = TcpStream::connect(self.address).await.unwrap();
        client.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n").as_bytes()).await.unwrap();
        client
    }
}

async fn read(client: &mut TcpStream) -> String {
    let mut answer = vec![0; 1 << 10];
    let length = timeout(Duration::from_secs(20), client.read(&mut answer)).await.expect("an answer").unwrap_or(0);
    String::from_utf8_lossy(&answer[..length]).into_owned()
}

#[tokio::test]
async fn idle_connections_make_place_for_new_ones() {
    let served = start(4).await;
    let mut idle = Vec::new();
    for number in 0..100 {
        let mut client = TcpStream::connect(served.address).await.unwrap();
        // A connection with an incomplete request is also idle.
        let head: &[u8] = if number % 2 == 0 { b"" } else { b"GET /quick HTTP/1.1\r\n" };
        let _ = client.write_all(head).await;
        idle.push(client);
    }
    let mut client = served.send("/quick").await;
    assert!(read(&mut client).await.ends_with("quick"));
    assert_eq!(read(&mut idle[0]).await, "");
}

#[tokio::test]
async fn requests_in_progress_are_not_closed_for_new_connections() {
    let served = start(2).await;
    let (mut first, mut second) = (served.send("/slow").await, served.send("/slow").await);
    let mut third = served.send("/quick").await;
    let early = timeout(Duration::from_millis(200), third.read_u8()).await;
    assert!(early.is_err(), "{early:?}");
    served.answers.add_permits(2);
    for (client, answer) in [(&mut first, "slow"), (&mut second, "slow"), (&mut third, "quick")] {
        assert!(read(client).await.ends_with(answer));
    }
}

#[tokio::test]
async fn a_server_that_ends_completes_requests_and_closes_idle_connections() {
    let served = start(9).await;
    let (mut slow, mut idle) = (served.send("/slow").await, served.send("/quick").await);
    assert!(read(&mut idle).await.ends_with("quick"));
    served.end.cancel();
    assert_eq!(read(&mut idle).await, "");
    assert!(!served.server.is_finished());
    served.answers.add_permits(1);
    assert!(read(&mut slow).await.ends_with("slow"));
    timeout(Duration::from_secs(20), served.server).await.expect("the server ends").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_stays_idle_is_closed() {
    let served = start(9).await;
    for begun in ["", "GET /quick HTTP/1.1\r\n"] {
        let mut client = TcpStream::connect(served.address).await.unwrap();
        client.write_all(begun.as_bytes()).await.unwrap();
        let began = Instant::now();
        let mut rest = Vec::new();
        let _ = client.read_to_end(&mut rest).await;
        assert!(began.elapsed() >= IDLE_MAX && began.elapsed() < 2 * IDLE_MAX, "{:?}", began.elapsed());
    }
}
