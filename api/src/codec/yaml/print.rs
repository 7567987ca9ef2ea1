//! Prints YAML in kubectl's layout, without folding long lines. Go's reader and ours read each
//! value back unchanged.
use super::scalars::{Scalar, begins_with_date};
use crate::status::Status;
use libyaml_safer::{Emitter, Encoding, Error, Event, MappingStyle, ScalarStyle, SequenceStyle};
use serde_json::Value;

/// Encodes a value as one document without `---` or `...`, so two maps can be concatenated.
///
/// # Errors
/// 500 if the library refuses the value, which no known value makes it do.
pub fn print(value: &Value) -> Result<String, Status> {
    let failed = |error: &dyn std::fmt::Display| {
        Status::internal(format!("the object has no YAML form: {error}"))
    };
    let mut bytes = Vec::new();
    emit_document(&mut bytes, value).map_err(|error| failed(&error))?;
    String::from_utf8(bytes).map_err(|error| failed(&error))
}

fn emit_document(bytes: &mut Vec<u8>, value: &Value) -> Result<(), Error> {
    let mut emitter = Emitter::new();
    emitter.set_output_string(bytes);
    emitter.set_unicode(true);
    emitter.set_width(-1);

    emitter.emit(Event::stream_start(Encoding::Utf8))?;
    emitter.emit(Event::document_start(None, &[], true))?;
    emit(&mut emitter, value)?;
    // The end of the stream would only add `...` after some blocks.
    emitter.emit(Event::document_end(true))?;
    emitter.flush()
}

fn emit(emitter: &mut Emitter<'_>, value: &Value) -> Result<(), Error> {
    match value {
        Value::String(text) => emitter.emit(scalar(text, style_of(text))),
        Value::Array(items) => {
            emitter.emit(Event::sequence_start(None, None, true, SequenceStyle::Block))?;
            for item in items {
                emit(emitter, item)?;
            }
            emitter.emit(Event::sequence_end())
        }
        Value::Object(fields) => {
            emitter.emit(Event::mapping_start(None, None, true, MappingStyle::Block))?;
            for (name, field) in fields {
                emitter.emit(scalar(name, style_of(name)))?;
                emit(emitter, field)?;
            }
            emitter.emit(Event::mapping_end())
        }
        other => emitter.emit(scalar(&other.to_string(), ScalarStyle::Plain)),
    }
}

fn scalar(text: &str, style: ScalarStyle) -> Event {
    Event::scalar(None, None, text, true, true, style)
}

/// The emitter adds the quotes that the syntax needs. This adds those that the meaning needs.
fn style_of(text: &str) -> ScalarStyle {
    // Editors replace these line breaks, so they are written as escapes.
    if text.contains(['\u{2028}', '\u{2029}']) {
        return ScalarStyle::DoubleQuoted;
    }
    if text.contains('\n') {
        return ScalarStyle::Literal;
    }
    let is_text = matches!(Scalar::of_plain(text), Scalar::Text(_)) && text != "<<";
    if is_text && !means_more_to_other_readers(text) {
        ScalarStyle::Plain
    } else {
        ScalarStyle::DoubleQuoted
    }
}

/// Other readers, such as Python's, also have dates, the number `12:30` and the word `=`.
fn means_more_to_other_readers(text: &str) -> bool {
    let whole = text.strip_prefix(['+', '-']).unwrap_or(text);
    let whole = whole.split_once('.').map_or(whole, |(whole, _)| whole);
    let is_number = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit() || byte == b'_')
    };
    let is_base_60 = whole.contains(':') && whole.split(':').all(is_number);
    is_base_60 || begins_with_date(text) || text == "="
}
