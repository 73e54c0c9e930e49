//! Writes YAML with each text on one line, so that two versions of an object can be compared by their lines.

use std::borrow::Cow;

use serde::Serialize;

/// Returns a value as YAML. All texts are quoted, with single quotes where possible, because queries have double ones.
pub fn write(value: &impl Serialize) -> String {
    let options = serde_saphyr::ser_options! { quote_all: true, compact_list_indent: false };
    serde_saphyr::to_string_with_options(value, options).expect("all keys are texts")
}

/// Returns a text as YAML, with quotes only if it needs them.
pub fn scalar(text: &str) -> String {
    match serde_saphyr::quote_scalar(text) {
        Cow::Borrowed(plain) => plain.to_owned(),
        Cow::Owned(_) => write(&text).trim_end().to_owned(),
    }
}
