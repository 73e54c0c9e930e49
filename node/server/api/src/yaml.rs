//! Writes YAML with each text on one line, so that two versions of an object can be compared by their lines.

use serde::Serialize;
pub use serde_saphyr::quote_scalar as scalar;

/// Returns a value as YAML. Without `quote_all`, a text has quotes only where a reader needs them.
pub fn write(value: &impl Serialize, quote_all: bool) -> String {
    let options =
        serde_saphyr::ser_options! { quote_all: quote_all, prefer_block_scalars: false, compact_list_indent: false };
    serde_saphyr::to_string_with_options(value, options).expect("all keys are texts")
}
