//! TLS 1.2 and 1.3 for listeners and for clients, with certificates and keys from PEM files. There is no way to turn off
//! the verification of certificates.

mod acceptor;
mod connector;
mod expiry;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use thiserror::Error;

pub use acceptor::{Acceptor, Handshake, Reloader, TlsFiles};
pub use connector::Connector;
pub use expiry::Expiries;

/// Why a certificate or a key cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file has no certificate, or a damaged one.
    #[error("{path} has no valid certificate; it must be a PEM file with the line BEGIN CERTIFICATE")]
    Certificate {
        /// The file.
        path: PathBuf,
    },
    /// A file has no private key.
    #[error("{path} has no private key; it must be a PEM file without a passphrase")]
    Key {
        /// The file.
        path: PathBuf,
    },
    /// The key belongs to another certificate, or one of them has an unsupported type.
    #[error("the key in {key} cannot be used with the first certificate in {cert}: {source}")]
    Pair {
        /// The file with the certificate.
        cert: PathBuf,
        /// The file with the key.
        key: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
}

/// Returns the certificate in a PEM file as DER, if the file has exactly one. A self-signed certificate has no chain.
pub fn lone_certificate(path: &Path) -> Option<Vec<u8>> {
    let [certificate] = Pem::read(path).ok()?.certificates().ok()?.try_into().ok()?;
    Some(certificate.to_vec())
}

/// The content of a PEM file.
#[derive(PartialEq, Eq)]
struct Pem {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl Pem {
    fn read(path: &Path) -> Result<Self, TlsError> {
        match logmesh_text::read_file(path) {
            // Certificates that were copied out of YAML or a web page are indented.
            Ok(text) => {
                Ok(Self { path: path.to_owned(), bytes: Vec::from_iter(text.lines().map(str::trim)).join("\n").into() })
            }
            Err(source) => Err(TlsError::Read { path: path.to_owned(), source }),
        }
    }

    /// Returns all certificates of the file, which are at least one.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.bytes).collect();
        all.ok().filter(|all| !all.is_empty()).ok_or_else(|| self.invalid())
    }

    /// Returns the certificates of the file together with the private key of the first one.
    fn with_key(&self, key: &Self) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let chain = self.certificates()?;
        let secret = PrivateKeyDer::from_pem_slice(&key.bytes).map_err(|_| TlsError::Key { path: key.path.clone() })?;
        match CertifiedKey::from_der(chain, secret, &provider()) {
            Ok(pair) => Ok(Arc::new(pair.into())),
            Err(source) => Err(TlsError::Pair { cert: self.path.clone(), key: key.path.clone(), source }),
        }
    }

    fn invalid(&self) -> TlsError {
        TlsError::Certificate { path: self.path.clone() }
    }
}

/// Returns a store that trusts these certificates. Skips unreadable ones, because bundles often have very old ones.
fn trust(certificates: &[CertificateDer<'static>]) -> Arc<RootCertStore> {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(certificates.iter().cloned());
    Arc::new(store)
}

/// Returns the cryptography for TLS. Ring has no post-quantum key exchange, but libp2p links it anyway. The alternative,
/// aws-lc, would be a second large C library to compile and to keep in memory.
#[expect(deprecated, reason = "rustls prefers aws-lc")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
