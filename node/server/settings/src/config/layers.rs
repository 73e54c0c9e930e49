//! Combines flags, environment, file and defaults, in this order of precedence, and records where each value came from.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use logmesh_gossip::Secret;
use logmesh_ingest::text::{self, FILE_BYTES_MAX};
use thiserror::Error;

use super::check::{self, Problem};
use super::nearest::nearest;
use super::settings::{SETTINGS, Setting, find};
use super::{Config, host_memory, memory};

/// What the user typed, not parsed yet.
#[derive(Clone, Debug, Default)]
pub struct Typed {
    /// The value of each flag, with the key of its setting.
    pub flags: Vec<(&'static str, String)>,
    /// All environment variables.
    pub environment: BTreeMap<String, String>,
    /// The file of `--config`. Without it, `LOGMESH_CONFIG` names the file.
    pub file: Option<PathBuf>,
}

/// Parsed settings and the source of each.
#[derive(Clone, Debug)]
pub struct Loaded {
    config: Config,
    sources: BTreeMap<&'static str, Source>,
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Flag(String),
    Environment(String),
    File(PathBuf),
    Default,
}

impl Loaded {
    /// Parses the settings.
    pub fn load(typed: &Typed) -> Result<Self, ConfigError> {
        let mut loaded = Self { config: Config::default(), sources: BTreeMap::new() };
        let named = typed.environment.get("LOGMESH_CONFIG").filter(|path| !path.is_empty()).map(PathBuf::from);
        if let Some(path) = typed.file.clone().or(named) {
            let text =
                text::read_file(&path).map_err(|source| ConfigError::Unreadable { path: path.clone(), source })?;
            for (setting, value) in read_file(&path, &text)? {
                loaded.set(setting, &value, Source::File(path.clone()))?;
            }
        }
        for setting in SETTINGS {
            // Ignore empty variables, which Compose files and unit files often set.
            if let Some(value) = typed.environment.get(&setting.variable()).filter(|value| !value.is_empty()) {
                loaded.set(setting, value, Source::Environment(setting.variable()))?;
            }
        }
        for (key, value) in &typed.flags {
            let setting = find(key).expect("every flag belongs to a setting");
            let flag = setting.flag_name().expect("the setting has a flag");
            loaded.set(setting, value, Source::Flag(flag))?;
        }
        if loaded.config.own.name.is_empty() {
            loaded.config.own.name = host_name();
        }
        loaded.derive_memory();
        Ok(loaded)
    }

    /// Returns a warning for each environment variable that looks like a setting but is not one.
    pub fn warnings(typed: &Typed) -> Vec<String> {
        let names: Vec<String> = SETTINGS.iter().map(Setting::variable).collect();
        let is_unknown = |name: &str| !names.iter().any(|known| known == name) && !is_other_variable(name);
        let unknown = typed.environment.keys().filter(|name| name.starts_with(PREFIX) && is_unknown(name));
        let warning = |name: &String| {
            let known = names.iter().map(|name| &name[PREFIX.len()..]);
            let hint = nearest(&name[PREFIX.len()..], known)
                .map_or_else(String::new, |near| format!("; did you mean {PREFIX}{near}?"));
            format!("the environment variable {name} is not a setting and has no effect{hint}")
        };
        unknown.map(warning).collect()
    }

    /// Checks the settings, reads the secrets and returns the configuration.
    pub fn admit(mut self) -> Result<Config, ConfigError> {
        self.check()?;
        if let Some(path) = &self.config.own.secret_file {
            self.config.secrets = read_secrets(path)?;
        } else if !self.config.own.mesh.ip().is_loopback() && !self.config.is_forwarder() {
            return Err(ConfigError::NoSecret { mesh: self.config.own.mesh.to_string() });
        }
        Ok(self.config)
    }

    /// Like [`Self::admit`], but accepts a host that has no mesh secret yet.
    pub fn admit_before_join(self) -> Result<Config, ConfigError> {
        match &self.config.own.secret_file {
            Some(path) if !matches!(path.try_exists(), Ok(false)) => self.admit(),
            _ => self.check().map(|()| self.config),
        }
    }

    /// Checks the settings.
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        match check::check(&self.config) {
            Ok(()) => Ok(()),
            Err(Problem { key, why }) => Err(ConfigError::Invalid { key, origin: self.source(key).to_string(), why }),
        }
    }

    /// Returns all settings as TOML, each with its source.
    pub fn to_toml(&self) -> String {
        let mut lines = Vec::new();
        let mut section = "";
        for setting in SETTINGS {
            let (its_section, name) = setting.key.split_once('.').expect("every key has a section");
            if its_section != section {
                lines.extend((!lines.is_empty()).then(String::new));
                lines.push(format!("[{its_section}]"));
                section = its_section;
            }
            let assignment = format!("{name} = {}", (setting.show)(&self.config).to_toml());
            lines.push(format!("{assignment:<44} # {}", self.source(setting.key)));
        }
        lines.join("\n") + "\n"
    }

    /// Returns all settings as a JSON object: for each key, the value and its source.
    pub fn to_json(&self) -> serde_json::Value {
        let entry = |setting: &Setting| {
            let value = (setting.show)(&self.config).to_json();
            serde_json::json!({ "value": value, "source": self.source(setting.key).to_string() })
        };
        SETTINGS.iter().map(|setting| (setting.key.to_owned(), entry(setting))).collect()
    }

    /// Fits the settings for memory to the host and to each other, unless the user has given them.
    fn derive_memory(&mut self) {
        let Self { config, sources } = self;
        if !sources.contains_key("node.memory")
            && let Some(spare) = host_memory::spare_bytes()
        {
            config.own.memory = spare.clamp(memory::BYTES_MIN, memory::DEFAULT_BYTES);
        }
        if !sources.contains_key("query.memory_max") {
            config.query.memory_max = config.memory().queries as u64;
        }
        if !sources.contains_key("query.cache_max") {
            config.query.cache_max = config.memory().aggregates as u64;
        }
    }

    fn set(&mut self, setting: &'static Setting, value: &str, source: Source) -> Result<(), ConfigError> {
        let invalid = |why| ConfigError::Invalid { key: setting.key, origin: source.to_string(), why };
        (setting.set)(&mut self.config, value).map_err(invalid)?;
        self.sources.insert(setting.key, source);
        Ok(())
    }

    fn source(&self, key: &str) -> &Source {
        self.sources.get(key).unwrap_or(&Source::Default)
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "flag {flag}"),
            Self::Environment(variable) => write!(f, "environment variable {variable}"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Default => f.write_str("default"),
        }
    }
}

/// Tells whether a variable with the prefix `LOGMESH_` is known not to be a setting. Other commands and the tests use
/// such variables. Kubernetes sets some for a service called `logmesh`, such as `LOGMESH_SERVICE_HOST` and
/// `LOGMESH_PORT_3100_TCP_ADDR`.
fn is_other_variable(name: &str) -> bool {
    let name = &name[PREFIX.len()..];
    ["CONFIG", "URL", "TENANT", "TOKEN", "TOKEN_FILE", "CA", "CLIENT_CERT", "CLIENT_KEY"].contains(&name)
        || name.starts_with("TEST_")
        || name.ends_with("PORT")
        || ["SERVICE_HOST", "SERVICE_PORT", "_TCP", "_UDP"].iter().any(|part| name.contains(part))
}

/// Reads a file of settings for [`crate::yaml::decode`]. Fails if it is far larger than any such file.
pub fn read_bytes(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(std::io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

fn read_file(path: &Path, text: &str) -> Result<Vec<(&'static Setting, String)>, ConfigError> {
    let syntax = |error: toml::de::Error| {
        let line =
            text.bytes().take(error.span().map_or(0, |span| span.start)).filter(|byte| *byte == b'\n').count() + 1;
        // TOML allows tabs.
        let cause = text::cause_near(&text.replace('\t', " "), line).unwrap_or_default();
        ConfigError::Syntax { path: path.to_owned(), why: error.to_string().trim_end().to_owned() + &cause }
    };
    let table: toml::Table = text.parse().map_err(syntax)?;
    let mut values = Vec::new();
    for (section, content) in table {
        let toml::Value::Table(entries) = content else {
            return Err(unknown(path, &section));
        };
        if !SETTINGS.iter().any(|setting| setting.key.split('.').next() == Some(&section)) {
            return Err(unknown_section(path, &section));
        }
        for (name, value) in entries {
            let key = format!("{section}.{name}");
            let setting = find(&key).ok_or_else(|| unknown(path, &key))?;
            let origin = || Source::File(path.to_owned()).to_string();
            let invalid = |why| ConfigError::Invalid { key: setting.key, origin: origin(), why };
            let value = if key == "oidc.grants" { super::oidc::grants::mark_ends(value) } else { value };
            values.push((setting, plain_text(value).map_err(invalid)?));
        }
    }
    Ok(values)
}

fn plain_text(value: toml::Value) -> Result<String, String> {
    match value {
        toml::Value::String(text) => Ok(text),
        toml::Value::Integer(number) => Ok(number.to_string()),
        toml::Value::Boolean(on) => Ok(on.to_string()),
        toml::Value::Array(tables) if tables.iter().all(toml::Value::is_table) => {
            Ok(tables.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
        }
        toml::Value::Array(items) => Ok(items.into_iter().map(plain_text).collect::<Result<Vec<_>, _>>()?.join(",")),
        other => Err(format!("a {} is not allowed here", other.type_str())),
    }
}

fn unknown(path: &Path, key: &str) -> ConfigError {
    let guess = nearest(key, SETTINGS.iter().map(|setting| setting.key));
    let hint = guess.map_or_else(String::new, |name| format!("; did you mean `{name}`?"));
    ConfigError::Unknown { path: path.to_owned(), key: key.to_owned(), hint }
}

fn unknown_section(path: &Path, section: &str) -> ConfigError {
    let sections = SETTINGS.iter().filter_map(|setting| setting.key.split('.').next());
    let hint = nearest(section, sections).map_or_else(String::new, |name| format!("; did you mean `[{name}]`?"));
    ConfigError::Unknown { path: path.to_owned(), key: format!("[{section}]"), hint }
}

fn read_secrets(path: &Path) -> Result<Vec<Secret>, ConfigError> {
    let text =
        text::read_file(path).map_err(|source| ConfigError::SecretUnreadable { path: path.to_owned(), source })?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let secrets: Result<Vec<Secret>, _> = lines.map(str::parse).collect();
    let bad = |why: String| ConfigError::BadSecret { path: path.to_owned(), why };
    let secrets = secrets.map_err(|error| bad(error.to_string()))?;
    match secrets.len() {
        1..=SECRETS_MAX => Ok(secrets),
        0 => Err(bad("it is empty".to_owned())),
        many => Err(bad(format!("it has {many} lines; there can be {SECRETS_MAX}, the new secret and the old one"))),
    }
}

/// Returns the host name without characters that a node's name cannot have.
fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let fit: String =
        name.trim().chars().filter(|c| check::NAME_LETTERS.contains(*c) || c.is_ascii_alphanumeric()).collect();
    let fit = fit.chars().take(check::NAME_BYTES_MAX).collect::<String>();
    if fit.is_empty() { "node".to_owned() } else { fit }
}

/// Settings that cannot be used.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read the configuration file {path}", path = path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The file is not TOML.
    #[error("the configuration file {path} is not valid TOML: {why}", path = path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The error and its position.
        why: String,
    },
    /// The file has a key that is not a setting.
    #[error("the configuration file {path} has `{key}`, which is not a setting{hint}", path = path.display())]
    Unknown {
        /// The file.
        path: PathBuf,
        /// The key.
        key: String,
        /// A suggestion: the setting with the most similar name, if any is similar enough.
        hint: String,
    },
    /// A value cannot be used.
    #[error("`{key}` ({origin}): {why}")]
    Invalid {
        /// The setting.
        key: &'static str,
        /// Where the value came from.
        origin: String,
        /// What is wrong with it.
        why: String,
    },
    /// Other hosts can reach the mesh address, but there is no mesh secret.
    #[error(
        "a node that listens on {mesh} needs a mesh secret, or anyone could join. If there is a mesh already, copy its \
         secret file from another node. For a new mesh, make one with `logmesh keygen --out secret`. Then add --secret-file"
    )]
    NoSecret {
        /// The mesh address.
        mesh: String,
    },
    /// The secret's file cannot be read.
    #[error("cannot read the mesh secret in {file}: {source}{hint}", file = path.display(), hint = secret_hint(path, source))]
    SecretUnreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The secret file does not contain a valid secret.
    #[error("{path} is not a file with a mesh secret: {why}. Copy it from another node again", path = path.display())]
    BadSecret {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
}

/// Returns advice for a missing secret file. The first advice is to copy the file, because a new secret would create a
/// second mesh.
fn secret_hint(path: &Path, error: &std::io::Error) -> String {
    if error.kind() != std::io::ErrorKind::NotFound {
        return String::new();
    }
    format!(
        ". Copy the file from another node of the mesh. Only if this is the first node of a new mesh, make it with \
         `logmesh keygen --out {}`",
        path.display()
    )
}

/// Prefix of the settings' environment variables.
const PREFIX: &str = "LOGMESH_";
/// Maximum number of secrets in the file. There are two while the secret is being changed: the new one and the old one.
const SECRETS_MAX: usize = 2;

#[cfg(test)]
mod tests;
