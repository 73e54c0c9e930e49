//! Decides whether the HTTP API requires tokens, and keeps a node from opening it to a network without protection.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use logmesh_access::{LocalUsers, TOKEN_FILE, Token, Tokenless};
use logmesh_settings::config::{AuthMode, Own};
use tracing::info;

/// Returns what clients without a token may do, or `None` if the node must not start.
pub(super) fn decide(own: &Own) -> Option<Tokenless> {
    let is_loopback = own.http.ip().to_canonical().is_loopback();
    let is_protected = !is_loopback && own.tls.is_on() && own.auth != AuthMode::None;
    if !is_loopback && !is_protected && !own.insecure {
        return None;
    }
    Some(if is_protected || own.auth == AuthMode::Tokens || own.oidc.is_on() || !own.token_files.is_empty() {
        Tokenless::Refused
    } else if is_loopback && own.auth == AuthMode::Auto {
        Tokenless::Users(LocalUsers::new(own))
    } else {
        Tokenless::Admins
    })
}

/// Returns the admin token of the node. Only a node that requires tokens writes one.
pub(super) fn admin_token_in(data: &Path, tokenless: &Tokenless) -> io::Result<Token> {
    let path = data.join(TOKEN_FILE);
    match tokenless {
        Tokenless::Refused => admin_token(&path),
        Tokenless::Users(_) | Tokenless::Admins => Ok(read_token(&path).ok().flatten().unwrap_or_else(Token::generate)),
    }
}

/// Returns `None` if the file is damaged.
fn read_token(path: &Path) -> io::Result<Option<Token>> {
    Ok(Some(Token::from(logmesh_ingest::text::read_file(path)?.trim())).filter(|token| !token.id().is_empty()))
}

/// Reads the admin token. Creates a new one if the file is missing or damaged.
fn admin_token(path: &Path) -> io::Result<Token> {
    info!(admin_token = %path.display(), "clients need tokens; create them with `logmesh token create`");
    match read_token(path) {
        Ok(Some(token)) => return Ok(token),
        Ok(None) => fs::remove_file(path)?,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_needs_tls_and_tokens_or_an_explicit_decision() {
        for (facts, auth, expected) in [
            ("loopback", AuthMode::Auto, "users"),
            ("loopback insecure", AuthMode::Auto, "users"),
            ("loopback tls", AuthMode::Auto, "users"),
            ("loopback", AuthMode::Tokens, "tokens"),
            ("loopback", AuthMode::None, "admins"),
            ("", AuthMode::Auto, "no start"),
            ("", AuthMode::Tokens, "no start"),
            ("tls", AuthMode::None, "no start"),
            ("tls", AuthMode::Auto, "tokens"),
            ("insecure", AuthMode::Auto, "admins"),
            ("insecure", AuthMode::Tokens, "tokens"),
            ("insecure tls", AuthMode::Auto, "tokens"),
        ] {
            let http = if facts.contains("loopback") { "[::1]:1" } else { "0.0.0.0:1" }.parse().unwrap();
            let mut own = Own { http, auth, insecure: facts.contains("insecure"), ..Own::default() };
            own.tls.cert = facts.contains("tls").then(|| "cert".into());
            let found = match decide(&own) {
                None => "no start",
                Some(Tokenless::Refused) => "tokens",
                Some(Tokenless::Users(_)) => "users",
                Some(Tokenless::Admins) => "admins",
            };
            assert_eq!(found, expected, "{facts} {auth:?}");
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
