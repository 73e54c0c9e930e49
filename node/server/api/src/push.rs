//! The header that tells programs what became of the records of a push. The body has Loki's form, which is for people.

use std::fmt;

/// The value of the header [`RECORDS`]. It is a dictionary as in RFC 8941: `stored=2, rejected=1, too-old, reasons-at=45`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordCounts {
    /// Number of stored records. Records that a rule has dropped are neither stored nor rejected.
    pub stored: u64,
    /// Number of rejected records.
    pub rejected: u64,
    /// Number of records that rules have dropped.
    pub dropped: u64,
    /// Number of stored records that were cut, or whose labels or time were changed.
    pub adapted: u64,
    /// Whether some records were rejected for their age.
    pub too_old: bool,
    /// The byte of the body at which the reasons for the rejections begin, if the body is text.
    pub reasons_at: Option<usize>,
}

impl RecordCounts {
    /// Parses the header. Ignores unknown keys. Returns `None` if one of the two counts is missing.
    pub fn parse(header: &str) -> Option<Self> {
        let members = || header.split(',').map(str::trim);
        let value = |key: &str| members().find_map(|member| member.strip_prefix(key)?.strip_prefix('='));
        Some(Self {
            stored: value("stored")?.parse().ok()?,
            rejected: value("rejected")?.parse().ok()?,
            dropped: value("dropped").and_then(|count| count.parse().ok()).unwrap_or(0),
            adapted: value("adapted").and_then(|count| count.parse().ok()).unwrap_or(0),
            too_old: members().any(|member| member == "too-old"),
            reasons_at: value("reasons-at").and_then(|at| at.parse().ok()),
        })
    }
}

impl fmt::Display for RecordCounts {
    /// Prints the value of the header.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stored={}, rejected={}", self.stored, self.rejected)?;
        if self.dropped > 0 {
            write!(f, ", dropped={}", self.dropped)?;
        }
        if self.adapted > 0 {
            write!(f, ", adapted={}", self.adapted)?;
        }
        if self.too_old {
            f.write_str(", too-old")?;
        }
        self.reasons_at.map_or(Ok(()), |at| write!(f, ", reasons-at={at}"))
    }
}

/// The header with the [`RecordCounts`]. A response has it if the node has stored the push, whole or in part.
pub const RECORDS: &str = "logmesh-records";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_pinned_and_can_grow() {
        let all = RecordCounts { stored: 3, ..RecordCounts::default() };
        let some = RecordCounts { stored: 2, rejected: 1, too_old: true, reasons_at: Some(45), ..all };
        for (counts, header) in [
            (all, "stored=3, rejected=0"),
            (some, "stored=2, rejected=1, too-old, reasons-at=45"),
            (RecordCounts { dropped: 4, ..all }, "stored=3, rejected=0, dropped=4"),
            (RecordCounts { adapted: 2, ..all }, "stored=3, rejected=0, adapted=2"),
        ] {
            assert_eq!(counts.to_string(), header);
            assert_eq!(RecordCounts::parse(&format!("stored-twice=9, {header},new")), Some(counts));
        }
        for broken in ["", "stored=1", "stored=1, rejected=many"] {
            assert_eq!(RecordCounts::parse(broken), None, "{broken}");
        }
    }
}
