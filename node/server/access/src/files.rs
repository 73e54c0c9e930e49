//! The tokens of `http.token_files`. They are valid on this node while their files contain them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use logmesh_runtime::jobs::{Jobs, Outcome};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::task::block_in_place;
use tracing::{info, warn};

use super::grant::{Grant, parse_entry};
use super::token::{StoredToken, Token};

/// All such tokens. Cheap to clone.
#[derive(Clone)]
pub struct TokenFiles(Arc<[TokenFile]>);

/// An entry that cannot be used.
#[derive(Debug, Error)]
#[error("http.token_files: {entry:?}: {why}")]
pub struct TokenFileError {
    entry: String,
    why: String,
}

struct TokenFile {
    path: PathBuf,
    grant: Grant,
    /// The token with its id, which changes with it. `None` while the file has no token.
    present: Mutex<Option<(StoredToken, String)>>,
}

impl TokenFiles {
    /// Reads the files, and starts the job that reloads them.
    pub fn start(entries: &[String], jobs: &Jobs) -> Result<Self, TokenFileError> {
        let open = |entry: &String| TokenFile::new(entry).map_err(|why| TokenFileError { entry: entry.clone(), why });
        let files = Self(entries.iter().map(open).collect::<Result<_, _>>()?);
        if !entries.is_empty() {
            jobs.spawn("token-files", files.clone(), |files| files.reload().boxed());
        }
        Ok(files)
    }

    /// Returns the rights of the first file that contains `token`.
    pub fn verify(&self, token: &Token) -> Option<Grant> {
        self.0.iter().find_map(|file| file.present.lock().as_ref()?.0.verify(token))
    }

    /// Tells whether a file still contains the token with this id.
    pub fn has(&self, id: &str) -> bool {
        self.0.iter().any(|file| file.present.lock().as_ref().is_some_and(|(_, own)| own == id))
    }

    async fn reload(&self) -> Outcome {
        loop {
            tokio::time::sleep(RELOAD_EVERY).await;
            for file in self.0.iter() {
                match block_in_place(|| file.load()) {
                    Ok(true) => info!(file = %file.path.display(), "token replaced"),
                    Err(why) if file.present.lock().take().is_some() => {
                        warn!(file = %file.path.display(), why, "token no longer valid");
                    }
                    Ok(false) | Err(_) => {}
                }
            }
        }
    }
}

impl TokenFile {
    fn new(entry: &str) -> Result<Self, String> {
        let grant = parse_entry(entry).map_err(|why| why.replace("VALUE", "FILE").replace("team=", "/etc/team="))?;
        let path = PathBuf::from(&grant.name);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let file = Self { grant: Grant { name, ..grant }, path, present: Mutex::default() };
        file.load().map(|_| file)
    }

    /// Returns whether the token has changed.
    fn load(&self) -> Result<bool, String> {
        let text = logmesh_ingest::text::read_file(&self.path).map_err(|error| format!("cannot read it: {error}"))?;
        let text = text.trim();
        if text.len() < TOKEN_BYTES_MIN || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!("a token must be one word of {TOKEN_BYTES_MIN} or more random ASCII characters"));
        }
        let (token, mut present) = (Token::from(text), self.present.lock());
        let has_changed = present.as_ref().is_none_or(|(stored, _)| stored.verify(&token).is_none());
        if has_changed {
            let id = format!("file-{:08x}", rand::random::<u32>());
            *present = Some((StoredToken::new(&token, &Grant { id: Some(id.clone()), ..self.grant.clone() }), id));
        }
        Ok(has_changed)
    }
}

/// Minimum length of a token. That many random hexadecimal digits cannot be guessed over a network.
const TOKEN_BYTES_MIN: usize = 20;
const RELOAD_EVERY: Duration = Duration::from_secs(1);
