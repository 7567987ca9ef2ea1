//! Finds the line of a field in a YAML or JSON document, for an error that names the field's path.
use serde_saphyr::granit_parser::{Event, Parser};
use std::collections::BTreeMap;

/// The line of each key and each list item of one document.
#[derive(Debug, Default)]
pub struct FieldLines {
    /// By a path in which a dot precedes each key and each index: `.spec.ports.0.name`.
    lines: BTreeMap<String, usize>,
}

/// A map or a list whose end has not been read.
struct Collection {
    path: String,
    next: Next,
}

/// What the next node of a collection is.
enum Next {
    Item(usize),
    Key,
    /// The value of the key with this path.
    Value(String),
}

impl FieldLines {
    /// Reads a document. It has no lines for the fields after a syntax error, or within an alias.
    #[must_use]
    pub fn new(document: &str) -> Self {
        let mut lines = BTreeMap::new();
        let mut open: Vec<Collection> = Vec::new();
        // The parser of the document's values reports a syntax error.
        for (event, span) in Parser::new_from_str(document).map_while(Result::ok) {
            if matches!(event, Event::MappingEnd { .. } | Event::SequenceEnd { .. }) {
                open.pop();
            }
            if !event.is_node() {
                continue;
            }
            let (path, begins_field) = match open.last_mut() {
                Some(parent) => parent.advance(event.scalar().map_or("", |(text, _)| text)),
                None => (String::new(), true),
            };
            if begins_field {
                lines.insert(path.clone(), span.start.line());
            }
            match event {
                Event::MappingStart { .. } => open.push(Collection { path, next: Next::Key }),
                Event::SequenceStart { .. } => open.push(Collection { path, next: Next::Item(0) }),
                _ => {}
            }
        }
        Self { lines }
    }

    /// Returns the line, from 1, of a path such as `spec.ports[0].name` or `data[a.txt]`. If the
    /// document lacks that field, it is the line of the nearest one that would contain it.
    #[must_use]
    pub fn line(&self, path: &str) -> usize {
        let whole = format!(".{}", path.replace('[', ".").replace(']', ""));
        let mut path = whole.as_str();
        loop {
            if let Some(line) = self.lines.get(path) {
                return *line;
            }
            let Some((parent, _)) = path.rsplit_once('.') else { return 1 };
            path = parent;
        }
    }
}

impl Collection {
    /// Takes the next node, whose text is `text`. Returns its path, and whether it is a key or an
    /// item.
    fn advance(&mut self, text: &str) -> (String, bool) {
        match std::mem::replace(&mut self.next, Next::Key) {
            Next::Item(index) => {
                self.next = Next::Item(index + 1);
                (format!("{}.{index}", self.path), true)
            }
            Next::Key => {
                let path = format!("{}.{text}", self.path);
                self.next = Next::Value(path.clone());
                (path, true)
            }
            Next::Value(path) => (path, false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FieldLines;

    #[test]
    fn a_path_leads_to_its_line_or_to_that_of_its_nearest_parent() {
        let document = "# head\nkind: A\ndata:\n  a.txt: |\n    ports: text\nports:\n- name: a\n\
            - {name: b,\n   port: &one {a: 1}}\n- *one\nkind: B\n";
        let lines = FieldLines::new(document);
        for (path, line) in [
            ("", 2),
            ("missing.field", 2),
            ("data[a.txt]", 4),
            ("ports", 6),
            ("ports[0].port", 7),
            ("ports[1].port.a", 9),
            ("ports[2].a", 10),
            ("kind", 11),
        ] {
            assert_eq!(lines.line(path), line, "{path}");
        }
    }
}
