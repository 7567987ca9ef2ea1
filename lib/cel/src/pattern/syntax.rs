//! Parses a pattern of Go (RE2) by rewriting it for the crate `regex-syntax`.
//!
//! The two syntaxes differ in details. In Go, `\d`, `\w`, `\s` and `\b` know only ASCII, classes
//! have no set operators, a brace may be a literal, and two groups may have one name.
//!
//! Every pattern that Go accepts must keep its meaning. Some that Go refuses are accepted too, such
//! as `a++` and `\u0041`, because stored definitions may have them.
use crate::error::Error;
use crate::limits::PATTERN_DEPTH_MAX;
use crate::meter::Meter;
use regex_syntax::ParserBuilder;
use regex_syntax::hir::Hir;

/// To ignore case, the parser visits each character of a class. So many visits cost 1.
const FOLDED_CHARACTERS_PER_COST: u64 = 22;
/// The parser sorts each item of a class into the earlier ones. So many such pairs cost 1.
const CLASS_PAIRS_PER_COST: u64 = 100;
/// Looking up a Unicode class such as `\p{L}`, which has hundreds of ranges.
const UNICODE_CLASS_COST: u64 = 1_000;
/// Go lets a pattern name these codes, although no text contains them.
const SURROGATES: std::ops::Range<u32> = 0xd800..0xe000;
const NO_CHARACTER: &str = "[a&&b]";
const ANY_CHARACTER: &str = "[^a&&b]";

/// Parses a pattern. The parser cannot be interrupted, so its worst case is charged first.
pub(super) fn parse(source: &str, meter: &mut Meter) -> Result<Hir, Error> {
    meter.charge(100 + 10 * source.len() as u64)?;
    let classes = source.matches("\\p").chain(source.matches("\\P")).count();
    meter.charge(UNICODE_CLASS_COST * classes as u64)?;

    let mut translator = Translator { rest: source, class_characters: 0, class_pairs: 0 };
    let rewritten = translator.pattern();
    meter.charge(translator.class_pairs / CLASS_PAIRS_PER_COST)?;
    if ignores_case(&rewritten) {
        meter.charge(translator.class_characters / FOLDED_CHARACTERS_PER_COST)?;
    }
    ParserBuilder::new().nest_limit(PATTERN_DEPTH_MAX).build().parse(&rewritten).map_err(|error| {
        let reason = match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            other => other.to_string(),
        };
        Error::failed(format!("error parsing regexp: {reason}: `{source}`"))
    })
}

/// Reads a pattern from left to right. A method that returns `None` has read nothing. Invalid parts
/// are copied, so that the parser reports them.
struct Translator<'p> {
    rest: &'p str,
    /// At least the number of characters in the ranges and the large classes so far.
    class_characters: u64,
    /// The number of pairs of items within one class, summed over the classes so far.
    class_pairs: u64,
}

impl Translator<'_> {
    fn pattern(&mut self) -> String {
        let mut rewritten = String::new();
        // In Go, the star of `a(?i)*` repeats the letter, so flags are moved behind repetitions.
        let mut pending_flags = String::new();
        while !self.rest.is_empty() {
            if let Some(repetition) = self.repetition() {
                rewritten += &repetition;
            } else if let Some(flags) = self.flags(')') {
                if !flags.is_empty() {
                    pending_flags += &format!("(?{flags})");
                }
            } else if !self.skip(r"\Q\E") {
                rewritten += &std::mem::take(&mut pending_flags);
                rewritten += &self.item();
            }
        }
        rewritten
    }

    /// Reads anything but a repetition or a change of the flags.
    fn item(&mut self) -> String {
        if let Some(flags) = self.flags(':') {
            format!("(?{flags}:")
        } else if self.group_name().is_some() {
            "(?:".into()
        } else if self.skip("(?") {
            // This question mark is no repetition.
            "(?".into()
        } else if self.skip("[") {
            self.class()
        } else if self.skip(r"\Q") {
            let quoted;
            (quoted, self.rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            quoted.escape_unicode().to_string()
        } else if self.skip(r"\b") {
            r"(?-u:\b)".into()
        } else if self.skip(r"\B") {
            r"(?-u:\B)".into()
        } else if self.skip("{") {
            r"\{".into()
        } else if let Some(class) = self.escaped_class() {
            class
        } else if let Some(code) = self.escaped_character() {
            range(code, code)
        } else {
            self.copy()
        }
    }

    /// Reads an operator such as `*`, `+?` or `{1,3}`. Any other brace is a literal.
    fn repetition(&mut self) -> Option<String> {
        let operator = if self.skip("?") {
            // Directly after another operator, a question mark would make that one lazy.
            "{0,1}".to_owned()
        } else if self.rest.starts_with(['*', '+']) {
            self.copy()
        } else {
            let inner = self.rest.strip_prefix('{')?;
            let (bounds, rest) = split_while(inner, |next| next.is_ascii_digit() || next == ',');
            let (min, max) = bounds.split_once(',').unwrap_or((bounds, ""));
            let is_padded = |number: &str| number.len() > 1 && number.starts_with('0');
            if min.is_empty() || max.contains(',') || is_padded(min) || is_padded(max) {
                return None;
            }
            self.rest = rest.strip_prefix('}')?;
            format!("{{{bounds}}}")
        };
        Some(if self.skip("?") { operator + "?" } else { operator })
    }

    /// Reads `(?i-s` and `end`. Returns the flags without repeated letters, which only Go allows.
    fn flags(&mut self, end: char) -> Option<String> {
        const LETTERS: &str = "imsU";
        let inner = self.rest.strip_prefix("(?")?;
        let (flags, rest) = split_while(inner, |next| LETTERS.contains(next) || next == '-');
        let (on, off) = flags.split_once('-').unwrap_or((flags, ""));
        if flags.ends_with('-') || off.contains('-') {
            return None;
        }
        self.rest = rest.strip_prefix(end)?;

        let on: String = LETTERS.matches(|flag| on.contains(flag) && !off.contains(flag)).collect();
        let off: String = LETTERS.matches(|flag| off.contains(flag)).collect();
        Some(if off.is_empty() { on } else { format!("{on}-{off}") })
    }

    /// Reads `(?P<name>` or `(?<name>`.
    fn group_name(&mut self) -> Option<&str> {
        let inner = self.rest.strip_prefix("(?P<").or(self.rest.strip_prefix("(?<"))?;
        let (name, rest) = split_while(inner, |next| next.is_ascii_alphanumeric() || next == '_');
        if name.is_empty() {
            return None;
        }
        self.rest = rest.strip_prefix('>')?;
        Some(name)
    }

    /// Reads a class after its opening bracket.
    fn class(&mut self) -> String {
        let mut class = String::from(if self.skip("^") { "[^" } else { "[" });
        let mut items = 0;
        while !self.rest.is_empty() {
            self.class_pairs += items;
            items += 1;
            // The first item may be a closing bracket.
            class += &self.class_item();
            if self.skip("]") {
                return class + "]";
            }
        }
        class
    }

    fn class_item(&mut self) -> String {
        if let Some(class) = self.posix_class().or_else(|| self.escaped_class()) {
            return class;
        }
        let Some(low) = self.character() else { return self.copy() };
        if self.rest.starts_with("-]") || !self.skip("-") {
            return range(low, low);
        }
        match self.character() {
            Some(high) => {
                self.class_characters += u64::from(high.saturating_sub(low));
                range(low, high)
            }
            None => format!("{}-{}", range(low, low), self.copy()),
        }
    }

    /// Reads a class such as `[:alpha:]`.
    fn posix_class(&mut self) -> Option<String> {
        let inner = self.rest.strip_prefix("[:")?;
        let (name, rest) = split_while(inner, |next| next.is_ascii_alphabetic() || next == '^');
        self.rest = rest.strip_prefix(":]")?;
        if name.starts_with('^') {
            self.class_characters += u64::from(char::MAX);
        }
        Some(format!("[:{name}:]"))
    }

    /// Reads a class such as `\d`, `\pL` or `\p{^Greek}`.
    fn escaped_class(&mut self) -> Option<String> {
        let (letter, rest) = self.rest.strip_prefix('\\')?.split_at_checked(1)?;
        if matches!(letter, "D" | "W" | "S" | "p" | "P") {
            self.class_characters += u64::from(char::MAX);
        }
        let class = match letter {
            "d" => "[0-9]",
            "D" => "[^0-9]",
            "w" => "[0-9A-Za-z_]",
            "W" => "[^0-9A-Za-z_]",
            "s" => r"[\t\n\f\r ]",
            "S" => r"[^\t\n\f\r ]",
            "p" | "P" => {
                let name;
                (name, self.rest) = split_argument(rest, 1)?;
                let is_negated = (letter == "P") != name.starts_with('^');
                return Some(match (name.strip_prefix('^').unwrap_or(name), is_negated) {
                    ("Cs" | "Surrogate", false) => NO_CHARACTER.into(),
                    ("Cs" | "Surrogate", true) => ANY_CHARACTER.into(),
                    (name, false) => format!(r"\p{{{name}}}"),
                    (name, true) => format!(r"\P{{{name}}}"),
                });
            }
            _ => return None,
        };
        self.rest = rest;
        Some(class.into())
    }

    /// Reads the code of a character, which may be escaped.
    fn character(&mut self) -> Option<u32> {
        if self.rest.starts_with('\\') {
            return self.escaped_character();
        }
        self.copy().chars().next().map(u32::from)
    }

    /// Reads the code of an escape such as `\.`, `\n`, `\101` or `\x{41}`.
    fn escaped_character(&mut self) -> Option<u32> {
        let escape = self.rest.strip_prefix('\\')?;
        let (first, rest) = escape.split_at_checked(1)?;
        let octal_digits = escape.chars().take(3).take_while(|digit| digit.is_digit(8)).count();
        let code;
        (code, self.rest) = match first.as_bytes()[0] {
            b'a' => (0x07, rest),
            b't' => (0x09, rest),
            b'n' => (0x0a, rest),
            b'v' => (0x0b, rest),
            b'f' => (0x0c, rest),
            b'r' => (0x0d, rest),
            b'x' => number(split_argument(rest, 2)?, 16)?,
            b'u' => number(split_argument(rest, 4)?, 16)?,
            b'U' => number(split_argument(rest, 8)?, 16)?,
            // A single digit other than 0 would be a backreference.
            digit if digit == b'0' || octal_digits > 1 => number(escape.split_at(octal_digits), 8)?,
            other if other.is_ascii_alphanumeric() => return None,
            other => (u32::from(other), rest),
        };
        Some(code)
    }

    /// Reads one character, or the two that begin an escape.
    fn copy(&mut self) -> String {
        let count = if self.rest.starts_with('\\') { 2 } else { 1 };
        let mut characters = self.rest.chars();
        let copied = characters.by_ref().take(count).collect();
        self.rest = characters.as_str();
        copied
    }

    /// Reads `text` if it comes next.
    fn skip(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        true
    }
}

/// Writes one character, or a range for a class, without the surrogates at its ends.
fn range(low: u32, high: u32) -> String {
    match (SURROGATES.contains(&low), SURROGATES.contains(&high)) {
        (true, true) => NO_CHARACTER.into(),
        (true, false) => range(SURROGATES.end, high),
        (false, true) => range(low, SURROGATES.start - 1),
        (false, false) if low == high => format!(r"\x{{{low:x}}}"),
        (false, false) => format!(r"\x{{{low:x}}}-\x{{{high:x}}}"),
    }
}

fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|next| !belongs(next)).unwrap_or(text.len()))
}

/// Splits off the argument of an escape, which is in braces or else has `length` bytes.
fn split_argument(text: &str, length: usize) -> Option<(&str, &str)> {
    let Some(inner) = text.strip_prefix('{') else { return text.split_at_checked(length) };
    let (argument, rest) = split_while(inner, |next| !matches!(next, '{' | '}'));
    Some((argument, rest.strip_prefix('}')?))
}

/// Parses the digits of a split text. `None` if they are no number.
fn number<'p>((digits, rest): (&str, &'p str), radix: u32) -> Option<(u32, &'p str)> {
    Some((u32::from_str_radix(digits, radix).ok()?, rest))
}

/// Returns whether any group of a rewritten pattern turns on the flag `i`.
fn ignores_case(rewritten: &str) -> bool {
    let mut groups = rewritten.split("(?").skip(1);
    groups.any(|group| split_while(group, |next| next.is_ascii_alphabetic()).0.contains('i'))
}
