//! Finds the errors in a container's output.
//!
//! Programs write free text, so these rules can err. They are chosen to err towards silence: a
//! missed error only weakens a verdict, but a line that is wrongly taken for an error can raise a
//! false alarm, or prove an innocent change.
use crate::limits::{
    WHY_ERROR_WINDOW, WHY_OUTPUT_LINES, WHY_QUOTED_LINES, WHY_REPEATED_ERRORS, WHY_REPORT_DELAY,
    WHY_SENTENCE_BYTES_MAX, WHY_SUMMARY_BYTES_MAX, WHY_SURVIVED_RUN,
};
use crate::why::text::{has_any, prefix, shorten};
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A word that ends with one of these reports an error, as `KeyError` does.
const ERROR_WORDS: &str = "error|fatal|failed|failure|panic|panicked|exception|traceback|emerg\
    |critical|refused|denied|forbidden|unauthorized|cannot|can't|unable";
const ERROR_PHRASES: &str = "could not|no space left|too many open files|status=50|\"status\":50";
/// Servers print these as errors, although only a client has misbehaved or left.
const FAULTS_OF_CLIENTS: &str = "tls handshake error from|favicon.ico|client closed\
    |failed (2: no such file or directory), client";
/// These report an error only in the last line of a container that fails.
const LAST_WORDS: &str = "invalid|illegal|unknown|unrecognized|unsupported|unexpected|bad|wrong\
    |missing|must|required|expired|exceeds|not";
const CONNECTION_FAILURES: &str = "connection refused|econnrefused|etimedout|timed out|i/o timeout\
    |unreachable|no route to host|connection reset|lost the connection|lost connection\
    |connection lost|can't connect|cannot connect|could not connect|cannot reach\
    |failed to connect|unable to connect|connection failed|deadline exceeded|dial tcp";
const LOOKUP_FAILURES: &str = "no such host|bad address|name resolution|service not known\
    |resolve host|host not found|translate host|unknownhost|enotfound|eai_again|: lookup ";
const LOGIN_FAILURES: &str = "authentication failed|wrong password|invalid password|bad password\
    |access denied for|wrongpass|invalid credentials|bad credentials|login failed";
/// The fields of a structured line that say what has happened. The others are its context.
const MESSAGE_FIELDS: [&str; 6] = ["msg", "message", "err", "error", "reason", "exception"];

/// The last lines of one run, oldest first.
pub(super) struct ContainerOutput<'o> {
    lines: Vec<OutputLine<'o>>,
}

#[derive(Clone, Copy)]
struct OutputLine<'o> {
    /// By the node's clock. A client may send lines without times.
    time: Option<Millis>,
    text: &'o str,
}

/// The messages that describe one failure.
#[derive(Clone, Default)]
pub(super) struct Complaint {
    pub(super) lines: Vec<String>,
}

/// The errors that a container has reported while it was ready.
pub(super) struct ReadyErrors {
    pub(super) complaint: Complaint,
    pub(super) count: usize,
    pub(super) since: Millis,
    /// The container was ready for a while without these errors.
    pub(super) are_new: bool,
    /// They go on, and are new and many, or make up most of the output.
    pub(super) are_failure: bool,
}

impl<'o> ContainerOutput<'o> {
    pub(super) fn parse(text: &'o str) -> Self {
        let mut lines = Vec::new();
        for line in text.lines().rev().take(WHY_OUTPUT_LINES) {
            let line = prefix(line, WHY_SENTENCE_BYTES_MAX);
            let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
            let time = Millis::parse(first);
            lines.push(OutputLine { time, text: if time.is_some() { rest } else { line } });
        }
        lines.reverse();
        Self { lines }
    }

    /// The errors of a run that failed at the moment `failed`.
    pub(super) fn complaint(&self, failed: Millis) -> Complaint {
        let mut errors: Vec<_> =
            self.lines.iter().copied().filter(|line| is_error(line.text)).collect();
        let mut last_words = self.lines.iter().rev().filter(|line| !is_farewell(line.text));
        errors.extend(last_words.next().filter(|line| has_last_words(line.text)));

        // The run has lived with the errors that it reported long before. They count only if it
        // has no other, and has repeated them to its end.
        let is_early =
            |line: &OutputLine<'_>| line.time.is_some_and(|time| time < failed - WHY_REPORT_DELAY);
        let early: BTreeSet<_> = errors.iter().copied().filter(is_early).map(shape).collect();
        if errors.iter().any(|line| !early.contains(&shape(*line))) {
            errors.retain(|line| !early.contains(&shape(*line)));
        } else {
            errors.retain(|line| line.time.is_none_or(|time| time >= failed - WHY_ERROR_WINDOW));
        }
        Complaint::of(&errors)
    }

    /// The errors since the moment `ready`. Earlier ones are the retries of a start.
    pub(super) fn errors_while_ready(&self, ready: Millis, now: Millis) -> Option<ReadyErrors> {
        let time = |line: &OutputLine<'_>| line.time.unwrap_or(now);
        let lines: Vec<_> = self.lines.iter().copied().filter(|line| time(line) >= ready).collect();
        let mut errors: Vec<_> = lines.iter().copied().filter(|line| is_error(line.text)).collect();
        let are_most = 2 * errors.len() >= lines.len();

        // A full page says nothing about the time before its first line.
        let is_cut = lines.len() == WHY_OUTPUT_LINES;
        let seen_from = if is_cut { time(lines.first()?) } else { ready };
        let mut first_seen = BTreeMap::new();
        for line in &errors {
            first_seen.entry(shape(*line)).or_insert(time(line));
        }
        // A rare error is also absent for a while, so the silence before it must be longer than
        // twice the usual pause between the errors.
        let pause = now.since(time(errors.first()?)) / u32::try_from(errors.len()).ok()?;
        let silence = WHY_SURVIVED_RUN.max(2 * pause);
        let is_new = |line: &OutputLine<'_>| first_seen[&shape(*line)].since(seen_from) >= silence;
        let are_new = errors.iter().any(is_new);
        if are_new && !are_most {
            errors.retain(is_new);
        }

        let recent = errors.iter().filter(|line| now.since(time(line)) < WHY_ERROR_WINDOW).count();
        // The mistakes of single clients cause errors on any day. The ingress proxy draws the line
        // at a fifth of the requests too.
        let since = time(errors.first()?);
        let are_many = 5 * errors.len() >= lines.iter().filter(|line| time(line) >= since).count();
        let last = time(errors.last()?);
        let has_recovered = lines.last().is_some_and(|line| !is_error(line.text))
            && now.since(last) > WHY_REPORT_DELAY.max(2 * pause);
        Some(ReadyErrors {
            complaint: Complaint::of(&errors),
            count: errors.len(),
            since,
            are_new,
            are_failure: recent >= WHY_REPEATED_ERRORS
                && !has_recovered
                && ((are_new && are_many) || are_most),
        })
    }

    /// The messages that the container has begun to repeat lately. A program may report trouble in
    /// words that these rules do not know.
    pub(super) fn quote_new(&self, ready: Millis) -> Vec<String> {
        let seen_from = self.lines.first().and_then(|first| first.time).unwrap_or(ready).max(ready);
        let mut by_shape: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for line in &self.lines {
            by_shape.entry(shape(*line)).or_default().push(line);
        }
        let new = by_shape.values().filter(|lines| {
            lines.len() >= WHY_REPEATED_ERRORS && lines[0].time > Some(seen_from + WHY_REPORT_DELAY)
        });
        quote(new.map(|lines| lines[0].text))
    }

    /// The lines to show if none of them is an error.
    pub(super) fn quote_end(&self) -> Vec<String> {
        quote(self.lines.iter().map(|line| line.text))
    }
}

impl Complaint {
    /// Keeps the last line of each shape.
    fn of(errors: &[OutputLine<'_>]) -> Self {
        let mut seen = BTreeSet::new();
        let distinct = errors.iter().rev().filter(|line| seen.insert(shape(**line)));
        let mut lines: Vec<String> = distinct.map(|line| line.text.into()).collect();
        lines.reverse();
        Self { lines }
    }

    pub(super) fn text(&self) -> String {
        self.lines.join("\n")
    }

    /// The program has gone on after its earlier errors, so only this one can prove a cause.
    pub(super) fn last_error(&self) -> Option<&String> {
        self.lines.iter().rfind(|line| !is_farewell(line) && status_of(line).is_none())
    }

    /// The last error without the context that a program adds to each line, such as `release=v2`.
    pub(super) fn last_message(&self) -> String {
        self.last_error().map(|line| without_context(line)).unwrap_or_default()
    }

    pub(super) fn quote(&self) -> Vec<String> {
        quote(self.lines.iter().map(String::as_str))
    }

    /// The lines about a server that cannot be found or does not answer.
    pub(super) fn connection_failures(&self) -> impl Iterator<Item = &String> {
        self.lines.iter().filter(|line| is_connection_failure(line))
    }

    pub(super) fn is_about_connection(&self) -> bool {
        self.connection_failures().next().is_some()
    }

    pub(super) fn is_about_lookup(&self) -> bool {
        has_any(&self.text(), LOOKUP_FAILURES)
    }

    pub(super) fn is_about_login(&self) -> bool {
        has_any(&self.text(), LOGIN_FAILURES)
    }

    /// Whether it has the words with which the API server refuses a request.
    pub(super) fn is_about_rights(&self) -> bool {
        has_any(&self.text(), "forbidden|unauthorized")
    }
}

fn quote<'l>(lines: impl DoubleEndedIterator<Item = &'l str>) -> Vec<String> {
    let last = lines.rev().filter(|line| !line.trim().is_empty()).take(WHY_QUOTED_LINES);
    let mut quoted: Vec<_> =
        last.map(|line| shorten(&line.replace('\t', "  "), 2 * WHY_SUMMARY_BYTES_MAX)).collect();
    quoted.reverse();
    quoted
}

/// What stays the same when a program repeats a message with other times, counts and ids.
fn shape(line: OutputLine<'_>) -> Vec<String> {
    let mut words = words(line.text);
    words.retain(|word| !word.contains(|letter: char| letter.is_ascii_digit()));
    words
}

/// In lowercase. A path stays one word, so that `GET /error` has no error.
fn words(line: &str) -> Vec<String> {
    let parts = line.split(|letter: char| !letter.is_alphanumeric() && !"'_/".contains(letter));
    parts.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// Whether the line only announces the end, as in `fatal: exiting`.
fn is_farewell(line: &str) -> bool {
    let announces = has_any(line, "exit|abort|shutting down|giving up|failed to start");
    line.trim().is_empty() || (announces && shape(OutputLine { time: None, text: line }).len() <= 4)
}

/// The status in a line of an access log. The rest of that line has whatever words a client chose.
fn status_of(line: &str) -> Option<u16> {
    let parts: Vec<_> = line.split_whitespace().map(|part| part.trim_matches('"')).collect();
    let is_method = |part| matches!(part, "GET" | "HEAD" | "POST" | "PUT" | "PATCH" | "DELETE");
    let request =
        parts.windows(2).position(|pair| is_method(pair[0]) && pair[1].starts_with('/'))?;
    let status = match parts[request + 2..] {
        [version, status, ..] if version.starts_with("HTTP/") => status,
        [status, ..] => status,
        // Gin prints a table, with the status in its second column.
        [] => line.split('|').nth(1)?.trim(),
    };
    status.parse().ok()
}

pub(super) fn is_connection_failure(line: &str) -> bool {
    // The clients of databases also say "failed to connect" when the server has answered.
    let has_answer = has_any(line, "sqlstate|failed: fatal") || has_any(line, LOGIN_FAILURES);
    !has_answer && (has_any(line, CONNECTION_FAILURES) || has_any(line, LOOKUP_FAILURES))
}

/// Whether the program itself has given the line a level below `error`.
fn has_low_level(line: &str) -> bool {
    let is_low =
        |word: &str| matches!(word, "trace" | "debug" | "info" | "notice" | "warn" | "warning");
    // The level is among the first words after the time, and before any word of an error.
    let words = shape(OutputLine { time: None, text: line });
    let head = words.iter().take(4).take_while(|word| !is_error_word(word));
    head.take_while(|word| !is_last_word(word)).any(|word| is_low(word))
}

fn is_error_word(word: &str) -> bool {
    !word.contains(['/', '_']) && ERROR_WORDS.split('|').any(|ending| word.ends_with(ending))
}

fn is_last_word(word: &str) -> bool {
    LAST_WORDS.split('|').any(|known| known == word)
}

fn is_error(line: &str) -> bool {
    if let Some(status) = status_of(line) {
        return status >= 500;
    }
    // Many clients only warn while they retry a connection.
    if has_low_level(line) {
        return has_any(line, "warn") && is_connection_failure(line);
    }
    // The indented lines of a stack trace would push its first line out of the answer.
    if line.starts_with("  ") || line.starts_with('\t') || has_any(line, FAULTS_OF_CLIENTS) {
        return false;
    }
    // JSON may have a space after the name of a field.
    let line = line.replace("\": ", "\":");
    // A list of the settings may have `LOG_LEVEL=error` or `ON_PANIC=fatal`.
    let is_setting = |part: &&str| {
        part.split_once('=').is_some_and(|(name, _)| {
            name.contains(['_', '?']) || name.starts_with(char::is_uppercase)
        })
    };
    let parts: Vec<_> = line.split(' ').filter(|part| !is_setting(part)).collect();
    let line = parts.join(" ").to_lowercase();
    words(&line).iter().any(|word| is_error_word(word) && !is_negated(&line, word))
        || has_any(&line, ERROR_PHRASES)
        || has_any(&line, LOGIN_FAILURES)
        || is_connection_failure(&line)
}

/// Whether a lowercase line only says that there is no error, as `0 failed` and `error=nil` do.
fn is_negated(line: &str, word: &str) -> bool {
    let parts: Vec<_> = line.split([' ', ',', '(', ')', '{', '}']).collect();
    let is_counted = parts.windows(2).any(|pair| match *pair {
        ["0" | "no" | "without", next] => next.trim_end_matches('.') == word,
        [name, "0"] => name.strip_suffix(':') == Some(word),
        _ => false,
    });
    let mut fields = parts.iter().filter_map(|part| part.split_once(['=', ':']));
    is_counted
        || fields.any(|(name, value)| {
            name.trim_matches('"') == word
                && matches!(value, "0" | "nil" | "<nil>" | "null" | "none" | "false" | "\"\"")
        })
}

fn has_last_words(line: &str) -> bool {
    !has_low_level(line)
        && status_of(line).is_none()
        && words(line).iter().any(|word| is_last_word(word))
}

fn without_context(line: &str) -> String {
    if let Ok(Value::Object(fields)) = serde_json::from_str(line) {
        let texts = MESSAGE_FIELDS.iter().filter_map(|name| fields.get(*name)?.as_str());
        return texts.collect::<Vec<_>>().join(" ");
    }
    let mut is_quoted = false;
    let parts = line.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ' ' && !is_quoted
    });
    parts.filter(|part| !is_context(part)).collect::<Vec<_>>().join(" ")
}

/// Such as `[v2]` or `release=v2`. A name in capitals is a variable that the message is about.
fn is_context(part: &str) -> bool {
    let is_field = part.split_once('=').is_some_and(|(name, _)| {
        name.starts_with(char::is_lowercase) && !MESSAGE_FIELDS.contains(&name)
    });
    is_field || (part.starts_with('[') && part.trim_end_matches(':').ends_with(']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_lines_are_no_errors() {
        for line in [
            "no jobs in queue",
            "GET /logo.png 304 Not Modified",
            "GET /error 200",
            "GET /pay 200 500 ms",
            r#""GET /jobs?state=failed HTTP/1.1" 200 5"#,
            r#"{"status": 200, "error": null}"#,
            "http: TLS handshake error from 10.0.0.1:4711: EOF",
            "starting with LOG_LEVEL=error",
            "synced 12 items, 0 failed",
            "done failed=0 error=<nil>",
            "trying to connect to db",
            "cache lookup took 3ms",
            "2027-01-15 08:00:00 INFO retry after failure succeeded",
            r#"{"level":"warn","msg":"cannot use the old flag"}"#,
        ] {
            assert!(!is_error(line), "{line}");
        }
        for line in [
            "ERROR checkout: nil pointer in basket",
            "KeyError: 'PORT'",
            "12 items, 10 failed",
            "GET /pay 500 3.120 ms - 21",
            r#"[GIN] 2027/01/03 - 03:00:00 | 500 |  1.2ms | 10.0.0.1 | GET "/pay""#,
            r#"{"path": "/pay", "status": 500}"#,
            "WARN dial tcp 192.0.2.1:5432: connection refused",
            "error: unknown level debug",
            r#"10.0.0.1 "GET / HTTP/1.1" 502 17"#,
            "dial tcp 192.0.2.1:5432: i/o timeout",
        ] {
            assert!(is_error(line), "{line}");
        }
    }

    #[test]
    fn the_context_of_a_line_is_no_part_of_its_message() {
        for line in [
            r#"level=error release=v2 banner="big v2" msg="bad POOL=0""#,
            r#"{"release": "v2", "msg": "bad POOL=0"}"#,
            "[v2] bad POOL=0",
        ] {
            let message = without_context(line);
            assert!(message.contains("bad POOL=0") && !message.contains("v2"), "{message}");
        }
    }
}
