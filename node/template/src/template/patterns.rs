//! Caches the compiled regular expressions of a template.

use crate::regexes::{TextRegex, searching};

/// Maximum compiled expressions in the cache of a template. When the cache is full, it is cleared.
const PATTERNS_MAX: usize = 16;

/// The compiled expressions by their text.
#[derive(Clone, Debug, Default)]
pub(super) struct Patterns {
    compiled: Vec<(String, Result<TextRegex, String>)>,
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
            None => {
                if self.compiled.len() >= PATTERNS_MAX {
                    self.compiled.clear();
                }
                let regex = searching(pattern).map_err(|error| error.to_string());
                self.compiled.push((pattern.to_owned(), regex));
                self.compiled.len() - 1
            }
        };
        self.compiled[at].1.as_ref().map_err(Clone::clone)
    }
}
