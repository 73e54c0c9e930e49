//! Certificates for nodes and clients, and connections that trust them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use ureq::tls::TlsConfig;

use super::run_logmesh;

#[expect(deprecated, reason = "`logmesh_http::tls::provider` says why")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The paths of a self-signed certificate and its key.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub cert: String,
    pub key: String,
    der: CertificateDer<'static>,
}

impl Certificate {
    /// Creates the files in `directory` with `logmesh keygen --tls`.
    pub fn generate(directory: &Path) -> Self {
        Self::generate_with(directory, &[])
    }

    /// Like [`Certificate::generate`], with more flags for the command.
    pub fn generate_with(directory: &Path, flags: &[&str]) -> Self {
        let directory = directory.to_string_lossy();
        let (status, _, log) = run_logmesh(&[&["keygen", "--tls", "--out", &directory], flags].concat());
        assert!(status.success(), "logmesh keygen --tls: {log}");
        let (cert, key) = (format!("{directory}/tls.crt"), format!("{directory}/tls.key"));
        Self { der: CertificateDer::from_pem_file(&cert).expect("the certificate can be read"), cert, key }
    }

    /// Returns the configuration of a server with this certificate.
    pub fn server(&self) -> Arc<rustls::ServerConfig> {
        let key = rustls::pki_types::PrivateKeyDer::from_pem_file(&self.key).expect("the key can be read");
        let builder = rustls::ServerConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().expect("ring supports them").with_no_client_auth();
        Arc::new(builder.with_single_cert(vec![self.der.clone()], key).expect("the key fits"))
    }

    /// Returns a TLS client on `socket` that trusts this certificate and offers `protocol` with ALPN.
    pub fn connect(&self, socket: TcpStream, protocol: &[u8]) -> StreamOwned<ClientConnection, TcpStream> {
        self.connect_to("localhost", socket, protocol)
    }

    /// Like [`Certificate::connect`], for a client that expects the certificate to have this name.
    pub fn connect_to(
        &self,
        name: &str,
        socket: TcpStream,
        protocol: &[u8],
    ) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(self.der.clone()).expect("the certificate is valid");
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().expect("ring supports them");
        let mut config = builder.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![protocol.to_vec()];
        let connection = ClientConnection::new(Arc::new(config), name.to_owned().try_into().expect("it is a name"));
        StreamOwned::new(connection.expect("the configuration is valid"), socket)
    }

    /// Returns the configuration of an HTTP client that trusts this certificate.
    pub fn trusted(&self) -> TlsConfig {
        let roots = [ureq::tls::Certificate::from_der(&self.der).to_owned()];
        TlsConfig::builder().unversioned_rustls_crypto_provider(provider()).root_certs(roots.into()).build()
    }
}

/// A connection with or without TLS.
pub trait Stream: Read + Write + Send {
    /// Returns the socket below TLS.
    fn socket(&self) -> &TcpStream;
}

impl Stream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl Stream for StreamOwned<ClientConnection, TcpStream> {
    fn socket(&self) -> &TcpStream {
        &self.sock
    }
}
