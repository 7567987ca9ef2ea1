//! Rewrites the few forms that Go's parser accepts and the library refuses, or panics on.
//!
//! Only a parser knows whether such a form is within quotes, a comment or a block. So each rewrite
//! inserts a marker that is harmless in all of these places, and [`Source::restore`] removes it
//! from the scalars again. No rewrite moves anything to another line, and all take linear time.
//! The text is copied at most once, because a document may be far larger than its limits allow.
use crate::codec::yaml::error::{YamlCause, YamlError};
use libyaml_safer::ScalarStyle;
use model::limits::{YAML_DIRECTIVES_MAX, YAML_MARKERS_MAX};
use std::borrow::Cow;

/// Begins a marker. Unicode reserves this character for a program's own use. Where a document has
/// it all the same, [`NOTHING`] is inserted after it, so that it begins no marker.
const MARK: char = '\u{10ffff}';
/// The only escape of [`MARK`].
const ESCAPED_MARK: &[u8] = br"\U0010FFFF";
/// Keeps the characters before and after it apart.
const NOTHING: &str = "\u{10ffff}0";
/// Replaces the backslash of `\'`, which is an escape in Go.
const BACKSLASH: &str = "\u{10ffff}1";
/// Ends a last line that has no line break, because the library panics on a block that ends so. A
/// block keeps this break as it is, so it can be told from those that the user wrote.
const ADDED_BREAK: char = '\u{2028}';
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// How the lines of a text reach Go's parser.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineEnds {
    AsWritten,
    /// kubectl ends each line of a manifest with `\n`, also the last.
    Unix,
}

/// A text as the library must see it.
pub(crate) struct Source<'t> {
    text: Cow<'t, str>,
    is_rewritten: bool,
    has_added_break: bool,
}

impl<'t> Source<'t> {
    pub(crate) fn new(text: &'t str, line_ends: LineEnds) -> Result<Self, YamlError> {
        // Each document may have a mark of its own, as after `cat` of several files.
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        check_directives(text)?;

        let mut text = rewrite(text, line_ends)?;
        let is_rewritten = matches!(text, Cow::Owned(_));
        if line_ends == LineEnds::Unix && !text.ends_with('\n') {
            append(&mut text, '\n');
        }
        let has_added_break = !text.ends_with(is_break);
        if has_added_break {
            append(&mut text, ADDED_BREAK);
        }
        Ok(Self { text, is_rewritten, has_added_break })
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Returns what the user wrote for a scalar that ends at the byte `end`.
    pub(super) fn restore(&self, mut value: String, style: ScalarStyle, end: usize) -> String {
        if self.has_added_break && end == self.text.len() && value.ends_with(ADDED_BREAK) {
            value.pop();
        }
        if !self.is_rewritten || !value.contains(MARK) {
            return value;
        }
        without_markers(value, style)
    }
}

/// Works in place, because the scalar has not been counted yet.
fn without_markers(value: String, style: ScalarStyle) -> String {
    let mut bytes = value.into_bytes();
    let mut read = 0;
    let mut written = 0;
    while let rest @ [first, ..] = &bytes[read..] {
        let (length, kept) = if rest.starts_with(NOTHING.as_bytes()) {
            (NOTHING.len(), None)
        } else if rest.starts_with(BACKSLASH.as_bytes()) {
            (BACKSLASH.len(), (style != ScalarStyle::DoubleQuoted).then_some(b'\\'))
        } else {
            (1, Some(*first))
        };
        read += length;
        if let Some(byte) = kept {
            bytes[written] = byte;
            written += 1;
        }
    }
    bytes.truncate(written);
    String::from_utf8(bytes).expect("a marker consists of whole characters")
}

/// `Cow::to_mut` would copy a borrowed text twice: once to own it, and once to grow it.
fn append(text: &mut Cow<'_, str>, last: char) {
    match text {
        Cow::Borrowed(start) => *text = [*start, last.encode_utf8(&mut [0; 4])].concat().into(),
        Cow::Owned(start) => start.push(last),
    }
}

/// The library compares each `%TAG` with all earlier ones.
fn check_directives(text: &str) -> Result<(), YamlError> {
    let begins_line = |at: &usize| *at == 0 || text[..*at].ends_with(is_break);
    let mut directives = text.match_indices("%TAG").map(|(at, _)| at).filter(begins_line);
    let Some(at) = directives.nth(YAML_DIRECTIVES_MAX) else { return Ok(()) };
    let message =
        format!("a document may have {YAML_DIRECTIVES_MAX} lines with `%TAG`; remove some");
    Err(YamlError::new(YamlCause::Limit, text[..at].matches('\n').count() + 1, message))
}

fn rewrite(text: &str, line_ends: LineEnds) -> Result<Cow<'_, str>, YamlError> {
    let bytes = text.as_bytes();
    let mut out = String::new();
    let mut copied = 0;
    let mut tag_end = 0;
    let mut markers = 0;
    for (at, byte) in bytes.iter().enumerate() {
        if !matches!(byte, b'\r' | b'\\' | b':' | b'!' | 0xef | 0xf4) {
            continue;
        }
        let (before, rest) = text.split_at(at);
        // The marker replaces these bytes.
        let (replaced, marker) = match byte {
            b'\r' if line_ends == LineEnds::Unix && rest.starts_with("\r\n") => (at..at + 1, ""),
            b'\\' if rest.starts_with(r"\'") && begins_escape(before) => (at..at + 1, BACKSLASH),
            b'\\' if begins_with_escaped_mark(rest) => {
                let end = at + ESCAPED_MARK.len();
                (end..end, NOTHING)
            }
            // In Go, `[a:, b]` has the text `a:`.
            b':' if rest[1..].starts_with([',', '[', ']', '{', '}']) && ends_in_plain(before) => {
                (at + 1..at + 1, NOTHING)
            }
            // The library panics on `[!tag, a]`. With the marker, that is a syntax error.
            b'!' if comma_follows_tag(text, at, &mut tag_end) => (at + 1..at + 1, NOTHING),
            // Go skips this mark only at the start of a document, and the library on each line.
            0xef if rest.starts_with(BYTE_ORDER_MARK) && ends_line(before) => (at..at, NOTHING),
            0xf4 if rest.starts_with(MARK) => {
                let end = at + MARK.len_utf8();
                (end..end, NOTHING)
            }
            _ => continue,
        };
        markers += usize::from(!marker.is_empty());
        if markers > YAML_MARKERS_MAX {
            let message = format!(
                "a document may have {YAML_MARKERS_MAX} rare forms such as \
                 `\\'` and `a:,`; split it"
            );
            return Err(YamlError::new(YamlCause::Limit, before.lines().count(), message));
        }
        if out.capacity() == 0 {
            // Unused capacity takes no memory, whereas growing would copy the text again.
            out.reserve(2 * text.len());
        }
        out.push_str(&text[copied..replaced.start]);
        out.push_str(marker);
        copied = replaced.end;
    }
    Ok(if out.capacity() == 0 { text.into() } else { (out + &text[copied..]).into() })
}

fn is_break(character: char) -> bool {
    matches!(character, '\n' | '\r' | '\u{85}' | '\u{2028}' | '\u{2029}')
}

fn ends_line(before: &str) -> bool {
    before.is_empty() || before.ends_with(is_break)
}

/// Whether a backslash after `before` would begin an escape within double quotes.
fn begins_escape(before: &str) -> bool {
    (before.len() - before.trim_end_matches('\\').len()).is_multiple_of(2)
}

fn begins_with_escaped_mark(rest: &str) -> bool {
    let start = rest.as_bytes().get(..ESCAPED_MARK.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(ESCAPED_MARK))
}

/// Whether a colon after `before` can only be within a scalar or a comment. After a quote, a
/// bracket or an alias, it may separate a key from its value, as in JSON.
fn ends_in_plain(before: &str) -> bool {
    let is_in_anchor =
        |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    let is_boundary = |character: char| " \t\"'[]{},?:".contains(character) || is_break(character);
    // Colons that follow one another are all within a scalar, or none of them is.
    let before = before.trim_end_matches(':');
    let is_after_anchor = before.trim_end_matches(is_in_anchor).ends_with(['*', '&']);
    !before.is_empty() && !before.ends_with(is_boundary) && !is_after_anchor
}

/// Whether a comma would follow a tag that begins at the byte `at`. `tag_end` remembers the end of
/// the last search, because a tag may contain further `!`.
fn comma_follows_tag(text: &str, at: usize, tag_end: &mut usize) -> bool {
    let is_in_tag = |character: char| {
        character.is_ascii_alphanumeric() || "-_;/?:@&=+$.%!~*'()".contains(character)
    };
    if let Some(verbatim) = text[at..].strip_prefix("!<") {
        let is_in_uri = |character: char| is_in_tag(character) || ",[]".contains(character);
        return verbatim.trim_start_matches(is_in_uri).starts_with(">,");
    }
    if *tag_end <= at {
        *tag_end = text.len() - text[at..].trim_start_matches(is_in_tag).len();
    }
    text[*tag_end..].starts_with(',')
}
