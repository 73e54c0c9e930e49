//! Necessary conditions for entries to pass the filters of a query. A scan skips the blocks in which no entry can meet them.

use std::ops::RangeInclusive;

/// A condition that every entry meets if it passes the filters of a query. Other entries may meet it, too.
///
/// The *texts* of an entry are its line, the values of its metadata, and the quoted strings in these with their escapes
/// decoded, to a depth of [`DECODINGS_MAX`]. So are the line and the values [with plain letters](crate::escapes::with_plain_letters).
/// Each text ends with an added newline. The case of ASCII letters does not matter.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// The entry meets all of these conditions.
    All(Vec<Condition>),
    /// The entry meets at least one of these conditions.
    Any(Vec<Condition>),
    /// The stream of the entry has a label with this name and, if it is given, this value.
    StreamLabel(String, Option<String>),
    /// A text of the entry contains these bytes.
    Text(Vec<u8>),
    /// These bytes are a whole value of metadata, or of a member of a JSON object or a logfmt pair in a text of the entry.
    Value(Vec<u8>),
    /// A text of the entry has this short id. No letter or digit of ASCII follows it. None precedes it, except at the end of
    /// an escape or a colour code.
    Token(Token),
    /// The entry has this field.
    Field(Field),
    /// The entry has an unusual spelling, and meets this condition. An index of release 0.2.0 does not know which blocks have one.
    Unusual(Spelling, Box<Condition>),
}

/// A run of [`TOKEN_BYTES`] letters and digits of ASCII, with a digit.
#[derive(Clone, Debug, PartialEq)]
pub struct Token {
    /// The run.
    pub text: Vec<u8>,
    /// Whether a dot may precede it, as in the fraction of a time.
    pub may_follow_dot: bool,
}

/// A way of writing that hides words or fields from the keys of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// A text of the entry [has codes](crate::reading::has_codes).
    Codes,
    /// The line is no object, and its pairs are not [plain](crate::reading::has_plain_pairs), or in
    /// [lists](crate::reading::has_lists).
    Pairs,
}

impl Condition {
    /// The condition that all entries meet.
    pub const ALWAYS: Self = Self::All(Vec::new());

    /// Returns the condition that all of `parts` hold, without the parts that always hold.
    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts: Vec<Self> = parts.into_iter().filter(|part| *part != Self::ALWAYS).collect();
        if parts.len() == 1 { parts.remove(0) } else { Self::All(parts) }
    }

    /// Returns the condition for the short ids in a text. A word may continue at an open end.
    pub fn tokens(text: &str, [is_open_before, is_open_after]: [bool; 2]) -> Self {
        let tokens = text.split(|letter: char| !letter.is_ascii_alphanumeric()).filter_map(|run| {
            let start = run.as_ptr().addr() - text.as_ptr().addr();
            let is_cut = (is_open_before && start == 0) || (is_open_after && start + run.len() == text.len());
            let may_follow_dot = start == 0 || text[..start].ends_with('.');
            (TOKEN_BYTES.contains(&run.len()) && run.contains(|it: char| it.is_ascii_digit()) && !is_cut)
                .then(|| Self::Token(Token { text: run.into(), may_follow_dot }))
        });
        Self::all(tokens.take(TOKENS_MAX))
    }

    /// Returns the condition that one of `parts` holds. It is [`Condition::ALWAYS`] if one of them is.
    pub fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts: Vec<Self> = parts.into_iter().collect();
        match parts.len() {
            _ if parts.contains(&Self::ALWAYS) => Self::ALWAYS,
            1 => parts.remove(0),
            _ => Self::Any(parts),
        }
    }
}

/// A field of the stored line or of the metadata, and the values that it may have.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// Where the field is.
    pub source: FieldSource,
    /// The name, or in JSON the keys of the path with a separator. Only the ASCII letters and digits matter. A line with the field
    /// has each run of these in one of its texts.
    pub name: String,
    /// The numbers that the value may be.
    pub numbers: RangeInclusive<f64>,
    /// Whether the value may also be something other than a finite number.
    pub admits_others: bool,
}

/// Where a [`Field`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldSource {
    /// In the line, if it is read as a JSON object. Objects, `null`, arrays and their contents are not fields.
    Json,
    /// In the line, if it is read as logfmt. Keys without a value are not fields.
    Logfmt,
    /// In the metadata.
    Metadata,
}

/// The lengths of a [`Token`]. Shorter ones are in most blocks, and an index has other keys for longer ones.
pub const TOKEN_BYTES: RangeInclusive<usize> = 5..=11;
/// Maximum tokens of a text that a condition asks for.
const TOKENS_MAX: usize = 4;
/// Maximum number of times that escapes are decoded: for a string of the line, and for a string within that one.
pub const DECODINGS_MAX: u8 = 2;
