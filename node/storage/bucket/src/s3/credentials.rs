//! Chooses the source of the keys. Only [`role`] can reach a metadata address, and only with `allows_metadata`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use logmesh_http::Destination;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, RetryConfig};
use parking_lot::Mutex;

use super::transport::Transport;
use super::{own_error, wrap};
use crate::keys::DEFAULT_PROFILE;
use crate::{Access, BucketError, Keys};

enum Source {
    Fixed(Keys),
    File { path: PathBuf, profile: String, last: Mutex<Keys> },
    Role { provider: AwsCredentialProvider, token_file: Option<PathBuf> },
}

/// Returns the first source that `access` has. Sends nothing.
pub(super) fn provider(access: &Access, region: &str) -> Result<AwsCredentialProvider, BucketError> {
    let profile = access.profile.as_deref().unwrap_or(DEFAULT_PROFILE);
    let lacks = |path: &Path| {
        let lines = "aws_access_key_id and aws_secret_access_key";
        BucketError::Denied(format!("{} lacks {lines} for the profile {profile:?}", path.display()))
    };
    let from_file = |path: &Path| -> Result<Option<Source>, BucketError> {
        let source = |keys| Source::File { path: path.into(), profile: profile.into(), last: Mutex::new(keys) };
        Ok(Keys::read(path, profile)?.map(source))
    };
    if let Some(path) = &access.credentials_file {
        return Ok(Arc::new(from_file(path)?.ok_or_else(|| lacks(path))?));
    }
    if let Some(keys) = &access.keys {
        return Ok(Arc::new(Source::Fixed(keys.clone().checked("the environment")?)));
    }
    if let Some(path) = access.shared_file.as_deref().filter(|path| path.exists()) {
        match from_file(path)? {
            Some(source) => return Ok(Arc::new(source)),
            None if access.profile.is_some() => return Err(lacks(path)),
            None => {}
        }
    }
    Ok(Arc::new(role(access, region)?))
}

/// Returns object_store's provider for the role of a pod, a container or an instance. It renews the keys in time.
fn role(access: &Access, region: &str) -> Result<Source, BucketError> {
    let value = |name: &str| access.role.variables.iter().find(|(other, _)| *other == name).map(|(_, value)| value);
    // With a web identity, object_store asks STS and nothing else.
    let token_file = value("AWS_ROLE_ARN").and(value("AWS_WEB_IDENTITY_TOKEN_FILE")).map(PathBuf::from);
    if token_file.is_none() && !access.allows_metadata {
        return Err(BucketError::Denied(
            "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a credentials file; the \
             cloud's metadata service is asked only with --s3-allow-metadata or archive.allow_metadata"
                .into(),
        ));
    }
    // Only STS is outside the host's own network.
    let destination = if token_file.is_some() { Destination::S3 } else { Destination::Platform };
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name("unused")
        .with_region(region)
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
        .with_http_connector(Transport::for_role(destination)?);
    for (name, key) in ROLE_VARIABLES {
        if let Some(value) = value(name) {
            builder = builder.with_config(key, value.trim_end_matches('/'));
        }
    }
    let provider = builder.build().map_err(|_| no_role(None, token_file.as_deref()))?.credentials().clone();
    Ok(Source::Role { provider, token_file })
}

#[async_trait]
impl CredentialProvider for Source {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = match self {
            Self::Fixed(keys) => keys.clone(),
            Self::File { path, profile, last } => {
                let (path, profile) = (path.clone(), profile.clone());
                // A pipe can be read only once. While a file is being replaced, the last keys stay in use.
                let read = move || path.is_file().then(|| Keys::read(&path, &profile));
                if let Ok(Some(Ok(Some(keys)))) = tokio::task::spawn_blocking(read).await {
                    *last.lock() = keys;
                }
                last.lock().clone()
            }
            Self::Role { provider, token_file } => {
                let keys = match tokio::time::timeout(ROLE_TIMEOUT, provider.get_credential()).await {
                    Ok(outcome) => outcome.map_err(|error| own_error(&error)),
                    Err(_) => Err(Some(BucketError::Unreachable(format!("no answer within {ROLE_TIMEOUT:?}")))),
                };
                let keys = keys.map_err(|cause| wrap(no_role(cause, token_file.as_deref())))?;
                let keys = Keys { id: keys.key_id.clone(), secret: keys.secret_key.clone(), token: keys.token.clone() };
                keys.checked("the role").map_err(wrap)?
            }
        };
        Ok(Arc::new(AwsCredential { key_id: keys.id, secret_key: keys.secret, token: keys.token }))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Source").finish_non_exhaustive()
    }
}

/// Explains why a role has no keys. Without a `cause`, the failure is not that of a request.
fn no_role(cause: Option<BucketError>, token_file: Option<&Path>) -> BucketError {
    let cause = cause.unwrap_or_else(|| match token_file.map(|path| (path, logmesh_text::read_file(path))) {
        Some((path, Err(error))) => BucketError::Denied(format!("cannot read the token {}: {error}", path.display())),
        Some(_) | None => BucketError::Unreachable("the answer has no keys".into()),
    });
    match token_file {
        Some(_) => cause.within("STS gives no credentials for the web identity"),
        None => BucketError::Unreachable(format!(
            "the cloud gives no credentials: {cause}; attach a role to this host, or give keys"
        )),
    }
}

/// The variables that say where a role's keys come from.
pub(crate) const ROLE_VARIABLES: [(&str, AmazonS3ConfigKey); 8] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", AmazonS3ConfigKey::MetadataEndpoint),
];

/// Maximum wait for the keys of a role. Outside a cloud, the metadata address does not answer.
const ROLE_TIMEOUT: Duration = Duration::from_secs(5);
