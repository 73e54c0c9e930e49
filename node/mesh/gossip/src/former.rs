//! Restricts former secrets, which others may know, to the members that still use them.
//!
//! A datagram does not prove its sender. The shell therefore asks each address for the key of a member over TCP, again and
//! again. Such a proof covers only the run of gossip that was heard there before, so it does not pass to the next process
//! that takes the port. Members with a former secret also repeat what strangers tell them, so these are hidden.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Instant;

use logmesh_base::id::NodeId;

use crate::secret::Secret;

/// The nodes and addresses that may do without a present secret.
#[derive(Default)]
pub(crate) struct Admitted {
    members: BTreeSet<NodeId>,
    addresses: BTreeMap<SocketAddr, Proven>,
}

struct Proven {
    /// When the shell began its latest successful check.
    asked: Instant,
    /// The latest session at the address, and when it was first heard.
    session: Option<(u64, Instant)>,
}

impl Admitted {
    /// Replaces the members, and the addresses that have proved the key of one after `asked`.
    pub(crate) fn set(&mut self, members: BTreeSet<NodeId>, addresses: &[SocketAddr], asked: Instant) {
        let session = |address| self.addresses.get(address).and_then(|proven| proven.session);
        self.addresses = addresses.iter().map(|at| (*at, Proven { asked, session: session(at) })).collect();
        self.members = members;
    }

    pub(crate) fn has_member(&self, node: NodeId) -> bool {
        self.members.contains(&node)
    }

    pub(crate) fn has_address(&self, address: SocketAddr) -> bool {
        self.addresses.contains_key(&address)
    }

    /// Notes a datagram with a former secret, and tells whether a proof covers its `session`.
    pub(crate) fn hear(&mut self, from: SocketAddr, session: u64, now: Instant) -> bool {
        let Some(proven) = self.addresses.get_mut(&from) else { return false };
        proven.session.take_if(|(known, _)| *known != session);
        proven.session.get_or_insert((session, now)).1 < proven.asked
    }
}

/// Tells whether `fact`, the value of [`PROOF_FACT`], shows that `node` has one of `secrets`.
pub(crate) fn has_secret(secrets: &[Secret], node: NodeId, fact: Option<&str>) -> bool {
    fact.is_some_and(|fact| secrets.iter().any(|secret| fact.contains(&secret.proof(node))))
}

/// The fact with the [`Secret::proof`] of each secret of a node. Releases before 0.4.0 do not have it.
pub const PROOF_FACT: &str = "secrets";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_proof_covers_only_the_session_that_was_heard_before_it() {
        let (mut admitted, start) = (Admitted::default(), Instant::now());
        let (address, at) = (SocketAddr::from(([127, 0, 0, 1], 1)), |second| start + Duration::from_secs(second));
        assert!(!admitted.hear(address, 7, at(0)));
        admitted.set(BTreeSet::new(), &[address], at(1));
        assert!(!admitted.hear(address, 7, at(2)));
        admitted.set(BTreeSet::new(), &[address], at(3));
        assert!(admitted.hear(address, 7, at(4)));
        assert!(!admitted.hear(address, 8, at(6)), "another process has taken the port");
        admitted.set(BTreeSet::new(), &[address], at(5));
        assert!(!admitted.hear(address, 8, at(7)), "the check began while the member still ran");
        admitted.set(BTreeSet::new(), &[], at(8));
        assert!(!admitted.hear(address, 8, at(9)));
    }

    #[test]
    fn a_fact_proves_only_its_own_node_and_secret() {
        let ([one, other], secrets) = ([1, 2].map(|byte| NodeId::from_bytes([byte; 32])), [Secret::generate()]);
        let fact = secrets[0].proof(one);
        assert!(has_secret(&secrets, one, Some(&fact)));
        assert!(!has_secret(&secrets, other, Some(&fact)) && !has_secret(&secrets, one, None));
        assert!(!has_secret(&[Secret::generate()], one, Some(&fact)));
    }
}
