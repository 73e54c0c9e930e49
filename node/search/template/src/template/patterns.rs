//! Caches the compiled regular expressions of templates. All templates of a thread share one cache, because a cache for
//! each of them would let a short query or a small group of rules keep gigabytes.

use std::cell::RefCell;

use super::TEMPLATE_BYTES_MAX;
use crate::regexes::{REGEX_BYTES_MAX, TextRegex, searching};

thread_local! {
    pub(super) static PATTERNS: RefCell<Patterns> = RefCell::default();
}

/// The compiled expressions by their text.
#[derive(Debug, Default)]
pub(super) struct Patterns {
    compiled: Vec<(String, Result<TextRegex, String>)>,
    /// The cost of the expressions in the cache.
    cost: usize,
    /// The cost of all that were ever compiled.
    pub(super) spent: u64,
}

impl Patterns {
    /// Returns whether an expression is cached.
    pub(super) fn has(&self, pattern: &str) -> bool {
        self.compiled.iter().any(|(text, _)| text == pattern)
    }

    /// Returns a compiled expression, or the compiler's error.
    pub(super) fn compiled(&mut self, pattern: &str) -> Result<&TextRegex, String> {
        let at = match self.compiled.iter().position(|(text, _)| text == pattern) {
            Some(at) => at,
            None if pattern.len() > TEMPLATE_BYTES_MAX => {
                return Err(format!("the regular expression has more than {TEMPLATE_BYTES_MAX} bytes"));
            }
            None => {
                if self.compiled.len() >= PATTERNS_MAX || self.cost > COST_MAX {
                    (self.compiled, self.cost) = (Vec::new(), 0);
                }
                let regex = searching(pattern).map_err(|error| error.to_string());
                self.cost += regex.as_ref().map_or(0, |regex| regex.cost);
                // The compiler may have given up at its limit.
                self.spent += regex.as_ref().map_or(REGEX_BYTES_MAX, |regex| regex.cost) as u64;
                self.compiled.push((pattern.to_owned(), regex));
                self.compiled.len() - 1
            }
        };
        self.compiled[at].1.as_ref().map_err(Clone::clone)
    }
}

/// Maximum expressions in the cache. When the cache is full, it is cleared.
const PATTERNS_MAX: usize = 64;
/// The cost of its expressions at which the cache is full, too.
const COST_MAX: usize = 8 << 20;
