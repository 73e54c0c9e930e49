//! Nodes in pods, against a mock of the API server. `make soak-kubernetes` runs them in a real cluster.

mod enrolment;
mod events;
mod members;
mod updates;
