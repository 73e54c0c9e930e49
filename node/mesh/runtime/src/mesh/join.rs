//! Whether this node has reached its mesh.

/// Whether this node has reached its mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Join {
    /// This node is looking for the other nodes. It refuses queries, because it may not know all members yet.
    Looking,
    /// This node knows the other members, or has no seeds. Contains the reason if it has seeds but no other node
    /// answers at present.
    Joined(Option<String>),
    /// None of this node's seeds has ever answered. Contains the cause.
    Unanswered(String),
    /// The other nodes run, but do not work with this one, because a secret or a setting differs. Contains the cause.
    Refused(String),
}

impl Join {
    /// Returns why this node is not ready, or `None` if it is ready.
    pub fn unready(&self) -> Option<String> {
        match self {
            Self::Looking => Some("looking for the other nodes".to_owned()),
            Self::Joined(_) => None,
            Self::Unanswered(cause) => Some(format!("no other node has ever answered this one: {cause}")),
            Self::Refused(cause) => Some(format!("no other node works with this one: {cause}")),
        }
    }

    /// Returns why no other node answers. Returns `None` if another node answers, or if this node has no seeds.
    pub fn cause(&self) -> Option<&str> {
        match self {
            Self::Looking => None,
            Self::Joined(cause) => cause.as_deref(),
            Self::Unanswered(cause) | Self::Refused(cause) => Some(cause),
        }
    }
}
