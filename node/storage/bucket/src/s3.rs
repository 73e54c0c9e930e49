//! Objects in S3, with object_store. The retries are ours, so that one client serves callers of different patience.

mod address;
mod credentials;
mod refusal;
#[cfg(test)]
mod tests;
mod transport;
mod versions;

use std::error::Error;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{
    ClientOptions, GetOptions, GetRange, HeaderMap, HeaderValue, ListResult, MultipartId, ObjectStore, ObjectStoreExt,
    PutPayload, RetryConfig,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::address::Address;
pub(crate) use self::credentials::ROLE_VARIABLES;
use self::transport::{StorageClasses, Transport};
pub use self::versions::{OldVersions, UnlistedCopy};
use crate::location::Between;
use crate::{Access, BucketError, Counts, LISTED_MAX, Listed, OBJECT_BYTES_MAX, Patience};

/// A prefix in a bucket.
pub(crate) struct S3 {
    store: AmazonS3,
    /// Builds further clients, which share the connections and the keys of `store`.
    builder: AmazonS3Builder,
    /// Empty, or with a `/` at its end.
    prefix: String,
    counts: Arc<Mutex<Counts>>,
    address: Address,
    transport: Transport,
}

impl S3 {
    pub(crate) fn open(
        bucket: &str,
        prefix: &str,
        access: &Access,
        counts: Arc<Mutex<Counts>>,
    ) -> Result<Self, BucketError> {
        let address = Address::new(bucket, access)?;
        let credentials = credentials::provider(access, &address.region)?;
        let transport = Transport::new(&address, access.ca_file.as_deref(), counts.clone())?;
        // With a provider of ours, object_store never looks for credentials itself, which ends at the metadata address.
        let builder = AmazonS3Builder::new()
            .with_credentials(credentials)
            .with_http_connector(transport.clone())
            .with_bucket_name(bucket)
            .with_region(&address.region)
            .with_endpoint(&address.url)
            .with_virtual_hosted_style_request(true)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        let store = builder.clone().build().map_err(|error| convert(&error))?;
        Ok(Self { store, builder, prefix: directory(prefix), counts, address, transport })
    }

    pub(crate) async fn check(&self, patience: Patience) -> Result<(), BucketError> {
        let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
        self.page(patience, &self.prefix, &options).await.map(drop)
    }

    pub(crate) async fn put(&self, patience: Patience, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        let (key, (store, payload)) = (self.key(name)?, self.upload(bytes).await?);
        self.retry(patience, || store.put(&key, payload.clone())).await.map(drop)
    }

    pub(crate) async fn put_file(
        &self,
        patience: Patience,
        name: &str,
        file: File,
        length: u64,
    ) -> Result<(), BucketError> {
        let file = Arc::new(file);
        if length <= SINGLE_PUT_BYTES_MAX {
            return self.put(patience, name, read(&file, 0..length).await?).await;
        }
        self.put_multipart(patience, &self.key(name)?, &file, length).await
    }

    pub(crate) async fn get(
        &self,
        patience: Patience,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Bytes, BucketError> {
        let key = self.key(name)?;
        let options = GetOptions { range: range.clone().map(GetRange::Bounded), ..GetOptions::default() };
        let attempt = || async {
            let answer = self.store.get_opts(&key, options.clone()).await?;
            let length = answer.range.end - answer.range.start;
            if range.as_ref().is_some_and(|range| *range != answer.range) {
                return Err(wrap(BucketError::cut_short()));
            } else if length > OBJECT_BYTES_MAX {
                return Err(wrap(BucketError::too_large(length)));
            }
            answer.bytes().await
        };
        self.retry(patience, attempt).await
    }

    pub(crate) async fn list(
        &self,
        patience: Patience,
        prefix: &str,
        between: &Between,
    ) -> Result<Vec<Listed>, BucketError> {
        let start = format!("{}{}", self.prefix, directory(prefix));
        let offset = Some(format!("{}{}", self.prefix, just_before(&between.after)));
        let offset = offset.filter(|key| key.starts_with(&start) && *key != start);
        let mut listed = Vec::new();
        let options = PaginatedListOptions { offset, ..PaginatedListOptions::default() };
        self.pages(patience, &start, options, |page| {
            let mut is_finished = false;
            let classes = page.extensions.get::<StorageClasses>();
            for (at, object) in page.objects.iter().enumerate() {
                let key: &str = object.location.as_ref();
                if !key.starts_with(&start) {
                    continue;
                }
                let name = &key[self.prefix.len()..];
                if between.contains(name) {
                    listed.push(Listed {
                        name: name.into(),
                        bytes: object.size,
                        modified: object.last_modified.into(),
                        storage_class: classes.and_then(|classes| classes.0.get(at).cloned().flatten()),
                    });
                }
                is_finished = between.ends_before(name);
            }
            is_finished
        })
        .await?;
        Ok(without_folders(listed))
    }

    pub(crate) async fn directories(&self, patience: Patience, prefix: &str) -> Result<Vec<String>, BucketError> {
        let start = format!("{}{}", self.prefix, directory(prefix));
        let options = PaginatedListOptions { delimiter: Some("/".into()), ..PaginatedListOptions::default() };
        let mut names = Vec::new();
        self.pages(patience, &start, options, |page| {
            names.extend(
                page.common_prefixes.iter().filter_map(|path| Some(path.as_ref().strip_prefix(&start)?.to_owned())),
            );
            false
        })
        .await?;
        Ok(names)
    }

    pub(crate) async fn delete(&self, patience: Patience, name: &str) -> Result<(), BucketError> {
        let key = self.key(name)?;
        self.retry(patience, || self.store.delete(&key)).await
    }

    async fn put_multipart(
        &self,
        patience: Patience,
        key: &Path,
        file: &Arc<File>,
        length: u64,
    ) -> Result<(), BucketError> {
        let id = self.retry(patience, || self.store.create_multipart(key)).await?;
        let outcome = self.put_parts(patience, (key, &id), file, length).await;
        if outcome.is_err() {
            // Abandoned parts cost money.
            let _ = self.retry(Patience::QUICK, || self.store.abort_multipart(key, &id)).await;
        }
        outcome
    }

    async fn put_parts(
        &self,
        patience: Patience,
        (key, id): (&Path, &MultipartId),
        file: &Arc<File>,
        length: u64,
    ) -> Result<(), BucketError> {
        let (part_bytes, mut parts) = (PART_BYTES.max(length.div_ceil(PARTS_MAX)), Vec::new());
        for (number, start) in (0..length).step_by(part_bytes as usize).enumerate() {
            let (store, payload) = self.upload(read(file, start..length.min(start + part_bytes)).await?).await?;
            parts.push(self.retry(patience, || store.put_part(key, id, number, payload.clone())).await?);
        }
        self.retry(patience, || self.store.complete_multipart(key, id, parts.clone())).await.map(drop)
    }

    /// Returns the payload of an upload, and a client that sends and signs its `Content-MD5`. Object Lock needs a checksum.
    /// object_store offers only the headers `x-amz-checksum-*`, which not all servers know.
    async fn upload(&self, bytes: Bytes) -> Result<(AmazonS3, PutPayload), BucketError> {
        let payload = payload(&bytes);
        let checksum = tokio::task::spawn_blocking(move || BASE64_STANDARD.encode(Md5::digest(&bytes))).await;
        let checksum = checksum.map_err(|error| BucketError::Other(error.to_string()))?;
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", HeaderValue::from_str(&checksum).expect("Base64 is plain text"));
        let builder = self.builder.clone().with_client_options(ClientOptions::new().with_default_headers(headers));
        Ok((builder.build().map_err(|error| convert(&error))?, payload))
    }

    /// Passes the pages of a listing to `take`, until that returns true.
    async fn pages(
        &self,
        patience: Patience,
        start: &str,
        mut options: PaginatedListOptions,
        mut take: impl FnMut(ListResult) -> bool,
    ) -> Result<(), BucketError> {
        let mut entries = 0;
        while entries <= LISTED_MAX {
            let page = self.page(patience, start, &options).await?;
            entries += (page.result.objects.len() + page.result.common_prefixes.len()).max(1);
            let is_finished = take(page.result);
            match page.page_token.filter(|token| !is_finished && !token.is_empty()) {
                None => return Ok(()),
                token if token == options.page_token => {
                    return Err(BucketError::Other("the server repeats a page of the listing".into()));
                }
                token => (options.page_token, options.offset) = (token, None),
            }
        }
        Err(BucketError::too_many())
    }

    async fn page(
        &self,
        patience: Patience,
        start: &str,
        options: &PaginatedListOptions,
    ) -> Result<PaginatedListResult, BucketError> {
        let start = Some(start).filter(|start| !start.is_empty());
        self.retry(patience, || self.store.list_paginated(start, options.clone())).await
    }

    /// Repeats a request while its failure is transient. All our requests are idempotent.
    async fn retry<T, F>(&self, patience: Patience, attempt: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let watched = || async {
            let outcome = transport::watch(patience.timeout, attempt()).await;
            let outcome = outcome.and_then(|outcome| outcome.map_err(|error| convert(&error)));
            self.counts.lock().failures += u64::from(!matches!(outcome, Ok(_) | Err(BucketError::NotFound(_))));
            outcome
        };
        let (start, retry) = (Instant::now(), watched.retry(PAUSES).when(BucketError::is_transient));
        retry.adjust(|_, pause| pause.filter(|pause| start.elapsed() + *pause <= patience.retry_for)).await
    }

    fn key(&self, name: &str) -> Result<Path, BucketError> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|error| BucketError::Invalid(error.to_string()))
    }
}

fn directory(prefix: &str) -> String {
    if prefix.is_empty() { String::new() } else { format!("{prefix}/") }
}

/// Shortens the text after which a listing starts. SeaweedFS skips all of a directory that has exactly this name.
fn just_before(after: &str) -> &str {
    after.char_indices().rfind(|(at, c)| *c > '/' && !after[..*at].ends_with('/')).map_or("", |(at, _)| &after[..at])
}

/// Removes the empty objects with which consoles mark folders. object_store has cut the `/` from their names.
fn without_folders(mut listed: Vec<Listed>) -> Vec<Listed> {
    listed.dedup_by(|next, folder| {
        let is_inside = next.name.strip_prefix(&folder.name).is_some_and(|rest| rest.starts_with('/'));
        let is_folder = folder.bytes == 0 && is_inside;
        if is_folder {
            std::mem::swap(next, folder);
        }
        is_folder
    });
    listed
}

/// Cuts an upload into pieces, so that the transport sees its progress.
fn payload(bytes: &Bytes) -> PutPayload {
    bytes.chunks(PIECE_BYTES).map(|piece| bytes.slice_ref(piece)).collect()
}

async fn read(file: &Arc<File>, range: Range<u64>) -> Result<Bytes, BucketError> {
    let file = file.clone();
    let read = move || {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map(|()| Bytes::from(bytes))
    };
    let outcome = tokio::task::spawn_blocking(read).await.unwrap_or_else(|error| Err(error.into()));
    outcome.map_err(|error| BucketError::Other(format!("cannot read the file to upload: {error}")))
}

/// Passes an error of ours through object_store. [`convert`] finds it again.
fn wrap(error: BucketError) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: Box::new(error) }
}

/// Returns our error within one of object_store. Its own messages are dropped, because they may quote a server.
fn convert(error: &object_store::Error) -> BucketError {
    own_error(error).unwrap_or_else(|| {
        BucketError::Other(
            "the answer does not follow the S3 protocol, or lists a key with an empty part; check that the endpoint is the \
             S3 port of the server"
                .into(),
        )
    })
}

fn own_error(error: &object_store::Error) -> Option<BucketError> {
    let mut causes = std::iter::successors(Some::<&(dyn Error + 'static)>(error), |&error| error.source());
    causes.find_map(|cause| cause.downcast_ref::<BucketError>()).cloned()
}

/// Maximum size of a file that is sent with one request. It is above the size of the objects of archives.
const SINGLE_PUT_BYTES_MAX: u64 = 80 << 20;
/// The size of the parts of a larger file. Some servers need equal parts.
const PART_BYTES: u64 = 32 << 20;
/// Maximum number of parts in S3. The parts of a file that would have more are larger.
const PARTS_MAX: u64 = 10_000;
const PIECE_BYTES: usize = 256 << 10;
/// The jitter makes each pause up to twice as long.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(50))
    .with_max_delay(Duration::from_millis(2500))
    .with_jitter()
    .without_max_times();
