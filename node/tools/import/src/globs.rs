//! Translates the globs of Promtail, which uses Go's library doublestar, into those of a job.

use std::iter::Peekable;
use std::str::Chars;

use glob::Pattern;
use logmesh_collect::{escape_glob, expand_braces};

/// Returns globs that together match the same paths.
pub(super) fn translate(glob: &str) -> Result<Vec<String>, String> {
    if glob.len() > GLOB_BYTES_MAX {
        return Err(format!("it has more than {GLOB_BYTES_MAX} bytes"));
    }
    Ok(expand_braces(&respell(glob)?)?.iter().map(|glob| merge_stars(glob)).collect())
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

/// Writes escapes, classes and braces as a job does.
fn respell(glob: &str) -> Result<String, String> {
    // The place of each open brace, and whether it has a comma.
    let (mut chars, mut text, mut open) = (glob.chars().peekable(), String::new(), Vec::new());
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next().ok_or("it ends with a backslash")? {
                sign @ (',' | '}') if !open.is_empty() => text.extend(['[', sign, ']']),
                other => text += &escape_glob(&other.to_string()),
            },
            '[' => text += &class(&mut chars).ok_or("a class such as [a-z] is empty or not closed")?,
            // The user replaces a variable by hand.
            '$' if chars.peek() == Some(&'{') => {
                text += &format!("${}}}", chars.by_ref().take_while(|c| *c != '}').collect::<String>());
            }
            '}' => match open.pop() {
                // For a job, braces without a choice would stand for themselves.
                Some((at, false)) => _ = text.remove(at),
                Some(_) | None => text.push(c),
            },
            _ => {
                open.extend((c == '{').then_some((text.len(), false)));
                open.last_mut().into_iter().for_each(|(_, has_comma)| *has_comma |= c == ',');
                text.push(c);
            }
        }
    }
    if open.is_empty() { Ok(text) } else { Err("a brace is not closed".to_owned()) }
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

/// Several stars are one, unless two of them are a whole component.
fn merge_stars(glob: &str) -> String {
    let merged = |part: &str| {
        let mut chars = Vec::from_iter(part.chars());
        chars.dedup_by(|one, other| part != "**" && *one == '*' && *other == '*');
        String::from_iter(chars)
    };
    Vec::from_iter(glob.split('/').map(merged)).join("/")
}

/// Maximum length of a glob, as of a path in Linux. Each alternative is a copy of it.
const GLOB_BYTES_MAX: usize = 4096;
