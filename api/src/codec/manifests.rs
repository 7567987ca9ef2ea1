//! Reads the objects of YAML and JSON files, as `kubectl apply -f` does (`StreamVisitor`), and
//! remembers the line of each field.
mod split;
#[cfg(test)]
mod tests;

pub use super::yaml::Limit;

use super::json;
use super::yaml::{self, FieldLines, Limits, Size, YamlCause, YamlError};
use model::json::memory;
use model::json::parsed::Parsed;
use model::limits::{FILE_DOCUMENTS_MAX, REQUEST_BYTES_MAX};
use serde_json::Value;
use split::{Form, Piece, Pieces};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The memory of a document or an object, apart from its text and its values.
const RECORD_BYTES: usize = 256;

/// The content of some files, in their order. A list stands for its items.
#[derive(Default)]
pub struct Manifests {
    pub objects: Vec<Manifest>,
    pub malformed: Vec<Malformed>,
    /// Where reading has stopped. Only [`Manifests::within`] sets it.
    pub exceeded: Option<Exceeded>,
    origin: TextOrigin,
    only_counts: bool,
    spent: Size,
}

/// What all files together may have. Aliases count as their copies.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The bytes of the keys and the values, which are a little fewer than those of compact JSON.
    pub json_bytes: usize,
    /// The memory of the values, by the rules of `model::json::memory`.
    pub memory_bytes: usize,
}

/// The place at which the files have exceeded their [`Budget`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exceeded {
    pub file: String,
    pub line: usize,
    pub limit: Limit,
}

/// What becomes of a document with the field `items`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lists {
    /// It stands for its items, whatever its kind is, as for kubectl.
    Expand,
    /// It is an object like any other.
    Keep,
}

/// One object of a file.
pub struct Manifest {
    pub value: Value,
    /// The paths of the fields that the file gives twice. The last value counts.
    pub duplicates: Vec<String>,
    pub document: Arc<Document>,
    /// The path of the object in its document. It is empty unless the document is a list.
    prefix: String,
}

/// A document, or an item of a list, that is no object of the API.
pub struct Malformed {
    pub document: Arc<Document>,
    pub line: usize,
    /// The cause and its remedy. It repeats nothing of the file.
    pub message: String,
}

/// The text between two lines of `---`, or one of several JSON objects.
pub struct Document {
    pub file: String,
    /// The number of the file's lines before it.
    offset: usize,
    text: String,
    /// Only an error needs these.
    lines: OnceLock<FieldLines>,
}

/// Where the texts come from, which decides their limits.
#[derive(Clone, Copy, Default)]
enum TextOrigin {
    #[default]
    Files,
    FilesWithin(Budget),
    Request {
        bytes: usize,
        lists: Lists,
    },
}

impl Manifests {
    /// Returns an empty set that reads no further once its files exceed `budget`. The caller must
    /// then report `exceeded`. If it takes that away, further files get the rest of the budget.
    #[must_use]
    pub fn within(budget: Budget) -> Self {
        Self { origin: TextOrigin::FilesWithin(budget), ..Self::default() }
    }

    /// Like [`Manifests::within`], but keeps nothing except `exceeded`. So a caller can refuse its
    /// input without the memory for the part that fits.
    #[must_use]
    pub fn counting(budget: Budget) -> Self {
        Self { only_counts: true, ..Self::within(budget) }
    }

    /// Reads a text that a client has sent. All its documents together have the limits of one body.
    #[must_use]
    pub fn of_request(text: &str, lists: Lists) -> Self {
        let origin = TextOrigin::Request { bytes: text.len(), lists };
        let mut manifests = Self { origin, ..Self::default() };
        manifests.add_text("", text);
        manifests
    }

    /// Adds the documents of a file. One that is refused becomes an item of `malformed`.
    pub fn add_text(&mut self, file: &str, text: &str) {
        if self.exceeded.is_some() {
            return;
        }
        if let Some((at, _)) = text.match_indices("\n---").nth(FILE_DOCUMENTS_MAX) {
            let message = format!("a file may have {FILE_DOCUMENTS_MAX} documents; divide it");
            return self.add_unreadable(file, text[..at].lines().count() + 1, message);
        }
        // Aliases let a short file fill the whole budget, so such a file is counted before any of
        // its objects is built.
        if matches!(self.origin, TextOrigin::FilesWithin(_))
            && !self.only_counts
            && may_have_aliases(text)
        {
            let Self { origin, spent, .. } = *self;
            let mut counter = Self { origin, spent, only_counts: true, ..Self::default() };
            counter.add_text(file, text);
            self.exceeded = counter.exceeded;
            if self.exceeded.is_some() {
                return;
            }
        }

        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let mut pieces = Pieces::of(text);
        while let Some(piece) = pieces.next() {
            let spent_before = self.spent;
            let Err(error) = self.add_piece(file, &piece) else { continue };

            let line = piece.offset + error.line;
            if let (TextOrigin::FilesWithin(_), Some(limit)) = (self.origin, error.shared_limit) {
                self.exceeded = Some(Exceeded { file: file.into(), line, limit });
                self.spent = spent_before;
                return;
            }
            if self.only_counts {
                continue;
            }
            let is_request = matches!(self.origin, TextOrigin::Request { .. });
            let stops =
                error.shared_limit.is_some() || (is_request && error.cause == YamlCause::Limit);
            let document = Document::new(file, &piece);
            self.malformed.push(Malformed { document, line, message: error.message });
            if stops {
                return;
            }
            if matches!(piece.form, Form::Yaml) && error.cause == YamlCause::Syntax {
                pieces.resume_json_within(&piece, error.line);
            }
        }
    }

    /// Like [`Manifests::add_text`]. As for kubectl, a comment may have bytes that are no text. In
    /// a key or a value, kubectl would store U+FFFD for them, so such an object is refused.
    pub fn add_bytes(&mut self, file: &str, bytes: &[u8]) {
        if let Ok(text) = model::text::decode(bytes) {
            return self.add_text(file, &text);
        }
        let first = self.objects.len();
        self.add_text(file, &model::text::decode_lossy(bytes));

        let is_damaged = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
        let damaged =
            self.objects.extract_if(first.., |object| is_damaged(&object.value.to_string()));
        let mut documents = Vec::from_iter(damaged.map(|object| object.document));
        documents.dedup_by(|later, earlier| Arc::ptr_eq(later, earlier));
        for document in documents {
            let lines = || document.text.lines();
            let before_comment = lines().position(|line| line.split('#').take(1).any(is_damaged));
            let index = before_comment.or_else(|| lines().position(is_damaged));
            let line = document.offset + index.unwrap_or_default() + 1;
            let message = "a key or a value has invalid bytes; save the file as UTF-8".into();
            self.malformed.push(Malformed { document, line, message });
        }
    }

    /// Notes a file that has no text, so that it hides no other file.
    pub fn add_unreadable(&mut self, file: &str, line: usize, message: String) {
        let document = Document::new(file, &Piece { text: "", offset: 0, form: Form::Yaml });
        self.malformed.push(Malformed { document, line, message });
    }

    fn limits(&self) -> Limits {
        let mut limits = Limits::MANIFESTS;
        match self.origin {
            TextOrigin::Files => {}
            TextOrigin::FilesWithin(budget) => {
                limits.size.text_bytes = limits.size.text_bytes.min(budget.json_bytes);
                limits.size.memory_bytes = budget.memory_bytes;
            }
            TextOrigin::Request { bytes, .. } => limits = Limits::of_body(bytes),
        }
        limits
    }

    fn add_piece(&mut self, file: &str, piece: &Piece<'_>) -> Result<(), YamlError> {
        if !matches!(self.origin, TextOrigin::Request { .. }) {
            // Each document of a file has these limits for itself.
            self.spent.nodes = 0;
            self.spent.alias_nodes = 0;
        }
        let parsed = self.parse(piece)?.filter(|parsed| !parsed.value.is_null());
        let Some(Parsed { value, duplicates }) = parsed else { return Ok(()) };
        let document = Document::new(file, piece);
        let manifest = Manifest { value, duplicates, document, prefix: String::new() };

        let keeps_lists = matches!(self.origin, TextOrigin::Request { lists: Lists::Keep, .. });
        if !keeps_lists && manifest.value.get("items").is_some() {
            return self.add_list(manifest);
        }
        self.add_object(manifest);
        Ok(())
    }

    fn spend_memory(&mut self, bytes: usize, line: usize) -> Result<(), YamlError> {
        self.spent.memory_bytes += bytes;
        self.limits().check(&self.spent, line)
    }

    /// Returns `None` if it only counts.
    fn parse(&mut self, piece: &Piece<'_>) -> Result<Option<Parsed>, YamlError> {
        self.spend_memory(RECORD_BYTES, 1)?;
        match &piece.form {
            Form::Invalid(error) => Err(error.clone()),
            Form::Yaml => {
                if self.only_counts {
                    return yaml::measure(piece.text, &self.limits(), &mut self.spent)
                        .map(|()| None);
                }
                yaml::read(piece.text, &self.limits(), &mut self.spent).map(Some)
            }
            Form::Json => {
                let bytes = piece.text.as_bytes();
                let blank = piece.text.len() - piece.text.trim_start().len();
                let first_line = piece.text[..blank].matches('\n').count() + 1;
                let text_bytes = bytes.iter().filter(|byte| **byte > b' ').count();
                self.spent.text_bytes += text_bytes;
                self.spend_memory(memory::estimate(bytes), first_line)?;
                if text_bytes > REQUEST_BYTES_MAX && !piece.text.contains("\"items\"") {
                    return Err(yaml::too_large_object(first_line));
                }
                if self.only_counts { Ok(None) } else { parse_json(piece.text).map(Some) }
            }
        }
    }

    fn add_list(&mut self, mut list: Manifest) -> Result<(), YamlError> {
        // kubectl does not look at the version of a list.
        if let Some((field, message)) = problem(&list.value, &["kind"]) {
            self.refuse(list, field, message);
            return Ok(());
        }
        let items = match list.value["items"].take() {
            Value::Array(items) => items,
            Value::Null => Vec::new(),
            _ => {
                let message = "a document with `items` is a list; make `items` a list of objects";
                self.refuse(list, "items", message.into());
                return Ok(());
            }
        };

        // An item without a kind gets a copy of the list's kind and version, perhaps in a new map.
        let inherited_bytes =
            memory::MAP_BYTES + list.text("kind").len() + list.text("apiVersion").len();
        for (index, value) in items.into_iter().enumerate() {
            let inherits = is_unset(&value, "kind") && is_unset(&value, "apiVersion");
            self.spend_memory(RECORD_BYTES + if inherits { inherited_bytes } else { 0 }, 1)?;
            let mut item = list.item(index, value);
            // The items of a `PodList` need not repeat their kind.
            if inherits && item.value.is_object() {
                let kind = list.text("kind");
                item.value["kind"] = kind.strip_suffix("List").unwrap_or(kind).into();
                item.value["apiVersion"] = list.text("apiVersion").into();
            }

            if item.value["items"].is_array() {
                let message = "a list is within a list; move its items into the outer one";
                self.refuse(item, "items", message.into());
            } else {
                self.add_object(item);
            }
        }
        Ok(())
    }

    fn add_object(&mut self, manifest: Manifest) {
        match problem(&manifest.value, &["apiVersion", "kind"]) {
            Some((field, message)) => self.refuse(manifest, field, message),
            None => self.objects.push(manifest),
        }
    }

    fn refuse(&mut self, manifest: Manifest, field: &str, message: String) {
        let line = manifest.line(field);
        self.malformed.push(Malformed { document: manifest.document, line, message });
    }
}

impl Manifest {
    /// Returns the line in the file of a field such as `spec.ports[0]`, or of its nearest parent.
    pub fn line(&self, field: &str) -> usize {
        let lines = self.document.lines.get_or_init(|| FieldLines::new(&self.document.text));
        self.document.offset + lines.line(&format!("{}{field}", self.prefix))
    }

    /// Returns a field at the top. As in Kubernetes, one that is no text counts as empty.
    fn text(&self, field: &str) -> &str {
        self.value[field].as_str().unwrap_or_default()
    }

    /// Returns an item of this list.
    fn item(&self, index: usize, value: Value) -> Self {
        let prefix = format!("items[{index}].");
        let duplicates = self.duplicates.iter().filter_map(|path| path.strip_prefix(&prefix));
        let duplicates = duplicates.map(Into::into).collect();
        Self { value, duplicates, document: self.document.clone(), prefix }
    }
}

impl Document {
    /// The template from which Helm has made the document, as its comment says.
    pub fn template(&self) -> Option<&str> {
        self.text.lines().take(2).find_map(|line| line.strip_prefix("# Source: "))
    }

    fn new(file: &str, piece: &Piece<'_>) -> Arc<Self> {
        let text = piece.text.into();
        Arc::new(Self { file: file.into(), offset: piece.offset, text, lines: OnceLock::new() })
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.document.file, self.line, self.message)
    }
}

/// Whether the text has what looks like an anchor and an alias. Their names are those of libyaml.
fn may_have_aliases(text: &str) -> bool {
    let begins_name = |next: char| next.is_ascii_alphanumeric() || "-_".contains(next);
    let precedes_name =
        |sign: char| text.split(sign).skip(1).any(|rest| rest.starts_with(begins_name));
    precedes_name('&') && precedes_name('*')
}

/// Parses JSON whose syntax is valid, and whose memory has been counted.
fn parse_json(text: &str) -> Result<Parsed, YamlError> {
    let mut parsed = json::read_unmeasured(text.as_bytes()).map_err(|error| {
        if error.is_syntax() {
            return YamlError::syntax(error.line(), "a number is too large; put it in quotes");
        }
        let levels = model::json::depth::LEVELS_MAX;
        let message = format!("lists and maps may nest {levels} levels deep; flatten them");
        YamlError::new(YamlCause::Limit, error.line(), message)
    })?;
    yaml::normalize_numbers(&mut parsed.value);
    Ok(parsed)
}

fn is_unset(value: &Value, field: &str) -> bool {
    value[field].as_str().is_none_or(str::is_empty)
}

/// Returns the field and the message if a value is no object with the `required` texts.
fn problem(value: &Value, required: &[&'static str]) -> Option<(&'static str, String)> {
    if !value.is_object() {
        return Some((
            "",
            "this document is no object; write a map with apiVersion and kind".into(),
        ));
    }
    let is_other_type = |field: &&&str| !value[**field].is_null() && !value[**field].is_string();
    if let Some(field) = required.iter().find(is_other_type) {
        return Some((field, format!("{field} must be a text; put it in quotes")));
    }
    let missing = Vec::from_iter(required.iter().copied().filter(|field| is_unset(value, field)));
    let first = missing.first()?;
    Some((first, format!("this document has no {}", missing.join(" and no "))))
}
