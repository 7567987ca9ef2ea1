//! Says why a document is refused, in a user's words. A document may have passwords, also as keys
//! and anchors, so no message repeats any of its text.
use libyaml_safer::Mark;

/// Why a document is refused. The caller adds the name of the file.
#[derive(Clone, Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct YamlError {
    /// The cause and its remedy.
    pub message: String,
    /// The line in the text, from 1.
    pub line: usize,
    pub cause: YamlCause,
    /// The limit, if it is one that several documents share.
    pub(in crate::codec) shared_limit: Option<Limit>,
}

/// The kind of a [`YamlError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YamlCause {
    /// The text is no YAML, or has no form in JSON.
    Syntax,
    /// The document is too large or too deep.
    Limit,
    /// A field does not fit the struct that [`super::decode()`] fills.
    Field,
}

/// A limit that all documents of an input share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    JsonBytes,
    MemoryBytes,
}

pub(super) const UNKNOWN_ESCAPE: &str = "a backslash within double quotes begins no known escape; \
    write two backslashes, or use single quotes";

impl YamlError {
    pub(in crate::codec) fn new(cause: YamlCause, line: usize, message: impl Into<String>) -> Self {
        Self { message: message.into(), line, cause, shared_limit: None }
    }

    pub(in crate::codec) fn syntax(line: usize, message: impl Into<String>) -> Self {
        Self::new(YamlCause::Syntax, line, message)
    }

    /// Explains an error of the parser in `text`.
    pub(super) fn of_parser(error: &libyaml_safer::Error, text: &str) -> Self {
        let Some(found) = error.problem_mark() else {
            // The text is valid UTF-8, so the only error without a position is this one.
            let before = text.split(is_forbidden).next().unwrap_or_default();
            let message = "there is an invisible control character; remove it, or save the file \
                as UTF-8";
            return Self::syntax(before.matches('\n').count() + 1, message);
        };
        let begun = error.context_mark().unwrap_or(found);
        let rest = usize::try_from(found.index).ok().and_then(|index| text.get(index..));
        let rest = rest.unwrap_or_default();

        // The parser's problems are constants, and are all that tells its errors apart.
        let (place, message) = match error.problem() {
            "found unexpected end of stream" | "found unexpected document indicator" => {
                (begun, "a quoted text begins here and does not end; add the closing quote")
            }
            "could not find expected ':'" => {
                (begun, "this line has no key; write `key: value`, or correct the indentation")
            }
            "did not find expected ',' or ']'" => (
                begun,
                "a list with `[` lacks a comma or its `]`; put a value that has one of `?[]{}` in \
                 quotes",
            ),
            "did not find expected ',' or '}'" => (
                begun,
                "a map with `{` lacks a comma or its `}`; put a value that has one of `?[]{}` in \
                 quotes",
            ),
            problem => (found, explain(problem, rest)),
        };
        // For the parser, the end of the text is on a line of its own.
        let last_line = text.lines().count();
        let line = line_of(place);
        Self::syntax(if rest.is_empty() { line.min(last_line) } else { line }, message)
    }
}

/// Returns the line of a position, from 1.
pub(super) fn line_of(mark: Mark) -> usize {
    usize::try_from(mark.line).expect("a text in memory has fewer lines than addresses") + 1
}

/// Returns the message for a problem that the parser has found at the start of `rest`.
fn explain(problem: &str, rest: &str) -> &'static str {
    const TAB: &str = "a tab indents this line; use spaces";
    match problem {
        "found a tab character that violates indentation"
        | "found a tab character where an indentation space is expected" => TAB,
        "found character that cannot start any token" if rest.starts_with('\t') => TAB,
        "found character that cannot start any token" => {
            "a value begins with a character that YAML reserves; put the value in quotes"
        }
        "mapping values are not allowed in this context" | "found unexpected ':'" => {
            "a colon is within a value; put the value in quotes, or correct the indentation"
        }
        "block sequence entries are not allowed in this context" => {
            "a list cannot begin here; begin it on a new line, or put the value in quotes"
        }
        "mapping keys are not allowed in this context" => {
            "a value begins with `?`; put it in quotes"
        }
        "did not find expected key" => {
            "a key is expected here; correct the indentation, or put the whole value in quotes"
        }
        "did not find expected '-' indicator" => {
            "an item of the list is expected here; add its `-`, or correct the indentation"
        }
        "did not find expected node content" => {
            "a value is missing; look for a surplus comma, or a bracket that is not closed"
        }
        "found unknown escape character" | "did not find expected hexdecimal number" => {
            UNKNOWN_ESCAPE
        }
        "found invalid Unicode character escape code" => {
            "an escape is no Unicode character; write the character itself"
        }
        "did not find expected alphabetic or numeric character" => {
            "`*` begins an alias and `&` an anchor; put a value that begins with one in quotes"
        }
        "did not find expected comment or line break"
        | "found an indentation indicator equal to 0" => {
            "the text after `|` or `>` must begin on the next line; or put the value in quotes"
        }
        "did not find expected <document start>" => {
            "`---` must follow a line that begins with `%`, and a file cannot have such a line; \
             remove it"
        }
        _ => {
            "`!` begins a tag and `%` a directive, and this one is not valid; put a value that \
             begins with one in quotes"
        }
    }
}

/// Whether a character is outside YAML's production `c-printable`.
fn is_forbidden(character: char) -> bool {
    let is_allowed_control = matches!(character, '\t' | '\n' | '\r' | '\u{85}');
    (character.is_control() && !is_allowed_control) || matches!(character, '\u{fffe}' | '\u{ffff}')
}
