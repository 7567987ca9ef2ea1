//! Finds private values in free text, such as the message of an Event.
//!
//! A text may quote a value that an object of the history has. Those are collected first. Other
//! credentials are found by their form, such as `password=...` or a long random word.
use super::names::NameWords;
use crate::limits::{
    QUOTED_BYTES_MAX, QUOTED_CREDENTIAL_BYTES_MIN, QUOTED_PART_BYTES_MIN, QUOTED_SETTING_BYTES_MIN,
    RANDOM_BYTES_MIN, UNMISTAKABLE_BYTES_MIN,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::ops::{Bound, Range};

/// Many settings have these values, and Kubernetes' own messages have them as words.
const COMMON_VALUES: [&str; 16] = [
    "true", "false", "none", "null", "default", "debug", "info", "warn", "warning", "error",
    "http", "https", "memory", "failed", "timeout", "ready",
];
/// A probe's Event has its output after one of these.
const PROBE_RESULTS: [&str; 2] = [" probe failed: ", " probe warning: "];
/// How the results begin that the node has written itself.
const NODE_RESULTS: [&str; 7] = [
    "service unhealthy ",
    "HTTP probe failed with statuscode: ",
    "Get \"",
    "dial tcp ",
    "command timed out",
    "no answer within ",
    "timeout: ",
];
/// Clients such as `redis-cli`, `mysql` and `ldapsearch` take a password after one of these.
const PASSWORD_FLAGS: [&str; 4] = ["-a", "-p", "-P", "-w"];

/// How much of a concealed value is searched for in other texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Secrecy {
    /// The whole text, and the credentials in it. Its other words may be those of any object.
    Text,
    /// Also its lines and its unusual words.
    Setting,
    /// Also if it is very short.
    Credential,
}

/// The concealed values of a history, and the names that its export shows anyway.
#[derive(Default)]
pub(super) struct KnownValues {
    private: BTreeSet<String>,
    /// To replace one of these in a text would hide nothing, but tell that a value equals it.
    public: BTreeSet<String>,
    /// The hashes of the added values. Each version of each pod repeats those of its template.
    seen: BTreeSet<([u8; blake3::OUT_LEN], Secrecy)>,
}

impl KnownValues {
    pub(super) fn add_public(&mut self, name: &str) {
        if self.public.contains(name) {
            return;
        }
        self.public.insert(name.into());
        self.public.extend(runs(name, char::is_alphanumeric).map(|word| name[word].to_owned()));
    }

    pub(super) fn add(&mut self, value: &str, secrecy: Secrecy) {
        if !self.seen.insert((blake3::hash(value.as_bytes()).into(), secrecy)) {
            return;
        }
        self.insert(value, secrecy);
        for credential in credentials(value) {
            self.insert(&value[credential], Secrecy::Credential);
        }
        for (_, password) in pairs(value).filter(|(_, password)| is_unusual(password)) {
            self.insert(password, Secrecy::Setting);
        }
        if secrecy == Secrecy::Text {
            return;
        }

        // A parser quotes the line that it rejects, and a program the value of a flag.
        for line in value.lines().filter(|line| line.trim().len() >= UNMISTAKABLE_BYTES_MIN) {
            self.insert(line, Secrecy::Setting);
        }
        for (_, assigned) in value.split_whitespace().filter_map(|word| word.split_once('=')) {
            self.insert(assigned.trim_matches(['"', '\'']), Secrecy::Setting);
        }
        let parts = value.split(|letter: char| {
            letter.is_whitespace() || "\"'`=:;,@/\\&?|()[]{}<>".contains(letter)
        });
        for part in parts.filter(|part| is_unusual(part)) {
            self.insert(part, Secrecy::Setting);
        }
    }

    fn insert(&mut self, value: &str, secrecy: Secrecy) {
        let value = value.trim();
        let bytes_min = match secrecy {
            Secrecy::Credential => QUOTED_CREDENTIAL_BYTES_MIN,
            // Messages are full of ports, counts and codes.
            _ if !value.contains(char::is_alphabetic) => QUOTED_PART_BYTES_MIN,
            _ => QUOTED_SETTING_BYTES_MIN,
        };
        let is_common = COMMON_VALUES.iter().any(|common| common.eq_ignore_ascii_case(value));
        if is_common || !(bytes_min..=QUOTED_BYTES_MAX).contains(&value.len()) {
            return;
        }
        let escaped = Value::from(value).to_string();
        self.private.insert(escaped[1..escaped.len() - 1].into());
        self.private.insert(value.into());
    }

    /// Whether `text` has a concealed value, and is no name.
    pub(super) fn is_quoted_in(&self, text: &str) -> bool {
        !self.public.contains(text) && self.quotes(text).next().is_some()
    }

    /// Returns `text` with a stand-in for each private part, and for the output of a probe.
    pub(super) fn replace(&self, text: &str, stand_in: &dyn Fn(&str) -> String) -> String {
        let random = runs(text, is_ascii_word).filter(|word| is_random(&text[word.clone()]));
        let mut private = Vec::from_iter(random.chain(credentials(text)));
        private.extend(uuids(text));
        private.extend(pairs(text).filter(|(_, password)| is_unusual(password)).map(|it| it.0));
        private.retain(|part| !self.public.contains(&text[part.clone()]));
        private.extend(self.quotes(text).chain(probe_output(text)));
        private.sort_by_key(|part| part.start);

        let mut joined: Vec<Range<usize>> = Vec::new();
        for part in private {
            match joined.last_mut() {
                Some(last) if part.start <= last.end => last.end = last.end.max(part.end),
                _ => joined.push(part),
            }
        }
        let mut replaced = String::new();
        let mut copied = 0;
        for part in joined {
            replaced += &text[copied..part.start];
            copied = part.end;
            replaced += &stand_in(&text[part]);
        }
        model::redaction::redact(&(replaced + &text[copied..]))
    }

    /// The places of the concealed values in `text`. None begins within a word.
    fn quotes<'t>(&'t self, text: &'t str) -> impl Iterator<Item = Range<usize>> + 't {
        let starts = text.char_indices().filter(|(at, _)| !is_within_word(text, *at));
        starts.filter_map(|(at, _)| Some(at..at + self.longest_prefix(&text[at..])?))
    }

    /// The length of the longest concealed value with which `text` begins.
    fn longest_prefix(&self, text: &str) -> Option<usize> {
        let mut limit = &text[..text.floor_char_boundary(2 * QUOTED_BYTES_MAX)];
        while limit.len() >= QUOTED_CREDENTIAL_BYTES_MIN {
            // Each prefix of `limit` sorts before it, so none is longer than what it shares with
            // the nearest value.
            let mut before =
                self.private.range::<str, _>((Bound::Unbounded, Bound::Included(limit)));
            let nearest = before.next_back()?;
            let mut shared = nearest.bytes().zip(limit.bytes()).take_while(|(a, b)| a == b).count();
            if shared == nearest.len() {
                let is_whole = shared >= UNMISTAKABLE_BYTES_MIN || !is_within_word(text, shared);
                if is_whole && !self.public.contains(nearest) {
                    return Some(shared);
                }
                shared -= 1;
            }
            limit = &limit[..limit.floor_char_boundary(shared)];
        }
        None
    }
}

/// Returns the contents of the literals in a CEL expression that follow `value:`, if it sets
/// variables. The expression stays valid with other contents.
pub(super) fn variable_values(expression: &str) -> Vec<Range<usize>> {
    if !runs(expression, is_ascii_word).any(|word| &expression[word] == "env") {
        return Vec::new();
    }
    let mut found: Vec<Range<usize>> = Vec::new();
    for (at, word) in expression.match_indices("value") {
        let is_in_literal = found.last().is_some_and(|literal| at < literal.end);
        // The name has quotes if it is the key of a map.
        let after_name = expression[at + word.len()..].trim_start_matches(['"', '\'']).trim_start();
        if !is_in_literal && let Some(literal) = after_name.strip_prefix(':') {
            let literal = literal.trim_start();
            let start = expression.len() - literal.len();
            found.extend(string_content(literal).map(|part| start + part.start..start + part.end));
        }
    }
    found
}

/// Returns the content of the CEL string with which `text` begins, unless it is empty.
fn string_content(text: &str) -> Option<Range<usize>> {
    let quoted = text.trim_start_matches(['r', 'R']);
    let is_raw = quoted.len() < text.len();
    let quote = ["\"\"\"", "'''", "\"", "'"].into_iter().find(|quote| quoted.starts_with(quote))?;
    let start = text.len() - quoted.len() + quote.len();

    let mut is_escaped = false;
    for (at, character) in text[start..].char_indices() {
        if !is_escaped && text[start + at..].starts_with(quote) {
            return (at > 0).then_some(start..start + at);
        }
        is_escaped = !is_raw && !is_escaped && character == '\\';
    }
    None
}

/// Whether a string is a single name, number, path or address. Any other may hold a credential:
/// a sentence, a file, a list of options, a login, or a URL with a query or a random part.
pub(super) fn is_plain(text: &str) -> bool {
    let is_phrase = text.contains(char::is_whitespace) && text.contains(char::is_alphabetic);
    let has_random_part = runs(text, is_ascii_word).any(|word| is_random(&text[word]));
    let has_credential =
        has_login(text) || pairs(text).next().is_some() || uuids(text).next().is_some();
    !is_phrase && !has_random_part && !text.contains(['=', '"']) && !has_credential
}

/// Whether a text has only the characters of an image's name and tag, and is no URL.
pub(super) fn is_image(text: &str) -> bool {
    !text.contains("://") && text.chars().all(|it| is_ascii_word(it) || "-_./:".contains(it))
}

pub(super) fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.chars().all(|letter| letter.is_ascii_hexdigit() || letter == '-')
}

/// The places of the UUIDs, which many services use as tokens. Those in the name of a volume, and
/// in brackets after the name of a pod, are uids.
fn uuids(text: &str) -> impl Iterator<Item = Range<usize>> {
    // The first hyphen follows 8 of the 36 characters.
    let places = text.match_indices('-').filter_map(|(at, _)| Some(at.checked_sub(8)?..at + 28));
    places.filter(|place| {
        text.get(place.clone()).is_some_and(is_uuid)
            && !["pvc-", "("].iter().any(|before| text[..place.start].ends_with(before))
    })
}

/// The places of the words that may be `user:password`, each with its password.
fn pairs(text: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    let words = runs(text, |letter| !letter.is_whitespace() && !"\"'`,;^()[]{}".contains(letter));
    words.filter_map(|place| {
        let word = &text[place.clone()];
        let (user, password) = word.split_once(':')?;
        let port = password.split(['/', ':']).next().unwrap_or_default();
        let is_address = port.is_empty()
            || port.parse::<u16>().is_ok()
            || word.split('/').next().is_some_and(|host| host.parse::<Ipv6Addr>().is_ok());
        let version = password.trim_start_matches('v').split_once('.');
        let is_tag = password == "latest"
            || version.is_some_and(|(major, _)| major.parse::<u16>().is_ok())
            || user.contains('/');
        // A time has no other letter than `T`, and `credentials` finds a login before a host.
        let is_user = user.contains(|letter: char| letter.is_alphabetic() && letter != 'T')
            && user != "system"
            && !has_login(word);
        (is_user && !is_address && !is_tag).then_some((place, password))
    })
}

/// Whether the name of an image, or an address, has a user or a password before its host.
pub(super) fn has_login(text: &str) -> bool {
    let login = text.rsplit_once('@').filter(|(_, host)| !host.starts_with("sha"));
    login.is_some_and(|(login, _)| login.contains(':'))
}

fn probe_output(text: &str) -> Option<Range<usize>> {
    let mut start = PROBE_RESULTS.iter().filter_map(|it| Some(text.find(it)? + it.len())).min()?;
    let result = &text[start..];
    if NODE_RESULTS.iter().any(|own| result.starts_with(own)) {
        start += result.find('\n')?;
    }
    (start < text.len()).then_some(start..text.len())
}

/// The places of the passwords in logins, and of the values after the names of credentials.
fn credentials(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for word in runs(text, |letter| !letter.is_whitespace()) {
        let address = &text[word.clone()];
        let login = address.find("://").map_or(0, |at| at + "://".len());
        if let (Some(colon), Some(at)) = (address[login..].find(':'), address.rfind('@'))
            && has_login(address)
            && login + colon + 1 < at
        {
            found.push(word.start + login + colon + 1..word.start + at);
        }
    }

    let mut searched = 0;
    for name in runs(text, |letter| letter.is_alphanumeric() || "-_.".contains(letter)) {
        if name.start >= searched
            && let Some(value) = value_after(&text[name.clone()], &text[name.end..])
        {
            searched = name.end + value.end;
            found.push(name.end + value.start..searched);
        }
    }
    found
}

/// The place in `rest` of the value that follows `name`, if that is a credential.
fn value_after(name: &str, rest: &str) -> Option<Range<usize>> {
    const QUOTES: [char; 3] = ['"', '\'', '\\'];
    let words = NameWords::of(name);
    // `mkdir -p /data` has no password.
    let is_flag = PASSWORD_FLAGS.contains(&name) && !rest.trim_start().starts_with(['/', '-']);
    // Messages about labels and taints have `key=value`.
    if !is_flag && !words.is_credential() || name.eq_ignore_ascii_case("key") {
        return None;
    }

    let unquoted = rest.trim_start_matches(QUOTES);
    let is_name_quoted = unquoted.len() < rest.len();
    let mut value = unquoted.trim_start_matches(' ');
    let separator = value.chars().next().filter(|letter| "=:".contains(*letter));
    value = value.trim_start_matches(['=', ':', '>', ' ']);
    for filler in ["is ", "Basic ", "Bearer "] {
        value = value.strip_prefix(filler).unwrap_or(value);
    }
    let inner = value.trim_start_matches(QUOTES);
    let quote = value[..value.len() - inner.len()].chars().next_back();
    let ends = |letter: char| match quote {
        Some(quote) => letter == quote || letter == '\n',
        None => letter.is_whitespace() || ",;&\"".contains(letter),
    };
    let inner = &inner[..inner.floor_char_boundary(QUOTED_BYTES_MAX)];
    let secret = inner.split(ends).next().unwrap_or(inner).trim_end_matches('\\');

    // In a sentence, a name such as `token` is mostly followed by further words.
    let stands_out = quote.is_some() || is_unusual(secret);
    let is_value = match separator {
        Some('=') => true,
        // Kubernetes begins an error with `volume "password" : `.
        Some(_) if is_name_quoted => stands_out,
        Some(_) => words.is_password() || stands_out,
        // Kubernetes names an object as `secret "db"`.
        None if is_name_quoted || name.eq_ignore_ascii_case("secret") => false,
        None => is_flag || name.starts_with("--") || words.is_surely_credential() && stands_out,
    };
    let start = rest.len() - value.trim_start_matches(QUOTES).len();
    (is_value && !secret.is_empty()).then_some(start..start + secret.len())
}

/// Whether a word is unlike those of a sentence, and unlike the name of a field.
fn is_unusual(word: &str) -> bool {
    let is_usual = |letter: char| letter.is_alphabetic() || "-_.".contains(letter);
    let has_capitals = word.as_bytes().windows(3).any(|run| run.iter().all(u8::is_ascii_uppercase));
    word.len() >= QUOTED_PART_BYTES_MIN
        && word.contains(char::is_alphabetic)
        && (has_capitals || !word.chars().all(is_usual))
}

/// Whether a word looks like a token, or like a password with all three kinds of characters.
fn is_random(word: &str) -> bool {
    let has_both_cases = word.contains(char::is_lowercase) && word.contains(char::is_uppercase);
    let bytes_min = if has_both_cases { UNMISTAKABLE_BYTES_MIN } else { RANDOM_BYTES_MIN };
    word.len() >= bytes_min
        && word.contains(|letter: char| letter.is_ascii_digit())
        && word.contains(char::is_alphabetic)
}

fn is_ascii_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric()
}

fn is_within_word(text: &str, at: usize) -> bool {
    text[..at].ends_with(is_ascii_word) && text[at..].starts_with(is_ascii_word)
}

/// The places of the longest sequences of characters that `belongs` accepts.
fn runs(text: &str, belongs: fn(char) -> bool) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end + text[end..].find(belongs)?;
        end = text[start..].find(|letter| !belongs(letter)).map_or(text.len(), |at| start + at);
        Some(start..end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(text: &str) -> String {
        let mut known = KnownValues::default();
        for value in ["nginx", "8080", "error", "--mode=fästé", "a: b\nlevel: very high"] {
            known.add(value, Secrecy::Setting);
        }
        known.add("postgres://app:swordfish@db/app", Secrecy::Setting);
        known.add("p@ss \"w", Secrecy::Credential);
        known.add("123", Secrecy::Credential);
        known.add_public("nginx:1.27");
        known.replace(text, &|_| "X".into())
    }

    #[test]
    fn quoted_values_and_credentials_are_replaced() {
        for (text, expected) in [
            ("bad mode fästé.", "bad mode X."),
            ("line 2: level: very high", "line 2: X"),
            ("swordfish was refused", "X was refused"),
            (r#"p@ss "w and "p@ss \"w""#, r#"X and "X""#),
            ("123 is not 1234 or 0123", "X is not 1234 or 0123"),
            ("open root:other@tcp(db)/app", "open root:X@tcp(db)/app"),
            ("host=db password=other user=app", "host=db password=X user=app"),
            (r#"{\"apiKey\": \"other\"}"#, r#"{\"apiKey\": \"X\"}"#),
            ("run --token other; PASSWORD 'a b'", "run --token X; PASSWORD 'X'"),
            ("sent ghp_0123456789abcdefABCDEF", "sent ghp_X"),
            ("redis-cli -a other; requirepass=other", "redis-cli -a X; requirepass=X"),
            ("sent admin:Other-17 to db:5432", "sent X to db:5432"),
            ("GET https://a.test/3f2504e0-4f89-41d3-9a0c-0305e82c3301", "GET https://a.test/X"),
            ("tried Sw0rdfish twice", "tried X twice"),
            ("Liveness probe failed: any\nwords", "Liveness probe failed: X"),
            ("Startup probe failed: dial tcp a\nwords", "Startup probe failed: dial tcp aX"),
        ] {
            assert_eq!(replaced(text), expected);
        }
    }

    #[test]
    fn the_messages_of_kubernetes_stay() {
        for text in [
            "Back-off pulling image \"nginx:1.27\": error on port 8080",
            "MountVolume.SetUp failed for volume \"token\" : secret \"db\" not found",
            "couldn't find key password in Secret shop/db",
            "failed to fetch anonymous token: unexpected status",
            "password authentication failed for user \"app\"",
            "0/1 nodes are available: 1 node(s) had untolerated taint {key: value}.",
            "Readiness probe failed: HTTP probe failed with statuscode: 404",
        ] {
            assert_eq!(replaced(text), text);
        }
    }
}
