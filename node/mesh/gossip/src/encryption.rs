//! Encrypts and authenticates datagrams with XChaCha20-Poly1305. Reading or creating a datagram requires a mesh secret.
//!
//! Format of a datagram: version byte, 24 bytes of nonce, ciphertext, 16 bytes of tag. The version byte and the nonce
//! are authenticated too.

use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{AeadInOut, KeyInit};

use crate::secret::Secret;

/// Encrypts with a chosen mesh secret, and decrypts with any of them. This allows operators to change the secret
/// without downtime.
pub(crate) struct Cipher {
    ciphers: Vec<XChaCha20Poly1305>,
}

/// A number used for a single datagram.
pub(crate) type Nonce = [u8; NONCE_BYTES];

impl Cipher {
    /// Returns a cipher for `secrets`, or `None` if there are none.
    pub(crate) fn new(secrets: &[Secret]) -> Option<Self> {
        if secrets.is_empty() {
            return None;
        }
        let cipher = |secret: &Secret| XChaCha20Poly1305::new(&secret.datagram_key().into());
        Some(Self { ciphers: secrets.iter().map(cipher).collect() })
    }

    pub(crate) fn secrets(&self) -> usize {
        self.ciphers.len()
    }

    /// Encrypts `plain` with the secret of index `secret`. Never use a nonce twice with the same secret.
    pub(crate) fn encrypt(&self, secret: usize, nonce: &Nonce, plain: &[u8]) -> Vec<u8> {
        let mut datagram = Vec::with_capacity(ENCRYPTION_BYTES + plain.len());
        datagram.push(VERSION);
        datagram.extend_from_slice(nonce);
        datagram.extend_from_slice(plain);
        let tag = self.ciphers[secret]
            .encrypt_inout_detached(nonce.into(), &[VERSION], datagram.split_at_mut(HEAD_BYTES).1.into())
            .expect("a datagram is shorter than the cipher's limit");
        datagram.extend_from_slice(&tag);
        datagram
    }

    /// Decrypts `datagram` into `plain`. Returns its nonce and the index of its secret, or `None` if no secret matches.
    pub(crate) fn decrypt(&self, datagram: &[u8], plain: &mut Vec<u8>) -> Option<(Nonce, usize)> {
        if !is_encrypted(datagram) {
            return None;
        }
        let (nonce, encrypted) = datagram[1..].split_first_chunk::<NONCE_BYTES>()?;
        let (body, tag) = encrypted.split_last_chunk::<TAG_BYTES>()?;
        let secret = self.ciphers.iter().position(|cipher| {
            plain.clear();
            plain.extend_from_slice(body);
            cipher.decrypt_inout_detached(nonce.into(), &[VERSION], plain.as_mut_slice().into(), tag.into()).is_ok()
        })?;
        Some((*nonce, secret))
    }
}

/// Returns whether `datagram` has the format of an encrypted datagram. It may still be encrypted with an unknown
/// secret.
pub(crate) fn is_encrypted(datagram: &[u8]) -> bool {
    datagram.len() >= ENCRYPTION_BYTES && datagram[0] == VERSION
}

/// Bytes that encryption adds to a datagram.
pub(crate) const ENCRYPTION_BYTES: usize = HEAD_BYTES + TAG_BYTES;

const VERSION: u8 = 1;
const NONCE_BYTES: usize = 24;
const HEAD_BYTES: usize = 1 + NONCE_BYTES;
const TAG_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    const NONCE: Nonce = [9; NONCE_BYTES];

    fn cipher(secrets: &[Secret]) -> Cipher {
        Cipher::new(secrets).unwrap()
    }

    #[test]
    fn an_old_secret_decrypts_and_a_foreign_one_does_not() {
        let (old, new, foreign) = (Secret::generate(), Secret::generate(), Secret::generate());
        let datagram = cipher(std::slice::from_ref(&old)).encrypt(0, &NONCE, b"facts");
        assert_eq!(datagram.len(), 5 + ENCRYPTION_BYTES);
        let mut plain = Vec::new();
        assert_eq!(cipher(&[new.clone(), old]).decrypt(&datagram, &mut plain), Some((NONCE, 1)));
        assert_eq!(plain, b"facts");
        assert_eq!(cipher(&[foreign, new]).decrypt(&datagram, &mut plain), None);
        assert!(Cipher::new(&[]).is_none());
    }

    proptest! {
        #[test]
        fn decryption_inverts_encryption(plain in proptest::collection::vec(any::<u8>(), 0..2000)) {
            let cipher = cipher(&[Secret::development()]);
            let mut opened = Vec::new();
            prop_assert_eq!(cipher.decrypt(&cipher.encrypt(0, &NONCE, &plain), &mut opened), Some((NONCE, 0)));
            prop_assert_eq!(opened, plain);
        }

        #[test]
        fn a_changed_or_truncated_datagram_is_rejected(at in 0_usize..60, flip in 1_u8..) {
            let cipher = cipher(&[Secret::development()]);
            let mut datagram = cipher.encrypt(0, &NONCE, &[7; 60 - ENCRYPTION_BYTES]);
            prop_assert!(cipher.decrypt(&datagram[..at], &mut Vec::new()).is_none());
            datagram[at] ^= flip;
            prop_assert!(cipher.decrypt(&datagram, &mut Vec::new()).is_none());
        }

        #[test]
        fn random_bytes_are_rejected(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(cipher(&[Secret::development()]).decrypt(&noise, &mut Vec::new()).is_none());
        }
    }
}
