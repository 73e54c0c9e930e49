//! The settings for TLS.

use std::path::PathBuf;

use super::check::Problem;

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

impl TlsFiles {
    /// Tells whether the node uses TLS.
    pub fn is_on(&self) -> bool {
        self.cert.is_some()
    }

    /// Checks that no file lacks another one that it needs.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let (key, why) = match (&self.cert, &self.key, &self.client_ca) {
            (Some(_), Some(_), _) | (None, None, None) => return Ok(()),
            (Some(_), None, _) => ("http.tls_cert", "the certificate needs its key; add --tls-key"),
            (None, Some(_), _) => ("http.tls_key", "the key needs its certificate; add --tls-cert"),
            (None, None, Some(_)) => ("http.tls_client_ca", "it needs TLS; add --tls-cert and --tls-key"),
        };
        Err(Problem { key, why: why.to_owned() })
    }
}
