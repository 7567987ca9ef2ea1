//! Removes credentials from the text of an error or a log line.
//!
//! A reader of a file with credentials names the line and the field, and never quotes its input.
//! This module is for the text that Rutter does not write itself: a server's answer, which may
//! repeat what the server was sent, and a value that a user has put into the wrong place.
//!
//! Only a whole credential is searched for. A tenant chooses a part of many messages, such as the
//! name of an image, and could guess a password piece by piece if a piece were hidden too.
//!
//! ```
//! use model::redaction::KnownCredentials;
//!
//! let mut sent = KnownCredentials::default();
//! sent.add("hunter2");
//! assert_eq!(sent.redact("wrong password hunter2"), "wrong password ***");
//! assert_eq!(sent.redact("https://ann:other@a.test is down"), "https://***@a.test is down");
//! ```
use std::collections::BTreeSet;
use std::ops::Range;

/// Stands in the place of a credential.
pub const REDACTED: &str = "***";

/// A shorter credential is hidden only where it is a word of its own, because it may be a part of
/// any other word by chance.
pub const DISTINCT_BYTES_MIN: usize = 8;

/// The longest credential that is recognised. A key of RSA with 8,192 bits has 8,600 bytes in a
/// kubeconfig.
const CREDENTIAL_BYTES_MAX: usize = 16 * 1_024;

/// How a credential of a well-known form begins, and the function that finds its secret part. That
/// function gets the text after the beginning.
const FORMS: [(&str, fn(&str) -> Option<Range<usize>>); 8] = [
    ("://", login_of_url),
    ("PRIVATE KEY-----", body_of_key),
    // `-----BEGIN` in Base64, as in a kubeconfig or a Secret.
    ("LS0tLS1CRUdJTi", encoded_word),
    ("rutter.node.", secret_of_join_token),
    ("rutter.member.", secret_of_join_token),
    // `{"` in Base64, with which a JSON Web Token begins.
    ("eyJ", web_token),
    ("Basic ", encoded_word),
    ("Bearer ", encoded_word),
];

/// Credentials that a text must not repeat, such as those that a request has sent.
#[derive(Clone, Default)]
pub struct KnownCredentials(BTreeSet<String>);

impl KnownCredentials {
    /// Returns an empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self(BTreeSet::new())
    }

    /// Adds a password, a token or the value of a header.
    pub fn add(&mut self, credential: &str) {
        // A server may repeat a header without its scheme, and Base64 without its padding.
        let schemes = ["Basic ", "Bearer "];
        let bare = schemes.iter().find_map(|scheme| credential.strip_prefix(scheme));
        let bare = bare.unwrap_or(credential).trim().trim_end_matches('=');
        if !bare.is_empty() {
            self.0.insert(bare.to_owned());
            for quoted in [format!("{bare:?}"), serde_json::Value::from(bare).to_string()] {
                self.0.insert(quoted[1..quoted.len() - 1].to_owned());
            }
        }
    }

    /// Returns `text` without these credentials, and without those that [`redact`] recognises.
    #[must_use]
    pub fn redact(&self, text: &str) -> String {
        let mut secrets = recognise(text);
        for credential in &self.0 {
            for (start, _) in text.match_indices(credential) {
                let end = start + credential.len();
                let is_within_word = text[..start].ends_with(char::is_alphanumeric)
                    || text[end..].starts_with(char::is_alphanumeric);
                if credential.len() >= DISTINCT_BYTES_MIN || !is_within_word {
                    secrets.push(start..end);
                }
            }
        }
        replace(text, secrets)
    }
}

/// Returns `text` without the credentials that their form gives away: the login of a URL, a private
/// key, a join token, a JSON Web Token, and the value of an `Authorization` header.
#[must_use]
pub fn redact(text: &str) -> String {
    replace(text, recognise(text))
}

/// Returns a URL without its login and its query, in which some servers expect a token.
#[must_use]
pub fn redact_url(url: &str) -> String {
    let start = url.find("://").map_or(0, |at| at + "://".len());
    let login = url[start..].rfind('@').map(|at| start..start + at);
    let query = url.find('?').map(|at| at + 1..url.len());
    replace(url, login.into_iter().chain(query).collect())
}

fn recognise(text: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    for (beginning, find_secret) in FORMS {
        let mut searched = 0;
        while let Some(found) = text[searched..].find(beginning) {
            searched += found + beginning.len();
            if let Some(secret) = find_secret(prefix(&text[searched..])) {
                secrets.push(searched + secret.start..searched + secret.end);
                searched += secret.end;
            }
        }
    }
    secrets
}

/// The start of `text` that can belong to one credential. The limit keeps the work linear if a text
/// repeats a beginning many times.
fn prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(CREDENTIAL_BYTES_MAX)]
}

/// Puts one mark in the place of each secret, or of several that overlap.
fn replace(text: &str, mut secrets: Vec<Range<usize>>) -> String {
    secrets.sort_by_key(|secret| secret.start);
    let mut redacted = String::with_capacity(text.len());
    let mut copied = 0;
    for secret in secrets {
        if secret.start >= copied {
            redacted += &text[copied..secret.start];
            redacted += REDACTED;
        }
        copied = copied.max(secret.end);
    }
    redacted + &text[copied..]
}

fn login_of_url(rest: &str) -> Option<Range<usize>> {
    let url = rest.split(|letter: char| letter.is_whitespace() || letter == '"').next()?;
    let authority = url.split('/').next()?;
    // A password may have a slash. Its start then stands where a port would.
    let after_host = authority.rsplit_once(']').map_or(authority, |(_, after)| after);
    let port = after_host.split_once(':').map_or("", |(_, port)| port);
    let has_password = !port.bytes().all(|byte| byte.is_ascii_digit());
    let end = authority.rfind('@').or_else(|| if has_password { url.rfind('@') } else { None })?;
    Some(0..end)
}

/// The text up to the key's last line. Its line breaks may be lost or escaped.
fn body_of_key(rest: &str) -> Option<Range<usize>> {
    let is_in_body = |letter: char| is_encoded(letter) || letter.is_whitespace() || letter == '\\';
    let body = rest.split(|letter| !is_in_body(letter)).next()?.split("-----").next()?;
    // The last line ends like the first, and the words of a message may follow it.
    body.split_whitespace().next().filter(|line| is_random(line))?;
    // In JSON, a backslash at the end belongs to a quotation mark.
    Some(0..body.trim_end_matches('\\').len())
}

/// The id, with which a token begins, is not secret.
fn secret_of_join_token(rest: &str) -> Option<Range<usize>> {
    let token = word(rest);
    let (id, secret) = token.split_once('.')?;
    (id.len() == 6 && !secret.is_empty()).then_some(id.len() + 1..token.len())
}

fn web_token(rest: &str) -> Option<Range<usize>> {
    let token = word(rest);
    token.contains(".eyJ").then_some(0..token.len())
}

fn encoded_word(rest: &str) -> Option<Range<usize>> {
    let word = word(rest);
    is_random(word).then_some(0..word.len())
}

/// The Base64 at the start of `text`, with the dots between its parts.
fn word(text: &str) -> &str {
    let end = text.find(|letter| !is_encoded(letter) && letter != '.').unwrap_or(text.len());
    text[..end].trim_end_matches('.')
}

fn is_encoded(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '+' | '/' | '=' | '-' | '_')
}

/// Tells Base64 from a word of a sentence, as in "Basic authentication".
fn is_random(word: &str) -> bool {
    let is_unusual = |byte: u8| byte.is_ascii_digit() || byte.is_ascii_uppercase();
    word.len() >= DISTINCT_BYTES_MIN && word.bytes().skip(1).any(is_unusual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_of_a_known_form_is_hidden() {
        for (text, expected) in [
            ("at https://ann:pw@a.test/b: refused", "at https://***@a.test/b: refused"),
            ("http://ann:p/w@a.test", "http://***@a.test"),
            ("socks5://tok@[::1]:1", "socks5://***@[::1]:1"),
            ("'rutter.node.abc123.c2Vj-_.17.cGlu'.", "'rutter.node.abc123.***'."),
            ("eyJhbGci.eyJzdWIi.c2ln: no such file", "eyJ***: no such file"),
            ("got Basic YW5uOnB3MTIz, é", "got Basic ***, é"),
            ("LS0tLS1CRUdJTiBQUklWQVRF= is no file", "LS0tLS1CRUdJTi*** is no file"),
            (
                "-----BEGIN PRIVATE KEY-----\\nMIGHAgEA\\nb+/=\\n-----END PRIVATE KEY----- is bad",
                "-----BEGIN PRIVATE KEY-----***-----END PRIVATE KEY----- is bad",
            ),
            ("EC PRIVATE KEY----- MIGHAgEA b+/: cut", "EC PRIVATE KEY-----***: cut"),
        ] {
            assert_eq!(redact(text), expected);
        }
    }

    #[test]
    fn a_text_without_a_credential_stays_as_it_is() {
        for text in [
            "https://a.test:5000/v2/a@sha256:0123 and ann@a.test",
            "https://[::1]:5000/a@b",
            "Basic Authentication needs a Bearer token",
            "it is not of the form rutter.ROLE.ID.SECRET.EXPIRY.PIN, see rutter.node.example.com",
            "the monkeyJumps.over",
        ] {
            assert_eq!(redact(text), text);
        }
    }

    #[test]
    fn a_known_credential_is_hidden_only_as_a_whole() {
        let mut known = KnownCredentials::new();
        for credential in ["", "no", "long \"password\"", "Basic YTpi=="] {
            known.add(credential);
        }
        for (text, expected) in [
            ("no is not known", "*** is not known"),
            ("along \"password\"s, long \"pass", "a***s, long \"pass"),
            (r#"{"a": "long \"password\""}"#, r#"{"a": "***"}"#),
            ("[YTpi]", "[***]"),
        ] {
            assert_eq!(known.redact(text), expected);
        }
    }

    #[test]
    fn a_url_loses_its_login_and_its_query() {
        assert_eq!(redact_url("https://a:1/b@c/d?e=f"), "https://***@c/d?***");
        assert_eq!(redact_url("https://a/b?c=d@e"), "https://***");
        assert_eq!(redact_url("https://a/b"), "https://a/b");
    }
}
