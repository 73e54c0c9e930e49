//! Marks: the fields and the unusual spellings of many blocks, as a sorted list of numbers. They tell what all these blocks lack.

use logmesh_base::condition::{Field, FieldSource, Spelling};

use super::fields::{id_of, with_source};
use super::{Index, lacks};

/// Adds the marks of a block. Without an index, it may have any field and spelling.
pub fn add_marks(marks: &mut Vec<u32>, index: Option<&Index>, block: usize) {
    let summary = index.map(|index| &index.blocks[block]);
    let sources = SOURCES.into_iter().filter(|source| summary.is_none_or(|it| it.fields.is_unknown(*source)));
    let spellings = SPELLINGS.into_iter().filter(|spelling| summary.is_none_or(|it| it.folded & lacks(*spelling) == 0));
    let ids = summary.into_iter().flat_map(|summary| summary.fields.ids());
    for mark in sources.map(any_field).chain(spellings.map(of_spelling)).chain(ids) {
        if let Err(at) = marks.binary_search(&mark) {
            marks.insert(at, mark);
        }
    }
    for source in SOURCES {
        if marks.len() > MARKS_MAX {
            marks.retain(|mark| with_source(*mark, source) != *mark);
            marks.insert(marks.partition_point(|mark| *mark < any_field(source)), any_field(source));
        }
    }
}

/// Whether one of the blocks may have a field with this source and name.
pub fn marks_admit_field(marks: &[u32], field: &Field) -> bool {
    [any_field(field.source), id_of(field)].iter().any(|mark| marks.binary_search(mark).is_ok())
}

/// Whether one of the blocks may have this spelling.
pub fn marks_admit_spelling(marks: &[u32], spelling: Spelling) -> bool {
    marks.binary_search(&of_spelling(spelling)).is_ok()
}

fn any_field(source: FieldSource) -> u32 {
    with_source(0, source)
}

/// No source has both low bits.
fn of_spelling(spelling: Spelling) -> u32 {
    (spelling as u32) << 2 | 3
}

/// In the order in which their fields make room.
const SOURCES: [FieldSource; 3] = [FieldSource::Json, FieldSource::Logfmt, FieldSource::Metadata];
const SPELLINGS: [Spelling; 2] = [Spelling::Codes, Spelling::Pairs];
/// Maximum marks. Beyond them, one mark stands for all fields of a source.
const MARKS_MAX: usize = 1_024;
