//! A regular expression engine whose searches can be cancelled.
//!
//! Searches of the `regex` crate cannot be cancelled, and they take time proportional to the length of the text times
//! the number of states: `[ab]*a[ab]{1000}c` occupies a thread for many seconds on a line of 256 KiB. Searches that
//! could take that long run here instead.
//!
//! First, a lazy DFA searches the text. This is fast for most expressions, but the DFA gives up if it has to create new
//! states too often. If it gives up, or if the groups of a match are needed, a Pike VM searches the text (R. Cox,
//! "Regular Expression Matching: the Virtual Machine Approach", 2009, "Pike's implementation"). The Pike VM is slower
//! for most texts, but it finds the same matches and checks for cancellation.

use regex_automata::Input;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;
use regex_automata::util::syntax;

use super::{REGEX_BYTES_MAX, REGEX_NESTING_MAX};
use crate::interrupt::Interrupt;

/// Maximum work of a search that cannot be cancelled: the number of states times the bytes of the text. Such a search
/// takes at most about half a second.
pub(super) const WORK_MAX: usize = 16 << 20;
/// Maximum number of positions that a search stores: the start and end of each group, for each state of the expression.
const MEMORY_MAX: usize = 4 << 20;
/// Maximum size of the lazy DFA's cache. After the cache has been cleared `LAZY_CLEARS_MAX` times, the DFA gives up if
/// it processes fewer than `LAZY_BYTES_PER_STATE` bytes per new state.
const LAZY_BYTES_MAX: usize = 2 << 20;
const LAZY_CLEARS_MAX: usize = 2;
const LAZY_BYTES_PER_STATE: usize = 10;
/// Number of states to process between checks for cancellation.
const CHECK_INTERVAL: u32 = 1 << 12;

/// A regular expression whose searches can be cancelled.
#[derive(Clone, Debug)]
pub(super) struct Interruptible {
    nfa: NFA,
    /// `None` if the expression is not supported by the lazy DFA.
    lazy: Option<DFA>,
    /// Whether the input is UTF-8 text. If so, a match must not end within a character.
    text: bool,
}

/// The start and end of each group of a match, or `None` for groups that did not take part.
pub(super) type Places = Vec<Option<usize>>;

impl Interruptible {
    /// Compiles an expression that the `regex` crate has already accepted. Fails only if the expression is close to the
    /// size limit. If `text` is true, the expression searches UTF-8 text, and the dot does not match newlines.
    /// Otherwise, it searches bytes, and the dot matches newlines.
    pub(super) fn new(pattern: &str, text: bool) -> Result<Self, String> {
        let syntax = syntax::Config::new().utf8(text).dot_matches_new_line(!text).nest_limit(REGEX_NESTING_MAX);
        let config = NFA::config().utf8(text).nfa_size_limit(Some(REGEX_BYTES_MAX));
        let nfa = NFA::compiler().syntax(syntax).configure(config).build(pattern).map_err(|error| error.to_string())?;
        if nfa.states().len().saturating_mul(nfa.group_info().slot_len()) > MEMORY_MAX {
            return Err("too many groups for its size".to_owned());
        }
        let lazy = DFA::config()
            .cache_capacity(LAZY_BYTES_MAX)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(LAZY_CLEARS_MAX))
            .minimum_bytes_per_state(Some(LAZY_BYTES_PER_STATE));
        let lazy = DFA::builder().configure(lazy).build_from_nfa(nfa.clone()).ok();
        Ok(Self { nfa, lazy, text })
    }

    pub(super) fn nfa(&self) -> &NFA {
        &self.nfa
    }

    /// Returns whether the `regex` crate could take too long to search a text of this many bytes.
    #[inline]
    pub(super) fn is_needed(&self, bytes: usize) -> bool {
        self.nfa.states().len().saturating_mul(bytes) > WORK_MAX
    }

    /// Returns whether the text contains a match. Returns false after a cancellation.
    pub(super) fn is_match(&self, text: &[u8]) -> bool {
        self.search_lazily(text, 0).unwrap_or_else(|| Search::new(&self.nfa, text, 0).run(0).is_some())
    }

    /// Searches with the lazy DFA for a match at or after `start`. Returns `None` if it gives up.
    fn search_lazily(&self, text: &[u8], start: usize) -> Option<bool> {
        let lazy = self.lazy.as_ref()?;
        let input = Input::new(text).range(start..).earliest(true);
        lazy.try_search_fwd(&mut lazy.create_cache(), &input).ok().map(|found| found.is_some())
    }

    /// Returns the first match at or after `start`. Returns `None` after a cancellation.
    pub(super) fn find_at(&self, text: &[u8], mut start: usize) -> Option<Places> {
        if self.search_lazily(text, start) == Some(false) {
            return None;
        }
        let slots = self.nfa.group_info().slot_len();
        loop {
            let places = Search::new(&self.nfa, text, slots).run(start)?;
            let places: Places = places.into_iter().map(|place| Some(place).filter(|place| *place != NONE)).collect();
            let (from, to) = (places[0]?, places[1]?);
            let splits = |at: usize| text.get(at).is_some_and(|byte| (0x80..0xc0).contains(byte));
            if !(self.text && from == to && splits(from)) {
                return Some(places);
            }
            start = from + 1;
        }
    }
}

/// The state of the Pike VM for one search.
struct Search<'s> {
    nfa: &'s NFA,
    text: &'s [u8],
    slots: usize,
    /// The states to follow without consuming a byte.
    stack: Vec<Frame>,
    /// The group positions of the Pike VM's current thread. Kept to reuse the allocation.
    carried: Vec<usize>,
    /// States until the next check for cancellation.
    until_check: u32,
    is_cancelled: bool,
}

enum Frame {
    Explore(StateID),
    Restore(usize, usize),
}

/// The position of a group that did not take part in the match.
const NONE: usize = usize::MAX;

/// The active states in order of preference, with the group positions of each.
struct Threads {
    order: Vec<StateID>,
    /// The index in `order` of each active state. The entries of inactive states are outdated, so readers must check
    /// that `order` contains the state at this index.
    places: Vec<u32>,
    memory: Vec<usize>,
}

impl Threads {
    fn new(states: usize, slots: usize) -> Self {
        Self { order: Vec::new(), places: vec![0; states], memory: vec![NONE; states * slots] }
    }

    /// Adds a state. Returns false if it is already active.
    fn insert(&mut self, state: StateID) -> bool {
        let place = self.places[state.as_usize()] as usize;
        if self.order.get(place) == Some(&state) {
            return false;
        }
        self.places[state.as_usize()] = u32::try_from(self.order.len()).expect("states are numbered in 31 bits");
        self.order.push(state);
        true
    }
}

impl<'s> Search<'s> {
    fn new(nfa: &'s NFA, text: &'s [u8], slots: usize) -> Self {
        Self {
            nfa,
            text,
            slots,
            stack: Vec::new(),
            carried: Vec::new(),
            until_check: CHECK_INTERVAL,
            is_cancelled: false,
        }
    }

    /// Returns the group positions of the first match at or after `start`. If no positions are needed, stops at the end
    /// of any match and returns an empty list.
    fn run(&mut self, start: usize) -> Option<Vec<usize>> {
        let states = self.nfa.states().len();
        let (mut now, mut next) = (Threads::new(states, self.slots), Threads::new(states, self.slots));
        let mut found = None;
        let mut fresh = vec![NONE; self.slots];
        for at in start..=self.text.len() {
            if found.is_none() {
                self.follow(self.nfa.start_anchored(), at, &mut fresh, &mut now);
            }
            if now.order.is_empty() && found.is_some() {
                break;
            }
            if let Some(places) = self.step(at, &now, &mut next) {
                found = Some(places);
                if self.slots == 0 {
                    break;
                }
            }
            if self.is_cancelled {
                return None;
            }
            std::mem::swap(&mut now, &mut next);
            next.order.clear();
        }
        found
    }

    /// Consumes the byte at `at` in all states. If a match ends before this byte, returns the match and drops all less
    /// preferred states.
    fn step(&mut self, at: usize, now: &Threads, next: &mut Threads) -> Option<Vec<usize>> {
        let byte = self.text.get(at).copied();
        for state in &now.order {
            let memory = &now.memory[state.as_usize() * self.slots..][..self.slots];
            let to = match (self.nfa.state(*state), byte) {
                (State::Match { .. }, _) => return Some(memory.to_vec()),
                (State::ByteRange { trans }, Some(byte)) => trans.matches_byte(byte).then_some(trans.next),
                (State::Sparse(transitions), Some(byte)) => transitions.matches_byte(byte),
                (State::Dense(transitions), Some(byte)) => transitions.matches_byte(byte),
                _ => None,
            };
            if let Some(to) = to {
                let mut carried = std::mem::take(&mut self.carried);
                carried.clear();
                carried.extend_from_slice(memory);
                self.follow(to, at + 1, &mut carried, next);
                self.carried = carried;
            }
            if self.is_cancelled {
                return None;
            }
        }
        None
    }

    /// Adds `state` and all states that can be reached from it without consuming a byte.
    fn follow(&mut self, state: StateID, at: usize, memory: &mut [usize], threads: &mut Threads) {
        self.stack.push(Frame::Explore(state));
        while let Some(frame) = self.stack.pop() {
            match frame {
                Frame::Restore(slot, place) => memory[slot] = place,
                Frame::Explore(state) => self.explore(state, at, memory, threads),
            }
        }
    }

    fn explore(&mut self, mut state: StateID, at: usize, memory: &mut [usize], threads: &mut Threads) {
        while threads.insert(state) {
            self.check_cancelled();
            match self.nfa.state(state) {
                State::ByteRange { .. } | State::Sparse(_) | State::Dense(_) | State::Match { .. } | State::Fail => {
                    threads.memory[state.as_usize() * self.slots..][..self.slots].copy_from_slice(memory);
                    return;
                }
                State::Look { look, next } => {
                    if !self.nfa.look_matcher().matches(*look, self.text, at) {
                        return;
                    }
                    state = *next;
                }
                State::Union { alternates } => {
                    let Some((first, others)) = alternates.split_first() else { return };
                    self.stack.extend(others.iter().rev().map(|other| Frame::Explore(*other)));
                    state = *first;
                }
                State::BinaryUnion { alt1, alt2 } => {
                    self.stack.push(Frame::Explore(*alt2));
                    state = *alt1;
                }
                State::Capture { next, slot, .. } => {
                    if let Some(place) = memory.get_mut(slot.as_usize()) {
                        self.stack.push(Frame::Restore(slot.as_usize(), std::mem::replace(place, at)));
                    }
                    state = *next;
                }
            }
        }
    }

    fn check_cancelled(&mut self) {
        self.until_check -= 1;
        if self.until_check == 0 {
            self.until_check = CHECK_INTERVAL;
            self.is_cancelled |= Interrupt::is_raised_here();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use proptest::prelude::{prop_assert_eq, proptest};
    use regex::{Regex, RegexBuilder};

    use super::*;

    fn places(regex: &Regex, text: &str, start: usize) -> Option<Places> {
        let captures = regex.captures_at(text, start)?;
        Some(
            captures
                .iter()
                .flat_map(|group| [group.map(|group| group.start()), group.map(|group| group.end())])
                .collect(),
        )
    }

    fn check(pattern: &str, text: &str) {
        let regex = Regex::new(pattern).unwrap();
        let interruptible = Interruptible::new(pattern, true).unwrap();
        for start in (0..=text.len()).filter(|start| text.is_char_boundary(*start)) {
            assert_eq!(
                interruptible.find_at(text.as_bytes(), start),
                places(&regex, text, start),
                "{pattern} {text} {start}"
            );
        }
        let vm = Search::new(&interruptible.nfa, text.as_bytes(), 0).run(0).is_some();
        assert_eq!([interruptible.is_match(text.as_bytes()), vm], [regex.is_match(text); 2], "{pattern} {text}");
    }

    #[test]
    fn matches_equal_those_of_the_regex_crate() {
        for pattern in [
            "a|ab",
            "ab|a",
            "(a*)(a*)",
            "(a*?)(a*)",
            "(?:(a)|b)*",
            "a*",
            "",
            "^a",
            "a$",
            r"(?-u:\b)a+(?-u:\b)",
            "(é)|(a)",
            "(?m)^(.*)$",
            "(?s).",
            ".+b",
            "(a|b)+?b",
            "[^a]",
            r"\pL+",
            "(x+x+)+y",
            "(?i)AB",
            "^$",
            "a{2,3}",
            "(a?){3}",
        ] {
            for text in ["", "a", "ab", "aab", "é", "aéb", "xxxx", "b\na\n", "AbaB aaa", "\n"] {
                check(pattern, text);
            }
        }
    }

    proptest! {
        #[test]
        fn random_matches_equal_those_of_the_regex_crate(pattern in "[ab.é()|*+?^$]{0,8}", text in "[abé\n]{0,10}") {
            if Regex::new(&pattern).is_ok() {
                check(&pattern, &text);
            }
        }

        #[test]
        fn random_matches_in_bytes_equal_those_of_the_regex_crate(pattern in "[ab.()|*+?^$]{0,8}", text in proptest::collection::vec(97u8..=130, 0..10)) {
            let quick = regex::bytes::RegexBuilder::new(&pattern).dot_matches_new_line(true).build();
            if let Ok(regex) = quick {
                prop_assert_eq!(Interruptible::new(&pattern, false).unwrap().is_match(&text), regex.is_match(&text));
            }
        }
    }

    /// An expression that takes the `regex` crate many seconds on a long line, because a match may begin at every byte.
    const SLOW_EXPRESSION: &str = "[xy]*x[xy]{1000}z";

    /// Returns a pseudorandom line of the letters x and y.
    fn noise(bytes: usize) -> String {
        let mut noise = 1u32;
        let mut letter = || {
            noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if noise >> 31 == 0 { 'x' } else { 'y' }
        };
        (0..bytes).map(|_| letter()).collect()
    }

    #[test]
    fn a_cancelled_search_ends_immediately() {
        let interruptible = Interruptible::new(SLOW_EXPRESSION, true).unwrap();
        let line = noise(256 << 10);
        assert!(interruptible.is_needed(line.len()));
        let begun = Instant::now();
        assert_eq!(interruptible.search_lazily(line.as_bytes(), 0), None, "the lazy DFA must give up");
        println!("the lazy DFA gave up after {:?}", begun.elapsed());
        let interrupt = Interrupt::default();
        let raiser = interrupt.clone();
        let begun = Instant::now();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                std::thread::sleep(Duration::from_millis(100));
                raiser.raise();
            });
            assert!(!interrupt.within(|| interruptible.is_match(line.as_bytes())));
        });
        println!("the search ended after {:?}", begun.elapsed());
        assert!(begun.elapsed() < Duration::from_secs(5), "took too long: {:?}", begun.elapsed());
    }

    #[test]
    fn searches_without_cancellation_are_short() {
        let regex = RegexBuilder::new(SLOW_EXPRESSION).build().unwrap();
        let interruptible = Interruptible::new(SLOW_EXPRESSION, true).unwrap();
        let mut bytes = 1;
        while !interruptible.is_needed(bytes * 2) {
            bytes *= 2;
        }
        let line = noise(bytes);
        let begun = Instant::now();
        assert!(!regex.is_match(&line));
        println!("{bytes} bytes in {:?}", begun.elapsed());
        assert!(begun.elapsed() < Duration::from_secs(5), "took too long: {:?}", begun.elapsed());
    }

    #[test]
    fn the_lazy_dfa_handles_usual_expressions_on_long_lines() {
        let interruptible =
            Interruptible::new(r"(?P<method>\w+) (?P<path>\S+) (?P<status>\d{3})|panic: .* at", true).unwrap();
        let line = "the quick brown fox jumps over the lazy dog, ".repeat(6_000);
        assert!(interruptible.is_needed(line.len()));
        assert_eq!(interruptible.search_lazily(line.as_bytes(), 0), Some(false));
    }

    #[test]
    fn large_expressions_with_many_groups_are_rejected() {
        let pattern = format!("(?:{}){{200}}", "(a)".repeat(60));
        assert!(Interruptible::new(&pattern, true).is_err());
    }
}
