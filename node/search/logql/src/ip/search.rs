//! Describes the lines with an address of a range, so that a scan need not rebuild all lines to find them.

use std::net::IpAddr;
use std::sync::OnceLock;

use logmesh_base::rows::{Automaton, Literal};
use logmesh_template::regexes::LineAutomaton;
use regex_automata::nfa::thompson::NFA;
use regex_automata::util::syntax;

use super::IpRange;

/// The line filter `ip()`.
#[derive(Debug)]
pub(crate) struct IpSearch {
    pub(crate) range: IpRange,
    /// Built when a scan needs it.
    automaton: OnceLock<Option<LineAutomaton>>,
}

impl IpSearch {
    pub(crate) fn new(range: IpRange) -> Self {
        Self { range, automaton: OnceLock::new() }
    }

    /// Returns a text that every address of the range contains, however it is written.
    pub(crate) fn literal(&self) -> Option<Literal> {
        let text = match (self.range.first, self.range.last) {
            (IpAddr::V4(first), IpAddr::V4(last)) if first == last => first.to_string(),
            (IpAddr::V4(first), IpAddr::V4(last)) => {
                common(&first.octets(), &last.octets()).map(|octet| format!("{octet}.")).collect()
            }
            (IpAddr::V6(first), IpAddr::V6(last)) => {
                // A group that is 0 can be left out, and the last two can be written like an IPv4 address.
                let (first, last) = (first.segments(), last.segments());
                let groups = common(&first[..6], &last[..6]).filter(|group| *group != 0);
                groups.max().map_or_else(String::new, |group| format!("{group:x}:"))
            }
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => String::new(),
        };
        (!text.is_empty()).then(|| Literal { text: text.into_bytes(), ignore_case: self.range.first.is_ipv6() })
    }

    /// Returns an automaton that accepts the lines with an address of the range. There is none for IPv6.
    pub(crate) fn automaton(&self) -> Option<&dyn Automaton> {
        let automaton = self.automaton.get_or_init(|| {
            let (IpAddr::V4(first), IpAddr::V4(last)) = (self.range.first, self.range.last) else { return None };
            let addresses = addresses(&first.octets(), &last.octets());
            let expression = format!(r"(?:\A|[^0-9a-fA-F.])\.*{addresses}\.*(?:\z|[^0-9a-fA-F.])");
            let bytes = syntax::Config::new().unicode(false).utf8(false);
            let nfa = NFA::compiler().syntax(bytes).configure(NFA::config().utf8(false)).build(&expression);
            LineAutomaton::new(&nfa.ok()?)
        });
        automaton.as_ref().map(|automaton| automaton as &dyn Automaton)
    }
}

/// Returns the numbers with which both addresses begin.
fn common<T: Copy + PartialEq>(first: &[T], last: &[T]) -> impl Iterator<Item = T> {
    first.iter().zip(last).take_while(|(first, last)| first == last).map(|(first, _)| *first)
}

/// Returns an expression for the octets from `first` to `last`, which have the same length.
fn addresses(first: &[u8], last: &[u8]) -> String {
    let (&[low, ref after_low @ ..], &[high, ref after_high @ ..]) = (first, last) else { return String::new() };
    let (least, greatest) = (&[0; 4][..after_low.len()], &[u8::MAX; 4][..after_low.len()]);
    let dot = if after_low.is_empty() { "" } else { r"\." };
    let branch = |low, high, from, to| format!("{}{dot}{}", octets(low, high), addresses(from, to));
    if low == high || (after_low, after_high) == (least, greatest) {
        return branch(low, high, after_low, after_high);
    }
    let mut branches = vec![branch(low, low, after_low, greatest), branch(high, high, least, after_high)];
    branches.extend((high - low > 1).then(|| branch(low + 1, high - 1, least, greatest)));
    format!("(?:{})", branches.join("|"))
}

/// Returns an expression for the numbers from `low` to `high`, without leading zeros.
fn octets(low: u8, high: u8) -> String {
    let decade = |tens: u8| {
        let (from, to) = (low.saturating_sub(tens * 10), (high - tens * 10).min(9));
        if tens == 0 { format!("[{from}-{to}]") } else { format!("{tens}[{from}-{to}]") }
    };
    format!("(?:{})", (low / 10..=high / 10).map(decade).collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::array::{uniform4, uniform8};
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};
    use proptest::sample::select;

    use super::*;

    fn address() -> impl Strategy<Value = Ipv4Addr> {
        uniform4(select(&[0, 1, 9, 10, 10, 10, 10, 99, 100, 249, 255][..])).prop_map(Ipv4Addr::from)
    }

    fn has_literal(search: &IpSearch, line: &str) -> bool {
        search.literal().is_none_or(|literal| line.to_lowercase().contains(str::from_utf8(&literal.text).unwrap()))
    }

    proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(48))]

        #[test]
        fn the_automaton_finds_the_same_addresses_as_the_parser(
            ends in [address(), address()], is_single: bool,
            lines in vec(("[0a:. xé]{0,2}", address(), 0usize..4, "[06a:. xé]{0,2}"), 200),
        ) {
            let (first, last) = (ends[0].min(ends[1]), ends[0].max(ends[1]));
            let last = if is_single { first } else { last };
            let search = IpSearch::new(IpRange::new(&format!("{first}-{last}")).unwrap());
            let automaton = search.automaton().unwrap();
            for (before, other, choice, after) in lines {
                let line = format!("{before}{}{after}", [first, last, other, other][choice]);
                let expected = search.range.is_in(line.as_bytes());
                let state = automaton.read(automaton.start(), line.as_bytes());
                prop_assert_eq!(automaton.matches(state), expected, "{}", line);
                prop_assert!(!expected || has_literal(&search, &line), "{line}");
            }
        }

        #[test]
        fn every_spelling_of_an_ipv6_address_has_the_literal(
            groups in uniform8(select(&[0, 0, 1, 0xdb8, 0xfe80, 0xffff][..])), bits in 0..=128,
        ) {
            let address = Ipv6Addr::from(groups);
            let search = IpSearch::new(IpRange::new(&format!("{address}/{bits}")).unwrap());
            let long = groups.map(|group| format!("{group:04X}"));
            let mixed = format!("{}:{}", long[..6].join(":"), Ipv4Addr::from(address.to_bits() as u32));
            for line in [address.to_string(), long.join(":"), mixed] {
                prop_assert!(search.range.is_in(line.as_bytes()) && has_literal(&search, &line), "{line}");
            }
        }
    }
}
