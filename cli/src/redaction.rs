//! Keeps a credential out of the errors of a command if the user has put it into the wrong place,
//! such as a token in the place of a path or of an address.
//!
//! Any error may repeat any argument, so no reader of a flag can be relied on. Instead, each
//! failure and each log line loses those parts of the process's arguments that look like
//! credentials. Other text is not judged by its looks, because ids and hashes look the same.
use model::redaction::{DISTINCT_BYTES_MIN, KnownCredentials};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::LazyLock;

/// The variables that name a file, a server or a choice, and that errors repeat.
const VARIABLES: [&str; 9] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "http_proxy",
    "https_proxy",
    "KUBECONFIG",
    "RUTTER_KUBELET_DIR",
    "RUTTER_LOG_FORMAT",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
];
/// 120 random bits in Base64. Generated tokens and keys are longer, and few names are.
const RANDOM_LETTERS_MIN: usize = 20;

/// Like the command line, they belong to the whole process.
static SUSPECTS: LazyLock<Mutex<KnownCredentials>> = LazyLock::new(|| {
    let mut suspects = KnownCredentials::new();
    let variables = VARIABLES.into_iter().filter_map(std::env::var_os);
    for argument in std::env::args_os().skip(1).chain(variables) {
        add_suspects(&mut suspects, &argument.to_string_lossy());
    }
    Mutex::new(suspects)
});

/// Returns `text` without the arguments that look like credentials, and without all credentials of
/// a well-known form.
pub(crate) fn redact(text: &str) -> String {
    SUSPECTS.lock().redact(text)
}

/// Treats a text from a configuration file like an argument of the process.
pub(crate) fn note_argument(argument: &str) {
    add_suspects(&mut SUSPECTS.lock(), argument);
}

/// Hides a word that the command has no place for, unless it looks like a flag, a name or a path.
/// Other programs take a password or a token there, and it need not look random.
pub(crate) fn note_stray_word(word: &str) {
    let is_in_name = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '.' | '/');
    let is_harmless = word.starts_with('-') || word.chars().all(is_in_name) || is_path(word);
    if !is_harmless && word.len() >= DISTINCT_BYTES_MIN {
        SUSPECTS.lock().add(word);
    }
}

fn add_suspects(suspects: &mut KnownCredentials, argument: &str) {
    let value = match argument.split_once('=') {
        Some((flag, value)) if flag.starts_with("--") => value,
        _ => argument,
    };
    if is_path(value) {
        return;
    }

    let mut parts = Vec::from_iter(login(value));
    let is_content_of_file = value.trim().contains('\n') || value.starts_with('{');
    if is_content_of_file || (parts.is_empty() && model::redaction::redact(value) != value) {
        parts.push(value);
    }
    let is_in_word = |letter: char| letter.is_ascii_alphanumeric() || "+/_-".contains(letter);
    for word in value.split(|letter| !is_in_word(letter)) {
        if looks_random(word) && !value.contains(&format!("sha256:{word}")) {
            parts.push(word);
            // An error may take it for `KIND/NAME` or `HOST/PATH`, and repeat only one piece.
            parts.extend(word.split('/').filter(|piece| piece.len() >= DISTINCT_BYTES_MIN));
        }
    }
    for part in parts {
        suspects.add(part);
        // Kinds and hosts are repeated in lower case.
        suspects.add(&part.to_lowercase());
    }
}

/// The `USER:PASSWORD` of an address or a URL.
fn login(value: &str) -> Option<&str> {
    let after_scheme = value.split_once("://").map(|(_, rest)| rest);
    if let Some((login, host)) = after_scheme.unwrap_or(value).rsplit_once('@') {
        let is_image = host.starts_with("sha256:");
        return (login.contains(':') && !is_image).then_some(login);
    }

    // A URL may be cut off before its host, as a shell or YAML does at some signs of a password.
    let authority = after_scheme?.split('/').next()?;
    let (_, port) = authority.rsplit_once(':')?;
    let is_port = port.ends_with(']') || port.bytes().all(|byte| byte.is_ascii_digit());
    (!is_port).then_some(authority)
}

/// Whether `value` begins with a file or directory that exists. Base64 may have slashes too, also
/// at its start, but the name before or after the first one does not exist.
fn is_path(value: &str) -> bool {
    let start = value.trim_start_matches('/');
    let end = start.find('/').map_or(value.len(), |at| value.len() - start.len() + at);
    Path::new(&value[..end]).exists()
}

/// Hexadecimal digits run on without a dash. Base64 has both cases, which no object's name has.
fn looks_random(word: &str) -> bool {
    let has = |text: &str, is_of_class: fn(&u8) -> bool| text.as_bytes().iter().any(is_of_class);
    let is_long = |text: &str| text.len() >= RANDOM_LETTERS_MIN && has(text, u8::is_ascii_digit);
    let has_both_cases = has(word, u8::is_ascii_lowercase) && has(word, u8::is_ascii_uppercase);
    if has_both_cases && is_long(word) {
        return true;
    }
    // `configmap/NAME` names an object, whose name may end with a hash.
    let mut runs = word.split(['-', '_']);
    !word.contains('/') && runs.any(|run| is_long(run) && has(run, u8::is_ascii_alphabetic))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repeated(argument: &str) -> String {
        let mut suspects = KnownCredentials::new();
        add_suspects(&mut suspects, argument);
        suspects.redact(argument)
    }

    #[test]
    fn an_argument_that_looks_like_a_credential_is_not_repeated() {
        for (argument, expected) in [
            ("--join=0123456789abcdef0123456789abcdef", "--join=***"),
            ("/q3Zk+8/PmAa1bXc9Tr0LwYs7Hn2=", "***="),
            ("K10abc::server:0123456789abcdef01234567", "K10abc::server:***"),
            ("ann:hunter2@a.test", "***@a.test"),
            ("https://ann:hunter2", "https://***"),
            ("kind: Config\ntoken: hunter2\n", "***\n"),
        ] {
            assert_eq!(repeated(argument), expected);
        }
    }

    #[test]
    fn names_paths_and_digests_are_repeated() {
        for argument in [
            "web-frontend-7d9f8c6b5-x2x4z",
            "pvc-3f2b8c1e-7a4d-4e9b-b1c2-0d5e6f7a8b9c",
            "configmap/web-0123456789abcdef01234567",
            "app:1@sha256:0123456789abcdef0123456789abcdef",
            "--dir=/tmp/MyProductionCluster2027/missing",
            "https://[::1]/a",
            "./MyProductionCluster2027",
            "2027-01-09T16:51:50Z",
            "99999999999999999999999",
        ] {
            assert_eq!(repeated(argument), argument);
        }
    }
}
