//! Tokens, Unix users, their rights, and OpenID Connect. The server applies them to requests. Credentials must never appear
//! in logs or answers.

mod failures;
mod files;
mod grant;
pub mod lost;
mod oidc;
pub mod private_secret;
mod socket;
mod token;
mod users;

use std::net::IpAddr;
use std::time::Instant;

use logmesh_runtime::recorder::Recorder;
use parking_lot::Mutex;

use self::failures::Failures;
pub use self::failures::{FAILURES_MAX, PERIOD};
pub use self::files::{TokenFileError, TokenFiles};
pub use self::grant::{Denied, Grant, Right, Rule, Tenants, read_selector};
pub use self::oidc::{Exchange, Oidc, OidcError};
pub use self::socket::{SocketOwners, UserId};
pub use self::token::{StoredToken, TOKEN_ROWS, Token};
pub use self::users::{LocalClient, LocalUsers};

/// Decides who may use the HTTP API of a node.
#[expect(missing_docs, reason = "the names explain themselves")]
pub struct Auth {
    pub tokenless: Tokenless,
    /// The token in the data directory, which is valid on this node only.
    pub admin: StoredToken,
    pub files: TokenFiles,
    pub oidc: Option<Oidc>,
    pub failures: Mutex<Failures<IpAddr>>,
    /// The refused requests of each valid token or person.
    pub refusals: Mutex<Failures<String>>,
    pub audit: Recorder,
}

/// The rights of a client without a token.
pub enum Tokenless {
    /// None, because the node requires tokens.
    Refused,
    /// The rights of its Unix user.
    Users(LocalUsers),
    /// All rights, because the operator has turned the protection off.
    Admins,
}

impl Auth {
    /// Accepts `admin`, and the tokens of the files, the mesh and the provider.
    pub fn new(tokenless: Tokenless, admin: &Token, files: TokenFiles, oidc: Option<Oidc>, audit: Recorder) -> Self {
        let admin = StoredToken::new(admin, &Grant::admin("admin.token"));
        let now = Instant::now();
        Self {
            tokenless,
            admin,
            files,
            oidc,
            failures: Mutex::new(Failures::new(now)),
            refusals: Mutex::new(Failures::new(now)),
            audit,
        }
    }

    /// Tells whether every client needs a token.
    pub fn requires_tokens(&self) -> bool {
        matches!(self.tokenless, Tokenless::Refused)
    }
}

/// The file in the data directory that contains the admin token.
pub const TOKEN_FILE: &str = "admin.token";
