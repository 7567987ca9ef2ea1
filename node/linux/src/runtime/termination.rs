//! The termination message of a container (`state.terminated.message`): the end of the file that it
//! may write, else of its log.
use crate::limits::{
    TERMINATION_LOG_BYTES, TERMINATION_LOG_LINES, TERMINATION_LOG_RECORD_MAX,
    TERMINATION_MESSAGE_BYTES,
};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// `log`: read if `file` is empty; only for a container that failed and has the policy
/// `FallbackToLogsOnError`.
pub(super) fn message(file: &Path, log: Option<&Path>) -> String {
    let written = read_tail(file, TERMINATION_MESSAGE_BYTES).unwrap_or_default();
    match log {
        Some(log) if written.is_empty() => log_tail(log),
        _ => String::from_utf8_lossy(&written).into_owned(),
    }
}

fn read_tail(path: &Path, bytes_max: usize) -> std::io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(bytes_max as u64)))?;
    let mut bytes = Vec::new();
    file.take(bytes_max as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The text of the log's last lines. Records are those of the CRI: `STAMP STREAM TAG TEXT`.
fn log_tail(log: &Path) -> String {
    let bytes =
        read_tail(log, TERMINATION_LOG_BYTES + TERMINATION_LOG_LINES * TERMINATION_LOG_RECORD_MAX)
            .unwrap_or_default();
    let mut lines: Vec<Vec<u8>> = Vec::new();
    let mut open = false;
    for record in bytes.split_inclusive(|byte| *byte == b'\n') {
        let mut parts = record.splitn(4, |byte| *byte == b' ');
        let (text, whole) = match (parts.nth(2), parts.next()) {
            (Some(tag @ (b"F" | b"P")), Some(text)) => (text, tag == b"F"),
            // The first record may have lost its beginning.
            _ => (record, true),
        };
        let text = if whole { text } else { text.strip_suffix(b"\n").unwrap_or(text) };
        match lines.last_mut() {
            Some(line) if open => line.extend_from_slice(text),
            _ => lines.push(text.to_vec()),
        }
        open = !whole;
    }
    let text = lines[lines.len().saturating_sub(TERMINATION_LOG_LINES)..].concat();
    String::from_utf8_lossy(&text[text.len().saturating_sub(TERMINATION_LOG_BYTES)..]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn termination_message_keeps_the_end_of_a_long_text() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("file");
        let log = dir.path().join("log");
        let messages = |written: &str, logged: &str| {
            std::fs::write(&file, written).expect("writes");
            std::fs::write(&log, logged).expect("writes");
            (message(&file, None), message(&file, Some(&log)))
        };
        let record =
            |tag: &str, text: &str| format!("2026-12-19T00:00:00.000000000Z stderr {tag} {text}\n");
        let long = format!("begin{}", "x".repeat(TERMINATION_MESSAGE_BYTES));
        assert_eq!(messages(&long, "").0, "x".repeat(TERMINATION_MESSAGE_BYTES));
        assert_eq!(messages("word", &record("F", "other")), ("word".into(), "word".into()));
        let pieces = [record("F", "first"), record("P", "a "), record("F", "b")].concat();
        assert_eq!(messages("", &pieces), (String::new(), "first\na b\n".into()));
        let many: String = (0..200).map(|number| record("F", &number.to_string())).collect();
        let (_, text) = messages("", &many);
        assert_eq!(
            (text.lines().count(), text.lines().next()),
            (TERMINATION_LOG_LINES, Some("120"))
        );
        let (_, text) = messages("", &record("F", &"é".repeat(8_000)));
        assert!(text.len() <= TERMINATION_LOG_BYTES + 4 && text.ends_with("é\n"), "{text}");
    }
}
