//! The format of sealed log lines. This crate compresses lines into a block, searches blocks, and restores the exact
//! lines. It does no I/O.
//!
//! A line is split into constant text and holes, which are the parts that vary. Lines with the same constant text share
//! a shape. The values of each hole of a shape form a column of numbers, hexadecimal digits or strings. A search reads
//! only the columns that can match.
//!
//! JSON, logfmt and metadata are stored in tables instead, which have a column for each field, whatever the shape of a line.

mod automaton;
mod block;
mod bytes;
mod captures;
mod classify;
mod codes;
mod column;
mod counts;
mod directory;
mod encode;
mod error;
mod excerpt;
mod forms;
mod frames;
mod holes;
mod index;
mod limits;
mod list;
mod load;
mod members;
mod merge;
mod metadata;
mod needle;
mod overlay;
mod parse;
mod plain;
mod print;
mod prune;
mod reachable;
mod reduce;
mod rows;
mod search;
mod sparse;
mod split;
mod structure;
mod table;
mod tokens;
mod unwrap;
mod writer;

pub use block::{Block, Text};
pub use counts::{CellCount, CountReader, CountedValue, decode_counts, encode_counts, join_values, split_values};
pub use encode::{Encoded, Encoder};
pub use error::{BlockError, Unreadable};
pub use frames::Storage;
pub use index::{Candidates, EncodedIndex, ID_SET, Index, Indexed, Probe, SETS};
pub use index::{add_marks, marks_admit_field, marks_admit_spelling};
pub use limits::{ROWS_MAX, TEXT_BYTES_MAX};
pub use metadata::Metadata;
pub use needle::Needle;
pub use rows::{RowSet, Rows};
pub use unwrap::Unwrapped;

#[cfg(test)]
mod tests;
