//! Reads the files that people write: settings, rules, queries, tokens, passwords, certificates and keys.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

use super::decode;

/// Reads and [`decode`]s a file. Fails if it has more than [`FILE_BYTES_MAX`].
pub fn read_file(path: &Path) -> io::Result<String> {
    read_all(File::open(path)?, FILE_BYTES_MAX)
}

/// Reads and [`decode`]s a source. Fails if it has more than `bytes_max`.
pub fn read_all(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if source.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it has more than {bytes_max} bytes")));
    }
    Ok(decode(&bytes))
}

/// Reads and [`decode`]s the next line, with its end. Does not wait for further bytes, so it suits a terminal.
pub fn read_line(source: impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX).read_until(b'\n', &mut bytes)?;
    if bytes.contains(&0) && bytes.len() % 2 == 1 {
        // The second byte of a line feed in UTF-16LE.
        bytes.push(0);
    }
    Ok(decode(&bytes))
}

/// Maximum size of a file. The bundle of all public authorities has about 200 KiB, and parsing settings takes up to a hundred
/// times their size.
pub const FILE_BYTES_MAX: u64 = 4 << 20;
