//! Deletions of a text, wherever it is. They are stored like a secret query with one token, which older releases cannot read.

use std::cell::LazyCell;

use data_encoding::HEXLOWER;
use logmesh_ingest::encoded;
use logmesh_logql::{LineFilter, LineOp, LinePattern, Stage};
use logmesh_protocol::deletion::Deletion;
use logmesh_protocol::reading::{Layers, without_colours};
use logmesh_protocol::record::{Labels, metadata_pairs};
use logmesh_runtime::recorder::AUDIT_TENANT;

use super::conceal::{CLOSE, OPEN, escaped};
use super::decodings::{any_decoding, without_backslashes, without_url_escapes};
use super::{Hashed, Salt, lower_case};

/// Recognises deleted texts by their hashes, also where a program has escaped them.
#[derive(Clone, Debug, Default)]
pub struct Texts {
    /// The texts that are found in [all decodings](any_decoding).
    decoded: Vec<(Salt, Hashed)>,
    /// Those of `decoded` that are also found in all [`Layers`].
    layered: Vec<(Salt, Hashed)>,
    /// Those of `layered` that are also found in the bytes that a node has [`encoded`].
    encoded: Vec<(Salt, Hashed)>,
    /// The texts of deletions without [`DECODED`]. They are found in quotes, and in one URL around these.
    quoted: Vec<(Salt, Hashed)>,
}

impl Texts {
    /// Returns the query of the deletion of a text, or why it has none. With `any_form`, it covers the text in any case, and in
    /// the bytes that a node has encoded. Release 0.3.0 cannot apply such a deletion.
    pub fn conceal(text: &str, any_form: bool) -> Result<String, String> {
        // Blanking never makes a record longer. A shorter text would also occur by chance.
        let cases = |letter: char| letter.to_lowercase().chain(letter.to_uppercase()).chain([letter]);
        if text.chars().filter_map(|letter| cases(letter).map(char::len_utf8).min()).sum::<usize>() < Self::BLANK.len()
        {
            return Err(format!("it must have at least {} bytes; select shorter ones with a query", Self::BLANK.len()));
        }
        let salt: Salt = rand::random();
        let (token, encoded) = (Hashed::of(&salt, text, any_form).token(), if any_form { ENCODED } else { "" });
        Ok(format!("{PREFIX}{} {token}{DECODED}{LAYERED}{encoded}", HEXLOWER.encode(&salt)))
    }

    /// Returns the filter for the lines that have the plain text.
    pub fn filter(text: &str, any_case: bool) -> Stage {
        let (op, text) = if any_case {
            (LineOp::Match, format!("(?i){}", escaped(text)))
        } else {
            (LineOp::Contains, text.to_owned())
        };
        Stage::LineFilter(LineFilter { op, alternatives: vec![LinePattern::Text(text)] })
    }

    /// Returns whether a deletion has a text, and covers it in any case.
    pub fn ignores_case(deletion: &Deletion) -> bool {
        Self::read(&deletion.query).is_some_and(|texts| texts.decoded.iter().any(|(_, hashed)| hashed.ignores_case))
    }

    /// Returns whether a deletion has a text instead of a query.
    pub fn is_of(deletion: &Deletion) -> bool {
        deletion.query.starts_with(PREFIX)
    }

    /// Returns whether a deletion is that of exactly this text.
    pub fn is_for(deletion: &Deletion, text: &str) -> bool {
        let is_equal = |(salt, hashed): &(Salt, Hashed)| Hashed::of(salt, text, hashed.ignores_case) == *hashed;
        Self::read(&deletion.query).is_some_and(|texts| texts.decoded.iter().chain(&texts.quoted).any(is_equal))
    }

    /// Returns whether the deletion of a text with this query also finds it where colours or the escapes of rsyslog divide it.
    pub fn reads_layers(query: &str) -> bool {
        query.trim_end_matches(ENCODED).ends_with(LAYERED)
    }

    /// Parses the result of [`Texts::conceal`].
    pub(crate) fn read(query: &str) -> Option<Self> {
        let unmarked = query.trim_end_matches(ENCODED).trim_end_matches(LAYERED).strip_suffix(DECODED);
        let (salt, token) = unmarked.unwrap_or(query).strip_prefix(PREFIX)?.split_once(' ')?;
        let salt = HEXLOWER.decode(salt.as_bytes()).ok()?.try_into().ok()?;
        let mut texts = Self::default();
        let kind = if unmarked.is_some() { &mut texts.decoded } else { &mut texts.quoted };
        kind.push((salt, Hashed::parse(token.strip_prefix(OPEN)?.strip_suffix(CLOSE)?)?));
        texts.layered.extend(texts.decoded.iter().filter(|_| Self::reads_layers(query)));
        texts.encoded.extend(texts.layered.iter().filter(|_| query.ends_with(ENCODED)));
        Some(texts)
    }

    pub(in crate::mask) fn add(&mut self, others: &Self) {
        self.decoded.extend(&others.decoded);
        self.layered.extend(&others.layered);
        self.encoded.extend(&others.encoded);
        self.quoted.extend(&others.quoted);
    }

    /// Returns whether there are no texts.
    pub fn is_empty(&self) -> bool {
        self.decoded.is_empty() && self.quoted.is_empty()
    }

    /// Returns whether `text` contains any of the texts.
    pub fn are_in(&self, text: impl AsRef<[u8]>) -> bool {
        let bytes = text.as_ref();
        let is_in_url = || without_url_escapes(bytes, b' ').is_some_and(|url| self.are_quoted_in(&url, QUOTES_MAX));
        !self.decoded.is_empty() && any_decoding(bytes, |form| has_any(&self.decoded, form))
            || !self.quoted.is_empty() && (self.are_quoted_in(bytes, QUOTES_MAX) || is_in_url())
            || !self.layered.is_empty() && has_any_in_layers(&self.layered, bytes)
            || !self.encoded.is_empty() && self.are_encoded_in(bytes)
    }

    fn are_encoded_in(&self, bytes: &[u8]) -> bool {
        let has = |inner: &[u8]| {
            any_decoding(inner, |form| has_any(&self.encoded, form)) || has_any_in_layers(&self.encoded, inner)
        };
        str::from_utf8(bytes).is_ok_and(|text| encoded::any_bytes(text, has))
    }

    pub(crate) fn are_in_labels(&self, labels: &Labels) -> bool {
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
        let mut rest = text.clone();
        for (salt, hashed) in self.decoded.iter().chain(&self.quoted) {
            let searched = if hashed.ignores_case { lower_case(&rest) } else { rest.clone() };
            let found = hashed.find(salt, searched.as_bytes()).and_then(|found| str::from_utf8(found).ok());
            // The lower case of a few letters has another length. Their words are blanked below.
            let places = found
                .into_iter()
                .filter(|_| searched.len() == rest.len())
                .flat_map(|found| searched.match_indices(found));
            for (at, found) in Vec::from_iter(places).into_iter().rev() {
                if rest.get(at..at + found.len()).is_some() {
                    rest.replace_range(at..at + found.len(), Self::BLANK);
                }
            }
        }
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
    fn are_quoted_in(&self, bytes: &[u8], depth: usize) -> bool {
        has_any(&self.quoted, bytes)
            || depth > 0 && without_backslashes(bytes).is_some_and(|inner| self.are_quoted_in(&inner, depth - 1))
    }

    /// Stands for a deleted text.
    pub const BLANK: &str = "******";
}

/// Returns whether one of the [`Layers`] below `bytes` has one of the texts.
fn has_any_in_layers(texts: &[(Salt, Hashed)], bytes: &[u8]) -> bool {
    let mut layers = Layers::new(bytes);
    if layers.peel_colours() {
        let forms = [layers.text().into(), without_colours(bytes)];
        if forms.iter().any(|plain| any_decoding(plain, |form| has_any(texts, form))) {
            return true;
        }
    }
    std::iter::from_fn(|| layers.peel().then(|| has_any(texts, layers.text()))).any(|is_found| is_found)
}

/// Returns whether `bytes` have one of the texts, perhaps as the words of a search.
fn has_any(texts: &[(Salt, Hashed)], bytes: &[u8]) -> bool {
    let has = |bytes: &[u8]| {
        let lowered = LazyCell::new(|| lower_case(&String::from_utf8_lossy(bytes)));
        let searched = |hashed: &Hashed| if hashed.ignores_case { lowered.as_bytes() } else { bytes };
        texts.iter().any(|(salt, hashed)| hashed.find(salt, searched(hashed)).is_some())
    };
    has(bytes) || bytes.contains(&b'*') && has(String::from_utf8_lossy(bytes).replace(BETWEEN_WORDS, " ").as_bytes())
}

/// The start of the query. It begins with [`logmesh_protocol::deletion::SECRET`], so that no release shows the rest.
const PREFIX: &str = "secret:text ";
/// The end of the query of a deletion that covers all decodings. One without it must keep hiding the same records.
const DECODED: &str = " decoded";
/// Follows [`DECODED`] in a deletion that also reads through colours and the escapes of rsyslog. Release 0.2.0 cannot read it.
const LAYERED: &str = " layered";
/// Follows [`LAYERED`] in a deletion that also reads the bytes that a node has encoded. Release 0.3.0 cannot read it.
const ENCODED: &str = " encoded";
/// Replaces each space in the query of a search for several words.
const BETWEEN_WORDS: &str = r#"" |* ""#;
/// Maximum levels of quotes, as in a regular expression in a query in JSON in the audit trail.
const QUOTES_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use logmesh_logql::LineTest;

    use super::*;

    #[test]
    fn a_text_is_found_and_blanked_in_each_form() {
        for (text, before, after) in [
            ("hunter2", "a=hunter2,hunter2 Hunter2 hunter", "a=******,****** ****** hunter"),
            ("Jürgen@example.org", "to=JÜRGEN@EXAMPLE.ORG; to=J%C3%9CRGEN%40example.org", "to=******; ******"),
            ("hunter2", r"100% \hunter+2", r"100% \hunter+2"),
            (r#"p@ss"w.rd"#, r#"a {"b":"p\u0040ss\"w.rd"}"#, "a ******"),
            (r#"p@ss"w.rd"#, r#"query="{} |~ \"p@ss\\\"w\\\\.rd\"" b"#, r#"query="{} |~ ****** b"#),
            ("p@ss w\"rd", "GET /?q=p%40ss+w%5C%22rd 200", "GET ****** 200"),
            ("p@ss w\"rd", r#"a "p@ss w\"rd""#, "******"),
            ("Correct Horse9", r#"query="{} |* \"Correct\" |* \"Horse9\"""#, "******"),
            ("******", "a ******", "******"),
        ] {
            let query = Texts::conceal(text, true).unwrap();
            let (texts, mut blanked) = (Texts::read(&query).unwrap(), before.to_owned());
            assert_eq!((texts.blank(&mut blanked), blanked.as_str()), (before != after, after));
            assert!(!query.contains(text) && !texts.blank(&mut blanked), "{text}");
        }
        assert!(Texts::conceal("short", true).is_err());
    }

    #[test]
    fn only_new_deletions_cover_all_decodings() {
        for (text, line, was_covered) in [
            ("p@ss w\"rd", "q=p%40ss+w%5C%22rd", true),
            ("p@ss w\"rd", r#"p\u0040ss w\\\"rd"#, true),
            ("ann+shop@example.org", "to=ann+shop%40example.org", false),
            ("ann@example.org", "next=%2F%3Fto%3Dann%2540example.org", false),
            ("ann@example.org", r"ann\u002540example.org", false),
            ("ann@example.org", r"ann\x40example.org", false),
            ("München", r"M\xC3\xBCnchen", false),
            ("München", "M%FCnchen", false),
            (r"C:\newü", r"C:\new\u00fc", false),
        ] {
            let query = Texts::conceal(text, false).unwrap().replace(LAYERED, "");
            let covers = |query: &str| Texts::read(query).unwrap().are_in(line);
            assert_eq!((covers(&query), covers(query.strip_suffix(DECODED).unwrap())), (true, was_covered), "{line}");
        }
    }

    #[test]
    fn only_new_deletions_ignore_the_case() {
        for any_case in [false, true] {
            let texts = Texts::read(&Texts::conceal("Hunter2", any_case).unwrap()).unwrap();
            assert_eq!(["Hunter2", "hunter2", "HUNTER2"].map(|line| texts.are_in(line)), [true, any_case, any_case]);
        }
    }

    #[test]
    fn only_new_deletions_read_encoded_bytes() {
        let query = Texts::conceal("Hunter2", true).unwrap();
        let stored = [query.replace(ENCODED, ""), Texts::conceal("hunter2", false).unwrap()];
        // "user=ann password=hunter2 end", the text alone between bytes that are no text, and in an extension of MessagePack.
        for (line, is_covered) in [
            ("dXNlcj1hbm4gcGFzc3dvcmQ9aHVudGVyMiBlbmQ=", true),
            (r#"{"a":["/wBodW50ZXIyAA=="]}"#, true),
            (r#"{"a":"[\"/wBodW50ZXIyAA==\"]"}"#, true),
            ("d70168756e7465723221", true),
            ("dXNlcj1hbm4gcGFzc3dvcmQ9", false),
        ] {
            assert_eq!(Texts::read(&query).unwrap().are_in(line), is_covered, "{line}");
            assert!(stored.iter().all(|query| !Texts::read(query).unwrap().are_in(line)), "{line}");
        }
        assert!(Texts::reads_layers(&query));
    }

    #[test]
    fn only_new_deletions_read_through_colours() {
        for (text, line) in
            [("key=Xq7s", "\x1b[2mkey\x1b[0m=Xq7s"), ("key=a b", r"key\u001b[m=a+b"), ("one\ntwo", "one#012two")]
        {
            let new = Texts::conceal(text, false).unwrap();
            for (query, covers) in [(new.replace(LAYERED, ""), false), (new, true)] {
                assert_eq!(
                    [Texts::read(&query).unwrap().are_in(line), Texts::reads_layers(&query)],
                    [covers; 2],
                    "{line}"
                );
            }
        }
    }

    #[test]
    fn a_deletion_covers_the_spellings_that_a_search_finds() {
        fn bytes(text: &str, sign: &str, is_kept: fn(u8) -> bool) -> String {
            let spell = |byte| if is_kept(byte) { char::from(byte).to_string() } else { format!("{sign}{byte:02X}") };
            text.bytes().map(spell).collect()
        }
        let encoders: [fn(&str) -> String; 7] = [
            str::to_owned,
            |text| serde_json::to_string(text).unwrap(),
            |text| text.encode_utf16().map(|unit| format!(r"\u{unit:04x}")).collect(),
            |text| bytes(text, "%", |byte| byte.is_ascii_alphanumeric()),
            |text| bytes(text, "%", |byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte)),
            |text| bytes(text, "%", |byte| byte.is_ascii_alphanumeric() || byte == b' ').replace(' ', "+"),
            |text| bytes(text, r"\x", |byte| byte.is_ascii() && !b"\"\\".contains(&byte)),
        ];
        let mut found = 0;
        for text in ["ann+shop@example.org", "p@ss \"w/rd\"", r"C:\temp\Jürgen", "100%41 🔥 секрет"] {
            let texts = Texts::read(&Texts::conceal(text, true).unwrap()).unwrap();
            let alternatives = vec![LinePattern::Text(format!("*{text}*"))];
            let search = LineTest::new(&LineFilter { op: LineOp::Words, alternatives }).unwrap();
            let encode = |lines: Vec<String>| Vec::from_iter(lines.iter().flat_map(|it| encoders.map(|by| by(it))));
            for line in encode(encode(encode(vec![text.to_owned()]))) {
                let is_found = search.matches(line.as_bytes());
                assert!(!is_found || texts.are_in(&line), "{text} in {line}");
                found += usize::from(is_found);
            }
        }
        assert!(found > 200, "{found}");
    }
}
