//! Nodes in pods, against a mock of the API server. `make soak-kubernetes` runs them in a real cluster.

#[path = "kubernetes/enrolment.rs"]
mod enrolment;

#[path = "kubernetes/events.rs"]
mod events;

#[path = "kubernetes/members.rs"]
mod members;

#[path = "kubernetes/updates.rs"]
mod updates;
