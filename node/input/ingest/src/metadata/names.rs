//! Gives each field a name that queries allow and that no other field of its record has. The names do not depend on the
//! order of the fields.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt::Write;

/// A label or an entry of the metadata.
#[derive(Clone, Debug)]
pub(crate) struct Field<'a> {
    /// A valid name.
    pub(crate) name: Cow<'a, str>,
    /// The name as the sender wrote it.
    pub(crate) sent_as: &'a str,
    /// Whether the protocol or the node has chosen the name. Such a field keeps it.
    pub(crate) is_own: bool,
    pub(crate) value: Cow<'a, str>,
}

/// Returns a valid name. Invalid characters become `_`, and a leading digit gets the prefix `key_`. Words in other
/// scripts than Latin become code points, because underscores would not tell them apart.
pub(crate) fn sanitised(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    put_sanitised(&mut out, name);
    out
}

/// Appends the result of [`sanitised`].
pub(super) fn put_sanitised(out: &mut String, name: &str) {
    if name.is_empty() || name.starts_with(|first: char| first.is_ascii_digit()) {
        out.push_str("key_");
    }
    if !name.is_ascii() && has_other_script(name) {
        return put_spelled(out, name, is_other_script);
    }
    out.extend(name.chars().map(|character| if character.is_ascii_alphanumeric() { character } else { '_' }));
}

/// Renames fields that share a name. The name stays with the field that was sent with it, so that `a.b` next to `a_b`
/// becomes `a_u002e_b`. The values of a repeated field are sorted, and the second one becomes `repeat2_NAME`. The number
/// is a prefix, so that a rule for `password=` still matches. A copy of an own field is removed.
pub(crate) fn make_distinct(fields: &mut Vec<Field<'_>>) {
    let mut order: Vec<usize> = (0..fields.len()).collect();
    order.sort_by_key(|at| {
        let Field { name, sent_as, is_own, value } = &fields[*at];
        (name, !is_own, sent_as != name, *sent_as, value)
    });
    let mut taken: HashSet<String> = fields.iter().map(|field| field.name.to_string()).collect();
    let mut renamed = Vec::new();
    for rivals in order.chunk_by(|one, next| fields[*one].name == fields[*next].name) {
        let keeper = &fields[rivals[0]];
        for repeats in rivals[1..].chunk_by(|one, next| fields[*one].sent_as == fields[*next].sent_as) {
            let sent_as = fields[repeats[0]].sent_as;
            let base = if sent_as == keeper.sent_as { keeper.name.to_string() } else { spelled(sent_as) };
            let names = std::iter::once(base.clone()).chain((2..).map(|number: u64| format!("repeat{number}_{base}")));
            let mut free = names.filter(|name| taken.insert(name.clone()));
            for at in repeats {
                let is_copy = keeper.is_own && fields[*at].value == keeper.value;
                renamed.push((*at, if is_copy { String::new() } else { free.next().unwrap_or_default() }));
            }
        }
    }
    for (at, name) in renamed {
        fields[at].name = name.into();
    }
    fields.retain(|field| !field.name.is_empty());
}

/// Returns `name` with a code point in place of each invalid character.
fn spelled(name: &str) -> String {
    let mut out = String::from(if name.starts_with(|first: char| first.is_ascii_digit()) { "key_" } else { "" });
    put_spelled(&mut out, name, |character| character != '_');
    out
}

fn put_spelled(out: &mut String, name: &str, is_spelled: fn(char) -> bool) {
    let mut follows_code = false;
    for character in name.chars() {
        let is_plain = character.is_ascii_alphanumeric();
        let is_code = !is_plain && is_spelled(character);
        if (is_code && !out.is_empty() && !out.ends_with('_')) || (is_plain && follows_code) {
            out.push('_');
        }
        match is_code {
            true => write!(out, "u{:04x}", u32::from(character)).expect("writing to a string cannot fail"),
            false => out.push(if is_plain { character } else { '_' }),
        }
        follows_code = is_code;
    }
}

/// Returns whether `name` has a word in another script. One such letter among Latin ones is a symbol, as in `took_μs`.
fn has_other_script(name: &str) -> bool {
    let has_latin = name.contains(|character: char| character.is_ascii_alphabetic());
    name.chars().filter(|character| is_other_script(*character)).count() > usize::from(has_latin)
}

fn is_other_script(character: char) -> bool {
    character.is_alphanumeric() && !matches!(character, '\0'..='\u{24f}' | '\u{1e00}'..='\u{1eff}')
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

    use super::*;
    use crate::labels::is_name;

    fn distinct<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<(String, String)> {
        let field = |(sent_as, value): (&'a str, &'a str)| Field {
            name: sanitised(sent_as).into(),
            sent_as,
            is_own: false,
            value: value.into(),
        };
        let mut fields: Vec<Field<'_>> = pairs.into_iter().map(field).collect();
        make_distinct(&mut fields);
        fields.into_iter().map(|field| (field.name.into(), field.value.into())).collect()
    }

    #[test]
    fn fields_get_valid_and_distinct_names() {
        for (sent, wanted) in [
            ("a.b _x 9a ä-1 http.url", "a_b _x key_9a __1 http_url"),
            ("größe took_μs price_€ điện", "gr__e took__s price__ _i_n"),
            ("名前 住所", "u540d_u524d u4f4f_u6240"),
            ("user.名前 имя_id 名", "user_u540d_u524d u0438_u043c_u044f_id u540d"),
            ("a.b a_b a-b", "a_u002e_b a_b a_u002d_b"),
            ("a.b a-b", "a_u002e_b a_b"),
            ("höhe hähe", "h_u00f6_he h_he"),
            ("9a key_9a", "repeat2_key_9a key_9a"),
            ("tag tag tag", "tag repeat2_tag repeat3_tag"),
            ("a.b a.b repeat2_a_b", "a_b repeat3_a_b repeat2_a_b"),
            (" a", "key_ a"),
        ] {
            let found = distinct(sent.split(' ').zip(["1", "2", "3", "4", "5"]));
            assert_eq!(found.into_iter().map(|(name, _)| name).collect::<Vec<_>>().join(" "), wanted, "{sent}");
        }
    }

    proptest! {
        #[test]
        fn all_values_stay_under_names_that_ignore_the_order(
            pairs in vec(("[a._1名前é]{0,2}|repeat2_a|a_u002e", "[xyz]"), 0..8),
        ) {
            let pairs = || pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let (mut forward, mut backward) = (distinct(pairs()), distinct(pairs().rev()));
            prop_assert!(forward.iter().map(|(_, value)| value.as_str()).eq(pairs().map(|(_, value)| value)));
            forward.sort();
            backward.sort();
            prop_assert!(forward.iter().all(|(name, _)| is_name(name)));
            prop_assert!(forward.windows(2).all(|pair| pair[0].0 != pair[1].0));
            prop_assert_eq!(forward, backward);
        }
    }
}
