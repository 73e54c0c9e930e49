//! Reduces a line to the constant words of its message: the template function `linePattern`.
//!
//! Unlike the patterns of the miner, the result depends on one line only. So it is equal on all nodes and at all times,
//! and can identify an alert. Changing it renames alerts.

/// Returns the first words of the message in `line`, separated by spaces. Each run of variable words becomes `<_>`.
pub(crate) fn line_pattern(line: &str) -> String {
    let line = &line[..line.floor_char_boundary(LINE_BYTES_MAX)];
    let (messages, mut pattern) = (messages(line), Pattern::default());
    messages.iter().for_each(|message| pattern.add_text(message));
    if messages.is_empty() {
        // The frames of a stack trace are indented, and its exceptions are not.
        let lines = line.trim_start().lines();
        lines.filter(|line| !line.starts_with([' ', '\t'])).for_each(|line| pattern.add_text(line));
    }
    if pattern.text.is_empty() { ANY.to_owned() } else { pattern.text }
}

/// Returns the first lines of the message and the error in JSON or logfmt. Returns nothing for other lines.
fn messages(line: &str) -> Vec<&str> {
    let is_json = line.trim_start().starts_with('{');
    let (mut found, mut has_message, mut rest) = (Vec::new(), false, line);
    while let Some(at) = rest.find(if is_json { ':' } else { '=' }) {
        let key = rest[..at].trim_end_matches('"').rsplit([' ', '"', '.', '\t']).next().unwrap_or_default();
        let after = if is_json { rest[at + 1..].trim_start() } else { &rest[at + 1..] };
        let value = match after.strip_prefix('"') {
            Some(quoted) => &quoted[..closing_quote(quoted)],
            None if is_json => "",
            None => after.split(' ').next().unwrap_or_default(),
        };
        rest = &after[value.len() + usize::from(after.starts_with('"'))..];
        has_message |= is_among(key, MESSAGES);
        if !value.is_empty() && (is_among(key, MESSAGES) || is_among(key, ERRORS)) {
            found.push(value.split("\\n").next().unwrap_or_default());
        }
    }
    // Plain text can end with `error=timeout`.
    if is_json || has_message { found } else { Vec::new() }
}

/// Returns the position of the first quote that is not escaped, or the length of the text.
fn closing_quote(text: &str) -> usize {
    let mut is_escaped = false;
    let closes = |byte: u8| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    };
    text.bytes().position(closes).unwrap_or(text.len())
}

#[derive(Default)]
struct Pattern {
    text: String,
    words: usize,
}

impl Pattern {
    fn add_text(&mut self, text: &str) {
        let (mut start, mut previous) = (0, "");
        for word in text.split(is_separator) {
            if self.words == WORDS_MAX {
                return;
            }
            // All separators have one byte.
            let (before, after) = (&text[..start], &text[start + word.len()..]);
            start += word.len() + 1;
            let word = word.trim_end_matches(['.', '!']);
            if !word.chars().any(char::is_alphanumeric) {
                continue;
            }
            let is_value = is_value(before, after) && !is_among(previous, ERRORS);
            if is_value || is_variable(word) || is_hexadecimal(word, before, after) {
                self.add(ANY);
                // Chinese and Japanese have no spaces around a number.
                let phrases = word.split(|c| c < IDEOGRAPHS_START).filter(|phrase| !phrase.is_empty());
                phrases.for_each(|phrase| self.add(&phrase[..phrase.floor_char_boundary(WORD_BYTES_MAX)]));
            } else {
                self.add(word);
            }
            previous = if after.starts_with(['=', '"']) { word } else { "" };
        }
    }

    fn add(&mut self, word: &str) {
        if self.words == WORDS_MAX || (word == ANY && self.text.ends_with(ANY)) {
            return;
        }
        if self.text.len() + word.len() >= PATTERN_BYTES_MAX {
            self.words = WORDS_MAX;
            return;
        }
        self.text.extend([if self.words == 0 { "" } else { " " }, word]);
        self.words += 1;
    }
}

fn is_separator(c: char) -> bool {
    matches!(c, '\0'..=' ' | '"' | '&'..=')' | ',' | ':'..='?' | '['..=']' | '`' | '{'..='}')
}

/// Returns whether a word is a number, an id, a path, an address, a host name or a part of a date.
fn is_variable(word: &str) -> bool {
    let count = |test: fn(&u8) -> bool| word.bytes().filter(test).count();
    let is_host = || count(|byte| *byte == b'.') >= 2 && count(u8::is_ascii_uppercase) == 0;
    word.len() > WORD_BYTES_MAX
        || word.bytes().any(|byte| matches!(byte, b'/'..=b'9' | b'@'))
        || is_host()
        || (word.len() <= 3 && CALENDAR.contains(&word))
}

/// Returns whether a word is a hash, or a part of a MAC or IPv6 address, that happens to have only letters.
fn is_hexadecimal(word: &str, before: &str, after: &str) -> bool {
    let continues = || after.strip_prefix(':').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_hexdigit()));
    word.bytes().all(|byte| byte.is_ascii_hexdigit()) && (word.len() >= 6 || before.ends_with(':') || continues())
}

/// Returns whether the word between these texts follows `=`, or is alone in quotes without being a key.
fn is_value(before: &str, after: &str) -> bool {
    let is_quoted = |quote: char| {
        let rest = after.trim_start_matches('\\').strip_prefix(quote);
        before.ends_with(quote) && rest.is_some_and(|rest| quote != '"' || !rest.starts_with(':'))
    };
    before.ends_with('=') || ['"', '\'', '`'].into_iter().any(is_quoted)
}

fn is_among(key: &str, keys: &[&str]) -> bool {
    keys.iter().any(|known| known.eq_ignore_ascii_case(key))
}

const ANY: &str = "<_>";
/// The keys under which loggers write their messages.
const MESSAGES: &[&str] = &["msg", "message", "short_message", "@message", "@m", "@mt"];
/// The keys of errors, and those that hold a message only in JSON.
const ERRORS: &[&str] = &["err", "error", "exception", "reason", "error_message", "event", "log", "body"];
const CALENDAR: &[&str] = &[
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon", "Tue", "Wed", "Thu",
    "Fri", "Sat", "Sun", "AM", "PM",
];
/// The first character of the blocks for East Asian scripts.
const IDEOGRAPHS_START: char = '\u{2e80}';
/// Maximum bytes of a line to read. The rest is ignored.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Maximum size of a constant word. Longer ones are probably data.
const WORD_BYTES_MAX: usize = 100;
/// Maximum words of a pattern. Further words are left out.
const WORDS_MAX: usize = 24;
/// Maximum size of a pattern. Further words are left out.
const PATTERN_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::*;

    #[test]
    fn only_the_constant_words_of_the_message_remain() {
        for (line, pattern) in [
            (
                "2026-12-26 01:26:49.729 -03 [146] ERROR:  relation \"info\" does not exist at character 15",
                "<_> ERROR relation <_> does not exist at character <_>",
            ),
            (
                "[Sat Dec 26 01:26:48 2026] [core:error] AH01630: client denied by configuration: /srv/search",
                "<_> core error <_> client denied by configuration <_>",
            ),
            (
                "ERROR - no user\nTraceback:\n  File \"a.py\", in main\nValueError: invalid literal: 'many'",
                "ERROR no user Traceback ValueError invalid literal <_>",
            ),
            (r#"{"time":"01:26","user":"ann", "msg": "no \"cart\" for 7\nat x","err":"EOF"}"#, "no <_> for <_> EOF"),
            (r#"{"note":"msg: a","error":{"message":"card declined"}}"#, "card declined"),
            (r#"{"status":502,"what":"bad gateway","user":"ann"}"#, "status <_> what bad gateway user <_>"),
            (r#"ts=1 user=ann msg="cannot save a=b" note="err=no" err=timeout"#, "cannot save a <_> timeout"),
            ("login failed user=ann error=timeout host=\"a\"", "login failed user <_> error timeout host <_>"),
            ("mail to ann@shop.test at mx.shop.test: java.io.IOException.", "mail to <_> at <_> java.io.IOException"),
            ("用户123登录失败", "<_> 用户 登录失败"),
            ("lost FF:0A:be:12:dc at feedbeef", "lost <_> at <_>"),
            ("--- ", "<_>"),
        ] {
            assert_eq!(line_pattern(line), pattern);
        }
    }

    proptest! {
        #[test]
        fn any_line_has_a_short_pattern(line in r#"(\{|msg|err|[":=\\ \n'.1é用]|[a-z]{1,90}){0,80}"#) {
            assert!((1..=PATTERN_BYTES_MAX).contains(&line_pattern(&line).len()));
        }
    }
}
