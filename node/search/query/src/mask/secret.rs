//! Secret queries: stored with a salted hash and a length in place of each text.
//!
//! A node recovers a text when it meets it in the records that it tests, and keeps it in memory. Until then, a random text
//! stands for it. That gives the same answer, because these records have neither.

mod conceal;
mod decodings;
mod texts;

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use data_encoding::HEXLOWER;
use logmesh_logql::LogExpr;
use logmesh_protocol::deletion::SECRET;
use logmesh_protocol::rows::{Rows, StreamRows};
use parking_lot::Mutex;

pub use self::conceal::conceal;
use self::conceal::{CLOSE, OPEN, Place, escaped, visit};
use self::decodings::unescaped;
pub use self::texts::Texts;
use super::rule::{Compiled, read_query};

/// A secret query, and the texts of it that are recovered.
pub(super) struct Secret {
    /// The query with tokens in place of its texts.
    template: LogExpr,
    salt: Salt,
    /// In the order of the tokens.
    texts: Vec<Text>,
    /// The number of recovered texts, and the query with them.
    compiled: Mutex<(usize, Arc<Compiled>)>,
}

type Salt = [u8; 16];

struct Text {
    hashed: Hashed,
    place: Place,
    recovered: OnceLock<String>,
}

/// The stored form of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hashed {
    /// Whether the text is in lower case, and stands for any case.
    ignores_case: bool,
    bytes: usize,
    /// Some bits of a rolling hash, with which a search avoids most of the slower hashes.
    rolling: u32,
    hash: u128,
}

impl Secret {
    /// Parses the result of [`conceal()`].
    pub(super) fn read(query: &str) -> Result<Self, String> {
        let malformed = || "malformed secret query".to_owned();
        let (salt, query) = query.strip_prefix(SECRET).and_then(|rest| rest.split_once(' ')).ok_or_else(malformed)?;
        let salt = HEXLOWER.decode(salt.as_bytes()).ok().and_then(|salt| salt.try_into().ok()).ok_or_else(malformed)?;
        let (mut template, mut texts) = (read_query(query)?.log, Vec::new());
        visit(&mut template, &mut |text, place| {
            for part in text.split(OPEN).skip(1) {
                let hashed =
                    part.split_once(CLOSE).and_then(|(token, _)| Hashed::parse(token)).ok_or_else(malformed)?;
                texts.push(Text { hashed, place, recovered: OnceLock::new() });
            }
            Ok(())
        })?;
        let compiled = Mutex::new((0, Arc::new(compile(&template, &texts)?)));
        Ok(Self { template, salt, texts, compiled })
    }

    pub(super) fn has_stages(&self) -> bool {
        !self.template.stages.is_empty()
    }

    /// Returns the query if all texts of its stages are recovered.
    pub(super) fn with_all_stages(&self) -> Option<Arc<Compiled>> {
        self.missing().all(|text| !text.place.is_stage).then(|| self.compiled())
    }

    /// Returns a query that treats labels with these values as the secret one does.
    pub(super) fn for_values<'a>(&self, values: impl Iterator<Item = &'a str>) -> Arc<Compiled> {
        for value in values {
            self.missing().for_each(|text| self.search(text, value.as_bytes()));
        }
        self.compiled()
    }

    /// Returns a query that treats these rows as the secret one does. The labels of their stream must have been searched.
    pub(super) fn for_rows(&self, rows: &Rows, stream: &StreamRows) -> Arc<Compiled> {
        for text in self.missing().filter(|text| text.place.is_stage) {
            for row in stream.rows.clone().take_while(|_| text.recovered.get().is_none()) {
                self.search(text, rows.metadata_of(row));
                // Parsers decode escapes, and `unpack` lets a second parser do so again.
                let decode = |line: &Cow<'_, [u8]>| line.contains(&b'\\').then(|| Cow::Owned(unescaped(line)));
                let forms = std::iter::successors(Some(Cow::Borrowed(rows.line(row))), decode);
                forms.take(1 + text.place.parsers).for_each(|line| self.search(text, &line));
            }
        }
        self.compiled()
    }

    fn missing(&self) -> impl Iterator<Item = &Text> {
        self.texts.iter().filter(|text| text.recovered.get().is_none())
    }

    fn search(&self, text: &Text, bytes: &[u8]) {
        let lowered = text.hashed.ignores_case.then(|| lower_case(&String::from_utf8_lossy(bytes)));
        let found = text.hashed.find(&self.salt, lowered.as_ref().map_or(bytes, |lowered| lowered.as_bytes()));
        if let Some(found) = found.and_then(|found| str::from_utf8(found).ok()) {
            text.recovered.get_or_init(|| found.to_owned());
        }
    }

    fn compiled(&self) -> Arc<Compiled> {
        let mut known = self.compiled.lock();
        let recovered = self.texts.len() - self.missing().count();
        if known.0 != recovered {
            let compiled =
                compile(&self.template, &self.texts).expect("the query was compiled with these texts before");
            *known = (recovered, Arc::new(compiled));
        }
        known.1.clone()
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(SECRET)
    }
}

/// Replaces each token by its text, or by one that no record has.
fn compile(template: &LogExpr, texts: &[Text]) -> Result<Compiled, String> {
    let (mut log, mut texts) = (template.clone(), texts.iter());
    visit(&mut log, &mut |value, place| {
        let mut parts = value.split(OPEN);
        let mut whole = parts.next().unwrap_or_default().to_owned();
        for (part, text) in parts.zip(&mut texts) {
            let text = text.recovered.get().cloned().unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
            whole += &if place.is_regex { escaped(&text) } else { text };
            whole += part.split_once(CLOSE).unwrap_or_default().1;
        }
        *value = whole;
        Ok(())
    })?;
    Compiled::new(log)
}

impl Hashed {
    fn of(salt: &Salt, text: &str, ignores_case: bool) -> Self {
        let text = if ignores_case { lower_case(text) } else { text.to_owned() };
        let rolling = text.bytes().fold(0, |rolling, byte| roll(salt, rolling, byte));
        Self { ignores_case, bytes: text.len(), rolling: short(rolling), hash: hash(salt, text.as_bytes()) }
    }

    /// Returns the text if `bytes` contain it (Karp and Rabin, "Efficient randomized pattern-matching algorithms", 1987).
    fn find<'a>(&self, salt: &Salt, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let mut rolling = bytes.get(..self.bytes - 1)?.iter().fold(0, |rolling, byte| roll(salt, rolling, *byte));
        let weight = factor(salt).wrapping_pow(self.bytes as u32);
        bytes.windows(self.bytes).find(|window| {
            rolling = roll(salt, rolling, window[self.bytes - 1]);
            let is_found = short(rolling) == self.rolling && hash(salt, window) == self.hash;
            rolling = rolling.wrapping_sub(u64::from(window[0]).wrapping_mul(weight));
            is_found
        })
    }

    fn token(&self) -> String {
        let Self { ignores_case, bytes, rolling, hash } = self;
        format!("{OPEN}{}:{bytes}:{rolling:x}:{hash:x}{CLOSE}", u8::from(*ignores_case))
    }

    fn parse(token: &str) -> Option<Self> {
        let [case, bytes, rolling, hash] = token.split(':').collect::<Vec<_>>().try_into().ok()?;
        let (rolling, hash) = (u32::from_str_radix(rolling, 16).ok()?, u128::from_str_radix(hash, 16).ok()?);
        Some(Self { ignores_case: case == "1", bytes: bytes.parse().ok().filter(|bytes| *bytes > 0)?, rolling, hash })
    }
}

fn roll(salt: &Salt, rolling: u64, byte: u8) -> u64 {
    rolling.wrapping_add(u64::from(byte)).wrapping_mul(factor(salt))
}

fn factor(salt: &Salt) -> u64 {
    u128::from_le_bytes(*salt) as u64 | 1
}

fn short(rolling: u64) -> u32 {
    (rolling >> (u64::BITS - ROLLING_BITS)) as u32
}

fn hash(salt: &Salt, text: &[u8]) -> u128 {
    let hash = blake3::Hasher::new().update(salt).update(text).finalize();
    u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// Unlike [`str::to_lowercase`], treats a letter alike in all positions, and in all forms that a regular expression equates.
fn lower_case(text: &str) -> String {
    let lower = |letter: char| match (letter.to_uppercase().collect::<Vec<_>>().as_slice(), letter) {
        // These have no other case in regular expressions.
        (_, 'ı' | 'İ') => letter,
        ([upper], _) => upper.to_lowercase().next().unwrap_or(letter),
        _ => letter,
    };
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(lower).collect() }
}

/// With this many bits, one position in 65,536 needs the slower hash.
const ROLLING_BITS: u32 = 16;
