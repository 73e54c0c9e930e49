//! Recognises the words of access logs that patterns treat differently: the status stays, and the browser and the referer
//! are one variable each. It looks only at the text around a word, so headers and wrappers do not matter.

/// The state after the earlier words of a line.
#[derive(Default)]
pub(super) struct Access {
    has_method: bool,
    /// Whether the status has passed, in a format without names.
    has_status: bool,
}

impl Access {
    /// Takes the next word of the line, and returns whether it is the status of a request.
    pub(super) fn take(&mut self, before: &[u8], word: &[u8], after: &[u8]) -> bool {
        if !is_status(word) {
            self.has_method |= is_method(word);
            return false;
        }
        if let Some(key) = key_of(before) {
            return ends_with_any(key, STATUS_KEYS);
        }
        let is_found = !self.has_status && self.is_place_of_status(before, after);
        self.has_status |= is_found;
        is_found
    }

    fn is_place_of_status(&self, before: &[u8], after: &[u8]) -> bool {
        let Some((b' ' | b'\t', before)) = trim_end(before, b"\"\\").split_last() else { return false };
        let count = |text: &[u8], byte| memchr::memchr_iter(byte, text).count();
        match before.rsplit(u8::is_ascii_whitespace).next().unwrap_or_default() {
            // After the time, the request can be any bytes.
            [.., b'"'] => self.has_method || memchr::memmem::find(before, b"] \"").is_some(),
            [b'/', ..] | [b'H', b'T', b'T', b'P', b'/', ..] => self.has_method,
            b"|" => before.starts_with(b"[GIN]"),
            // The timers of HAProxy.
            field if count(field, b'/') == 4 && trim_end(field, b"0123456789/+-").is_empty() => true,
            // IIS ends with two further codes and the duration.
            _ if self.has_method => trim_end(after, b"0123456789 ").is_empty() && count(after, b' ') == 3,
            // The load balancers of AWS.
            _ => starts_with_any(before, &["http ", "https ", "h2 "]) && count(before, b' ') == 7,
        }
    }

    /// Returns the length of the browser or the referer with which `rest` begins. After `=`, it includes the quotes, because
    /// logfmt has them only around some values.
    pub(super) fn client_len(&self, before: &[u8], rest: &[u8]) -> Option<usize> {
        let is_named = || {
            key_of(before).is_some_and(|key| {
                ends_with_any(key, CLIENT_KEYS) || (self.has_method && ends_with_any(key, &["agent"]))
            })
        };
        let is_browser = rest.starts_with(b"Mozilla/");
        let len = match (before, rest) {
            ([.., b'='], [b'"', text @ ..]) if is_named() => quoted_len(b"", text)? + 2,
            ([.., b'"'], _) if is_browser || is_named() => quoted_len(before, rest)?,
            ([.., b' ', b'"'] | [.., b' ', b'\\', b'"'], _) if self.has_status && self.has_method => {
                // The referer and the browser stand side by side. A single quoted text can be a message.
                let len = quoted_len(before, rest)?;
                let has_previous = trim_end(before, b"\"\\").ends_with(b"\" ");
                (has_previous || starts_with_any(&rest[len..], &["\" \"", "\" \\\""])).then_some(len)?
            }
            _ if is_browser || (before.ends_with(b"=") && is_named()) => {
                rest.iter().take_while(|byte| !byte.is_ascii_whitespace() && **byte != b'"').count()
            }
            _ => return None,
        };
        (len > 0 && !starts_with_any(rest.strip_prefix(b"\"").unwrap_or(rest), PROBES)).then_some(len)
    }
}

/// Returns whether lines share a pattern only if all have this token. All numbers but statuses are masked before.
pub(in crate::miner) fn is_decisive(view: &str) -> bool {
    is_status(view.as_bytes()) || starts_with_any(view.as_bytes(), PROBES)
}

fn is_status(word: &[u8]) -> bool {
    matches!(word, [b'1'..=b'5', b'0'..=b'9', b'0'..=b'9'])
}

fn is_method(word: &[u8]) -> bool {
    matches!(word, b"GET" | b"POST" | b"PUT" | b"DELETE" | b"HEAD" | b"PATCH" | b"OPTIONS" | b"CONNECT")
}

/// Returns the text up to the end of a key, if its value follows `before`.
fn key_of(before: &[u8]) -> Option<&[u8]> {
    match trim_end(before, b"\"\\") {
        [key @ .., b'='] => Some(key),
        text => trim_end(text, b" [").strip_suffix(b":").map(|key| trim_end(key, b"\"\\")),
    }
}

/// Returns the position of the closing quote in `text`. It is escaped if the opening one at the end of `before` is.
fn quoted_len(before: &[u8], text: &[u8]) -> Option<usize> {
    let is_escaped = |at: usize| (at - trim_end(&text[..at], b"\\").len()) % 2 == 1;
    memchr::memchr_iter(b'"', text).find(|at| before.ends_with(b"\\\"") || !is_escaped(*at))
}

fn trim_end<'a>(text: &'a [u8], bytes: &[u8]) -> &'a [u8] {
    &text[..text.iter().rposition(|byte| !bytes.contains(byte)).map_or(0, |at| at + 1)]
}

fn starts_with_any(text: &[u8], starts: &[&str]) -> bool {
    starts.iter().any(|start| text.starts_with(start.as_bytes()))
}

/// Ignores the case and the signs between words.
fn ends_with_any(key: &[u8], ends: &[&str]) -> bool {
    let letters = key.iter().rev().filter(|byte| !matches!(byte, b'_' | b'-' | b'.')).map(u8::to_ascii_lowercase);
    ends.iter().any(|end| end.bytes().rev().eq(letters.clone().take(end.len())))
}

const STATUS_KEYS: &[&str] = &["status", "statuscode", "responsecode"];
const CLIENT_KEYS: &[&str] = &["useragent", "useragentoriginal", "referer", "referrer"];
/// The clients that check health. They keep patterns of their own, so that a rule can drop their lines.
const PROBES: &[&str] = &["kube-probe/", "ELB-HealthChecker/", "GoogleHC/"];
