//! The gossip facts that protect operators from mistakes. No decision about data depends on them.

/// The fact that a node sets while rules drop nearly all recent records of a tenant on it.
pub(crate) const DROPS_NEARLY_ALL: &str = "drops_nearly_all";
