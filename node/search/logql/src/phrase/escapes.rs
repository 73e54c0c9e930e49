//! Finds a phrase in lines that have escaped its characters, by decoding these lines.
//!
//! The characters on which the keys of an index rely are *fixed*: they count as escaped only where the index has decoded them.
//! It does so in quoted strings, and in the rare lines that [have escaped letters](has_escaped_letters).

use std::collections::BTreeSet;
use std::sync::Arc;

use logmesh_base::condition::{Condition, Spelling};
use logmesh_base::escapes::{JOINERS, has_escaped_letters, is_plain, without_backslashes, without_percents};
use logmesh_base::reading::{Reading, TURKISH_I, has_codes, is_joined, with_plain_i, without_colours};
use logmesh_base::rows::Literal;
use logmesh_template::regexes::LineRegex;
use memchr::memmem;

use super::{FOLDED, Phrase};

/// The search for a phrase in the lines with one kind of escape.
#[derive(Debug)]
pub(crate) struct Escaped {
    /// The text with which the escapes begin.
    pub(crate) sign: &'static [u8],
    /// Every matching line has one of these texts. Empty if there are no such texts.
    pub(crate) literals: Vec<Literal>,
    /// The condition of the phrase.
    pub(crate) condition: Condition,
    /// Whether only lines with escaped letters match.
    pub(crate) needs_letters: bool,
    regex: Arc<LineRegex>,
    fixed: Fixed,
    /// Whether the search takes off colours, and nothing else can make a line match.
    needs_colours: bool,
    /// Whether a Turkish letter can stand for an `i`.
    folds_i: bool,
}

/// The fixed characters of a phrase: letters and digits of ASCII, and perhaps the [`JOINERS`].
#[derive(Clone, Copy, Debug)]
struct Fixed {
    /// Whether the phrase has an IPv4 address or a UUID, whose keys depend on the joiners.
    has_joiners: bool,
}

impl Phrase<'_> {
    /// Returns a search for each kind of escape that can hide the phrase from `regex`, its compiled form.
    pub(crate) fn escaped(&self, regex: &Arc<LineRegex>) -> Vec<Escaped> {
        let (text, fixed, condition) = (self.text, Fixed::of(self.text), self.condition());
        let longest = text.split(|letter| !fixed.has(letter)).max_by_key(|run| run.len());
        let longest = Vec::from_iter(longest.filter(|run| run.len() >= RUN_BYTES_MIN).map(in_any_case));
        // Times have a plus, too, so the literal must be more than a word.
        let joined = text.rsplit_once(' ').map(|(before, after)| {
            let before = before.rsplit(|letter| !fixed.has(letter)).next().unwrap_or_default();
            let after = after.split(|letter| !fixed.has(letter)).next().unwrap_or_default();
            vec![in_any_case(&format!("{before}+{after}"))]
        });
        let (folds_i, mut units) = (self.folds_i(), ascii_escapes(text));
        units.extend((folds_i && !units.is_empty()).then(|| exactly(r"\u013")));
        let colours = || vec![exactly("\x1b"), in_any_case("1b["), exactly("033[")];
        let kinds: [(&[u8], _, _); 6] = [
            (if folds_i { br"\u0" } else { br"\u00" }, false, Some(units)),
            (b"%", false, text.contains(|letter| !fixed.has(letter)).then(|| longest.clone())),
            (b"%", true, text.contains(|letter| fixed.has(letter)).then(|| fixed.url_escapes(text))),
            (br"\x", false, text.contains(|letter| !is_plain(letter) && letter != '/').then_some(longest)),
            (b"+", false, joined),
            (&TURKISH_I[0].as_bytes()[..1], false, folds_i.then(|| TURKISH_I.map(exactly).into())),
        ];
        let search = |(sign, needs_letters, literals): (&'static [u8], bool, Option<Vec<Literal>>)| {
            let (literals, condition, regex) = (literals?, condition.clone(), regex.clone());
            Some(Escaped { sign, literals, condition, needs_letters, regex, fixed, needs_colours: false, folds_i })
        };
        let coloured =
            COLOUR_SIGNS.chunks(1).filter_map(|sign| search((sign, false, self.spans_colours().then(colours))));
        kinds.into_iter().filter_map(search).chain(coloured.map(|it| Escaped { needs_colours: true, ..it })).collect()
    }

    /// Returns whether a line can have colour codes within the phrase.
    fn spans_colours(&self) -> bool {
        self.reading != Reading::First && !self.text.bytes().all(is_joined)
    }

    /// Returns whether the phrase has an `i` for which a Turkish letter can stand. In an id, none can.
    fn folds_i(&self) -> bool {
        let is_id = |word: &str| word.contains(['i', 'I']) && word.contains(|it: char| it.is_ascii_digit());
        self.reading != Reading::First && self.text.contains(['i', 'I']) && !self.text.split(' ').any(is_id)
    }

    /// Returns a condition that every entry with the phrase meets, however it is escaped.
    pub(crate) fn condition(&self) -> Condition {
        let (text, fixed) = (self.text, Fixed::of(self.text));
        let is_number = |run: &str| run.len() >= NUMBER_BYTES_MIN && run.contains(|it: char| it.is_ascii_digit());
        let mut runs = Vec::from_iter(text.split(|letter| !fixed.has(letter)).filter(|run| run.len() >= RUN_BYTES_MIN));
        runs.sort_by_key(|run| !is_number(run));
        runs.truncate(RUNS_MAX);
        let with_codes = (self.spans_colours() || self.folds_i()).then(|| {
            let forms = |run: &&str| if self.folds_i() { with_any_i(run) } else { Condition::Text((*run).into()) };
            Condition::Unusual(Spelling::Codes, Box::new(Condition::all(runs.iter().map(forms))))
        });
        let usual = Condition::all(runs.into_iter().map(|run| {
            // The keys of ids and numbers depend on where these begin and end.
            let start = run.as_ptr().addr() - text.as_ptr().addr();
            let [before, after] = [text[..start].chars().next_back(), text[start + run.len()..].chars().next()]
                .map(|letter| spellings(letter.filter(|letter| is_plain(*letter) && is_number(run))));
            let after = Vec::from_iter(after.iter().map(|after| &after[..after.len().min(1)]));
            let texts = before.iter().flat_map(|before| after.iter().map(move |after| format!("{before}{run}{after}")));
            Condition::any(texts.map(|text| Condition::Text(text.into())))
        }));
        let tokens =
            (!text.contains(FOLDED)).then(|| Condition::tokens(text, [self.is_open_before, self.is_open_after]));
        Condition::all(tokens.into_iter().chain([Condition::any([usual].into_iter().chain(with_codes))]))
    }
}

impl Escaped {
    /// Returns whether a line has one of the literals, and the phrase once it is decoded.
    pub(crate) fn matches(&self, line: &[u8]) -> bool {
        if (self.needs_letters && !has_escaped_letters(line)) || (self.needs_colours && !has_codes(line)) {
            return false;
        }
        let lower = line.to_ascii_lowercase();
        if !self.literals.is_empty() && self.literals.iter().all(|it| memmem::find(&lower, &it.text).is_none()) {
            return false;
        }
        self.is_in(line, &|letter| self.fixed.has(letter))
            || (self.folds_i && self.has_phrase(&with_plain_i(line)))
            || (has_escaped_letters(line) && self.is_in(line, &|_| false))
    }

    /// Tests a decoded text. Before the decoding, a colour code next to an escape would seem to be within a word.
    fn has_phrase(&self, text: &[u8]) -> bool {
        if self.needs_colours { self.regex.is_match(&without_colours(text)) } else { self.regex.is_match(text) }
    }

    fn is_in(&self, line: &[u8], is_fixed: &impl Fn(char) -> bool) -> bool {
        let text = without_backslashes(line, is_fixed);
        let has_phrase = |plus: u8| self.has_phrase(as_text(&without_percents(&text, plus, is_fixed)).as_bytes());
        has_phrase(b'+') || (text.contains(&b'+') && has_phrase(b' '))
    }
}

impl Fixed {
    fn of(text: &str) -> Self {
        let is_id = |token: &str| token.len() >= ID_BYTES_MIN && token.contains(|it: char| it.is_ascii_digit());
        let numbers = |run: &str| run.split('.').filter(|number| number.parse::<u8>().is_ok()).count();
        let is_address = |run: &str| run.matches('.').count() >= 3 && numbers(run) >= 2;
        let has_keys = |run: &str| is_address(run) || run.split('-').skip(4).any(is_id);
        Self { has_joiners: text.split(|letter| !Self { has_joiners: true }.has(letter)).any(has_keys) }
    }

    fn has(self, letter: char) -> bool {
        letter.is_ascii_alphanumeric() || (self.has_joiners && JOINERS.contains(&letter))
    }

    /// Returns the starts of the escapes of a URL for the fixed characters of a text, also if these are escaped again.
    fn url_escapes(self, text: &str) -> Vec<Literal> {
        let letters = text.bytes().filter(|byte| self.has(char::from(*byte)));
        let cases = letters.flat_map(|byte| [byte.to_ascii_uppercase(), byte.to_ascii_lowercase()]);
        let starts = cases.map(|case| format!("%{}", case >> 4)).chain(["%25", r"%\", r"%2\"].map(str::to_owned));
        BTreeSet::from_iter(starts).into_iter().map(|text| Literal { text: text.into(), ignore_case: false }).collect()
    }
}

/// Returns the starts of the escapes of JSON for the ASCII characters of a text, and for the signs of a URL. Returns none
/// if there are too many.
fn ascii_escapes(text: &str) -> Vec<Literal> {
    let signs = if text.contains(' ') { "%+" } else { "%" };
    let mut escapes = Vec::new();
    for byte in text.bytes().chain(signs.bytes()).filter(u8::is_ascii) {
        match byte.is_ascii_alphabetic() {
            true => escapes.extend([byte & !0x20, byte | 0x20].map(|case| format!(r"\u00{}", case >> 4))),
            false => escapes.push(format!(r"\u00{byte:02x}")),
        }
    }
    escapes.sort_unstable();
    escapes.dedup();
    let literal = |text: String| Literal { ignore_case: text.ends_with(char::is_alphabetic), text: text.into() };
    if escapes.len() > ESCAPES_MAX { Vec::new() } else { escapes.into_iter().map(literal).collect() }
}

/// Returns all forms of a plain character, or the empty text.
fn spellings(letter: Option<char>) -> Vec<String> {
    let Some(letter) = letter else { return vec![String::new()] };
    let escapes = ["%", "%25", r"\u00"].map(|sign| format!("{sign}{:02x}", u32::from(letter)));
    [letter.to_string()].into_iter().chain(escapes).chain((letter == ' ').then(|| "+".to_owned())).collect()
}

/// Returns the condition for a run in which Turkish letters may stand for `i`. It has an alternative for the first of these.
fn with_any_i(run: &str) -> Condition {
    let parts = Vec::from_iter(run.split(['i', 'I']));
    let others = parts.iter().filter(|part| part.len() >= RUN_BYTES_MIN).map(|part| Condition::Text((*part).into()));
    let starts = run.match_indices(['i', 'I']).zip(&parts[1..]);
    let forms = starts.flat_map(|((at, _), next)| TURKISH_I.map(|letter| [&run[..at], letter, next].concat()));
    let forms = forms.chain([run.to_owned()]).map(|form| Condition::Text(form.into()));
    Condition::all(others.chain((parts.len() <= RUNS_MAX).then(|| Condition::any(forms))))
}

fn exactly(text: &str) -> Literal {
    Literal { text: text.into(), ignore_case: false }
}

fn in_any_case(text: &str) -> Literal {
    Literal { text: text.to_ascii_lowercase().into(), ignore_case: true }
}

/// Reads bytes as UTF-8, and those that are not valid in it as Latin-1.
fn as_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

/// The bytes with which the spellings of a colour code begin. They are much rarer than the `[` that all have.
const COLOUR_SIGNS: &[u8] = b"\x1b\\#%";
/// Minimum length of a run of letters for which an index has a key.
const RUN_BYTES_MIN: usize = 3;
/// The same for a number.
const NUMBER_BYTES_MIN: usize = 6;
/// The same for an id.
const ID_BYTES_MIN: usize = 12;
/// Maximum runs of fixed characters in a condition.
const RUNS_MAX: usize = 12;
/// Maximum escapes to search for. With more, decoding each line is faster. A guess.
const ESCAPES_MAX: usize = 16;
