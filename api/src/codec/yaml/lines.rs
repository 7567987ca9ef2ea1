//! Finds the line numbers of duplicate keys in YAML. The result is exact for block style. For flow
//! style it is the last line that contains the key.

/// Returns the line (from 1) and the key of each path in `duplicates`.
#[must_use]
pub fn duplicate_lines(document: &[u8], duplicates: &[String]) -> Vec<(usize, String)> {
    let text = String::from_utf8_lossy(document);
    let mut seen = block_duplicates(&text);
    let mut found = Vec::new();
    for path in duplicates {
        let name = path.rsplit(['.', ']']).next().unwrap_or(path);
        let at = seen.iter().position(|(_, key)| key == name);
        let line = at.map(|at| seen.remove(at).0).unwrap_or_else(|| last_line_with(&text, name));
        found.push((line, name.to_owned()));
    }
    found
}

fn last_line_with(text: &str, name: &str) -> usize {
    let lines = text.lines().enumerate();
    lines
        .filter(|(_, line)| line.contains(name) && line.contains(':'))
        .last()
        .map_or(1, |(at, _)| at + 1)
}

/// Returns the line and name of each repeated key in a block mapping.
fn block_duplicates(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    // The open blocks, each with its indentation and its keys so far.
    let mut blocks: Vec<(usize, Vec<String>)> = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let mut rest = line.trim_start_matches(' ');
        if rest.is_empty() || rest.starts_with('#') {
            continue;
        }
        let mut indent = line.len() - rest.len();
        while let Some(item) = rest.strip_prefix("- ") {
            // Each list item starts a new block.
            blocks.retain(|(known, _)| *known <= indent);
            let inner = item.trim_start_matches(' ');
            indent += rest.len() - inner.len();
            rest = inner;
        }
        blocks.retain(|(known, _)| *known <= indent);
        let Some(name) = key(rest) else { continue };
        match blocks.last_mut().filter(|(known, _)| *known == indent) {
            Some((_, names)) if names.contains(&name) => found.push((at + 1, name)),
            Some((_, names)) => names.push(name),
            None => blocks.push((indent, vec![name])),
        }
    }
    found
}

fn key(text: &str) -> Option<String> {
    let (name, after) = text.split_once(':')?;
    let name = name.trim().trim_matches(['"', '\'']);
    ((after.is_empty() || after.starts_with(' ')) && !name.starts_with(['{', '[']))
        .then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::duplicate_lines;

    #[test]
    fn a_duplicate_key_is_reported_with_its_line() {
        let text = "\napiVersion: v1\nspec:\n  foo: a\n  ports:\n  - name: x\n    port: 1\n  - \
            name: y\n    name: z\n  foo: b\n";
        let messages =
            duplicate_lines(text.as_bytes(), &["spec.ports[1].name".into(), "spec.foo".into()]);
        assert_eq!(messages, [(9, "name".to_owned()), (10, "foo".to_owned())]);
        assert_eq!(duplicate_lines(b"{\"a\": 1,\n\"a\": 2}", &["a".into()]), [(2, "a".to_owned())]);
    }
}
