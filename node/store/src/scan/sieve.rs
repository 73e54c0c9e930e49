//! Drops unsealed rows that cannot meet the condition of a scan. They have no index, and searching a line for a value is
//! much faster than parsing it.

use logmesh_base::condition::Condition;
use logmesh_base::record::Labels;
use memchr::memchr;
use memchr::memmem::Finder;

/// Tests the rows of one stream.
pub(crate) struct Sieve {
    test: Test,
    /// The distinct texts of the condition, in lower case.
    finders: Vec<Finder<'static>>,
    /// The line and the metadata of the current row, in lower case.
    row: Vec<u8>,
}

enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    /// The row contains the text of the finder with this index.
    Contains(usize),
}

impl Sieve {
    /// Returns the sieve for a stream, or `None` if it would drop nothing or take too long.
    pub(crate) fn new(condition: &Condition, labels: &Labels) -> Option<Self> {
        let mut finders = Vec::new();
        let test = Test::new(condition, labels, &mut finders)?;
        (!test.passes(0)).then(|| Self { test, finders, row: Vec::new() })
    }

    /// Whether a row may meet the condition.
    pub(crate) fn keeps(&mut self, line: &[u8], metadata: &[u8]) -> bool {
        self.row.clear();
        self.row.extend(line.iter().map(u8::to_ascii_lowercase));
        self.row.extend(metadata.iter().map(u8::to_ascii_lowercase));
        let found = |finder: &Finder<'_>| u8::from(finder.find(&self.row).is_some());
        self.test.passes(self.finders.iter().rev().fold(0, |bits, finder| bits << 1 | found(finder)))
            // Escapes can stand for any text.
            || memchr(b'\\', &self.row).is_some()
    }
}

impl Test {
    /// Returns `None` if the condition has more than [`TEXTS_MAX`] texts.
    fn new(condition: &Condition, labels: &Labels, finders: &mut Vec<Finder<'static>>) -> Option<Self> {
        let mut each =
            |parts: &[Condition]| parts.iter().map(|part| Self::new(part, labels, finders)).collect::<Option<_>>();
        let constant = |holds| Some(if holds { Self::All(Vec::new()) } else { Self::Any(Vec::new()) });
        let text = match condition {
            Condition::All(parts) => return each(parts).map(Self::All),
            Condition::Any(parts) => return each(parts).map(Self::Any),
            Condition::StreamLabel(name, _) => return constant(labels.value(name).is_some()),
            Condition::Field(_) => return constant(true),
            Condition::Text(text) => text.strip_suffix(b"\n").unwrap_or(text).to_ascii_lowercase(),
            Condition::Value(text) => text.to_ascii_lowercase(),
        };
        let at = finders.iter().position(|finder| finder.needle() == text).unwrap_or(finders.len());
        if at == finders.len() {
            finders.push(Finder::new(&text).into_owned());
        }
        (at < TEXTS_MAX).then_some(Self::Contains(at))
    }

    /// Whether a row passes. `found` has a bit for each text that it contains.
    fn passes(&self, found: u8) -> bool {
        match self {
            Self::All(tests) => tests.iter().all(|test| test.passes(found)),
            Self::Any(tests) => tests.iter().any(|test| test.passes(found)),
            Self::Contains(at) => found >> at & 1 == 1,
        }
    }
}

/// Maximum distinct texts. Searching for more takes about as long as parsing the line.
const TEXTS_MAX: usize = 8;
