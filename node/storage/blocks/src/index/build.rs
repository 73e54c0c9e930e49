//! Builds the index of an extent, and decides how much space its keys get.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use logmesh_base::condition::{DECODINGS_MAX, FieldSource, Spelling, TOKEN_BYTES};
use logmesh_base::escapes::{has_escaped_letters, with_plain_letters, without_backslashes};
use logmesh_base::reading::{has_codes, has_lists, has_plain_pairs, is_object};
use logmesh_base::varint::take_bytes;
use memchr::{memchr, memchr2_iter, memmem};
use twox_hash::XxHash3_64;

use super::escapes::{changes_terms, decode, escaped_strings};
use super::fields::{FieldRanges, FieldValues};
use super::set::Set;
use super::terms::{
    FOLDED, GRAM_BITS, ID_BYTES, ID_STRIDE, Scanner, TRIGRAM, Terms, Wanted, address_hash, fraction_key, gram_key,
    hash, id_key, junction_gram, key, kind_of_value,
};
use super::{Kind, SETS, Summary, VERSION, lacks};
use crate::bytes::Values;
use crate::rows::Rows;

/// Builds an index from the entries of its blocks.
pub(crate) struct IndexBuilder {
    /// The fields of the current block.
    pub(crate) fields: FieldRanges,
    /// Whether the current block has [`Spelling::Pairs`].
    pub(crate) has_unusual_pairs: bool,
    /// Whether it has [`Spelling::Codes`].
    has_codes: bool,
    /// A scanner for each [`Wanted`].
    scanners: [Scanner; 3],
    keys: Keys,
    /// The hashes of values and strings that were added to the current block. The texts are not compared, so the hash of
    /// [`crate::bytes`] would not do: it collides for short texts of different lengths.
    texts: Recent,
    /// Keeps clients from choosing texts whose hashes collide.
    seed: u64,
    /// The number of columns so far.
    columns: u64,
    summaries: Vec<Summary>,
    /// For each set, the sorted keys of each block.
    sets: [Vec<Vec<u32>>; SETS],
    /// The stored size of all blocks.
    stored_bytes: usize,
}

/// An encoded index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedIndex {
    /// The head, followed by the sets.
    pub bytes: Vec<u8>,
    /// The length of the head, which is for [`Index::open`](super::Index::open).
    pub head_bytes: usize,
}

impl Default for IndexBuilder {
    fn default() -> Self {
        let (fields, summaries, sets, has_unusual_pairs, has_codes) = Default::default();
        let scanners = WANTED.map(Scanner::new);
        let (keys, texts, seed) = (Keys::new(), Recent::new(), RandomState::new().hash_one(0));
        Self {
            fields,
            has_unusual_pairs,
            has_codes,
            scanners,
            keys,
            texts,
            seed,
            columns: 0,
            summaries,
            sets,
            stored_bytes: 0,
        }
    }
}

impl IndexBuilder {
    /// Adds the lines of a block. `table_of` is not 0 for those in a table.
    pub(crate) fn add_lines(&mut self, lines: Values<'_>, table_of: &[u8]) {
        lines.iter().zip(table_of).for_each(|(line, table)| self.add_line(line, *table > 0));
        // The columns of logfmt lack the junctions between two pairs. Finding these pays only if most lines are others.
        let in_tables = lines.iter().zip(table_of).filter(|(_, table)| **table > 0).map(|(line, _)| line);
        let logfmt = Vec::from_iter(in_tables.filter(|line| !line.trim_ascii_start().starts_with(b"{")));
        self.keys.lacks_junctions = logfmt.len() > lines.len() / 4;
        if !self.keys.lacks_junctions {
            logfmt.into_iter().for_each(|line| self.add_text(Wanted::AllButGrams, b"", line));
        }
    }

    /// Adds a line. If it `has_columns` in a table, these must be added, too, and otherwise its letters.
    #[inline]
    fn add_line(&mut self, line: &[u8], has_columns: bool) {
        self.add_strings(line, DECODINGS_MAX);
        if !self.has_unusual_pairs && !is_object(line.trim_ascii_start()) {
            self.has_unusual_pairs = has_lists(line) || !(has_columns || has_plain_pairs(line));
        }
        if has_columns {
            return;
        }
        self.add_text(Wanted::AllButGrams, b"", line);
        if line.trim_ascii_start().starts_with(b"{") {
            self.fields.add_unknown(FieldSource::Json);
        }
        if !self.fields.is_unknown(FieldSource::Logfmt) && memchr(b'=', line).is_some() {
            self.fields.add_unknown(FieldSource::Logfmt);
        }
    }

    /// Adds a part of a line that neither begins nor ends within a word.
    #[inline]
    pub(crate) fn add_part(&mut self, text: &[u8]) {
        self.add_text(Wanted::All, b"\"", text);
    }

    /// Adds the grams of a part of a line that neither begins nor ends between two letters. Most letters of plain text are
    /// in skeletons and dictionaries, which are added once for all their lines.
    #[inline]
    pub(crate) fn add_letters(&mut self, text: &[u8]) {
        if text.len() >= 3 {
            self.add_text(Wanted::Grams, b"", text);
        }
    }

    /// Adds each value like [`IndexBuilder::add_part`], and passes each distinct one to `visit` at least once.
    #[inline]
    pub(crate) fn add_column(&mut self, values: Values<'_>, mut visit: impl FnMut(&[u8])) {
        self.columns += 1;
        let seed = self.seed.wrapping_add(self.columns.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let wanted = if Self::needs_letters(values) { Wanted::AllButGrams } else { Wanted::All };
        for value in values.iter() {
            if self.texts.insert(XxHash3_64::oneshot_with_seed(seed, value)) {
                visit(value);
                self.add_text(wanted, b"\"", value);
            }
        }
    }

    /// Whether [`IndexBuilder::add_column`] leaves the letters of these values to [`IndexBuilder::add_letters`], as for lines.
    pub(crate) fn needs_letters(values: Values<'_>) -> bool {
        values.buffer.len() >= TEXT_BYTES_MIN * values.len()
    }

    /// Adds the decoded form of the lines and the metadata that have escaped letters. Returns their rows.
    pub(crate) fn add_escaped(&mut self, lines: Values<'_>, rows: &Rows<'_>) -> Vec<u32> {
        let mut add = |text: &[u8]| with_plain_letters(text).map(|text| self.add_part(&text)).is_some();
        let mut is_escaped = Vec::from_iter(rows.metadata.iter().map(|metadata| has_escaped_letters(metadata)));
        for (mut rest, is_escaped) in rows.metadata.iter().copied().zip(&mut is_escaped).filter(|(_, is)| **is) {
            *is_escaped = std::iter::from_fn(|| take_bytes(&mut rest).ok()).filter(|text| add(text)).count() > 0;
        }
        let in_metadata = |row: u32| rows.metadata_at.get(row as usize).is_some_and(|at| is_escaped[*at as usize]);
        (0..).zip(lines.iter()).filter(|(row, line)| add(line) || in_metadata(*row)).map(|(row, _)| row).collect()
    }

    /// Adds the metadata of a block whose lines were added, and begins the next block.
    pub(crate) fn end_block(&mut self, rows: &Rows<'_>, stored_bytes: usize) {
        rows.metadata.iter().for_each(|metadata| self.add_metadata(metadata));
        WANTED.into_iter().for_each(|wanted| self.drain(wanted));
        let text_bytes = rows.text.len() + rows.metadata.iter().map(|metadata| metadata.len()).sum::<usize>();
        let (mut summary, keys) = self.keys.finish(text_bytes, stored_bytes);
        summary.fields = std::mem::take(&mut self.fields).finish();
        for (has, spelling) in [(&mut self.has_codes, Spelling::Codes), (&mut self.has_unusual_pairs, Spelling::Pairs)]
        {
            summary.folded |= if std::mem::take(has) { 0 } else { lacks(spelling) };
        }
        summary.folded |= super::DECODED;
        self.summaries.push(summary);
        self.sets.iter_mut().zip(keys).for_each(|(set, keys)| set.push(keys));
        self.stored_bytes += stored_bytes;
        self.texts.clear();
    }

    /// Returns the index of all blocks.
    pub(crate) fn finish(mut self) -> EncodedIndex {
        if self.summaries.len() == 1 && self.stored_bytes < SMALL_BYTES {
            self.keep_few_keys();
        }
        let (mut head, mut pages) = (vec![VERSION], Vec::new());
        self.summaries.iter().for_each(|summary| summary.put(&mut head));
        // False positives grow with the number of blocks. More precise ids make up for that.
        let mut budgets = BUDGETS;
        budgets[Kind::Id.set()].precision_min += (self.summaries.len() / BLOCKS_PER_BIT).min(FURTHER_BITS_MAX);
        for (keys, budget) in self.sets.iter().zip(budgets) {
            let bits = (self.stored_bytes * budget.per_mille / 125) / keys.iter().map(Vec::len).sum::<usize>().max(1);
            let precision = bits.saturating_sub(OVERHEAD_BITS).clamp(budget.precision_min, budget.precision_max);
            Set::put(keys, precision as u32, &mut head, &mut pages);
        }
        let bytes = [&XxHash3_64::oneshot(&head).to_le_bytes(), &head[..], &pages].concat();
        EncodedIndex { head_bytes: bytes.len() - pages.len(), bytes }
    }

    /// Leaves out all keys but those of ids, unless they are few. In a small extent, they would take a tenth of the space
    /// and save little time.
    fn keep_few_keys(&mut self) {
        let others = [Kind::Trigram.set(), Kind::Word.set()];
        if others.iter().flat_map(|set| &self.sets[*set]).map(Vec::len).sum::<usize>() > SMALL_KEYS_MAX {
            others.iter().for_each(|set| self.sets[*set].iter_mut().for_each(Vec::clear));
            self.summaries.iter_mut().for_each(|summary| summary.kinds &= Kind::Id.bit() | Kind::Token.bit());
        }
    }

    fn add_metadata(&mut self, mut rest: &[u8]) {
        loop {
            let pair = rest;
            let (Ok(name), Ok(value)) = (take_bytes(&mut rest), take_bytes(&mut rest)) else { return };
            if self.texts.insert(XxHash3_64::oneshot_with_seed(self.seed, &pair[..pair.len() - rest.len()])) {
                let mut values = FieldValues::NONE;
                values.add(value);
                self.fields.add(FieldSource::Metadata, &[name], values);
                self.add_part(value);
                self.add_strings(value, DECODINGS_MAX);
            }
        }
    }

    /// Adds the strings of a text that have escapes, decoded up to `decodings` times.
    fn add_strings(&mut self, text: &[u8], decodings: u8) {
        escaped_strings(text, |string| {
            if changes_terms(string)
                && self
                    .texts
                    .insert(XxHash3_64::oneshot_with_seed(self.seed.rotate_left(8 * u32::from(decodings)), string))
            {
                let decoded = decode(string);
                self.add_part(&decoded);
                // A search also reads the escapes of a string within this one that has no quotes.
                if memmem::find(&decoded, br"\u00").is_some() {
                    self.add_part(&without_backslashes(&decoded, |_| false));
                }
                if decodings > 1 {
                    self.add_strings(&decoded, decodings - 1);
                }
            }
        });
    }

    /// Adds a text after an optional `opener`.
    #[inline]
    fn add_text(&mut self, wanted: Wanted, opener: &[u8], text: &[u8]) {
        let waiting = &mut self.scanners[wanted as usize].text;
        waiting.extend_from_slice(opener);
        waiting.extend_from_slice(text);
        // The comma keeps a quote at the end of this text from opening a value in the next.
        waiting.extend_from_slice(b"\n,");
        if waiting.len() >= BATCH_BYTES {
            self.drain(wanted);
        }
    }

    fn drain(&mut self, wanted: Wanted) {
        let scanner = &mut self.scanners[wanted as usize];
        let text = &scanner.text;
        self.has_codes = self.has_codes || has_codes(text);
        for at in memchr2_iter(FOLDED[0].as_bytes()[0], FOLDED[1].as_bytes()[0], text) {
            let found = FOLDED.iter().position(|folded| text[at..].starts_with(folded.as_bytes()));
            self.keys.summary.folded |= found.map_or(0, |bit| 1 << bit);
        }
        while !scanner.text.is_empty() {
            scanner.drain(&mut self.keys);
            scanner.text.append(&mut self.keys.scalars);
        }
    }
}

/// The keys of one block.
struct Keys {
    summary: Summary,
    /// A bit for each gram that is in `grams` or `junctions`.
    has_gram: Box<[u64; 2 << (GRAM_BITS - 6)]>,
    grams: Vec<u32>,
    junctions: Vec<u32>,
    /// Whether the junctions of some lines are missing.
    lacks_junctions: bool,
    recent: Recent,
    ids: Vec<u32>,
    tokens: Vec<u32>,
    numbers: Vec<u32>,
    words: Vec<u32>,
    /// Text that must still be scanned: values that are only the start of a word.
    scalars: Vec<u8>,
}

impl Keys {
    fn new() -> Self {
        let (summary, grams, junctions, lacks_junctions, ids, tokens, numbers, words, scalars) = Default::default();
        let has_gram = vec![0; 2 << (GRAM_BITS - 6)].try_into().expect("the lengths are equal");
        Self {
            summary,
            has_gram,
            grams,
            junctions,
            lacks_junctions,
            recent: Recent::new(),
            ids,
            tokens,
            numbers,
            words,
            scalars,
        }
    }

    /// Returns the summary and the keys for each set, without the kinds that take too much space. Begins the next block.
    fn finish(&mut self, text_bytes: usize, stored_bytes: usize) -> (Summary, [Vec<u32>; SETS]) {
        let (mut summary, mut sets) = (std::mem::take(&mut self.summary), <[Vec<u32>; SETS]>::default());
        let mut add = |kind: Kind, keys: &[u32], keys_max: usize| {
            if keys.len() <= keys_max {
                summary.kinds |= kind.bit();
                sets[kind.set()].extend_from_slice(keys);
            }
        };
        let grams_max = (text_bytes / 8).clamp(GRAMS_FREE, GRAMS_USUAL + stored_bytes / 32);
        let trigrams = self.take_trigrams();
        add(Kind::Trigram, &trigrams, grams_max);
        add(Kind::Quadgram, &self.grams, grams_max);
        self.grams.clear();
        self.has_gram[1 << (GRAM_BITS - 6)..].fill(0);
        let mut junctions = Vec::from_iter(self.junctions.drain(..).map(gram_key));
        if !std::mem::take(&mut self.lacks_junctions) && stored_bytes >= SMALL_BYTES {
            sort(&mut junctions);
            add(Kind::Junction, &junctions, grams_max);
        }
        let numbers_max = NUMBERS_FREE + stored_bytes / STORED_BYTES_PER_NUMBER;
        for (kind, keys, keys_max) in [
            (Kind::Id, &mut self.ids, KEYS_MAX),
            (Kind::Token, &mut self.tokens, TOKENS_FREE + stored_bytes / STORED_BYTES_PER_TOKEN),
            (Kind::Number, &mut self.numbers, numbers_max),
            (Kind::Word, &mut self.words, KEYS_MAX),
        ] {
            sort(keys);
            add(kind, keys, keys_max.min(KEYS_MAX));
            keys.clear();
        }
        // Each set consists of sorted runs, which this sort merges.
        sets.iter_mut().for_each(|keys| keys.sort());
        self.recent.clear();
        (summary, sets)
    }

    /// Returns the sorted keys of all trigrams. Leaves the sorted keys of the longer grams in `grams`.
    fn take_trigrams(&mut self) -> Vec<u32> {
        for at in 0..self.grams.len() {
            let gram = self.grams[at];
            self.gram(gram & TRIGRAM);
            self.gram(gram >> 5);
        }
        self.grams.iter().for_each(|gram| self.has_gram[*gram as usize / 64] = 0);
        let mut trigrams: Vec<u32> = self.grams.extract_if(.., |gram| *gram <= TRIGRAM).map(gram_key).collect();
        self.grams.iter_mut().for_each(|gram| *gram = gram_key(*gram));
        sort(&mut trigrams);
        sort(&mut self.grams);
        trigrams
    }
}

impl Terms for Keys {
    #[inline(always)]
    fn gram(&mut self, gram: u32) {
        let (word, bit) = (&mut self.has_gram[gram as usize / 64], 1 << (gram % 64));
        if *word & bit == 0 {
            *word |= bit;
            self.grams.push(gram);
        }
    }

    #[inline(always)]
    fn junction(&mut self, text: &[u8], start: usize) {
        let gram = junction_gram(text, start);
        let (word, bit) = (&mut self.has_gram[gram as usize / 64], 1 << (gram % 64));
        if *word & bit == 0 {
            *word |= bit;
            self.junctions.push(gram);
        }
    }

    #[inline]
    fn id(&mut self, text: &[u8], token: Range<usize>) {
        self.summary.longest = self.summary.longest.max(token.len());
        for start in (token.start..=token.end - ID_BYTES).step_by(ID_STRIDE) {
            let key = id_key(text, start);
            if self.recent.insert(u64::from(key) | 1 << 32) {
                self.ids.push(key);
            }
        }
    }

    #[inline]
    fn run(&mut self, text: &[u8], run: Range<usize>) {
        let mut add = |key: u32| self.tokens.extend(self.recent.insert(u64::from(key) | 2 << 32).then_some(key));
        let mut add_from = |start: usize| {
            if TOKEN_BYTES.contains(&(run.end - start)) {
                add(key(hash(text, start..run.end)));
            }
        };
        match text[..run.start] {
            // A word may follow an escape of any length, or the last letter of a colour code.
            [.., b'%' | b'\\' | b'#'] => {
                (run.start.max(run.end.saturating_sub(*TOKEN_BYTES.end()))..run.end).for_each(add_from)
            }
            [.., b'[' | b';' | b':' | b'?'] => {
                let letter = text[run.clone()].iter().position(u8::is_ascii_alphabetic);
                [0].into_iter().chain(letter.map(|at| at + 1)).for_each(|at| add_from(run.start + at));
            }
            [.., b'0'..=b'9', b'.'] if text[run.start].is_ascii_digit() => add(fraction_key(run.len().min(ID_BYTES))),
            _ => add_from(run.start),
        }
    }

    #[inline]
    fn number(&mut self, text: &[u8], token: Range<usize>) {
        let hash = hash(text, token);
        if self.recent.insert(hash) {
            self.numbers.push(key(hash));
        }
    }

    #[inline]
    fn address(&mut self, text: &[u8], part: Range<usize>) {
        let hash = address_hash(text, part);
        if self.recent.insert(hash ^ 2) {
            self.words.push(key(hash));
        }
    }

    #[inline(always)]
    fn value(&mut self, text: &[u8], word: Range<usize>, has_id: bool) {
        let is_bare = !matches!(text[word.start - 1], b'"' | b'=');
        if !has_id {
            let hash = hash(text, word.clone());
            if !self.recent.insert(hash ^ u64::from(is_bare)) {
                return;
            }
            match kind_of_value(&text[word.clone()]) {
                Some(Kind::Number) => self.numbers.push(key(hash)),
                Some(Kind::Word) => self.words.push(key(hash)),
                Some(Kind::Trigram | Kind::Quadgram | Kind::Junction | Kind::Id | Kind::Token) | None => {}
            }
        }
        // The parser of JSON extracts the 12 of `{"a":12:30}` before it fails.
        if is_bare && let Some(len) = scalar_len(&text[word.clone()]).filter(|len| *len < word.len()) {
            self.scalars.extend([b"\"", &text[word.start..word.start + len], b"\n,"].into_iter().flatten());
        }
    }
}

/// Returns the length of the JSON number or boolean at the start of a word.
fn scalar_len(word: &[u8]) -> Option<usize> {
    let begins = |literal: &&[u8]| word.get(..literal.len()).is_some_and(|start| start.eq_ignore_ascii_case(literal));
    if let Some(literal) = [&b"true"[..], b"false"].into_iter().find(begins) {
        return Some(literal.len());
    }
    let digits = |from: usize| {
        let len = word[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (len > 0).then_some(from + len)
    };
    let first = usize::from(word.first() == Some(&b'-'));
    let mut end = if word.get(first) == Some(&b'0') { first + 1 } else { digits(first)? };
    if word.get(end) == Some(&b'.') {
        end = digits(end + 1)?;
    }
    if matches!(word.get(end), Some(b'e' | b'E')) {
        end = digits(end + 1 + usize::from(matches!(word.get(end + 1), Some(b'+' | b'-'))))?;
    }
    Some(end)
}

/// Sorts keys, and removes duplicates.
fn sort(keys: &mut Vec<u32>) {
    keys.sort_unstable();
    keys.dedup();
}

/// Remembers recent hashes, so that most repetitions cost nothing.
struct Recent(Box<[u64; RECENT_HASHES]>);

impl Recent {
    fn new() -> Self {
        Self(vec![0; RECENT_HASHES].try_into().expect("the lengths are equal"))
    }

    /// Returns false if the hash was inserted before. May return true in any case.
    #[inline(always)]
    fn insert(&mut self, hash: u64) -> bool {
        std::mem::replace(&mut self.0[hash as usize % RECENT_HASHES], hash) != hash || hash == 0
    }

    fn clear(&mut self) {
        self.0.fill(0);
    }
}

/// The space of a set.
struct Budget {
    /// The share of the size of the blocks that the set may take, unless it has the minimum precision.
    per_mille: usize,
    precision_min: usize,
    precision_max: usize,
}

/// The space for grams, ids and values. A word has several grams, so each can be less precise. An id is searched in
/// thousands of blocks and found in one, so its false positives decide how long the search takes.
const BUDGETS: [Budget; SETS] = [
    Budget { per_mille: 10, precision_min: 3, precision_max: 7 },
    Budget { per_mille: 0, precision_min: 13, precision_max: 13 + FURTHER_BITS_MAX },
    Budget { per_mille: 25, precision_min: 4, precision_max: 10 },
];
/// The ids get a further bit for this many blocks.
const BLOCKS_PER_BIT: usize = 8;
const FURTHER_BITS_MAX: usize = 2;
const WANTED: [Wanted; 3] = [Wanted::All, Wanted::Grams, Wanted::AllButGrams];
/// The bits that a key takes in addition to its precision, rounded.
const OVERHEAD_BITS: usize = 2;
/// Stored size below which an extent of one block is small. Reading it takes about a tenth of a millisecond.
const SMALL_BYTES: usize = 16 << 10;
/// Maximum keys of grams and values in a small extent.
const SMALL_KEYS_MAX: usize = 320;
/// Number of grams of each length that even the smallest block may have.
const GRAMS_FREE: usize = 256;
/// Number of numbers that even the smallest block may have keys for.
const NUMBERS_FREE: usize = 1024;
/// Maximum keys of each kind in a block.
const KEYS_MAX: usize = 1 << 18;
/// Number of grams that words and names can have in a block. Far more come from random letters, and exclude few blocks.
const GRAMS_USUAL: usize = 12_000;
/// A block has keys for its numbers if it has this many bytes for each. They then take about 6 % of its size.
const STORED_BYTES_PER_NUMBER: usize = 12;
/// The same for short ids. With their copies in the index of a window, they then take about a sixth.
const STORED_BYTES_PER_TOKEN: usize = 24;
/// Number of short ids that even the smallest block may have keys for.
const TOKENS_FREE: usize = 128;
/// Average size from which the values of a field are probably text with shapes.
const TEXT_BYTES_MIN: usize = 64;
const RECENT_HASHES: usize = 1 << 12;
/// Bytes of text that are scanned at a time. They fit into the processor's fastest cache.
const BATCH_BYTES: usize = 8 << 10;
