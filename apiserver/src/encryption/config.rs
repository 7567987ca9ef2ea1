//! Reads and prints Kubernetes' `EncryptionConfiguration`.
use super::applies_to;
use super::key::EncryptionKey;
use api::codec::yaml::{self, YamlError};
use model::redaction::REDACTED;
use serde_json::{Value, json};
use std::sync::Arc;

const API_VERSION: &str = "apiserver.config.k8s.io/v1";
const KIND: &str = "EncryptionConfiguration";

/// Why a configuration cannot be used. No message quotes a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("it is not the YAML of an {KIND} of {API_VERSION}")]
    Malformed,
    #[error("line {line}: {message}")]
    Syntax { line: usize, message: String },
    #[error("it names the resource {0}, but only secrets can be encrypted; remove that resource")]
    Resource(String),
    #[error("the provider {0} is not supported; use aesgcm")]
    Provider(String),
    #[error("the first provider is identity, but Secrets are always encrypted; put aesgcm first")]
    Identity,
    #[error(
        "the secret of key number {0} is not the base64 of 16, 24 or 32 bytes; make one with `head \
         -c 32 /dev/urandom | base64`"
    )]
    Key(usize),
    #[error("it has no key for secrets; add one under the provider aesgcm")]
    NoKey,
}

/// Returns the keys in their order. Those of `aescbc` and `secretbox` are used like those of
/// `aesgcm`, so that the file of another cluster works.
///
/// # Errors
/// If the file has no key, or asks for something that Rutter would not do.
pub fn parse(text: &str) -> Result<Vec<Arc<EncryptionKey>>, ConfigError> {
    let config = yaml::parse_file(text)
        .map_err(|YamlError { line, message, .. }| ConfigError::Syntax { line, message })?
        .value;
    if config["apiVersion"] != API_VERSION || config["kind"] != KIND {
        return Err(ConfigError::Malformed);
    }

    let mut keys = Vec::new();
    for entry in items(&config["resources"])? {
        let resources = items(&entry["resources"])?;
        if let Some(other) = resources.iter().find(|name| !name.as_str().is_some_and(applies_to)) {
            return Err(ConfigError::Resource(shown(other.as_str().unwrap_or_default())));
        }
        for provider in items(&entry["providers"])? {
            for (name, settings) in provider.as_object().ok_or(ConfigError::Malformed)? {
                match name.as_str() {
                    "aesgcm" | "aescbc" | "secretbox" => {}
                    "identity" if keys.is_empty() => return Err(ConfigError::Identity),
                    "identity" => continue,
                    _ => return Err(ConfigError::Provider(shown(name))),
                }
                for key in items(&settings["keys"])? {
                    let parsed = key["secret"].as_str().and_then(EncryptionKey::parse);
                    // A key's name is not shown, because its secret may have been put there.
                    keys.push(parsed.ok_or(ConfigError::Key(keys.len() + 1))?.into());
                }
            }
        }
    }
    if keys.is_empty() { Err(ConfigError::NoKey) } else { Ok(keys) }
}

/// The text that `parse` reads.
#[must_use]
pub fn print(keys: &[Arc<EncryptionKey>]) -> String {
    let keys: Vec<_> =
        keys.iter().map(|key| json!({"name": key.id(), "secret": key.secret()})).collect();
    let config = json!({
        "apiVersion": API_VERSION, "kind": KIND,
        "resources": [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}],
    });
    yaml::print(&config).expect("maps, lists and strings have a YAML form")
}

/// Returns `name` if it has the form of a resource or a provider. The Base64 of a key has another.
fn shown(name: &str) -> String {
    let is_in_name = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '-' | '*');
    let is_name = !name.is_empty() && name.chars().all(is_in_name);
    if is_name { name.to_owned() } else { REDACTED.to_owned() }
}

fn items(list: &Value) -> Result<&Vec<Value>, ConfigError> {
    list.as_array().ok_or(ConfigError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_refused_unless_it_can_be_followed() {
        let read = |resources: &str, providers: &str| {
            let providers = providers.replace("KEY", "{name: a, secret: AAECAwQFBgcICQoLDA0ODw==}");
            let entry = format!("{{resources: [{resources}], providers: [{providers}]}}");
            let text = format!("apiVersion: {API_VERSION}\nkind: {KIND}\nresources: [{entry}]");
            parse(&text).map(|keys| keys.len())
        };
        let aesgcm = "{aesgcm: {keys: [KEY]}}";
        assert_eq!(read("secrets", "{aescbc: {keys: [KEY, KEY]}}, {identity: {}}"), Ok(2));
        assert_eq!(read("secrets, '*.*'", aesgcm), Err(ConfigError::Resource("*.*".into())));
        assert_eq!(read("secrets", "{identity: {}}"), Err(ConfigError::Identity));
        assert_eq!(read("secrets", "{kms: {}}"), Err(ConfigError::Provider("kms".into())));
        assert_eq!(read("secrets", ""), Err(ConfigError::NoKey));
        assert!(matches!(read("secrets", "{"), Err(ConfigError::Syntax { line: 3, .. })));
        let short = "{aesgcm: {keys: [{name: b, secret: YQ==}]}}";
        assert_eq!(read("secrets", short), Err(ConfigError::Key(1)));
    }

    #[test]
    fn printed_keys_read_back() {
        let key = Arc::new(EncryptionKey::generate());
        let read = parse(&print(std::slice::from_ref(&key))).expect("it is valid");
        assert_eq!(read[0].id(), key.id());
    }
}
