//! Prints the results of commands, as text, JSON or YAML.
use crate::escape::{escape, escape_except};
use crate::failure::{Failure, Output};
use api::format::shell;
use rt::IgnoreError as _;
use serde_json::{Value, json};
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether this process prints a script for a shell.
static PRINTS_SCRIPT: AtomicBool = AtomicBool::new(false);
/// Whether the command has worked on input that may lack a part.
static IS_INPUT_INCOMPLETE: AtomicBool = AtomicBool::new(false);

/// A JSON field as escaped text; `-` if it is missing.
pub fn field(value: &Value, name: &str) -> String {
    match &value[name] {
        Value::String(text) => escape(text),
        Value::Null => "-".into(),
        other => other.to_string(),
    }
}

/// Formats rows as aligned columns of escaped text.
pub fn columns(rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| escape(cell)).collect()).collect();
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(String::len).max().unwrap_or(0)
    };
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..count).map(width).collect();
    // A width in a format string must fit into 16 bits, but a cell can be as long as an object.
    let line = |row: &Vec<String>| {
        let mut line = String::new();
        let mut padding = 0;
        for (cell, width) in row.iter().zip(&widths) {
            line.extend(std::iter::repeat_n(' ', padding));
            line += cell;
            padding = width - cell.chars().count() + 2;
        }
        line.trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Prints `value` as a line of JSON, as a YAML document, or as formatted by `text`.
pub fn print(output: Output, value: &Value, text: impl Fn(&Value) -> String) {
    match output {
        Output::Json => write(output, &format!("{value}\n")),
        Output::Yaml => {
            // JSON is YAML too.
            let yaml = api::codec::yaml::print(value).unwrap_or_else(|_| format!("{value}\n"));
            write(output, &format!("---\n{yaml}"));
        }
        Output::Text => write(output, &text(value)),
    }
}

impl Failure {
    /// Prints it to standard error: one line of text, or one JSON object.
    pub(crate) fn print(&self, program: &str, output: Output) {
        match output {
            // The command's result has said it.
            _ if self.what.is_empty() => {}
            Output::Text | Output::Yaml => remark(&format!("{program}: {self}")),
            Output::Json => eprintln!("{}", json!({"error": self.what, "next": self.next})),
        }
    }
}

/// Prints a line beside the result, on standard error.
pub(crate) fn remark(text: &str) {
    let line = escape(text);
    if PRINTS_SCRIPT.load(Relaxed) {
        eprintln!("{}", shell::note(&omit_quoted_arguments(&line)));
    } else {
        eprintln!("{line}");
    }
}

/// Like `remark`, for a part of the input that is missing. The command goes on, and then fails.
pub(crate) fn remark_missing_input(text: &str) {
    IS_INPUT_INCOMPLETE.store(true, Relaxed);
    remark(text);
}

/// Fails after `remark_missing_input`.
pub(crate) fn require_whole_input() -> Result<(), Failure> {
    if IS_INPUT_INCOMPLETE.load(Relaxed) {
        return Err(Failure::incomplete(
            "the last changes may be missing",
            "use another member's log",
        ));
    }
    Ok(())
}

/// Cuts each command between backticks before its first quoted argument. A note would quote that
/// argument again, and a person who copied the command would leave a quote open in the shell.
fn omit_quoted_arguments(message: &str) -> String {
    let mut pieces = Vec::new();
    for piece in message.split('`') {
        let is_command = piece.starts_with("rutter ") || piece.starts_with("kubectl ");
        match piece.split_once(['\'', '"']) {
            Some((start, _)) if is_command => pieces.push(format!("{start}...")),
            _ => pieces.push(piece.to_owned()),
        }
    }
    pieces.join("`")
}

/// Makes later remarks and failures harmless in a shell. They may name a tenant's object, and a
/// person who copies a script from the terminal copies standard error too.
pub(crate) fn begin_script() {
    PRINTS_SCRIPT.store(true, Relaxed);
}

/// Asks a question, and fails unless the answer on standard input is yes.
pub(crate) fn confirm(question: &str) -> Result<(), Failure> {
    write(Output::Text, &format!("{question} [y/N] "));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).ignore_error("an answer that cannot be read is no");
    if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(Failure::new("nothing was changed", "answer y, or add --yes"))
}

/// Writes to standard output, with all control characters escaped except line feed and tab. On a
/// closed pipe (`rutter log | head`) the process exits silently; on any other error it exits with a
/// failure.
///
/// SIGPIPE stays ignored, because a closed connection would otherwise kill a benchmark.
pub fn write(output: Output, text: &str) {
    let text = escape_except(text, &['\n', '\t']);
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            let failure =
                Failure::new(format!("standard output: {error}"), "redirect it to a writable file");
            failure.print("rutter", output);
            std::process::exit(failure.code.into());
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn control_characters_are_escaped_and_json_stays_valid() {
        let hostile = "\u{e9}\n\r\u{1b}[2J\u{9b}\u{202e}";
        let escaped = "\u{e9}\\n\\u000d\\u001b[2J\\u009b\\u202e";
        assert_eq!(super::columns(&[vec![hostile.to_owned()]]), format!("{escaped}\n"));
        let json = super::escape(&serde_json::json!(hostile).to_string());
        assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), hostile);
        assert!(!crate::failure::Failure::new(hostile, "").to_string().contains('\u{1b}'));
    }

    #[test]
    fn a_cell_may_be_longer_than_a_format_width() {
        let long = "a".repeat(70_000);
        let rows = [vec![long.clone(), long.clone()], vec!["b".to_owned(), "c".to_owned()]];
        let gap = " ".repeat(70_001);
        assert_eq!(super::columns(&rows), format!("{long}  {long}\nb{gap}c\n"));
    }

    #[test]
    fn columns_align() {
        let rows =
            [vec!["NAME".to_owned(), "A".to_owned()], vec!["m1".to_owned(), "longer".to_owned()]];
        assert_eq!(super::columns(&rows), "NAME  A\nm1    longer\n");
    }
}
