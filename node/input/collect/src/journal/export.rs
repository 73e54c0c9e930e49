//! Decodes the journal export format, see <https://systemd.io/JOURNAL_EXPORT_FORMATS/>.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};

/// An entry of the journal.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) fields: BTreeMap<String, String>,
    /// Whether the entry exceeded a limit, so that a part of it is missing.
    pub(super) is_cut: bool,
}

/// Returns the next entry, or `None` at the end. Never returns an entry whose end is missing.
pub(super) fn read_entry(input: &mut impl BufRead) -> io::Result<Option<Entry>> {
    let mut entry = Entry::default();
    loop {
        let mut line = Vec::new();
        if input.take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        if line.pop_if(|last| *last == b'\n').is_none() {
            entry.is_cut = true;
            input.skip_until(b'\n')?;
        }
        match memchr::memchr(b'=', &line) {
            Some(at) => entry.add(&line[..at], &line[at + 1..]),
            None if line.is_empty() => return Ok(Some(entry)),
            None => entry.add(&line, &read_binary(input)?),
        }
    }
}

/// Reads a value that follows its length. Returns at most one byte more than a message can have.
fn read_binary(input: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let (mut length, mut value) = ([0; 8], Vec::new());
    input.read_exact(&mut length)?;
    let mut rest = input.take(u64::from_le_bytes(length));
    rest.by_ref().take(MESSAGE_BYTES_MAX + 1).read_to_end(&mut value)?;
    io::copy(&mut rest, &mut io::sink())?;
    input.read_exact(&mut [0])?;
    Ok(value)
}

impl Entry {
    /// Returns the value of a field, which is empty if the field is missing.
    pub(super) fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    fn add(&mut self, name: &[u8], value: &[u8]) {
        let is_message = name == b"MESSAGE";
        if !is_message && self.fields.len() >= FIELDS_MAX {
            self.is_cut = true;
            return;
        }
        let bytes_max = if is_message { MESSAGE_BYTES_MAX as usize } else { FIELD_BYTES_MAX };
        // A field can have several values.
        let text = self.fields.entry(String::from_utf8_lossy(name).into_owned()).or_default();
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(&String::from_utf8_lossy(value));
        if text.len() > bytes_max {
            text.truncate(text.floor_char_boundary(bytes_max));
            text.shrink_to_fit();
            self.is_cut = true;
        }
    }
}

/// Limits of an entry, which can contain a whole core dump. The rest is left out.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
const FIELD_BYTES_MAX: usize = 4096;
const FIELDS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_entries_are_returned() {
        let bytes = b"A=1=2\nMESSAGE\n\x04\0\0\0\0\0\0\0a\n\nb\nA=3\n\n";
        let entry = read_entry(&mut &bytes[..]).unwrap().unwrap();
        assert_eq!((entry.field("A"), entry.field("MESSAGE"), entry.is_cut), ("1=2\n3", "a\n\nb", false));
        for end in 0..bytes.len() {
            assert_eq!(read_entry(&mut &bytes[..end]).ok().flatten(), None, "{end}");
        }
    }

    #[test]
    fn a_core_dump_is_cut_and_its_message_is_kept() {
        let dump = vec![b'x'; 3 << 20];
        let bytes = [b"COREDUMP\n", &(dump.len() as u64).to_le_bytes()[..], &dump, b"\nMESSAGE=crashed\n\n"].concat();
        let entry = read_entry(&mut &bytes[..]).unwrap().unwrap();
        assert_eq!((entry.field("COREDUMP").len(), entry.field("MESSAGE")), (FIELD_BYTES_MAX, "crashed"));
        assert!(entry.is_cut);
    }
}
