//! Verifies the signatures of JSON Web Tokens (RFC 7515, RFC 7518). Accepts only algorithms with public keys, and never
//! uses a key or a URL from the token itself. It calls ring directly, because jsonwebtoken needs either aws-lc or a
//! second implementation of RSA and the curves, which accepts keys of 1,024 bits.

use data_encoding::BASE64URL_NOPAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// A token whose signature has not been verified.
pub(super) struct Jwt<'a> {
    pub(super) payload: Vec<u8>,
    header: Header,
    algorithm: Algorithm,
    signed: &'a str,
    signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a reader must understand. This module understands none.
    crit: Option<IgnoredAny>,
}

enum Algorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl<'a> Jwt<'a> {
    /// Decodes a token in the compact form.
    pub(super) fn parse(token: &'a str) -> Result<Self, &'static str> {
        let malformed = "this token is neither a Logmesh token nor a signed JWT";
        let (signed, signature) = token.rsplit_once('.').ok_or(malformed)?;
        let (header, payload) = signed.split_once('.').ok_or(malformed)?;
        let [Some(header), Some(payload), Some(signature)] = [header, payload, signature].map(decode) else {
            return Err(malformed);
        };
        let header =
            serde_json::from_slice::<Header>(&header).ok().filter(|header| header.crit.is_none()).ok_or(malformed)?;
        let algorithm = match header.alg.as_str() {
            "RS256" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Algorithm::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Algorithm::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" | "Ed25519" => Algorithm::Curve("Ed25519", &signature::ED25519),
            _ => {
                return Err("this token's algorithm is not accepted; the provider must use one such as RS256 or ES256");
            }
        };
        Ok(Self { payload, header, algorithm, signed, signature })
    }

    /// Tells whether the token refers to `key`. Without a key id, only the signature shows this.
    pub(super) fn names(&self, key: &Key) -> bool {
        if self.header.kid.is_some() { self.header.kid == key.id } else { self.is_signed_by(key) }
    }

    /// Tells whether the signature is valid for `key`.
    pub(super) fn is_signed_by(&self, key: &Key) -> bool {
        let Header { alg, kid, .. } = &self.header;
        if (kid.is_some() && *kid != key.id) || key.algorithm.as_ref().is_some_and(|only| only != alg) {
            return false;
        }
        let (message, signature) = (self.signed.as_bytes(), &self.signature);
        match (&self.algorithm, &key.public) {
            (Algorithm::Rsa(parameters), Public::Rsa(key)) => key.verify(parameters, message, signature).is_ok(),
            (Algorithm::Curve(name, algorithm), Public::Point { curve, bytes }) => {
                name == curve && UnparsedPublicKey::new(*algorithm, bytes).verify(message, signature).is_ok()
            }
            (Algorithm::Rsa(_), Public::Point { .. }) | (Algorithm::Curve(..), Public::Rsa(_)) => false,
        }
    }
}

/// A public key of the provider.
pub(super) struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    public: Public,
}

enum Public {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Point { curve: String, bytes: Vec<u8> },
}

impl Key {
    /// Reads a JSON Web Key (RFC 7517). Returns `None` unless it is a public key for signatures.
    pub(super) fn parse(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str().map(str::to_owned);
        // Some providers add padding and leading zeros, although RFC 7518 forbids both.
        let bytes = |name: &str| decode(jwk[name].as_str()?.trim_end_matches('='));
        let number = |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let public = match jwk["kty"].as_str()? {
            "RSA" => Public::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            "EC" => {
                Public::Point { curve: text("crv")?, bytes: [vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat() }
            }
            "OKP" => Public::Point { curve: text("crv")?, bytes: bytes("x")? },
            _ => return None,
        };
        text("use").is_none_or(|purpose| purpose == "sig").then(|| Self {
            id: text("kid"),
            algorithm: text("alg"),
            public,
        })
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64URL_NOPAD.decode(text.as_bytes()).ok()
}

/// The first byte of a point with both coordinates (SEC 1, section 2.3.3).
const UNCOMPRESSED: u8 = 4;
