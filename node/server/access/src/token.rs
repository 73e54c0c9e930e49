//! Tokens, and the form in which nodes store them. A token has 160 secret random bits, so a fast hash protects it.

use data_encoding::HEXLOWER;

use super::grant::Grant;

/// A token as a client sends it: `lm_ID_SECRET`. The id is public. Has no `Debug`, so that it cannot be logged.
pub struct Token(String);

impl Token {
    /// Returns a new random token.
    pub fn generate() -> Self {
        let (id, secret): ([u8; 8], [u8; 20]) = rand::random();
        Self(format!("{PREFIX}{}_{}", HEXLOWER.encode(&id), HEXLOWER.encode(&secret)))
    }

    /// Returns the id, which is empty if the text does not have the form of a token.
    pub fn id(&self) -> &str {
        let parts = self.0.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_'));
        let is_id = |id: &str| id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        parts.filter(|(id, secret)| is_id(id) && secret.len() == 40).map_or("", |(id, _)| id)
    }

    /// Tells whether the text is meant as a token, even if it is cut off. Other credentials are those of other systems.
    pub fn is_ours(&self) -> bool {
        self.0.starts_with(PREFIX)
    }

    /// Returns the whole token, including its secret.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    fn hash(&self, salt: &str) -> blake3::Hash {
        blake3::Hasher::new().update(salt.as_bytes()).update(self.0.as_bytes()).finalize()
    }
}

impl From<&str> for Token {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

/// A token as nodes store it: the version `1`, the salt, the hash and the grant as JSON, separated by spaces.
pub struct StoredToken(pub String);

impl StoredToken {
    /// Hashes `token` with a new salt.
    pub fn new(token: &Token, grant: &Grant) -> Self {
        let salt = format!("{CHECKED_MARK}{}", HEXLOWER.encode(&rand::random::<[u8; 16]>()));
        let grant = serde_json::to_string(grant).expect("plain fields can be written as JSON");
        Self(format!("1 {salt} {} {grant}", token.hash(&salt)))
    }

    /// Returns the grant if `token` is the stored one. `blake3::Hash` compares in constant time.
    pub fn verify(&self, token: &Token) -> Option<Grant> {
        let [salt, hash, _] = self.fields()?;
        if token.hash(salt) == blake3::Hash::from_hex(hash).ok()? { self.grant() } else { None }
    }

    /// Returns the grant, unless a later release has written it in a form that this one does not know.
    pub fn grant(&self) -> Option<Grant> {
        serde_json::from_str(self.fields()?[2]).ok()
    }

    /// Tells whether a node that checks the users of its host has made the token.
    pub fn has_checked_maker(&self) -> bool {
        self.fields().is_some_and(|[salt, ..]| salt.starts_with(CHECKED_MARK))
    }

    fn fields(&self) -> Option<[&str; 3]> {
        let mut fields = self.0.strip_prefix("1 ")?.splitn(3, ' ');
        Some([fields.next()?, fields.next()?, fields.next()?])
    }
}

impl From<&str> for StoredToken {
    fn from(row: &str) -> Self {
        Self(row.to_owned())
    }
}

/// The prefix of the keys of tokens among the policies. The id follows it.
pub const TOKEN_ROWS: &str = logmesh_runtime::policies::kinds::Kind::Token.prefix();
/// Begins each salt. Those of releases before 0.4.0 have only hexadecimal digits.
const CHECKED_MARK: char = 'u';
/// Lets people and secret scanners recognise a token.
const PREFIX: &str = "lm_";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_token_is_accepted() {
        let (token, grant) = (Token::generate(), Grant::admin("a name"));
        let stored = StoredToken::new(&token, &grant);
        assert_eq!(stored.verify(&token).as_ref(), Some(&grant));
        for at in 0..token.0.len() {
            let (before, after) = (&token.0[..at], &token.0[at + 1..]);
            assert_eq!(stored.verify(&Token(format!("{before}x{after}"))), None);
            assert_eq!(stored.verify(&before.into()), None);
        }
        assert_ne!(stored.0, StoredToken::new(&token, &grant).0, "each hash has its own salt");
    }

    #[test]
    fn the_stored_form_is_pinned_and_unknown_restrictions_are_refused() {
        let grant = r#"{"name":"a","id":"1","tenants":{"only":["t"]},"rights":["read"],"selector":null,"expires":5}"#;
        let row = format!("1 salt {} {grant}", blake3::hash(b"saltsecret"));
        let verify = |row: &str| StoredToken::from(row).verify(&"secret".into());
        assert_eq!(serde_json::to_string(&verify(&row)).unwrap(), grant);
        assert_eq!(verify(&row.replace(":5}", ":5,\"network\":\"10.0.0.0/8\"}")), None);
        assert!(!StoredToken::from(&*row).has_checked_maker());
        assert!(StoredToken::new(&Token::generate(), &Grant::admin("")).has_checked_maker());
        assert_eq!(verify(&row.replacen('1', "2", 1)), None);
    }
}
