//! A map for the few peers that have a segment. A quiet host has thousands of segments, and a `BTreeMap` would allocate eleven
//! entries for each.

use crate::id::NodeId;

/// A value for each of some peers, in the order of their ids.
#[derive(Debug, Default)]
pub(super) struct PeerMap<T>(Vec<(NodeId, T)>);

impl<T: Default> PeerMap<T> {
    pub(super) fn get(&self, peer: &NodeId) -> Option<&T> {
        self.position(peer).ok().map(|at| &self.0[at].1)
    }

    pub(super) fn get_mut(&mut self, peer: &NodeId) -> Option<&mut T> {
        self.position(peer).ok().map(|at| &mut self.0[at].1)
    }

    /// Returns the value of a peer. Adds the default if it has none.
    pub(super) fn or_default(&mut self, peer: NodeId) -> &mut T {
        let at = self.position(&peer).unwrap_or_else(|at| {
            self.0.reserve_exact(1);
            self.0.insert(at, (peer, T::default()));
            at
        });
        &mut self.0[at].1
    }

    pub(super) fn remove(&mut self, peer: &NodeId) {
        self.0.retain(|(other, _)| other != peer);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeId, &T)> {
        self.0.iter().map(|(peer, value)| (peer, value))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut T)> {
        self.0.iter_mut().map(|(peer, value)| (&*peer, value))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &NodeId> {
        self.0.iter().map(|(peer, _)| peer)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| value)
    }

    fn position(&self, peer: &NodeId) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(peer))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn it_acts_like_a_tree_without_spare_entries(steps in vec((0_u8..3, 0_u8..8), 0..40)) {
            let (mut map, mut tree, mut most) = (PeerMap::<u32>::default(), BTreeMap::<NodeId, u32>::new(), 0);
            for (step, number) in steps {
                let peer = NodeId::from_bytes([number; 32]);
                match step {
                    0 => [map.or_default(peer), tree.entry(peer).or_default()].into_iter().for_each(|value| *value += 1),
                    1 => prop_assert_eq!(map.get_mut(&peer), tree.get_mut(&peer)),
                    _ => {
                        map.remove(&peer);
                        tree.remove(&peer);
                    }
                }
                most = tree.len().max(most);
                prop_assert_eq!(map.get(&peer), tree.get(&peer));
                prop_assert!(map.iter().eq(&tree));
                prop_assert_eq!(map.0.capacity(), most);
            }
        }
    }
}
