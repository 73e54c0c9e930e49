//! Holds the parts of a large Forward message on disk until its id has arrived. No rule has seen them, so they are encrypted
//! with a key that is never stored. The file has no name, and ends with the connection or the process.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use logmesh_settings::config::Config;

/// A queue of parts. Its methods block.
pub(super) struct Spool {
    file: File,
    key: [u8; blake3::KEY_LEN],
    /// The offset and the length of each part.
    parts: VecDeque<(u64, usize)>,
    bytes: u64,
}

impl Spool {
    pub(super) fn new(config: &Config) -> io::Result<Self> {
        let file = tempfile::tempfile_in(&config.own.data)?;
        Ok(Self { file, key: rand::random(), parts: VecDeque::new(), bytes: 0 })
    }

    /// Appends a part. Fails if the spool is full, or if the disk could no longer store its parts above the reserve.
    pub(super) fn push(&mut self, config: &Config, part: &[u8]) -> io::Result<()> {
        let (disk, bytes) = (rustix::fs::fstatvfs(&self.file)?, self.bytes + part.len() as u64);
        let [free_bytes, disk_bytes] =
            [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
        if bytes > BYTES_MAX.min(free_bytes.saturating_sub(config.own.disk_reserve.of(disk_bytes)) / 2) {
            return Err(ErrorKind::StorageFull.into());
        }
        self.file.write_all_at(&self.cipher(self.bytes, part), self.bytes)?;
        self.parts.push_back((std::mem::replace(&mut self.bytes, bytes), part.len()));
        Ok(())
    }

    /// Removes the first part.
    pub(super) fn pop(&mut self) -> io::Result<Option<Bytes>> {
        let Some((offset, length)) = self.parts.pop_front() else { return Ok(None) };
        let mut part = vec![0; length];
        self.file.read_exact_at(&mut part, offset)?;
        Ok(Some(self.cipher(offset, &part).into()))
    }

    /// Encrypts or decrypts the bytes at `offset`, with the output of keyed BLAKE3 as the key stream.
    fn cipher(&self, offset: u64, bytes: &[u8]) -> Vec<u8> {
        let (mut stream, mut output) = (blake3::Hasher::new_keyed(&self.key).finalize_xof(), vec![0; bytes.len()]);
        stream.set_position(offset);
        stream.fill(&mut output);
        output.iter_mut().zip(bytes).for_each(|(output, byte)| *output ^= byte);
        output
    }
}

/// Maximum size of a spool. It is four times the default limit of Fluentd's chunks, which may be compressed.
const BYTES_MAX: u64 = 1 << 30;
