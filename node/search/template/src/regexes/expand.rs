//! Expands references to groups in replacements, as documented for Go's `Regexp.Expand`.

use super::Groups;

/// Appends `replacement` with its references expanded. `$name` and `${name}` refer to a group by its name or number,
/// and `$$` is a dollar sign. A name is the longest sequence of letters, digits and underscores. Missing groups are
/// empty. Any other dollar sign is a literal.
pub fn expand(groups: &Groups<'_, '_>, replacement: &str, out: &mut String) {
    each_piece(groups, replacement, |piece| out.push_str(piece));
}

/// Returns how many bytes [`expand`] would append.
pub fn expanded_len(groups: &Groups<'_, '_>, replacement: &str) -> usize {
    let mut len = 0;
    each_piece(groups, replacement, |piece| len += piece.len());
    len
}

fn each_piece(groups: &Groups<'_, '_>, replacement: &str, mut visit: impl FnMut(&str)) {
    let mut rest = replacement;
    while let Some(at) = rest.find('$') {
        visit(&rest[..at]);
        rest = &rest[at + 1..];
        if let Some(behind) = rest.strip_prefix('$') {
            visit("$");
            rest = behind;
        } else if let Some((name, behind)) = reference(rest) {
            visit(group(groups, name));
            rest = behind;
        } else {
            visit("$");
        }
    }
    visit(rest);
}

/// Returns the name after a dollar sign, and the text after it.
fn reference(rest: &str) -> Option<(&str, &str)> {
    let braced = rest.strip_prefix('{');
    let text = braced.unwrap_or(rest);
    let len = text.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(text.len());
    let (name, behind) = text.split_at(len);
    let behind = if braced.is_some() { behind.strip_prefix('}')? } else { behind };
    (!name.is_empty()).then_some((name, behind))
}

fn group<'t>(groups: &Groups<'_, 't>, name: &str) -> &'t str {
    let numeric = name.bytes().all(|byte| byte.is_ascii_digit());
    let found = if numeric { name.parse().ok().and_then(|at| groups.get(at)) } else { groups.name(name) };
    found.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::searching;
    use super::*;

    #[test]
    fn replacements_are_expanded_as_in_go() {
        let regex = searching(r"(?P<first>\w)(\w)(x)?").unwrap();
        let groups = regex.groups("ab").unwrap();
        let cases = [
            ("$1-$2", "a-b"),
            ("${2}${first}", "ba"),
            ("$first!", "a!"),
            ("$1x|$9|$3|$nosuch", "|||"),
            ("$$1 $0", "$1 ab"),
            ("$", "$"),
            ("a$ $- ${} ${1 ${1-}", "a$ $- ${} ${1 ${1-}"),
            ("$é${é}.", "."),
            ("$99999999999999999999", ""),
        ];
        for (replacement, wanted) in cases {
            let mut out = String::new();
            expand(&groups, replacement, &mut out);
            assert_eq!(out, wanted, "{replacement}");
        }
    }
}
