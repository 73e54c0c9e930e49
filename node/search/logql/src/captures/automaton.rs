//! A deterministic automaton that also finds groups. It is built while it reads.
//!
//! A state is the ordered list of the threads that a Pike VM would have. A transition tells for each new thread from which
//! old one it descends, and which tags it sets. A tag is the start or the end of a group (V. Laurikari, "NFAs with Tagged
//! Transitions", 2000). Reading only records the transitions. A pass backwards then finds the tags of a thread.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use logmesh_base::captures::ABSENT;

use super::program::{Context, FRESH, Program, Source, Threads};

/// The states and transitions that were needed so far, and the transitions of the last text.
#[derive(Debug)]
pub(super) struct Automaton {
    program: Arc<Program>,
    states: Vec<Threads>,
    state_ids: HashMap<Threads, u32, RandomState>,
    /// For each state, the transition for each byte, and at [`END`] the one for the end of the line. The low half of a
    /// transition is the next state, and the high half is its index in `actions`.
    table: Vec<[u32; END + 1]>,
    /// The source of each thread after a transition.
    actions: Vec<Vec<Source>>,
    action_ids: HashMap<Vec<Source>, u32, RandomState>,
    /// The first state in each [`Context`].
    starts: [Option<u32>; 4],
    work_left: usize,
    trace: Vec<Repeat>,
}

/// The same action for consecutive bytes.
#[derive(Debug)]
struct Repeat {
    action: u32,
    start: u32,
    end: u32,
}

impl Automaton {
    pub(super) fn new(program: Arc<Program>) -> Self {
        Self {
            program,
            states: vec![Threads::default(); OPEN as usize],
            state_ids: HashMap::default(),
            table: vec![[UNKNOWN; END + 1]; OPEN as usize],
            actions: vec![Vec::new()],
            action_ids: HashMap::default(),
            starts: [None; 4],
            work_left: WORK_MAX,
            trace: Vec::new(),
        }
    }

    pub(super) fn program(&self) -> &Program {
        &self.program
    }

    /// Returns the state in which a search begins after the byte `before`, or at the start of the line.
    pub(super) fn start(&mut self, before: Option<u8>) -> u32 {
        let context = self.program.context(before);
        if let Some(state) = self.starts[context as usize] {
            return state;
        }
        let state = self.state_id(Threads { states: Vec::new(), searches: true, context });
        *self.starts[context as usize].insert(state)
    }

    /// Returns the number of threads of a state.
    pub(super) fn threads(&self, state: u32) -> usize {
        if state == MATCHED { 1 } else { self.states[state as usize].states.len() }
    }

    /// Reads a text and returns the state after it.
    pub(super) fn run(&mut self, mut state: u32, text: &[u8], ends_line: bool) -> u32 {
        self.trace.clear();
        if text.len() > TEXT_BYTES_MAX && state >= OPEN {
            return GAVE_UP;
        }
        let mut at = 0;
        while state >= OPEN && (at < text.len() || at == text.len() && ends_line) {
            let (start, input) = (at, text.get(at).map_or(END, |byte| usize::from(*byte)));
            let mut transition = self.table[state as usize][input];
            if transition == UNKNOWN {
                transition = self.add_transition(state, input);
            }
            at += 1;
            if transition & STATE_MASK == state {
                // No byte waits for the result of the previous one here.
                let row = &self.table[state as usize];
                while at < text.len() && row[usize::from(text[at])] == transition {
                    at += 1;
                }
            }
            if transition > STATE_MASK {
                self.trace.push(Repeat { action: transition >> STATE_BITS, start: start as u32, end: at as u32 });
            }
            state = transition & STATE_MASK;
        }
        state
    }

    /// Writes the tags that a thread has set in the last text, which began at `position`. Returns the thread before this
    /// text from which it descends, if there is one.
    pub(super) fn trace_back(&self, mut thread: usize, position: u64, tags: &mut [u64]) -> Option<usize> {
        let mut known = 0;
        for repeat in self.trace.iter().rev() {
            let sources = &self.actions[repeat.action as usize];
            for at in (repeat.start..repeat.end).rev() {
                let source = sources[thread];
                let mut new = source.tags & !known;
                known |= new;
                while new != 0 {
                    tags[new.trailing_zeros() as usize] = position + u64::from(at);
                    new &= new - 1;
                }
                if source.parent == FRESH {
                    return None;
                }
                if std::mem::replace(&mut thread, usize::from(source.parent)) == thread {
                    break;
                }
            }
        }
        Some(thread)
    }

    /// Reads a text at `position` and returns the state after it. `tags` has the tags of each thread, and is updated.
    /// `spare` is a buffer.
    pub(super) fn advance(
        &mut self,
        (state, tags): (u32, &mut Vec<u64>),
        (text, ends_line): (&[u8], bool),
        position: u64,
        spare: &mut Vec<u64>,
    ) -> u32 {
        let state = self.run(state, text, ends_line);
        let (width, threads) = (self.program.width(), self.threads(state));
        if self.trace.is_empty() || width == 0 {
            tags.truncate(threads * width);
            return state;
        }
        spare.clear();
        spare.resize(threads * width, ABSENT);
        for (thread, new) in spare.chunks_exact_mut(width).enumerate() {
            let Some(parent) = self.trace_back(thread, position, new) else { continue };
            let inherited = new.iter_mut().zip(&tags[parent * width..]);
            inherited.filter(|(new, _)| **new == ABSENT).for_each(|(new, old)| *new = *old);
        }
        std::mem::swap(tags, spare);
        state
    }

    #[cold]
    fn add_transition(&mut self, state: u32, input: usize) -> u32 {
        let byte = u8::try_from(input).ok();
        let transition = match self.program.step(&self.states[state as usize], byte, &mut self.work_left) {
            Some((threads, sources)) => match (self.state_id(threads), self.action_id(sources)) {
                (next @ (FAILED | GAVE_UP), _) => next,
                (next, Some(action)) => action << STATE_BITS | next,
                (_, None) => GAVE_UP,
            },
            None => GAVE_UP,
        };
        let row = &mut self.table[state as usize];
        match byte {
            Some(byte) => self.program.alike(byte).for_each(|other| row[usize::from(other)] = transition),
            None => row[END] = transition,
        }
        transition
    }

    fn state_id(&mut self, threads: Threads) -> u32 {
        match threads.states[..] {
            [] if !threads.searches => return FAILED,
            [only] if self.program.is_match(only) => return MATCHED,
            _ => {}
        }
        if let Some(id) = self.state_ids.get(&threads) {
            return *id;
        }
        if self.states.len() == STATES_MAX {
            return GAVE_UP;
        }
        let id = self.states.len() as u32;
        self.states.push(threads.clone());
        self.table.push([UNKNOWN; END + 1]);
        self.state_ids.insert(threads, id);
        id
    }

    /// Returns the index of an action. It is 0 if all threads keep their places and their tags.
    fn action_id(&mut self, sources: Vec<Source>) -> Option<u32> {
        if (0..).zip(&sources).all(|(parent, source)| *source == Source { parent, tags: 0 }) {
            return Some(0);
        }
        if let Some(id) = self.action_ids.get(&sources) {
            return Some(*id);
        }
        let id = (self.actions.len() < ACTIONS_MAX).then_some(self.actions.len() as u32)?;
        self.actions.push(sources.clone());
        self.action_ids.insert(sources, id);
        Some(id)
    }
}

/// The state of a line that does not match.
pub(super) const FAILED: u32 = 0;
/// The state of a line whose match is final. It has one thread.
pub(super) const MATCHED: u32 = 1;
/// The state after a limit was reached. Another engine must search the line.
pub(super) const GAVE_UP: u32 = 2;
/// The first state in which the rest of the line matters.
const OPEN: u32 = 3;

/// The input at the end of the line.
const END: usize = 256;
/// A transition that was not needed yet.
const UNKNOWN: u32 = u32::MAX;
const STATE_BITS: u32 = 16;
const STATE_MASK: u32 = (1 << STATE_BITS) - 1;

/// Maximum states. Each takes a little more than 1 KiB.
const STATES_MAX: usize = 2048;
/// Maximum distinct actions. Each takes at most 2 KiB.
const ACTIONS_MAX: usize = 2048;
/// Maximum states of the expression that are visited to build all transitions. This takes some tens of milliseconds.
const WORK_MAX: usize = 2 << 20;
/// Maximum length of a text. This limits the memory for its transitions.
const TEXT_BYTES_MAX: usize = 256 << 10;

const _: () = assert!(Context::Other as usize == 3, "`starts` has an entry for each context");
