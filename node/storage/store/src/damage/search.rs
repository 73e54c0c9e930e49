//! Searches every file below a directory for a text, in all encodings that a node writes. Tests of erasure use it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use memchr::memmem;

use super::files::{Entry, log_entries, table_entries};
use crate::batch::unpack_unknown;
use crate::columns::Decoder;
use crate::extent::HEADER_AT;
use crate::header::Header;
use crate::keys::{BATCH_KEY_BYTES, EXTENT_KEY_BYTES, extent_key};
use crate::object::Object;
use crate::opened::decode_block;

/// The form in which a file has the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// The plain bytes.
    Plain,
    /// A frame of zstd, such as the value counts of an extent or a large saved state.
    Compressed,
    /// A batch in the write-ahead log.
    LoggedBatch,
    /// A batch in a table.
    Batch,
    /// A quarantined batch.
    Quarantined,
    /// A setting.
    Setting,
    /// The labels in the header of an extent.
    Header,
    /// A page of a window index.
    WindowIndex,
    /// The lines or the metadata of a block.
    Block,
    /// The same in a pack.
    PackedBlock,
    /// The same in an object of a backup or of the archive.
    Object,
    /// Parts of an extent without a header. They cannot be decoded, so they count whatever they have.
    Orphan,
}

/// Returns where `text` is in the files below `directory`, including entries that are overwritten or deleted.
pub fn search(directory: &Path, text: &str) -> BTreeSet<(Form, PathBuf)> {
    let mut search =
        Search { text: text.as_bytes(), found: BTreeSet::new(), headers: Vec::new(), pieces: BTreeMap::new() };
    search.visit(directory);
    search.decode_pieces();
    search.found
}

struct Search<'a> {
    text: &'a [u8],
    found: BTreeSet<(Form, PathBuf)>,
    headers: Vec<Header>,
    /// The pieces of extents by the common start of their keys.
    pieces: BTreeMap<Vec<u8>, Pieces>,
}

/// The pieces of an extent by their numbers, and the files that have them.
type Pieces = (BTreeMap<usize, Vec<u8>>, BTreeSet<PathBuf>);

impl Search<'_> {
    fn visit(&mut self, path: &Path) {
        if let Ok(entries) = fs::read_dir(path) {
            return entries.flatten().for_each(|entry| self.visit(&entry.path()));
        }
        // A running node deletes files.
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return,
            read => read.expect("the file can be read"),
        };
        self.look(Form::Plain, path, &bytes);
        self.look_into_frames(Form::Compressed, path, &bytes);
        let (entries, batch) = match path.extension().and_then(|extension| extension.to_str()) {
            Some("log") => (log_entries(&bytes), Form::LoggedBatch),
            Some("sst") => (table_entries(&bytes), Form::Batch),
            _ => return self.decode_object(path, bytes),
        };
        entries.into_iter().for_each(|entry| self.decode_entry(path, entry, batch));
    }

    fn decode_object(&mut self, path: &Path, bytes: Vec<u8>) {
        let Ok(object) = Object::decode(bytes.into()) else { return };
        for extent in object.extents() {
            let sealed = extent.and_then(|extent| extent.open()).expect("the object is intact");
            self.look_at_labels(Form::Object, path, &sealed.header);
            for (at, part) in sealed.parts().enumerate() {
                self.look_at_part(Form::Object, path, (&sealed.header, at), part);
            }
        }
    }

    /// Recognises the family of an entry by the length of its key.
    fn decode_entry(&mut self, path: &Path, (key, value): Entry, batch: Form) {
        let unpacked = |at: usize| value.get(at..).and_then(|body| unpack_unknown(body).ok()).unwrap_or_default();
        match key.len() {
            _ if value.is_empty() => {}
            _ if key[0].is_ascii_lowercase() => {
                self.look(Form::Setting, path, &value);
                self.look_into_frames(Form::Setting, path, &value);
            }
            _ if key.get(4..BATCH_KEY_BYTES).is_some_and(|rest| rest.iter().all(|byte| *byte == 0xff)) => {
                self.look_into_frames(Form::WindowIndex, path, &value);
            }
            BATCH_KEY_BYTES => self.look(batch, path, &unpacked(1)),
            length if length == 8 + BATCH_KEY_BYTES => self.look(Form::Quarantined, path, &unpacked(2)),
            EXTENT_KEY_BYTES => {
                let decoder = &mut Decoder::new().expect("there is memory");
                let Some(Ok(header)) = value.get(HEADER_AT..).map(|stored| Header::decode(stored, decoder)) else {
                    return;
                };
                self.look_at_labels(Form::Header, path, &header);
                self.headers.push(header);
            }
            length if length > EXTENT_KEY_BYTES + 8 => {
                let (start, number) = key.split_last_chunk().expect("the key is long");
                let (pieces, files) = self.pieces.entry(start.to_vec()).or_default();
                pieces.insert(u32::from_be_bytes(*number) as usize, value);
                files.insert(path.to_owned());
            }
            _ => {}
        }
    }

    fn decode_pieces(&mut self) {
        let headers = std::mem::take(&mut self.headers);
        for (start, (pieces, files)) in std::mem::take(&mut self.pieces) {
            let (form, mut is_known) = (if start[0] == 0xff { Form::PackedBlock } else { Form::Block }, false);
            for header in headers.iter().filter(|header| memmem::find(&start, &extent_key(&header.id)).is_some()) {
                let most = header.layout.pieces_max();
                for (at, part) in header.parts().enumerate() {
                    let bytes: Vec<u8> =
                        pieces.range(at * most..(at + 1) * most).flat_map(|(_, piece)| piece).copied().collect();
                    if part.verify(&bytes).is_ok() {
                        is_known |= at > 0 || header.blocks.is_empty();
                        files.iter().for_each(|file| self.look_at_part(form, file, (header, at), &bytes));
                    }
                }
            }
            self.found.extend(files.into_iter().filter(|_| !is_known).map(|file| (Form::Orphan, file)));
        }
    }

    fn look_at_labels(&mut self, form: Form, path: &Path, header: &Header) {
        header.tenants.iter().flat_map(|tenant| &tenant.streams).for_each(|labels| self.look(form, path, labels));
    }

    fn look_at_part(&mut self, form: Form, path: &Path, (header, at): (&Header, usize), bytes: &[u8]) {
        let Some(entry) = at.checked_sub(1).and_then(|block| header.blocks.get(block)) else {
            return self.look_into_frames(Form::Compressed, path, bytes);
        };
        let rows = decode_block(bytes, entry, header).expect("the block has its hash");
        rows.metadata.iter().chain([&rows.lines]).for_each(|text| self.look(form, path, text));
    }

    fn look_into_frames(&mut self, form: Form, path: &Path, bytes: &[u8]) {
        for at in memmem::find_iter(bytes, &ZSTD_MAGIC) {
            let mut raw = Vec::new();
            // The start of a frame that is cut still counts.
            let _ =
                zstd::Decoder::with_buffer(&bytes[at..]).and_then(|frame| frame.single_frame().read_to_end(&mut raw));
            self.look(form, path, &raw);
        }
    }

    fn look(&mut self, form: Form, path: &Path, bytes: &[u8]) {
        if memmem::find(bytes, self.text).is_some() {
            self.found.insert((form, path.to_owned()));
        }
    }
}

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
