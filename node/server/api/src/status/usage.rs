//! How full and how busy a node is. Nodes gossip this for people; no decision about data depends on it.

use std::fmt;

use super::Usage;

impl Usage {
    /// The name of the gossip fact.
    pub const FACT: &str = "usage";

    /// Parses the gossip fact. Ignores further numbers, which newer releases may append.
    pub fn parse(fact: &str) -> Option<Self> {
        let mut numbers = fact.split(' ');
        let mut next = || numbers.next()?.parse::<f64>().ok().filter(|number| number.is_finite());
        Some(Self {
            disk_bytes: next()? as u64,
            free_bytes: next()? as u64,
            stored_bytes: next()? as u64,
            lines_per_second: next()?,
            bytes_per_second: next()?,
        })
    }
}

impl fmt::Display for Usage {
    /// Prints the gossip fact. Sizes have three digits and rates two, so that small changes cause no gossip.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk_bytes, free_bytes, stored_bytes, lines_per_second, bytes_per_second } = self;
        write!(f, "{disk_bytes:.2e} {free_bytes:.2e} {stored_bytes:.2e} {lines_per_second:.1e} {bytes_per_second:.1e}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fact_is_rounded_and_can_grow() {
        let usage = Usage::parse("512345678901 1234 0 0.25 98765 7").unwrap();
        assert_eq!(usage.to_string(), "5.12e11 1.23e3 0.00e0 2.5e-1 9.9e4");
        assert_eq!((Usage::parse(""), Usage::parse("1 2 3 4"), Usage::parse("1 2 3 4 NaN")), (None, None, None));
    }
}
