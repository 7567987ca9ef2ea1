//! Compiles patterns with the RE2 syntax that Kubernetes uses: `\d`, `\w`, `\s` and `\b` are
//! ASCII-only, and character classes have no set operators.
use regex::{Regex, RegexBuilder};

/// Bytes a compiled pattern may take.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// # Errors
/// If the pattern is invalid or too large.
pub fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(&translate_re2(pattern)).size_limit(PATTERN_BYTES_MAX).build().map_err(
        |error| {
            let error = error.to_string();
            let last = error.lines().last().unwrap_or_default();
            format!("error parsing regexp: {}: `{pattern}`", last.trim_start_matches("error: "))
        },
    )
}

fn translate_re2(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len() + 16);
    let mut rest = pattern.chars().peekable();
    // Inside a character class: the number of its characters read so far.
    let mut class: Option<usize> = None;
    while let Some(one) = rest.next() {
        let first = class == Some(0);
        if let Some(seen) = &mut class {
            *seen += 1;
        }
        match (one, class) {
            ('\\', _) => match rest.next() {
                Some('d') => out.push_str("[0-9]"),
                Some('D') => out.push_str("[^0-9]"),
                Some('w') => out.push_str("[0-9A-Za-z_]"),
                Some('W') => out.push_str("[^0-9A-Za-z_]"),
                Some('s') => out.push_str("[\\t\\n\\x0C\\r ]"),
                Some('S') => out.push_str("[^\\t\\n\\x0C\\r ]"),
                Some(boundary @ ('b' | 'B')) if class.is_none() => {
                    out.extend(["(?-u:\\", if boundary == 'b' { "b" } else { "B" }, ")"])
                }
                Some(other) => out.extend(['\\', other]),
                None => out.push('\\'),
            },
            ('[', None) => {
                class = Some(0);
                out.push('[');
                if rest.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
            }
            ('[', Some(_)) if rest.peek() == Some(&':') => {
                out.push('[');
                // Copy a named class such as `[:alpha:]` unchanged.
                let mut before = ' ';
                for inner in rest.by_ref() {
                    out.push(inner);
                    if before == ':' && inner == ']' {
                        break;
                    }
                    before = inner;
                }
            }
            (']', Some(_)) if !first => {
                class = None;
                out.push(']');
            }
            ('[' | ']' | '&' | '~', Some(_)) => out.extend(['\\', one]),
            _ => out.push(one),
        }
    }
    out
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
        ] {
            assert_eq!(compile(pattern).expect(pattern).is_match(text), fits, "{pattern} {text}");
        }
        assert!(compile("(").expect_err("unclosed").starts_with("error parsing regexp: "));
        assert!(compile(r"\").is_err());
    }
}
