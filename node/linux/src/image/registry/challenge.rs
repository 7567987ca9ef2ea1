//! Reads the header `WWW-Authenticate` (RFC 9110, section 11.6.1). Pure.

/// The parameters of a challenge for a token.
#[derive(Default)]
pub(super) struct Challenge {
    /// The URL of the token service.
    pub(super) realm: Option<String>,
    pub(super) service: Option<String>,
    /// Separated by spaces.
    pub(super) scopes: String,
}

/// Finds the challenge for a token in one header, which may have several challenges.
pub(super) fn bearer(header: &str) -> Option<Challenge> {
    let mut found: Option<Challenge> = None;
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
            match (&mut found, word.to_ascii_lowercase().as_str()) {
                (Some(challenge), "realm") => challenge.realm = Some(value),
                (Some(challenge), "service") => challenge.service = Some(value),
                (Some(challenge), "scope") => challenge.scopes = value,
                _ => {}
            }
        } else if found.is_some() {
            // A word without a value begins the next challenge.
            return found;
        } else if word.eq_ignore_ascii_case("bearer") {
            found = Some(Challenge::default());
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
            assert_eq!(found.and_then(|found| found.realm).as_deref(), expected, "{header}");
        }
    }
}
