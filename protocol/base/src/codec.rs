//! Encodes values with bincode, prefixed with a version byte, and decodes them within limits.
//!
//! Only this module calls bincode, so that every decoder has a limit. Without a limit, a message of nine bytes could
//! claim to be a vector of 1 TiB, and the allocation would abort the process.

use bincode::config::{Config, Configuration, Limit, LittleEndian, Varint};
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// Maximum size of a message, and maximum memory that decoding it may allocate.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Maximum size of a large value, such as a node's answer to another node's query.
pub const LARGE_BYTES_MAX: usize = 64 << 20;

/// Returns `version`, followed by the encoded value.
pub fn encode<T: Serialize>(version: u8, value: &T) -> Vec<u8> {
    let mut out = vec![version];
    append(&mut out, value);
    out
}

/// Appends a value to the bytes from [`encode`]. A structure can be written field by field this way.
pub fn append<T: Serialize>(out: &mut Vec<u8>, value: &T) {
    bincode::serde::encode_into_writer(value, Bytes(out), CONFIG.with_no_limit())
        .expect("writing to a vector cannot fail");
}

/// Returns the first 16 bytes of the BLAKE3 hash of an encoded value.
pub fn digest(bytes: &[u8]) -> [u8; 16] {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has more than 16 bytes")
}

/// Appends the output of bincode to a vector. Single bytes take a faster path, because they are frequent.
struct Bytes<'a>(&'a mut Vec<u8>);

impl Writer for Bytes<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match bytes {
            [byte] => self.0.push(*byte),
            bytes => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }
}

/// Decodes a value of at most [`MESSAGE_BYTES_MAX`] that [`encode`] has written with the same `version`. Additional
/// bytes are an error.
pub fn decode<T: DeserializeOwned>(version: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    decode_with(version, bytes, MESSAGE_BYTES_MAX, CONFIG)
}

/// Decodes a value like [`decode`], but of at most [`LARGE_BYTES_MAX`].
pub fn decode_large<T: DeserializeOwned>(version: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    decode_with(version, bytes, LARGE_BYTES_MAX, CONFIG.with_limit::<LARGE_BYTES_MAX>())
}

fn decode_with<T: DeserializeOwned>(
    version: u8,
    bytes: &[u8],
    bytes_max: usize,
    config: impl Config,
) -> Result<T, DecodeError> {
    let (found, rest) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if *found != version {
        return Err(DecodeError::Version { found: *found, known: version });
    }
    if rest.len() > bytes_max {
        return Err(DecodeError::TooLarge { bytes: rest.len(), bytes_max });
    }
    let (value, read) =
        bincode::serde::decode_from_slice(rest, config).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    if read != rest.len() {
        return Err(DecodeError::Trailing(rest.len() - read));
    }
    Ok(value)
}

/// Bytes that are not a value of the expected type.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// There are no bytes, not even a version.
    #[error("no bytes")]
    Empty,
    /// The version is unknown.
    #[error("version {found}, but expected {known}")]
    Version {
        /// The version of the value.
        found: u8,
        /// The version that this node expects.
        known: u8,
    },
    /// The value is too large.
    #[error("{bytes} bytes, more than {bytes_max}")]
    TooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The bytes are invalid.
    #[error("malformed: {0}")]
    Malformed(String),
    /// Bytes follow the value.
    #[error("{0} bytes follow the value")]
    Trailing(usize),
}

#[expect(clippy::disallowed_methods, reason = "the one place that may, and it sets the limit")]
const CONFIG: Configuration<LittleEndian, Varint, Limit<MESSAGE_BYTES_MAX>> =
    bincode::config::standard().with_limit::<MESSAGE_BYTES_MAX>();

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;

    #[test]
    fn a_claimed_length_of_a_terabyte_is_rejected() {
        // A version byte, and a vector length of 2^40: the marker for a 64-bit number, and the number in little endian.
        let bytes = [1, 253, 0, 0, 0, 0, 0, 1, 0, 0];
        assert!(matches!(decode::<Vec<u64>>(1, &bytes), Err(DecodeError::Malformed(_))));
    }

    #[test]
    fn other_versions_and_trailing_bytes_are_rejected() {
        assert_eq!(decode::<u8>(1, &encode(2, &7u8)), Err(DecodeError::Version { found: 2, known: 1 }));
        assert_eq!(decode::<u8>(1, &[&encode(1, &7u8)[..], &[0]].concat()), Err(DecodeError::Trailing(1)));
        assert_eq!(decode::<u8>(1, &[]), Err(DecodeError::Empty));
    }

    proptest! {
        #[test]
        fn decode_is_the_inverse_of_encode(value: Vec<(u32, String)>) {
            prop_assert_eq!(decode::<Vec<(u32, String)>>(1, &encode(1, &value)), Ok(value));
        }
    }
}
