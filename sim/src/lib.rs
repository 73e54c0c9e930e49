//! A simulator for Logmesh. It runs the production state machine (`protocol::Replica`) in virtual time; equal seeds
//! give identical runs.
//!
//! The simulator makes no decisions for the mesh: simulated hosts only perform the outputs of the state machine. The
//! simulated network, disks and clocks inject faults. The oracle checks the guarantees of the mesh. Reports call these
//! guarantees promises.

#[cfg(feature = "planted")]
pub mod catch;
pub mod clock;
pub mod compare;
pub mod disk;
pub mod forwarders;
pub mod gossip;
pub mod host;
pub mod hosts;
pub mod network;
pub mod oracle;
pub mod progress;
mod queue;
pub mod report;
pub mod sample;
pub mod scenario;
pub mod shrink;
pub mod spec;
pub mod swarm;
pub mod trial;
pub mod world;
