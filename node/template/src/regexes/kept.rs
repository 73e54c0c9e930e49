//! Keeps the latest expressions of line filters compiled. A query needs its expression several times on each node, rules repeat
//! theirs, and compiling one can take longer than the scan.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{LineRegex, RegexError, unanchored};

/// Compiles an expression for line filters, unless it is one of the latest.
pub fn line_regex(pattern: &str) -> Result<Arc<LineRegex>, RegexError> {
    let mut kept = KEPT.lock();
    if let Some(found) = kept.iter().position(|(other, _)| other == pattern).and_then(|at| kept.remove(at)) {
        let regex = found.1.clone();
        kept.push_front(found);
        return Ok(regex);
    }
    drop(kept);
    let regex = Arc::new(unanchored(pattern)?);
    if pattern.len() + regex.interruptible.nfa().memory_usage() <= BYTES_MAX {
        let mut kept = KEPT.lock();
        kept.truncate(KEPT_MAX - 1);
        kept.push_front((pattern.to_owned(), regex.clone()));
    }
    Ok(regex)
}

/// The expressions, the most recently used first.
static KEPT: Mutex<VecDeque<(String, Arc<LineRegex>)>> = Mutex::new(VecDeque::new());

/// Maximum expressions that are kept.
const KEPT_MAX: usize = 32;
/// Maximum size of a kept expression with its nondeterministic automaton.
const BYTES_MAX: usize = 128 << 10;
