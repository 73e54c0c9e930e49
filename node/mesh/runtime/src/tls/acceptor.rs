//! The server side of TLS. Reloads the certificate, the key and the authorities of clients when their files change.
//! Unusable files never replace working ones.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

use super::{Expiries, Pem, TlsError, provider, trust};
use crate::jobs::{Jobs, Outcome};
use logmesh_settings::config::TlsFiles;

/// Performs the handshakes of a listener.
#[derive(Clone)]
pub struct Acceptor {
    config: watch::Receiver<Arc<ServerConfig>>,
    needs_certificate: bool,
}

/// The result of a handshake.
pub enum Handshake<T> {
    /// The client has a valid certificate, or needs none.
    Trusted(TlsStream<T>),
    /// The client needs a certificate and has sent none. The listener must refuse it, and can tell it why.
    NoCertificate(TlsStream<T>),
}

impl Acceptor {
    /// Reads the files, and watches them until the last clone of the acceptor is dropped. `protocols` are the names for
    /// ALPN, the preferred one first. `listener` is part of the job's name. Returns `None` if TLS is not configured.
    pub fn start(
        files: &TlsFiles,
        protocols: &'static [&'static [u8]],
        jobs: &Jobs,
        listener: &str,
        expiries: &Expiries,
    ) -> Result<Option<Self>, TlsError> {
        let (Some(cert), Some(key)) = (&files.cert, &files.key) else { return Ok(None) };
        let client_ca = files.client_ca.as_deref().map(Pem::read).transpose()?;
        let loaded = Loaded { cert: Pem::read(cert)?, key: Pem::read(key)?, client_ca, protocols };
        let (sender, config) = watch::channel(loaded.config()?);
        loaded.note_expiry(expiries);
        let kept = (Arc::new(loaded), sender, expiries.clone());
        jobs.spawn(&format!("tls {listener}"), kept, |(loaded, sender, expiries)| {
            reload(loaded, sender, expiries).boxed()
        });
        Ok(Some(Self { config, needs_certificate: files.client_ca.is_some() }))
    }

    /// Performs a handshake. Fails if the client's certificate is invalid, or after `HANDSHAKE_TIME_MAX`.
    pub async fn accept<T: AsyncRead + AsyncWrite + Unpin>(&self, socket: T) -> io::Result<Handshake<T>> {
        let acceptor = TlsAcceptor::from(self.config.borrow().clone());
        let stream = timeout(HANDSHAKE_TIME_MAX, acceptor.accept(socket)).await??;
        let is_trusted = !self.needs_certificate || stream.get_ref().1.peer_certificates().is_some();
        Ok(if is_trusted { Handshake::Trusted(stream) } else { Handshake::NoCertificate(stream) })
    }
}

/// Replaces the configuration whenever the files change. Compares contents, because Kubernetes and certbot replace
/// symbolic links instead of writing to the files.
async fn reload(loaded: &mut Arc<Loaded>, config: &watch::Sender<Arc<ServerConfig>>, expiries: &Expiries) -> Outcome {
    let mut reported = None;
    while timeout(RELOAD_INTERVAL, config.closed()).await.is_err() {
        let current = loaded.clone();
        let outcome = spawn_blocking(move || current.changed()).await?;
        let problem = outcome.as_ref().err().map(ToString::to_string);
        if let Some(error) = problem.as_ref().filter(|_| problem != reported) {
            warn!(%error, "cannot reload the files for TLS; the previous ones stay in use");
        }
        reported = problem;
        if let Ok(Some((files, changed))) = outcome {
            config.send_replace(changed);
            files.note_expiry(expiries);
            info!(path = %files.cert.path.display(), "reloaded the files for TLS");
            *loaded = Arc::new(files);
        }
    }
    Ok(())
}

/// The inputs of a server's configuration.
#[derive(PartialEq, Eq)]
struct Loaded {
    cert: Pem,
    key: Pem,
    client_ca: Option<Pem>,
    protocols: &'static [&'static [u8]],
}

impl Loaded {
    /// Reads the files again. Returns them with their configuration if they have changed.
    fn changed(&self) -> Result<Option<(Self, Arc<ServerConfig>)>, TlsError> {
        let again = |file: &Pem| Pem::read(&file.path);
        let client_ca = self.client_ca.as_ref().map(again).transpose()?;
        let now = Self { cert: again(&self.cert)?, key: again(&self.key)?, client_ca, protocols: self.protocols };
        if now == *self { Ok(None) } else { now.config().map(|config| Some((now, config))) }
    }

    fn note_expiry(&self, expiries: &Expiries) {
        if let Some(own) = self.cert.certificates().iter().flatten().next() {
            expiries.note(&self.cert.path, own);
        }
    }

    fn config(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let verifier = match &self.client_ca {
            None => WebPkiClientVerifier::no_client_auth(),
            Some(file) => WebPkiClientVerifier::builder_with_provider(trust(&file.certificates()?), provider())
                .allow_unauthenticated()
                .build()
                .map_err(|_| file.invalid())?,
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.cert.with_key(&self.key)?);
        config.alpn_protocols = self.protocols.iter().map(|name| name.to_vec()).collect();
        Ok(Arc::new(config))
    }
}

/// Maximum duration of a handshake, which needs two round trips. The connection is closed after it.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn files_are_reloaded_after_the_job_has_panicked() {
        let (directory, jobs) = (tempfile::tempdir().unwrap(), Jobs::default());
        let path = directory.path().join("both.pem");
        let renew = || {
            let key = rcgen::KeyPair::generate().unwrap();
            let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
            std::fs::write(&path, cert.pem() + &key.serialize_pem()).unwrap();
        };
        renew();
        let files = TlsFiles { cert: Some(path.clone()), key: Some(path.clone()), client_ca: None };
        let mut acceptor = Acceptor::start(&files, &[], &jobs, "test", &Expiries::default()).unwrap().unwrap();
        jobs.cause_panic("tls test");
        renew();
        timeout(60 * RELOAD_INTERVAL, acceptor.config.changed()).await.unwrap().unwrap();
        assert_eq!(jobs.states()["tls test"].restarts, 1);
    }
}
