//! Checks the settings for TLS.

use super::TlsFiles;
use super::check::Problem;

/// Checks that no file lacks another one that it needs.
pub(super) fn check(files: &TlsFiles) -> Result<(), Problem> {
    let (key, why) = match (&files.cert, &files.key, &files.client_ca) {
        (Some(_), Some(_), _) | (None, None, None) => return Ok(()),
        (Some(_), None, _) => ("http.tls_cert", "the certificate needs its key; add --tls-key"),
        (None, Some(_), _) => ("http.tls_key", "the key needs its certificate; add --tls-cert"),
        (None, None, Some(_)) => ("http.tls_client_ca", "it needs TLS; add --tls-cert and --tls-key"),
    };
    Err(Problem { key, why: why.to_owned() })
}
