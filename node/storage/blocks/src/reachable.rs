//! Finds out whether all values that a column can have affect an automaton alike, so that they need not be read.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use logmesh_base::captures::Hole;
use logmesh_base::rows::Automaton;

use crate::bytes::hash;

/// Remembers the states that the values of holes can lead to.
pub(crate) struct Reachable<'b> {
    automaton: &'b dyn Automaton,
    /// The states whose transitions were needed, in ascending order, each with the next state for each byte.
    transitions: Vec<(u32, Box<[u32; 256]>)>,
    /// The known states that no byte changes.
    finals: Vec<u32>,
    known: HashTable<Known>,
    seed: u64,
}

/// The states after the values of a hole.
struct Known {
    hashed: u64,
    start: (u32, Hole),
    /// Empty if there are more than [`STATES_MAX`].
    ends: Vec<u32>,
}

impl<'b> Reachable<'b> {
    pub(crate) fn new(automaton: &'b dyn Automaton) -> Self {
        let seed = RandomState::new().hash_one(0);
        Self { automaton, transitions: Vec::new(), finals: Vec::new(), known: HashTable::new(), seed }
    }

    /// Returns true if it is known that no text changes this state.
    pub(crate) fn is_final(&self, state: u32) -> bool {
        self.finals.contains(&state)
    }

    /// Returns a state that can stand for the one after any value of the hole, because all of them have the same `effect`.
    pub(crate) fn stand_in(&mut self, state: u32, hole: &Hole, effect: impl Fn(u32) -> u32) -> Option<u32> {
        if self.is_final(state) {
            return Some(state);
        }
        let longest = if hole.longest > COUNTED_BYTES_MAX { u32::MAX } else { hole.longest };
        let hole = Hole { shortest: hole.shortest.min(COUNTED_BYTES_MAX), longest, ..*hole };
        let words = [u64::from(state), u64::from(hole.shortest) << 32 | u64::from(longest)];
        let hashed = words.iter().chain(&hole.bytes).fold(self.seed, |seed, word| hash(&word.to_le_bytes(), seed));
        let is_same = |known: &Known| known.start == (state, hole);
        let known = match self.known.find(hashed, is_same) {
            Some(known) => known,
            None => {
                let known = Known { hashed, start: (state, hole), ends: self.ends(state, &hole).unwrap_or_default() };
                self.known.insert_unique(hashed, known, |known| known.hashed).into_mut()
            }
        };
        let (first, others) = known.ends.split_first()?;
        let expected = others.first().map(|_| effect(*first));
        others.iter().all(|other| Some(effect(*other)) == expected).then_some(*first)
    }

    /// Returns the states after the values of a hole, or `None` if there are too many.
    fn ends(&mut self, state: u32, hole: &Hole) -> Option<Vec<u32>> {
        let mut states = vec![state];
        for _ in 0..hole.shortest {
            let mut next = Vec::new();
            states.iter().try_for_each(|state| self.step(*state, hole, &mut next))?;
            if next == states {
                break;
            }
            states = next;
        }
        let mut done = 0;
        for _ in hole.shortest..hole.longest {
            let new = std::mem::replace(&mut done, states.len())..states.len();
            if new.is_empty() {
                break;
            }
            new.into_iter().try_for_each(|at| self.step(states[at], hole, &mut states))?;
        }
        Some(states)
    }

    /// Adds the states after one byte of the hole to `states`. Returns `None` if there are too many.
    fn step(&mut self, state: u32, hole: &Hole, states: &mut Vec<u32>) -> Option<()> {
        let at = self.transitions.binary_search_by_key(&state, |(state, _)| *state).unwrap_or_else(|at| {
            let next = Box::new(std::array::from_fn(|byte| self.automaton.read(state, &[byte as u8])));
            self.finals.extend(next.iter().all(|next| *next == state).then_some(state));
            self.transitions.insert(at, (state, next));
            at
        });
        let mut previous = None;
        for (mut bits, next) in hole.bytes.into_iter().zip(self.transitions[at].1.as_chunks::<64>().0) {
            while bits != 0 {
                let next = next[bits.trailing_zeros() as usize];
                if previous.replace(next) != Some(next) && !states.contains(&next) {
                    states.push(next);
                }
                bits &= bits - 1;
            }
        }
        (states.len() <= STATES_MAX).then_some(())
    }
}

/// A column that can lead to more states is read without further examination. A guess.
const STATES_MAX: usize = 24;
/// Maximum length up to which the bytes of a value are counted. Longer values are treated as if they had any length.
const COUNTED_BYTES_MAX: u32 = 40;
