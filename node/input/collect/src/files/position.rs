//! The position in a file, and the means to recognise the file after a rename, a copy or a restart. A position contains
//! hashes but no text, because text must pass the redaction rules before it reaches the disk.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;

use logmesh_base::codec;
use logmesh_base::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::content::Content;
use crate::collected::decode_position;
use crate::times::Times;

/// The stored state of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The name of the job.
    pub(super) job: String,
    /// The path under which the file was written, before any rotation.
    pub(super) log: String,
    /// Whether the file no longer has the name `log`.
    pub(super) is_rotated: bool,
    pub(super) stamp: Stamp,
    pub(super) fingerprint: Fingerprint,
    /// For each stream, the offset of its first line that is not stored. The offsets differ while one stream has an
    /// unfinished record.
    pub(super) offsets: [u64; 2],
    /// For each stream, whether the text at its offset is the rest of a stored record.
    #[serde(skip)]
    pub(super) is_within: [bool; 2],
    /// Bytes of the file that were not stored when it had this `stamp`.
    pub(super) unread_bytes: u64,
    /// Bytes at the beginning whose age is unknown, because they were there before the node watched the file.
    pub(super) history_bytes: u64,
    /// All other unread bytes were written after this time.
    pub(super) written_after: Timestamp,
    pub(super) times: Times,
}

impl Position {
    pub(super) fn encode(&self) -> Vec<u8> {
        match self.is_within {
            [false, false] => codec::encode(VERSION, self),
            is_within => codec::encode(VERSION_WITHIN, &(self, is_within)),
        }
    }

    /// Moves to `offset` in a file whose data ends at `end`.
    pub(super) fn seek(&mut self, offset: u64, end: u64) {
        (self.offsets, self.unread_bytes) = ([offset; 2], end.saturating_sub(offset));
        self.is_within = [false; 2];
    }

    /// Decodes a position of any version.
    pub(super) fn decode(key: &str, bytes: &[u8]) -> Option<Self> {
        if bytes.first() == Some(&VERSION_WITHIN) {
            let (position, is_within): (Self, _) = decode_position(key, VERSION_WITHIN, bytes)?;
            return Some(Self { is_within, ..position });
        }
        if bytes.first() != Some(&1) {
            return decode_position(key, VERSION, bytes);
        }
        let (job, log, is_rotated, stamp, fingerprint, offsets, unread_bytes, times) = decode_position(key, 1, bytes)?;
        let Stamp { bytes: history_bytes, modified: written_after, .. } = stamp;
        Some(Self {
            job,
            log,
            is_rotated,
            stamp,
            fingerprint,
            offsets,
            is_within: [false; 2],
            unread_bytes,
            history_bytes,
            written_after,
            times,
        })
    }
}

/// The identity and the version of a file, as `stat` reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// The device and the inode.
    pub(super) inode: (u64, u64),
    pub(super) bytes: u64,
    pub(super) modified: Timestamp,
}

/// Hashes of three parts of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    /// Recognises a copy that is shorter than `head`.
    first_line: Part,
    /// The first bytes. Grows with the file up to [`HEAD_BYTES`].
    head: Part,
    /// The last bytes that were read. Distinguishes files that begin with the same header.
    tail: Part,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    offset: u64,
    length: u16,
    hash: [u8; 8],
}

/// How a file compares with a fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    /// The file has all parts.
    Same,
    /// The file has the first parts, and ends before the others.
    Shorter,
    Different,
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let nanos = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
        Self { inode: (metadata.dev(), metadata.ino()), bytes: metadata.len(), modified: Timestamp::from_nanos(nanos) }
    }
}

impl Fingerprint {
    /// Returns the number of bytes at the beginning that the fingerprint covers.
    pub(super) fn head_bytes(&self) -> usize {
        self.head.length.into()
    }

    /// Sets the first [`HEAD_BYTES`] bytes, or all bytes of a shorter file.
    pub(super) fn set_head(&mut self, head: &[u8]) {
        let first_line = head.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        (self.first_line, self.head) = (Part::of(0, first_line), Part::of(0, head));
    }

    /// Notes that `bytes` were read at `offset`. They are kept from the last line with a timestamp on, which begins at `dated`.
    pub(super) fn set_tail(&mut self, offset: u64, bytes: &[u8], dated: Option<usize>) {
        let dated = dated.filter(|at| (1..=DATED_TAIL_BYTES_MAX).contains(&bytes.len().saturating_sub(*at)));
        let skipped = dated.unwrap_or(bytes.len().saturating_sub(TAIL_BYTES));
        self.tail = Part::of(offset + skipped as u64, &bytes[skipped..]);
    }

    /// Returns the offset and the number of the last bytes that were read.
    pub(super) fn tail(&self) -> (u64, usize) {
        (self.tail.offset, self.tail.length.into())
    }

    /// Takes the last bytes of an earlier file, which end at `end` in this one.
    pub(super) fn take_tail(&mut self, earlier: &Self, end: u64) {
        self.tail = Part { offset: end.saturating_sub(earlier.tail.length.into()), ..earlier.tail };
    }

    /// Returns whether `bytes` begin with the last bytes that were read.
    pub(super) fn has_tail(&self, bytes: &[u8]) -> bool {
        self.tail.compare(bytes) == Likeness::Same
    }

    pub(super) fn has_first_line(&self, head: &[u8]) -> bool {
        self.first_line.compare(head) == Likeness::Same
    }

    /// Compares a file whose first bytes are `head`.
    pub(super) fn compare(&self, head: &[u8], content: &mut Content) -> io::Result<Likeness> {
        if !self.has_first_line(head) {
            return Ok(Likeness::Different);
        }
        match self.head.compare(head) {
            Likeness::Same => Ok(self.tail.compare(&content.read(self.tail.offset, self.tail.length.into())?)),
            other @ (Likeness::Shorter | Likeness::Different) => Ok(other),
        }
    }
}

impl Part {
    fn of(offset: u64, bytes: &[u8]) -> Self {
        let hash = *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self { offset, length: bytes.len() as u16, hash }
    }

    fn compare(&self, bytes: &[u8]) -> Likeness {
        match bytes.get(..self.length.into()) {
            None => Likeness::Shorter,
            Some(bytes) if bytes.is_empty() || Self::of(self.offset, bytes) == *self => Likeness::Same,
            Some(_) => Likeness::Different,
        }
    }
}

/// Maximum bytes at the beginning of a file that identify it.
pub(super) const HEAD_BYTES: usize = 1024;
/// Maximum bytes before the position that identify a file, if they have no timestamp.
pub(super) const TAIL_BYTES: usize = 256;
/// Maximum bytes before the position that identify a file, if they begin with a line that has a timestamp.
pub(super) const DATED_TAIL_BYTES_MAX: usize = 16 << 10;
/// The version of stored positions. Version 1 lacks `history_bytes` and `written_after`.
const VERSION: u8 = 2;
/// The version of a position within a record: one of [`VERSION`], followed by `is_within`.
const VERSION_WITHIN: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_of_version_1_is_kept() {
        let stamp = Stamp { inode: (1, 2), bytes: 30, modified: Timestamp::from_nanos(4) };
        let old = ("job", "/a.log", false, stamp, Fingerprint::default(), [20u64; 2], 10u64, Times::default());
        let position = Position::decode("key", &codec::encode(1, &old)).unwrap();
        assert_eq!((position.offsets, position.unread_bytes, position.history_bytes), ([20; 2], 10, 30));
        assert_eq!(Position::decode("key", &position.encode()), Some(position));
    }
}
