//! The server side of TLS. Reloads the certificate, the key and the authorities of clients when their files change.
//! Unusable files never replace working ones.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

use super::{Expiries, Pem, TlsError, provider, trust};

/// The PEM files of a listener with TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, followed by intermediate ones.
    pub cert: Option<PathBuf>,
    /// The private key of the certificate.
    pub key: Option<PathBuf>,
    /// The authorities of client certificates. Without them, clients need no certificate.
    pub client_ca: Option<PathBuf>,
}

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

/// Watches the files of an acceptor.
pub struct Reloader {
    loaded: Arc<Loaded>,
    config: watch::Sender<Arc<ServerConfig>>,
    expiries: Expiries,
}

impl TlsFiles {
    /// Tells whether the node uses TLS.
    pub fn is_on(&self) -> bool {
        self.cert.is_some()
    }
}

impl Acceptor {
    /// Reads the files. `protocols` are the names for ALPN, the preferred one first. `spawn` must run the reloader as a
    /// job. Returns `None` if TLS is not configured.
    pub fn start(
        files: &TlsFiles,
        protocols: &'static [&'static [u8]],
        expiries: &Expiries,
        spawn: impl FnOnce(Reloader),
    ) -> Result<Option<Self>, TlsError> {
        let (Some(cert), Some(key)) = (&files.cert, &files.key) else { return Ok(None) };
        let client_ca = files.client_ca.as_deref().map(Pem::read).transpose()?;
        let loaded = Loaded { cert: Pem::read(cert)?, key: Pem::read(key)?, client_ca, protocols };
        let (sender, config) = watch::channel(loaded.config()?);
        loaded.note_expiry(expiries);
        spawn(Reloader { loaded: Arc::new(loaded), config: sender, expiries: expiries.clone() });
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

impl Reloader {
    /// Replaces the configuration whenever the files change, until the last clone of the acceptor is dropped. Compares
    /// contents, because Kubernetes and certbot replace symbolic links instead of writing to the files.
    pub async fn run(&mut self) -> Result<(), JoinError> {
        let Self { loaded, config, expiries } = self;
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
    async fn files_are_reloaded_after_the_job_was_interrupted() {
        let (directory, mut kept) = (tempfile::tempdir().unwrap(), None);
        let path = directory.path().join("both.pem");
        let renew = || {
            let key = rcgen::KeyPair::generate().unwrap();
            let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
            std::fs::write(&path, cert.pem() + &key.serialize_pem()).unwrap();
        };
        renew();
        let files = TlsFiles { cert: Some(path.clone()), key: Some(path.clone()), client_ca: None };
        let acceptor = Acceptor::start(&files, &[], &Expiries::default(), |reloader| kept = Some(reloader));
        let (mut acceptor, mut reloader) = (acceptor.unwrap().unwrap(), kept.unwrap());
        timeout(RELOAD_INTERVAL / 10, reloader.run()).await.unwrap_err();
        renew();
        tokio::spawn(async move { reloader.run().await });
        timeout(60 * RELOAD_INTERVAL, acceptor.config.changed()).await.unwrap().unwrap();
    }
}
