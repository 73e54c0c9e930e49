//! The order of fields: finds the usual one, and encodes the order of rows that have another.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hashbrown::HashTable;
use logmesh_base::varint::{put_u64, take_u64};

use crate::bytes::hash;
use crate::error::BlockError;

/// Counts which members of an object follow each other.
#[derive(Default)]
pub(super) struct Successions {
    /// How often each member was observed.
    observed: Vec<u32>,
    /// Pairs of members, and how often the second followed the first.
    pairs: HashTable<([u16; 2], u32)>,
}

impl Successions {
    /// Notes that `next` follows `previous`, or is the first member of its object.
    #[inline]
    pub(super) fn add(&mut self, previous: Option<u16>, next: u16) {
        let is_known = |member: u16| self.observed.get(usize::from(member)).is_some_and(|count| *count >= OBSERVATIONS);
        if !is_known(next) || !previous.is_none_or(is_known) {
            self.observe(previous, next);
        }
    }

    fn observe(&mut self, previous: Option<u16>, next: u16) {
        self.observed.resize(self.observed.len().max(usize::from(next) + 1), 0);
        self.observed[usize::from(next)] += 1;
        let Some(pair) = previous.map(|previous| [previous, next]) else { return };
        let entry = self.pairs.entry(hash_of(pair), |(other, _)| *other == pair, |(pair, _)| hash_of(*pair));
        entry.or_insert((pair, 0)).get_mut().1 += 1;
    }

    /// Returns the members from 0 to `count` in an order that most rows have. Each is the one with the least share of
    /// predecessors among the remaining ones. Rows in a random order have little effect, because opposite pairs cancel out.
    pub(super) fn usual_order(&self, count: usize) -> Vec<usize> {
        let (mut waiting, mut successors) = (vec![0u64; count], vec![Vec::new(); count]);
        for ([previous, next], times) in &self.pairs {
            let opposite = self.pairs.find(hash_of([*next, *previous]), |(pair, _)| *pair == [*next, *previous]);
            let weight = u64::from(times.saturating_sub(opposite.map_or(0, |(_, times)| *times)));
            waiting[usize::from(*next)] += weight;
            successors[usize::from(*previous)].extend((weight > 0).then_some((usize::from(*next), weight)));
        }
        let observed = |member: usize| u64::from(self.observed.get(member).map_or(1, |count| *count).max(1));
        let candidate = |member: usize, waiting: u64| Reverse(((waiting << 16) / observed(member), member));
        let mut candidates: BinaryHeap<_> = (0..count).map(|member| candidate(member, waiting[member])).collect();
        let (mut order, mut is_placed) = (Vec::with_capacity(count), vec![false; count]);
        while let Some(Reverse((_, member))) = candidates.pop() {
            if std::mem::replace(&mut is_placed[member], true) {
                continue;
            }
            order.push(member);
            for (next, weight) in &successors[member] {
                waiting[*next] -= weight;
                candidates.push(candidate(*next, waiting[*next]));
            }
        }
        order
    }
}

fn hash_of([previous, next]: [u16; 2]) -> u64 {
    hash(&(u32::from(previous) << 16 | u32::from(next)).to_le_bytes(), 0)
}

/// Appends the order of a row's fields. A reader starts with these fields in ascending order, and repeatedly skips a number
/// of them and takes the next one. After the last field, it continues with the first that is left. Zeros at the end are
/// not stored. `left` is a buffer.
pub(super) fn put_order(fields: &[u16], left: &mut Vec<u16>, out: &mut Vec<u8>) {
    left.clear();
    left.extend_from_slice(fields);
    left.sort_unstable();
    let (mut at, mut end) = (0, out.len());
    for field in fields {
        let place = left.iter().take_while(|other| *other != field).count();
        let skipped = if place >= at { place - at } else { place + left.len() - at };
        put_u64(out, skipped as u64);
        end = if skipped > 0 { out.len() } else { end };
        left.remove(place);
        at = if place == left.len() { 0 } else { place };
    }
    out.truncate(end);
}

/// Gives `items`, which belong to ascending fields, the order that [`put_order`] wrote. `left` is a buffer.
pub(super) fn apply_order<T: Copy>(mut order: &[u8], items: &mut [T], left: &mut Vec<T>) -> Result<(), BlockError> {
    left.clear();
    left.extend_from_slice(items);
    let mut at = 0;
    for item in items {
        let skipped = if order.is_empty() { 0 } else { take_u64(&mut order)? };
        if skipped >= left.len() as u64 {
            return Err(BlockError::Damaged);
        }
        at += skipped as usize;
        at -= if at >= left.len() { left.len() } else { 0 };
        *item = left.remove(at);
    }
    Ok(())
}

/// Number of times that a member is observed, unless it follows a rarer one. A guess.
const OBSERVATIONS: u32 = 1024;

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn an_order_is_restored(fields in (0u16..300).prop_flat_map(|len| Just(Vec::from_iter(0..len)).prop_shuffle())) {
            let (mut order, mut restored) = (Vec::new(), Vec::from_iter(0..fields.len() as u16));
            put_order(&fields, &mut Vec::new(), &mut order);
            prop_assert_eq!(order.is_empty(), fields.is_sorted());
            apply_order(&order, &mut restored, &mut Vec::new()).unwrap();
            prop_assert_eq!(restored, fields);
        }
    }
}
