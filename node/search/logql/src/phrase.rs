//! The text of the filters `|*` and `!*`: whole words in any case, however a logger has escaped them.

mod escapes;
mod wildcard;

use std::fmt::Write;
use std::sync::Arc;

use logmesh_base::escapes::is_plain;
use logmesh_base::reading::Reading;
use logmesh_base::stencil::{Letters, open_ends};
use logmesh_template::regexes::{LineRegex, RegexError, line_regex};
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

pub(crate) use escapes::Escaped;
pub(crate) use wildcard::Wildcard;

/// Adjacent words to search for.
#[derive(Clone, Copy, Debug)]
pub struct Phrase<'a> {
    /// The text without its stars.
    pub text: &'a str,
    /// Whether the first word may begin earlier.
    is_open_before: bool,
    /// Whether the last word may continue.
    is_open_after: bool,
    /// Whether the stars within the text stand for a [`Phrase::GAP`].
    has_gaps: bool,
    reading: Reading,
}

impl<'a> Phrase<'a> {
    /// The regular expression for a star within a wildcard. It covers no start of an escape, which may stand for a space.
    pub const GAP: &'static str = r#"[^\s",\\%+#\x1b\x{a0}\x{3000}]*"#;

    /// Reads the text of a filter. One star at each end lets the word continue there. All other stars are text.
    pub fn new(written: &'a str) -> Self {
        let rest = written.strip_prefix('*').unwrap_or(written);
        let text = rest.strip_suffix('*').unwrap_or(rest);
        Self {
            text,
            is_open_before: rest.len() < written.len(),
            is_open_after: text.len() < rest.len(),
            has_gaps: false,
            reading: Reading::PRESENT,
        }
    }

    /// Returns the phrase of a filter that was stored with this reading.
    pub(crate) fn reading(self, reading: Reading) -> Self {
        Self { reading, ..self }
    }

    /// Returns the text of a filter that takes the stars of `text` literally.
    pub fn escape(text: &str) -> String {
        let star = |is_needed: bool| if is_needed { "*" } else { "" };
        format!("{}{text}{}", star(text.starts_with('*')), star(text.ends_with('*')))
    }

    /// Returns the [open ends](open_ends) of the phrase, unless it has a character that also stands for letters of ASCII.
    pub(crate) fn open_ends(&self) -> Option<Vec<Letters>> {
        let ends = open_ends(self.text.as_bytes(), [self.is_open_before, self.is_open_after])?;
        (!self.is_open_before && !self.is_open_after || !self.text.contains(FOLDED)).then_some(ends)
    }

    /// Returns the regular expression that finds the phrase, unless one of its [plain](is_plain) characters is escaped, or
    /// it is encoded for a URL. [`Escaped`] finds these rarer forms, so that this expression has long literals.
    pub(crate) fn compile(&self) -> Result<Arc<LineRegex>, RegexError> {
        let (mut regex, unit) = (String::new(), format!("00(?:{OTHER_ASCII})|{OTHER_UNIT}"));
        if !self.is_open_before && self.text.starts_with(is_in_word) {
            // An escape or a colour code before a word ends with a letter or a digit.
            let end = match self.reading {
                Reading::First => "[0-9;]*m",
                // `order #0123` has no line break of rsyslog.
                Reading::Second if self.text.starts_with(|it: char| it.is_ascii_digit()) => {
                    "[0-9;:?]*[A-Za-z]|[^ =]#01[125]"
                }
                Reading::Second => "[0-9;:?]*[A-Za-z]|#0[0-3][0-7]",
            };
            let colour = format!(r"(?:\x1b|\\(?:u00|x)1[bB]|[#\\]033)\[{end}");
            let bytes =
                format!("{BYTE}(?:{OTHER_ASCII}|(?:[cC][2a-cA-C]|[dD][5-9a-fA-F]|{CONTINUATION}){BYTE}{CONTINUATION})");
            let _ = write!(regex, r"(?:^|[^{IN_WORD}]|\\[bfnrt]|\\u(?:{unit})|{bytes}|{colour})");
        }
        for letter in self.text.chars() {
            if self.has_gaps && letter == '*' {
                regex.push_str(Self::GAP);
                continue;
            }
            let is_octal = self.reading != Reading::First && matches!(letter, '\t' | '\n' | '\r');
            regex.extend(is_octal.then(|| format!("(?:#{:03o}|", u32::from(letter))));
            push_spellings(&mut regex, letter);
            regex.extend(is_octal.then_some(')'));
        }
        if !self.is_open_after && self.text.ends_with(is_in_word) {
            let (unit, byte) = (format!("{unit}|[[:xdigit:]]{{0,3}}(?:[^[:xdigit:]]|$)"), format!("$|{OTHER_LEAD}"));
            let backslash = format!(r"\\+(?:$|[^ux\\]|u(?:{unit})|x(?:[^cCdD]|{byte}))");
            let byte = format!("{byte}|{OTHER_SIGN}");
            let percent = format!("%(?:[^2-7cCdD]|{byte}|2(?:$|[^5]|5(?:[^3-7cCdD]|{byte})))");
            let _ = write!(regex, r"(?:$|[^{IN_WORD}\\%]|{backslash}|{percent})");
        }
        line_regex(&regex)
    }
}

/// Returns whether a character is one of [`IN_WORD`].
fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '\u{c0}'..='\u{24f}' | '\u{370}'..='\u{52f}')
}

/// Appends an expression for a character in any case, with and without the escapes of JSON.
fn push_spellings(regex: &mut String, letter: char) {
    let code = u32::from(letter);
    let _ = match letter {
        'a'..='z' | 'A'..='Z' => write!(regex, "[{}{}]", letter.to_ascii_uppercase(), letter.to_ascii_lowercase()),
        _ if is_plain(letter) => write!(regex, r"\x{{{code:x}}}"),
        '"' => write!(regex, r#"(?:\\*"|\\+(?:u00|x)22)"#),
        '\\' => write!(regex, r"\\+"),
        '/' => write!(regex, r"\\*/"),
        '\u{8}' => write!(regex, r"(?:\x08|\\+b)"),
        '\u{c}' => write!(regex, r"(?:\f|\\+f)"),
        '\n' => write!(regex, r"(?:\n|\\+n)"),
        '\r' => write!(regex, r"(?:\r|\\+r)"),
        '\t' => write!(regex, r"(?:\t|\\+t)"),
        _ => write!(regex, "(?:{})", cases(letter)),
    };
}

/// Returns the alternatives for all cases of a character and for their escapes.
fn cases(letter: char) -> String {
    let mut class = ClassUnicode::new([ClassUnicodeRange::new(letter, letter)]);
    class.case_fold_simple();
    let (mut plain, mut escapes) = (String::new(), String::new());
    for case in class.iter().flat_map(|range| range.start()..=range.end()) {
        let _ = write!(plain, r"\x{{{:x}}}", u32::from(case));
        escapes.push('|');
        for unit in case.encode_utf16(&mut [0; 2]) {
            escapes.push_str(r"\\+u");
            format!("{unit:04x}").chars().for_each(|digit| push_spellings(&mut escapes, digit));
        }
    }
    // Simple case folding lacks these.
    let other = match letter {
        'ß' => "|[Ss][Ss]",
        'İ' | 'ı' => "|[Ii]",
        _ => "",
    };
    format!("[{plain}]{escapes}{other}")
}

// No expression here has the flag `i`, because it makes each later class count as expensive.

/// Digits and Latin, Greek and Cyrillic letters. Scripts without spaces have no visible ends of words.
const IN_WORD: &str = r"0-9A-Za-z\x{c0}-\x{24f}\x{370}-\x{52f}";
/// The characters outside ASCII for which [`cases`] has letters of ASCII.
const FOLDED: [char; 5] = ['ß', 'İ', 'ı', '\u{17f}', '\u{212a}'];
/// The two hexadecimal digits of a character of ASCII that is not in [`IN_WORD`].
const OTHER_ASCII: &str = "[0-2][[:xdigit:]]|3[a-fA-F]|[46]0|[57][b-fB-F]";
/// The four digits of any further unit of UTF-16 that is not in [`IN_WORD`].
const OTHER_UNIT: &str = "0(?:0[89abAB]|2[5-9a-fA-F]|3[0-6]|5[3-9a-fA-F]|[6-9a-fA-F][[:xdigit:]])[[:xdigit:]]\
                          |[1-9a-fA-F][[:xdigit:]]{3}";
/// The start of an escaped byte: in a URL, in a URL within a URL, or as nginx and Python write it.
const BYTE: &str = r"(?:%(?:25)?|\\+x)";
/// The digits of a byte of UTF-8 that does not begin a character.
const CONTINUATION: &str = "[89abAB][[:xdigit:]]";
/// A text that begins with `c` or `d`, but not with the digits of the first byte of a letter in [`IN_WORD`].
const OTHER_LEAD: &str = "[cC](?:[^3-9d-fD-F]|$)|[dD](?:[^0-4]|$)";
/// A text that begins with a digit from 3 to 7, but not with the digits of a letter or a digit of ASCII.
const OTHER_SIGN: &str = "3(?:[^0-9]|$)|[46](?:[^1-9a-fA-F]|$)|[57](?:[^0-9aA]|$)";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LineFilter, LineOp, LinePattern, LineTest};

    /// A phrase, a line, and whether the line has it.
    const CASES: &[(&str, &str, bool)] = &[
        ("time", "TIME: 5", true),
        ("time", "timeout", false),
        ("time*", "a Timeout", true),
        ("time*", "runtime", false),
        ("*time", "runtime", true),
        ("connection", "db_connection_lost", true),
        ("10.0.0.1", "from 10.0.0.12", false),
        ("10.0.0.1", "from 10.0.0.1:80", true),
        ("a.c", "abc", false),
        ("error", "\u{1b}[1;31mERROR\u{1b}[0m", true),
        ("error", r#"{"msg":"\u001b[31mError"}"#, true),
        ("caused", r#"{"stack":"x\nCaused by"}"#, true),
        ("345", "order #012345", false),
        ("ain", "[main]", false),
        (r#"user "bob""#, r#"{"msg":"user \"bob\" left"}"#, true),
        ("http://a/?b&c", r#""http:\/\/a\/?b\u0026c""#, true),
        (r"C:\temp", r#""c:\\Temp""#, true),
        ("ÜBER", "über", true),
        ("über", r"\u00DCber", true),
        ("ber", "über", false),
        ("连接", "数据库连接失败", true),
        ("🔥", r"\ud83d\udd25", true),
        ("select **", "SELECT * FROM", true),
        ("select **", "SELECT a FROM", false),
        ("redis", r#""\u63a5redis\u5931""#, true),
        ("redis", r#""\ud83d\udd25Redis\u2019s""#, true),
        ("redis", r#""{\"a\":\"\\u00a0redis\\n\"}""#, true),
        ("redis", r#""a\fredis\b""#, true),
        ("redis", r#""\u0072\u0045dis""#, true),
        ("redis", r#""redis\u0032 \u0032redis""#, false),
        ("redis", "q=%e6%8e%a5redis%2c", true),
        ("redis", "q=%5Bredis%5D", true),
        ("redis", "q=%72edis", true),
        ("redis", "q=%52%45%44%49%53%20", true),
        ("redis", "next=%2572edi%2573", true),
        ("redis", r#""q=\u002572edis""#, true),
        ("redis", r#""q=%\u00372edis""#, true),
        ("redis", "%32redis redis%32 redis%2573 %72ediss", false),
        ("red shoes", "q=r%65d+%73hoes", true),
        ("10.0.0.1", "ip=10%2E0%2e0%2E%31&", true),
        ("münchen", "%4D%C3%BCn%63hen", true),
        ("redis", "next=%253Dredis%2526", true),
        ("redis", r"GET /\xE6\x8E\xA5redis", true),
        ("redis", r"\x1b[31mredis\x1b[0m", true),
        ("100", "cpu 100%", true),
        ("100", "100%cpu", true),
        ("home", r"C:\home\users", true),
        ("caf", r"caf\u00e9 caf%C3%A9 caf%25c3%25a9 caf\xC3\xA9", false),
        ("ber", r"\u00fcber %C3%BCber", false),
        ("ann+shop@example.org", r#""ann\u002Bshop@example.org""#, true),
        ("ann+shop@example.org", "to=ann%2Bshop%40example%2Eorg&", true),
        ("ann+shop@example.org", "to=ann%2Bshop%40example.organic", false),
        ("item=77", r"item\u003d77", true),
        ("item=77", r#""item\\u003d77""#, true),
        ("item=77", "item%253D77", true),
        ("item=77", r#""item\u003d778""#, false),
        ("red shoes", "q=Red+Shoes&p=1", true),
        ("red shoes", "q=red%20shoes", true),
        ("c++ book", "q=c%2B%2B+book", true),
        ("red+shoes", "red shoes", false),
        ("/a/b", r#""\\\/a\\\/b""#, true),
        ("/a/b", "%2fa%2Fb", true),
        ("MÜNCHEN", "m%C3%BCnchen", true),
        ("münchen", "M%FCnchen", true),
        ("münchen", r"M\xC3\x9CNCHEN", true),
        ("ОШИБКА", "%D0%BE%D1%88%D0%B8%D0%B1%D0%BA%D0%B0", true),
        ("ΟΔΟΣ", r"\u03bf\u03b4\u03bf\u03c2", true),
        ("straße", "STRASSE", true),
        ("İzmir", "izmir", true),
        ("🔥 x=1", r#""\ud83d\udd25 x\u003d1""#, true),
        (r"C:\über=1", r#""C:\\\u00fcber\u003d1""#, true),
        ("a\r\nb", r"a\r\nb", true),
    ];

    #[test]
    fn phrases_are_whole_words_in_any_spelling() {
        for &(written, line, matches) in CASES {
            let filter = LineFilter { op: LineOp::Words, alternatives: vec![LinePattern::Text(written.to_owned())] };
            assert_eq!(LineTest::new(&filter).unwrap().matches(line.as_bytes()), matches, "{written} in {line}");
        }
    }

    #[test]
    fn only_the_second_reading_finds_these() {
        for (written, line) in [
            ("ValueError", "failed#012ValueError: bad price"),
            ("500", "status#011500"),
            ("a\n\tat", "a#012#011at"),
            ("istanbul", "İstanbul depo"),
            ("izmir", r#""\u0130ZM\u0130R""#),
            ("DIYARBAKIR", "Diyarbakır"),
            ("error", "\x1b[01;31m\x1b[Kerror"),
            ("status=503", "\x1b[2mstatus\x1b[0m=503"),
            ("error no db", r#""\u001b[31mERROR\u001b[0m no db""#),
            ("id=1234567", r#""\u001b[1m id\u001b[2m\u003d\u001b[0m1234567.""#),
            ("id=1234567", r#""id#033[2m\u003d#033[0m1234567.""#),
            ("q=red shoes", "q#033[0m=red+shoes"),
        ] {
            let Ok(crate::Expr::Log(log)) = crate::parse(&format!("{{a=`b`}} |* `{written}`")) else { panic!() };
            let finds = [Reading::First, Reading::Second].map(|reading| {
                let predicate = crate::Predicate::reading(&log, Default::default(), reading);
                predicate.unwrap().accepts(&logmesh_base::record::Labels::new([]), &[], line)
            });
            assert_eq!(finds, [false, true], "{written} in {line}");
        }
    }

    #[test]
    fn a_word_can_be_searched_in_columns() {
        let regex = Phrase::new("Task-7").compile().unwrap();
        let texts: Vec<_> =
            regex.literals.texts.iter().map(|literal| (&literal.text[..], literal.ignore_case)).collect();
        assert_eq!(texts, [(&b"task-7"[..], true)]);
        assert!(regex.automaton().is_some());
    }
}
