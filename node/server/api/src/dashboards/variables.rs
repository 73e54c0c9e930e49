//! Finds the variables in a query. The page puts the chosen values in; nodes and commands only need to know where they are.

use logmesh_logql::{skip_blank, token_len};

/// A part of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// Text outside strings and comments.
    Code(&'a str),
    /// A string after `=`, `!=` or `|=`, with its quotes.
    Text(&'a str),
    /// A string after `=~`, `!~` or `|~`, with its quotes.
    Regex(&'a str),
    /// A comment or another string. It has no variables, because templates have `$name` of their own.
    Other(&'a str),
}

/// Divides a query, which need not be valid. Together, the pieces are the query.
pub fn pieces(query: &str) -> Vec<Piece<'_>> {
    let (mut pieces, mut rest, mut operator) = (Vec::new(), query, "");
    let mut is_template = false;
    while let Some(start) = rest.find(['"', '`', '#']) {
        let (code, tail) = rest.split_at(start);
        let is_comment = tail.starts_with('#');
        let length = if is_comment { skip_blank(tail, 0) } else { token_len(tail).unwrap_or(tail.len()) };
        // The alternatives of a line filter have its operator.
        if !code.trim().is_empty() && !code.trim().eq_ignore_ascii_case("or") {
            operator = code.trim_end();
        }
        if let Some(stage) = code.rfind(['|', '{']) {
            is_template = code[stage + 1..].trim_start().to_ascii_lowercase().starts_with("label_format");
        }
        let piece = match operator.chars().last().filter(|_| !is_comment && !is_template) {
            Some('=') => Piece::Text,
            Some('~') => Piece::Regex,
            _ => Piece::Other,
        };
        pieces.extend([Piece::Code(code), piece(&tail[..length])]);
        rest = &tail[length..];
    }
    pieces.push(Piece::Code(rest));
    pieces
}

/// Replaces each `$name` and `${name}` for which `value` returns a text.
pub fn replace(text: &str, mut value: impl FnMut(&str) -> Option<String>) -> String {
    let mut parts = text.split('$');
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let bare = || part.split_at(part.find(|c| !is_in_name(c)).unwrap_or(part.len()));
        let (name, rest) = part.strip_prefix('{').and_then(|inner| inner.split_once('}')).unwrap_or_else(bare);
        match Some(name).filter(|name| is_name(name)).and_then(&mut value) {
            Some(value) => replaced.extend([&value, rest]),
            None => replaced.extend(["$", part]),
        }
    }
    replaced
}

/// Returns whether `text` can be the name of a variable, a label or a field.
pub fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit()) && text.chars().all(is_in_name)
}

/// Returns whether `text` is the name of a field or a label as senders write it, such as `http.status` or `x-request-id`.
pub fn is_key(text: &str) -> bool {
    text.contains(is_in_name) && text.chars().all(|c| is_in_name(c) || ".-/@".contains(c))
}

/// Returns whether a value can stand outside a string. It is a single word, number or duration, so it cannot add to a query.
pub fn is_word(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| is_in_name(c) || c == '.')
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The variables that every dashboard has, each with an example of its value.
pub const BUILT_IN: [(&str, &str); 4] =
    [("__interval", "1m"), ("__interval_s", "60"), ("__range", "1h"), ("__range_s", "3600")];
