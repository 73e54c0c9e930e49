//! A person as the provider describes them. The answer of UserInfo has no signature, so a node signs it, and appends it to the
//! ID token. Any node can then check a request without the provider, and no client can bring the claims of another client.

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

/// The facts that decide about rights, or explain a refusal.
#[derive(Serialize, Deserialize)]
pub(super) struct Person {
    /// The name for the audit trail.
    pub(super) name: String,
    /// The values of `oidc.claim`.
    pub(super) values: Vec<String>,
    /// The sentence for the case that they give no right.
    pub(super) refusal: String,
}

/// The keys that sign persons. The first signs, and all verify.
pub(super) struct Signer(Vec<[u8; 32]>);

impl Signer {
    /// Derives the keys from the mesh secrets, for one `claim`. Without a secret, the key lasts until the node stops.
    pub(super) fn new(secrets: impl Iterator<Item = String>, claim: &str) -> Self {
        let derive = |secret| blake3::derive_key(KEY_CONTEXT, format!("{secret}{claim}").as_bytes());
        let keys = Vec::from_iter(secrets.map(derive));
        Self(if keys.is_empty() { vec![rand::random()] } else { keys })
    }

    /// Returns `ID_TOKEN~PERSON~SIGNATURE`.
    pub(super) fn append(&self, id_token: &str, person: &Person) -> String {
        let person = serde_json::to_vec(person).expect("plain fields can be written as JSON");
        let signed = format!("{id_token}~{}", BASE64URL_NOPAD.encode(&person));
        format!("{signed}~{}", blake3::keyed_hash(&self.0[0], signed.as_bytes()))
    }

    /// Returns the provider's token, and the person that follows it, if any. `None` if the signature is wrong.
    pub(super) fn split<'a>(&self, token: &'a str) -> Option<(&'a str, Option<Person>)> {
        let Some((signed, signature)) = token.rsplit_once('~') else { return Some((token, None)) };
        // `blake3::Hash` compares in constant time.
        let signature = blake3::Hash::from_hex(signature).ok()?;
        self.0.iter().find(|key| blake3::keyed_hash(key, signed.as_bytes()) == signature)?;
        let (id_token, person) = signed.split_once('~')?;
        Some((id_token, Some(serde_json::from_slice(&BASE64URL_NOPAD.decode(person.as_bytes()).ok()?).ok()?)))
    }
}

const KEY_CONTEXT: &str = "logmesh claims from userinfo v1";
