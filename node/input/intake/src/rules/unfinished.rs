//! Finds the ends of a text that can be parts of a match, if the text continues with something unknown.

use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::{Anchored, Input, MatchKind};

/// Returns the start of the longest end of `text` that further text can make a match of `regex`.
pub(super) fn start_of_last(regex: &str, text: &str) -> Option<usize> {
    let dfa = compile(regex, false)?;
    let mut cache = dfa.create_cache();
    let first = text.len().saturating_sub(MATCH_BYTES_MAX);
    (first..text.len()).filter(|at| text.is_char_boundary(*at)).find(|at| {
        let start = dfa.start_state_forward(&mut cache, &Input::new(text).range(*at..).anchored(Anchored::Yes));
        start.is_ok_and(|start| survives(&dfa, &mut cache, start, text.as_bytes()[*at..].iter()))
    })
}

/// Returns the end of the longest start of `text` that earlier text can make a match of `regex`.
pub(super) fn end_of_first(regex: &str, text: &str) -> Option<usize> {
    let dfa = compile(regex, true)?;
    let mut cache = dfa.create_cache();
    (1..=text.len().min(MATCH_BYTES_MAX)).rev().filter(|at| text.is_char_boundary(*at)).find(|at| {
        let start = dfa.start_state_reverse(&mut cache, &Input::new(text).range(..*at).anchored(Anchored::Yes));
        start.is_ok_and(|start| survives(&dfa, &mut cache, start, text.as_bytes()[..*at].iter().rev()))
    })
}

fn compile(regex: &str, is_reverse: bool) -> Option<DFA> {
    // A DFA knows the borders of words only in ASCII.
    let regex = regex.split(r"\\").map(|part| part.replace(r"\b", r"(?-u:\b)").replace(r"\B", r"(?-u:\B)"));
    let kind = if is_reverse { MatchKind::All } else { MatchKind::LeftmostFirst };
    let config = DFA::config().match_kind(kind).unicode_word_boundary(true).skip_cache_capacity_check(true);
    let nfa = thompson::Config::new().reverse(is_reverse).which_captures(thompson::WhichCaptures::None);
    DFA::builder().configure(config).thompson(nfa).build(&Vec::from_iter(regex).join(r"\\")).ok()
}

/// Returns whether a match is still possible after `bytes`.
fn survives<'a>(dfa: &DFA, cache: &mut Cache, start: LazyStateID, mut bytes: impl Iterator<Item = &'a u8>) -> bool {
    let mut step =
        |state, byte: &u8| dfa.next_state(cache, state, *byte).ok().filter(|next| !next.is_dead() && !next.is_quit());
    bytes.try_fold(start, &mut step).is_some()
}

/// Maximum bytes of a match on one side of a cut. A private key has about 3 KiB.
pub(super) const MATCH_BYTES_MAX: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_possible_matches_are_found() {
        let key = r"(?s)\bBEGIN.*?END";
        assert_eq!(start_of_last(key, "ü BEGIN a END b BEGIN c\nd"), Some(17));
        assert_eq!(start_of_last(key, "ü BEGIN a END b"), None);
        assert_eq!(end_of_first(key, "c\nü END e"), Some(8));
        assert_eq!(end_of_first(r"pin=[0-9]{4}", "34 five 1234"), Some(2));
    }
}
