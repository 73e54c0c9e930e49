//! Reads globs as shells and other log shippers write them. globset cannot do this: its `?` and its classes match a byte
//! instead of a letter, it lacks `{01..12}`, and it does not say which directories a search must enter.

use glob::Pattern;

/// Splits a text at the commas that are not within braces or a class.
pub fn split_outside_braces(text: &str) -> Vec<&str> {
    let (mut parts, mut start, mut at) = (Vec::new(), 0, 0);
    while let Some(found) = text[at..].find([',', '{', '[']) {
        at += found;
        if text[at..].starts_with(',') {
            parts.push(&text[start..at]);
            start = at + 1;
        }
        at += group_bytes(&text[at..]).unwrap_or(1);
    }
    parts.push(&text[start..]);
    parts
}

/// Returns the patterns of the components of each path that the globs stand for, from the root directory.
pub(crate) fn paths(globs: &[String]) -> Result<Vec<Vec<Pattern>>, String> {
    compile(globs, |glob| {
        let home = std::env::home_dir().zip(glob.strip_prefix("~/")).map(|(home, rest)| home.join(rest));
        let mut path = std::path::absolute(home.unwrap_or_else(|| glob.into())).map_err(|error| error.to_string())?;
        if path.ends_with("**") {
            path.push("*");
        }
        path.iter()
            .skip(1)
            .map(|part| Pattern::new(&part.to_string_lossy()).map_err(|error| error.to_string()))
            .collect()
    })
}

/// Parses exclusions. A relative one applies in every directory.
pub(crate) fn exclusions(globs: &[String]) -> Result<Vec<Pattern>, String> {
    compile(globs, |glob| {
        let prefix = if glob.starts_with('/') { "" } else { "/**/" };
        Pattern::new(&format!("{prefix}{glob}")).map_err(|error| error.to_string())
    })
}

/// Returns a glob that matches exactly this text.
pub fn escape_glob(text: &str) -> String {
    Pattern::escape(text).replace('{', "[{]")
}

/// Parses each alternative of the globs. Braces also stand for themselves, as in the directories that Windows names by a GUID.
fn compile<T>(globs: &[String], parse: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let mut all = Vec::new();
    for glob in globs {
        let invalid = |why| format!("{glob:?} is not a valid glob: {why}");
        let plain = CLASSES.iter().fold(glob.clone(), |glob, (name, members)| glob.replace(name, members));
        let alternatives = expand_braces(&plain).map_err(invalid)?;
        for alternative in &alternatives {
            all.push(parse(alternative).map_err(invalid)?);
        }
        all.extend((alternatives != [plain.as_str()]).then(|| parse(&plain).ok()).flatten());
    }
    Ok(all)
}

/// Returns one glob for each choice within the braces.
pub fn expand_braces(glob: &str) -> Result<Vec<String>, String> {
    let (mut waiting, mut done) = (vec![glob.to_owned()], Vec::new());
    if glob.len() > GLOB_BYTES_MAX {
        return Err(format!("it has more than {GLOB_BYTES_MAX} bytes"));
    }
    while let Some(glob) = waiting.pop() {
        match first_choices(&glob) {
            Some(choices) => waiting.extend(choices.into_iter().rev()),
            None => done.push(glob),
        }
        if waiting.len() + done.len() > ALTERNATIVES_MAX {
            return Err(format!("its braces have more than {ALTERNATIVES_MAX} alternatives"));
        }
    }
    Ok(done)
}

/// Returns the globs for the first braces with a choice, such as `{a,b}` or `{01..12}`.
fn first_choices(glob: &str) -> Option<Vec<String>> {
    let mut at = 0;
    loop {
        at += glob[at..].find(['{', '['])?;
        let (before, rest) = glob.split_at(at);
        let length = group_bytes(rest).unwrap_or(1);
        let Some(inner) = rest[..length].strip_prefix('{').and_then(|inner| inner.strip_suffix('}')) else {
            at += length;
            continue;
        };
        let listed = || Some(split_outside_braces(inner)).filter(|choices| choices.len() > 1);
        if let Some(choices) = numbers(inner).or_else(|| Some(listed()?.into_iter().map(str::to_owned).collect())) {
            return Some(choices.iter().map(|choice| [before, choice, &rest[length..]].concat()).collect());
        }
        at += 1;
    }
}

/// Returns the numbers of a range such as `1..3`. A leading zero gives all the same width.
fn numbers(range: &str) -> Option<Vec<String>> {
    let (first, last) = range.split_once("..")?;
    let (one, other): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let all = (one.min(other)..=one.max(other)).take(ALTERNATIVES_MAX + 1);
    Some(all.map(|number| format!("{number:0width$}")).collect())
}

/// Returns the length of the braces or the class with which a text begins, if they are closed.
fn group_bytes(text: &str) -> Option<usize> {
    let (mut depth, mut at) = (0_usize, 0);
    loop {
        match text.as_bytes()[at..] {
            [] => return None,
            // The first member of a class can be `]`.
            [b'[', b'!', _, ref rest @ ..] => at += 3 + memchr::memchr(b']', rest)?,
            [b'[', _, ref rest @ ..] => at += 2 + memchr::memchr(b']', rest)?,
            [b'{', ..] => depth += 1,
            [b'}', ..] => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
        if depth == 0 {
            return Some(at);
        }
    }
}

/// Spellings of classes that the library lacks.
const CLASSES: [(&str, &str); 7] = [
    ("[^", "[!"),
    ("[:digit:]", "0-9"),
    ("[:xdigit:]", "0-9a-fA-F"),
    ("[:lower:]", "a-z"),
    ("[:upper:]", "A-Z"),
    ("[:alpha:]", "a-zA-Z"),
    ("[:alnum:]", "0-9a-zA-Z"),
];
/// Maximum globs that the braces of one stand for.
const ALTERNATIVES_MAX: usize = 1000;
/// Maximum length of a glob: four times that of a path in Linux.
const GLOB_BYTES_MAX: usize = 16 << 10;
