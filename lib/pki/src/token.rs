//! Join tokens, which authenticate a new machine and the cluster to each other. The caller provides
//! time and random numbers.
//!
//! The cluster stores only a keyed hash of a token. Only members know the key, so write access to
//! Secrets is not enough to forge a token.
use crate::authority::{AuthorityPin, TokenKey};
use crate::error::PkiError;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::revision::Millis;

/// The role in which a token lets a machine join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Node,
    Member,
}

impl Role {
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Member => "member",
        }
    }

    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "node" => Some(Self::Node),
            "member" => Some(Self::Member),
            _ => None,
        }
    }
}

/// A join token. Printed as `rutter.ROLE.ID.SECRET.EXPIRY.PIN`: expiry in seconds since 1970,
/// secret and pin in base64url.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub role: Role,
    /// Six characters of a-z and 0-9, as in Kubernetes' bootstrap tokens. It identifies the token
    /// and is not secret.
    pub id: String,
    secret: [u8; 16],
    pub expires: Millis,
    /// The pin of the issuing cluster's CA.
    pub pin: AuthorityPin,
}

/// The cluster's record of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredToken {
    pub role: Role,
    pub expires: Millis,
    /// The id of the member that the token's holder replaces.
    pub replaces: Option<u64>,
    /// Keyed BLAKE3 of id, role, expiry, `replaces` and secret, in hexadecimal.
    pub hash: String,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token {} {}", self.role.text(), self.id)
    }
}

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role = self.role.text();
        let id = &self.id;
        let expires = self.expires.0 / 1_000;
        let secret = URL_SAFE_NO_PAD.encode(self.secret);
        let pin = URL_SAFE_NO_PAD.encode(self.pin);
        write!(f, "rutter.{role}.{id}.{secret}.{expires}.{pin}")
    }
}

impl Token {
    /// A new token from unpredictable bits.
    #[must_use]
    pub fn new(role: Role, secret: u128, id: u64, expires: Millis, pin: AuthorityPin) -> Self {
        const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
        let digit = |position: u32| {
            char::from(LETTERS[usize::try_from(id / 36u64.pow(position) % 36).unwrap_or(0)])
        };
        // Whole seconds, as printed.
        let expires = Millis(expires.0 / 1_000 * 1_000);
        Self { role, id: (0..6).map(digit).collect(), secret: secret.to_be_bytes(), expires, pin }
    }

    /// Parses the text form.
    ///
    /// # Errors
    /// A message that names the malformed part.
    pub fn parse(text: &str) -> Result<Self, PkiError> {
        let bad = |why: &str| {
            PkiError::Token(format!("{why}; copy the whole line that `rutter token` printed"))
        };
        let parts: Vec<&str> = text.trim().split('.').collect();
        let ["rutter", role, id, secret, expires, pin] = parts[..] else {
            return Err(bad("it is not of the form rutter.ROLE.ID.SECRET.EXPIRY.PIN"));
        };
        let role = Role::parse(role).ok_or_else(|| bad("its role is neither node nor member"))?;
        if id.len() != 6
            || !id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
        {
            return Err(bad("its id is not six characters of a-z and 0-9"));
        }
        let secret = decode(secret).ok_or_else(|| bad("its secret is truncated or altered"))?;
        let pin = decode(pin).ok_or_else(|| bad("its last part is truncated or altered"))?;
        let seconds: u64 = expires.parse().map_err(|_| bad("its expiry is not a number"))?;
        let expires =
            seconds.checked_mul(1_000).ok_or_else(|| bad("its expiry is out of range"))?;
        Ok(Self { role, id: id.to_owned(), secret, expires: Millis(expires), pin })
    }

    /// Returns the record to store. `replaces` is the id of the member that the token's holder
    /// replaces.
    #[must_use]
    pub fn to_stored(&self, key: &TokenKey, replaces: Option<u64>) -> StoredToken {
        StoredToken {
            role: self.role,
            expires: self.expires,
            replaces,
            hash: self.hash(key, replaces).to_hex().to_string(),
        }
    }

    /// Verifies the token against its stored record at `now`. The secret is compared in constant
    /// time.
    ///
    /// # Errors
    /// If the token is unknown, expired, or for another role.
    pub fn check(
        &self,
        stored: Option<&StoredToken>,
        key: &TokenKey,
        role: Role,
        now: Millis,
    ) -> Result<(), PkiError> {
        let bad =
            |why: String| PkiError::Token(format!("{why}; make a new one with `rutter token`"));
        // Check the token's own expiry first, because the cluster deletes expired records.
        if now >= self.expires {
            let expires = self.expires.rfc3339();
            let now = now.rfc3339();
            return Err(bad(format!(
                "it expired at {expires}, and the member's clock shows {now}"
            )));
        }
        let known =
            stored.and_then(|stored| Some((stored, blake3::Hash::from_hex(&stored.hash).ok()?)));
        let Some((stored, hash)) = known else {
            return Err(bad(format!("this cluster knows no token {}", self.id)));
        };
        // blake3::Hash compares in constant time. The hash covers everything that the token grants,
        // because the record may have been altered.
        if hash != self.hash(key, stored.replaces) {
            return Err(bad(format!("this cluster knows no token {}", self.id)));
        }
        if self.role != role {
            return Err(bad(format!(
                "it is for a {}, not for a {}",
                self.role.text(),
                role.text()
            )));
        }
        Ok(())
    }

    fn hash(&self, key: &TokenKey, replaces: Option<u64>) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(key);
        hasher.update(self.id.as_bytes());
        hasher.update(self.role.text().as_bytes());
        hasher.update(&self.expires.0.to_be_bytes());
        hasher.update(&self.secret);
        // Member ids start at 1.
        hasher.update(&replaces.unwrap_or(0).to_be_bytes());
        hasher.finalize()
    }
}

fn decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const KEY: TokenKey = [5; 32];

    fn token() -> Token {
        Token::new(
            Role::Node,
            0x1234_5678_9abc_def0_1122_3344_5566_7788,
            987_654_321,
            Millis(2_000_000_999),
            [7; 32],
        )
    }

    proptest! {
        #[test]
        fn a_printed_token_reads_back(
            secret: u128,
            id: u64,
            seconds in 0u64..1 << 40,
            pin: [u8; 32],
            member: bool,
        ) {
            let role = if member { Role::Member } else { Role::Node };
            let token = Token::new(role, secret, id, Millis(seconds * 1_000), pin);
            prop_assert_eq!(Token::parse(&token.to_string()), Ok(token));
        }

        #[test]
        fn parsing_arbitrary_text_never_panics(text in ".{0,200}") {
            let _ = Token::parse(&text);
            let _ = Token::parse(&format!("rutter.{text}"));
        }

        /// A token with one changed character fails parsing, verification or the pin check.
        #[test]
        fn an_altered_token_is_rejected(at in 0usize..200, to in "[a-zA-Z0-9._-]") {
            let good = token().to_string();
            let at = at % good.len();
            let mut bad = good.clone();
            bad.replace_range(at..=at, &to);
            prop_assume!(bad != good);
            if let Ok(bad) = Token::parse(&bad) {
                let stored = token().to_stored(&KEY, None);
                let refused = bad.check(Some(&stored), &KEY, Role::Node, Millis(0)).is_err();
                prop_assert!(refused || bad.pin != token().pin || bad == token());
            }
        }
    }

    #[test]
    fn a_token_is_valid_for_its_role_until_it_expires() {
        let stored = token().to_stored(&KEY, None);
        let token = token();
        assert_eq!(token.check(Some(&stored), &KEY, Role::Node, Millis(1_999_999_999)), Ok(()));
        let refused = |stored: Option<&StoredToken>, role, now| match token.check(
            stored,
            &KEY,
            role,
            Millis(now),
        ) {
            Err(PkiError::Token(why)) => why,
            other => panic!("{other:?}"),
        };
        assert!(
            refused(Some(&stored), Role::Node, 2_000_000_000)
                .starts_with("it expired at 1970-01-24T03:33:20Z")
        );
        assert!(
            refused(Some(&stored), Role::Member, 0)
                .starts_with("it is for a node, not for a member")
        );
        assert!(refused(None, Role::Node, 0).starts_with("this cluster knows no token"));
        // Write access to Secrets must not allow forging a token, extending it, or making it
        // replace a member.
        for forged in [
            StoredToken { hash: "zz".into(), ..stored.clone() },
            token.to_stored(&[0; 32], None),
            StoredToken { replaces: Some(3), ..stored.clone() },
        ] {
            assert!(
                refused(Some(&forged), Role::Node, 0).starts_with("this cluster knows no token")
            );
        }
        let longer = StoredToken { expires: Millis(u64::MAX), ..stored };
        assert!(refused(Some(&longer), Role::Node, 2_000_000_000).starts_with("it expired"));
    }

    #[test]
    fn the_secret_is_not_shown() {
        assert!(!format!("{:?}", token()).contains(&URL_SAFE_NO_PAD.encode(token().secret)));
        assert!(!token().to_stored(&KEY, None).hash.contains("123456789abc"));
    }
}
