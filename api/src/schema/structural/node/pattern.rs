//! Compiles patterns with the RE2 syntax that Kubernetes uses: `\d`, `\w`, `\s` and `\b` are
//! ASCII-only, and character classes have no set operators.
use regex::{Regex, RegexBuilder};

/// Bytes a compiled pattern may take.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Compiles the `pattern` of a schema.
///
/// # Errors
/// If the pattern is invalid or too large.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(&cel::pattern::translate_re2(pattern))
        .size_limit(PATTERN_BYTES_MAX)
        .build()
        .map_err(|error| {
            let error = error.to_string();
            let last = error.lines().last().unwrap_or_default();
            format!("error parsing regexp: {}: `{pattern}`", last.trim_start_matches("error: "))
        })
}

#[cfg(test)]
mod tests {
    use super::compile;

    #[test]
    fn patterns_are_read_as_re2_does() {
        for (pattern, text, fits) in [
            (r"^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$", "* * * * */5", true),
            (r"^\d$", "٣", false),
            (r"^[\d.]+$", "1.2", true),
            (r"^[^\d]$", "a", true),
            (r"^[]a]+$", "]a", true),
            (r"^[[a]+$", "[a", true),
            (r"^[a&&b]+$", "a&b", true),
            (r"^[[:alpha:]_]+$", "ab_", true),
            (r"\bx\b", "éx", true),
            (r"^\.\[$", ".[", true),
            (r"^[\p{L}\p{Z}\p{N}_.:/=+\-@]*$", "Größe 1", true),
            (r"^\p{Greek}+$", "abc", false),
        ] {
            assert_eq!(compile(pattern).expect(pattern).is_match(text), fits, "{pattern} {text}");
        }
        assert!(compile("(").expect_err("unclosed").starts_with("error parsing regexp: "));
        assert!(compile(r"\").is_err());
    }
}
