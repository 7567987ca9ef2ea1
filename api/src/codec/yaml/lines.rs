//! Finds the lines of duplicate keys in YAML. It reads the bodies of clients, so it builds no paths
//! as `field_lines.rs` does: those could be far larger than the document.
use serde_saphyr::granit_parser::{Event, Parser};
use std::collections::BTreeSet;

/// A map whose end has not been read.
#[derive(Default)]
struct OpenMap {
    keys: BTreeSet<String>,
    /// The number of keys and values so far, which alternate.
    nodes: usize,
}

/// Returns the line (from 1) and the last name of each path in `duplicates`. The line is 1 if the
/// text has no repeated key of that name, as when two spellings of a number are the same key.
#[must_use]
pub fn duplicate_lines(document: &[u8], duplicates: &[String]) -> Vec<(usize, String)> {
    let repeated = repeated_keys(&String::from_utf8_lossy(document));
    let mut found: Vec<(usize, String)> = Vec::new();
    for path in duplicates {
        let name = last_name(path);
        let earlier = found.iter().filter(|(_, other)| other == name).count();
        // An alias repeats the duplicates of its anchor, so there may be more paths than keys.
        let key = repeated.iter().filter(|(_, other)| other == name).take(earlier + 1).last();
        found.push((key.map_or(1, |(line, _)| *line), name.to_owned()));
    }
    found
}

fn last_name(path: &str) -> &str {
    path.rsplit(['.', ']']).next().unwrap_or(path)
}

/// Returns the line and the last name of each key of the first document that its map has already.
fn repeated_keys(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    // A list is `None`.
    let mut open: Vec<Option<OpenMap>> = Vec::new();
    // The parser of the document's values reports a syntax error.
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        if event.is_node()
            && let Some(Some(map)) = open.last_mut()
        {
            if map.nodes.is_multiple_of(2)
                && let Some((key, _)) = event.scalar()
                && !map.keys.insert(key.to_owned())
            {
                found.push((span.start.line(), last_name(key).to_owned()));
            }
            map.nodes += 1;
        }

        match event {
            Event::MappingStart { .. } => open.push(Some(OpenMap::default())),
            Event::SequenceStart { .. } => open.push(None),
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => {
                open.pop();
            }
            Event::DocumentEnd { .. } => break,
            _ => {}
        }
    }
    found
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

    #[test]
    fn a_text_block_a_value_or_a_later_document_is_no_duplicate() {
        let text = "text: |\n  a: 1\n  a: 2\nmap: {b: a, a: 1,\n  a: 2,\n  a: 3}\nlast: {a: 4}\n\
            ---\na: 1\na: 2\n";
        let found = duplicate_lines(text.as_bytes(), &["map.a".into(), "map.a".into()]);
        assert_eq!(found, [(5, "a".to_owned()), (6, "a".to_owned())]);
    }
}
