//! Hides secrets in the answers of a receiver, which often quote the path or a header.

use std::collections::BTreeSet;

/// The words of a receiver's secrets. Answers can escape the characters between words in many ways, but not the words.
pub(super) struct Secrets {
    /// All parts of [`PIECE_CHARACTERS`] of the words, and the shorter words, in lower case.
    pieces: BTreeSet<Vec<char>>,
}

impl Secrets {
    /// Returns the words of these texts.
    pub(super) fn of<'a>(texts: impl Iterator<Item = &'a str>) -> Self {
        let words = texts.flat_map(|text| text.split(is_separator)).filter(|word| !word.is_empty());
        Self { pieces: words.flat_map(pieces).collect() }
    }

    /// Returns `text` with asterisks for each word that shares a piece with a secret.
    pub(super) fn hide(&self, text: &str) -> String {
        let mut shown = String::new();
        for part in text.split_inclusive(is_separator) {
            let word = part.trim_end_matches(is_separator);
            let is_secret = pieces(word).iter().any(|piece| self.pieces.contains(piece));
            shown.extend([if is_secret { "***" } else { word }, &part[word.len()..]]);
        }
        shown
    }
}

fn pieces(word: &str) -> Vec<Vec<char>> {
    let letters: Vec<char> = word.to_lowercase().chars().collect();
    letters.windows(letters.len().clamp(1, PIECE_CHARACTERS)).map(<[char]>::to_vec).collect()
}

fn is_separator(letter: char) -> bool {
    !letter.is_alphanumeric()
}

const PIECE_CHARACTERS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_however_they_are_escaped_or_cut() {
        let secrets = Secrets::of(["/T01/XyZzy42?k=v", "Bearer hunter2"].into_iter());
        let answer = r"Cannot POST \/T01%2Fxyzzy42?k&#61;v; bad token hunt";
        assert_eq!(secrets.hide(answer), r"Cannot POST \/***%***?***&#61;***; bad token ***");
    }
}
