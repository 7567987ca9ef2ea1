//! Finds the line of a field in a YAML or JSON document, for an error that names the field's path.
use super::events::{EventKind, Events, LineEnds, Source};
use super::scalars::Scalar;
use model::json::depth::LEVELS_MAX;
use std::collections::BTreeMap;

/// The line of each key and each list item of one document.
///
/// A path does not say whether a dot is within a key. So a key such as `a.txt` is stored as two
/// steps, like a map within a map.
#[derive(Debug, Default)]
pub struct FieldLines {
    /// The field that a name or an index leads to from another field. Fields are numbered, and the
    /// document is 0.
    steps: BTreeMap<(usize, String), usize>,
    /// It lacks the fields that are only the first steps of a key.
    lines: BTreeMap<usize, usize>,
}

/// A map or a list whose end has not been read.
struct Collection {
    field: usize,
    next: Next,
}

/// What the next node of a collection is.
enum Next {
    Item(usize),
    Key,
    /// The value of this field.
    Value(usize),
}

impl FieldLines {
    /// Reads a document. It has no lines for the fields after a syntax error, or within an alias.
    #[must_use]
    pub fn new(document: &str) -> Self {
        let mut lines = Self::default();
        // The parser of the document's values reports any error.
        let Ok(source) = Source::new(document, LineEnds::AsWritten) else { return lines };
        let mut events = Events::new(&source);
        let mut open: Vec<Collection> = Vec::new();
        // After an error, which that parser reports too, there are no more fields.
        while open.len() <= LEVELS_MAX
            && let Ok(Some(event)) = events.next()
        {
            if matches!(event.kind, EventKind::End) {
                open.pop();
                continue;
            }
            let (field, begins_field) = match open.last_mut() {
                Some(parent) => lines.advance(parent, &event.kind),
                None => (0, true),
            };
            if begins_field {
                lines.lines.insert(field, event.line);
            }
            match event.kind {
                EventKind::Map => open.push(Collection { field, next: Next::Key }),
                EventKind::List => open.push(Collection { field, next: Next::Item(0) }),
                _ => {}
            }
        }
        lines
    }

    /// Returns the line, from 1, of a path such as `spec.ports[0].name` or `data[a.txt]`. If the
    /// document lacks that field, it is the line of the nearest one that would contain it.
    #[must_use]
    pub fn line(&self, path: &str) -> usize {
        let mut field = 0;
        let mut line = self.lines.get(&field);
        for step in steps(path) {
            let Some(next) = self.steps.get(&(field, step.to_owned())) else { break };
            field = *next;
            line = self.lines.get(&field).or(line);
        }
        line.copied().unwrap_or(1)
    }

    /// Takes the next node of `parent`. Returns its field, and whether it is a key or an item.
    fn advance(&mut self, parent: &mut Collection, node: &EventKind) -> (usize, bool) {
        match std::mem::replace(&mut parent.next, Next::Key) {
            Next::Item(index) => {
                parent.next = Next::Item(index + 1);
                (self.add(parent.field, &index.to_string()), true)
            }
            Next::Key => {
                let name = match node {
                    EventKind::Scalar(text, tag) => {
                        Scalar::resolve(text, *tag).and_then(Scalar::into_key).ok()
                    }
                    _ => None,
                };
                // No path names an alias or a key that is refused.
                let field = self.add(parent.field, name.as_deref().unwrap_or("*"));
                parent.next = Next::Value(field);
                (field, true)
            }
            Next::Value(field) => (field, false),
        }
    }

    fn add(&mut self, parent: usize, name: &str) -> usize {
        let mut field = parent;
        // A key with very many dots must not need much more memory than its text.
        for step in steps(name).take(STEPS_PER_KEY) {
            let new = self.steps.len() + 1;
            field = *self.steps.entry((field, step.to_owned())).or_insert(new);
        }
        field
    }
}

/// More than any label or file name has.
const STEPS_PER_KEY: usize = 16;

fn steps(path: &str) -> impl Iterator<Item = &str> {
    path.strip_prefix('[').unwrap_or(path).split(['.', '[']).map(|step| step.trim_end_matches(']'))
}

#[cfg(test)]
mod tests {
    use super::FieldLines;

    #[test]
    fn a_path_leads_to_its_line_or_to_that_of_its_nearest_parent() {
        let document = "# head\nkind: A\ndata:\n  a.txt: |\n    ports: text\nports:\n- name: a\n\
            - {name: b,\n   port: &one {a: 1}}\n- *one\nkind: B\non: 1\n";
        let lines = FieldLines::new(document);
        for (path, line) in [
            ("", 2),
            ("missing.field", 2),
            ("data[a.txt]", 4),
            ("data[a.log]", 3),
            ("ports", 6),
            ("ports[0].port", 7),
            ("ports[1].port.a", 9),
            ("ports[2].a", 10),
            ("kind", 11),
            ("true", 12),
        ] {
            assert_eq!(lines.line(path), line, "{path}");
        }
    }
}
