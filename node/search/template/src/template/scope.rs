//! The context of function calls, and the limit for the steps of an execution.

use super::arguments::CallError;
use super::patterns::Patterns;
use super::{STEPS_MAX, TemplateRow};
use crate::interrupt::{Interrupt, Interrupted};

/// The context of a function call.
#[derive(Debug)]
pub(super) struct Scope<'a, 'p> {
    pub(super) row: &'a dyn TemplateRow,
    /// The cache of regular expressions.
    pub(super) patterns: &'p mut Patterns,
    /// See [`Template::use_older_times`](super::Template::use_older_times).
    pub(super) has_older_times: bool,
    steps: u64,
    /// The value of [`Patterns::spent`] when this execution began.
    spent_before: u64,
}

impl<'a, 'p> Scope<'a, 'p> {
    /// Starts an execution.
    pub(super) fn new(row: &'a dyn TemplateRow, patterns: &'p mut Patterns, has_older_times: bool) -> Self {
        Self { row, spent_before: patterns.spent, patterns, has_older_times, steps: 0 }
    }

    /// Counts a step that reads or writes this many bytes. Fails if the limit is exceeded, or the work was cancelled.
    pub(super) fn step(&mut self, bytes: usize) -> Result<(), CallError> {
        self.steps += 1 + (bytes / BYTES_PER_STEP) as u64;
        if self.steps > STEPS_MAX {
            return Err(CallError::Calling(format!("the template takes more than {STEPS_MAX} steps")));
        }
        if Interrupt::is_raised_here() { Err(CallError::Calling(Interrupted.to_string())) } else { Ok(()) }
    }

    /// Returns the steps so far, and those that take as long as the expressions took to compile.
    pub(super) fn work(&self) -> u64 {
        self.steps + (self.patterns.spent - self.spent_before) / COST_PER_STEP
    }
}

/// Number of bytes that count as one step.
const BYTES_PER_STEP: usize = 64;
/// The cost of a regular expression that counts as one step.
const COST_PER_STEP: u64 = 4;
