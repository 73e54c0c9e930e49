//! Keeps the provider's keys up to date. One job fetches them regularly, and when a token names an unknown key. While the
//! provider is down, the last keys stay in use.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_runtime::jobs::{Jobs, Outcome};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::jwt::Key;
use super::provider::{Provider, Published};
use super::{Denied, unavailable};

/// The cache of the provider's keys and endpoints.
pub(super) struct Keys {
    cache: watch::Receiver<Cache>,
    wanted: mpsc::Sender<()>,
    waiting: Semaphore,
}

#[derive(Clone, Default)]
struct Cache {
    published: Option<Arc<Published>>,
    /// The start of the last attempt that has ended.
    attempted: Option<Instant>,
    /// The reason why that attempt failed.
    error: Option<String>,
}

impl Keys {
    /// Starts the job, which ends when the result is dropped.
    pub(super) fn start(provider: Arc<Provider>, jobs: &Jobs) -> Self {
        let ((sender, cache), (wanted, requests)) = (watch::channel(Cache::default()), mpsc::channel(1));
        jobs.spawn("oidc-keys", (provider, sender, requests), |(provider, cache, wanted)| {
            refresh(provider, cache, wanted).boxed()
        });
        Self { cache, wanted, waiting: Semaphore::new(WAITING_MAX) }
    }

    /// Returns the cached documents if their keys are `enough`. Otherwise returns the result of a new fetch.
    pub(super) async fn published(&self, enough: impl Fn(&[Key]) -> bool) -> Result<Arc<Published>, Denied> {
        let usable = |cache: &Cache| cache.published.clone().filter(|published| enough(&published.keys));
        if let Some(published) = usable(&self.cache.borrow()) {
            return Ok(published);
        }
        let _permit = self.waiting.try_acquire().map_err(|_| unavailable("too many requests wait for new keys"))?;
        let (asked, mut cache) = (Instant::now(), self.cache.clone());
        // If the channel is full, a fetch is already due.
        let _ = self.wanted.try_send(());
        let fetched = cache.wait_for(|cache| cache.attempted >= Some(asked) || usable(cache).is_some());
        let fetched = timeout(WAIT_MAX, fetched).await.ok().and_then(Result::ok).map(|cache| cache.clone());
        match fetched.unwrap_or_default() {
            Cache { error: Some(error), .. } => Err(unavailable(error)),
            Cache { published, .. } => published.ok_or_else(|| unavailable("the provider does not answer")),
        }
    }
}

async fn refresh(provider: &Arc<Provider>, cache: &watch::Sender<Cache>, wanted: &mut mpsc::Receiver<()>) -> Outcome {
    loop {
        let (attempted, provider) = (Some(Instant::now()), provider.clone());
        let outcome = spawn_blocking(move || provider.fetch().map_err(|error| error.to_string())).await?;
        let before = cache.borrow().clone();
        match &outcome {
            Err(error) if before.error.as_ref() != Some(error) => {
                warn!(%error, "cannot fetch the keys for OpenID Connect; known keys stay in use");
            }
            Ok(Published { keys, .. }) if before.error.is_some() || before.published.is_none() => {
                info!(keys = keys.len(), "fetched the keys for OpenID Connect");
            }
            Ok(_) | Err(_) => {}
        }
        let error = outcome.as_ref().err().cloned();
        cache.send_replace(Cache { published: outcome.ok().map(Arc::new).or(before.published), attempted, error });
        sleep(PAUSE_MIN).await;
        if timeout(PAUSE_MAX - PAUSE_MIN, wanted.recv()).await == Ok(None) {
            return Ok(());
        }
    }
}

/// Minimum time between two fetches, so that forged tokens cannot flood the provider.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// Maximum time between two fetches. A key that the provider has withdrawn is accepted until the next one.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// Maximum requests that wait for a fetch. Further ones get a 503.
const WAITING_MAX: usize = 64;
/// Maximum time for which a request waits for a fetch. It then gets a 503.
const WAIT_MAX: Duration = Duration::from_secs(15);
