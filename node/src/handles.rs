//! Handles to the running node, and what it has observed of its mesh. `shell`, `http` and `query` share these handles,
//! so this module must not depend on any of the three.

pub(crate) mod announce;
pub(crate) mod baselines;
mod budget;
pub(crate) mod facts;
mod join;
mod ledgers;
mod locked_out;
mod lookup;
mod mesh;
pub(crate) mod policies;
mod push;
pub(crate) mod recorder;
pub(crate) mod replacement;
pub(crate) mod retention;
pub(crate) mod shared_settings;
pub(crate) mod transfers;
mod usage;
pub(crate) mod views;

pub(crate) use announce::{PeerRefusal, Seen, knows_mesh_settings};
pub(crate) use budget::{Budget, Demand, Exhausted, Share};
pub(crate) use join::Join;
pub(crate) use ledgers::Ledgers;
pub(crate) use locked_out::{LOCKED_OUT, LockedOut};
pub(crate) use lookup::{Members, NotFound};
pub(crate) use mesh::{Command, Mesh};
pub(crate) use policies::{Policies, PolicyTable};
pub(crate) use push::{Groups, Push, Refusal};
pub(crate) use shared_settings::SharedSettings;
pub(crate) use usage::Usage;

/// The lifecycle of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    /// The node takes part in the mesh.
    Running,
    /// The node is leaving the mesh. It copies its data to other nodes and answers queries until that is done.
    Leaving,
    /// The node has left the mesh. Its process can be stopped.
    Left,
    /// The node sends the batches that other nodes still lack, and then exits.
    Stopping,
}
