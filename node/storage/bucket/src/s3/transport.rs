//! Sends the requests of object_store with reqwest and ring. It counts them, notices stalls, and replaces every failure by
//! an error of ours.

use std::error::Error;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt;
use logmesh_http::Destination;
use logmesh_http::tls::Connector;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use reqwest::{Body, Client, Method, Response};
use tokio::time::Instant;

use super::address::Address;
use super::refusal::{Refusal, field};
use crate::{BucketError, Counts};

/// The HTTP client for a bucket, or for the keys of a role.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: Client,
    counts: Arc<Mutex<Counts>>,
    is_for_role: bool,
    is_google: Arc<AtomicBool>,
}

/// The storage class of each object on a page of a listing, unless it is `STANDARD`. object_store drops them, but passes on the
/// extensions of a response.
#[derive(Clone)]
pub(super) struct StorageClasses(pub(super) Vec<Option<String>>);

/// When an attempt last moved [`PROGRESS_BYTES`], and the bytes since then.
#[derive(Clone)]
struct Progress(Arc<Mutex<(Instant, usize)>>);

tokio::task_local! {
    /// The progress of the attempt that the task is polling. object_store cannot pass it along with all requests.
    static PROGRESS: Progress;
}

/// Runs an attempt until it ends, or makes no progress for `timeout`.
pub(super) async fn watch<T>(timeout: Duration, attempt: impl Future<Output = T>) -> Result<T, BucketError> {
    let progress = Progress::new();
    let mut attempt = pin!(PROGRESS.scope(progress.clone(), attempt));
    loop {
        let last = progress.last();
        match tokio::time::timeout(timeout.saturating_sub(last.elapsed()), &mut attempt).await {
            Ok(outcome) => return Ok(outcome),
            Err(_) if progress.last() == last => {
                return Err(BucketError::Unreachable(format!("the server does not answer within {timeout:?}")));
            }
            Err(_) => {}
        }
    }
}

/// Returns an HTTP client. Without `ca_file`, it trusts the authorities of the host.
fn client(destination: Destination, uses_tls: bool, ca_file: Option<&Path>) -> Result<Client, BucketError> {
    let tls = uses_tls.then(|| Connector::new(ca_file, None)).transpose();
    let client = destination.async_client(tls.map_err(|error| BucketError::Invalid(error.to_string()))?.as_ref());
    client.pool_idle_timeout(IDLE_TIMEOUT).pool_max_idle_per_host(IDLE_CONNECTIONS_MAX).build().map_err(explain)
}

impl Transport {
    pub(super) fn new(
        address: &Address,
        ca_file: Option<&Path>,
        counts: Arc<Mutex<Counts>>,
    ) -> Result<Self, BucketError> {
        let client = client(Destination::S3, address.url.starts_with("https:"), ca_file)?;
        let is_google = Arc::new(AtomicBool::new(address.url.contains(".googleapis.com")));
        Ok(Self { client, counts, is_for_role: false, is_google })
    }

    pub(super) fn for_role(destination: Destination) -> Result<Self, BucketError> {
        Ok(Self {
            client: client(destination, true, None)?,
            counts: Arc::default(),
            is_for_role: true,
            is_google: Arc::default(),
        })
    }

    /// Tells whether the address or an answer shows Google Cloud Storage.
    pub(super) fn is_google(&self) -> bool {
        self.is_google.load(Ordering::Relaxed)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, BucketError> {
        let progress = PROGRESS.try_with(Progress::clone).unwrap_or_else(|_| Progress::new());
        let (head, body) = request.into_parts();
        let is_listing = head.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "list-type=2"));
        self.count(&head.method, is_listing);
        let (is_multipart, is_delete) =
            (head.method == Method::POST && !self.is_for_role, head.method == Method::DELETE);
        let sent = progress.clone();
        let body = match body.as_bytes() {
            Some(bytes) => Body::from(bytes.clone()),
            None => Body::wrap(body.map_frame(move |frame| {
                sent.add(frame.data_ref().map_or(0, |data| data.len()));
                frame
            })),
        };
        let request = self.client.request(head.method, head.uri.to_string()).headers(head.headers).body(body);
        let response = request.send().await.map_err(explain)?;
        if response.headers().keys().any(|name| name == "x-guploader-uploadid" || name.as_str().starts_with("x-goog-"))
        {
            self.is_google.store(true, Ordering::Relaxed);
        }
        if !response.status().is_success() {
            return Err(self.refusal(response, is_listing).await);
        }
        progress.add(PROGRESS_BYTES);
        let (status, headers) = (response.status(), response.headers().clone());
        if is_delete && headers.get("x-amz-delete-marker").is_some_and(|value| value == "true") {
            self.counts.lock().delete_markers += 1;
        }
        let body = Body::from(response).map_err(|error| wrap(explain(error))).map_frame(move |frame| {
            progress.add(frame.data_ref().map_or(0, |data| data.len()));
            frame
        });
        let mut response = HttpResponse::new(HttpResponseBody::new(body));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        if is_listing || is_multipart { checked_document(response, is_listing).await } else { Ok(response) }
    }

    async fn refusal(&self, mut response: Response, is_listing: bool) -> BucketError {
        let mut body = Vec::new();
        while body.len() < REFUSAL_BYTES_MAX
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend_from_slice(&chunk);
        }
        let region = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        let body = &String::from_utf8_lossy(&body);
        let refusal = Refusal { status: response.status().as_u16(), body, region, is_listing };
        if self.is_for_role { refusal.explain_for_role() } else { refusal.explain() }
    }

    fn count(&self, method: &Method, is_listing: bool) {
        let mut counts = self.counts.lock();
        match *method {
            _ if is_listing => counts.lists += 1,
            Method::PUT | Method::POST => counts.puts += 1,
            Method::DELETE => counts.deletes += 1,
            _ => counts.gets += 1,
        }
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(wrap)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl Progress {
    fn new() -> Self {
        Self(Arc::new(Mutex::new((Instant::now(), 0))))
    }

    fn add(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.1 += bytes;
        if state.1 >= PROGRESS_BYTES {
            *state = (Instant::now(), 0);
        }
    }

    fn last(&self) -> Instant {
        self.0.lock().0
    }
}

/// Refuses a listing, or an answer about a multipart upload, that has an error or is not whole. AWS sends the status 200 before
/// it has completed an upload, and object_store would take any XML for an empty listing.
async fn checked_document(response: HttpResponse, is_listing: bool) -> Result<HttpResponse, BucketError> {
    let (mut head, body) = response.into_parts();
    let broken = || BucketError::Unreachable("the answer breaks off, or is too long".into());
    let body = http_body_util::Limited::new(body, PAGE_BYTES_MAX).collect().await.map_err(|_| broken())?.to_bytes();
    let text = String::from_utf8_lossy(&body);
    if text.contains("<Error>") || text.contains("<Error ") {
        return Err(Refusal { status: head.status.as_u16(), body: &text, region: None, is_listing }.explain());
    } else if is_listing {
        head.extensions.insert(storage_classes(&text)?);
    } else if !text.contains("</") {
        return Err(broken());
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// Fails unless the text is a page of a listing that is the last one, or names the next.
fn storage_classes(page: &str) -> Result<StorageClasses, BucketError> {
    let has_token = page.split_once("<NextContinuationToken>").is_some_and(|(_, rest)| !rest.trim().starts_with('<'));
    let lacks_token = field(page, "IsTruncated") == Some("true") && !has_token;
    if !(page.contains("<ListBucketResult") || page.contains("<ListObjectsV2")) || lacks_token {
        let advice = "check that the endpoint is the S3 port of a server that supports ListObjectsV2";
        return Err(BucketError::Invalid(format!("the answer is not a listing; {advice}")));
    }
    let class = |object: &str| field(object, "StorageClass").filter(|class| *class != "STANDARD").map(str::to_owned);
    Ok(StorageClasses(page.split("</Contents>").map(class).collect()))
}

/// Explains a request that got no response.
fn explain(error: reqwest::Error) -> BucketError {
    let server = error.url().map_or("the server".into(), |url| url.origin().ascii_serialization());
    let error = error.without_url();
    let mut cause: &(dyn Error + 'static) = &error;
    // An `io::Error` hides the error that it wraps from `source`.
    while let Some(next) =
        cause.downcast_ref::<std::io::Error>().and_then(|io| Some(io.get_ref()? as _)).or(cause.source())
    {
        cause = next;
    }
    match cause.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidCertificate(_)) => BucketError::Invalid(format!(
            "{server} has an {cause}; if it has an authority of its own, name that authority's file, for example in AWS_CA_BUNDLE"
        )),
        Some(rustls::Error::InvalidMessage(_)) if error.is_connect() => BucketError::Invalid(format!(
            "{server} does not speak TLS; for plain HTTP, begin the endpoint with http://"
        )),
        _ if error.is_connect() => BucketError::Unreachable(format!(
            "no connection to {server}: {cause}; check the endpoint, and that the server runs"
        )),
        _ => BucketError::Unreachable(format!("the connection to {server} has failed: {cause}")),
    }
}

fn wrap(error: BucketError) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

/// The bytes that count as progress. A server that sends fewer within the timeout has stalled.
const PROGRESS_BYTES: usize = 16 << 10;
/// Maximum part of an error response that is read.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a page of a listing, which has 1,000 keys of at most 1 KiB.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// AWS closes idle connections after about 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const IDLE_CONNECTIONS_MAX: usize = 32;
