//! Deletions of a text, wherever it is. They are stored like a secret query with one token, which older releases cannot read.

use data_encoding::HEXLOWER;
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::record::{Labels, metadata_pairs};
use logmesh_runtime::recorder::AUDIT_TENANT;
use percent_encoding::percent_decode;

use super::conceal::{CLOSE, OPEN};
use super::{Hashed, Salt, unescaped};

/// Recognises deleted texts by their hashes, also where JSON, LogQL, a regular expression or a URL has escaped them.
#[derive(Clone, Debug, Default)]
pub struct Texts(Vec<(Salt, Hashed)>);

impl Texts {
    /// Returns the query of the deletion of a text, or why it has none.
    pub fn conceal(text: &str) -> Result<String, String> {
        // Blanking never makes a record longer. A shorter text would also occur by chance.
        if text.len() < Self::BLANK.len() {
            return Err(format!("it must have at least {} bytes; select shorter ones with a query", Self::BLANK.len()));
        }
        let salt: Salt = rand::random();
        Ok(format!("{PREFIX}{} {}", HEXLOWER.encode(&salt), Hashed::of(&salt, text, false).token()))
    }

    /// Returns whether a deletion has a text instead of a query.
    pub fn is_of(deletion: &Deletion) -> bool {
        deletion.query.starts_with(PREFIX)
    }

    /// Parses the result of [`Texts::conceal`].
    pub(in crate::mask) fn read(query: &str) -> Option<Self> {
        let (salt, token) = query.strip_prefix(PREFIX)?.split_once(' ')?;
        let salt = HEXLOWER.decode(salt.as_bytes()).ok()?.try_into().ok()?;
        Some(Self(vec![(salt, Hashed::parse(token.strip_prefix(OPEN)?.strip_suffix(CLOSE)?)?)]))
    }

    pub(in crate::mask) fn add(&mut self, others: &Self) {
        self.0.extend(&others.0);
    }

    /// Returns whether there are no texts.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether `text` contains any of the texts.
    pub fn are_in(&self, text: impl AsRef<[u8]>) -> bool {
        let bytes = text.as_ref();
        let of_url = || {
            let spaced = Vec::from_iter(bytes.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }));
            Vec::from_iter(percent_decode(&spaced))
        };
        let may_be_url = || bytes.contains(&b'%') || bytes.contains(&b'+');
        !self.is_empty()
            && (self.are_escaped_in(bytes, ESCAPES_MAX) || may_be_url() && self.are_escaped_in(&of_url(), ESCAPES_MAX))
    }

    pub(in crate::mask) fn are_in_labels(&self, labels: &Labels) -> bool {
        labels.iter().any(|(name, value)| self.are_in(name) || self.are_in(value))
    }

    pub(in crate::mask) fn are_in_metadata(&self, metadata: &[u8]) -> bool {
        metadata_pairs(metadata).into_iter().any(|(name, value)| self.are_in(name) || self.are_in(value))
    }

    /// Replaces the texts by [`Texts::BLANK`], and returns whether `text` has changed. An escaped text takes its whole word with
    /// it, or everything if it has several words.
    pub fn blank(&self, text: &mut String) -> bool {
        if !self.are_in(&*text) {
            return false;
        }
        let plain = self.0.iter().filter_map(|(salt, hashed)| str::from_utf8(hashed.find(salt, text.as_bytes())?).ok());
        let rest = plain.fold(text.clone(), |rest, found| rest.replace(found, Self::BLANK));
        let rest =
            Vec::from_iter(rest.split(' ').map(|word| if self.are_in(word) { Self::BLANK } else { word })).join(" ");
        let rest = if self.are_in(&rest) { Self::BLANK.to_owned() } else { rest };
        std::mem::replace(text, rest) != *text
    }

    /// Like [`Texts::blank`], for the line of a node's own record. In the audit trail, the client at its start stays.
    pub fn blank_own(&self, tenant: &str, line: &mut String) -> bool {
        let client = line.find(": ").filter(|_| tenant == AUDIT_TENANT).map_or(0, |at| at + ": ".len());
        let mut rest = line.split_off(client);
        let has_changed = self.blank(&mut rest);
        line.push_str(&rest);
        has_changed
    }

    /// Searches `bytes`, and what they stand for in up to `depth` levels of quotes.
    fn are_escaped_in(&self, bytes: &[u8], depth: usize) -> bool {
        let has = |bytes: &[u8]| self.0.iter().any(|(salt, hashed)| hashed.find(salt, bytes).is_some());
        let has_words = || has(String::from_utf8_lossy(bytes).replace(BETWEEN_WORDS, " ").as_bytes());
        if has(bytes) || bytes.contains(&b'*') && has_words() {
            return true;
        }
        if depth == 0 || !bytes.contains(&b'\\') {
            return false;
        }
        let mut decoded = unescaped(bytes);
        // Only the backslashes of a regular expression are left.
        if decoded == bytes {
            decoded.retain(|byte| *byte != b'\\');
        }
        self.are_escaped_in(&decoded, depth - 1)
    }

    /// Stands for a deleted text.
    pub const BLANK: &str = "******";
}

/// The start of the query. It begins with [`logmesh_protocol::deletion::SECRET`], so that no release shows the rest.
const PREFIX: &str = "secret:text ";
/// Replaces each space in the query of a search for several words.
const BETWEEN_WORDS: &str = r#"" |* ""#;
/// Maximum levels of escapes, as in a regular expression in a query in JSON in the audit trail.
const ESCAPES_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_found_and_blanked_in_each_form() {
        for (text, before, after) in [
            ("hunter2", "a=hunter2,hunter2 Hunter2 hunter", "a=******,****** Hunter2 hunter"),
            ("hunter2", r"100% \hunter+2", r"100% \hunter+2"),
            (r#"p@ss"w.rd"#, r#"a {"b":"p\u0040ss\"w.rd"}"#, "a ******"),
            (r#"p@ss"w.rd"#, r#"query="{} |~ \"p@ss\\\"w\\\\.rd\"" b"#, r#"query="{} |~ ****** b"#),
            ("p@ss w\"rd", "GET /?q=p%40ss+w%5C%22rd 200", "GET ****** 200"),
            ("p@ss w\"rd", r#"a "p@ss w\"rd""#, "******"),
            ("Correct Horse9", r#"query="{} |* \"Correct\" |* \"Horse9\"""#, "******"),
            ("******", "a ******", "******"),
        ] {
            let query = Texts::conceal(text).unwrap();
            let (texts, mut blanked) = (Texts::read(&query).unwrap(), before.to_owned());
            assert_eq!((texts.blank(&mut blanked), blanked.as_str()), (before != after, after));
            assert!(!query.contains(text) && !texts.blank(&mut blanked), "{text}");
        }
        assert!(Texts::conceal("short").is_err());
    }
}
