//! Steps the threads of an expression by one byte, as a Pike VM does, and reports where each thread comes from.

use std::collections::HashSet;

use foldhash::fast::RandomState;
use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::primitives::StateID;

/// A compiled expression, and the groups that are needed.
#[derive(Debug)]
pub(super) struct Program {
    nfa: NFA,
    /// The needed groups. The one with the index `n` has the tags `2n` and `2n + 1`.
    groups: Vec<usize>,
    /// Whether a thread that enters a group is sure to match, so that all less preferred threads can end.
    commits: bool,
}

/// The threads between two bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Threads {
    /// The state of each thread, the most preferred first. A thread that has matched is the last.
    pub(super) states: Vec<StateID>,
    /// Whether a match can still begin.
    pub(super) searches: bool,
    pub(super) context: Context,
}

/// The kind of the previous byte, as far as the expression depends on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Context {
    #[default]
    Start,
    Word,
    Newline,
    Other,
}

/// The origin of a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Source {
    /// The index of the thread before the byte, or [`FRESH`].
    pub(super) parent: u8,
    /// One bit for each tag that gets the position of the byte.
    pub(super) tags: u64,
}

impl Program {
    /// Returns the program, or `None` if it has too many groups or needs more context than one byte.
    pub(super) fn new(nfa: NFA, groups: Vec<usize>, commits: bool) -> Option<Self> {
        let is_supported = groups.len() <= GROUPS_MAX && !nfa.look_set_any().contains_word_unicode();
        is_supported.then_some(Self { nfa, groups, commits })
    }

    /// Returns the number of tags.
    pub(super) fn width(&self) -> usize {
        2 * self.groups.len()
    }

    pub(super) fn is_match(&self, state: StateID) -> bool {
        matches!(self.nfa.state(state), State::Match { .. })
    }

    /// Returns the class of a byte, a number below 512. Bytes of the same class have the same transitions.
    pub(super) fn class(&self, byte: u8) -> usize {
        usize::from(self.nfa.byte_classes().get(byte)) * 2 + usize::from(continues_character(byte))
    }

    /// Returns the bytes with the class of `byte`.
    pub(super) fn alike(&self, byte: u8) -> impl Iterator<Item = u8> {
        let class = self.class(byte);
        (0..=u8::MAX).filter(move |other| self.class(*other) == class)
    }

    /// Returns the context after a byte, or at the start of the line.
    pub(super) fn context(&self, before: Option<u8>) -> Context {
        let looks = self.nfa.look_set_any();
        match before {
            None => Context::Start,
            Some(b'\n') if looks.contains_anchor_line() => Context::Newline,
            Some(byte) if looks.contains_word() && (byte.is_ascii_alphanumeric() || byte == b'_') => Context::Word,
            Some(_) => Context::Other,
        }
    }

    /// Returns the threads after a byte or the end of the line, and their sources. Returns `None` if there are too many,
    /// or if `work_left` is used up.
    pub(super) fn step(
        &self,
        threads: &Threads,
        byte: Option<u8>,
        work_left: &mut usize,
    ) -> Option<(Threads, Vec<Source>)> {
        let before = [None, Some(b'a'), Some(b'\n'), Some(b' ')][threads.context as usize];
        let around: Vec<u8> = before.into_iter().chain(byte).collect();
        let holds = |look| self.nfa.look_matcher().matches(look, &around, usize::from(before.is_some()));
        // The top of the stack is the most preferred.
        let begins = threads.searches && !byte.is_some_and(continues_character);
        let fresh = begins.then_some((self.nfa.start_anchored(), FRESH));
        let old = threads.states.iter().enumerate().rev().map(|(parent, state)| (*state, parent as u8));
        let mut stack: Vec<_> =
            fresh.into_iter().chain(old).map(|(state, parent)| (state, Source { parent, tags: 0 })).collect();
        let searches = threads.searches && byte.is_some() && !self.nfa.is_always_start_anchored();
        let mut next = Threads { states: Vec::new(), searches, context: self.context(byte) };
        let (mut sources, mut visited) = (Vec::new(), HashSet::<_, RandomState>::default());
        while let Some((state, source)) = stack.pop() {
            *work_left = work_left.checked_sub(1)?;
            if !visited.insert(state) {
                continue;
            }
            let mut target = None;
            match self.nfa.state(state) {
                State::ByteRange { trans } => {
                    target = byte.filter(|byte| trans.matches_byte(*byte)).map(|_| trans.next)
                }
                State::Sparse(sparse) => target = byte.and_then(|byte| sparse.matches_byte(byte)),
                State::Dense(dense) => target = byte.and_then(|byte| dense.matches_byte(byte)),
                State::Look { look, next } => stack.extend(holds(*look).then_some((*next, source))),
                State::Union { alternates } => stack.extend(alternates.iter().rev().map(|state| (*state, source))),
                State::BinaryUnion { alt1, alt2 } => stack.extend([(*alt2, source), (*alt1, source)]),
                State::Capture { next, slot, .. } => {
                    if self.commits && slot.as_usize().is_multiple_of(2) {
                        stack.clear();
                    }
                    stack.push((*next, Source { tags: source.tags | self.tag(slot.as_usize()), ..source }));
                }
                State::Fail => {}
                State::Match { .. } => {
                    stack.clear();
                    (target, next.searches) = (Some(state), false);
                }
            }
            if let Some(target) = target.filter(|target| !next.states.contains(target)) {
                next.states.push(target);
                sources.push(source);
                if sources.len() > THREADS_MAX {
                    return None;
                }
            }
        }
        Some((next, sources))
    }

    /// Returns the bit of the tag for a slot of the expression, or 0 if its group is not needed.
    fn tag(&self, slot: usize) -> u64 {
        self.groups.iter().position(|group| *group == slot / 2).map_or(0, |at| 1 << (2 * at + slot % 2))
    }
}

/// Returns whether a byte of UTF-8 is not the first of its character. No match begins there.
fn continues_character(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// The parent of a thread that begins a match.
pub(super) const FRESH: u8 = u8::MAX;

/// Maximum needed groups. Their tags are the bits of a word.
const GROUPS_MAX: usize = 32;
/// Maximum threads of a state.
const THREADS_MAX: usize = 64;
