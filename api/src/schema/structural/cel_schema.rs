//! What a structural schema means for the expressions of its rules (upstream: `cel/model`).
use super::format;
use super::node::{AdditionalProperties, SchemaNode, Unique};
use cel::{Form, Schema};

impl Schema for SchemaNode {
    fn form(&self) -> Form<'_> {
        match (&*self.kind, &self.unique) {
            ("string", _) => match &*self.limits.format {
                "byte" => Form::Bytes,
                "duration" => Form::Duration,
                "date" | "date-time" => Form::Timestamp,
                _ => Form::Plain,
            },
            ("object", _) if !self.properties.is_empty() => Form::Object,
            ("number", _) => Form::Number,
            ("array", Unique::Items) => Form::Set,
            ("array", Unique::Keys(keys)) => Form::KeyedList(keys),
            _ => Form::Plain,
        }
    }

    fn field(&self, name: &str) -> Option<&dyn Schema> {
        Some(field(self, name)?)
    }

    fn items(&self) -> Option<&dyn Schema> {
        Some(self.items.as_deref()?)
    }

    fn normalize(&self, text: &str) -> Result<String, String> {
        match &*self.limits.format {
            "duration" => {
                format::go_duration(text).ok_or_else(|| format!("Invalid duration {text}"))
            }
            "date" => Ok(format!("{text}T00:00:00Z")),
            _ => Ok(text.to_owned()),
        }
    }
}

/// The schema of a field of an object, or of an entry of a map.
pub(super) fn field<'n>(node: &'n SchemaNode, name: &str) -> Option<&'n SchemaNode> {
    match &node.additional {
        AdditionalProperties::Of(entries) => Some(entries),
        _ => node.properties.get(name),
    }
}

/// Turns a rule's `fieldPath`, such as `.labels['a.b']`, into the path of an error, such as
/// `labels[a.b]`. Returns `None` if it names no field below `node`.
pub(super) fn field_path(mut node: &SchemaNode, mut rest: &str) -> Option<String> {
    let mut path = String::new();
    while !rest.is_empty() {
        let name;
        (name, rest) = match rest.strip_prefix("['") {
            Some(quoted) => split_quoted(quoted)?,
            None => {
                let plain = rest.strip_prefix('.')?;
                let (name, rest) =
                    plain.split_at(plain.find(['.', '[', ']']).unwrap_or(plain.len()));
                (Some(name.to_owned()).filter(|name| !name.is_empty())?, rest)
            }
        };

        path += &match (node.properties.is_empty(), path.is_empty()) {
            (true, _) => format!("[{name}]"),
            (false, true) => name.clone(),
            (false, false) => format!(".{name}"),
        };
        node = field(node, &name)?;
    }
    Some(path)
}

/// Splits `text` after the `']` that ends a quoted name, and removes the name's escapes.
fn split_quoted(text: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut rest = text.chars();
    loop {
        name.push(match rest.next()? {
            '\'' => return Some((name, rest.as_str().strip_prefix(']')?)),
            '\\' => match rest.next()? {
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                escaped @ ('\'' | '\\') => escaped,
                _ => return None,
            },
            plain => plain,
        });
    }
}
