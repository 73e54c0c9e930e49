//! Writes a large file while its bytes arrive, past the page cache. Filling the cache would cost more CPU time than all hashes of
//! a backup, would leave the disk idle until the fsync, and would displace the files of a node on the same host.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};

/// The writer of an empty file. It fills one buffer while a thread writes the others.
pub(crate) struct Stream {
    file: Arc<File>,
    filling: Buffer,
    /// Starts when the first buffer is full.
    thread: Option<Channels>,
    /// The number of buffers that the thread has not returned.
    lent: usize,
}

/// The way of the buffers to the thread and back. The thread ends when they close.
struct Channels {
    full: SyncSender<Buffer>,
    written: Receiver<io::Result<Buffer>>,
}

/// Bytes that begin at an aligned address.
#[derive(Default)]
struct Buffer {
    /// Padding, and the bytes. It never grows beyond its capacity, so it never moves.
    memory: Vec<u8>,
    padding: usize,
    /// The position of the bytes in the file.
    offset: u64,
}

impl Stream {
    pub(crate) fn new(file: File) -> Self {
        Self { file: Arc::new(file), filling: Buffer::new(), thread: None, lent: 0 }
    }

    /// Appends bytes. Blocks while all buffers are full. The error may be that of earlier bytes.
    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some((part, rest)) = bytes.split_at_checked(BUFFER_BYTES - self.filling.bytes().len()) {
            self.filling.memory.extend_from_slice(part);
            self.hand_over()?;
            bytes = rest;
        }
        self.filling.memory.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes the rest, and makes the file durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        while self.lent > 0 {
            self.take_back()?;
        }
        // The rest does not fill whole blocks.
        if self.thread.is_some() {
            set_direct(&self.file, false)?;
        }
        self.file.write_all_at(self.filling.bytes(), self.filling.offset)?;
        self.file.sync_all()
    }

    fn hand_over(&mut self) -> io::Result<()> {
        let (offset, full) = (self.filling.offset + BUFFER_BYTES as u64, std::mem::take(&mut self.filling));
        let thread = match &self.thread {
            Some(thread) => thread,
            None => self.thread.insert(start(self.file.clone())?),
        };
        // If the thread has ended, its error waits in the other channel.
        let _ = thread.full.send(full);
        self.lent += 1;
        self.filling = if self.lent < BUFFERS_MAX { Buffer::new() } else { self.take_back()? };
        self.filling.memory.truncate(self.filling.padding);
        self.filling.offset = offset;
        Ok(())
    }

    fn take_back(&mut self) -> io::Result<Buffer> {
        let written = self.thread.as_ref().and_then(|thread| thread.written.recv().ok()).ok_or_else(stopped)?;
        // After an error, the buffer stays lent, so the file is never called durable.
        written.inspect(|_| self.lent -= 1)
    }
}

impl Buffer {
    fn new() -> Self {
        let mut memory = Vec::<u8>::with_capacity(BUFFER_BYTES + ALIGNMENT_BYTES);
        let padding = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT_BYTES;
        memory.resize(padding, 0);
        Self { memory, padding, offset: 0 }
    }

    fn bytes(&self) -> &[u8] {
        &self.memory[self.padding..]
    }
}

fn start(file: Arc<File>) -> io::Result<Channels> {
    let ((full, waiting), (done, written)) = (sync_channel::<Buffer>(BUFFERS_MAX), sync_channel(BUFFERS_MAX));
    // Some file systems have no direct writes.
    let _ = set_direct(&file, true);
    thread::Builder::new().name("write".to_owned()).spawn(move || {
        for buffer in waiting {
            let outcome = write(&file, &buffer).map(|()| buffer);
            let has_failed = outcome.is_err();
            if done.send(outcome).is_err() || has_failed {
                return;
            }
        }
    })?;
    Ok(Channels { full, written })
}

fn write(file: &File, buffer: &Buffer) -> io::Result<()> {
    match file.write_all_at(buffer.bytes(), buffer.offset) {
        // The file system needs another alignment, or a short write has left an unaligned rest.
        Err(error) if error.kind() == ErrorKind::InvalidInput => {
            set_direct(file, false).and_then(|()| file.write_all_at(buffer.bytes(), buffer.offset))
        }
        other => other,
    }
}

fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    let mut flags = fcntl_getfl(file)?;
    flags.set(OFlags::DIRECT, is_direct);
    Ok(fcntl_setfl(file, flags)?)
}

fn stopped() -> io::Error {
    io::Error::other("an earlier write has failed")
}

/// The size of one write. Large enough that a hard disk spends most of its time writing.
const BUFFER_BYTES: usize = 2 << 20;
/// Maximum buffers of one file.
const BUFFERS_MAX: usize = 2;
/// The alignment that direct writes need on common disks.
const ALIGNMENT_BYTES: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_all_bytes_wherever_the_buffers_end() {
        let all = blocks(3 * BUFFER_BYTES + 5);
        for (length, step) in [(0, 1), (5, 2), (BUFFER_BYTES, 4096), (all.len(), 999_983), (all.len(), all.len())] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let mut stream = Stream::new(file.reopen().unwrap());
            all[..length].chunks(step).for_each(|part| stream.append(part).unwrap());
            stream.sync().unwrap();
            assert!(std::fs::read(file.path()).unwrap() == all[..length], "{length} {step}");
        }
    }

    #[test]
    fn a_failed_write_is_reported_with_its_cause() {
        for buffers in [1, 4] {
            let mut stream = Stream::new(File::options().write(true).open("/dev/full").unwrap());
            let outcome = stream.append(&vec![0; buffers * BUFFER_BYTES]).and_then(|()| stream.sync());
            assert_eq!(outcome.unwrap_err().kind(), ErrorKind::StorageFull);
            assert!(stream.sync().is_err());
        }
    }

    /// Returns bytes whose period divides no buffer.
    fn blocks(length: usize) -> Vec<u8> {
        Vec::from_iter(0..251).repeat(length / 251 + 1)[..length].to_vec()
    }
}
