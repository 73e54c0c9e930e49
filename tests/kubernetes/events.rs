//! The events of a cluster.
