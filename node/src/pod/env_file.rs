//! Reads a variable from a file with lines such as `NAME='value'` (KEP-3721). Pure.
use super::spec::FileKeyRef;

/// Returns the value of the referenced variable in `text`, or `None` for an optional variable that
/// is missing or empty. An error never quotes the file, which may hold secrets.
pub(super) fn value<'a>(text: &'a str, reference: &FileKeyRef) -> Result<Option<&'a str>, String> {
    let FileKeyRef { key, path, optional, .. } = reference;
    match find(text, key) {
        None => Err(format!("couldn't parse env file {path:?}: write each line as NAME='value'")),
        Some("") if *optional => Ok(None),
        Some("") => Err(format!("environment variable key {key:?} not found in file {path:?}")),
        found => Ok(found),
    }
}

/// Returns the value of `key`, which is empty if the key is missing. Returns `None` for invalid
/// text before the key.
fn find<'a>(mut rest: &'a str, key: &str) -> Option<&'a str> {
    let split_line = |text: &'a str| text.split_once('\n').unwrap_or((text, ""));
    let is_comment = |line: &str| matches!(line.trim().chars().next(), None | Some('#'));
    while !rest.is_empty() {
        let (line, next) = split_line(rest);
        if is_comment(line) {
            rest = next;
            continue;
        }
        let (name, after) = rest.split_at(line.find('=')?);
        if name.is_empty() || name.ends_with([' ', '\t']) {
            return None;
        }

        // As in a shell, a space after the sign ends an empty value.
        let (value, (comment, next)) = if after[1..].starts_with([' ', '\t']) {
            ("", ("", next))
        } else {
            let (value, after) = after.strip_prefix("='")?.split_once('\'')?;
            (value, split_line(after))
        };
        if !is_comment(comment) {
            return None;
        }
        if name.trim_start() == key {
            return Some(value);
        }
        rest = next;
    }
    Some("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_quoted_and_may_have_several_lines() {
        let text = "# A='0'\n\n  A='1' # one\nB='x\nC=$A'\nD= 'lost'\nA='2'";
        let found = ["A", "B", "C", "D"].map(|key| find(text, key));
        assert_eq!(found, ["1", "x\nC=$A", "", ""].map(Some));
        for invalid in ["A", "A=1", "A ='1'", "='1'", "A='1", "A='1' x"] {
            assert_eq!(find(invalid, "A"), None, "{invalid}");
        }
    }
}
