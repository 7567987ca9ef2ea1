//! Writes the commands that Rutter prints for a person to paste into sh, bash or zsh.
//!
//! A tenant chooses names and values, and a recorded cluster may supply any string. Such text must
//! stay one argument, and quotes alone do not ensure that:
//!
//! - A line editor obeys control characters within quotes. Without a UTF-8 locale, it takes other
//!   bytes above ASCII for editing keys. So a command has only printable ASCII.
//! - A terminal cuts a line after 4095 bytes, which would drop a closing quote. So lines are short.
//! - A program takes an argument that begins with `-` for a flag, such as `--server`.
//! - An interactive zsh has no comments, so `note` writes an argument of `:` instead.
//!
//! `console/src/model/shell.ts` does the same for the console. Both are tested with the words in
//! `tools/testing/shell-words.json`.
use serde_json::Value;
use std::fmt::{self, Display};
use std::path::Path;

/// The most characters of a text on one line. Each takes at most four bytes in a command, so this
/// leaves a quarter of a terminal's line to the rest.
const LINE_CHARS_MAX: usize = 750;
/// The most bytes of a word. The longest valid name of most kinds has 253, after that of its kind.
const WORD_BYTES_MAX: usize = 512;

/// One line for a shell. Only text of the program itself can become a flag.
#[derive(Clone, Debug)]
#[must_use]
pub struct Command(String);

impl Command {
    /// `program` may have several words, such as `kubectl rollout restart`.
    pub fn new(program: &'static str) -> Self {
        Self(program.into())
    }

    /// Adds arguments that the program itself supplies, such as flags.
    pub fn flags(self, flags: &[&'static str]) -> Self {
        flags.iter().fold(self, |command, flag| command.add(&quote(flag)))
    }

    /// Adds any text as one argument, as `word` writes it.
    pub fn word(self, text: impl Display) -> Self {
        self.add(&word(&text.to_string()))
    }

    /// Adds `-n NAMESPACE`, unless the namespace is empty.
    pub fn namespace(self, namespace: &str) -> Self {
        if namespace.is_empty() { self } else { self.flags(&["-n"]).word(namespace) }
    }

    /// Adds a path that the user has given.
    pub fn path(self, file: &Path) -> Self {
        self.add(&path(file))
    }

    /// Adds JSON as one argument. A long one continues on further lines.
    pub fn json(self, value: &Value) -> Self {
        // Only strings have other characters than ASCII, and there the escapes mean the same.
        let text: Vec<char> = escape_as_in_json(&value.to_string()).chars().collect();
        let lines = text.chunks(LINE_CHARS_MAX).map(|line| single_quoted(&String::from_iter(line)));
        self.add(&Vec::from_iter(lines).join("\\\n"))
    }

    /// Passes this command's output to `next`.
    pub fn pipe(self, next: &Self) -> Self {
        self.add("|").add(&next.0)
    }

    fn add(mut self, quoted: &str) -> Self {
        self.0.push(' ');
        self.0.push_str(quoted);
        self
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Command> for String {
    fn from(command: Command) -> Self {
        command.0
    }
}

/// Makes foreign text one argument that is no flag.
///
/// Some texts cannot be passed so: those with a leading `-`, a NUL or a final line feed, and very
/// long ones. They get a `%` in that place. No object's name has one, so the command fails, and
/// does not act on another object.
#[must_use]
pub fn word(text: &str) -> String {
    let mut text = text.replace('\0', "%00");
    if text.len() > WORD_BYTES_MAX {
        text.truncate(text.floor_char_boundary(WORD_BYTES_MAX));
        text.push('%');
    }
    if text.starts_with('-') {
        text.replace_range(..1, "%2D");
    }
    if text.ends_with('\n') {
        text.pop();
        text.push_str("%0A");
    }
    if text.is_ascii() { quote(&text) } else { through_printf(&text) }
}

/// Makes the user's own text one argument. It may be a flag, and keeps its letters of any language.
#[must_use]
pub fn quote(text: &str) -> String {
    // zsh replaces `=name` with the path of that program, with an option also after another `=`.
    let names_program = text.starts_with('=') || text.contains("==");
    if !text.is_empty() && text.chars().all(is_plain) && !names_program {
        return text.into();
    }
    // Messages have commands between backticks, so one more would seem to end the command.
    if text.contains(|letter: char| letter.is_control() || letter == '`') {
        return through_printf(text);
    }
    single_quoted(text)
}

/// As `quote`, for a path.
#[must_use]
pub fn path(file: &Path) -> String {
    quote(&file.display().to_string())
}

/// A line of a script that shows `text` and does nothing. The end of a long text is left out.
#[must_use]
pub fn note(text: &str) -> String {
    let mut text = escape_as_in_json(&text.replace('→', "->").replace('…', "..."));
    if text.len() > LINE_CHARS_MAX {
        text.replace_range(LINE_CHARS_MAX.., "...");
    }
    format!(": {}", single_quoted(&text))
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "-_./:=,@+".contains(letter)
}

fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Writes all but plain characters as octal escapes. The shorter `$'\t'` is unknown to dash.
fn through_printf(text: &str) -> String {
    let mut format = String::new();
    for byte in text.bytes() {
        match char::from(byte) {
            '%' => format.push_str("%%"),
            // `printf` would take a leading `-` for a flag of its own.
            letter if is_plain(letter) && (letter != '-' || !format.is_empty()) => {
                format.push(letter);
            }
            _ => format.push_str(&format!("\\{byte:03o}")),
        }
    }
    format!("\"$(printf '{format}')\"")
}

fn escape_as_in_json(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter == ' ' || letter.is_ascii_graphic() {
            escaped.push(letter);
        } else {
            let mut units = [0; 2];
            let units = letter.encode_utf16(&mut units).iter();
            escaped.extend(units.map(|unit| format!("\\u{unit:04x}")));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `cli/tests/scripts/pasted_commands.py` gives the same words to real shells.
    #[test]
    fn words_are_written_as_in_the_table() {
        let table = include_str!("../../../tools/testing/shell-words.json");
        for row in serde_json::from_str::<Vec<Value>>(table).expect("a table") {
            assert_eq!(word(row["text"].as_str().expect("a text")), row["word"]);
        }
    }

    #[test]
    fn no_line_is_as_long_as_a_terminal_allows() {
        let text = "'".repeat(10_000);
        let command = Command::new("printf %s").json(&text.as_str().into()).to_string();
        for written in [command, note(&text), word(&text), word(&"\t".repeat(10_000))] {
            assert!(written.lines().all(|line| line.len() < 3_100), "{written}");
        }
    }
}
