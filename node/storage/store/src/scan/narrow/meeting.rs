//! Finds the streams of a window whose entries can meet a condition. If no line of the window has a field `pod`, a filter for
//! it thus costs as little as a selector.

use logmesh_base::condition::Condition;
use logmesh_base::selection::{Known, Required};
use logmesh_blocks::{marks_admit_field, marks_admit_spelling};

use super::LABELS_MAX;
use crate::window_index::WindowIndex;

/// Returns the ascending numbers of these streams, and possibly of others. `None` stands for all.
pub(super) fn streams(index: &WindowIndex<'_>, condition: &Condition) -> Option<Vec<u32>> {
    Search { index, labels_left: LABELS_MAX }.streams(condition)
}

struct Search<'a> {
    index: &'a WindowIndex<'a>,
    labels_left: usize,
}

impl Search<'_> {
    fn streams(&mut self, condition: &Condition) -> Option<Vec<u32>> {
        let (index, marks) = (self.index, &self.index.own.marks);
        match condition {
            Condition::All(parts) => self.of_all(parts),
            Condition::Any(parts) => self.of_any(parts),
            Condition::StreamLabel(name, _) if index.own.known(name) == Known::Value("") => Some(Vec::new()),
            Condition::StreamLabel(name, Some(value)) => {
                self.labels_left = self.labels_left.checked_sub(1)?;
                index.candidates(&[Required::one_of(name, [value])])
            }
            Condition::Field(field) => (!marks_admit_field(marks, field)).then(Vec::new),
            Condition::Unusual(spelling, inner) if marks_admit_spelling(marks, *spelling) => self.streams(inner),
            Condition::Unusual(..) => Some(Vec::new()),
            Condition::StreamLabel(_, None) | Condition::Text(_) | Condition::Value(_) | Condition::Token(_) => None,
        }
    }

    fn of_all(&mut self, parts: &[Condition]) -> Option<Vec<u32>> {
        let mut found = None::<Vec<u32>>;
        for part in parts {
            let Some(mut streams) = self.streams(part) else { continue };
            streams.retain(|stream| found.as_ref().is_none_or(|found| found.binary_search(stream).is_ok()));
            if found.insert(streams).is_empty() {
                break;
            }
        }
        found
    }

    fn of_any(&mut self, parts: &[Condition]) -> Option<Vec<u32>> {
        let mut found = Vec::new();
        for part in parts {
            found.extend(self.streams(part)?);
        }
        found.sort_unstable();
        found.dedup();
        Some(found)
    }
}
