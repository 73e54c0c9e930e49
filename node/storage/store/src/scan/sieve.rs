//! Drops unsealed rows that cannot meet the condition of a scan. They have no index, and searching a line for a value is
//! much faster than parsing it.

use logmesh_base::condition::{Condition, Spelling};
use logmesh_base::escapes::has_escaped_letters;
use logmesh_base::reading::has_codes;
use logmesh_base::record::Labels;
use memchr::memchr_iter;
use memchr::memmem::Finder;

/// Tests the rows of one stream after another.
pub(crate) struct Sieve<'a> {
    test: Test,
    /// The distinct texts of the condition, in lower case.
    finders: Vec<Finder<'static>>,
    /// The distinct names of the labels that the condition asks for.
    names: Vec<&'a str>,
    /// Whether the texts have no character that one of [`PLAIN_ESCAPES`] stands for.
    are_plain: bool,
    /// Whether all rows with [`Spelling::Codes`] pass.
    keeps_codes: bool,
    /// The facts that hold for all rows of the current stream.
    of_stream: u64,
    /// The line and the metadata of the current row, in lower case.
    row: Vec<u8>,
}

enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    /// The fact with this index holds. The first [`TEXTS_MAX`] say that the row has a text, the others that it has a label.
    Fact(usize),
}

impl<'a> Sieve<'a> {
    /// Returns the sieve for a condition, or `None` if it would take too long.
    pub(crate) fn new(condition: &'a Condition) -> Option<Self> {
        let (test, (finders, names, row)) = (Test::All(Vec::new()), Default::default());
        let mut sieve = Self { test, finders, names, are_plain: true, keeps_codes: false, of_stream: 0, row };
        sieve.test = sieve.compile(condition)?;
        Some(sieve)
    }

    /// Begins a stream. Returns false if all its rows may meet the condition.
    pub(crate) fn begin(&mut self, labels: &Labels) -> bool {
        let has = self.names.iter().map(|name| u64::from(labels.value(name).is_some()));
        self.of_stream = has.rev().fold(0, |bits, has| bits << 1 | has) << TEXTS_MAX;
        !self.test.passes(self.of_stream)
    }

    /// Whether a row may meet the condition. [`Sieve::begin`] must have returned true for its stream.
    pub(crate) fn keeps(&mut self, line: &[u8], metadata: &[u8]) -> bool {
        self.row.clear();
        self.row.extend(line.iter().map(u8::to_ascii_lowercase));
        self.row.extend(metadata.iter().map(u8::to_ascii_lowercase));
        let found = |finder: &Finder<'_>| u64::from(finder.find(&self.row).is_some());
        let texts = self.finders.iter().rev().fold(0, |bits, finder| bits << 1 | found(finder));
        (texts != 0 && self.test.passes(self.of_stream | texts))
            || [line, metadata].iter().any(|it| self.may_hide_text(it))
    }

    /// Whether `text` has an escape that can stand for a part of a text of the condition.
    fn may_hide_text(&self, text: &[u8]) -> bool {
        let is_plain = |at: usize| self.are_plain && text.get(at + 1).is_some_and(|next| PLAIN_ESCAPES.contains(next));
        !memchr_iter(b'\\', text).all(is_plain) || has_escaped_letters(text) || (self.keeps_codes && has_codes(text))
    }

    fn compile(&mut self, condition: &'a Condition) -> Option<Test> {
        let mut each = |parts: &'a [Condition]| parts.iter().map(|part| self.compile(part)).collect::<Option<_>>();
        let text = match condition {
            Condition::All(parts) => return each(parts).map(Test::All),
            Condition::Any(parts) => return each(parts).map(Test::Any),
            Condition::StreamLabel(name, _) => {
                let at = TEXTS_MAX + place(&mut self.names, |known| known == name, || name);
                return (at < u64::BITS as usize).then_some(Test::Fact(at));
            }
            Condition::Unusual(Spelling::Pairs, inner) => return self.compile(inner),
            Condition::Unusual(Spelling::Codes, _) => {
                self.keeps_codes = true;
                return Some(Test::Any(Vec::new()));
            }
            Condition::Field(_) | Condition::Token(_) => return Some(Test::All(Vec::new())),
            Condition::Text(text) => text.strip_suffix(b"\n").unwrap_or(text).to_ascii_lowercase(),
            Condition::Value(text) => text.to_ascii_lowercase(),
        };
        self.are_plain &= text.iter().all(|byte| !b"\"\n\t".contains(byte));
        let at = place(&mut self.finders, |known| known.needle() == text, || Finder::new(&text).into_owned());
        (at < TEXTS_MAX).then_some(Test::Fact(at))
    }
}

impl Test {
    /// Whether a row passes. `facts` has a bit for each fact that holds.
    fn passes(&self, facts: u64) -> bool {
        match self {
            Self::All(tests) => tests.iter().all(|test| test.passes(facts)),
            Self::Any(tests) => tests.iter().any(|test| test.passes(facts)),
            Self::Fact(at) => facts >> at & 1 == 1,
        }
    }
}

/// Returns the index of the item that `is_wanted`. Adds a `new` one if there is none.
fn place<T>(items: &mut Vec<T>, is_wanted: impl Fn(&T) -> bool, new: impl FnOnce() -> T) -> usize {
    items.iter().position(is_wanted).unwrap_or_else(|| {
        items.push(new());
        items.len() - 1
    })
}

/// Maximum distinct texts. Searching for more takes about as long as parsing the line.
const TEXTS_MAX: usize = 8;
/// The frequent escapes: of a quote, a newline and a tab.
const PLAIN_ESCAPES: &[u8] = b"\"nt";
