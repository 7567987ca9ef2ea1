//! What the English words of a message say. Only a line of no known format is judged by them.
//!
//! These rules err towards silence: a missed error only weakens a verdict, but a line that is
//! wrongly taken for one can raise a false alarm, or prove an innocent change.

/// A word that ends with one of these reports an error, as `KeyError` does.
const ERROR_WORDS: &str = "error|fatal|failed|failure|panic|panicked|exception|traceback|emerg\
    |critical|refused|denied|forbidden|unauthorized|cannot|can't|unable";
const ERROR_PHRASES: &str = "could not|no space left|too many open files";
/// Servers print these as errors, although only a client has misbehaved or left.
const FAULTS_OF_CLIENTS: &str = "tls handshake error from|favicon.ico|client closed\
    |failed (2: no such file or directory), client";
const CONNECTION_FAILURES: &str = "connection refused|econnrefused|etimedout|timed out|i/o timeout\
    |unreachable|no route to host|connection reset|lost the connection|lost connection\
    |connection lost|can't connect|cannot connect|could not connect|cannot reach\
    |failed to connect|unable to connect|connection failed|deadline exceeded|dial tcp";
/// How programs say that a name has no address.
pub const LOOKUP_FAILURES: &str = "no such host|bad address|name resolution|service not known\
    |resolve host|host not found|translate host|unknownhost|enotfound|eai_again|: lookup ";
/// How servers refuse a password.
pub const LOGIN_FAILURES: &str = "authentication failed|wrong password|invalid password\
    |bad password|access denied for|wrongpass|invalid credentials|bad credentials|login failed";

/// Whether `text` contains one of the lowercase `phrases`, in any case. A `|` separates them.
#[must_use]
pub fn has_any(text: &str, phrases: &str) -> bool {
    let text = text.to_lowercase();
    phrases.split('|').any(|phrase| text.contains(phrase))
}

/// In lowercase. A path stays one word, so that `GET /error` has no error.
#[must_use]
pub fn words(line: &str) -> Vec<String> {
    let parts = line.split(|letter: char| !letter.is_alphanumeric() && !"'_/".contains(letter));
    parts.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// What stays the same when a program repeats a message with other times, counts and ids.
#[must_use]
pub fn shape(line: &str) -> Vec<String> {
    let mut words = words(line);
    words.retain(|word| !word.contains(|letter: char| letter.is_ascii_digit()));
    words
}

/// Whether a server cannot be found, or does not answer.
#[must_use]
pub fn is_connection_failure(line: &str) -> bool {
    // The clients of databases also say "failed to connect" when the server has answered.
    let has_answer = has_any(line, "sqlstate|failed: fatal") || has_any(line, LOGIN_FAILURES);
    !has_answer && (has_any(line, CONNECTION_FAILURES) || has_any(line, LOOKUP_FAILURES))
}

pub(crate) fn is_fault_of_client(line: &str) -> bool {
    has_any(line, FAULTS_OF_CLIENTS)
}

pub(crate) fn is_error_word(word: &str) -> bool {
    !word.contains(['/', '_']) && ERROR_WORDS.split('|').any(|ending| word.ends_with(ending))
}

pub(crate) fn report_failure(line: &str) -> bool {
    // A list of the settings may have `LOG_LEVEL=error` or `ON_PANIC=fatal`.
    let is_setting = |part: &&str| {
        part.split_once('=').is_some_and(|(name, _)| {
            name.contains(['_', '?']) || name.starts_with(char::is_uppercase)
        })
    };
    let parts: Vec<_> = line.split(' ').filter(|part| !is_setting(part)).collect();
    let line = parts.join(" ").to_lowercase();
    words(&line).iter().any(|word| is_error_word(word) && !is_only_counted(&line, word))
        || has_any(&line, ERROR_PHRASES)
        || has_any(&line, LOGIN_FAILURES)
        || is_connection_failure(&line)
}

/// Whether a lowercase line has the word as a counter or an empty field, as in `0 failed`,
/// `failed=3` and `error=nil`.
fn is_only_counted(line: &str, word: &str) -> bool {
    let parts: Vec<_> = line.split([' ', ',', '(', ')', '{', '}']).collect();
    let is_zero = parts.windows(2).any(|pair| match *pair {
        ["0" | "no" | "without", next] => next.trim_end_matches('.') == word,
        [name, "0"] => name.strip_suffix(':') == Some(word),
        _ => false,
    });
    let mut fields = parts.iter().filter_map(|part| part.split_once(['=', ':']));
    is_zero
        || fields.any(|(name, value)| {
            let is_counter = word == "failed" && value.parse::<u64>().is_ok();
            let is_empty =
                matches!(value, "0" | "nil" | "<nil>" | "null" | "none" | "false" | "\"\"");
            name.trim_matches('"') == word && (is_counter || is_empty)
        })
}
