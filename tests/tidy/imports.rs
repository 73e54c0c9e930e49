//! Finds the top-level modules of a crate that one of its files uses, however the path is written.

use std::collections::BTreeSet;

/// Returns the first names of all paths that begin at the root of the crate. `depth` is the number of modules between
/// the root and the file's items: 1 for `a.rs`, 2 for `a/b.rs`. An import of all of the root, or of the root itself under
/// another name, yields `*`, `self` or `as`. Relies on the layout of rustfmt.
pub(crate) fn used_modules(text: &str, depth: usize) -> BTreeSet<String> {
    let tokens = tokens(text, depth);
    let words: Vec<&str> = tokens.iter().map(|(word, _)| *word).collect();
    let mut used = BTreeSet::new();
    for (at, &(word, depth)) in tokens.iter().enumerate() {
        let after = &words[at + 1..];
        match word {
            // `pub(in crate::a)` imports nothing.
            _ if at > 0 && words[at - 1] == "in" => {}
            "crate" => follow(after, 0, &mut used),
            "super" if depth > 0 => follow(after, depth - 1, &mut used),
            _ => {}
        }
    }
    used
}

/// Reads the rest of a path that has reached a module `depth` levels below the root.
fn follow(rest: &[&str], depth: usize, used: &mut BTreeSet<String>) {
    match rest {
        ["::", tree @ ..] => enter(tree, depth, used),
        ["as", ..] if depth == 0 => _ = used.insert("as".to_owned()),
        _ => {}
    }
}

/// Reads a name, or a group in braces, within a module `depth` levels below the root.
fn enter(tree: &[&str], depth: usize, used: &mut BTreeSet<String>) {
    match tree {
        ["super", rest @ ..] if depth > 0 => follow(rest, depth - 1, used),
        ["{", ..] => {
            let mut open = 0;
            for (at, word) in tree.iter().enumerate() {
                open += i32::from(*word == "{") - i32::from(*word == "}");
                match (open, *word) {
                    (0, _) => return,
                    (1, "{" | ",") => enter(&tree[at + 1..], depth, used),
                    _ => {}
                }
            }
        }
        [name, ..] if depth == 0 && *name != "}" => _ = used.insert((*name).to_owned()),
        _ => {}
    }
}

/// Splits all lines but comments into names, `::` and single signs. Each comes with the depth of its module.
fn tokens(text: &str, depth: usize) -> Vec<(&str, usize)> {
    let (mut tokens, mut module_ends) = (Vec::new(), Vec::new());
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let mut rest = line.trim_start();
        if module_ends.last().is_some_and(|end| end == line) {
            module_ends.pop();
        } else if rest.ends_with(" {") && rest.rsplit(' ').nth(2) == Some("mod") {
            module_ends.push(format!("{}}}", &line[..line.len() - rest.len()]));
        }
        while let Some(first) = rest.chars().next() {
            let name = rest.find(|sign: char| !sign.is_alphanumeric() && sign != '_').unwrap_or(rest.len());
            let length = if rest.starts_with("::") { 2 } else { name.max(first.len_utf8()) };
            tokens.push((&rest[..length], depth + module_ends.len()));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

#[test]
fn every_way_to_write_an_import_is_found() {
    let cases: &[(&str, usize, &[&str])] = &[
        ("use crate::a::B;\nfn f() { crate::c::d() }", 1, &["a", "c"]),
        ("use crate::{a, b::{self, c}, d as e};", 2, &["a", "b", "d"]),
        ("use crate::{\n    a::{b, c},\n    d,\n};", 2, &["a", "d"]),
        ("use super::a;", 1, &["a"]),
        ("use super::a;\nuse super::super::{b, c::D};", 2, &["b", "c"]),
        ("use super::{a, super::b};", 2, &["b"]),
        ("mod tests {\n    use super::*;\n    use super::super::a;\n}\nuse super::b;", 1, &["a", "b"]),
        ("use super::*;", 1, &["*"]),
        ("use crate as root;\nuse crate::{self as other};", 2, &["as", "self"]),
        ("// crate::a\n/// See [`crate::b`].\npub(crate) struct C;\npub(super) struct D;", 1, &[]),
        ("pub(in crate::a) struct B;\nuse my_crate::c;", 2, &[]),
    ];
    for (text, depth, expected) in cases {
        assert_eq!(Vec::from_iter(used_modules(text, *depth)), *expected, "{text}");
    }
}
