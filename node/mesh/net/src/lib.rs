//! Streams between members: libp2p over TCP, Noise and Yamux.
//!
//! Carries frames and requests between this node and the members that the caller names. Frames to one peer arrive in
//! order. If a connection fails, frames in flight may be lost, and the sender cannot tell which ones arrived. The state
//! machine therefore repeats messages and ignores duplicates. This crate must never block its caller, talk to a node
//! that is not a member, let a slow peer delay another, or exceed the limits of its settings.

mod counters;
mod frame;
mod handshakes;
mod identity;
mod members;
mod net;
mod peer;
mod peer_id;
mod pings;
mod proof;
mod queue;
mod reader;
mod receive;
mod request;
mod send;
mod serve;
mod settings;
mod spare;
mod swarm;

pub use counters::{Counters, PeerCounters};
pub use frame::{Frame, MalformedFrame};
pub use identity::{Identity, IdentityError};
pub use net::{Incoming, Net, StartError};
pub use peer_id::node_of;
pub use proof::node_at;
pub use queue::SendError;
pub use receive::Frames;
pub use request::{RequestError, Response};
pub use serve::{IncomingRequest, ReplyError, ReplySender};
pub use settings::Settings;
