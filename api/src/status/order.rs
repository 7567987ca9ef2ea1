//! Writes a `Status` with its keys in the order of Go's structs. JSON has no order, but scripts and
//! the tests of clients search the text of an error.
use serde::ser::{Serialize, Serializer};
use serde_json::Value;

const STATUS: &[&str] =
    &["kind", "apiVersion", "metadata", "status", "message", "reason", "details", "code"];
/// The keys of the details, and then those of a cause.
const NESTED: &[&str] =
    &["name", "group", "kind", "uid", "causes", "retryAfterSeconds", "reason", "message", "field"];

/// Returns the JSON of a `Status`.
///
/// ```
/// let status = api::status::Status::bad_request("no").to_value();
/// let text = api::status::ordered_json(&status);
/// assert!(text.starts_with(r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"#));
/// ```
#[must_use]
pub fn ordered_json(status: &Value) -> String {
    serde_json::to_string(&Ordered { value: status, keys: STATUS }).expect("all keys are strings")
}

struct Ordered<'v> {
    value: &'v Value,
    keys: &'static [&'static str],
}

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let nested = |value| Ordered { value, keys: NESTED };
        match self.value {
            Value::Array(items) => serializer.collect_seq(items.iter().map(nested)),
            Value::Object(fields) => {
                let mut fields = Vec::from_iter(fields);
                fields.sort_by_key(|(key, _)| self.keys.iter().position(|known| known == key));
                serializer.collect_map(fields.into_iter().map(|(key, value)| (key, nested(value))))
            }
            scalar => scalar.serialize(serializer),
        }
    }
}
