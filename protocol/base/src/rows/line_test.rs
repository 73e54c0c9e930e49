//! Conditions on the text of lines, which a scan applies before it returns rows.

use std::fmt;

use crate::condition::Condition;
use crate::record::DETECTED_LEVEL;
use crate::stencil::Letters;

/// A condition on the text of lines. A scan applies it before returning rows, and reads only the data that the
/// condition needs.
pub struct LineTest<'a> {
    /// Whether matching lines are dropped instead of kept.
    pub negative: bool,
    /// The alternatives. A line matches if it matches one of them.
    pub patterns: Vec<LinePattern<'a>>,
    /// Whether a line also matches if a value of its metadata does (see [`is_searched`]).
    pub in_metadata: bool,
    /// The [open ends](crate::stencil::open_ends) of all alternatives. `None` if the test may tell a line from its stencil.
    pub open_ends: Option<Vec<Letters>>,
}

/// Returns whether [`LineTest::in_metadata`] applies to metadata with this name. The level that a node has detected is not
/// text of the sender.
pub fn is_searched(name: &[u8]) -> bool {
    !name.starts_with(DETECTED_LEVEL.as_bytes())
}

/// One alternative of a [`LineTest`].
pub struct LinePattern<'a> {
    /// Every matching line contains at least one of these texts. Empty if there are no such texts.
    pub literals: Vec<Literal>,
    /// Tells whether a line that contains one of the literals matches. `None` if every such line matches.
    pub confirm: Option<LineCheck<'a>>,
    /// Its automaton gives the same answers as `confirm`, but can read a line in parts. A scan asks for it where it
    /// stores lines in parts.
    pub automaton: Option<&'a dyn AutomatonSource>,
    /// Set if only lines with an escape match.
    pub escape: Option<Escape<'a>>,
}

/// The escape that a [`LinePattern`] needs.
#[derive(Clone, Copy, Debug)]
pub struct Escape<'a> {
    /// Every matching line contains this text. Few others do, so a scan looks for it before the literals.
    pub sign: &'static [u8],
    /// Every matching entry meets this condition. An index has no keys for escapes, so it replaces the literals there.
    pub condition: &'a Condition,
    /// Whether only lines [with escaped letters](crate::escapes::has_escaped_letters) match. Blocks list these.
    pub needs_letters: bool,
}

/// Reads a line byte by byte, and then tells whether it matches. Everything that was read so far determines the state, a
/// number.
pub trait Automaton: Sync {
    /// Returns the state at the start of a line.
    fn start(&self) -> u32;

    /// Returns the state after reading `text`.
    fn read(&self, state: u32, text: &[u8]) -> u32;

    /// Returns whether the line matches if it ends here.
    fn matches(&self, state: u32) -> bool;

    /// Returns a number that is greater than all states.
    fn states_end(&self) -> u32;
}

/// Builds an automaton when a scan needs it.
pub trait AutomatonSource: Sync {
    /// Returns the automaton for testing this number of lines, unless it is too large or not yet worth building.
    fn automaton(&self, lines: usize) -> Option<&dyn Automaton>;
}

/// Tells whether a line matches.
pub type LineCheck<'a> = Box<dyn Fn(&[u8]) -> bool + Sync + 'a>;

/// A text that lines can contain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Literal {
    /// The text, not empty.
    pub text: Vec<u8>,
    /// Whether the case of ASCII letters is ignored.
    pub ignore_case: bool,
}

impl fmt::Debug for LinePattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let confirm = self.confirm.as_ref().map(|_| "Fn");
        f.debug_struct("LinePattern")
            .field("literals", &self.literals)
            .field("confirm", &confirm)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for LineTest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { negative, patterns, in_metadata, open_ends } = self;
        let mut test = f.debug_struct("LineTest");
        test.field("negative", negative)
            .field("patterns", patterns)
            .field("in_metadata", in_metadata)
            .field("open_ends", open_ends)
            .finish()
    }
}
