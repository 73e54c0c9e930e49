//! `logmesh keygen`: makes a mesh secret, or a certificate with its key. Never overwrites a file. Only the owner can read
//! secrets and keys.

mod certificate;
mod cluster;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use logmesh_gossip::Secret;
use rustix::fs::Mode;

use super::output::stdout;
use super::{Exit, Failure};

/// Creates the secret for a new mesh (a group of connected nodes), or a certificate.
#[derive(Debug, Default, Args)]
pub(super) struct Keygen {
    /// Write the secret to this new file, which only you can read [default: print it]. With --tls, the directory for the
    /// two files [default: the current one]
    #[arg(long, value_name = "PATH")]
    out: Option<PathBuf>,
    /// Succeed without a change if the file of --out exists
    #[arg(long, requires = "out", conflicts_with = "tls")]
    if_missing: bool,
    /// Create a self-signed certificate (tls.crt) and its key (tls.key) for the names and addresses of this host
    #[arg(long)]
    tls: bool,
    /// Another host name or IP address for the certificate. Can be repeated
    #[arg(long = "name", value_name = "NAME", requires = "tls", value_parser = certificate::parse_name)]
    names: Vec<String>,
    /// For the job of the Helm chart: create this Secret in the namespace of the pod, unless it exists
    #[arg(long, hide = true, value_name = "NAME", conflicts_with = "out")]
    cluster_secret: Vec<String>,
}

impl Keygen {
    /// Creates the secret or the certificate.
    pub(super) fn run(self) -> Result<Exit, Failure> {
        if !self.cluster_secret.is_empty() {
            return cluster::create_secrets(&self.cluster_secret, &self.names).map(|()| Exit::Done);
        }
        if self.tls { self.write_pair() } else { self.write_secret() }.map(|()| Exit::Done)
    }

    fn write_secret(self) -> Result<(), Failure> {
        let secret = Secret::generate();
        match self.out {
            Some(path) if self.if_missing && path.exists() => Ok(()),
            Some(path) => create(&path, 0o600, &format!("{}\n", secret.reveal())),
            None => Ok(print_secret(&secret.reveal())?),
        }
    }

    fn write_pair(self) -> Result<(), Failure> {
        let directory = self.out.unwrap_or_default();
        let (cert, key) = (directory.join("tls.crt"), directory.join("tls.key"));
        if let Some(path) = [&cert, &key].into_iter().find(|path| path.exists()) {
            return Err(Failure::NotDone(format!("{} exists; name another directory with --out", path.display())));
        }
        let mut names = certificate::own_names();
        names.extend(self.names);
        let names = Vec::from_iter(names);
        let pair = certificate::generate(&names)
            .map_err(|error| Failure::NotDone(format!("cannot make a certificate: {error}")))?;
        std::fs::create_dir_all(&directory).map_err(|source| not_created(&directory, source))?;
        create(&key, 0o600, &pair.key)?;
        create(&cert, 0o644, &pair.cert)?;
        let (cert, key, mut out) = (cert.display(), key.display(), stdout());
        writeln!(out, "Created {cert} and {key}, valid until {} for {}.", pair.expires, names.join(", "))?;
        writeln!(out, "Start the node with:  --tls-cert {cert} --tls-key {key}")?;
        Ok(writeln!(out, "Give clients a copy of the certificate, but not the key:  --ca {cert}")?)
    }
}

fn create(path: &Path, mode: u32, text: &str) -> Result<(), Failure> {
    let failed = |source| not_created(path, source);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).map_err(failed)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)
}

/// Prints a line with a credential. If the standard output is a file, first closes it to other users: the shell has made it.
pub(super) fn print_secret(secret: &str) -> io::Result<()> {
    let path = Path::new("/dev/stdout");
    if let Some(file) = path.metadata().ok().filter(std::fs::Metadata::is_file) {
        // A file of another user keeps its mode, and the credential cannot be shown again.
        let _ = rustix::fs::chmod(path, Mode::from_raw_mode(file.mode()) - Mode::RWXO);
    }
    writeln!(stdout(), "{secret}")
}

fn not_created(path: &Path, source: io::Error) -> Failure {
    Failure::File { what: format!("cannot create {}", path.display()), source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_secret_is_private_and_never_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        let keygen = || Keygen { out: Some(path.clone()), ..Keygen::default() }.run();
        assert!(matches!(keygen(), Ok(Exit::Done)));
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.parse::<Secret>().is_ok());
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(matches!(keygen(), Err(Failure::File { .. })));
        assert!(Keygen { out: Some(path.clone()), if_missing: true, ..Keygen::default() }.run().is_ok());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
    }
}
