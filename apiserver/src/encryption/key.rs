//! One key, and how it seals the fields of a Secret.
//!
//! A field becomes the base64 of nonce, ciphertext and tag of AES-256-GCM. The Secret's namespace
//! and name and the field's path are the associated data. The nonce is an HMAC of these and the
//! value, so an unchanged value keeps its ciphertext and a write without a change stays one.
use api::format::base64::{decode, encode};
use api::kinds::core::service_account::{ACCOUNT_NAME, ACCOUNT_UID};
use data_encoding::HEXLOWER;
use model::object::key::Key;
use model::object::{Body, BodyError, raw};
use model::reserved_names::{JOIN_TOKEN_HASH, JOIN_TOKEN_PREFIX, SEALED_WITH};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use serde_json::Value;

/// The maps whose values are sealed. Tools such as `kubectl apply` copy values into annotations.
const DATA: &str = "/data";
const ANNOTATIONS: &str = "/metadata/annotations";

pub struct EncryptionKey {
    id: String,
    secret: Vec<u8>,
    cipher: LessSafeKey,
    nonces: hmac::Key,
}

impl EncryptionKey {
    /// Returns a new key of 32 random bytes.
    #[must_use]
    pub fn generate() -> Self {
        Self::new((0..4).flat_map(|_| rt::random().to_le_bytes()).collect())
    }

    /// Reads the base64 of 16, 24 or 32 bytes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        decode(text).filter(|secret| matches!(secret.len(), 16 | 24 | 32)).map(Self::new)
    }

    fn new(secret: Vec<u8>) -> Self {
        let root = hmac::Key::new(HMAC_SHA256, &secret);
        let derive = |purpose: &str| hmac::sign(&root, purpose.as_bytes());
        let cipher = UnboundKey::new(&AES_256_GCM, derive("rutter cipher").as_ref());
        let id = derive("rutter id");
        Self {
            id: HEXLOWER.encode(&id.as_ref()[..8]),
            cipher: LessSafeKey::new(cipher.expect("the HMAC has 32 bytes")),
            nonces: hmac::Key::new(HMAC_SHA256, derive("rutter nonce").as_ref()),
            secret,
        }
    }

    /// A public name that follows from the key, so two keys of the same name in a file differ.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The text that `parse` reads.
    #[must_use]
    pub fn secret(&self) -> String {
        encode(&self.secret)
    }

    /// Seals the plain Secret at `key`.
    ///
    /// # Errors
    /// If the result is too large.
    pub fn seal(&self, key: &Key, plain: &Body) -> Result<Body, BodyError> {
        let mut secret = model::json::value(&plain.text).ok_or(BodyError::NotAnObject)?;
        let sealed = replace_fields(key, &mut secret, |map, context, text| {
            let mut bytes = if map == DATA { decode(text)? } else { text.as_bytes().to_vec() };
            let mut digest = hmac::Context::with_key(&self.nonces);
            for part in [&(context.len() as u64).to_le_bytes(), context, &bytes] {
                digest.update(part);
            }
            let nonce = *digest.sign().as_ref().first_chunk::<NONCE_LEN>()?;
            let unique = Nonce::assume_unique_for_key(nonce);
            self.cipher.seal_in_place_append_tag(unique, Aad::from(context), &mut bytes).ok()?;
            Some(encode(&[&nonce[..], &bytes].concat()))
        });
        sealed.ok_or(BodyError::NotAnObject)?;
        secret[SEALED_WITH] = self.id().into();
        Ok(Body { identity: plain.identity, ..Body::new(&secret, (*plain.facet).clone())? })
    }

    /// Returns `None` if this key did not seal the Secret at `key`.
    pub(crate) fn open(&self, key: &Key, mut secret: Value) -> Option<Value> {
        secret.as_object_mut()?.remove(SEALED_WITH);
        replace_fields(key, &mut secret, |map, context, text| {
            let mut bytes = decode(text)?;
            let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let plain = self.cipher.open_in_place(nonce, Aad::from(context), sealed).ok()?;
            if map == DATA { Some(encode(plain)) } else { String::from_utf8(plain.to_vec()).ok() }
        })?;
        Some(secret)
    }
}

/// Whether the Secret with this JSON is a join token. It stays plain: it holds only a hash, and a
/// member without keys must be able to check it.
#[must_use]
pub fn is_exempt(key: &Key, json: &[u8]) -> bool {
    is_token(key) && raw::get(json, &["data", JOIN_TOKEN_HASH]).is_some()
}

/// Empties the sealed fields of a Secret whose key is lost.
pub fn erase(key: &Key, secret: &mut Value) {
    replace_fields(key, secret, |_, _, _| Some(String::new()));
    if let Some(fields) = secret.as_object_mut() {
        fields.remove(SEALED_WITH);
    }
}

/// Whether the Secret has the name of a bootstrap token or a join token.
#[must_use]
pub fn is_token(key: &Key) -> bool {
    &*key.namespace == "kube-system" && key.name.starts_with(JOIN_TOKEN_PREFIX)
}

/// Calls `replace` with the map, the associated data and the text of each field that is sealed.
/// Controllers read the others.
fn replace_fields(
    key: &Key,
    secret: &mut Value,
    replace: impl Fn(&str, &[u8], &str) -> Option<String>,
) -> Option<()> {
    for map in [DATA, ANNOTATIONS] {
        for (name, value) in
            secret.pointer_mut(map).and_then(Value::as_object_mut).into_iter().flatten()
        {
            let stays_plain = match map {
                DATA => name == "expiration" && is_token(key),
                _ => name == ACCOUNT_NAME || name == ACCOUNT_UID,
            };
            if let (Value::String(text), false) = (value, stays_plain) {
                let context = format!("{}/{}{map}/{name}", key.namespace, key.name);
                *text = replace(map, context.as_bytes(), text)?;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn seal(key: &EncryptionKey, name: &str, data: Value) -> (Key, Value, Value) {
        let plain = json!({
            "apiVersion": "v1", "kind": "Secret", "data": data,
            "metadata": {"name": name, "annotations": {"copy": "hunter2", ACCOUNT_NAME: "robot"}},
        });
        let place = Key::new("secrets", "kube-system", name);
        let body = key.seal(&place, &api::kinds::body("secrets", &plain).expect("a body"));
        let sealed = model::json::value(&body.expect("it fits").text).expect("JSON");
        (place, plain, sealed)
    }

    #[test]
    fn a_value_opens_only_with_its_key_and_in_its_place() {
        let key = EncryptionKey::generate();
        let (place, plain, sealed) = seal(&key, "s", json!({"a": "aHVudGVyMg==", "b": ""}));
        assert!(["hunter2", "aHVudGVyMg"].iter().all(|text| !sealed.to_string().contains(text)));
        assert_eq!(key.open(&place, sealed.clone()), Some(plain));

        assert_eq!(EncryptionKey::generate().open(&place, sealed.clone()), None);
        assert_eq!(key.open(&Key::new("secrets", "other", "s"), sealed.clone()), None);
        let mut moved = sealed.clone();
        moved["data"]["b"] = sealed["data"]["a"].clone();
        assert_eq!(key.open(&place, moved), None);
    }

    #[test]
    fn the_fields_that_controllers_read_stay_plain() {
        let key = EncryptionKey::generate();
        let data = json!({"expiration": "MjAzMA=="});
        let (_, _, token) = seal(&key, "bootstrap-token-abcdef", data.clone());
        assert_eq!(token["data"], data);
        assert_eq!(token["metadata"]["annotations"][ACCOUNT_NAME], "robot");
        assert_ne!(seal(&key, "other", data.clone()).2["data"], data);
    }

    /// Stored Secrets depend on these bytes. Python's `cryptography` has computed them.
    #[test]
    fn the_stored_form_does_not_change() {
        let key = EncryptionKey::parse("AAECAwQFBgcICQoLDA0ODw==").expect("16 bytes");
        let (_, _, sealed) = seal(&key, "s", json!({"a": "aHVudGVyMg=="}));
        assert_eq!(sealed[SEALED_WITH], "efef5e179a7af13c");
        assert_eq!(sealed["data"]["a"], "Yh834JLqEiTGOSxKymlWILAfqSOaDL14jiM1si7qpYAW6Q4=");
    }
}
