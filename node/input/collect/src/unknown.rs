//! Marks streams whose container is unknown, so that rules and retention classes can allow for the labels that they lack.

use crate::collected::Labels;

/// The label that lists, with commas, the labels that a stream may have but whose values are unknown.
pub const UNKNOWN_LABELS: &str = "unknown_labels";
pub(crate) const SERVICE_NAME: &str = "service_name";

/// Returns the value of a label, which is empty if the stream has no such label, or `None` if it is unknown. `value_of`
/// returns the labels of the stream.
pub fn known_value<'a>(name: &str, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    let lacks = |name| value_of(UNKNOWN_LABELS).is_some_and(|names| names.split(',').any(|other| other == name));
    // Such a stream has a service, but only as a substitute for the one that its pod would give it.
    if name == SERVICE_NAME && lacks("app") {
        return None;
    }
    value_of(name).or_else(|| (!lacks(name)).then_some(""))
}

/// Returns the mark of a stream that lacks these labels.
pub(crate) fn mark(names: impl IntoIterator<Item = String>) -> Labels {
    Labels::from([(UNKNOWN_LABELS.to_owned(), Vec::from_iter(names).join(","))])
}
