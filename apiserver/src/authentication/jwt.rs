//! Parses and verifies signed JSON Web Tokens in compact form (RFC 7519).
use super::keys::PublicKey;
use crate::limits::TOKEN_BYTES_MAX;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// A parsed token whose signature is not yet verified.
#[derive(Clone, Debug)]
pub struct Jwt<'a> {
    algorithm: String,
    key: String,
    signed: &'a str,
    signature: Vec<u8>,
    claims: Value,
}

impl<'a> Jwt<'a> {
    /// Returns `None` if the token is not a JWT.
    #[must_use]
    pub fn read(token: &'a str) -> Option<Self> {
        if token.len() > TOKEN_BYTES_MAX {
            return None;
        }
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let decoded = |text: &str| -> Option<Value> {
            let value: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
            value.is_object().then_some(value)
        };
        let header = decoded(header)?;
        let claims = decoded(claims)?;
        let word = |field: &str| header[field].as_str().unwrap_or_default().to_owned();
        Some(Self {
            algorithm: word("alg"),
            key: word("kid"),
            signed,
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
            claims,
        })
    }

    /// The unverified `iss` claim. Use it only to choose an authenticator.
    #[must_use]
    pub(crate) fn issuer(&self) -> &str {
        self.claims["iss"].as_str().unwrap_or_default()
    }

    /// Returns the claims if one of `keys` signed them. A `kid` header restricts which keys are
    /// tried.
    #[must_use]
    pub fn verify<'k>(&self, keys: impl IntoIterator<Item = &'k PublicKey>) -> Option<&Value> {
        let mut named = keys
            .into_iter()
            .filter(|key| self.key.is_empty() || key.id.is_empty() || key.id == self.key);
        let proved =
            named.any(|key| key.verifies(&self.algorithm, self.signed.as_bytes(), &self.signature));
        proved.then_some(&self.claims)
    }
}

/// The `aud` claim, which is a string or a list of strings.
#[must_use]
pub(crate) fn audiences(claims: &Value) -> Vec<String> {
    match &claims["aud"] {
        Value::String(one) => vec![one.clone()],
        Value::Array(list) => list.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authentication::signer::Signer;
    use serde_json::json;

    #[test]
    fn only_a_valid_signature_is_accepted() {
        let ours = Signer::from_seed(&[1; 32]);
        let other = Signer::from_seed(&[2; 32]);
        let token = ours.sign(&json!({"iss": "me", "sub": "x"}));
        let read = Jwt::read(&token).expect("a token");
        assert_eq!((read.issuer(), read.verify([ours.key()]).is_some()), ("me", true));
        assert!(read.verify([other.key()]).is_none() && read.verify([]).is_none());
        let nameless = PublicKey { id: String::new(), ..other.key().clone() };
        assert!(
            read.verify([&nameless, &PublicKey { id: String::new(), ..ours.key().clone() }])
                .is_some()
        );
        let parts: Vec<&str> = token.split('.').collect();
        let forged = URL_SAFE_NO_PAD.encode(r#"{"iss":"me","sub":"y"}"#);
        let none = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        for bad in [
            format!("{}.{forged}.{}", parts[0], parts[2]),
            format!("{none}.{}.", parts[1]),
            format!("{none}.{}.{}", parts[1], parts[2]),
        ] {
            assert!(
                Jwt::read(&bad).is_none_or(|read| read.verify([ours.key()]).is_none()),
                "{bad}"
            );
        }
        for bad in ["", "..", "a.b.c", "abcdef.0123456789abcdef", &"x".repeat(TOKEN_BYTES_MAX + 1)]
        {
            assert!(Jwt::read(bad).is_none(), "{bad}");
        }
    }

    /// The key and token were generated with OpenSSL.
    #[test]
    fn rs256_is_checked() {
        let key = json!({
            "keys": [{
                "kty": "RSA", "e": "AQAB",
                "n": "n_Foi-LQGX_en1MWOKHMuM01iI3LjYmeWCWSFAlN82gOj8wkwgKTjj0smsqLiYq7hEYE0QI82a\
                      JCoIDwSoEgRSAP6OC94c-pqoDd0Ii-8bJMg3CjFwFVDEBwgALsgM27F1Smghu935y-Vwo4sleX\
                      -zbdd2B_I0wODlkxA6hV1JYIapFq8qzzZnKUPZU-3VHcXSxYVxAF1zT4e80-1pELnjtb_tBk2F\
                      xm8xgifBGX5boVJvigP7xYlh7HV-J3qqqDocWP5wPNFFN0Lqh98hdW8ziiGpkT9Jj071SNp2GM\
                      16HsinypDaPaO81yFKorTpABwCbSyUU1I82urvcja121KQ",
            }]
        });
        let token = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UifQ.\
                     k1zUL3BFOn5_YKaDirDiHvFuKmYNfPTrun6AjC-pAjjugQEi08UM8aqhG6qDLFIYWJt8HNFny2W\
                     Ppby1FTYX6rZO0aiWRiX51ysGVafm2VcZ3JVyC1DtjCQDGwLviFIIFKuNojQQKymOCj1Ux_GY3l\
                     4aUuE4dOqdbTF2ece-vlz7mpBnb8dttP0_gnZ_EWucwj437EJXgSdMkz5xT5jt22N8vioHmtsF3\
                     HT_JQdfBMwVyyPNqZjZchAaqn_emp-TT1i_WlkrqnQQ0pTsXyDzZJy9kBDdgDqK9AEUH3IwIEvm\
                     GttDHzsxD_4sG9aNEf5suWtwHRwe8Z3MlZSQgWCOgg";
        let keys = PublicKey::from_jwks(&key);
        let read = Jwt::read(token).expect("a token");
        assert_eq!(read.verify(&keys).map(|claims| claims["iss"].clone()), Some(json!("joe")));
        assert_eq!(PublicKey::from_jwks(&json!({"keys": [keys[0].to_jwk()]})), keys);
    }
}
