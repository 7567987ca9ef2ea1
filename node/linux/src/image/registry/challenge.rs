//! Reads the header `WWW-Authenticate` (RFC 9110, section 11.6.1). Pure.
use std::collections::BTreeMap;

/// The parameters of a challenge, by their names in lower case.
pub(super) type Parameters = BTreeMap<String, String>;

/// Finds the challenge for a token in one header, which may have several challenges.
pub(super) fn bearer(header: &str) -> Option<Parameters> {
    let mut found: Option<Parameters> = None;
    let mut rest = header;
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',', '=']);
        if rest.is_empty() {
            return found;
        }

        let (word, after) = rest.split_at(rest.find([' ', '\t', ',', '=']).unwrap_or(rest.len()));
        rest = after.trim_start();
        if let Some(after) = rest.strip_prefix('=') {
            rest = after.trim_start();
            let value = take_value(&mut rest);
            if let Some(parameters) = &mut found {
                parameters.insert(word.to_ascii_lowercase(), value);
            }
        } else if found.is_some() {
            // A word without a value begins the next challenge.
            return found;
        } else if word.eq_ignore_ascii_case("bearer") {
            found = Some(Parameters::new());
        }
    }
}

/// Takes a word or a quoted string from the start of `rest`.
fn take_value(rest: &mut &str) -> String {
    let Some(quoted) = rest.strip_prefix('"') else {
        let (word, after) = rest.split_at(rest.find([' ', '\t', ',']).unwrap_or(rest.len()));
        *rest = after;
        return word.to_owned();
    };

    let mut value = String::new();
    let mut letters = quoted.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '"' => break,
            '\\' => value.extend(letters.next()),
            _ => value.push(letter),
        }
    }
    *rest = letters.as_str();
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameters_of_the_bearer_challenge_are_found() {
        for (header, expected) in [
            (r#"Bearer realm="https://a/t",scope="r:a:pull,push""#, Some("https://a/t")),
            (r#"BEARER service=a , Realm = "b\"c""#, Some("b\"c")),
            (r#"Bearer error="realm=\"x\"", my_realm="y", realm=z"#, Some("z")),
            (r#"Basic realm="Bearer a", Bearer realm="b", Other realm="c""#, Some("b")),
            (r#"Negotiate YQ==, Bearer realm="unterminated"#, Some("unterminated")),
            ("Bearer realm=", Some("")),
            (r#"Basic realm="a""#, None),
            ("", None),
        ] {
            let found = bearer(header);
            assert_eq!(found.as_ref().map(|found| found["realm"].as_str()), expected, "{header}");
        }
    }
}
