//! Reads the bodies of pushes, with a limit for each body and a memory budget for all pushes.
//!
//! Memory is reserved as bytes arrive, because a client could announce a long body and never send it. A client that
//! sends too slowly is told to try again. The required speed is higher while other pushes wait for memory.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{HeaderMap, StatusCode};
use futures::StreamExt;
use logmesh_intake::IntakeError;
use logmesh_runtime::budget::{Exhausted, Share};
use tokio::time::{Instant, timeout, timeout_at};

use super::refusal::Refused;

/// Reads a body of at most `bytes_max`. Grows `share` to twice the received bytes, for the body and its decoded
/// records.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
    share: &mut Share,
) -> Result<Bytes, Refused> {
    let announced = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    if announced.is_some_and(|announced| announced > bytes_max) {
        discard_stream(body.into_data_stream()).await;
        return Err(too_large(bytes_max));
    }
    let (mut reserved, mut read) = (0, Vec::new());
    let mut stream = body.into_data_stream();
    let mut pace = Pace::begin();
    loop {
        let Ok(piece) = timeout_at(pace.second_ends, stream.next()).await else {
            pace.end_second(share.is_short())?;
            continue;
        };
        let Some(piece) = piece else { break };
        let piece = piece.map_err(|error| Refused::bad_request(format!("the body broke off: {error}")))?;
        if read.len() + piece.len() > bytes_max {
            discard_stream(stream).await;
            return Err(too_large(bytes_max));
        }
        if read.len() + piece.len() > reserved {
            reserved = read.len() + piece.len().max(read.len().min(BUDGET_STEP));
            let began = Instant::now();
            share.grow(2 * reserved).await?;
            // The client could not send while its push waited for memory.
            pace.second_ends += began.elapsed();
        }
        pace.bytes += piece.len();
        read.extend_from_slice(&piece);
    }
    Ok(read.into())
}

/// How fast a client sends.
struct Pace {
    second_ends: Instant,
    /// Bytes received in the current second.
    bytes: usize,
    /// How many seconds in a row were too slow.
    slow_seconds: u32,
}

impl Pace {
    fn begin() -> Self {
        Self { second_ends: Instant::now() + SECOND, bytes: 0, slow_seconds: 0 }
    }

    /// Checks the bytes received in the second that has just ended, and begins the next one. Fails if the client was
    /// too slow for [`SLOW_SECONDS_MAX`] seconds in a row. While other pushes wait for memory (`is_short`), fails after
    /// a single second below [`SHORT_BYTES_PER_SECOND_MIN`].
    fn end_second(&mut self, is_short: bool) -> Result<(), Refused> {
        if is_short && self.bytes < SHORT_BYTES_PER_SECOND_MIN {
            return Err(Exhausted.into());
        }
        let slow_seconds = if self.bytes < BYTES_PER_SECOND_MIN { self.slow_seconds + 1 } else { 0 };
        if slow_seconds == SLOW_SECONDS_MAX {
            return Err(too_slow());
        }
        *self = Self { slow_seconds, ..Self::begin() };
        Ok(())
    }
}

/// Reads a form of at most `bytes_max`, which must arrive within [`FORM_TIME_MAX`].
pub(super) async fn read_form(body: Body, bytes_max: usize) -> Result<Bytes, Refused> {
    let form = timeout(FORM_TIME_MAX, to_bytes(body, bytes_max)).await.map_err(|_| {
        let sentence = format!("the form did not arrive within {FORM_TIME_MAX:?}; send it again");
        Refused::new(StatusCode::REQUEST_TIMEOUT, sentence)
    })?;
    form.map_err(|_| {
        let sentence = format!("the form is larger than {bytes_max} bytes, or broke off");
        Refused::new(StatusCode::PAYLOAD_TOO_LARGE, sentence)
    })
}

/// Reads and discards the rest of a body for a while, because many clients read the response only after they have sent
/// everything.
pub(super) async fn discard_stream(mut stream: axum::body::BodyDataStream) {
    let _ = timeout(DISCARD_TIME_MAX, async {
        let mut discarded = 0;
        while let Some(Ok(piece)) = stream.next().await {
            discarded += piece.len();
            if discarded > DISCARD_BYTES_MAX {
                return;
            }
        }
    })
    .await;
}

impl From<Exhausted> for Refused {
    fn from(_: Exhausted) -> Self {
        IntakeError::Memory.into()
    }
}

/// Returns a 503, after which log shippers send the records again. After a 408, they would drop them.
fn too_slow() -> Refused {
    let sentence = format!(
        "less than {BYTES_PER_SECOND_MIN} bytes of the body arrived in each of {SLOW_SECONDS_MAX} seconds; send it again"
    );
    Refused::new(StatusCode::SERVICE_UNAVAILABLE, sentence).retry_after(SECOND)
}

fn too_large(bytes_max: usize) -> Refused {
    let sentence =
        format!("the body is larger than {bytes_max} bytes (limits.body_bytes_max); send it in smaller pieces");
    Refused::new(StatusCode::PAYLOAD_TOO_LARGE, sentence)
}

/// Memory is reserved in steps that grow to this size, since bodies arrive in small pieces.
const BUDGET_STEP: usize = 64 << 10;
/// Minimum bytes per second of a body. A client that stays below this rate for [`SLOW_SECONDS_MAX`] is most likely
/// gone. A guess.
const BYTES_PER_SECOND_MIN: usize = 1 << 10;
const SLOW_SECONDS_MAX: u32 = 10;
/// Minimum bytes per second of a body while other pushes wait for memory. A guess: the rate of a slow link in a data
/// centre.
const SHORT_BYTES_PER_SECOND_MIN: usize = 256 << 10;
const SECOND: Duration = Duration::from_secs(1);
/// Maximum time for a form to arrive. A guess; forms are small.
const FORM_TIME_MAX: Duration = Duration::from_secs(30);
const DISCARD_TIME_MAX: Duration = Duration::from_secs(10);
const DISCARD_BYTES_MAX: usize = 2 << 30;

#[cfg(test)]
mod tests {
    use logmesh_runtime::budget::Budget;
    use tokio::time::sleep;

    use super::*;

    async fn read(headers: &HeaderMap, body: Body, bytes_max: usize, budget: &Budget) -> Result<Bytes, Refused> {
        super::read(headers, body, bytes_max, &mut budget.share()).await
    }

    async fn check(length: usize, claimed: Option<usize>, bytes_max: usize) -> Option<StatusCode> {
        let mut headers = HeaderMap::new();
        if let Some(claimed) = claimed {
            headers.insert(CONTENT_LENGTH, claimed.into());
        }
        let pieces = (0..length.div_ceil(10)).map(|at| Ok::<_, std::io::Error>(vec![0u8; 10.min(length - 10 * at)]));
        let body = Body::from_stream(futures::stream::iter(pieces.collect::<Vec<_>>()));
        match read(&headers, body, bytes_max, &Budget::new(1 << 20)).await {
            Ok(bytes) => {
                assert_eq!(bytes.len(), length);
                None
            }
            Err(refused) => Some(axum::response::IntoResponse::into_response(refused).status()),
        }
    }

    #[tokio::test]
    async fn a_body_is_read_up_to_its_bound() {
        assert_eq!(check(100, Some(100), 100).await, None);
        assert_eq!(check(100, None, 100).await, None);
        assert_eq!(check(101, None, 100).await, Some(StatusCode::PAYLOAD_TOO_LARGE));
        assert_eq!(check(10, Some(101), 100).await, Some(StatusCode::PAYLOAD_TOO_LARGE));
    }

    /// Returns an endless body: `at_once` bytes arrive immediately, and then one byte every two seconds.
    fn crawling(at_once: usize) -> Body {
        let first = futures::stream::iter([Ok::<_, std::io::Error>(vec![0u8; at_once])]);
        let rest = futures::stream::unfold((), |()| async {
            sleep(2 * SECOND).await;
            Some((Ok(vec![0u8]), ()))
        });
        Body::from_stream(first.chain(rest))
    }

    fn status(refused: Refused) -> StatusCode {
        let response = axum::response::IntoResponse::into_response(refused);
        assert!(response.headers().contains_key("retry-after"));
        response.status()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_sends_too_slowly_is_told_to_try_again() {
        let began = Instant::now();
        let refused = read(&HeaderMap::new(), crawling(10), 1 << 20, &Budget::new(1 << 20)).await.unwrap_err();
        assert_eq!((status(refused), began.elapsed()), (StatusCode::SERVICE_UNAVAILABLE, SLOW_SECONDS_MAX * SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn a_form_that_does_not_arrive_is_refused() {
        let refused = read_form(crawling(10), 1 << 20).await.unwrap_err();
        let response = axum::response::IntoResponse::into_response(refused);
        assert_eq!(response.status(), StatusCode::REQUEST_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn announced_bytes_take_no_memory_from_others() {
        let budget = Budget::new(1 << 20);
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_LENGTH, (1_usize << 19).into());
        let slow = read(&headers, crawling(10), 1 << 20, &budget);
        let quick = async {
            sleep(SECOND / 2).await;
            let began = Instant::now();
            let body = Body::from(vec![0u8; 400 << 10]);
            assert!(read(&headers, body, 1 << 20, &budget).await.is_ok());
            assert_eq!(began.elapsed(), Duration::ZERO);
        };
        tokio::select! {
            outcome = slow => panic!("the slow client is done: {outcome:?}"),
            () = quick => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_clients_give_way_when_others_wait_for_their_memory() {
        let budget = Budget::new(1 << 20);
        let headers = HeaderMap::new();
        let slow = async { status(read(&headers, crawling(400 << 10), 1 << 20, &budget).await.unwrap_err()) };
        let quick = async {
            sleep(SECOND / 2).await;
            let push = || read(&headers, Body::from(vec![0u8; 400 << 10]), 1 << 20, &budget);
            assert_eq!(status(push().await.unwrap_err()), StatusCode::TOO_MANY_REQUESTS);
            sleep(SECOND).await;
            push().await.map(drop)
        };
        assert_eq!(tokio::join!(slow, quick), (StatusCode::TOO_MANY_REQUESTS, Ok(())));
    }

    #[tokio::test(start_paused = true)]
    async fn pushes_that_hold_all_memory_together_are_all_read() {
        let budget = Budget::new(1 << 20);
        let headers = HeaderMap::new();
        let began = Instant::now();
        let pushes = (0..4).map(|_| async {
            let pieces = futures::stream::iter((0..8).map(|_| Ok::<_, std::io::Error>(vec![0u8; 50 << 10])));
            let body = Body::from_stream(pieces.then(|piece| async {
                tokio::task::yield_now().await;
                piece
            }));
            read(&headers, body, 1 << 20, &budget).await.map(drop)
        });
        assert_eq!(futures::future::join_all(pushes).await, [Ok(()), Ok(()), Ok(()), Ok(())]);
        assert!(began.elapsed() < 5 * SECOND, "no push waited until it was refused");
    }

    #[tokio::test(start_paused = true)]
    async fn beyond_the_budget_a_request_is_told_to_come_back() {
        let budget = Budget::new(1 << 20);
        let mut all = budget.share();
        all.grow(1 << 20).await.unwrap();
        assert_eq!(status(budget.share().grow(1).await.unwrap_err().into()), StatusCode::TOO_MANY_REQUESTS);
        drop(all);
        assert_eq!(budget.share().grow(1).await, Ok(()));
    }
}
