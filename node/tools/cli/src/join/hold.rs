//! Makes the node on this host hold its new records back, until it has restarted and knows the rules of its mesh.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use logmesh_intake::Holds;

use super::super::Failure;
use super::super::consent::say;
use super::super::invitation::Host;
use super::super::output::warn;

/// The order to hold records. It is withdrawn unless it is [kept](Hold::keep).
pub(super) struct Hold {
    /// The file to remove. `None` if it must stay.
    file: Option<PathBuf>,
}

impl Hold {
    /// Returns when a running node obeys.
    pub(super) fn begin(host: &Host) -> Result<Self, Failure> {
        let path = host.config.own.data.join(Holds::JOINING_FILE);
        // The user of the node owns the directory, so root must not follow a link in it.
        let file = match fs::File::create_new(&path) {
            Ok(_) => Some(path),
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => None,
            Err(source) => return Err(Failure::File { what: format!("cannot create {}", path.display()), source }),
        };
        sleep(Holds::NOTICED_AFTER + STORE_WAIT);
        Ok(Self { file })
    }

    /// Lets the order stand.
    pub(super) fn keep(mut self) {
        self.file = None;
        say("The node holds its new records back until it has restarted and knows the rules of the mesh.\n");
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            _ = fs::remove_file(file);
            warn("the node may have begun to hold records back. If its answers say so, restart it");
        }
    }
}

/// Time for the node to store the deliveries that it has already taken. A guess.
const STORE_WAIT: Duration = Duration::from_millis(500);
