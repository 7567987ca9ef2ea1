//! The fields that Go encodes even when they are unset. A Go client that reads and writes an object
//! adds them, so an object must have them from the start, or that write would change it.
use crate::schema::fields::zero;
use crate::schema::structure::{Message, OBJECT_META, Shape, Type};
use serde_json::{Map, Value};

/// Adds the zero value of each such field that `value` lacks. Lists and maps stay absent, because
/// Go encodes them as null.
pub(crate) fn fill(message: &'static Message, value: &mut Value) {
    let Some(fields) = value.as_object_mut() else { return };
    fill_fields(message, fields);
}

/// The object of a kind before its creation. Its creator does not own these fields.
pub(crate) fn empty_object(message: &'static Message) -> Value {
    let always = message.json_fields().into_iter().filter(|field| field.always);
    let fields = always.map(|field| {
        let value = match field.shape {
            Shape::One => field.message().map_or_else(|| zero(field.kind), empty_object),
            Shape::List => Value::Array(Vec::new()),
            Shape::Map => Value::Object(Map::new()),
        };
        (field.name.to_owned(), value)
    });
    Value::Object(fields.collect())
}

fn fill_fields(message: &'static Message, fields: &mut Map<String, Value>) {
    for field in &message.fields {
        if field.always && field.shape == Shape::One && !fields.contains_key(field.name) {
            fields.insert(field.name.to_owned(), zero(field.kind));
        }

        // Metadata, statuses and schemas can be large, and have no marked fields.
        let Type::Message(name) = field.kind else { continue };
        if name == OBJECT_META || field.name == "status" || name.ends_with(".JSONSchemaProps") {
            continue;
        }
        let present = field.name.is_empty() || fields.contains_key(field.name);
        let Some(inner) = present.then(|| field.message()).flatten() else { continue };
        match (field.shape, fields.get_mut(field.name)) {
            (_, None) => fill_fields(inner, fields),
            (Shape::List, Some(Value::Array(items))) => {
                for item in items {
                    fill(inner, item);
                }
            }
            (Shape::Map, Some(Value::Object(entries))) => {
                for entry in entries.values_mut() {
                    fill(inner, entry);
                }
            }
            (_, Some(value)) => fill(inner, value),
        }
    }
}
