//! Explains why a TLS handshake has failed, and what the user can do.

use rustls::{AlertDescription, CertificateError, Error};

/// Returns the explanation if `error` is a failure of TLS.
pub(super) fn about_tls(error: &ureq::Error) -> Option<String> {
    let error = match error {
        ureq::Error::Rustls(error) => error,
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref()?,
        _ => return None,
    };
    Some(match error {
        Error::InvalidCertificate(error) => about_certificate(error),
        Error::InvalidMessage(_) => {
            "it does not use TLS. Begin its address with http://, or start it with --tls-cert".to_owned()
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateUnknown,
        ) => format!(
            "it refuses the client certificate ({error}). Use --client-cert with one that its http.tls_client_ca trusts"
        ),
        other => other.to_string(),
    })
}

fn about_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate is unknown. Copy the node's tls.crt, or the certificate of the authority that signed it, \
             and name the file with --ca or LOGMESH_CA"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { expected, .. } => format!(
            "its certificate is not valid for {name}. Use a name that is in the certificate, or make a new one with \
             `logmesh keygen --tls --name {name}`",
            name = expected.to_str()
        ),
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            "its certificate has expired or is not valid yet. Check the clock of this host, or replace the certificate"
                .to_owned()
        }
        // rustls has no variant for this error.
        CertificateError::Other(cause) if format!("{cause:?}").contains("CaUsedAsEndEntity") => {
            "its certificate is that of an authority (CA:TRUE), not of a server. Make a new one with `logmesh keygen --tls`, \
             or with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE -addext subjectAltName=DNS:HOST`"
                .to_owned()
        }
        other => format!("its certificate is invalid ({other}). `logmesh keygen --tls` makes a valid one"),
    }
}
