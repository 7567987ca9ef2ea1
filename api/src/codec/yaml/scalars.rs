//! Decides what a scalar means, as Go's `resolve.go` does, and gives it the form that it has after
//! Kubernetes' conversion to JSON.
use base64::Engine as _;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use libyaml_safer::ScalarStyle;
use serde_json::{Number, Value};
use std::borrow::Cow;

/// What decides the type of a scalar.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tag {
    /// It has neither quotes nor a tag, so its text decides.
    Plain,
    /// It has quotes, `!!str` or an unknown tag.
    Text,
    /// `!!merge` or `!`. It is a text, unless it is the key `<<`.
    Merge,
    Null,
    Bool,
    Int,
    Float,
    Timestamp,
    Binary,
}

/// A scalar as Go holds it.
pub(super) enum Scalar<'t> {
    Null,
    Bool(bool),
    Int(i64),
    /// It is too large for `Int`.
    Unsigned(u64),
    Float(f64),
    Text(Cow<'t, str>),
}

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

impl Tag {
    pub(super) fn of(tag: Option<&str>, style: ScalarStyle) -> Self {
        let Some(tag) = tag else {
            return if style == ScalarStyle::Plain { Self::Plain } else { Self::Text };
        };
        match tag.strip_prefix("tag:yaml.org,2002:") {
            Some("null") => Self::Null,
            Some("bool") => Self::Bool,
            Some("int") => Self::Int,
            Some("float") => Self::Float,
            Some("timestamp") => Self::Timestamp,
            Some("binary") => Self::Binary,
            Some("merge") => Self::Merge,
            None if tag == "!" => Self::Merge,
            _ => Self::Text,
        }
    }
}

impl<'t> Scalar<'t> {
    /// Resolves a scalar with any tag.
    ///
    /// # Errors
    /// The message for a text that its tag does not allow.
    pub(super) fn resolve(text: &'t str, tag: Tag) -> Result<Self, &'static str> {
        match tag {
            Tag::Text | Tag::Merge => return Ok(Self::Text(text.into())),
            Tag::Binary => return binary(text).map(|text| Self::Text(text.into())),
            _ => {}
        }
        match (tag, Self::of_plain(text)) {
            (Tag::Float, Self::Int(whole)) => Ok(Self::Float(whole as f64)),
            (Tag::Timestamp, scalar) if begins_with_date(text) => Ok(scalar),
            (Tag::Plain, scalar)
            | (Tag::Null, scalar @ Self::Null)
            | (Tag::Bool, scalar @ Self::Bool(_))
            | (Tag::Int, scalar @ (Self::Int(_) | Self::Unsigned(_)))
            | (Tag::Float, scalar @ Self::Float(_)) => Ok(scalar),
            _ => Err("a value does not have the type that its tag names; remove the tag"),
        }
    }

    /// Resolves a scalar without quotes. A date stays a text.
    pub(super) fn of_plain(text: &'t str) -> Self {
        let resolved = match text {
            "" | "~" | "null" | "Null" | "NULL" => Some(Self::Null),
            ".nan" | ".NaN" | ".NAN" => Some(Self::Float(f64::NAN)),
            ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => {
                Some(Self::Float(f64::INFINITY))
            }
            "-.inf" | "-.Inf" | "-.INF" => Some(Self::Float(f64::NEG_INFINITY)),
            _ => match text.as_bytes()[0] {
                b'0'..=b'9' | b'+' | b'-' => {
                    // Go removes underscores wherever they are.
                    let digits = text.replace('_', "");
                    integer(&digits).or_else(|| float(&digits))
                }
                b'.' if underscores_are_between_digits(text) => float(&text.replace('_', "")),
                _ => boolean(text).map(Self::Bool),
            },
        };
        resolved.unwrap_or(Self::Text(text.into()))
    }

    /// Returns the scalar as JSON.
    ///
    /// # Errors
    /// The message for a number that JSON lacks.
    pub(super) fn into_value(self) -> Result<Value, &'static str> {
        let float = match self {
            Self::Null => return Ok(Value::Null),
            Self::Bool(value) => return Ok(value.into()),
            Self::Int(value) => return Ok(value.into()),
            Self::Text(text) => return Ok(text.into_owned().into()),
            // Kubernetes' integers are signed, so this one is rounded.
            Self::Unsigned(value) => value as f64,
            Self::Float(value) => value,
        };
        number(float)
            .map(Value::Number)
            .ok_or("JSON has neither infinity nor \"not a number\"; put the value in quotes")
    }

    /// Returns the name of the field for which the scalar is the key, so `on` becomes `true`.
    ///
    /// # Errors
    /// The message for a key that Kubernetes does not convert.
    pub(super) fn into_key(self) -> Result<String, &'static str> {
        match self {
            Self::Text(text) => Ok(text.into_owned()),
            Self::Bool(value) => Ok(value.to_string()),
            Self::Int(value) => Ok(value.to_string()),
            Self::Float(value) => Ok(float_key(value as f32)),
            Self::Null => Err("a key is empty or null; write the key, or put it in quotes"),
            Self::Unsigned(_) => Err("a key is too large a number; put it in quotes"),
        }
    }
}

/// Returns the meaning of a word such as `yes` or `Off`.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Some(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Some(false)
        }
        _ => None,
    }
}

/// Returns a finite float as the server reads it from kubectl. Go writes the shortest digits that
/// identify the float, without a point or an exponent if it is whole, so `1e+09` is an integer.
pub(super) fn number(float: f64) -> Option<Number> {
    // 64 bits have at most 20 digits.
    if float.fract() == 0.0
        && float.abs() < 1e20
        && let Ok(whole) = float.to_string().parse::<i128>()
        && let Some(number) = Number::from_i128(whole)
    {
        return Some(number);
    }
    Number::from_f64(float)
}

/// Whether a text begins like `2001-12-14`.
pub(super) fn begins_with_date(text: &str) -> bool {
    let mut parts = text.split(['-', 'T', 't', ' ']);
    [4..=4, 1..=2, 1..=2].iter().all(|lengths| {
        parts.next().is_some_and(|part| {
            lengths.contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit())
        })
    })
}

/// Go's `ParseInt` and `ParseUint` with the base 0, which take the prefixes of Go's own literals.
fn integer(text: &str) -> Option<Scalar<'static>> {
    // Go's reader has a second rule for this prefix, which allows a sign after it.
    if let Some(Ok(value)) = text.strip_prefix("0b").map(|rest| i64::from_str_radix(rest, 2)) {
        return Some(Scalar::Int(value));
    }

    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if digits.starts_with('+') {
        return None;
    }
    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    let value = if text.starts_with('-') { -i128::from(magnitude) } else { magnitude.into() };
    match i64::try_from(value) {
        Ok(value) => Some(Scalar::Int(value)),
        Err(_) => (unsigned.len() == text.len()).then_some(Scalar::Unsigned(magnitude)),
    }
}

/// Rust's syntax of floats is Go's, except for words such as `-inf`. Those are texts, as is a
/// number that overflows, such as the commit `12e4567`.
fn float(text: &str) -> Option<Scalar<'static>> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).map(Scalar::Float)
}

fn underscores_are_between_digits(text: &str) -> bool {
    let is_digit = |character: char| character.is_ascii_digit();
    text.match_indices('_')
        .all(|(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit))
}

/// Go's format `g` with the shortest digits, and YAML's words for what is not finite.
fn float_key(value: f32) -> String {
    let scientific = format!("{value:e}");
    let parts = scientific.split_once('e');
    match parts.and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((_, -4..6)) => value.to_string(),
        Some((digits, exponent)) => format!("{digits}e{exponent:+03}"),
        None if value.is_nan() => ".nan".into(),
        None if value > 0.0 => ".inf".into(),
        None => "-.inf".into(),
    }
}

/// Decodes `!!binary`. Go's JSON has a replacement character for each byte that is no UTF-8.
fn binary(text: &str) -> Result<String, &'static str> {
    let bytes = BASE64
        .decode(text.replace(['\r', '\n'], ""))
        .or(Err("a value with the tag `!!binary` is not base64; correct it, or remove the tag"))?;
    let mut decoded = String::new();
    for chunk in bytes.utf8_chunks() {
        decoded.push_str(chunk.valid());
        decoded.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    Ok(decoded)
}
