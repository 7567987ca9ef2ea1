//! Checks an object of a built-in kind against its message, like Kubernetes' typed decoder. It
//! removes and reports unknown fields, rejects wrong types, and drops nulls, empty lists and zeros
//! that mean unset, so that equal objects have equal bytes.
use crate::format::base64;
use crate::quantity;
use crate::schema::structure::{Message, MessageField, Shape, Type, message};
use model::field_path;
use model::limits::{EMPTY_ITEMS_MAX, STRICT_ERRORS_MAX};
use serde_json::{Map, Value};

/// The state of one traversal.
#[derive(Default)]
struct FieldChecker {
    unknown: Vec<String>,
    /// The struct field names from the root, without list indices and map keys, as Go's decoder
    /// reports them.
    stack: Vec<&'static str>,
    empty_items: usize,
    /// `None` ends the traversal at the first value of a wrong type.
    mismatches: Option<Vec<Mismatch>>,
}

/// A value that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// Such as `spec.ports[0].port`.
    pub path: String,
    /// The message of Go's decoder.
    pub message: String,
}

/// Where a value is. It becomes a text only for an unknown field.
enum Path<'a> {
    Root,
    Member(&'a Path<'a>, &'a str),
    Item(&'a Path<'a>, usize),
}

impl Path<'_> {
    fn text(&self) -> String {
        match self {
            Self::Root => String::new(),
            Self::Member(parent, name) => field_path::member(&parent.text(), name),
            Self::Item(parent, at) => field_path::item(&parent.text(), *at),
        }
    }
}

/// Checks `value` against `message`. Removes unknown fields and returns their paths.
///
/// # Errors
/// The message of Go's decoder for the first value of a wrong type, or `EMPTY_ITEMS_MAX`.
pub fn check(message: &'static Message, value: &mut Value) -> Result<Vec<String>, String> {
    let mut walk = FieldChecker::default();
    walk.object(message, value, &Path::Root)?;
    Ok(walk.unknown)
}

/// Like [`check`], but returns all values of a wrong type. It converts or removes each of them, so
/// that the rest of `value` can still be validated.
pub fn check_all(message: &'static Message, value: &mut Value) -> (Vec<String>, Vec<Mismatch>) {
    let mut walk = FieldChecker { mismatches: Some(Vec::new()), ..FieldChecker::default() };
    let result = walk.object(message, value, &Path::Root);
    let mut mismatches = walk.mismatches.unwrap_or_default();
    mismatches.extend(result.err().map(|message| Mismatch { path: String::new(), message }));
    (walk.unknown, mismatches)
}

impl FieldChecker {
    /// Notes the value at `path` and replaces it, if the traversal goes on after such an error.
    fn recover(
        &mut self,
        message: String,
        replacement: Value,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<(), String> {
        let Some(mismatches) = &mut self.mismatches else { return Err(message) };
        mismatches.push(Mismatch { path: path.text(), message });
        *value = replacement;
        Ok(())
    }

    fn object(
        &mut self,
        message: &'static Message,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<(), String> {
        let Value::Object(fields) = value else {
            return Err(self.mismatch(value, "", &format!("v1.{}", message.short())));
        };
        let mut result = Ok(());
        fields.retain(|name, value| {
            result.is_err()
                || self.member(message, name, value, path).unwrap_or_else(|error| {
                    result = Err(error);
                    true
                })
        });
        result
    }

    /// Checks one member of an object, and returns whether to keep it.
    fn member(
        &mut self,
        message: &'static Message,
        name: &str,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<bool, String> {
        let here = Path::Member(path, name);
        match message.field(name) {
            Some(field) => {
                self.stack.push(field.name);
                let keep = self.field(message, field, value, &here).or_else(|error| {
                    let is_single = matches!(field.shape, Shape::One);
                    let meant = meant_value(field.kind, value).filter(|_| is_single);
                    self.recover(error, meant.unwrap_or_default(), value, &here)?;
                    Ok(!value.is_null())
                });
                self.stack.pop();
                keep
            }
            None if matches!(name, "apiVersion" | "kind") && message.typed() => {
                if value.is_string() || value.is_null() {
                    return Ok(true);
                }
                Err(format!(
                    "json: cannot unmarshal {} into Go struct field {}.{name} of type string",
                    json_type(value),
                    message.short()
                ))
            }
            None => {
                if self.unknown.len() < STRICT_ERRORS_MAX {
                    self.unknown.push(here.text());
                }
                Ok(false)
            }
        }
    }

    /// Checks one field and returns whether to keep it.
    fn field(
        &mut self,
        owner: &'static Message,
        field: &'static MessageField,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<bool, String> {
        if value.is_null() {
            return Ok(false);
        }
        match field.shape {
            Shape::One => self.one(owner, field, value, path),
            Shape::List => {
                let Value::Array(items) = value else {
                    return Err(self.mismatch(
                        value,
                        owner.short(),
                        &format!("[]{}", go_type(field.kind)),
                    ));
                };
                for (at, item) in items.iter_mut().enumerate() {
                    self.element(owner, field, item, &Path::Item(path, at))?;
                    self.empty_items += usize::from(item.as_object().is_some_and(Map::is_empty));
                }
                if self.empty_items > EMPTY_ITEMS_MAX && self.mismatches.is_none() {
                    return Err(format!(
                        "its lists may have at most {EMPTY_ITEMS_MAX} empty items"
                    ));
                }
                Ok(!items.is_empty())
            }
            Shape::Map => {
                let Value::Object(fields) = value else {
                    return Err(self.mismatch(
                        value,
                        owner.short(),
                        &format!("map[string]{}", go_type(field.kind)),
                    ));
                };
                for (name, field_name) in fields.iter_mut() {
                    self.element(owner, field, field_name, &Path::Member(path, name))?;
                }
                Ok(!fields.is_empty())
            }
        }
    }

    /// Checks an item of a list or map. Zeros are kept, and null becomes the zero value.
    fn element(
        &mut self,
        owner: &'static Message,
        field: &'static MessageField,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<(), String> {
        if value.is_null() {
            *value = zero(field.kind);
        }
        self.one(owner, field, value, path).map(drop).or_else(|error| {
            let meant = meant_value(field.kind, value).unwrap_or_else(|| zero(field.kind));
            self.recover(error, meant, value, path)
        })
    }

    fn one(
        &mut self,
        owner: &'static Message,
        field: &'static MessageField,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<bool, String> {
        let fits = match field.kind {
            Type::Message(name) => {
                let Some(inner) = message(name) else { return Ok(true) };
                if !value.is_object() {
                    return Err(self.mismatch(
                        value,
                        owner.short(),
                        &format!("v1.{}", inner.short()),
                    ));
                }
                self.object(inner, value, path)?;
                return Ok(true);
            }
            Type::Any => return Ok(true),
            Type::SchemaOr(other) => {
                return self.schema_or(other, owner, value, path).map(|()| true);
            }
            Type::Strings => {
                value.as_array().is_some_and(|items| items.iter().all(Value::is_string))
            }
            Type::String => value.is_string(),
            Type::Bool => value.is_boolean(),
            Type::Double => value.is_number(),
            Type::Int32 => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            Type::Int64 => value.as_i64().is_some(),
            Type::IntOrString => {
                value.is_string()
                    || value.as_i64().is_some_and(|number| i32::try_from(number).is_ok())
            }
            Type::Quantity => return normalize_quantity(value).map(|()| true),
            Type::Time => return normalize_time(value, 0).map(|()| !value.is_null()),
            Type::MicroTime => return normalize_time(value, 6).map(|()| !value.is_null()),
            Type::Duration => value.is_string(),
            Type::Bytes => {
                return is_base64(value)
                    .then_some(field.keeps_zero || !is_zero(value))
                    .ok_or_else(|| self.bad_bytes(value, owner));
            }
        };
        if !fits {
            return Err(self.mismatch(value, owner.short(), go_type(field.kind)));
        }
        // An IntOrString is a pointer, so its zero is significant. The exception is `targetPort`.
        let counts =
            field.keeps_zero || field.kind == Type::IntOrString && field.name != "targetPort";
        Ok(counts || !is_zero(value))
    }

    fn schema_or(
        &mut self,
        other: &str,
        owner: &'static Message,
        value: &mut Value,
        path: &Path<'_>,
    ) -> Result<(), String> {
        let Some(schema) =
            message("apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps")
        else {
            return Ok(());
        };
        match (other, &mut *value) {
            (_, Value::Object(_)) => self.object(schema, value, path),
            ("bool", Value::Bool(_)) => Ok(()),
            ("array", Value::Array(items)) => {
                for (at, item) in items.iter_mut().enumerate() {
                    self.object(schema, item, &Path::Item(path, at))?;
                }
                Ok(())
            }
            ("strings", Value::Array(items)) if items.iter().all(Value::is_string) => Ok(()),
            _ => Err(self.mismatch(value, owner.short(), "v1.JSONSchemaProps")),
        }
    }

    fn bad_bytes(&self, value: &Value, owner: &Message) -> String {
        match value {
            Value::String(text) => {
                format!("illegal base64 data at input byte {}", base64_error_offset(text))
            }
            _ => self.mismatch(value, owner.short(), "[]uint8"),
        }
    }

    fn mismatch(&self, value: &Value, owner: &str, wanted: &str) -> String {
        let number = value.as_number().filter(|_| matches!(wanted, "int32" | "int64"));
        let found =
            number.map_or_else(|| json_type(value).to_owned(), |number| format!("number {number}"));
        if self.stack.is_empty() {
            return format!("json: cannot unmarshal {found} into Go value of type {wanted}");
        }
        format!(
            "json: cannot unmarshal {found} into Go struct field {owner}.{} of type {wanted}",
            self.stack.join(".")
        )
    }
}

/// The value that Go gives an unset field of this type.
pub(crate) fn zero(kind: Type) -> Value {
    match kind {
        Type::Bool => Value::Bool(false),
        Type::Int32 | Type::Int64 | Type::Double | Type::IntOrString => Value::from(0),
        Type::Message(_) => Value::Object(Map::new()),
        Type::Quantity => Value::from("0"),
        Type::Any | Type::SchemaOr(_) => Value::Null,
        Type::Strings => Value::Array(Vec::new()),
        _ => Value::from(""),
    }
}

/// Returns what the author has meant if the value only has too many or too few quotes.
fn meant_value(kind: Type, value: &Value) -> Option<Value> {
    match (kind, value) {
        (Type::String, Value::Number(_) | Value::Bool(_)) => Some(value.to_string().into()),
        (Type::Int32 | Type::Int64, Value::String(text)) => Some(text.parse::<i32>().ok()?.into()),
        (Type::Bool, Value::String(text)) => Some(text.parse::<bool>().ok()?.into()),
        _ => None,
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::Array(items) => items.is_empty(),
        Value::String(text) => text.is_empty(),
        _ => false,
    }
}

fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn go_type(kind: Type) -> &'static str {
    match kind {
        Type::Bool => "bool",
        Type::Int32 => "int32",
        Type::Int64 => "int64",
        Type::Double => "float64",
        Type::Bytes => "[]uint8",
        Type::IntOrString => "intstr.IntOrString",
        Type::Quantity => "resource.Quantity",
        Type::Time => "v1.Time",
        Type::MicroTime => "v1.MicroTime",
        Type::Message(name) => match name.rsplit('.').next() {
            Some("Container") => "v1.Container",
            Some("EnvVar") => "v1.EnvVar",
            Some("Volume") => "v1.Volume",
            Some(other) => other,
            None => name,
        },
        _ => "string",
    }
}

fn normalize_quantity(value: &mut Value) -> Result<(), String> {
    let text = match value {
        Value::String(text) => text.trim().to_owned(),
        Value::Number(number) => number.to_string(),
        _ => return Err(quantity::QuantityError::Format.to_string()),
    };
    let parsed = quantity::Quantity::parse(&text).map_err(|error| error.to_string())?;
    *value = Value::String(parsed.canonical());
    Ok(())
}

/// Normalizes a time to RFC 3339 in UTC with `digits` decimals. An empty string becomes null.
fn normalize_time(value: &mut Value, digits: u8) -> Result<(), String> {
    let Value::String(text) = value else {
        return Err(format!(
            "json: cannot unmarshal {} into Go value of type string",
            json_type(value)
        ));
    };
    if text.is_empty() {
        *value = Value::Null;
        return Ok(());
    }
    let stamp: jiff::Timestamp = text.parse().map_err(|_| {
        format!(
            "parsing time {text:?} as \"2006-01-02T15:04:05Z07:00\": cannot parse {text:?} as \
            \"2006\""
        )
    })?;
    let nanos = i64::from(stamp.subsec_nanosecond());
    let Ok(whole) = jiff::Timestamp::from_second(stamp.as_second() - i64::from(nanos < 0)) else {
        return Ok(());
    };
    let mut printed = whole.to_string();
    if digits > 0 {
        let micros = nanos.rem_euclid(1_000_000_000) / 1_000;
        printed = format!("{}.{micros:06}Z", printed.trim_end_matches('Z'));
    }
    *value = Value::String(printed);
    Ok(())
}

/// Whether it is base64.
fn is_base64(value: &Value) -> bool {
    value.as_str().is_some_and(|text| base64::decode(text).is_some())
}

/// The first byte that is no part of base64, or else the start of the incomplete last group.
fn base64_error_offset(text: &str) -> usize {
    let is_foreign = |byte: u8| !byte.is_ascii_alphanumeric() && !b"+/=\r\n".contains(&byte);
    text.bytes().position(is_foreign).unwrap_or(text.len() / 4 * 4)
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::schema::structure::message;
    use serde_json::json;

    #[test]
    fn the_error_of_base64_names_the_wrong_byte() {
        assert_eq!(["aGVsbG8gd29y!GQ=", "aGVsbG"].map(super::base64_error_offset), [12, 4]);
    }

    #[test]
    fn unknown_fields_are_reported_and_dropped() {
        let pod = message("api.core.v1.Pod").expect("known");
        let mut value = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "p", "foo": 1, "creationTimestamp": null},
            "dta": {},
            "spec": {
                "hostNetwork": false,
                "containers": [{
                    "name": "c", "emptyDir": {},
                    "resources": {"limits": {"cpu": 0.5, "memory": "1024Mi"}},
                }],
                "volumes": [{"name": "v", "emptyDir": {}}],
                "nodeSelector": {},
            },
        });
        let unknown = check(pod, &mut value).expect("the types are right");
        assert_eq!(unknown, ["dta", "metadata.foo", "spec.containers[0].emptyDir"]);
        assert_eq!(
            value,
            json!({
                "apiVersion": "v1", "kind": "Pod",
                "metadata": {"name": "p"},
                "spec": {
                    "containers": [{
                        "name": "c",
                        "resources": {"limits": {"cpu": "500m", "memory": "1Gi"}},
                    }],
                    "volumes": [{"name": "v", "emptyDir": {}}],
                },
            })
        );
    }

    #[test]
    fn type_errors_have_the_messages_of_go() {
        let messages = |name: &str, mut value| {
            check(message(name).expect("known"), &mut value).expect_err("wrong type")
        };
        assert_eq!(
            messages("api.core.v1.ConfigMap", json!({"data": {"a": 1}})),
            "json: cannot unmarshal number into Go struct field ConfigMap.data of type string"
        );
        assert_eq!(
            messages("api.apps.v1.Deployment", json!({"spec": {"replicas": "3"}})),
            "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of \
             type int32"
        );
        assert_eq!(
            messages("api.apps.v1.Deployment", json!({"spec": {"replicas": 3.5}})),
            "json: cannot unmarshal number 3.5 into Go struct field DeploymentSpec.spec.replicas \
             of type int32"
        );
        for value in [
            json!(7),
            json!({"spec": []}),
            json!({"spec": {"containers": {}}}),
            json!({"metadata": {"creationTimestamp": "x"}}),
        ] {
            messages("api.core.v1.Pod", value);
        }
        messages("api.core.v1.Secret", json!({"data": {"a": "!!"}}));
    }

    #[test]
    fn all_values_of_a_wrong_type_are_found_with_their_paths() {
        let mut pod = json!({
            "metadata": {"labels": {"version": 1}},
            "spec": {"volumes": {}, "hostname": [], "containers": [{
                "ports": [{"containerPort": "80"}], "resources": {"limits": {"cpu": "1 core"}},
            }]},
        });
        let kind = message("api.core.v1.Pod").expect("known");
        let (_, mismatches) = super::check_all(kind, &mut pod);
        let paths = Vec::from_iter(mismatches.iter().map(|mismatch| mismatch.path.as_str()));
        assert_eq!(
            paths,
            [
                "metadata.labels.version",
                "spec.containers[0].ports[0].containerPort",
                "spec.containers[0].resources.limits.cpu",
                "spec.hostname",
                "spec.volumes",
            ]
        );
        assert_eq!(pod["metadata"]["labels"]["version"], "1");
        assert_eq!(check(kind, &mut pod), Ok(Vec::new()));
    }

    #[test]
    fn a_significant_zero_is_kept() {
        let mut value = json!({"spec": {"replicas": 0, "paused": false, "minReadySeconds": 0}});
        check(message("api.apps.v1.Deployment").expect("known"), &mut value)
            .expect("the types are right");
        assert_eq!(value, json!({"spec": {"replicas": 0}}));
        let mut lease = json!({
            "spec": {
                "renewTime": "2026-01-01T01:00:00+01:00",
                "acquireTime": "2026-01-01T00:00:00.1234567Z",
            }
        });
        check(message("api.coordination.v1.Lease").expect("known"), &mut lease).expect("times");
        assert_eq!(
            lease,
            json!({
                "spec": {
                    "renewTime": "2026-01-01T00:00:00.000000Z",
                    "acquireTime": "2026-01-01T00:00:00.123456Z",
                }
            })
        );
    }
}
