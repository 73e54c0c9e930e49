//! A word with stars within it. A scan finds the lines with its longest part, as a [`Phrase`], and then tests the whole word.

use std::sync::Arc;

use logmesh_base::reading::{Layers, with_plain_i};
use logmesh_base::stencil::Letters;
use logmesh_template::regexes::{LineRegex, RegexError};

use super::Phrase;

/// A compiled wildcard.
#[derive(Clone, Debug)]
pub(crate) struct Wildcard(Arc<LineRegex>);

impl Wildcard {
    pub(crate) fn new(written: &str) -> Result<Self, RegexError> {
        Phrase { has_gaps: true, ..Phrase::new(written) }.compile().map(Self)
    }

    /// Returns a phrase that each text with this wildcard has.
    pub(crate) fn longest_part(written: &str) -> String {
        format!("*{}*", written.split('*').max_by_key(|part| part.len()).unwrap_or_default())
    }

    /// Returns the open ends of all parts. Whether a plus is a space depends on the digits after it.
    pub(crate) fn open_ends(written: &str) -> Option<Vec<Letters>> {
        let ends = written.split('*').map(|part| Phrase::new(&format!("*{part}*")).open_ends());
        Option::<Vec<_>>::from_iter(ends).filter(|_| !written.contains([' ', '+'])).map(|ends| ends.concat())
    }

    pub(crate) fn cost(&self) -> usize {
        self.0.cost
    }

    /// Returns whether a text has the word, as it stands or behind colours and escapes.
    pub(crate) fn is_in(&self, text: &[u8]) -> bool {
        let mut layers = Layers::new(text);
        while !self.0.is_match(layers.text()) && !self.0.is_match(&with_plain_i(layers.text())) {
            if !layers.peel() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use logmesh_base::record::{Labels, put_metadata};

    use crate::{Expr, Predicate, parse};

    #[test]
    fn a_wildcard_is_found_in_any_spelling_and_in_metadata() {
        for (word, text, is_found) in [
            ("conn*ed", "was Connected.", true),
            ("conn*ed", "conned", true),
            ("conn*ed", "connection closed", false),
            ("conn*ed", "reconnected", false),
            ("conn*ed", "connectedness", false),
            ("*conn*ed*", "reconnectedness", true),
            ("java*exception", "at java.lang.NullPointerException:", true),
            ("a*b*c", "a-c-b", false),
            ("conn*ed", "q=c%6Fnnect%65d&", true),
            ("conn*ed", "next=%2563onnected", true),
            ("conn*ed", r#""x\nconnect\u0065d""#, true),
            ("conn*ed", "\x1b[32mconnected\x1b[0m", true),
            ("conn*ed", "a#012connected", true),
            ("mü*en", r"M\u00fcnchen", true),
            ("mü*en", "M%C3%BCnchen", true),
            ("mü*en", r"M\xC3\xBCnchen", true),
            ("ist*bul", "İstanbul", true),
            ("a.*z", "abz", false),
            ("conn*ed", r"conn%20closed conn+closed conn\nclosed conn#012closed conn%2Cclosed", false),
            ("e*m", "\x1b[31merror\x1b[0m", false),
            ("c*a9", "caf%C3%A9", false),
            ("a*c", "a%2Fb%2Fc", true),
        ] {
            let (mut metadata, labels) = (Vec::new(), Labels::new([]));
            put_metadata(&mut metadata, "state", text);
            for (op, passes) in [("|*", is_found), ("!*", !is_found)] {
                let query = format!(r#"{{a="b"}} {op} "other" or wildcard("{word}")"#);
                let Ok(Expr::Log(log)) = parse(&query) else { panic!("{query}") };
                assert_eq!(log.to_string(), query);
                let mut predicate = Predicate::new(&log, Default::default()).unwrap();
                let found = [predicate.accepts(&labels, &[], text), predicate.accepts(&labels, &metadata, "")];
                assert_eq!(found, [passes; 2], "{query} in {text}");
            }
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        let long = format!("|* wildcard(`{}`)", "a*".repeat(5000));
        for (filter, cause) in [("|= wildcard(`a*b`)", "only after |* or !*"), (&long, "too many stars")] {
            let error = parse(&format!("{{a=`b`}} {filter}")).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
