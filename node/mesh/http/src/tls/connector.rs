//! The client side of TLS, for HTTP requests and for plain sockets.

use std::io;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::tls::{Certificate, ClientCert, PrivateKey, TlsConfig};

use super::{Pem, TlsError, provider, trust};

/// The certificates that a client trusts, and the one that it presents.
#[derive(Clone, Debug)]
pub struct Connector {
    pub(crate) sockets: Arc<ClientConfig>,
    pub(crate) requests: TlsConfig,
}

impl Connector {
    /// Trusts only the certificates in the file `ca`, or those of the system without it. `identity` has the files of
    /// the client's certificate and key.
    pub fn new(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        Self::with_roots(&authorities(ca)?, identity)
    }

    /// Like [`Connector::new`] without an identity, but also trusts the certificates `more`, which are in DER.
    pub fn with_more(ca: Option<&Path>, more: impl Iterator<Item = Vec<u8>>) -> Result<Self, TlsError> {
        Self::with_roots(&Vec::from_iter(authorities(ca)?.into_iter().chain(more.map(CertificateDer::from))), None)
    }

    /// Trusts only the certificates in `pem`. Returns `None` if it has no usable one.
    pub fn trusting(pem: &str) -> Option<Self> {
        let roots = Pem { path: PathBuf::new(), bytes: pem.into() }.certificates().ok()?;
        Self::with_roots(&roots, None).ok().filter(|_| !trust(&roots).is_empty())
    }

    fn with_roots(roots: &[CertificateDer<'static>], identity: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let sockets = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_root_certificates(trust(roots));
        let requests =
            TlsConfig::builder().unversioned_rustls_crypto_provider(provider()).root_certs(convert(roots).into());
        let Some((cert, key)) = identity else {
            return Ok(Self { sockets: Arc::new(sockets.with_no_client_auth()), requests: requests.build() });
        };
        let (cert, key) = (Pem::read(cert)?, Pem::read(key)?);
        // This also checks the pair for ureq, which panics on a wrong key.
        let sockets = Arc::new(sockets.with_client_cert_resolver(cert.with_key(&key)?));
        let secret = PrivateKey::from_pem(&key.bytes).map_err(|_| TlsError::Key { path: key.path })?;
        let identity = ClientCert::new_with_certs(&convert(&cert.certificates()?), secret);
        Ok(Self { sockets, requests: requests.client_cert(Some(identity)).build() })
    }

    /// Performs a handshake with the server `host`, which is a name or an IP address.
    pub fn connect(&self, host: &str, mut socket: TcpStream) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut connection = ClientConnection::new(self.sockets.clone(), name).map_err(io::Error::other)?;
        connection.complete_io(&mut socket)?;
        Ok(StreamOwned::new(connection, socket))
    }
}

impl Default for Connector {
    /// Trusts no certificate, which saves a client of plain HTTP the time to load those of the system.
    fn default() -> Self {
        Self::with_roots(&[], None).expect("only an identity can be invalid")
    }
}

fn authorities(ca: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    ca.map_or_else(|| Ok(rustls_native_certs::load_native_certs().certs), |path| Pem::read(path)?.certificates())
}

fn convert(certificates: &[CertificateDer<'_>]) -> Vec<Certificate<'static>> {
    certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
}
