//! Opens the files to send, or the standard input. Decompresses gzip and zstd, and refuses anything but text.

use std::collections::HashSet;
use std::fs::{File, Metadata};
use std::io::{self, BufReader, Cursor, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use indicatif::ProgressBar;
use logmesh_ingest::text::{is_text, lacks_mark};
use thiserror::Error;

use super::super::output::printable;

/// A file or the standard input.
pub(super) struct Source {
    pub(super) name: String,
    /// Size of the file on disk. None if the source is not a file.
    pub(super) bytes: Option<u64>,
    /// When the file was last written. None for a pipe or anything else that is not a file.
    pub(super) modified: Option<jiff::Timestamp>,
    /// The numbers of the device and the inode.
    pub(super) id: (u64, u64),
    file: File,
}

/// Why a source cannot be sent.
#[derive(Debug, Error)]
pub(super) enum SourceError {
    /// The file cannot be opened.
    #[error("cannot read {name}")]
    Unreadable {
        /// The file.
        name: String,
        /// The cause.
        source: io::Error,
    },
    /// The path is a directory.
    #[error("{0} is a directory; name the files in it")]
    Directory(String),
    /// The file does not contain text.
    #[error("{name} is {what}")]
    NotText {
        /// The file.
        name: String,
        /// What the file contains, and what to do instead.
        what: &'static str,
    },
}

impl Source {
    /// Opens a file; `-` is the standard input.
    pub(super) fn open(path: &Path) -> Result<Self, SourceError> {
        if path == Path::new("-") {
            return Self::input();
        }
        let name = printable(&path.display().to_string());
        let unreadable = |source| SourceError::Unreadable { name: name.clone(), source };
        let file = File::open(path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            return Err(SourceError::Directory(name));
        }
        Ok(Self::new(name, file, &metadata))
    }

    /// Opens the standard input, which can be a file.
    pub(super) fn input() -> Result<Self, SourceError> {
        let name = "standard input".to_owned();
        let opened = io::stdin().as_fd().try_clone_to_owned().map(File::from);
        match opened.and_then(|file| file.metadata().map(|metadata| (file, metadata))) {
            Ok((file, metadata)) => Ok(Self::new(name, file, &metadata)),
            Err(source) => Err(SourceError::Unreadable { name, source }),
        }
    }

    fn new(name: String, file: File, metadata: &Metadata) -> Self {
        let modified = metadata.modified().ok().and_then(|time| jiff::Timestamp::try_from(time).ok());
        let is_file = metadata.is_file();
        Self {
            name,
            bytes: is_file.then_some(metadata.len()),
            modified: modified.filter(|_| is_file),
            id: (metadata.dev(), metadata.ino()),
            file,
        }
    }

    /// Returns the decompressed text. Reading it advances the progress bar. Zero bytes are no reason to refuse a source
    /// that `has_encoding`.
    pub(super) fn text(self, bar: &ProgressBar, has_encoding: bool) -> Result<Box<dyn Read + Send>, SourceError> {
        let name = self.name;
        text_of(bar.wrap_read(self.file), has_encoding).map_err(|error| match error {
            NoText::Unreadable(source) => SourceError::Unreadable { name, source },
            NoText::Is(what) => SourceError::NotText { name, what },
        })
    }
}

#[derive(Debug)]
enum NoText {
    Unreadable(io::Error),
    Is(&'static str),
}

fn text_of(reader: impl Read + Send + 'static, has_encoding: bool) -> Result<Box<dyn Read + Send>, NoText> {
    let (begin, reader) = peek(reader)?;
    let (begin, reader): (Vec<u8>, Box<dyn Read + Send>) = if begin.starts_with(GZIP) {
        peek(MultiGzDecoder::new(reader))?
    } else if begin.starts_with(ZSTD) {
        let decoder = zstd::stream::read::Decoder::new(reader).map_err(NoText::Unreadable)?;
        peek(decoder)?
    } else {
        (begin, reader)
    };
    if let Some((_, what)) = KNOWN.iter().find(|(magic, _)| begin.starts_with(magic)) {
        return Err(NoText::Is(what));
    }
    if !has_encoding && (!is_text(&begin) || lacks_mark(&begin)) {
        return Err(NoText::Is("not a text file in UTF-8; name its encoding, such as utf-16le, with --encoding"));
    }
    Ok(reader)
}

/// Returns the first bytes, and a reader for the whole source, including these bytes. Skips a hole of zeros at the
/// beginning, which `copytruncate` leaves.
fn peek(mut reader: impl Read + Send + 'static) -> Result<(Vec<u8>, Box<dyn Read + Send>), NoText> {
    let mut begin = vec![0; PEEK_BYTES];
    let mut length = 0;
    // Read until the kind of file is certain, because a read from a pipe can return a single byte.
    while is_undecided(&begin[..length]) {
        if begin[..length].iter().all(|byte| *byte == 0) {
            length %= 2;
        }
        match reader.read(&mut begin[length..]) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(NoText::Unreadable(error)),
        }
    }
    begin.truncate(length);
    let whole = Cursor::new(begin.clone()).chain(reader);
    Ok((begin, Box::new(BufReader::new(whole))))
}

/// Returns whether more bytes are needed to recognise the kind of file.
fn is_undecided(begin: &[u8]) -> bool {
    let magics = KNOWN.iter().map(|(magic, _)| *magic).chain([GZIP, ZSTD]);
    let is_hole = begin.iter().all(|byte| *byte == 0);
    let may_be_utf16 = begin.len() < 5 && begin.contains(&0);
    is_hole || may_be_utf16 || magics.into_iter().any(|magic| magic.len() > begin.len() && magic.starts_with(begin))
}

/// Returns the sources that can be opened, and the errors of the others.
pub(super) fn open_all(paths: &[PathBuf]) -> (Vec<Source>, Vec<SourceError>) {
    let opened: Vec<_> =
        if paths.is_empty() { vec![Source::input()] } else { paths.iter().map(|path| Source::open(path)).collect() };
    let (mut sources, mut errors, mut ids) = (Vec::new(), Vec::new(), HashSet::new());
    for outcome in opened {
        match outcome {
            // A link such as `current` names a file a second time.
            Ok(source) if !ids.insert(source.id) => {}
            Ok(source) => sources.push(source),
            Err(error) => errors.push(error),
        }
    }
    (sources, errors)
}

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";
/// Files that users may try to send although they are not text: their first bytes, and what to do instead.
const KNOWN: [(&[u8], &str); 7] = [
    (b"\xfd7zXZ\0", "compressed with xz; send it with `xz -dc FILE | logmesh push`"),
    (b"BZh", "compressed with bzip2; send it with `bzip2 -dc FILE | logmesh push`"),
    (b"PK\x03\x04", "a zip archive; send its files with `unzip -p FILE | logmesh push`"),
    (b"LPKSHHRH", "a journal of systemd; send it with `journalctl --file FILE -o short-iso | logmesh push`"),
    (b"\xff\xfe\0\0", "UTF-32 text; convert it with `iconv -f UTF-32 -t UTF-8 FILE | logmesh push`"),
    (b"ElfFile\0", "an event log of Windows; export it with `Get-WinEvent -Path FILE | ConvertTo-Json`"),
    (b"\x7fELF", "a program, not a text file"),
];
/// Maximum number of bytes that decide whether a file is text. git checks the same number.
const PEEK_BYTES: usize = 8000;

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn read(bytes: Vec<u8>) -> Result<String, NoText> {
        let mut text = String::new();
        text_of(Cursor::new(bytes), false)?.read_to_string(&mut text).map_err(NoText::Unreadable)?;
        Ok(text)
    }

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn compressed_text_is_decompressed() {
        let text = "one\ntwo\n".repeat(5000);
        assert_eq!(read(text.clone().into_bytes()).unwrap(), text);
        assert_eq!(read(gzip(text.as_bytes())).unwrap(), text);
        assert_eq!(read([gzip(b"one\n"), gzip(b"two\n")].concat()).unwrap(), "one\ntwo\n");
        assert_eq!(read(zstd::encode_all(text.as_bytes(), 1).unwrap()).unwrap(), text);
        assert_eq!(read(Vec::new()).unwrap(), "");
        assert_eq!(read(b"B".to_vec()).unwrap(), "B");
    }

    #[test]
    fn a_hole_is_skipped_however_long_it_is() {
        let after_hole = |rest: &[u8]| read([&[0; 3 * PEEK_BYTES][..], rest].concat());
        assert_eq!(after_hole(b"text\n").unwrap(), "text\n");
        assert!(matches!(after_hole(b"disk\0image"), Err(NoText::Is(_))));
    }

    #[test]
    fn other_files_are_refused_with_a_way_to_send_them() {
        for (bytes, wanted) in [
            (b"\xfd7zXZ\0rest".to_vec(), "xz -dc"),
            (b"BZh91AY".to_vec(), "bzip2 -dc"),
            (b"text\0more".to_vec(), "not a text file"),
            (gzip(b"a tar archive\0\0\0"), "not a text file"),
        ] {
            match read(bytes) {
                Err(NoText::Is(what)) => assert!(what.contains(wanted), "{what}"),
                other => panic!("{other:?}"),
            }
        }
        assert!(matches!(read(gzip(b"cut off")[..15].to_vec()), Err(NoText::Unreadable(_))));
    }
}
