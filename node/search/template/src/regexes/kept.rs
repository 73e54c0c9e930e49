//! Keeps the latest expressions compiled. A query needs its expressions several times on each node and for each slice, rules
//! repeat theirs, and compiling one can take longer than the scan.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{LineRegex, RegexError, unanchored};

struct Kept {
    pattern: String,
    regex: Arc<dyn Any + Send + Sync>,
    cost: usize,
}

/// Compiles an expression for line filters, unless it is one of the latest.
pub fn line_regex(pattern: &str) -> Result<Arc<LineRegex>, RegexError> {
    kept(pattern, unanchored, |regex| regex.cost.max(SHARED_COST_MIN))
}

/// Calls `compile`, unless the expression is one of the latest of its type. All calls for a type must pass the same function.
pub(super) fn kept<T: Any + Send + Sync>(
    pattern: &str,
    compile: fn(&str) -> Result<T, RegexError>,
    cost: fn(&T) -> usize,
) -> Result<Arc<T>, RegexError> {
    let is_wanted = |kept: &Kept| kept.pattern == pattern && kept.regex.is::<T>();
    let mut all = KEPT.lock();
    if let Some(found) = all.iter().position(is_wanted).and_then(|at| all.remove(at)) {
        let regex = found.regex.clone().downcast::<T>().expect("the type was checked");
        all.push_front(found);
        return Ok(regex);
    }
    drop(all);
    let regex = Arc::new(compile(pattern)?);
    let mut all = KEPT.lock();
    all.retain(|kept| !is_wanted(kept));
    all.push_front(Kept { pattern: pattern.to_owned(), regex: regex.clone(), cost: pattern.len() + cost(&regex) });
    while all.len() > KEPT_MAX || all.iter().map(|kept| kept.cost).sum::<usize>() > COST_MAX {
        all.pop_back();
    }
    Ok(regex)
}

/// The expressions, the most recently used first.
static KEPT: Mutex<VecDeque<Kept>> = Mutex::new(VecDeque::new());

/// Maximum expressions that are kept: those of two queries.
const KEPT_MAX: usize = 128;
/// Maximum cost of them all: a little more than a query may have.
const COST_MAX: usize = 17 << 20;
/// Minimum cost of an expression for line filters. Searches share it, so it also keeps their automata.
const SHARED_COST_MIN: usize = 512 << 10;
