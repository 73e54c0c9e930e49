//! Converts between node ids and libp2p peer ids. Both contain the same Ed25519 public key.

use libp2p::PeerId;
use logmesh_base::id::NodeId;

/// Returns the libp2p peer id of `node`.
pub(crate) fn peer_of(node: NodeId) -> PeerId {
    PeerId::from_bytes(&node.to_peer_id_bytes()).expect("an identity multihash of 36 bytes is a peer id")
}

/// Returns the node id of `peer`, or `None` if its key is not an Ed25519 key.
pub fn node_of(peer: &PeerId) -> Option<NodeId> {
    let bytes = peer.to_bytes();
    let node = NodeId::from_bytes(*bytes.last_chunk::<32>()?);
    (node.to_peer_id_bytes() == bytes).then_some(node)
}

#[cfg(test)]
mod tests {
    use libp2p::identity::Keypair;

    use super::*;

    #[test]
    fn node_and_peer_ids_convert_both_ways_and_print_alike() {
        for _ in 0..20 {
            let peer = Keypair::generate_ed25519().public().to_peer_id();
            let node = node_of(&peer).unwrap();
            assert_eq!((peer_of(node), node.to_string()), (peer, peer.to_string()));
        }
        assert_eq!(node_of(&PeerId::random()), None, "a hashed key has no node id");
        // These bytes are not a valid public key, but they can still be converted.
        assert_eq!(node_of(&peer_of(NodeId::from_bytes([2; 32]))), Some(NodeId::from_bytes([2; 32])));
    }
}
