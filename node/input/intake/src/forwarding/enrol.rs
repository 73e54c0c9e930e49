//! Exchanges an enrolment key for a credential.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use logmesh_api::forwarding::{Answer, ENROL_PATH, Enrolment, KEY_PREFIX, Terms};
use logmesh_http::tls::TlsError;
use logmesh_settings::config::Config;
use thiserror::Error;

use super::link::{Call, Failed, Link};
use super::saved::{FILE, Saved};

/// Why a host has not enrolled.
#[derive(Debug, Error)]
pub enum EnrolError {
    /// The text is not a key.
    #[error("this is not an enrolment key, which begins with {KEY_PREFIX}; `logmesh enrolment create` makes one")]
    Malformed,
    /// The settings name no member.
    #[error("forward.to names no member")]
    NoMember,
    /// The file of the forwarder cannot be read or written.
    #[error("cannot use {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file `forward.ca` cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A member has refused the key or the name of the host.
    #[error("the member {member} has refused this host: {reason}")]
    Refused {
        /// Its address.
        member: String,
        /// Its answer.
        reason: String,
    },
    /// No member has decided. Another attempt may succeed.
    #[error("cannot enrol at {member}: {reason}")]
    Unreachable {
        /// The address of the last one.
        member: String,
        /// The cause.
        reason: String,
    },
}

/// An enrolment key. Has no `Debug`, because it is secret.
#[derive(Clone)]
pub(super) struct Key {
    secret: String,
    pub(super) certificates: Vec<String>,
}

/// Enrols at one of the members in `forward.to`, and saves the credential in the data directory, which it creates if needed.
/// Blocks meanwhile. After a lost answer, a second call with the same key gets the same identity.
pub fn enrol(config: &Config, key: &str) -> Result<Terms, EnrolError> {
    let (key, data) = (Key::parse(key)?, &config.own.data);
    let (link, of_file) = (Link::new(&config.forward, &key.certificates)?, |source| EnrolError::of_file(data, source));
    std::fs::create_dir_all(data.parent().unwrap_or(data)).map_err(of_file)?;
    DirBuilder::new().recursive(true).mode(0o700).create(data).map_err(of_file)?;
    let mut saved = Saved::read(data).map_err(of_file)?;
    saved.write(data).map_err(of_file)?;
    let (started, mut error) = (Instant::now(), EnrolError::NoMember);
    loop {
        let mut is_starting = false;
        for member in &config.forward.to {
            let outcome = link.call(&key.call(member, &config.own.name, &saved));
            match outcome.and_then(|answer| key.accept(answer, &mut saved)) {
                Ok(terms) => return saved.write(data).map(|()| terms).map_err(of_file),
                Err(Failed { status: Some(400..=403 | 409), reason, .. }) => {
                    error = EnrolError::Refused { member: member.clone(), reason };
                }
                Err(_) if matches!(error, EnrolError::Refused { .. }) => {}
                Err(Failed { status, reason, .. }) => {
                    is_starting |= status == Some(503);
                    error = EnrolError::Unreachable { member: member.clone(), reason };
                }
            }
        }
        if !is_starting || started.elapsed() >= START_WAIT {
            return Err(error);
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

impl EnrolError {
    pub(super) fn of_file(data: &Path, source: io::Error) -> Self {
        Self::File { path: data.join(FILE), source }
    }
}

impl Key {
    pub(super) fn parse(text: &str) -> Result<Self, EnrolError> {
        let text = text.trim();
        if !text.starts_with(KEY_PREFIX) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(EnrolError::Malformed);
        }
        let mut parts = text.split('.').map(str::to_owned);
        Ok(Self { secret: parts.next().unwrap_or_default(), certificates: parts.collect() })
    }

    /// Returns the token of a pod as a key.
    pub(super) fn of_pod(text: &str) -> Option<Self> {
        let secret = text.trim().to_owned();
        let is_token = !secret.is_empty() && secret.bytes().all(|byte| byte.is_ascii_graphic());
        is_token.then_some(Self { secret, certificates: Vec::new() })
    }

    pub(super) fn hash(&self) -> String {
        blake3::hash(self.secret.as_bytes()).to_string()
    }

    /// Returns the request. The nonce must be on disk before it is sent.
    pub(super) fn call(&self, member: &str, host: &str, saved: &Saved) -> Call {
        let enrolment = Enrolment { host: host.to_owned(), nonce: saved.nonce.clone() };
        let body = serde_json::to_vec(&enrolment).expect("plain fields can be written as JSON");
        Call { member: member.to_owned(), path: ENROL_PATH, bearer: self.secret.clone(), body }
    }

    /// Puts the new identity into `saved`, and returns its terms.
    pub(super) fn accept(&self, answer: Answer, saved: &mut Saved) -> Result<Terms, Failed> {
        let (credential, terms) = answer.credential.zip(answer.terms).ok_or(Failed::new("it sent no credential"))?;
        (saved.credential, saved.terms, saved.member) = (Some(credential), Some(terms.clone()), None);
        (saved.key_hash, saved.certificates) = (self.hash(), self.certificates.clone());
        Ok(terms)
    }
}

/// How long to try again while members answer that they are not ready.
const START_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
