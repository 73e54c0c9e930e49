//! Decompresses and decodes a file, so that it is UTF-8 whose lines end with line feeds.

use std::io::{self, Cursor, Read};

use logmesh_ingest::text::{Encoding, is_text, message, parse_encoding};

/// The text of a file.
pub(super) struct Text<'a> {
    input: Box<dyn Read + 'a>,
    /// Without an encoding, each line is UTF-8 or Windows-1252.
    decode: Option<Decode>,
    /// The byte that ends a line. Old programs for the Mac write carriage returns.
    line_end: Option<u8>,
    /// The last bytes that were read, if they may be part of a character.
    undecoded: Vec<u8>,
    decoded: Cursor<Vec<u8>>,
    is_guessed: bool,
}

/// Decodes the next bytes of a file. No bytes stand for its end.
type Decode = Box<dyn FnMut(&[u8]) -> io::Result<String>>;

impl<'a> Text<'a> {
    /// Fails if the file is not text.
    pub(super) fn new(input: impl Read + 'a, named: Option<&'static Encoding>) -> io::Result<Self> {
        let (head, input) = peek(input)?;
        let (head, input) = match head[..] {
            [0x1f, 0x8b, ..] => peek(flate2::read::MultiGzDecoder::new(input))?,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => peek(zstd::Decoder::new(input)?)?,
            _ => (head, input),
        };
        let kind = OTHER_FORMATS.iter().find(|(start, _)| head.starts_with(start)).map(|(_, kind)| *kind);
        if let Some(kind) = kind.or((!is_text(&head)).then_some("not text")) {
            return Err(io::Error::other(format!("it is {kind}; convert it to CSV or JSON lines")));
        }
        let unmarked = match head[..] {
            [0, 1..=255, ..] => "utf-16be",
            [1..=255, 0, ..] => "utf-16le",
            _ => "auto",
        };
        let marked = Encoding::for_bom(&head).map(|(encoding, _)| encoding).filter(|it| !it.is_ascii_compatible());
        let decode = marked.or(named).or(parse_encoding(unmarked).map_err(io::Error::other)?).map(decoder);
        Ok(Self { input, decode, line_end: None, undecoded: Vec::new(), decoded: Cursor::default(), is_guessed: false })
    }

    /// Returns a warning if the encoding may be another one.
    pub(super) fn note(&self) -> Option<String> {
        self.is_guessed
            .then(|| "the file is not UTF-8, so Windows-1252 is assumed; --encoding names another".to_owned())
    }

    /// Decodes the next bytes. Returns whether more may follow.
    fn advance(&mut self) -> io::Result<bool> {
        let mut bytes = std::mem::take(&mut self.undecoded);
        let has_more = self.input.by_ref().take(PIECE_BYTES).read_to_end(&mut bytes)? > 0;
        let text = match &mut self.decode {
            Some(decode) => decode(&bytes)?,
            None => {
                let last_ascii = bytes.iter().rposition(u8::is_ascii).filter(|_| has_more);
                self.undecoded = bytes.split_off(last_ascii.map_or(bytes.len(), |at| at + 1));
                String::from_utf8(bytes).unwrap_or_else(|error| {
                    self.is_guessed = true;
                    error.as_bytes().split_inclusive(|byte| *byte == b'\n').map(message).collect()
                })
            }
        };
        self.line_end = self.line_end.or_else(|| (*b"\n\r").into_iter().find(|end| text.contains(char::from(*end))));
        // Files that were concatenated have a byte order mark each.
        let text = text.replace('\r', if self.line_end == Some(b'\r') { "\n" } else { "" }).replace('\u{feff}', "");
        self.decoded = Cursor::new(text.into_bytes());
        Ok(has_more)
    }
}

impl Read for Text<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.position() == self.decoded.get_ref().len() as u64 && self.advance()? {}
        self.decoded.read(buffer)
    }
}

/// Returns the first bytes of the input, and all of it.
fn peek<'a>(mut input: impl Read + 'a) -> io::Result<(Vec<u8>, Box<dyn Read + 'a>)> {
    let mut head = Vec::new();
    input.by_ref().take(PEEK_BYTES).read_to_end(&mut head)?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(input))))
}

fn decoder(encoding: &'static Encoding) -> Decode {
    let (mut decoder, mut has_ended) = (encoding.new_decoder(), false);
    Box::new(move |bytes| {
        if has_ended {
            return Ok(String::new());
        }
        has_ended = bytes.is_empty();
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len()).expect("a piece is small"));
        match decoder.decode_to_string(bytes, &mut text, has_ended) {
            (_, _, false) => Ok(text),
            (_, _, true) => Err(io::Error::other(format!("it is not valid {}; check --encoding", encoding.name()))),
        }
    })
}

/// The first bytes of other formats of training data.
const OTHER_FORMATS: &[(&[u8], &str)] = &[
    (b"PAR1\x15", "Parquet"),
    (b"ARROW1", "Arrow or Feather"),
    (b"PK\x03\x04", "an Excel workbook or a ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook"),
    (b"\x93NUMPY", "an array of NumPy"),
    (b"\x80\x04", "a pickle"),
    (b"\x80\x05", "a pickle"),
    (b"BZh9", "compressed with bzip2"),
    (b"\xfd7zXZ", "compressed with xz"),
    (b"\xff\xfe\0\0", "in UTF-32"),
    (b"version https://git-lfs", "a pointer of Git LFS"),
];
/// The length of the beginning from which the compression and the encoding are recognised.
const PEEK_BYTES: u64 = 1 << 10;
/// Number of bytes that are decoded at once.
const PIECE_BYTES: u64 = 256 << 10;
