//! The flags with which a command verifies a node and identifies itself.

use std::path::PathBuf;

use clap::Args;
use logmesh_http::tls::Connector;
use logmesh_ingest::text::read_file;
use ureq::http::HeaderValue;

use super::ClientError;

/// The token and the certificates of a command.
#[derive(Clone, Debug, Default, Args)]
pub struct Credentials {
    /// The token for a node that requires one. Other users of this host can see flags, so prefer the variable or a file
    #[arg(id = "bearer", long = "token", env = TOKEN, hide_env_values = true, value_name = "TOKEN", help_heading = HEADING)]
    token: Option<String>,
    /// Read the token from this file
    #[arg(long, env = "LOGMESH_TOKEN_FILE", value_name = "FILE", help_heading = HEADING)]
    token_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file instead of those of the system. Addresses without a scheme then use https
    #[arg(long, env = "LOGMESH_CA", value_name = "FILE", help_heading = HEADING)]
    ca: Option<PathBuf>,
    /// The client certificate for a node that requires one
    #[arg(long, env = "LOGMESH_CLIENT_CERT", value_name = "FILE", help_heading = HEADING)]
    client_cert: Option<PathBuf>,
    /// The private key of the client certificate [default: in the file of the certificate]
    #[arg(long, env = "LOGMESH_CLIENT_KEY", value_name = "FILE", requires = "client_cert", help_heading = HEADING)]
    client_key: Option<PathBuf>,
}

impl Credentials {
    /// Returns the same certificates with the token in a file.
    pub(super) fn with_token_file(&self, path: PathBuf) -> Self {
        // Any other value of `token` would count as a flag, and win over the file.
        Self { token: std::env::var(TOKEN).ok(), token_file: Some(path), ..self.clone() }
    }

    /// Returns the scheme for addresses that have none.
    pub(super) fn scheme(&self) -> &'static str {
        if self.ca.is_some() || self.client_cert.is_some() { "https" } else { "http" }
    }

    /// Reads the certificates.
    pub(super) fn connector(&self) -> Result<Connector, ClientError> {
        let identity = self.client_cert.as_deref().map(|cert| (cert, self.client_key.as_deref().unwrap_or(cert)));
        Connector::new(self.ca.as_deref(), identity).map_err(|error| ClientError::Credentials(error.to_string()))
    }

    /// Returns the value of the header `Authorization`. The flag `--token` wins over a file, and a file over the variable.
    pub(super) fn authorization(&self) -> Result<Option<HeaderValue>, ClientError> {
        let is_flag = self.token != std::env::var(TOKEN).ok();
        let token = match self.token_file.as_ref().filter(|_| !is_flag) {
            Some(path) => read_file(path).map_err(|error| {
                ClientError::Credentials(format!("cannot read the token in {}: {error}", path.display()))
            })?,
            None => self.token.clone().unwrap_or_default(),
        };
        if token.trim().is_empty() {
            if let Some(path) = self.token_file.as_ref().filter(|_| !is_flag) {
                crate::output::warn(&format!("{} is empty, so no token is sent", path.display()));
            }
            return Ok(None);
        }
        let mut header = HeaderValue::try_from(format!("Bearer {}", token.trim()))
            .ok()
            .filter(|header| header.to_str().is_ok())
            .ok_or_else(|| ClientError::Credentials("the token must be a single line of text in ASCII".to_owned()))?;
        header.set_sensitive(true);
        Ok(Some(header))
    }
}

const TOKEN: &str = "LOGMESH_TOKEN";
const HEADING: &str = "Tokens and TLS";
