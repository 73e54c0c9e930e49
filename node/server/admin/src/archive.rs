//! Writes the archive, and finds what it has. The state machine decides what is uploaded, dropped and deleted (`logmesh_protocol::archive`).

pub(crate) mod erased_states;
pub(crate) mod hours;
pub(crate) mod keep;
pub(crate) mod late;
pub(crate) mod objects;
pub(crate) mod states;
pub(crate) mod upkeep;
