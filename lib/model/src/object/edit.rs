//! Changes fields of an object's canonical JSON in one pass, without building a tree. The result
//! has the same bytes as decoding, changing and encoding the object.
use crate::object::raw::{take_name, take_value};

/// A change of one field.
#[derive(Clone, Copy)]
pub enum Edit<'a> {
    /// Sets the field to a string.
    Text(&'a str),
    /// Removes the field, if it exists.
    Remove,
    /// Changes fields of an object, which is created if the field holds none. An empty list changes
    /// nothing.
    Within(&'a Edits<'a>),
    /// Calls the function with the field's JSON, which is empty if the field is missing. The
    /// function appends the canonical JSON of the new value.
    With(&'a dyn Fn(&[u8], &mut Vec<u8>)),
}

/// Changes of the fields of one object, sorted by name. The names need no escapes.
pub type Edits<'a> = [(&'a str, Edit<'a>)];

/// The fields of a body that precede the sorted ones: apiVersion, kind and metadata.
const LEADING_IN_BODY: usize = 3;
/// The same in the metadata: name.
const LEADING_IN_METADATA: usize = 1;
/// Capacity for the added fields, so that the result is usually allocated once.
const GROWTH_BYTES: usize = 320;

/// Applies `edits` to `Body::text`. Returns `None` if the text is not canonical JSON.
#[must_use]
pub fn apply(mut text: &[u8], edits: &Edits<'_>) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len() + GROWTH_BYTES);
    edit_object(&mut text, edits, LEADING_IN_BODY, &mut out)?;
    Some(out)
}

/// Consumes the value at the start of `rest`, and appends the changed object. Its first `leading`
/// fields are not sorted.
fn edit_object(
    rest: &mut &[u8],
    edits: &Edits<'_>,
    leading: usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    let Some(fields) = rest.strip_prefix(b"{") else {
        take_value(rest);
        return edit_object(&mut &b"{}"[..], edits, 0, out);
    };
    *rest = fields;
    out.push(b'{');
    let mut left: Vec<_> =
        edits.iter().rev().filter(|(_, edit)| !matches!(edit, Edit::Within([]))).collect();
    for position in 0.. {
        let next = take_name(rest);
        let is_due =
            |name: &str| position >= leading && next.is_none_or(|next| precedes(name, next));
        while let Some((name, edit)) = left.pop_if(|(name, _)| is_due(name)) {
            edit_field(&mut &[][..], name.as_bytes(), *edit, 0, out)?;
        }
        let Some(name) = next else { break };
        if let Some(at) = left.iter().position(|(edited, _)| edited.as_bytes() == name) {
            let inner =
                if position < leading && name == b"metadata" { LEADING_IN_METADATA } else { 0 };
            edit_field(rest, name, left.remove(at).1, inner, out)?;
        } else {
            push_name(name, out);
            out.extend_from_slice(take_value(rest)?);
        }
    }
    *rest = rest.strip_prefix(b"}")?;
    out.push(b'}');
    Some(())
}

/// Consumes the field's value, unless `rest` is empty, and appends the changed field.
fn edit_field(
    rest: &mut &[u8],
    name: &[u8],
    edit: Edit<'_>,
    leading: usize,
    out: &mut Vec<u8>,
) -> Option<()> {
    match edit {
        Edit::Remove => {
            take_value(rest);
        }
        Edit::Text(text) => {
            take_value(rest);
            push_name(name, out);
            serde_json::to_writer(out, text).ok()?;
        }
        Edit::With(write) => {
            push_name(name, out);
            write(take_value(rest).unwrap_or_default(), out);
        }
        Edit::Within(edits) => {
            push_name(name, out);
            edit_object(rest, edits, leading, out)?;
        }
    }
    Some(())
}

fn push_name(name: &[u8], out: &mut Vec<u8>) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    out.push(b'"');
    out.extend_from_slice(name);
    out.extend_from_slice(b"\":");
}

/// Fields are sorted by their decoded names.
fn precedes(name: &str, encoded: &[u8]) -> bool {
    if !encoded.contains(&b'\\') {
        return name.as_bytes() < encoded;
    }
    serde_json::from_slice::<String>(&[b"\"", encoded, b"\""].concat())
        .is_ok_and(|decoded| *name < *decoded)
}
