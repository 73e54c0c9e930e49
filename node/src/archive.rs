//! Writes the archive. The state machine decides what is uploaded, dropped and deleted (`logmesh_protocol::archive`).

pub(crate) mod keep;
pub(crate) mod objects;
pub(crate) mod upkeep;
