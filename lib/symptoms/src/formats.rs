//! Reads the level and the HTTP status of one line, in the formats of common programs.
//!
//! A line may have been cut, so no format needs its end.
#[cfg(test)]
mod tests;

use crate::words::is_error_word;

/// How grave a program calls a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Also `trace`.
    Debug,
    /// The other levels below a warning.
    Info,
    /// The program goes on.
    Warning,
    /// Also `fatal` and `panic`.
    Error,
}

/// The names of fields in JSON and logfmt, in lowercase and without a prefix such as `log.`.
const LEVEL_FIELDS: [&str; 8] =
    ["level", "lvl", "severity", "levelname", "loglevel", "severity_text", "severitytext", "@l"];
const STATUS_FIELDS: [&str; 6] =
    ["status", "statuscode", "status_code", "response_code", "downstreamstatus", "http_status"];
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
/// A time, a zone and a thread may come before the level of a line of text.
const LEVEL_POSITION_MAX: usize = 3;

/// What a line says in its format. It has neither field if the format is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LineFields {
    pub(crate) level: Option<Level>,
    pub(crate) status: Option<u16>,
}

pub(crate) fn read(line: &str) -> LineFields {
    if line.starts_with("{\"") || line.starts_with("{ \"") {
        return of_fields(json_fields(line));
    }
    let fields = of_fields(line.split(' ').filter_map(|part| part.split_once('=')));
    LineFields {
        level: klog_level(line).or_else(|| text_level(line)).or(fields.level),
        status: access_status(line).or(fields.status),
    }
}

/// Each name at any depth, with the text that follows its colon.
fn json_fields(line: &str) -> impl Iterator<Item = (&str, &str)> {
    line.match_indices("\":").filter_map(|(end, _)| {
        let name = line[..end].rsplit_once('"')?.1;
        Some((name, line[end + 2..].trim_start()))
    })
}

/// The first field of each meaning counts.
fn of_fields<'l>(fields: impl Iterator<Item = (&'l str, &'l str)>) -> LineFields {
    let mut found = LineFields::default();
    for (name, rest) in fields {
        // A name in capitals is a variable that the message is about.
        if name.len() > 2 && !name.contains(char::is_lowercase) {
            continue;
        }
        let name = name.rsplit('.').next().unwrap_or(name);
        let is_among = |names: &[&str]| names.iter().any(|own| name.eq_ignore_ascii_case(own));
        let mut parts =
            rest.trim_start_matches('"').split(|letter: char| !letter.is_alphanumeric());
        let value = parts.next().unwrap_or_default();
        if found.level.is_none() && is_among(&LEVEL_FIELDS) {
            found.level = value.parse().ok().map_or_else(|| named_level(value), numbered_level);
        } else if found.status.is_none() && is_among(&STATUS_FIELDS) {
            found.status = status(value);
        }
    }
    found
}

/// Pino and Bunyan count from 10 for `trace` to 60 for `fatal`. Smaller numbers have opposite
/// meanings in syslog and in other libraries.
fn numbered_level(number: u32) -> Option<Level> {
    match number {
        10..30 => Some(Level::Debug),
        30..40 => Some(Level::Info),
        40..50 => Some(Level::Warning),
        50..=60 => Some(Level::Error),
        _ => None,
    }
}

/// The names of Log4j, Serilog, .NET, `java.util.logging`, syslog and PostgreSQL. The last
/// translates them.
fn named_level(name: &str) -> Option<Level> {
    Some(match &*name.to_lowercase() {
        "trace" | "trce" | "trc" | "verbose" | "vrb" | "debug" | "dbug" | "dbg" | "fine" => {
            Level::Debug
        }
        "info" | "inf" | "information" | "notice" | "note" | "log" | "detail" | "hint"
        | "statement" | "context" => Level::Info,
        "warn" | "warning" | "wrn" | "warnung" | "attention" => Level::Warning,
        "error" | "err" | "eror" | "fail" | "severe" | "fatal" | "ftl" | "crit" | "critical"
        | "alert" | "emerg" | "emergency" | "panic" | "dpanic" | "erreur" | "fehler" | "errore"
        | "erro" | "ошибка" => Level::Error,
        _ => return None,
    })
}

/// As in `E0109 06:00:00.000000`.
fn klog_level(line: &str) -> Option<Level> {
    let [letter, date @ .., b' '] = line.as_bytes().get(..6)? else { return None };
    match letter {
        _ if !date.iter().all(u8::is_ascii_digit) => None,
        b'I' => Some(Level::Info),
        b'W' => Some(Level::Warning),
        b'E' | b'F' => Some(Level::Error),
        _ => None,
    }
}

/// A level is among the first words. These are words of sentences too, so it must stand out.
fn text_level(line: &str) -> Option<Level> {
    let pieces = line.split_inclusive([' ', '\t', ':', ']', '|', ')', '>']);
    let words =
        pieces.map(|piece| (piece.trim_matches(|letter: char| !letter.is_alphanumeric()), piece));
    let words = words.filter(|(word, _)| !word.is_empty() && !word.contains(char::is_numeric));
    for (position, (word, piece)) in words.take(LEVEL_POSITION_MAX).enumerate() {
        let is_delimited = piece.ends_with([':', ']', '|', '\t']);
        let stands_out = !word.contains(char::is_lowercase) || (position == 0 && is_delimited);
        let is_usual = matches!(word, "debug" | "info" | "warn" | "warning") && position == 0;
        match named_level(word) {
            Some(level) if stands_out || is_usual => return Some(level),
            _ if is_error_word(&word.to_lowercase()) => return None,
            _ => {}
        }
    }
    None
}

/// The status in a line of an access log. The rest of that line has whatever words a client chose.
fn access_status(line: &str) -> Option<u16> {
    let parts = Vec::from_iter(line.split_whitespace().map(|part| part.trim_matches('"')));
    let is_request = |pair: &[&str]| METHODS.contains(&pair[0]) && pair[1].contains('/');
    let Some(request) = parts.windows(2).position(is_request) else {
        // Rails ends a request with `Completed 500 Internal Server Error`.
        return status(parts.windows(2).find(|pair| pair[0] == "Completed")?[1]);
    };
    let before = &parts[..request];
    let after = &parts[request + 2..];
    let following = after.iter().find(|part| !part.starts_with("HTTP/") && **part != "-");
    // HAProxy has the status after its five timers, and Gin between two bars.
    let is_mark = |part: &str| part == "|" || part.matches('/').count() == 4;
    let preceding =
        || before.windows(2).filter(|pair| is_mark(pair[0])).find_map(|pair| status(pair[1]));
    following.and_then(|part| status(part)).or_else(preceding)
}

fn status(text: &str) -> Option<u16> {
    text.parse().ok().filter(|status| (100..600).contains(status))
}
