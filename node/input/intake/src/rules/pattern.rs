//! Finds the text that a rule looks for, by a regular expression or a preset.

use std::fmt;
use std::ops::Range;

use clap::ValueEnum;
use logmesh_ingest::encoded;
use logmesh_ingest::members::{self, Kind};
use logmesh_protocol::reading::Layers;
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use super::password::{NAME_PARTS, redacting};
use super::seams::{Seam, around_marks};
use super::{places, unfinished};

/// A built-in pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Preset {
    /// Payment card numbers with a valid check digit
    Card,
    /// E-mail addresses
    Email,
    /// The token after the word Bearer
    Bearer,
    /// Passwords in logfmt, JSON, URLs, SQL, commands and configuration
    Password,
}

impl fmt::Display for Preset {
    /// Prints the name that operators use.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no preset is hidden").get_name())
    }
}

/// A compiled pattern.
#[derive(Debug)]
pub(super) struct Pattern {
    regex: Regex,
    secret: Secret,
    /// Whether secrets are also replaced behind colours and escapes.
    decodes: bool,
    /// Whether a secret is the whole value of its key, whatever characters it has.
    takes_values: bool,
    /// The characters besides `_` with which the pattern may spell the name of a field. Decoders replace them.
    separators: Vec<&'static str>,
    /// Whether the pattern may describe a member of a JSON object. Decoders turn these into fields.
    has_quotes: bool,
    names: Names,
}

/// The names of fields that can make a secret of a value.
#[derive(Debug)]
enum Names {
    None,
    /// Those with a match. A document without one is not divided into its members.
    Matching(Regex),
    Any,
}

/// The surroundings of a text.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Place<'a> {
    /// The name of the field whose value it is.
    pub(super) name: Option<&'a str>,
    /// The neighbours, if it is a piece of a line.
    pub(super) seam: Option<&'a Seam>,
    /// Parts that count as secret, because the neighbour on their side is unknown.
    pub(super) doubts: &'a [Range<usize>],
    /// Whether it may have lost its middle before a rule has seen it.
    pub(super) is_cut: bool,
    /// Secrets inside one of these texts stay.
    pub(super) kept: &'a [String],
}

/// The part of a match that is replaced.
#[derive(Clone, Debug)]
enum Secret {
    Whole,
    /// The first of the groups with these indexes that takes part, or else the whole match.
    Groups(Vec<usize>),
    /// The beginning of the match, if it is a card number.
    Card,
}

impl Pattern {
    /// Compiles a regular expression. If it has a group named `secret`, only this group is replaced. Groups whose
    /// names begin with `secret_or_` are its alternatives.
    pub(super) fn new(regex: &str) -> Result<Self, String> {
        let regex = RegexBuilder::new(regex).size_limit(REGEX_BYTES_MAX).build();
        let regex = regex.map_err(|error| {
            // The other lines repeat the expression.
            format!("regex: {}", error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: "))
        })?;
        if regex.is_match("") && regex.is_match("\u{1}") {
            return Err("regex: it matches empty text, and therefore every line".to_owned());
        }
        let names = || regex.capture_names().map(Option::unwrap_or_default);
        let alternatives = names().enumerate().filter(|(_, name)| name.starts_with("secret_or_")).map(|(at, _)| at);
        let groups = names().position(|name| name == "secret").map(|at| [at].into_iter().chain(alternatives).collect());
        let (secret, has_quotes) = (groups.map_or(Secret::Whole, Secret::Groups), regex.as_str().contains('"'));
        let is_used =
            |separator: &&str| (has_quotes || regex.as_str().contains('=')) && regex.as_str().contains(separator);
        let separators = ["-", "."].into_iter().filter(is_used).collect();
        Ok(Self { secret, regex, decodes: false, takes_values: false, separators, has_quotes, names: Names::Any })
    }

    /// Compiles a preset.
    pub(super) fn of_preset(preset: Preset) -> Self {
        let compile = |regex: &str| Self {
            decodes: true,
            separators: Vec::new(),
            has_quotes: false,
            names: Names::None,
            ..Self::new(regex).expect("the tests compile all presets")
        };
        match preset {
            Preset::Card => Self { secret: Secret::Card, ..compile(CARD) },
            Preset::Email => compile(&EMAIL.replace("ESCAPED_LETTER", ESCAPED_LETTER)),
            Preset::Bearer => compile(BEARER),
            Preset::Password => {
                let names = Names::Matching(Regex::new(NAME_PARTS).expect("the tests compile all presets"));
                Self { takes_values: true, names, ..compile(&redacting()) }
            }
        }
    }

    /// Returns whether `text` contains a match as it stands, or with its invalid bytes as Latin-1. Stored rules that drop rely on
    /// this.
    pub(super) fn is_match(&self, text: &str) -> bool {
        self.find(text, 0).is_some() || Layers::of_latin1(text).is_some_and(|it| self.find(it.as_str(), 0).is_some())
    }

    /// Returns the [`places`] of all secrets.
    pub(super) fn places(&self, place: Place<'_>, text: &str) -> Vec<Range<usize>> {
        let mut secrets = self.secrets_of_value(place.name, text, DOCUMENT_DEPTH_MAX);
        for value in text.split('"') {
            let (name, at) = (place.name.filter(|_| value.len() == text.len()), text.substr_range(value));
            let start = at.expect("the value is a part of the text").start;
            let found = encoded::secrets(value, |text| self.secrets_of_value(name, text, DOCUMENT_DEPTH_MAX));
            secrets.extend(found.into_iter().map(|secret| start + secret.start..start + secret.end));
        }
        place.seam.into_iter().for_each(|seam| secrets.extend(self.secrets_at_seam(seam, text)));
        if place.is_cut {
            secrets.extend(around_marks(text));
        }
        let whole_letters =
            |part: &Range<usize>| text.floor_char_boundary(part.start)..text.ceil_char_boundary(part.end);
        secrets.extend(place.doubts.iter().map(whole_letters));
        secrets.retain(|secret| !place.kept.iter().any(|kept| is_inside(text, secret, kept)));
        places::of(secrets)
    }

    /// Returns the secrets that a text has by itself, as the value of a field, or in its members.
    fn secrets_of_value(&self, name: Option<&str>, text: &str, depth: usize) -> Vec<Range<usize>> {
        let mut secrets = self.secrets(text);
        if !matches!(self.names, Names::None) {
            name.into_iter().for_each(|name| secrets.extend(self.secrets_of_field(name, text)));
            secrets.extend(self.secrets_of_members(name, text, depth));
        }
        secrets
    }

    /// Returns the parts of a piece that are secrets together with its neighbours, or may be with unknown ones.
    fn secrets_at_seam(&self, seam: &Seam, text: &str) -> Vec<Range<usize>> {
        let [before, after] = [&seam.before, &seam.after].map(|side| side.as_deref().unwrap_or(""));
        let mut secrets = self.secrets_between(before, text, after);
        // A cut between the lines of a record takes their line feed.
        secrets.extend(self.secrets_between(&format!("{before}\n"), text, &format!("\n{after}")));
        // The matches of presets are short, so the doubts cover them.
        if !self.decodes {
            let regex = self.regex.as_str();
            secrets.extend(seam.before.is_none().then(|| Some(0..unfinished::end_of_first(regex, text)?)).flatten());
            let last = || Some(unfinished::start_of_last(regex, text)?..text.len());
            secrets.extend(seam.after.is_none().then(last).flatten());
        }
        secrets
    }

    /// Returns the secrets that the members of a document would have as fields. They never include its punctuation.
    fn secrets_of_members(&self, name: Option<&str>, text: &str, depth: usize) -> Vec<Range<usize>> {
        let (mut secrets, mut elements) = (Vec::new(), Vec::<Range<usize>>::new());
        if depth == 0 || !members::may_have(name, text) || !self.may_read(name, text) {
            return secrets;
        }
        members::visit(name, text, &mut |member| {
            let value = &*member.value;
            // A flag such as `"has_password":true` is no password, and its replacement would make the JSON invalid.
            if self.takes_values && member.kind == Kind::Bare && matches!(value, "true" | "false") {
                return;
            }
            let mut found = self.secrets(value);
            member.names().for_each(|name| found.extend(self.secrets_of_field(name, value)));
            if member.kind == Kind::Quoted {
                let name = member.names().next();
                found.extend(self.secrets_of_members(name, value, depth - 1));
                found.extend(encoded::secrets(value, |text| self.secrets_of_value(name, text, depth - 1)));
            }
            if member.kind == Kind::Array {
                member.places(found).for_each(|secret| secrets.extend(overlaps(&elements, secret)));
                elements.clear();
            } else {
                secrets.extend(member.places(found));
                elements.push(member.place);
            }
        });
        secrets
    }

    /// Returns whether the members of a document may have names that matter.
    fn may_read(&self, name: Option<&str>, text: &str) -> bool {
        match &self.names {
            Names::None => false,
            Names::Matching(parts) => parts.is_match(text) || name.is_some_and(|name| parts.is_match(name)),
            Names::Any => true,
        }
    }

    /// Returns the parts of a value that are secrets in `name=value`, or in a form in which the field may have been sent.
    fn secrets_of_field(&self, name: &str, value: &str) -> Vec<Range<usize>> {
        let mut secrets = self.secrets_between(&[name, "="].concat(), value, "");
        let separators = || self.separators.iter().filter(|_| name.contains('_'));
        let spelled = separators().map(|separator| name.replace('_', separator) + "=");
        secrets.extend(self.secrets_by_key(spelled, "q=", value, ""));
        if self.has_quotes {
            // The name has the keys of all surrounding objects.
            let keys = name.rmatch_indices('_').take(KEY_WORDS_MAX).map(|(at, _)| &name[at + 1..]).chain([name]);
            let keys = keys.flat_map(|key| separators().map(|it| key.replace('_', it)).chain([key.to_owned()]));
            secrets.extend(self.secrets_by_key(keys.map(|key| format!("\"{key}\":\"")), "\"q\":\"", value, "\""));
        }
        secrets
    }

    /// Returns the secrets that a value has after one of `keys`, unless the pattern also matches after an `other` key.
    fn secrets_by_key(
        &self,
        keys: impl Iterator<Item = String>,
        other: &str,
        value: &str,
        end: &str,
    ) -> Vec<Range<usize>> {
        let secrets = Vec::from_iter(keys.flat_map(|key| self.secrets_between(&key, value, end)));
        if !secrets.is_empty() && self.secrets_between(other, value, end).is_empty() { secrets } else { Vec::new() }
    }

    /// Returns the parts of `text` that are secrets if it stands between two others.
    fn secrets_between(&self, before: &str, text: &str, after: &str) -> Vec<Range<usize>> {
        let in_text = |at: usize| at.saturating_sub(before.len()).min(text.len());
        let secrets = self.secrets(&[before, text, after].concat()).into_iter();
        secrets.map(|secret| in_text(secret.start)..in_text(secret.end)).filter(|secret| !secret.is_empty()).collect()
    }

    /// Returns the places of the secrets, in the order of their starts. They can overlap.
    fn secrets(&self, text: &str) -> Vec<Range<usize>> {
        let mut secrets = self.plain_secrets(text);
        // Bytes that were not UTF-8 are escapes by now, which the sender has not written and a rule does not expect.
        if !self.decodes && Layers::of_latin1(text).is_none() {
            return secrets;
        }
        let mut layers = Layers::new(text.as_bytes());
        if layers.peel_colours() {
            // The first search has taken colour codes for parts of these secrets.
            let exact = self.secrets_in(&layers);
            let next = |at: usize| exact.get(exact.partition_point(|exact| exact.end <= at));
            secrets.retain(|secret| next(secret.start).is_none_or(|exact| exact.start >= secret.end));
            secrets.extend(exact);
        }
        while layers.peel() {
            let mut end = 0;
            for secret in self.secrets_in(&layers) {
                if secret.end > end {
                    end = self.end_of(text, secret.clone());
                    secrets.push(secret.start..end);
                }
            }
        }
        secrets.sort_by_key(|secret| secret.start);
        secrets
    }

    /// Returns the places in the original text of the secrets in a decoded one.
    fn secrets_in(&self, layers: &Layers<'_>) -> Vec<Range<usize>> {
        let secrets = self.plain_secrets(layers.as_str());
        secrets.into_iter().filter(|secret| !secret.is_empty()).map(|secret| layers.origin(secret)).collect()
    }

    /// Returns where a secret ends that was found after decoding. It never leaves its string. A value in a URL continues
    /// after an escaped space or `&`.
    fn end_of(&self, text: &str, secret: Range<usize>) -> usize {
        let mut escapes = false;
        let quote = text[secret.clone()].bytes().position(|byte| {
            let is_escaped = escapes;
            escapes = !is_escaped && byte == b'\\';
            byte == b'"' && !is_escaped
        });
        let (before, after) = (&text[..secret.start], &text[secret.end..]);
        // The quote in `"password:\n",` opens no value.
        let follows_string = matches!(before.as_bytes(), [.., last, b'"'] if last.is_ascii_alphanumeric());
        match quote {
            _ if follows_string && text[secret.start..].starts_with([',', '}', ']', ' ']) => secret.start,
            Some(at) if !before.ends_with('\'') => secret.start + at,
            _ if self.takes_values && before.ends_with('=') && after.starts_with(['%', '+']) => {
                secret.end + after.bytes().take_while(|byte| !matches!(byte, 0..=b' ' | b'&' | b'"' | b'\\')).count()
            }
            _ => secret.end,
        }
    }

    fn plain_secrets(&self, text: &str) -> Vec<Range<usize>> {
        let (mut secrets, mut from) = (Vec::new(), 0);
        while from < text.len()
            && let Some(secret) = self.find(text, from)
        {
            from = text.ceil_char_boundary(secret.end.max(from + 1));
            secrets.push(secret);
        }
        secrets
    }

    /// Returns the first secret at or after `from`.
    fn find(&self, text: &str, mut from: usize) -> Option<Range<usize>> {
        loop {
            let found = self.regex.find_at(text, from)?;
            let secret = match &self.secret {
                Secret::Whole => Some(found.range()),
                Secret::Groups(groups) => {
                    let captures = self.regex.captures_at(text, found.start())?;
                    Some(groups.iter().find_map(|at| captures.get(*at)).unwrap_or(found).range())
                }
                Secret::Card => card(text.as_bytes(), found.range()),
            };
            if secret.is_some() {
                return secret;
            }
            // A card number can begin after the digits of an escape sequence, or at the next group of digits.
            let next = found.start() + text[found.start()..].bytes().take_while(u8::is_ascii_digit).count();
            from =
                (found.start() + 1..next).take(4).find(|at| ends_with_escape(&text.as_bytes()[..*at])).unwrap_or(next);
        }
    }
}

/// Returns the parts of ascending `places` that lie within `range`.
fn overlaps(places: &[Range<usize>], range: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let Range { start, end } = range;
    let later = places[places.partition_point(|place| place.end <= start)..].iter();
    later.take_while(move |place| place.start < end).map(move |place| place.start.max(start)..place.end.min(end))
}

/// Tells whether a part of `text` lies inside an occurrence of `whole`.
fn is_inside(text: &str, part: &Range<usize>, whole: &str) -> bool {
    (part.end.saturating_sub(whole.len())..=part.start).any(|at| text.as_bytes()[at..].starts_with(whole.as_bytes()))
}

/// Returns the card number at the beginning of `found`. Parts of words, such as hashes, and fractions do not count.
fn card(text: &[u8], found: Range<usize>) -> Option<Range<usize>> {
    match text[..found.start] {
        ref before if ends_with_escape(before) => {}
        [.., b'0'..=b'9', b'.'] | [.., b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z'] => return None,
        _ => {}
    }
    // Three digits after four groups can be the security code instead of the end of the number.
    let ends = [found.end, found.end.min(found.start + "4111 1111 1111 1111".len())];
    let is_end = |end: &usize| !text.get(*end).is_some_and(u8::is_ascii_alphanumeric);
    ends.into_iter().filter(is_end).map(|end| found.start..end).find(|number| passes_luhn(&text[number.clone()]))
}

/// Returns whether `text` ends with an escape sequence of JSON or URLs, with a terminal's colour code, or with the `%B`
/// that begins a magnetic stripe.
fn ends_with_escape(text: &[u8]) -> bool {
    match text {
        [.., b'\\', b'n' | b'r' | b't'] | [.., b'%', b'B'] => true,
        [code @ .., b'm'] => code.iter().rfind(|byte| !matches!(byte, b'0'..=b'9' | b';')) == Some(&b'['),
        [.., b'\\', b'u', _, _, _, last] | [.., b'%', _, last] => last.is_ascii_hexdigit(),
        _ => false,
    }
}

/// Checks the last digit of a number (ISO/IEC 7812-1, annex B).
fn passes_luhn(number: &[u8]) -> bool {
    let digits = number.iter().rev().filter_map(|byte| char::from(*byte).to_digit(10));
    let products = digits.zip([1, 2].into_iter().cycle()).map(|(digit, weight)| digit * weight);
    products.map(|product| product / 10 + product % 10).sum::<u32>().is_multiple_of(10)
}

/// 13 to 19 digits, plain or in the usual groups. The large card networks begin with 2 to 6, and Unix times with 1.
const CARD: &str = r"(?-u)[2-6]\d{3}(?:\d{9,15}|(?:[ -]\d{4}){3}(?:[ -]\d{3})?|[ -]\d{6}[ -]\d{4,5})";
/// URLs contain `%40` instead of `@`, and JSON can escape letters. Escaped punctuation before an address is kept, so that
/// JSON stays valid.
const EMAIL: &str = r"(?x)
    (?: \\[nrt] | \\u(?:00[0-9abAB]|20[[:xdigit:]])[[:xdigit:]] )?
    (?P<secret>
        (?:[\w.%+-]|ESCAPED_LETTER|\\u002[bB])+ (?:@|%40|\\u0040)
        (?: (?:[\w-]|ESCAPED_LETTER)+ \. )+ (?:\pL|ESCAPED_LETTER){2,}
    )";
/// Characters from U+00C0 on, without the punctuation and symbols from U+2000 to U+2FFF.
const ESCAPED_LETTER: &str = r"\\u(?i-u:00[c-f][0-9a-f]|0[1-9a-f][0-9a-f]{2}|[13-9a-f][0-9a-f]{3})";
/// The syntax of RFC 6750, section 2.1, also with the escapes of JSON and URLs, and with the prefix `ID|` of Laravel. The
/// minimum length spares phrases such as "bearer token".
const BEARER: &str = r"(?ix-u)
    bearer (?:[\x20\t]+|%20|\+)
    (?P<secret> (?:\d+\|)? (?: [a-z0-9._~+/-] | \\+/ | (?:%|\\+u00)(?:2b|2f|7e) ){8,} (?: = | (?:%|\\+u00)3d )* )";
/// Maximum words at the end of a field's name that are tried as the key of a nested object.
const KEY_WORDS_MAX: usize = 4;
/// Maximum levels of documents within the strings of others.
const DOCUMENT_DEPTH_MAX: usize = 4;
/// Maximum memory of a compiled expression. It also bounds the time for each byte of a line.
const REGEX_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that exactly the parts between `«` and `»` are replaced.
    fn check(pattern: &Pattern, cases: &[&str]) {
        for case in cases {
            let text = case.replace(['«', '»'], "");
            let expected = case.split(['«', '»']).step_by(2).collect::<Vec<_>>().join("#");
            assert_eq!(replace(pattern, None, &text), expected);
        }
    }

    fn replace(pattern: &Pattern, name: Option<&str>, text: &str) -> String {
        places::replace(text, &pattern.places(Place { name, ..Place::default() }, text), "#")
    }

    #[test]
    fn encoded_bytes_are_searched_and_ids_stay() {
        // "user=ann password=hunter2 end", also after three bytes that are no text, and "abc pin=1234 xyz" in an extension.
        let cases = [
            "dXNlcj1hbm4gcGFzc3dvcmQ9«aHVudGVyMiBl»bmQ=",
            r#"{"a":["/wABdXNlcj1hbm4gcGFzc3dvcmQ9«aHVudGVyMiBl»bmQ="]}"#,
            "AAAA[…cut…]AdXNlcj1hbm4gcGFzc3dvcmQ9«aHVudGVyMiBl»bmQ=",
        ];
        check(&Pattern::of_preset(Preset::Password), &cases);
        let cases = ["d80161626320«70696e3d31323334»2078797a", r#"{"pin":"«MTIzNA==»","pan":"MTIzNA=="}"#];
        check(&Pattern::new(r"pin=\d{4}").unwrap(), &cases);
        check(&Pattern::new(r"@\S").unwrap(), &["4bf92f3577b34da6a3ce929d0e0e4736", "/0BB/0BB/0BB"]);
    }

    #[test]
    fn card_numbers_need_a_valid_check_digit() {
        let cases = [
            "«4111111111111111»,«5555-5555-5555-4444» and «3782 822463 10005».",
            "2025 «4111 1111 1111 1111» 123",
            r"card_«4222222222222» a\n«4111111111111111» pan%3D«4111111111111111»",
            "4111111111111112 0.4111111111111111 f4111111111111111 4111111111111111f 41111111111111110000",
            "ts=1700000000000000004",
        ];
        check(&Pattern::of_preset(Preset::Card), &cases);
    }

    #[test]
    fn addresses_and_tokens_are_found() {
        let addresses = [
            "to <«jörg.b+c@mail.example.org»>.",
            "?u=«a%40b.de»&x",
            r"\n«a@b.de» \u003c«a@b.de»",
            "root@host lib@1.2.3",
        ];
        check(&Pattern::of_preset(Preset::Email), &addresses);
        check(&Pattern::of_preset(Preset::Bearer), &["\"Bearer «eyJh.b-c_d/e==»\"", "no bearer token"]);
    }

    #[test]
    fn escape_sequences_hide_no_secret() {
        let tokens = [
            r"Bearer «abc\/defghij»\n",
            r"Bearer «abcdefgh\u002Bi\u003d»\u0022",
            "Bearer+«abcdefgh%2Fi%3D»%22",
            "Bearer «12|abcdefgh»|",
        ];
        check(&Pattern::of_preset(Preset::Bearer), &tokens);
        for before in [r"\u0022", r"\u201c", "%22", "%20", "%5B", "%B", "\x1b[32m", r"\u001b[1;32m"] {
            check(
                &Pattern::of_preset(Preset::Card),
                &[&format!("{before}«4111111111111111»{before}«4111 1111 1111 1111»")],
            );
        }
        let addresses = [r"«bob@m\u00fcller.de»\u0022", r"\u201c«j\u00F6rg\u0040b.\u0440\u0444»\u201d"];
        check(&Pattern::of_preset(Preset::Email), &addresses);
    }

    #[test]
    fn secrets_are_found_in_all_layers_and_the_rest_keeps_its_bytes() {
        let passwords = [
            r"{\x22password\x22:\x22«Xq7s»\x22}",
            r"{\x22password\x22:\x22«X\x5C\x22q \xC3\xBC»\x22,\x22a\x22:1}",
            "user[password]=«Xq7s»&a=1",
            "user%5Bpassword%5D=«Xq%267s+b%20c»&a=1",
            r#"{"user[new_password]":"«X q»"} params['password'] = '«X q»'"#,
            "\x1b[36mpassword\x1b[0m=«Xq7s» password=\x1b[1m«Xq7s»\x1b[0m a",
            r#"{"log":"\u001b[36mpassword\u001b[0m=\"«X q»\" a\n"}"#,
            "password#033[0m=«Xq7s»",
            r#"{'password': b'«Xq7s»', b'passwd': [b"«it's»"]} password: Some("«X q»")"#,
            r#"{"a":"{\u0022p\u0061ssword\u0022:\u0022«Xq7s»\u0022}"}"#,
            r#"{"msg":"no passphrase:\n","a":"b"} {"a":"u[password]=","b":"c"}"#,
        ];
        check(&Pattern::of_preset(Preset::Password), &passwords);
        // The queries for deletions find all but a name with an escaped letter.
        let deleted = regex::RegexSet::new(super::super::password::short_regexes(true)).unwrap();
        for line in passwords.iter().filter(|line| line.contains('«') && !line.contains(r"\u0061")) {
            assert!(deleted.is_match(&line.replace(['«', '»'], "")), "{line}");
        }
        let cards = [
            "card=«4111+1111+1111+1111»&a",
            "«4111%201111%2D1111%25201111»",
            r"\x22«4111111111111111»",
            "a#012«4111111111111111»",
        ];
        check(&Pattern::of_preset(Preset::Card), &cards);
        check(&Pattern::of_preset(Preset::Email), &["to=«a%2540b.de»&c", "\x1b[1m«a@b.de»\x1b[0m", r"«a\x40b.de»"]);
        check(&Pattern::of_preset(Preset::Bearer), &["Bearer \x1b[1m«abcdefgh»\x1b[0m", "Bearer%2520«abcdefgh»"]);
    }

    #[test]
    fn a_field_matches_with_and_without_its_name() {
        for (regex, expected) in [(r"pw=\S+", "# b"), ("^a", "# b"), (r"\w", "# #"), ("pw=.*|b", "#"), ("pw=", "a b")] {
            assert_eq!(replace(&Pattern::new(regex).unwrap(), Some("pw"), "a b"), expected, "{regex}");
        }
    }

    #[test]
    fn a_field_matches_in_the_forms_in_which_it_may_have_been_sent() {
        for (regex, is_secret) in [
            (r"x-api-key=\S+", true),
            (r"api\.key=(?P<secret>\S+)", true),
            (r#""x-api-key": ?"(?P<secret>[^"]+)""#, true),
            (r#""key":"(?P<secret>[^"]+)""#, true),
            (r#""(?P<secret>[^"]*v[^"]*)""#, false),
            (r#""\w+":"(?P<secret>[^"]+)""#, false),
            (r"api-\S+", false),
        ] {
            let replaced = replace(&Pattern::new(regex).unwrap(), Some("headers_x_api_key"), "v");
            assert_eq!(replaced != "v", is_secret, "{regex}");
        }
    }

    #[test]
    fn the_members_of_a_document_match_like_fields() {
        let documents = [
            r#"{"event":"login","session":"«S2»","a":{"session":«12»},"other":"S"}"#,
            r#"{"session":["«a»",["«b»"],null],"users":[{"session":"«\u00e9x»\n"}]}"#,
            r#"{"log":"{\"session\":\"«S»\"}","s\u0065ssion":"«S»"}"#,
            r#"<13>1 - h a - - [x session="«S»"] m"#,
        ];
        check(&Pattern::new(r"session=(?P<secret>\w+)").unwrap(), &documents);
        check(&Pattern::new(r"session=\S+").unwrap(), &[r#"{"session":["«a»","«b»"],"c":"d"}"#]);
        check(&Pattern::new(r"^\d{4}$").unwrap(), &[r#"{"a":"«1234»","b":"12345"}"#]);
        let passwords = [r#"{"db":{"pass":"«X»"},"password":["«a»","«b»"],"has_password":true,"passwd":null}"#];
        check(&Pattern::of_preset(Preset::Password), &passwords);
    }

    #[test]
    fn bytes_that_were_not_utf8_hide_no_secret() {
        let lines = [r"pw=«gr\xfcn1» a", r"\xabpw=«a»", r"contrase\xf1a=«b» c"];
        check(&Pattern::new(r"\b(?:pw|contraseña)=(?P<secret>\w+)").unwrap(), &lines);
        let drops = |line| Pattern::new("contraseña=").unwrap().is_match(line);
        assert_eq!([r"contrase\xf1a=b", r"contrase\xf2a=b", r"contrase\u00f1a=b"].map(drops), [true, false, false]);
    }

    #[test]
    fn only_the_secret_group_is_replaced() {
        check(&Pattern::new(r"pw=(?P<secret>\S*)|pin\d").unwrap(), &["pw= é pw=«é1» «pin4» pw="]);
        check(&Pattern::new(r"\b").unwrap(), &["é é"]);
    }
}
