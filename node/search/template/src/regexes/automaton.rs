//! Regular expressions as automata that can read a line in parts. The store runs them over the columns of sealed lines,
//! without rebuilding the lines.

use std::fmt;

use logmesh_base::rows::Automaton;
use regex_automata::Anchored;
use regex_automata::dfa::Automaton as _;
use regex_automata::dfa::dense::DFA;
use regex_automata::nfa::thompson::NFA;
use regex_automata::util::primitives::StateID;
use regex_automata::util::start;

/// A deterministic automaton for an expression that may match anywhere in a line.
#[derive(Clone)]
pub struct LineAutomaton {
    dfa: DFA<Vec<u32>>,
    start: StateID,
}

impl LineAutomaton {
    /// Returns the automaton, or `None` if it would be too large.
    pub fn new(nfa: &NFA) -> Option<Self> {
        let config = DFA::config()
            .start_kind(regex_automata::dfa::StartKind::Unanchored)
            .accelerate(false)
            .dfa_size_limit(Some(BYTES_MAX))
            .determinize_size_limit(Some(BYTES_MAX));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).ok()?;
        let start = dfa.start_state(&start::Config::new().anchored(Anchored::No)).ok()?;
        Some(Self { dfa, start })
    }
}

impl Automaton for LineAutomaton {
    fn start(&self) -> u32 {
        self.start.as_u32()
    }

    fn read(&self, state: u32, text: &[u8]) -> u32 {
        let mut state = id(state);
        for byte in text {
            // The result no longer changes once the line matches, or once it cannot match any more.
            if self.dfa.is_special_state(state) && (self.dfa.is_match_state(state) || self.dfa.is_dead_state(state)) {
                break;
            }
            state = self.dfa.next_state(state, *byte);
        }
        state.as_u32()
    }

    fn matches(&self, state: u32) -> bool {
        // A state matches if a match ended before the last byte that was read.
        let state = id(state);
        self.dfa.is_match_state(state) || self.dfa.is_match_state(self.dfa.next_eoi_state(state))
    }

    fn states_end(&self) -> u32 {
        (self.dfa.memory_usage() / size_of::<u32>()) as u32
    }
}

impl fmt::Debug for LineAutomaton {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LineAutomaton").field("bytes", &self.dfa.memory_usage()).finish_non_exhaustive()
    }
}

fn id(state: u32) -> StateID {
    StateID::new_unchecked(state as usize)
}

/// Maximum size of an automaton, and of the memory to build it. Building one of this size takes some milliseconds.
const BYTES_MAX: usize = 1 << 20;
