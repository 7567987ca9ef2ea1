//! Parses the first document of a text into events, with the syntax of Go's parser (`scannerc.go`).
//!
//! Go's parser and the library are both ports of libyaml, but of different versions. `source`
//! rewrites what only Go accepts, and this module refuses what only the library accepts.
mod source;

pub(crate) use source::LineEnds;
pub(super) use source::Source;

use super::error::{UNKNOWN_ESCAPE, YamlCause, YamlError, line_of};
use super::scalars::Tag;
use libyaml_safer::{Encoding, EventData, MappingStyle, Mark, Parser, ScalarStyle, SequenceStyle};
use model::limits::YAML_VALUE_BYTES_MAX;
use std::cell::Cell;
use std::io::{self, BufReader, Read};
use std::rc::Rc;

/// The parser checks all characters that it has read ahead. Go reads this many bytes at a time, and
/// so does not see a control character far behind the first document.
const READ_AHEAD_BYTES: usize = 512;

/// A node, or the end of a list or a map.
pub(super) struct Event {
    pub(super) kind: EventKind,
    /// From 1.
    pub(super) line: usize,
    pub(super) anchor: Option<String>,
    /// The length of the node's tag, which a directive can make longer than its source.
    pub(super) tag_bytes: usize,
}

pub(super) enum EventKind {
    Scalar(String, Tag),
    /// It has the name of the anchor.
    Alias(String),
    List,
    Map,
    End,
}

/// The events of the first document.
pub(super) struct Events<'s> {
    source: &'s Source<'s>,
    parser: Parser<BufReader<MeteredText<'s>>>,
    /// The bytes that the parser has read since its last event.
    unanswered: Rc<Cell<usize>>,
    /// That of the last event.
    line: usize,
    /// The number of open collections that are within brackets.
    flow_depth: usize,
}

/// Fails when one event takes too much text, so that the parser collects no endless value.
struct MeteredText<'s> {
    rest: &'s [u8],
    unanswered: Rc<Cell<usize>>,
}

impl Read for MeteredText<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.rest.read(buffer)?;
        self.unanswered.update(|bytes| bytes + length);
        if self.unanswered.get() > YAML_VALUE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(length)
    }
}

impl<'s> Events<'s> {
    pub(super) fn new(source: &'s Source<'s>) -> Self {
        let mut parser = Parser::new();
        parser.set_encoding(Encoding::Utf8);
        let unanswered = Rc::new(Cell::new(0));
        let text = MeteredText { rest: source.text().as_bytes(), unanswered: unanswered.clone() };
        parser.set_input(BufReader::with_capacity(READ_AHEAD_BYTES, text));
        Self { source, parser, unanswered, line: 1, flow_depth: 0 }
    }

    /// Returns `None` at the end of the document. It must not be called after that, or an error.
    pub(super) fn next(&mut self) -> Result<Option<Event>, YamlError> {
        loop {
            let parsed = self.parser.parse();
            if self.unanswered.take() > YAML_VALUE_BYTES_MAX {
                let message = format!(
                    "a value or a comment is longer than the limit of {} MiB; keep such data in a \
                     volume or an image",
                    YAML_VALUE_BYTES_MAX >> 20
                );
                return Err(YamlError::new(YamlCause::Limit, self.line, message));
            }
            let event = parsed.map_err(|error| YamlError::of_parser(&error, self.source.text()))?;
            let line = line_of(event.start_mark);
            self.line = line;
            let (kind, anchor, tag) = match event.data {
                EventData::DocumentStart { version_directive: Some(version), .. }
                    if version.minor != 1 =>
                {
                    let message = "Kubernetes reads only YAML 1.1; remove the line with `%YAML`";
                    return Err(YamlError::syntax(line, message));
                }
                EventData::StreamStart { .. } | EventData::DocumentStart { .. } => continue,
                EventData::DocumentEnd { .. } | EventData::StreamEnd => return Ok(None),
                EventData::Alias { anchor } => (EventKind::Alias(anchor), None, None),
                EventData::Scalar { anchor, tag, value, style, .. } => {
                    let span = index_of(event.start_mark)..index_of(event.end_mark);
                    self.check_scalar(&value, style, span.clone(), line)?;
                    let text = self.source.restore(value, style, span.end);
                    let resolved = Tag::of(tag.as_deref(), style);
                    (EventKind::Scalar(text, resolved), anchor, tag)
                }
                EventData::SequenceStart { anchor, tag, style, .. } => {
                    self.flow_depth += usize::from(style == SequenceStyle::Flow);
                    (EventKind::List, anchor, tag)
                }
                EventData::MappingStart { anchor, tag, style, .. } => {
                    self.flow_depth += usize::from(style == MappingStyle::Flow);
                    (EventKind::Map, anchor, tag)
                }
                EventData::SequenceEnd | EventData::MappingEnd => {
                    // Brackets contain only brackets.
                    self.flow_depth = self.flow_depth.saturating_sub(1);
                    (EventKind::End, None, None)
                }
            };
            let tag_bytes = tag.map_or(0, |tag| tag.len());
            return Ok(Some(Event { kind, line, anchor, tag_bytes }));
        }
    }

    /// Refuses the two forms that libyaml has allowed since Go's port was made.
    fn check_scalar(
        &self,
        value: &str,
        style: ScalarStyle,
        span: std::ops::Range<usize>,
        line: usize,
    ) -> Result<(), YamlError> {
        if style == ScalarStyle::Plain && self.flow_depth > 0 && value.contains('?') {
            let message = "a value within brackets has a `?`; put the value in quotes";
            return Err(YamlError::syntax(line, message));
        }
        if style == ScalarStyle::DoubleQuoted && value.contains('/') {
            let written = self.source.text().get(span).unwrap_or_default();
            if written.split(r"\\").any(|part| part.contains(r"\/")) {
                return Err(YamlError::syntax(line, UNKNOWN_ESCAPE));
            }
        }
        Ok(())
    }
}

fn index_of(mark: Mark) -> usize {
    usize::try_from(mark.index).expect("a text in memory has fewer bytes than addresses")
}
