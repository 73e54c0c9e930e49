//! The settings for reaching an S3 server. This is the only file that reads the environment.

use std::fmt;
use std::path::PathBuf;

use crate::{Keys, Patience};

/// How to reach a location. The default has no credentials and reads nothing from the environment.
///
/// Credentials come from the first of these that is set: `credentials_file`, `keys`, `shared_file`, and the `role`.
/// A role needs `allows_metadata`, unless it has a web identity.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Access {
    /// The address of a server other than AWS. It uses TLS unless it begins with `http://`.
    pub endpoint: Option<String>,
    /// The region of the bucket; by default `us-east-1`.
    pub region: Option<String>,
    /// A file with keys, which is read again for each request.
    pub credentials_file: Option<PathBuf>,
    /// The section of a file with keys; by default `default`.
    pub profile: Option<String>,
    /// Fixed keys.
    pub keys: Option<Keys>,
    /// The file with keys that AWS's tools use. It need not exist.
    pub shared_file: Option<PathBuf>,
    /// Whether a host without keys asks its cloud for the keys of its role.
    pub allows_metadata: bool,
    /// Where to ask for the keys of a role.
    pub role: Role,
    /// A PEM file with the certificate authorities to trust instead of the host's.
    pub ca_file: Option<PathBuf>,
    /// Whether only their owner can read new files, and enter a directory that [`crate::Bucket::create`] makes.
    pub is_private: bool,
    /// The timeouts and retries.
    pub patience: Patience,
}

/// The places at which a cloud hands out temporary keys. Without any, it is the metadata address of EC2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    /// The variables of AWS's tools that name these places, with their values.
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Access {
    /// Reads the variables that AWS's tools use. None of them sets `allows_metadata`.
    pub fn from_environment() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// Like [`Self::from_environment`], with a function that returns the value of a variable.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |name: &str| variable(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        let keys = match (value("AWS_ACCESS_KEY_ID"), value("AWS_SECRET_ACCESS_KEY")) {
            (None, None) => None,
            (id, secret) => Some(Keys {
                id: id.unwrap_or_default(),
                secret: secret.unwrap_or_default(),
                token: value("AWS_SESSION_TOKEN"),
            }),
        };
        let in_home = || Some(PathBuf::from(value("HOME")?).join(".aws/credentials"));
        let variables = crate::s3::ROLE_VARIABLES.iter().filter_map(|&(name, _)| Some((name, value(name)?))).collect();
        Self {
            endpoint: ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"].into_iter().find_map(value),
            region: ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(value),
            profile: value("AWS_PROFILE"),
            keys,
            shared_file: value("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(in_home),
            role: Role { variables },
            ca_file: value("AWS_CA_BUNDLE").map(PathBuf::from),
            ..Self::default()
        }
    }
}

impl fmt::Debug for Access {
    /// Leaves out the addresses, which are not checked yet and may contain a password.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Access")
            .field("region", &self.region)
            .field("credentials_file", &self.credentials_file)
            .field("profile", &self.profile)
            .field("allows_metadata", &self.allows_metadata)
            .finish_non_exhaustive()
    }
}
