//! The installation on this host: its configuration file, its running node and its systemd service.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::iter::repeat;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use backon::BlockingRetryable;
use clap::Args;
use logmesh_access::TOKEN_FILE;
use logmesh_api::status::{self, MemberState, Status};
use logmesh_api::tokens::{Identity, WHOAMI_PATH};
use logmesh_gossip::Secret;
use logmesh_settings::config::{Config, Loaded, Typed, edit};
use serde::de::DeserializeOwned;

use super::files;
use crate::client::{Client, ClientError, Target};
use crate::consent::say;
use crate::output::{printable, stdout};
use crate::{Exit, Failure};

/// The flags that find the installation.
#[derive(Debug, Args)]
pub(crate) struct HostFlags {
    /// The configuration file of the node on this host
    #[arg(long, env = "LOGMESH_CONFIG", default_value = SERVICE_CONFIG, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// The installation, with changes that are not saved yet.
pub(crate) struct Host {
    /// The settings of the file, before any change.
    pub(crate) config: Config,
    pub(crate) path: PathBuf,
    target: Target,
    changes: BTreeMap<String, String>,
    /// The new content of the secret file.
    secrets: Option<String>,
}

/// The files as they were before a change. No other invitation can read the new ones while this value exists.
pub(crate) struct Backup {
    config: String,
    secrets: Option<String>,
    _lock: Option<File>,
}

impl Host {
    /// Reads the configuration file. A missing file counts as empty. Fails if this user cannot change it.
    pub(crate) fn open(flags: &HostFlags) -> Result<Self, Failure> {
        let path = flags.config.canonicalize().or_else(|_| std::path::absolute(&flags.config))?;
        files::check_writable(&path).map_err(|source| {
            let what = format!("cannot change {}; use sudo, or name another file with --config", path.display());
            Failure::File { what, source }
        })?;
        // Report unusable credentials before anything changes.
        flags.target.client(ANSWER_TIMEOUT)?;
        let (config, target) = (read_config(&path)?, flags.target.clone());
        Ok(Self { config, path, target, changes: BTreeMap::new(), secrets: None })
    }

    /// Waits for other invitations that may still restore the files, and reads them again.
    pub(crate) fn reload(&mut self) -> Result<Backup, Failure> {
        // Some network file systems have no locks.
        let _lock = files::lock(&self.path).ok();
        self.config = read_config(&self.path)?;
        let secrets = logmesh_ingest::text::read_file(&self.secret_file()).ok();
        Ok(Backup { config: self.edited()?, secrets, _lock })
    }

    /// Takes back what [`Host::save`] has written.
    pub(crate) fn restore(&self, backup: &Backup) -> Result<(), Failure> {
        let failed = |source| Failure::File { what: format!("cannot restore {}", self.path.display()), source };
        files::write_config(&self.path, &backup.config).map_err(failed)?;
        if self.secrets.is_some() {
            files::restore_secret(&self.secret_file(), backup.secrets.as_deref()).map_err(failed)?;
        }
        say(&format!("Restored {}.\n", self.path.display()));
        Ok(())
    }

    /// Tells whether any setting was changed.
    pub(crate) fn is_changed(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Tells whether a node has used the data directory.
    pub(crate) fn has_run(&self) -> bool {
        self.config.own.data.read_dir().is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Returns the directory with the logs of the node.
    pub(crate) fn store_directory(&self) -> PathBuf {
        self.config.own.data.join("store")
    }

    /// Returns the state of the node. Waits for the service, because it may just have been installed.
    pub(crate) fn running(&self) -> Result<Status, Failure> {
        let deadline = Instant::now() + if self.is_service() { START_TIMEOUT } else { Duration::ZERO };
        let is_starting = |error: &_| matches!(error, ClientError::Unreachable { .. }) && Instant::now() < deadline;
        Ok((|| self.ask(status::PATH)).retry(repeat(POLL_INTERVAL)).when(is_starting).call()?)
    }

    /// Returns whether the running node requires tokens. The file cannot tell, because flags override it.
    pub(crate) fn requires_tokens(&self) -> Result<bool, ClientError> {
        Ok(self.ask::<Identity>(WHOAMI_PATH)?.authenticated)
    }

    /// Makes the node require tokens. Returns the file in which the restarted node has its admin token.
    pub(crate) fn require_tokens(&mut self) -> PathBuf {
        let path = self.config.own.data.join(TOKEN_FILE);
        self.set("http.auth", "tokens".to_owned());
        self.target.set_token_file(path.clone());
        path
    }

    /// Changes a setting.
    pub(crate) fn set(&mut self, key: &str, value: String) {
        self.changes.insert(key.to_owned(), value);
    }

    /// Empties a setting if the file has it.
    pub(crate) fn clear(&mut self, key: &str) {
        if load(&self.path).is_ok_and(|loaded| loaded.to_json()[key]["source"] != "default") {
            self.set(key, String::new());
        }
    }

    /// Copies a file that is not secret into the directory of the configuration. Returns the path of the copy.
    pub(crate) fn copy_beside(&self, original: &Path, name: &str) -> Result<PathBuf, Failure> {
        let copy = self.path.with_file_name(name);
        let copied = logmesh_ingest::text::read_file(original).and_then(|text| files::write_config(&copy, &text));
        copied.map_err(|source| Failure::File { what: format!("cannot write {}", copy.display()), source })?;
        Ok(copy)
    }

    /// Deletes the mesh secret, and the earlier one that [`Host::save`] may have kept.
    pub(crate) fn remove_secret(&self) -> Result<(), Failure> {
        let Some(path) = &self.config.own.secret_file else { return Ok(()) };
        let what = format!("cannot delete the mesh secret in {}; delete it, and restart the node", path.display());
        files::remove_secret(path).map_err(|source| Failure::File { what, source })
    }

    /// Moves the mesh port to `ip` if it is on loopback. Returns the address at which other nodes will reach it.
    pub(crate) fn listen_on(&mut self, ip: IpAddr) -> SocketAddr {
        let mut mesh = self.config.own.mesh;
        if mesh.ip().is_loopback() && !ip.is_loopback() {
            mesh.set_ip(ip);
            self.set("node.mesh", mesh.to_string());
        }
        self.config.own.advertise.unwrap_or(mesh)
    }

    /// Changes the mesh secrets.
    pub(crate) fn set_secrets(&mut self, secrets: &[Secret]) {
        self.secrets = Some(secrets.iter().map(|secret| secret.reveal() + "\n").collect());
        self.set("node.secret_file", self.secret_file().display().to_string());
    }

    /// Writes the changes.
    pub(crate) fn save(&self) -> Result<(), Failure> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let failed = |path: &Path, source| Failure::File { what: format!("cannot change {}", path.display()), source };
        let text = self.edited().map_err(|error| failed(&self.path, error))?;
        if let Some(secrets) = &self.secrets {
            let path = self.secret_file();
            files::write_secret(&path, secrets, &self.config.own.data).map_err(|error| failed(&path, error))?;
        }
        files::write_config(&self.path, &text).map_err(|error| failed(&self.path, error))?;
        say(&format!("Saved in {}, for the next start of the node:\n", self.path.display()));
        for (key, value) in &self.changes {
            say(&format!("  {key} = {}\n", if value.is_empty() { "(none)" } else { value }));
        }
        Ok(())
    }

    /// Restarts the service if its configuration has changed. Without a service, tells the user to, and returns false.
    pub(crate) fn restart(&self) -> Result<bool, Failure> {
        let is_service = self.is_service();
        if self.is_changed() && is_service {
            say("Restarting the service.\n");
            if systemctl("restart").is_none() {
                return Err(Failure::NotDone("the service did not restart; see `journalctl -u logmesh`".to_owned()));
            }
        } else if self.is_changed() {
            writeln!(stdout(), "Now start or restart the node: logmesh run --config {}", self.path.display())?;
        }
        Ok(is_service)
    }

    /// Restarts the service if its configuration has changed, and waits until its node sees the other one. Without a
    /// service, tells the user what to do.
    pub(crate) fn meet(&self, name: &str, address: SocketAddr) -> Result<Exit, Failure> {
        let (mut out, name) = (stdout(), printable(name));
        if !self.restart()? {
            writeln!(out, "`logmesh status` lists {name} as soon as both nodes run with these settings.")?;
            return Ok(Exit::Done);
        }
        let running = self.wait_for(&name, address)?;
        writeln!(out, "Connected to {name}. Queries on any host now search the logs of all.")?;
        let (nodes, copies) = (running.members.len() as u64, running.copies);
        if nodes < copies {
            writeln!(
                out,
                "The mesh has {nodes} nodes and should keep {copies} copies. Add a host with `sudo logmesh invite`, or run \
                 `logmesh set mesh.copies {nodes}`."
            )?;
        }
        Ok(Exit::Done)
    }

    fn wait_for(&self, name: &str, address: SocketAddr) -> Result<Status, Failure> {
        let deadline = Instant::now() + MEET_TIMEOUT;
        while Instant::now() < deadline {
            match self.running() {
                Ok(running) if live_peers(&running).any(|peer| peer == address) => return Ok(running),
                _ => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Err(Failure::NotDone(format!(
            "this node has not reached {name} at {address} yet. Allow TCP and UDP on the mesh port in both directions. \
             If the command on that host was stopped, restart its node. Behind NAT, set node.advertise. The nodes keep trying, so you need no new token. `logmesh status` and \
             `journalctl -u logmesh` say more"
        )))
    }

    /// Returns a client of the node. Reads the token each time, because a restart of the node can create it.
    pub(crate) fn client(&self) -> Result<Client, ClientError> {
        self.target.client(ANSWER_TIMEOUT)
    }

    /// Sends a GET request.
    pub(crate) fn ask<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        let client = self.client()?;
        client.get(path, &[], &[])?.accepted(&client)?.json(&client)
    }

    /// Returns the text of the configuration file with all changes.
    fn edited(&self) -> io::Result<String> {
        let text = if self.path.exists() { logmesh_ingest::text::read_file(&self.path)? } else { String::new() };
        self.changes.iter().try_fold(text, |text, (key, value)| edit(&text, key, value)).map_err(io::Error::other)
    }

    fn secret_file(&self) -> PathBuf {
        self.config.own.secret_file.clone().unwrap_or_else(|| self.path.with_file_name("secret"))
    }

    /// Tells whether systemd runs the node of this configuration file.
    fn is_service(&self) -> bool {
        let is_its_file = Path::new(SERVICE_CONFIG).canonicalize().is_ok_and(|path| path == self.path);
        is_its_file
            && Path::new("/run/systemd/system").exists()
            && systemctl("cat").is_some_and(|unit| unit.contains(SERVICE_CONFIG))
    }
}

/// Returns the mesh addresses of the other nodes that are live.
pub(crate) fn live_peers(running: &Status) -> impl Iterator<Item = SocketAddr> {
    let live = running.members.iter().skip(1).filter(|member| member.state == MemberState::Live);
    live.filter_map(|member| member.address.parse().ok())
}

fn read_config(path: &Path) -> Result<Config, Failure> {
    Ok(load(path)?.admit_before_join()?)
}

/// Ignores the environment, because the service has another one than this command.
fn load(path: &Path) -> Result<Loaded, Failure> {
    Ok(Loaded::load(&Typed { file: path.exists().then(|| path.to_owned()), ..Typed::default() })?)
}

/// Returns the output of the command, or `None` if it fails.
fn systemctl(verb: &str) -> Option<String> {
    let output = Command::new("systemctl").args([verb, "logmesh.service"]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The file that `deploy/package/logmesh.service` uses.
const SERVICE_CONFIG: &str = "/etc/logmesh/logmesh.toml";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum wait for the service to open its HTTP port.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait for the other node. It may need 30 seconds to stop before it restarts.
const MEET_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
