//! Suggests the name that a user most likely meant.

use strsim::levenshtein;

/// Returns the known name that is most similar to `typed`, if any is similar enough. A setting's name in the wrong
/// section, such as `node.copies` for `mesh.copies`, is similar enough.
pub fn nearest<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = typed.chars().count();
    // Allow one typing mistake, and one more for every three letters, but always fewer mistakes than letters.
    let far = (length.max(3) / 3 + 1).min(length.saturating_sub(1));
    known
        .map(|name| (distance_of_names(typed, name), name))
        .filter(|(distance, _)| *distance <= far)
        .min()
        .map(|(_, n)| n)
}

fn distance_of_names(typed: &str, name: &str) -> usize {
    let last = |text: &str| text.rsplit('.').next().unwrap_or_default().to_owned();
    // A name in the wrong section counts as one typing mistake.
    levenshtein(typed, name).min(levenshtein(&last(typed), &last(name)) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_suggested() {
        let known = ["node.data", "mesh.copies", "mesh.retention", "limits.line_bytes_max"];
        for (typed, expected) in [
            ("mesh.copis", Some("mesh.copies")),
            ("copies", Some("mesh.copies")),
            ("node.retention", Some("mesh.retention")),
            ("limits.line_byte_max", Some("limits.line_bytes_max")),
            ("completely.different", None),
        ] {
            assert_eq!(nearest(typed, known.into_iter()), expected, "{typed}");
        }
    }
}
