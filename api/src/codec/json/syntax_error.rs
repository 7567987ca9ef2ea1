//! Describes a JSON syntax error with the message of Go's `encoding/json`. The scanner builds no
//! values and does not recurse.

/// An array or object that is not yet closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    List,
    Object,
}

/// The tokens that may come next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Value,
    ValueOrEnd,
    Key,
    KeyOrEnd,
    Colon,
    /// After a value: a comma or a closing bracket.
    After,
}

/// Returns the first syntax error, or `None` for valid JSON.
pub(super) fn find(bytes: &[u8]) -> Option<String> {
    let mut scan = Scanner { bytes, at: 0 };
    scan.text().err().map(|error| match error {
        SyntaxError::End => "unexpected end of JSON input".to_owned(),
        SyntaxError::Character(context) => {
            let character = bytes.get(scan.at).copied().map(quote_byte).unwrap_or_default();
            format!("invalid character {character} {context}")
        }
    })
}

enum SyntaxError {
    End,
    /// The character at the scanner's position is invalid in this context.
    Character(String),
}

struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Scanner<'_> {
    fn text(&mut self) -> Result<(), SyntaxError> {
        let mut open = Vec::new();
        let mut next = Expected::Value;
        loop {
            self.space();
            if next == Expected::After && open.is_empty() {
                return if self.at == self.bytes.len() {
                    Ok(())
                } else {
                    invalid_character("after top-level value")
                };
            }
            let found = *self.bytes.get(self.at).ok_or(SyntaxError::End)?;
            next = match (next, found, open.last()) {
                (Expected::ValueOrEnd, b']', _) | (Expected::KeyOrEnd, b'}', _) => {
                    self.close(&mut open)
                }
                (Expected::Value | Expected::ValueOrEnd, _, _) => self.value(found, &mut open)?,
                (Expected::Key | Expected::KeyOrEnd, b'"', _) => {
                    self.string()?;
                    Expected::Colon
                }
                (Expected::Key | Expected::KeyOrEnd, _, _) => {
                    return invalid_character("looking for beginning of object key string");
                }
                (Expected::Colon, b':', _) => self.step(Expected::Value),
                (Expected::Colon, _, _) => return invalid_character("after object key"),
                (Expected::After, b',', Some(Container::Object)) => self.step(Expected::Key),
                (Expected::After, b',', Some(Container::List)) => self.step(Expected::Value),
                (Expected::After, b'}', Some(Container::Object))
                | (Expected::After, b']', Some(Container::List)) => self.close(&mut open),
                (Expected::After, _, Some(Container::Object)) => {
                    return invalid_character("after object key:value pair");
                }
                (Expected::After, _, _) => return invalid_character("after array element"),
            };
        }
    }

    fn step(&mut self, next: Expected) -> Expected {
        self.at += 1;
        next
    }

    fn close(&mut self, open: &mut Vec<Container>) -> Expected {
        open.pop();
        self.step(Expected::After)
    }

    fn value(&mut self, first: u8, open: &mut Vec<Container>) -> Result<Expected, SyntaxError> {
        match first {
            b'{' => {
                open.push(Container::Object);
                return Ok(self.step(Expected::KeyOrEnd));
            }
            b'[' => {
                open.push(Container::List);
                return Ok(self.step(Expected::ValueOrEnd));
            }
            b'"' => self.string()?,
            b'-' | b'0'..=b'9' => self.number()?,
            b't' => self.literal("true")?,
            b'f' => self.literal("false")?,
            b'n' => self.literal("null")?,
            _ => return invalid_character("looking for beginning of value"),
        }
        Ok(Expected::After)
    }

    fn space(&mut self) {
        while self
            .bytes
            .get(self.at)
            .is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'))
        {
            self.at += 1;
        }
    }

    fn literal(&mut self, word: &str) -> Result<(), SyntaxError> {
        for letter in word.bytes() {
            if *self.bytes.get(self.at).ok_or(SyntaxError::End)? != letter {
                return invalid_character(&format!(
                    "in literal {word} (expecting {})",
                    quote_byte(letter)
                ));
            }
            self.at += 1;
        }
        Ok(())
    }

    fn string(&mut self) -> Result<(), SyntaxError> {
        self.at += 1;
        loop {
            match *self.bytes.get(self.at).ok_or(SyntaxError::End)? {
                b'"' => break,
                b'\\' => self.escape()?,
                0..0x20 => return invalid_character("in string literal"),
                _ => {}
            }
            self.at += 1;
        }
        self.at += 1;
        Ok(())
    }

    /// Ends at the last character of the escape.
    fn escape(&mut self) -> Result<(), SyntaxError> {
        self.at += 1;
        match *self.bytes.get(self.at).ok_or(SyntaxError::End)? {
            b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Ok(()),
            b'u' => {
                for _ in 0..4 {
                    self.at += 1;
                    if !self.bytes.get(self.at).ok_or(SyntaxError::End)?.is_ascii_hexdigit() {
                        return invalid_character("in \\u hexadecimal character escape");
                    }
                }
                Ok(())
            }
            _ => invalid_character("in string escape code"),
        }
    }

    fn number(&mut self) -> Result<(), SyntaxError> {
        if self.bytes[self.at] == b'-' {
            self.at += 1;
        }
        if self.bytes.get(self.at) == Some(&b'0') {
            self.at += 1;
        } else {
            self.digits("in numeric literal")?;
        }
        if self.bytes.get(self.at) == Some(&b'.') {
            self.at += 1;
            self.digits("after decimal point in numeric literal")?;
        }
        if self.bytes.get(self.at).is_some_and(|byte| matches!(byte, b'e' | b'E')) {
            self.at += 1;
            if self.bytes.get(self.at).is_some_and(|byte| matches!(byte, b'+' | b'-')) {
                self.at += 1;
            }
            self.digits("in exponent of numeric literal")?;
        }
        Ok(())
    }

    /// One digit or more.
    fn digits(&mut self, context: &str) -> Result<(), SyntaxError> {
        if !self.bytes.get(self.at).ok_or(SyntaxError::End)?.is_ascii_digit() {
            return invalid_character(context);
        }
        while self.bytes.get(self.at).is_some_and(u8::is_ascii_digit) {
            self.at += 1;
        }
        Ok(())
    }
}

fn invalid_character<T>(context: &str) -> Result<T, SyntaxError> {
    Err(SyntaxError::Character(context.to_owned()))
}

/// Quotes a byte as Go quotes a character.
fn quote_byte(byte: u8) -> String {
    match byte {
        b'\'' => "'\\''".into(),
        b'"' => "'\"'".into(),
        b'\\' => "'\\\\'".into(),
        b'\n' => "'\\n'".into(),
        b'\r' => "'\\r'".into(),
        b'\t' => "'\\t'".into(),
        7 => "'\\a'".into(),
        8 => "'\\b'".into(),
        11 => "'\\v'".into(),
        12 => "'\\f'".into(),
        0..0x20 | 0x7f => format!("'\\x{byte:02x}'"),
        0x80..0xa0 | 0xad => format!("'\\u{byte:04x}'"),
        _ => format!("'{}'", char::from(byte)),
    }
}

#[cfg(test)]
mod tests {
    use super::find;
    use proptest::prelude::*;

    #[test]
    fn syntax_errors_have_the_messages_of_go() {
        for (text, want) in [
            ("{}", ""),
            (" [1, -0.5e+3, \"\\u00e4\\n\", null, {\"a\": [true, false]}] ", ""),
            ("", "unexpected end of JSON input"),
            ("{", "unexpected end of JSON input"),
            ("[1,", "unexpected end of JSON input"),
            ("\"a", "unexpected end of JSON input"),
            ("{bad", "invalid character 'b' looking for beginning of object key string"),
            ("{\"a\":1,}", "invalid character '}' looking for beginning of object key string"),
            ("{\"a\" 1}", "invalid character '1' after object key"),
            ("{\"a\":1 \"b\"}", "invalid character '\"' after object key:value pair"),
            ("[1 2]", "invalid character '2' after array element"),
            ("[1}", "invalid character '}' after array element"),
            ("[,]", "invalid character ',' looking for beginning of value"),
            ("{\"a\":}", "invalid character '}' looking for beginning of value"),
            ("{}{}", "invalid character '{' after top-level value"),
            ("nul!", "invalid character '!' in literal null (expecting 'l')"),
            ("[\"a\nb\"]", "invalid character '\\n' in string literal"),
            ("\"\\x\"", "invalid character 'x' in string escape code"),
            ("\"\\u12g4\"", "invalid character 'g' in \\u hexadecimal character escape"),
            ("-x", "invalid character 'x' in numeric literal"),
            ("1.x", "invalid character 'x' after decimal point in numeric literal"),
            ("1ex", "invalid character 'x' in exponent of numeric literal"),
            ("\u{e4}", "invalid character '\u{c3}' looking for beginning of value"),
            ("'a'", "invalid character '\\'' looking for beginning of value"),
        ] {
            assert_eq!(find(text.as_bytes()).unwrap_or_default(), want, "{text}");
        }
        assert!(find("[".repeat(1_000_000).as_bytes()).is_some());
    }

    proptest! {
        #[test]
        fn every_rejected_input_has_a_syntax_error(
            text in "[\\[\\]{}:,\"a0-9.eE+\\- tru\\\\]{0,24}",
        ) {
            let reads = serde_json::from_str::<serde::de::IgnoredAny>(&text).is_ok();
            prop_assert_eq!(find(text.as_bytes()).is_none(), reads, "{}", text);
        }
    }
}
