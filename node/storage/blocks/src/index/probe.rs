//! Translates conditions into keys, and looks these up in an index.

use std::collections::BTreeMap;
use std::ops::Range;

use logmesh_base::condition::{Condition, Field, FieldSource, Spelling, TOKEN_BYTES, Token};
use memchr::memmem;

use super::fields::id_of;
use super::terms::{
    FOLDED, ID_BYTES, ID_STRIDE, Scanner, TRIGRAM, Terms, address_hash, fraction_key, gram_key, hash, id_key,
    junction_gram, key, kind_of_value,
};
use super::{ID_SET, Index, Indexed, Kind, lacks};

/// A condition, compiled for indexes.
#[derive(Debug)]
pub struct Probe {
    root: Test,
    /// The number of distinct keys.
    key_count: usize,
    has_id: bool,
}

/// A test of a block.
#[derive(Debug, PartialEq)]
enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    /// The block has this key. `slot` is the same for equal keys.
    Key {
        kind: Kind,
        key: u32,
        slot: usize,
    },
    /// The block has an id with more bytes.
    LongerId(usize),
    /// The block has the character of [`FOLDED`] with this index.
    Folded(usize),
    /// The block may have this spelling.
    Unusual(Spelling),
    Label(String, Option<String>),
    /// The block has this field. If it has no list of its fields, the test for the words of the name decides.
    Field(u32, Field, Box<Test>),
}

impl Probe {
    /// Compiles a condition. Returns `None` if no index could exclude a block.
    pub fn new(condition: &Condition) -> Option<Self> {
        let mut compiler = Compiler::default();
        let root = compiler.compile(condition);
        let has_id = compiler.slots.keys().any(|(set, _)| *set == Kind::Id.set());
        (root != ALWAYS).then_some(Self { root, key_count: compiler.slots.len(), has_id })
    }

    /// Whether the condition asks for an id. It then probably excludes nearly all blocks.
    pub fn has_id(&self) -> bool {
        self.has_id
    }

    /// Begins to test the blocks of an index.
    pub fn candidates<'a>(&'a self, index: &'a Index, indexed: &'a dyn Indexed) -> Candidates<'a> {
        Candidates { root: &self.root, index, indexed, found: vec![None; self.key_count] }
    }
}

/// Tests the blocks of an index. Looks up each key at most once.
pub struct Candidates<'a> {
    root: &'a Test,
    index: &'a Index,
    indexed: &'a dyn Indexed,
    /// For each slot, whether each block may have the key.
    found: Vec<Option<Vec<bool>>>,
}

impl Candidates<'_> {
    /// Whether an entry of a block may meet the condition. If this is false, none does.
    pub fn includes(&mut self, block: usize) -> bool {
        self.passes(self.root, block)
    }

    fn passes(&mut self, test: &Test, block: usize) -> bool {
        let summary = &self.index.blocks[block];
        match test {
            Test::All(tests) => tests.iter().all(|test| self.passes(test, block)),
            Test::Any(tests) => tests.iter().any(|test| self.passes(test, block)),
            Test::Key { kind, .. } if summary.kinds & kind.bit() == 0 => true,
            Test::Key { kind, key, slot } => {
                self.found[*slot].get_or_insert_with(|| look_up(self.index, self.indexed, kind.set(), *key))[block]
            }
            Test::LongerId(len) => summary.longest > *len,
            Test::Folded(bit) => summary.folded >> bit & 1 == 1,
            Test::Unusual(spelling) => summary.folded & lacks(*spelling) == 0,
            Test::Label(name, value) => self.indexed.has_label(block, name, value.as_deref()),
            Test::Field(_, field, name) if summary.fields.is_unknown(field.source) => self.passes(name, block),
            Test::Field(id, field, _) => summary.fields.may_have(*id, field),
        }
    }
}

/// Returns for each block whether it may have a key. If the page cannot be read or is damaged, all may.
fn look_up(index: &Index, indexed: &dyn Indexed, set: usize, key: u32) -> Vec<bool> {
    let Some(page) = index.sets[set].page_of(key) else { return vec![false; index.blocks.len()] };
    let find = |bytes: &[u8]| index.sets[set].find(key, bytes).ok();
    let copied = (set == ID_SET).then(|| find(&indexed.copied_ids(key, page.clone())?)).flatten();
    let found = copied.or_else(|| find(&indexed.read(set, page)?));
    found.unwrap_or_else(|| vec![true; index.blocks.len()])
}

/// Converts conditions into tests.
#[derive(Default)]
struct Compiler {
    slots: BTreeMap<(usize, u32), usize>,
}

impl Compiler {
    fn compile(&mut self, condition: &Condition) -> Test {
        match condition {
            Condition::All(parts) => all(parts.iter().map(|part| self.compile(part))),
            Condition::Any(parts) => any(parts.iter().map(|part| self.compile(part))),
            Condition::StreamLabel(name, value) => Test::Label(name.clone(), value.clone()),
            Condition::Unusual(spelling, inner) => all([Test::Unusual(*spelling), self.compile(inner)]),
            Condition::Text(text) => self.text(text),
            Condition::Value(value) => self.text(&[b"\"", &value[..], b"\""].concat()),
            Condition::Token(Token { text, may_follow_dot }) => self.token(text, *may_follow_dot),
            Condition::Field(field) => Test::Field(id_of(field), field.clone(), Box::new(self.name(field))),
        }
    }

    /// Returns the test for the longest word in the name of a field. The names of metadata have no keys.
    fn name(&mut self, field: &Field) -> Test {
        let words = field.name.as_bytes().split(|byte| !byte.is_ascii_alphanumeric());
        let word = words.max_by_key(|word| (word.iter().any(u8::is_ascii_digit) && word.len() >= ID_BYTES, word.len()));
        word.filter(|_| field.source != FieldSource::Metadata).map_or(ALWAYS, |word| self.text(word))
    }

    /// Returns the test for a part of a text. The keys that exclude most blocks come first.
    fn text(&mut self, text: &[u8]) -> Test {
        let has = |bit: &usize| memmem::find(text, FOLDED[*bit].as_bytes()).is_some();
        let mut tests: Vec<Test> = (0..FOLDED.len()).filter(has).map(Test::Folded).collect();
        let (ids, values, junctions, grams) = Default::default();
        let mut part = Part { compiler: self, len: text.len(), ids, values, junctions, grams };
        let mut scanner = Scanner::default();
        scanner.text.extend_from_slice(text);
        scanner.drain(&mut part);
        let Part { ids, values, junctions, grams, .. } = part;
        let grams_max = if ids.is_empty() && values.is_empty() { GRAMS_MAX } else { GRAMS_BESIDE_OTHERS_MAX };
        tests.extend(ids.into_iter().chain(values).take(TERMS_MAX));
        tests.extend(junctions.into_iter().take(TERMS_MAX).map(|gram| self.key(Kind::Junction, gram_key(gram))));
        let grams = || grams.iter().copied().step_by(grams.len().div_ceil(grams_max).max(1));
        let kind_of = |gram: u32| if gram <= TRIGRAM { Kind::Trigram } else { Kind::Quadgram };
        tests.extend(grams().map(|gram| self.key(kind_of(gram), gram_key(gram))));
        if grams_max == GRAMS_MAX {
            let trigrams = grams().filter(|gram| *gram > TRIGRAM).flat_map(|gram| [gram & TRIGRAM, gram >> 5]);
            tests.extend(trigrams.map(|gram| self.key(Kind::Trigram, gram_key(gram))));
        }
        all(tests)
    }

    /// Returns the test for a short id.
    fn token(&mut self, text: &[u8], may_follow_dot: bool) -> Test {
        let own = key(hash(&[text, &[0; 16]].concat(), 0..text.len()));
        let may_be_fraction = may_follow_dot && text.first().is_some_and(u8::is_ascii_digit);
        let keys = [own].into_iter().chain(may_be_fraction.then(|| fraction_key(text.len())));
        any(keys.map(|key| self.key(Kind::Token, key)))
    }

    fn key(&mut self, kind: Kind, key: u32) -> Test {
        let next = self.slots.len();
        if next >= KEYS_MAX {
            return ALWAYS;
        }
        Test::Key { kind, key, slot: *self.slots.entry((kind.set(), key)).or_insert(next) }
    }
}

/// The tests for the terms of a part of a text. A term that touches an end of the part may be longer in the text.
struct Part<'a> {
    compiler: &'a mut Compiler,
    len: usize,
    ids: Vec<Test>,
    values: Vec<Test>,
    junctions: Vec<u32>,
    grams: Vec<u32>,
}

impl Terms for Part<'_> {
    fn gram(&mut self, gram: u32) {
        self.grams.push(gram);
    }

    fn junction(&mut self, text: &[u8], start: usize) {
        self.junctions.push(junction_gram(text, start));
    }

    fn id(&mut self, text: &[u8], token: Range<usize>) {
        let mut key = |offset: usize| self.compiler.key(Kind::Id, id_key(text, token.start + offset));
        let first = key(0);
        if token.start > 0 {
            return self.ids.push(first);
        }
        let inside = if token.len() >= ID_BYTES + ID_STRIDE - 1 { any((1..ID_STRIDE).map(key)) } else { ALWAYS };
        self.ids.push(any([all([Test::LongerId(token.len()), inside]), first]));
    }

    fn run(&mut self, text: &[u8], run: Range<usize>) {
        if run.start > 0 && run.end < self.len && TOKEN_BYTES.contains(&run.len()) {
            self.ids.push(self.compiler.token(&text[run.clone()], text[run.start - 1] == b'.'));
        }
    }

    fn number(&mut self, text: &[u8], token: Range<usize>) {
        if token.start > 0 && token.end < self.len {
            self.values.push(self.compiler.key(Kind::Number, key(hash(text, token))));
        }
    }

    fn address(&mut self, text: &[u8], part: Range<usize>) {
        let digits = text[part.clone()].iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
        let missing = if part.end < self.len { 0 } else { 3usize.saturating_sub(digits) };
        let endings = (1..=missing).flat_map(|len| (0..10usize.pow(len as u32)).map(move |end| format!("{end:0len$}")));
        let key_with = |ending: String| {
            let longer = [&text[part.clone()], ending.as_bytes(), &[0; 16]].concat();
            key(address_hash(&longer, 0..part.len() + ending.len()))
        };
        let mut keys: Vec<u32> = endings.chain([String::new()]).map(key_with).collect();
        keys.sort_unstable();
        keys.dedup();
        self.values.push(any(keys.into_iter().map(|key| self.compiler.key(Kind::Word, key))));
    }

    fn value(&mut self, text: &[u8], word: Range<usize>, has_id: bool) {
        if let Some(kind) = kind_of_value(&text[word.clone()]).filter(|_| !has_id && word.end < self.len) {
            self.values.push(self.compiler.key(kind, key(hash(text, word))));
        }
    }
}

fn all(tests: impl IntoIterator<Item = Test>) -> Test {
    Test::All(tests.into_iter().filter(|test| *test != ALWAYS).collect())
}

fn any(tests: impl IntoIterator<Item = Test>) -> Test {
    let tests: Vec<Test> = tests.into_iter().collect();
    if tests.contains(&ALWAYS) { ALWAYS } else { Test::Any(tests) }
}

/// The test that all blocks pass.
const ALWAYS: Test = Test::All(Vec::new());
/// Maximum distinct keys of a probe. Further keys count as present in all blocks.
const KEYS_MAX: usize = 4096;
/// Maximum ids and values that are looked up for one text, and maximum junctions.
const TERMS_MAX: usize = 8;
/// Maximum groups of four letters that are looked up for one text.
const GRAMS_MAX: usize = 24;
/// Like [`GRAMS_MAX`], for a text with an id or a value.
const GRAMS_BESIDE_OTHERS_MAX: usize = 3;
