//! Reads the files that people write: settings, rules, queries, tokens, passwords, certificates and keys.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

use encoding_rs::UTF_8;
use thiserror::Error;

/// The first place of a file that is not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line} is not text in UTF-8; save the file with that encoding")]
pub struct NotText {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
}

/// Decodes a whole file, which is UTF-8 unless it has a byte order mark. Removes that mark, and those of files that were appended
/// to it. In a file without line feeds, carriage returns become line feeds. Invalid bytes are an error, because a password or a
/// rule with a wrong character would silently match nothing.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_invalid) = UTF_8.decode(bytes);
    if let Some(at) = text.find(|c| c == '\0' || (is_invalid && c == char::REPLACEMENT_CHARACTER)) {
        let column = text[..at].chars().rev().take_while(|c| *c != '\n').count() + 1;
        return Err(NotText { line: text[..at].split('\n').count(), column });
    }
    let text = text.trim_start_matches('\u{feff}').replace("\n\u{feff}", "\n");
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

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
    decode(&bytes).map_err(io::Error::other)
}

/// Reads and [`decode`]s the next line, with its end. Does not wait for further bytes, so it suits a terminal.
pub fn read_line(source: impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX).read_until(b'\n', &mut bytes)?;
    if bytes.contains(&0) && bytes.len() % 2 == 1 {
        // The second byte of a line feed in UTF-16LE.
        bytes.push(0);
    }
    decode(&bytes).map_err(io::Error::other)
}

/// Returns a likely cause of a syntax error in a line of YAML or TOML, to append to its message.
pub fn cause_near(source: &str, line: usize) -> Option<String> {
    let cause = |(text, line): (&str, usize)| match text {
        _ if text.contains('\u{a0}') => Some(format!("; line {line} has a non-breaking space")),
        _ if text.trim_start_matches(' ').starts_with('\t') => Some(format!("; line {line} is indented with a tab")),
        _ if text.starts_with("```") => Some(format!("; line {line} is a fence of Markdown")),
        _ if text.trim_start().starts_with("//") => {
            Some(format!("; line {line} is a comment with //, which this format lacks"))
        }
        _ => None,
    };
    let lines = || source.split('\n').zip(1..);
    // A first line that does not belong to the file can cause an error much later.
    lines().skip(line.saturating_sub(2)).take(3).chain(lines().take(1)).find_map(cause)
}

/// Maximum size of a file. The bundle of all public authorities has about 200 KiB, and parsing settings takes up to a hundred
/// times their size.
pub const FILE_BYTES_MAX: u64 = 4 << 20;
