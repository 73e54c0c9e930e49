//! The hosts of a simulation, indexed by slot and by node id.

use std::ops::{Index, IndexMut};

use logmesh_protocol::id::NodeId;

use crate::host::Host;

/// All hosts, ordered by slot.
#[derive(Default)]
pub struct Hosts {
    all: Vec<Host>,
    /// Simulation time until which each host is paused. Stored outside `Host` because every event reads it.
    paused_until: Vec<u64>,
}

impl Hosts {
    /// Adds a host in the next slot.
    pub(crate) fn push(&mut self, host: Host) {
        debug_assert_eq!(slot(&host.id), Some(self.all.len()));
        self.all.push(host);
        self.paused_until.push(0);
    }

    /// Returns the simulation time until which a host is paused.
    pub fn paused_until(&self, slot: u16) -> u64 {
        self.paused_until.get(usize::from(slot)).copied().unwrap_or(0)
    }

    /// Pauses a host until the simulation time `until`.
    pub fn pause(&mut self, slot: u16, until: u64) {
        if let Some(paused_until) = self.paused_until.get_mut(usize::from(slot)) {
            *paused_until = until;
        }
    }

    /// Returns the number of hosts, whether running or not.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns whether there are no hosts.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the host with this id.
    pub fn get(&self, id: &NodeId) -> Option<&Host> {
        self.all.get(slot(id)?)
    }

    /// Returns the host with this id.
    pub fn get_mut(&mut self, id: &NodeId) -> Option<&mut Host> {
        self.all.get_mut(slot(id)?)
    }

    /// Returns the host in a slot.
    pub fn at(&self, slot: usize) -> Option<&Host> {
        self.all.get(slot)
    }

    /// Returns the host in a slot.
    pub fn at_mut(&mut self, slot: usize) -> Option<&mut Host> {
        self.all.get_mut(slot)
    }

    /// Returns all hosts.
    pub fn values(&self) -> impl Iterator<Item = &Host> {
        self.all.iter()
    }

    /// Returns all hosts.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Host> {
        self.all.iter_mut()
    }
}

impl Index<&NodeId> for Hosts {
    type Output = Host;

    fn index(&self, id: &NodeId) -> &Host {
        self.get(id).expect("the host was added")
    }
}

impl IndexMut<&NodeId> for Hosts {
    fn index_mut(&mut self, id: &NodeId) -> &mut Host {
        self.get_mut(id).expect("the host was added")
    }
}

/// Returns the node id of the host in slot `index`.
pub const fn node(index: u16) -> NodeId {
    let [high, low] = index.to_be_bytes();
    if index < SMALL {
        return NodeId::from_bytes([low + 1; 32]);
    }
    let mut key = [0; 32];
    (key[0], key[1], key[2]) = (LARGE, high, low);
    NodeId::from_bytes(key)
}

/// Returns the slot of the host with this id. The inverse of [`node`].
pub fn slot(id: &NodeId) -> Option<usize> {
    let key = id.as_bytes();
    match key[0] {
        LARGE => Some(usize::from(u16::from_be_bytes([key[1], key[2]]))),
        small => usize::from(small).checked_sub(1),
    }
}

/// Slots below this number have ids that repeat a single byte, which makes event logs easy to read.
const SMALL: u16 = 254;
/// First byte of all other ids. It is the largest byte, so that ids sort by slot.
const LARGE: u8 = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_the_inverse_of_ids() {
        for index in [0, 1, 252, 253, 254, 255, 256, 999, 65_535] {
            assert_eq!(slot(&node(index)), Some(usize::from(index)), "{index}");
        }
        assert!((0..1_000).is_sorted_by_key(node));
    }
}
