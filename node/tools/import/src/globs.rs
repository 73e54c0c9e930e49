//! Translates the globs of Promtail, which uses Go's library doublestar, into those of a job.

use std::iter::Peekable;
use std::str::Chars;

use glob::Pattern;
use logmesh_collect::escape_glob;

/// Returns globs that together match the same paths.
pub(super) fn translate(glob: &str) -> Result<Vec<String>, String> {
    if glob.len() > GLOB_BYTES_MAX {
        return Err(format!("it has more than {GLOB_BYTES_MAX} bytes"));
    }
    let (mut waiting, mut done) = (vec![tokens(glob)?], Vec::new());
    for _ in 0..STEPS_MAX.min(COPIED_BYTES_MAX / glob.len().max(1)) {
        let Some(tokens) = waiting.pop() else { return Ok(done) };
        match alternatives(&tokens)? {
            Some(alternatives) => waiting.extend(alternatives.into_iter().rev()),
            None => done.push(join(&tokens)),
        }
    }
    Err("its braces have too many alternatives".to_owned())
}

/// Returns whether the translated glob `wide` matches the paths of `narrow`. Misses globs that only overlap.
pub(super) fn covers(wide: &str, narrow: &str) -> bool {
    let may_cover = wide.contains("**") || !narrow.contains("**");
    wide == narrow || (may_cover && matches(wide, narrow))
}

/// Compares one component at a time. Given a whole path, [`Pattern`] takes exponential time in the number of stars.
fn matches(glob: &str, path: &str) -> bool {
    let names = Vec::from_iter(path.split('/'));
    // The numbers of names that the parts so far can match, in ascending order.
    let mut counts = vec![0];
    for part in glob.split('/') {
        let Some(&least) = counts.first() else { return false };
        if part == "**" {
            counts = Vec::from_iter(least..=names.len());
            continue;
        }
        let pattern = part.contains(['*', '?', '[']).then(|| Pattern::new(part).unwrap_or_default());
        let is_match = |name: &&str| pattern.as_ref().map_or(*name == part, |pattern| pattern.matches(name));
        counts.retain(|count| names.get(*count).is_some_and(is_match));
        counts.iter_mut().for_each(|count| *count += 1);
    }
    counts.last() == Some(&names.len())
}

#[derive(Clone, PartialEq, Eq)]
enum Token {
    /// Translated text.
    Text(String),
    Star,
    Open,
    Comma,
    Close,
}

fn tokens(glob: &str) -> Result<Vec<Token>, String> {
    let (mut chars, mut tokens) = (glob.chars().peekable(), Vec::new());
    while let Some(c) = chars.next() {
        tokens.push(match c {
            '\\' => Token::Text(escape_glob(&chars.next().ok_or("it ends with a backslash")?.to_string())),
            '[' => Token::Text(class(&mut chars).ok_or("a class such as [a-z] is empty or not closed")?),
            // The user replaces a variable by hand.
            '$' if chars.peek() == Some(&'{') => {
                Token::Text(format!("${}}}", chars.by_ref().take_while(|c| *c != '}').collect::<String>()))
            }
            '*' => Token::Star,
            '{' => Token::Open,
            ',' => Token::Comma,
            '}' => Token::Close,
            _ => Token::Text(c.to_string()),
        });
    }
    Ok(tokens)
}

/// Translates a class after its `[`. The classes of a job have no escapes, so `]`, `!` and `-` need certain places.
fn class(chars: &mut Peekable<Chars<'_>>) -> Option<String> {
    let is_negated = chars.next_if(|c| matches!(c, '^' | '!')).is_some();
    let unescape = |c: char, chars: &mut Peekable<Chars<'_>>| if c == '\\' { chars.next() } else { Some(c) };
    let mut parts = Vec::new();
    loop {
        let first = match chars.next()? {
            ']' => break,
            c => unescape(c, chars)?,
        };
        let is_range = chars.peek() == Some(&'-') && chars.clone().nth(1).is_some_and(|c| c != ']');
        parts.push(if is_range { format!("{first}-{}", unescape(chars.nth(1)?, chars)?) } else { first.to_string() });
    }
    parts.sort_by_key(|part| (!part.starts_with(']'), part == "-", part.starts_with(['!', '^']), part.clone()));
    parts.dedup();
    Some(match (is_negated, parts.concat().as_str()) {
        (_, "") => return None,
        (true, members) => format!("[!{members}]"),
        (false, sign @ ("!" | "^")) => sign.to_owned(),
        (false, "!-") => "[-!]".to_owned(),
        (false, "^-") => "[-^]".to_owned(),
        (false, members) => format!("[{members}]"),
    })
}

/// Returns one glob for each alternative of the first braces, or `None` if there are none.
fn alternatives(tokens: &[Token]) -> Result<Option<Vec<Vec<Token>>>, String> {
    let Some(open) = tokens.iter().position(|token| *token == Token::Open) else { return Ok(None) };
    let (mut depth, mut bounds) = (0, vec![open]);
    for (at, token) in tokens.iter().enumerate().skip(open + 1) {
        match token {
            Token::Open => depth += 1,
            Token::Close if depth > 0 => depth -= 1,
            Token::Comma if depth == 0 => bounds.push(at),
            Token::Close => {
                bounds.push(at);
                let glob =
                    |pair: &[usize]| [&tokens[..open], &tokens[pair[0] + 1..pair[1]], &tokens[at + 1..]].concat();
                return Ok(Some(bounds.windows(2).map(glob).collect()));
            }
            Token::Text(_) | Token::Star | Token::Comma => {}
        }
    }
    Err("a brace is not closed".to_owned())
}

/// Writes tokens. Several stars are one, unless two of them are a whole component.
fn join(tokens: &[Token]) -> String {
    let component = |tokens: &[Token]| {
        if tokens == [Token::Star, Token::Star] {
            return "**".to_owned();
        }
        let mut tokens = tokens.to_vec();
        tokens.dedup_by(|one, other| *one == Token::Star && *other == Token::Star);
        tokens.iter().map(Token::text).collect()
    };
    tokens.split(|token| token.text() == "/").map(component).collect::<Vec<_>>().join("/")
}

impl Token {
    fn text(&self) -> &str {
        match self {
            Self::Text(text) => text,
            Self::Star => "*",
            Self::Open => "{",
            Self::Comma => ",",
            Self::Close => "}",
        }
    }
}

/// Maximum globs that one can become, including the intermediate ones.
const STEPS_MAX: usize = 2000;
/// Maximum total length of these globs.
const COPIED_BYTES_MAX: usize = 200_000;
/// Maximum length of a glob, as of a path in Linux. Each alternative is a copy of it.
const GLOB_BYTES_MAX: usize = 4096;
