//! Forwarders in Kubernetes. The API server vouches for the host of a pod, so they need no enrolment key.

use std::sync::Arc;

use logmesh_access::Denied;
use logmesh_api::hosts::{ALL_TENANTS, KeyTerms};
use logmesh_kubernetes::{Api, ApiError, Detail};
use logmesh_settings::config::Config;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::key::{CLUSTER_KEY, Key};
use super::roster::FORWARDERS_MAX;

/// The cluster of a member that has `kubernetes.forwarder_account`.
pub struct Cluster {
    /// Signs the credentials. It is no policy: all members derive it from the mesh secret and their settings.
    pub key: Arc<Key>,
    api: Api,
    /// The name of the service account in reviews.
    user: String,
    reviews: Arc<Semaphore>,
}

/// A host for which the API server vouches.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Proved {
    pub host: String,
    /// The id of its credential. It depends only on the Node object, so a host cannot escape its limits or its revocation.
    pub id: String,
}

impl Cluster {
    /// Returns `None` without the setting, or outside a pod.
    pub(crate) fn of(config: &Config) -> Option<Self> {
        let (namespace, account) = config.kubernetes.forwarder_account.split_once('/')?;
        let tenant = if config.collect.namespace_tenants { ALL_TENANTS } else { &config.collect.tenant };
        let terms = KeyTerms {
            id: CLUSTER_KEY.to_owned(),
            name: CLUSTER_KEY.to_owned(),
            tenants: vec![tenant.to_owned()],
            expires: "never".to_owned(),
            hosts_max: FORWARDERS_MAX as u64,
            takes_over: true,
            host_rate_bytes: config.kubernetes.forwarder_rate_max,
            host_daily_bytes: config.kubernetes.forwarder_daily_max,
            daily_bytes: config.kubernetes.forwarder_daily_max.saturating_mul(FORWARDERS_MAX as u64),
            ..KeyTerms::default()
        };
        Some(Self {
            key: Arc::new(Key::derive(terms, &config.secrets.first()?.reveal())),
            api: config.kubernetes_api()?,
            user: format!("system:serviceaccount:{namespace}:{account}"),
            reviews: Arc::new(Semaphore::new(REVIEWS_MAX)),
        })
    }

    /// Returns the host of the pod that has `token`.
    pub async fn host_of(&self, token: &str) -> Result<Proved, Denied> {
        let unavailable =
            |why: &dyn std::fmt::Display| Denied::Unavailable(format!("cannot check the pod's token: {why}"));
        let permit = self.reviews.clone().try_acquire_owned().map_err(|_| unavailable(&"other hosts are enrolling"))?;
        let spec = json!({ "token": token, "audiences": [AUDIENCE] });
        let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec });
        let api = self.api.clone();
        let answer =
            spawn_blocking(move || (api.post("/apis/authentication.k8s.io/v1/tokenreviews", &review), permit).0);
        let answer = answer.await.map_err(|error| unavailable(&error))?.map_err(|error| unavailable(&error))?;
        read_review(&answer["status"], &self.user)
    }

    /// Tells whether the API server says that it has no Node of this name. Blocks.
    pub fn lacks(&self, host: &str) -> Result<bool, ApiError> {
        match self.api.get(&format!("/api/v1/nodes/{host}"), &[], Detail::Metadata) {
            Err(ApiError::NotFound(_)) => Ok(true),
            other => other.map(|_| false),
        }
    }
}

/// Tells whether a text has the form of a pod's token, so that no other one is shown to the API server.
pub fn is_pod_token(text: &str) -> bool {
    text.starts_with("eyJ") && text.split('.').count() == 3 && text.len() <= TOKEN_BYTES_MAX
}

fn read_review(status: &Value, user: &str) -> Result<Proved, Denied> {
    let refuse = |why: &str| Denied::Invalid(format!("the pod's token is refused: {why}"));
    let has_audience = status["audiences"].as_array().is_some_and(|all| all.iter().any(|one| one == AUDIENCE));
    if status["authenticated"] != true || !has_audience {
        return Err(refuse(&format!("it must be current, of this cluster, and for the audience {AUDIENCE}")));
    }
    if status["user"]["username"] != user {
        return Err(refuse("its service account is not the one in kubernetes.forwarder_account"));
    }
    let extra = |name: &str| status["user"]["extra"][format!("authentication.kubernetes.io/{name}")][0].as_str();
    let host =
        extra("node-name").ok_or_else(|| refuse("it names no host; that needs a pod, and Kubernetes 1.30 or later"))?;
    let id =
        blake3::hash(format!("{host} {}", extra("node-uid").unwrap_or_default()).as_bytes()).to_hex()[..16].to_owned();
    Ok(Proved { host: host.to_owned(), id })
}

/// The API server refuses tokens for this audience, so a member cannot act as the pod.
const AUDIENCE: &str = "logmesh";
/// Maximum reviews at a time, because anybody can cause one. Further hosts get a 503, and try again.
const REVIEWS_MAX: usize = 8;
const TOKEN_BYTES_MAX: usize = 8 << 10;
