//! Chooses the secrets of gossip. A node without a configured secret takes the private one of its Unix user.
//!
//! Releases before 0.4.0 took a public one instead. That becomes a former secret, as does a private one that was replaced:
//! it counts only for the members in the table, and only until all of them have the present one.

mod transition;

use logmesh_access::private_secret;
use logmesh_gossip::Secret;
use logmesh_protocol::replica::Recovered;
use logmesh_settings::config::Config;
use logmesh_store::Store;

pub(super) use self::transition::start;
use super::RunError;
use crate::app::secrets::SavedSecrets;

/// The secrets of one run.
pub(super) struct Secrets {
    pub(super) present: Vec<Secret>,
    pub(super) saved: SavedSecrets,
}

impl Secrets {
    /// Returns the secrets, and saves what the next run must know about them.
    pub(super) fn choose(config: &Config, store: &Store, recovered: &Recovered) -> Result<Self, RunError> {
        if config.is_forwarder() {
            return Ok(Self { present: config.secrets.clone(), saved: SavedSecrets::default() });
        }
        let before = SavedSecrets::read(store).map_err(|error| RunError::Read(error.to_string()))?;
        let private = config.secrets.is_empty().then(private_secret::obtain);
        let mut saved = before.clone().unwrap_or_else(|| SavedSecrets {
            private: Some(Secret::development().reveal()),
            expects_tokens: !recovered.is_new() || recovered.policies.iter().any(|shard| !shard.is_empty()),
            ..SavedSecrets::default()
        });
        let last = std::mem::replace(&mut saved.private, private.as_ref().map(Secret::reveal));
        // A configured secret is the operator's decision about who belongs to the mesh.
        if let Some(last) = last.filter(|last| saved.private.as_ref().is_some_and(|present| present != last)) {
            saved.former.truncate(FORMER_MAX - 1);
            saved.former.push(last);
            saved.members = None;
        }
        let is_alone = recovered.is_new() || Recovered::has_been_alone(&recovered.state);
        // On a network, the source of a datagram can be forged.
        if is_alone || !config.own.mesh.ip().is_loopback() {
            (saved.former, saved.members) = (Vec::new(), None);
        }
        if before.as_ref() != Some(&saved) {
            saved.write(store);
        }
        Ok(Self { present: private.map_or_else(|| config.secrets.clone(), |private| vec![private]), saved })
    }
}

/// Maximum former secrets. Beyond it, the latest one is replaced, because the oldest is that of members which never restarted.
const FORMER_MAX: usize = 4;
