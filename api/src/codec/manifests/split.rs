//! Splits a file into documents as kubectl does (`YAMLOrJSONDecoder` and `YAMLReader`).
//!
//! A file that begins with `{` is a series of JSON values. If the first or the second of them is no
//! JSON, the rest of the file is YAML. YAML is split at each line that begins with `---`, even
//! within quotes. kubectl stops at the first error, and this goes on to the next document.
use crate::codec::yaml::{self, YamlError};
use serde::de::IgnoredAny;

/// The text of one document.
pub(super) struct Piece<'t> {
    pub(super) text: &'t str,
    /// The number of the file's lines before it.
    pub(super) offset: usize,
    pub(super) form: Form,
}

pub(super) enum Form {
    /// Its syntax is valid.
    Json,
    Yaml,
    /// Its line is counted from the start of the piece.
    Invalid(YamlError),
}

/// The documents of a file.
pub(super) struct Pieces<'t> {
    rest: &'t str,
    offset: usize,
    mode: Mode,
}

#[derive(Clone, Copy)]
enum Mode {
    /// It has the number of values so far.
    Json(usize),
    /// kubectl drops a separator only if text precedes it. Otherwise Go's parser reads that line.
    Yaml { follows_text: bool },
}

impl<'t> Pieces<'t> {
    pub(super) fn of(text: &'t str) -> Self {
        let is_json = text.trim_start().starts_with('{');
        let mode = if is_json { Mode::Json(0) } else { Mode::Yaml { follows_text: false } };
        Self { rest: text, offset: 0, mode }
    }

    /// Goes back into a document that is neither JSON nor YAML, if it is the rest of a series of
    /// JSON objects. `line` is that of its error.
    pub(super) fn resume_json_within(&mut self, piece: &Piece<'t>, line: usize) {
        if self.rest.is_empty()
            && piece.text.trim_start().starts_with('{')
            && let Some(start) = next_object(piece.text, line)
        {
            self.rest = &piece.text[start..];
            self.offset = piece.offset + piece.text[..start].matches('\n').count();
            self.mode = Mode::Json(2);
        }
    }

    fn take(&mut self, length: usize, form: Form) -> Piece<'t> {
        let text;
        (text, self.rest) = self.rest.split_at(length);
        let piece = Piece { text, offset: self.offset, form };
        self.offset += text.matches('\n').count();
        piece
    }

    fn next_json(&mut self, count: usize) -> Option<Piece<'t>> {
        let mut values = serde_json::Deserializer::from_str(self.rest).into_iter::<IgnoredAny>();
        let error = match values.next()? {
            Ok(_) => {
                self.mode = Mode::Json(count + 1);
                return Some(self.take(values.byte_offset(), Form::Json));
            }
            Err(error) => error,
        };

        if count <= 1 {
            // The rest of the last value's line is no document.
            let blank =
                self.rest.trim_start_matches(|space: char| space.is_whitespace() && space != '\n');
            let start = blank.strip_prefix('\n').unwrap_or(blank);
            self.take(self.rest.len() - start.len(), Form::Yaml);
            self.mode = Mode::Yaml { follows_text: false };
            return self.next_yaml(false);
        }
        let message = if error.is_eof() {
            "a JSON object does not end; add its closing brackets"
        } else {
            "this is no JSON, as the objects before it are; look for a missing or surplus comma \
             or quote, and write no `---` between them"
        };
        let length = next_object(self.rest, error.line()).unwrap_or(self.rest.len());
        Some(self.take(length, Form::Invalid(YamlError::syntax(error.line(), message))))
    }

    fn next_yaml(&mut self, follows_text: bool) -> Option<Piece<'t>> {
        let document = yaml::documents(self.rest).next()?;
        let Some(after_dashes) = document.strip_prefix("---") else {
            self.mode = Mode::Yaml { follows_text: true };
            return Some(self.take(document.len(), Form::Yaml));
        };

        let (comment, body) = after_dashes.split_once('\n').unwrap_or((after_dashes, ""));
        self.mode = Mode::Yaml { follows_text: !follows_text || !body.is_empty() };
        if !comment.trim().is_empty() && !comment.trim().starts_with('#') {
            let message = "only a comment may follow `---`; move the rest to the next line, or \
                indent the line if it belongs to a text";
            return Some(self.take(document.len(), Form::Invalid(YamlError::syntax(1, message))));
        }
        if !follows_text {
            return Some(self.take(document.len(), Form::Yaml));
        }
        self.take(document.len() - body.len(), Form::Yaml);
        Some(self.take(body.len(), Form::Yaml))
    }
}

impl<'t> Iterator for Pieces<'t> {
    type Item = Piece<'t>;

    fn next(&mut self) -> Option<Piece<'t>> {
        match self.mode {
            Mode::Json(count) => self.next_json(count),
            Mode::Yaml { follows_text } => self.next_yaml(follows_text),
        }
    }
}

/// Returns where the next object probably begins after an error in the line `line`, from 1: at a
/// `{` without indentation, other than the one that begins `text`.
fn next_object(text: &str, line: usize) -> Option<usize> {
    let first = text.len() - text.trim_start().len();
    let mut starts = text.match_indices('\n').map(|(at, _)| at + 1).skip(line.saturating_sub(2));
    starts.find(|start| *start > first && text[*start..].starts_with('{'))
}
