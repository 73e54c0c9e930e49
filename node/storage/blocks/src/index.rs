//! The index of an extent: says which of its blocks can meet a condition, so that a scan need not read the others.
//!
//! It consists of a head and three sets of keys (`index/set.rs`): groups of letters, ids, and values. `index/terms.rs` says
//! which keys a text has. One key costs one small page, whatever the number of blocks.
//!
//! The head is a checksum of its rest, the version, a summary of each block, and the layout of each set.

mod build;
pub(crate) mod escapes;
mod fields;
mod marks;
mod probe;
mod set;
mod terms;

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

use logmesh_base::condition::Spelling;
use logmesh_base::varint::{put_u64, take_u64};
use twox_hash::XxHash3_64;

use crate::error::BlockError;
pub use build::EncodedIndex;
pub(crate) use build::IndexBuilder;
pub(crate) use fields::FieldValues;
use fields::StoredFields;
pub use marks::{add_marks, marks_admit_field, marks_admit_spelling};
pub use probe::{Candidates, Probe};
use set::Set;

/// The head of an index.
#[derive(Debug)]
pub struct Index {
    blocks: Vec<Summary>,
    sets: [Set; SETS],
}

/// Provides what a [`Probe`] needs besides the head of an index.
pub trait Indexed {
    /// Returns the bytes of `range`, which is within [`Index::set_range`] of `set`. Returns `None` if they cannot be read.
    fn read(&self, set: usize, range: Range<usize>) -> Option<Cow<'_, [u8]>>;

    /// Returns the page of ids at `range`, which `key` has chosen, if a copy of it is faster to read.
    fn copied_ids(&self, _key: u32, _range: Range<usize>) -> Option<Vec<u8>> {
        None
    }

    /// Returns whether a selected stream of a block has a label with this name and, in any case, this value.
    fn has_label(&self, block: usize, name: &str, value: Option<&str>) -> bool;
}

impl Index {
    /// Opens the head of an index of `block_count` blocks.
    pub fn open(head: &[u8], block_count: usize) -> Result<Self, BlockError> {
        let (checksum, rest) = head.split_first_chunk().ok_or(BlockError::Damaged)?;
        if XxHash3_64::oneshot(rest) != u64::from_le_bytes(*checksum) {
            return Err(BlockError::Damaged);
        }
        let input = &mut rest.strip_prefix(&[VERSION]).ok_or(BlockError::Damaged)?;
        let mut blocks: Vec<_> = (0..block_count).map(|_| Summary::take(input)).collect::<Result<_, _>>()?;
        // The keys of release 393e3fe lack the words in which a URL escapes letters, so they must exclude no block.
        if !blocks.iter().any(Summary::has_decoded_keys) {
            blocks.iter_mut().for_each(|block| block.kinds = 0);
        }
        let grams = Set::take(input, block_count, head.len())?;
        let ids = Set::take(input, block_count, grams.range().end)?;
        let values = Set::take(input, block_count, ids.range().end)?;
        if input.is_empty() { Ok(Self { blocks, sets: [grams, ids, values] }) } else { Err(BlockError::Damaged) }
    }

    /// Returns the position of a set, counted from the start of the head. `set` must be less than [`SETS`].
    pub fn set_range(&self, set: usize) -> Range<usize> {
        self.sets[set].range()
    }

    /// Returns the position of the pages of ids that these keys choose.
    pub fn id_pages(&self, keys: RangeInclusive<u32>) -> Range<usize> {
        let [first, last] = [keys.start(), keys.end()].map(|key| self.sets[ID_SET].page_of(*key).unwrap_or_default());
        first.start..last.end
    }

    /// Returns the approximate size in memory.
    pub fn size_bytes(&self) -> usize {
        let blocks = self.blocks.iter().map(|block| size_of::<Summary>() + block.fields.size_bytes());
        size_of::<Self>() + blocks.sum::<usize>() + self.sets.iter().map(Set::size_bytes).sum::<usize>()
    }
}

/// The entry of a block in the head.
#[derive(Debug, Default)]
struct Summary {
    /// A bit for each [`Kind`] whose keys are all in their set. Keys that would take too much space are left out.
    kinds: u8,
    /// A bit for each of [`terms::FOLDED`] that occurs in the block, the result of [`lacks`] for each spelling that does not,
    /// and [`DECODED`].
    folded: u8,
    /// The length of the longest id.
    longest: usize,
    fields: StoredFields,
}

impl Summary {
    /// Whether the keys certainly cover the decoded form of escaped letters. The releases before [`DECODED`] show it only by
    /// junctions and spellings, which 393e3fe has not written.
    fn has_decoded_keys(&self) -> bool {
        self.folded >> terms::FOLDED.len() != 0 || self.kinds & Kind::Junction.bit() != 0
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend([self.kinds, self.folded]);
        put_u64(out, self.longest as u64);
        self.fields.put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, BlockError> {
        let [kinds, folded] = take_array(input)?;
        Ok(Self { kinds, folded, longest: take_u32(input)? as usize, fields: StoredFields::take(input)? })
    }
}

/// The kinds of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Three consecutive letters.
    Trigram,
    /// Four consecutive letters.
    Quadgram,
    /// A part of a long token with a digit.
    Id,
    /// A word of digits.
    Number,
    /// Any other word at the start of a value, or an IPv4 address.
    Word,
    /// The end of a word and the start of the next.
    Junction,
    /// A [short id](logmesh_base::condition::Token), or the length of a fraction.
    Token,
}

impl Kind {
    /// Returns the index of the set with the keys of this kind.
    fn set(self) -> usize {
        match self {
            Self::Trigram | Self::Quadgram | Self::Junction => 0,
            Self::Id | Self::Token => ID_SET,
            Self::Number | Self::Word => 2,
        }
    }

    /// Returns the bit of this kind in [`Summary::kinds`].
    fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// Returns the bit of [`Summary::folded`] for a block without this spelling. Release 0.2.0 neither sets nor reads it.
fn lacks(spelling: Spelling) -> u8 {
    1 << (terms::FOLDED.len() + spelling as usize)
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], BlockError> {
    let (array, rest) = input.split_first_chunk().ok_or(BlockError::Damaged)?;
    *input = rest;
    Ok(*array)
}

fn take_u32(input: &mut &[u8]) -> Result<u32, BlockError> {
    u32::try_from(take_u64(input)?).map_err(|_| BlockError::Damaged)
}

/// Number of sets in an index.
pub const SETS: usize = 3;
/// The index of the set with the ids.
pub const ID_SET: usize = 1;

/// The bit of [`Summary::folded`] that every block has since release 0.4.0.
const DECODED: u8 = 1 << 7;
/// Version of the format.
const VERSION: u8 = 2;

#[cfg(test)]
mod tests;
