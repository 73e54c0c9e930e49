//! Tokens, their rights and OpenID Connect. The server applies them to requests. Credentials must never appear in logs
//! or answers.

mod failures;
mod files;
mod grant;
pub mod lost;
mod oidc;
mod token;

use std::net::IpAddr;
use std::time::Instant;

use logmesh_runtime::recorder::Recorder;
use parking_lot::Mutex;

use self::failures::Failures;
pub use self::failures::{FAILURES_MAX, PERIOD};
pub use self::files::{TokenFileError, TokenFiles};
pub use self::grant::{Denied, Grant, Right, Rule, Tenants, read_selector};
pub use self::oidc::{Exchange, Oidc, OidcError};
pub use self::token::{StoredToken, TOKEN_ROWS, Token};

/// The state of a node that requires tokens.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Auth {
    /// The token in the data directory, which is valid on this node only.
    pub admin: StoredToken,
    pub files: TokenFiles,
    pub oidc: Option<Oidc>,
    pub failures: Mutex<Failures<IpAddr>>,
    /// The refused requests of each valid token or person.
    pub refusals: Mutex<Failures<String>>,
    pub audit: Recorder,
}

impl Auth {
    /// Accepts `admin`, and the tokens of the files, the mesh and the provider.
    pub fn new(admin: &Token, files: TokenFiles, oidc: Option<Oidc>, audit: Recorder) -> Self {
        let admin = StoredToken::new(admin, &Grant::admin("admin.token"));
        let now = Instant::now();
        Self {
            admin,
            files,
            oidc,
            failures: Mutex::new(Failures::new(now)),
            refusals: Mutex::new(Failures::new(now)),
            audit,
        }
    }
}

/// The file in the data directory that contains the admin token.
pub const TOKEN_FILE: &str = "admin.token";
