//! Counts the records of a request that were changed to fit the limits.

use std::collections::BTreeSet;
use std::fmt;

/// The accepted records that were cut, or whose labels or time were changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adapted {
    /// Number of such records.
    pub count: u64,
    /// Number of those whose line or metadata was cut.
    pub cut: u64,
    /// The settings that the cut records have exceeded.
    pub cut_by: BTreeSet<&'static str>,
    /// The first reason for each limit, and the first one that concerns no limit. Reasons quote no values.
    reasons: Vec<(Option<&'static str>, String)>,
}

impl Adapted {
    pub(crate) fn explain(&mut self, limit: Option<&'static str>, reason: impl FnOnce() -> String) {
        if self.reasons.iter().all(|(known, _)| *known != limit) {
            self.reasons.push((limit, reason()));
        }
    }
}

impl fmt::Display for Adapted {
    /// Writes the number of adapted records and the reasons.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = if self.count == 1 { "record was" } else { "records were" };
        let reasons: Vec<&str> = self.reasons.iter().map(|(_, reason)| reason.as_str()).collect();
        write!(f, "{} {records} stored, but cut or adapted: {}", self.count, reasons.join("; "))
    }
}
