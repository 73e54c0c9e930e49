//! Lists the old versions that a bucket keeps of replaced and deleted objects. object_store has no such request.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use object_store::aws::AwsAuthorizer;
use object_store::client::{HttpClient, HttpRequest, HttpRequestBody};
use reqwest::Url;
use tokio::time::timeout;

use super::{S3, directory, wrap};
use crate::{BucketError, Patience};

/// The old versions below a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OldVersions {
    /// The name of the object and the id of each version.
    pub found: Vec<(String, String)>,
    /// Whether the listing was too long to finish.
    pub is_cut: bool,
}

/// A copy of deleted objects that the S3 API cannot list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnlistedCopy {
    /// The soft delete of Google Cloud Storage, which is on by default. Only Google's own API shows the setting.
    SoftDeleted,
    /// Another bucket, to which a rule copies objects.
    Replicated,
    /// Such a bucket may exist, because the server has not answered, or the key lacks the right to ask.
    Unchecked,
}

impl S3 {
    pub(crate) async fn unlisted_copies(&self, patience: Patience) -> Vec<UnlistedCopy> {
        let rules = self.ask(Patience { retry_for: Duration::ZERO, ..patience }, &[("replication", "")]);
        let replicated = match timeout(patience.timeout, rules).await {
            Ok(Ok(xml)) => xml.contains("<Destination>").then_some(UnlistedCopy::Replicated),
            // Many servers do not know this request.
            Ok(Err(error)) if !error.is_transient() && !matches!(error, BucketError::Denied(_)) => None,
            Ok(Err(_)) | Err(_) => Some(UnlistedCopy::Unchecked),
        };
        self.transport.is_google().then_some(UnlistedCopy::SoftDeleted).into_iter().chain(replicated).collect()
    }

    pub(crate) async fn old_versions(&self, patience: Patience, prefix: &str) -> Result<OldVersions, BucketError> {
        // A bucket that never had versions needs no listing. Keys may lack the right to ask.
        let versioning = self.ask(patience, &[("versioning", "")]).await;
        if versioning.is_ok_and(|xml| xml.contains("<VersioningConfiguration") && field(&xml, "Status").is_none()) {
            return Ok(OldVersions::default());
        }
        let (start, mut found, mut markers) = (format!("{}{}", self.prefix, directory(prefix)), Vec::new(), Vec::new());
        for _ in 0..PAGES_MAX {
            let mut parameters = vec![("versions", ""), ("prefix", start.as_str())];
            parameters.extend(["key-marker", "version-id-marker"].into_iter().zip(markers.iter().map(String::as_str)));
            let page = self.ask(patience, &parameters).await?;
            if !page.contains("<ListVersionsResult") && !page.contains("<ListObjectVersions") {
                return Err(BucketError::Other("the answer is not a listing of versions".into()));
            }
            for version in
                page.split("<Version>").skip(1).filter(|it| field(it, "IsLatest").is_none_or(|it| it != "true"))
            {
                let [key, id] = ["Key", "VersionId"].map(|name| field(version, name).unwrap_or_default());
                found.push((key.strip_prefix(&self.prefix).unwrap_or(&key).to_owned(), id));
            }
            if field(&page, "IsTruncated").is_none_or(|is_truncated| is_truncated != "true") {
                return Ok(OldVersions { found, is_cut: false });
            }
            markers = ["NextKeyMarker", "NextVersionIdMarker"].iter().map_while(|name| field(&page, name)).collect();
        }
        Ok(OldVersions { found, is_cut: true })
    }

    /// Returns the answer to a `GET` on the bucket itself.
    async fn ask(&self, patience: Patience, parameters: &[(&str, &str)]) -> Result<String, BucketError> {
        let invalid = || BucketError::Invalid("the address of the bucket is not a URL".into());
        let url = Url::parse_with_params(&self.address.url, parameters).map_err(|_| invalid())?;
        let attempt = || async {
            let mut request = HttpRequest::new(HttpRequestBody::empty());
            *request.uri_mut() = url.as_str().parse().map_err(|_| wrap(invalid()))?;
            let credential = self.store.credentials().get_credential().await?;
            AwsAuthorizer::new(&credential, "s3", &self.address.region).try_authorize(&mut request, None)?;
            let response = HttpClient::new(self.transport.clone()).execute(request).await;
            let response =
                response.map_err(|error| object_store::Error::Generic { store: "S3", source: Box::new(error) })?;
            let body = Limited::new(response.into_body(), PAGE_BYTES_MAX).collect().await;
            let body =
                body.map_err(|_| wrap(BucketError::Unreachable("the listing breaks off, or is too long".into())))?;
            Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
        };
        self.retry(patience, attempt).await
    }
}

/// Returns the text of the first element with this name, unless it is empty.
fn field(xml: &str, name: &str) -> Option<String> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    (!text.is_empty()).then(|| text.replace("&amp;", "&"))
}

/// Maximum pages of a listing. Each has 1,000 versions, including the present ones.
const PAGES_MAX: usize = 20;
/// Maximum size of a page.
const PAGE_BYTES_MAX: usize = 8 << 20;
