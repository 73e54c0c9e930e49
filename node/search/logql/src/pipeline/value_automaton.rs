//! Finds the class of a value while reading it in parts. The store can then test a column of text without printing its
//! values.

use std::fmt;

use logmesh_base::rows::Automaton;
use logmesh_template::regexes::translate_regex;
use regex_automata::dfa::dense::DFA;
use regex_automata::dfa::{Automaton as _, StartKind};
use regex_automata::util::primitives::StateID;
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};

use crate::ast::{LabelFilter, LineFilter, LineOp, LinePattern, MatchOp};
use crate::ip::IpRange;

/// Runs the expressions of all tests at once, and decodes simple escapes. The low bits of a state are a [`Mode`], and the
/// others the state of the expressions.
#[derive(Clone)]
pub(super) struct ValueAutomaton {
    dfa: DFA<Vec<u32>>,
    start: StateID,
    has_escapes: bool,
}

/// The position within a value.
type Mode = u32;

impl ValueAutomaton {
    /// Returns the automaton for some expressions, or `None` if it would be too large.
    pub(super) fn new(expressions: &[String], has_escapes: bool) -> Option<Self> {
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .start_kind(StartKind::Anchored)
            .accelerate(false)
            .dfa_size_limit(Some(BYTES_MAX))
            .determinize_size_limit(Some(BYTES_MAX));
        let limit = regex_automata::nfa::thompson::Config::new().nfa_size_limit(Some(BYTES_MAX));
        let dfa = DFA::builder().configure(config).thompson(limit).build_many(expressions).ok()?;
        let start = dfa.start_state(&start::Config::new().anchored(Anchored::Yes)).ok()?;
        Some(Self { dfa, start, has_escapes })
    }
}

impl Automaton for ValueAutomaton {
    fn start(&self) -> u32 {
        self.start.as_u32() << MODE_BITS | EMPTY
    }

    fn read(&self, state: u32, text: &[u8]) -> u32 {
        if matches!(state, DEAD | UNKNOWN) {
            return state;
        }
        let (mut mode, mut id) = (state & !(!0 << MODE_BITS), StateID::new_unchecked(state as usize >> MODE_BITS));
        for byte in text {
            let decoded = match (mode, *byte) {
                (EMPTY | INSIDE, b'\\') if self.has_escapes => {
                    mode = ESCAPED;
                    continue;
                }
                (EMPTY | INSIDE, byte) | (_, byte @ (b'"' | b'\\' | b'/')) => byte,
                (_, b'n') => b'\n',
                (_, b'r') => b'\r',
                (_, b't') => b'\t',
                _ => return UNKNOWN,
            };
            (mode, id) = (INSIDE, self.dfa.next_state(id, decoded));
            if self.dfa.is_dead_state(id) {
                return DEAD;
            }
        }
        id.as_u32() << MODE_BITS | mode
    }

    fn matches(&self, state: u32) -> bool {
        state != UNKNOWN
    }

    fn states_end(&self) -> u32 {
        ((self.dfa.memory_usage() / size_of::<u32>()) as u32) << MODE_BITS
    }
}

impl fmt::Debug for ValueAutomaton {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueAutomaton").field("bytes", &self.dfa.memory_usage()).finish_non_exhaustive()
    }
}

/// Returns expressions for whole values that together decide these tests. Returns `None` if a test is not about text.
pub(crate) fn expressions(labels: &[LabelFilter], lines: &[LineFilter]) -> Option<Vec<String>> {
    let labels = labels.iter().map(|test| match test {
        LabelFilter::Text(matcher) => match matcher.op {
            MatchOp::Equal | MatchOp::NotEqual => Some(regex::escape(&matcher.value)),
            MatchOp::Match | MatchOp::NotMatch => translate_regex(&matcher.value).ok(),
        },
        LabelFilter::Ip { pattern, .. } => IpRange::new(pattern).ok()?.expression(),
        _ => None,
    });
    let lines = lines.iter().flat_map(|test| test.alternatives.iter().map(|pattern| (test.op, pattern)));
    let lines = lines.map(|(op, pattern)| match (op, pattern) {
        (LineOp::Contains | LineOp::NotContains, LinePattern::Text(text)) => {
            Some(format!("(?s).*{}.*", regex::escape(text)))
        }
        (LineOp::Match | LineOp::NotMatch, LinePattern::Text(regex)) => {
            Some(format!("(?s).*(?:{}).*", translate_regex(regex).ok()?))
        }
        _ => None,
    });
    labels.chain(lines).map(|expression| Some(format!("(?:{})\\z", expression?))).collect()
}

const MODE_BITS: u32 = 2;
/// Nothing was read. Parsers treat empty values specially.
const EMPTY: Mode = 0;
const INSIDE: Mode = 1;
/// The last byte began an escape.
const ESCAPED: Mode = 2;
/// The state after an escape that is not decoded. Its expressions are in their dead state, which is 0.
const UNKNOWN: u32 = 3;
/// The state in which no expression can match any more.
const DEAD: u32 = INSIDE;
/// Maximum size of an automaton, and of the memory to build it. Building one of this size takes about a millisecond.
const BYTES_MAX: usize = 256 << 10;
