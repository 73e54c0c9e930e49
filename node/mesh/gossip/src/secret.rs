//! The mesh secret. Every node that has it may join and read gossip. It must never be printed or logged.

use std::fmt;
use std::str::FromStr;

use data_encoding::{DecodeKind, HEXLOWER, HEXLOWER_PERMISSIVE};
use logmesh_base::id::NodeId;
use rand::TryRng;
use rand::rngs::SysRng;
use thiserror::Error;

/// The 32 secret bytes shared by all nodes of a mesh.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl Secret {
    /// Returns a new random secret.
    ///
    /// # Panics
    ///
    /// If the operating system cannot provide randomness.
    pub fn generate() -> Self {
        let mut bytes = [0; 32];
        SysRng.try_fill_bytes(&mut bytes).expect("the operating system provides randomness");
        Self(bytes)
    }

    /// Returns the publicly known secret that releases before 0.4.0 use if none is configured.
    pub fn development() -> Self {
        Self(*b"logmesh development: no secret! ")
    }

    /// Returns the secret as 64 hexadecimal digits, for `logmesh keygen`. [`Secret::from_str`] parses them.
    pub fn reveal(&self) -> String {
        HEXLOWER.encode(&self.0)
    }

    /// Returns a text by which `node` shows that it has this secret. It reveals nothing, and is useless to other nodes.
    pub fn proof(&self, node: NodeId) -> String {
        let key = blake3::derive_key("logmesh 2027-01 proof of the mesh secret v1", &self.0);
        HEXLOWER.encode(&blake3::keyed_hash(&key, node.as_bytes()).as_bytes()[..PROOF_BYTES])
    }

    /// Returns the key for encrypting datagrams. It reveals neither the secret nor keys for other purposes.
    pub(crate) fn datagram_key(&self) -> [u8; 32] {
        blake3::derive_key("logmesh 2026-11 gossip datagram seal v1", &self.0)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

impl FromStr for Secret {
    type Err = ParseSecretError;

    fn from_str(text: &str) -> Result<Self, ParseSecretError> {
        let digits = text.trim();
        let length = ParseSecretError::Length(digits.len());
        let bytes = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map_err(|error| match error.kind {
            DecodeKind::Length => length.clone(),
            _ => ParseSecretError::Digits,
        })?;
        bytes.try_into().map(Self).map_err(|_| length)
    }
}

/// Why a text is not a valid mesh secret. The message never contains the text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ParseSecretError {
    /// The text does not have 64 digits.
    #[error("a mesh secret has 64 hexadecimal digits, not {0}; create one with `logmesh keygen`")]
    Length(usize),
    /// The text contains a character that is not a hexadecimal digit.
    #[error("a mesh secret consists of hexadecimal digits; create one with `logmesh keygen`")]
    Digits,
}

const PROOF_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_64_hexadecimal_digits_parse() {
        let secret = Secret::generate();
        let text = secret.reveal();
        assert_eq!(format!(" {text}\n").parse(), Ok(secret));
        assert_eq!(text[1..].parse::<Secret>(), Err(ParseSecretError::Length(63)));
        assert_eq!(format!("é{}", &text[2..]).parse::<Secret>(), Err(ParseSecretError::Digits));
        assert_eq!("".parse::<Secret>(), Err(ParseSecretError::Length(0)));
    }

    #[test]
    fn debug_output_hides_the_secret() {
        let secret = Secret::generate();
        assert_eq!(format!("{secret:?}"), "Secret(…)");
        assert_ne!(Secret::generate(), secret);
    }
}
