//! Removes the arguments of an exec from its URL, because they often have passwords.
use model::redaction::REDACTED;
use percent_encoding::percent_decode_str;

/// Returns `uri` with the program as its only `command`, and a mark for each argument.
pub(super) fn redact(uri: &str) -> String {
    let Some((path, query)) = uri.split_once('?') else { return uri.to_owned() };
    let mut is_argument = false;
    let mut parameters = Vec::new();
    for parameter in query.split('&') {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        if !percent_decode_str(name).eq(*b"command") {
            parameters.push(parameter.to_owned());
            continue;
        }

        let shown = if is_argument { REDACTED.to_owned() } else { program(value) };
        parameters.push(format!("{name}={shown}"));
        is_argument = true;
    }
    format!("{path}?{}", parameters.join("&"))
}

/// Cuts the encoded first word of a command where a program's name cannot go on. A user may have
/// put quotes around the whole command, or begun it with `PASSWORD=...`.
fn program(encoded: &str) -> String {
    let encoded_name = encoded.split('+').next().unwrap_or_default();
    let name = percent_decode_str(encoded_name).decode_utf8_lossy();
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    let start = name.split(|letter| !is_in_name(letter)).next().unwrap_or_default();
    if start == name && encoded_name == encoded {
        return encoded.to_owned();
    }
    format!("{start}{REDACTED}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_program_of_a_command_stays() {
        for (query, expected) in [
            ("command=%2Fbin%2Fsh&stdout=true", "command=%2Fbin%2Fsh&stdout=true"),
            (
                "command=db&tty=1&command=-pX&%63ommand=Y",
                "command=db&tty=1&command=***&%63ommand=***",
            ),
            ("command=db+-pX", "command=db***"),
            ("command=db%20-pX", "command=db***"),
            ("command=PASSWORD%3DX&command=db", "command=PASSWORD***&command=***"),
            ("ports=80", "ports=80"),
        ] {
            assert_eq!(super::redact(&format!("/exec?{query}")), format!("/exec?{expected}"));
        }
    }
}
