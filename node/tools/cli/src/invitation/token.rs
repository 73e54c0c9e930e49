//! The join token, and the TLS identities that are derived from it.
//!
//! Both hosts derive two Ed25519 keys from the token, one for each side. Each host trusts only the key of the other side.
//! A TLS 1.3 handshake then proves that both know the token, without sending it. Its session keys are ephemeral, so a
//! token that leaks later, from a shell's history for example, does not decrypt a recorded exchange.

use std::error::Error;
use std::str::FromStr;
use std::sync::Arc;

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use logmesh_http::tls::provider;
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// 128 random bits, too many to guess from a certificate. Has no `Debug`, because it is secret.
pub(crate) struct JoinToken([u8; 16]);

type TlsResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

impl JoinToken {
    /// Returns a new token.
    pub(crate) fn generate() -> Self {
        Self(rand::random())
    }

    /// Returns the token as users type it.
    pub(crate) fn reveal(&self) -> String {
        HEXLOWER.encode(&self.0)
    }

    /// Returns the TLS settings of the inviting host.
    pub(super) fn server(&self) -> TlsResult<ServerConfig> {
        let provider = provider();
        let verifier = WebPkiClientVerifier::builder_with_provider(self.trust(JOINING)?, provider.clone()).build()?;
        let (certificate, key) = self.identity(INVITING)?;
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13])?;
        Ok(builder.with_client_cert_verifier(verifier).with_single_cert(vec![certificate], key)?)
    }

    /// Returns the TLS settings of the joining host, and the name in the certificate that it expects.
    pub(super) fn client(&self) -> TlsResult<(ClientConfig, ServerName<'static>)> {
        let (certificate, key) = self.identity(JOINING)?;
        let config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(self.trust(INVITING)?)
            .with_client_auth_cert(vec![certificate], key)?;
        Ok((config, ServerName::try_from(NAME)?))
    }

    /// Returns a store that trusts only the key of `side`.
    fn trust(&self, side: &str) -> TlsResult<Arc<RootCertStore>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.identity(side)?.0)?;
        Ok(Arc::new(roots))
    }

    /// Returns the self-signed certificate and the key of `side`.
    fn identity(&self, side: &str) -> TlsResult<(CertificateDer<'static>, PrivateKeyDer<'static>)> {
        let key = PrivatePkcs8KeyDer::from([ED25519_PREFIX, &blake3::derive_key(side, &self.0)].concat());
        let mut parameters = CertificateParams::new([NAME.to_owned()])?;
        parameters.distinguished_name.push(rcgen::DnType::CommonName, NAME);
        let certificate = parameters.self_signed(&KeyPair::try_from(&key)?)?;
        Ok((certificate.into(), key.into()))
    }
}

impl FromStr for JoinToken {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.trim().as_bytes()).unwrap_or_default();
        let why = "a join token has 32 hexadecimal digits; copy the whole command that `logmesh invite` prints";
        bytes.try_into().map(Self).map_err(|_| why.to_owned())
    }
}

/// The contexts for deriving the keys of the two sides.
const INVITING: &str = "logmesh 2026-12 invitation inviting host v1";
const JOINING: &str = "logmesh 2026-12 invitation joining host v1";
const NAME: &str = "logmesh.invalid";
/// The PKCS #8 encoding of an Ed25519 key, up to its 32 secret bytes (RFC 8410, section 7).
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

#[cfg(test)]
mod tests {
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    /// Returns whether the server and the client complete the handshake.
    async fn handshake(server: ServerConfig, client: ClientConfig) -> (bool, bool) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let accepted = TlsAcceptor::from(Arc::new(server)).accept(near);
        let connected = TlsConnector::from(Arc::new(client)).connect(NAME.try_into().unwrap(), far);
        let (accepted, connected) = tokio::join!(accepted, connected);
        (accepted.is_ok(), connected.is_ok())
    }

    #[tokio::test]
    async fn each_side_must_prove_that_it_has_the_join_token() {
        let (token, other) = (JoinToken::generate(), JoinToken::generate());
        let (server, client) = (|| token.server().unwrap(), || token.client().unwrap().0);
        assert_eq!(handshake(server(), client()).await, (true, true));
        assert_eq!(handshake(other.server().unwrap(), client()).await, (false, false));
        // An attacker does not reject the server's certificate, as `logmesh join` with a wrong token would.
        let attacker = || {
            let builder = ClientConfig::builder_with_provider(provider());
            builder
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(token.trust(INVITING).unwrap())
        };
        assert!(!handshake(server(), attacker().with_no_client_auth()).await.0);
        for (certificate, key) in [other.identity(JOINING).unwrap(), token.identity(INVITING).unwrap()] {
            assert!(!handshake(server(), attacker().with_client_auth_cert(vec![certificate], key).unwrap()).await.0);
        }
    }
}
