//! Sends requests to Loki. Its credentials have no flags, go to no other address, and are removed from its error messages.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use data_encoding::BASE64;
use logmesh_client::Failure;
use logmesh_client::client::Answer;
use logmesh_client::output::warn;
use logmesh_http::tls::Connector;
use logmesh_http::{Destination, retry_after};
use ureq::Agent;
use ureq::http::{HeaderValue, Uri};

/// The credentials for Loki. The variables are those of logcli.
#[derive(Clone, Debug, Args)]
pub struct LokiFlags {
    /// The user for basic authentication. The password is in $LOKI_PASSWORD or in a file
    #[arg(long, env = "LOKI_USERNAME", value_name = "NAME", help_heading = HEADING)]
    loki_user: Option<String>,
    /// Read the password from this file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    loki_password_file: Option<PathBuf>,
    /// Read a bearer token from this file [default: the token in $LOKI_BEARER_TOKEN]
    #[arg(long, env = "LOKI_BEARER_TOKEN_FILE", value_name = "FILE", help_heading = HEADING)]
    loki_token_file: Option<PathBuf>,
    /// Trust the certificates in this PEM file instead of those of the system
    #[arg(long, env = "LOKI_CA_CERT_PATH", value_name = "FILE", help_heading = HEADING)]
    loki_ca: Option<PathBuf>,
    /// The client certificate for a Loki that requires one
    #[arg(long, env = "LOKI_CLIENT_CERT_PATH", value_name = "FILE", help_heading = HEADING)]
    loki_client_cert: Option<PathBuf>,
    /// The private key of the client certificate [default: in the file of the certificate]
    #[arg(long, env = "LOKI_CLIENT_KEY_PATH", value_name = "FILE", help_heading = HEADING)]
    loki_client_key: Option<PathBuf>,
}

/// The address of a Loki, and its credentials.
#[derive(Clone)]
pub struct Connection {
    agent: Agent,
    base: String,
    flags: LokiFlags,
    authorization: Option<HeaderValue>,
    /// The texts that no message may show.
    secrets: Vec<String>,
}

impl Connection {
    /// Checks the address and reads the credentials. Errors do not repeat the address, which may contain a password.
    pub fn new(url: &str, flags: &LokiFlags) -> Result<Self, Failure> {
        if url.contains(['@', '?']) {
            let advice = "set LOKI_USERNAME and LOKI_PASSWORD, or LOKI_BEARER_TOKEN";
            return Err(Failure::Usage(format!(
                "the address of Loki must have no credentials or parameters; {advice}"
            )));
        }
        // Users copy the address from the configuration of a shipper.
        let base = url.split("/loki/api/v1").next().unwrap_or(url).trim_end_matches('/').to_owned();
        if !base.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) {
            return Err(Failure::Usage(
                "write the address of Loki like http://loki:3100 or https://logs.example.com".into(),
            ));
        }
        let cert = flags.loki_client_cert.as_deref();
        let identity = cert.map(|cert| (cert, flags.loki_client_key.as_deref().unwrap_or(cert)));
        // A proxy may need TLS even if Loki does not.
        let tls =
            Connector::new(flags.loki_ca.as_deref(), identity).map_err(|error| Failure::Usage(error.to_string()))?;
        let config = Destination::Loki.client(Some(&tls)).timeout_connect(Some(CONNECT_TIMEOUT));
        let agent = config.timeout_global(Some(ANSWER_TIMEOUT)).build().into();
        let mut connection = Self { agent, base, flags: flags.clone(), authorization: None, secrets: Vec::new() };
        connection.read_credentials()?;
        Ok(connection)
    }

    pub(super) fn base(&self) -> &str {
        &self.base
    }

    /// Sends a GET request. After a 401, tries once more if a file has other credentials by now.
    pub(super) fn get(
        &mut self,
        path: &str,
        parameters: &Pairs<'_>,
        headers: &Pairs<'_>,
    ) -> Result<Answer, ureq::Error> {
        let (mut answer, used) = (self.send(path, parameters, headers)?, self.authorization.clone());
        if answer.status == 401 && self.read_credentials().is_ok() && self.authorization != used {
            answer = self.send(path, parameters, headers)?;
        }
        Ok(answer)
    }

    /// Replaces the credentials in a text from the server.
    pub(super) fn redact(&self, text: String) -> String {
        self.secrets.iter().fold(text, |text, secret| text.replace(secret, "[redacted]"))
    }

    fn send(&self, path: &str, parameters: &Pairs<'_>, headers: &Pairs<'_>) -> Result<Answer, ureq::Error> {
        let mut request = self.agent.get(format!("{}{path}", self.base)).query_pairs(parameters.iter().copied());
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let mut response = request.call()?;
        let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::trim);
        let is_late = header("logmesh-forwarders") == Some("late");
        let complete = header("logmesh-complete").map(|word| word == "true" && !is_late);
        let (status, retry_after) = (response.status(), retry_after(response.headers()));
        let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        Ok(Answer { status, copies: None, records: None, complete, retry_after, body })
    }

    fn read_credentials(&mut self) -> Result<(), Failure> {
        let token = secret(self.flags.loki_token_file.as_deref(), "LOKI_BEARER_TOKEN")?;
        let password = secret(self.flags.loki_password_file.as_deref(), "LOKI_PASSWORD")?;
        let usage = |problem: &str| Failure::Usage(problem.into());
        let (scheme, value) = match (self.flags.loki_user.as_deref().filter(|user| !user.is_empty()), &password, token)
        {
            (None, None, None) => return Ok(()),
            (None, None, Some(token)) => ("Bearer", token.trim().to_owned()),
            (Some(user), Some(password), None) => ("Basic", BASE64.encode(format!("{user}:{password}").as_bytes())),
            (_, _, Some(_)) => {
                return Err(usage("give Loki either a bearer token or a user with a password, not both"));
            }
            (None, Some(_), None) => return Err(usage("the password for Loki needs --loki-user or LOKI_USERNAME")),
            (Some(_), None, None) => {
                return Err(usage("the user for Loki needs LOKI_PASSWORD or --loki-password-file"));
            }
        };
        let mut header = HeaderValue::try_from(format!("{scheme} {value}"))
            .map_err(|_| usage("the token for Loki must be a single line of text"))?;
        header.set_sensitive(true);
        (self.authorization, self.secrets) = (Some(header), [value].into_iter().chain(password).collect());
        Ok(())
    }
}

pub(super) type Pairs<'a> = [(&'a str, &'a str)];

/// Returns the content of a file without its line end and the blank lines after it, or else the value of a variable.
fn secret(file: Option<&Path>, variable: &str) -> Result<Option<String>, Failure> {
    let read = |path: &Path| {
        logmesh_ingest::text::read_file(path)
            .map_err(|error| Failure::Usage(format!("cannot read {}: {error}", path.display())))
    };
    let text = file.map(read).transpose()?.or_else(|| std::env::var(variable).ok());
    let Some(mut text) = text.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    let end = text.trim_end().len();
    text.truncate(text[end..].find(['\r', '\n']).map_or(text.len(), |at| end + at));
    if text.len() > end {
        warn("the password or token for Loki ends with a space, which counts as a part of it");
    }
    Ok(Some(text))
}

const HEADING: &str = "Access to Loki";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait for an answer. Loki ends a query after a minute by default.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum size of an answer. After a larger one, the pages have fewer entries.
const ANSWER_BYTES_MAX: u64 = 48 << 20;
