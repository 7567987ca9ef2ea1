//! Tells from the name of a field, a variable or a flag what its value is.

/// A name that has one of these anywhere is that of a password.
const PASSWORDS: [&str; 5] = ["password", "passwd", "passphrase", "passcode", "pwd"];
/// A name that has one of these anywhere is that of another credential.
const CREDENTIAL_PARTS: [&str; 15] = [
    "secret",
    "userkey",
    "token",
    "credential",
    "apikey",
    "accesskey",
    "privatekey",
    "connectionstring",
    "authorization",
    "cookie",
    "keytab",
    "keystore",
    "kubeconfig",
    "license",
    "userdata",
];
/// These count only as whole words, because `author` and `ping` have them too.
const CREDENTIAL_WORDS: [&str; 13] = [
    "bearer",
    "login",
    "dsn",
    "jwt",
    "otp",
    "totp",
    "pat",
    "pin",
    "psk",
    "sas",
    "seed",
    "hmac",
    "community",
];
/// Many programs join words without a capital, as in `requirepass` and `sharedkey`.
const PASSWORD_ENDINGS: [&str; 2] = ["pass", "pw"];
const CREDENTIAL_ENDINGS: [&str; 7] = ["key", "keys", "auth", "cred", "creds", "salt", "pepper"];
/// These have such an ending by chance.
const ORDINARY_WORDS: [&str; 5] = ["bypass", "compass", "monkey", "turkey", "valkey"];
/// A name that ends with one of these may map users to their passwords.
const ACCOUNT_WORDS: [&str; 4] = ["users", "accounts", "logins", "admins"];
/// A name that ends with one of these says where or how a credential is kept, as `secretName` does.
const DESCRIBING_WORDS: [&str; 18] = [
    "name",
    "names",
    "namespace",
    "ref",
    "refs",
    "from",
    "selector",
    "path",
    "file",
    "type",
    "mode",
    "method",
    "policy",
    "class",
    "length",
    "size",
    "ttl",
    "seconds",
];
/// Before `key`, these name a label or a public key.
const PUBLIC_KEYS: [&str; 4] = ["topologykey", "labelkey", "publickey", "partitionkey"];
/// A name that ends with one of these holds what is passed to a program.
const SETTING_WORDS: [&str; 17] = [
    "env",
    "envs",
    "environment",
    "vars",
    "variables",
    "arg",
    "args",
    "arguments",
    "flags",
    "opts",
    "command",
    "commands",
    "cmd",
    "entrypoint",
    "script",
    "headers",
    "data",
];
const MESSAGE_WORDS: [&str; 7] =
    ["message", "messages", "msg", "error", "errors", "reason", "description"];

/// A name in lower case, divided at its separators and where a capital begins a word.
pub(super) struct NameWords {
    words: Vec<String>,
    joined: String,
}

impl NameWords {
    /// The domain of a label or an annotation does not count.
    pub(super) fn of(name: &str) -> Self {
        let name = name.rsplit('/').next().unwrap_or(name);
        let letters = Vec::from_iter(name.chars());
        let mut words = vec![String::new()];
        for (at, letter) in letters.iter().enumerate() {
            let follows_small = at > 0 && letters[at - 1].is_lowercase();
            let precedes_small = letters.get(at + 1).is_some_and(|next| next.is_lowercase());
            let begins_word = letter.is_uppercase() && (follows_small || precedes_small);
            if begins_word || !letter.is_alphabetic() {
                words.push(String::new());
            }
            if letter.is_alphabetic() {
                words.last_mut().expect("there is a word").extend(letter.to_lowercase());
            }
        }
        words.retain(|word| !word.is_empty());
        Self { joined: words.concat(), words }
    }

    pub(super) fn is_password(&self) -> bool {
        let has_word = self.has_part(&PASSWORDS) || self.has_ending(&PASSWORD_ENDINGS);
        has_word && !self.ends_with(&DESCRIBING_WORDS)
    }

    pub(super) fn is_credential(&self) -> bool {
        let has_word = self.has_word(&CREDENTIAL_WORDS) || self.has_ending(&CREDENTIAL_ENDINGS);
        let has_word = has_word && !self.has_part(&PUBLIC_KEYS);
        let is_named = has_word || self.has_part(&CREDENTIAL_PARTS);
        self.is_password() || is_named && !self.ends_with(&DESCRIBING_WORDS)
    }

    /// Stricter than `is_credential`, for labels and sentences, where `key` and `auth` are common.
    pub(super) fn is_surely_credential(&self) -> bool {
        self.is_password() || CREDENTIAL_PARTS.iter().any(|part| self.joined.ends_with(part))
    }

    pub(super) fn is_setting(&self) -> bool {
        self.ends_with(&SETTING_WORDS)
    }

    pub(super) fn is_accounts(&self) -> bool {
        self.ends_with(&ACCOUNT_WORDS)
    }

    pub(super) fn is_image(&self) -> bool {
        self.ends_with(&["image", "images"]) || self.joined.ends_with("imagename")
    }

    pub(super) fn is_uid(&self) -> bool {
        self.ends_with(&["uid", "uids"])
    }

    pub(super) fn is_message(&self) -> bool {
        self.ends_with(&MESSAGE_WORDS)
    }

    /// Whether the field names another object, as `secretKeyRef` and `valueFrom` do.
    pub(super) fn is_reference(&self) -> bool {
        self.words.len() > 1 && self.ends_with(&["ref", "refs", "from"])
    }

    fn has_part(&self, parts: &[&str]) -> bool {
        parts.iter().any(|part| self.joined.contains(part))
    }

    fn has_word(&self, words: &[&str]) -> bool {
        self.words.iter().any(|word| words.contains(&word.as_str()))
    }

    fn has_ending(&self, endings: &[&str]) -> bool {
        let mut words = self.words.iter().filter(|word| !ORDINARY_WORDS.contains(&word.as_str()));
        words.any(|word| endings.iter().any(|ending| word.ends_with(ending)))
    }

    fn ends_with(&self, words: &[&str]) -> bool {
        self.words.last().is_some_and(|last| words.contains(&last.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::NameWords;

    #[test]
    fn a_credential_is_recognised_in_each_spelling() {
        for name in "adminPassword PGPASSWORD db_pass rootPW --api-key APIKey tls.key basicAuth \
            example.com/token clientSecret sentryDSN connection-string requirepass masterauth \
            rootpw sharedkey pepper azurestorageaccountkey"
            .split_whitespace()
        {
            assert!(NameWords::of(name).is_credential(), "{name}");
        }
        for name in "author bypass keyboard mapping secretName passwordFile tokenTTL secretKeyRef \
            topologyKey publicKey token.example.com/team"
            .split_whitespace()
        {
            assert!(!NameWords::of(name).is_credential(), "{name}");
        }
    }
}
