//! Decides whether the HTTP API requires tokens, and keeps a node from opening it to a network without protection.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use logmesh_access::{TOKEN_FILE, Token};
use logmesh_runtime::config::{AuthMode, Own};
use tracing::{info, warn};

use super::open::KEY_FILE;

/// The protection of the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exposure {
    /// The API is on loopback, or has TLS and tokens, or the operator has accepted the risk.
    Chosen { needs_tokens: bool },
    /// An earlier release has served this data directory without protection. Its clients must keep working.
    Inherited { needs_tokens: bool },
}

impl Exposure {
    /// Returns `None` if the node must not start. Must be called before the store is created.
    pub(super) fn of(own: &Own) -> Option<Self> {
        // A store without a key was copied or restored, so it has no clients yet.
        let has = |name: &str| own.data.join(name).exists();
        Self::decide(own, has("store") && has(KEY_FILE) && !has(MARKER_FILE))
    }

    fn decide(own: &Own, is_upgraded: bool) -> Option<Self> {
        let is_loopback = own.http.ip().to_canonical().is_loopback();
        let is_protected = !is_loopback && own.tls.is_on() && own.auth != AuthMode::None;
        let needs_tokens =
            is_protected || own.auth == AuthMode::Tokens || own.oidc.is_on() || !own.token_files.is_empty();
        if is_loopback || is_protected || own.insecure {
            return Some(Self::Chosen { needs_tokens });
        }
        is_upgraded.then_some(Self::Inherited { needs_tokens })
    }

    /// Saves the decision in the data directory. Returns the node's admin token if clients need tokens.
    pub(super) fn apply(self, data: &Path) -> io::Result<Option<Token>> {
        let (Self::Chosen { needs_tokens } | Self::Inherited { needs_tokens }) = self;
        match self {
            // A node with a full disk must still start. The next start tries again.
            Self::Chosen { .. } => _ = fs::write(data.join(MARKER_FILE), ""),
            Self::Inherited { .. } => warn!("the HTTP API is open to the network without TLS and tokens. {ADVICE}"),
        }
        needs_tokens.then(|| admin_token(&data.join(TOKEN_FILE))).transpose()
    }
}

/// Reads the admin token. Creates a new one if the file is missing or damaged.
fn admin_token(path: &Path) -> io::Result<Token> {
    info!(admin_token = %path.display(), "clients need tokens; create them with `logmesh token create`");
    match logmesh_ingest::text::read_file(path).map(|saved| Token::from(saved.trim())) {
        Ok(token) if !token.id().is_empty() => return Ok(token),
        Ok(_) => fs::remove_file(path)?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let token = Token::generate();
    writeln!(OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?, "{}", token.reveal())?;
    Ok(token)
}

/// Tells an operator how to protect the API.
pub(super) const ADVICE: &str = "These two commands turn on TLS and tokens:
  logmesh keygen --tls
  logmesh run … --tls-cert tls.crt --tls-key tls.key
If every host on that network may read and delete all logs, add --insecure instead";
/// An empty file. It shows that the exception for data directories of earlier releases no longer applies.
const MARKER_FILE: &str = "safe-defaults";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_needs_tls_and_tokens_or_an_explicit_decision() {
        let chosen = |needs_tokens| Some(Exposure::Chosen { needs_tokens });
        for (facts, auth, expected) in [
            ("loopback", AuthMode::Auto, chosen(false)),
            ("loopback", AuthMode::Tokens, chosen(true)),
            ("", AuthMode::Auto, None),
            ("", AuthMode::Tokens, None),
            ("tls", AuthMode::None, None),
            ("tls", AuthMode::Auto, chosen(true)),
            ("insecure", AuthMode::Auto, chosen(false)),
            ("insecure", AuthMode::Tokens, chosen(true)),
            ("insecure tls", AuthMode::Auto, chosen(true)),
            ("upgraded", AuthMode::Auto, Some(Exposure::Inherited { needs_tokens: false })),
            ("upgraded tls", AuthMode::Auto, chosen(true)),
        ] {
            let http = if facts == "loopback" { "[::1]:1" } else { "0.0.0.0:1" }.parse().unwrap();
            let mut own = Own { http, auth, insecure: facts.contains("insecure"), ..Own::default() };
            own.tls.cert = facts.contains("tls").then(|| "cert".into());
            assert_eq!(Exposure::decide(&own, facts.contains("upgraded")), expected, "{facts} {auth:?}");
        }
    }

    #[test]
    fn the_admin_token_is_kept_unless_it_is_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(TOKEN_FILE);
        let read = || admin_token(&path).unwrap().reveal().to_owned();
        assert_eq!(read(), read());
        for damaged in ["", "lm_1_"] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(read().len(), 60);
        }
    }
}
