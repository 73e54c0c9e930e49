//! The key of a group: its labels in the order of their names, as length-prefixed names and values.

use std::cmp::Ordering;

pub(crate) use logmesh_base::varint::pairs;
use logmesh_base::varint::{put_bytes, take_bytes};

use crate::ast::Grouping;
use crate::series_labels::SeriesLabels;

/// Appends a label to a key.
#[inline]
pub(crate) fn push(key: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    put_bytes(key, name);
    put_bytes(key, value);
}

/// Returns the key of a group with these labels.
pub(crate) fn of(labels: &SeriesLabels) -> Vec<u8> {
    let mut key = Vec::new();
    labels.iter().for_each(|(name, value)| push(&mut key, name.as_bytes(), value.as_bytes()));
    key
}

/// Returns the labels of a key.
pub(crate) fn labels(key: &[u8]) -> SeriesLabels {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    SeriesLabels::new(pairs(key).map(|(name, value)| (text(name), text(value))))
}

/// Compares two keys like their labels.
#[inline]
pub(crate) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    pairs(one).cmp(pairs(other))
}

/// Returns the key of the labels that `grouping` keeps. May use `scratch` for it.
#[inline]
pub(crate) fn project<'a>(key: &'a [u8], grouping: &Grouping, scratch: &'a mut Vec<u8>) -> &'a [u8] {
    let (names, are_kept) = match grouping {
        Grouping::By(names) => (names, true),
        Grouping::Without(names) => (names, false),
    };
    if names.is_empty() {
        return if are_kept { &[] } else { key };
    }
    scratch.clear();
    for (name, value) in pairs(key) {
        if names.iter().any(|listed| listed.as_bytes() == name) == are_kept {
            push(scratch, name, value);
        }
    }
    scratch
}

/// Returns whether bytes from a peer are a key.
pub(crate) fn is_valid(mut key: &[u8]) -> bool {
    let is_text = |bytes: &[u8]| bytes.is_ascii() || str::from_utf8(bytes).is_ok();
    let mut previous = None;
    while !key.is_empty() {
        let (Ok(name), Ok(value)) = (take_bytes(&mut key), take_bytes(&mut key)) else { return false };
        if previous.replace(name) >= Some(name) || !is_text(name) || !is_text(value) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn any_labels() -> impl Strategy<Value = SeriesLabels> {
        vec(("[ab]{1,2}", "[a\0é]{0,3}|b{130}"), 0..4).prop_map(SeriesLabels::new)
    }

    proptest! {
        #[test]
        fn keys_behave_like_their_labels(one in any_labels(), other in any_labels(), names in vec("[ab]", 0..3), by: bool) {
            prop_assert!(is_valid(&of(&one)));
            prop_assert_eq!(&labels(&of(&one)), &one);
            prop_assert_eq!(compare(&of(&one), &of(&other)), one.cmp(&other));
            let grouping = if by { Grouping::By(names) } else { Grouping::Without(names) };
            let kept = one.iter().filter(|(name, _)| grouping.has(name));
            let kept = SeriesLabels::new(kept.map(|(name, value)| (name.to_owned(), value.to_owned())));
            prop_assert_eq!(project(&of(&one), &grouping, &mut Vec::new()).to_vec(), of(&kept));
        }
    }

    #[test]
    fn other_bytes_are_not_keys() {
        for bytes in [&b"\x01a"[..], b"\x01a\x02b", b"\x01b\x00\x01a\x00", b"\x01a\x00\x01a\x00", b"\x01a\x01\xff"] {
            assert!(!is_valid(bytes), "{bytes:?}");
        }
    }
}
