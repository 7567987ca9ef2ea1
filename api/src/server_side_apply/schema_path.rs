//! A position in a kind's schema, which defines how the fields and list items there are merged.
use crate::kind::{Kind, Schema};
use crate::schema::structural::node::{AdditionalProperties, SchemaNode, Unique};
use crate::schema::structure::{Message, MessageField, OBJECT_META, Shape, Type, message};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// The schema of one value in an object.
#[derive(Clone, Copy, Debug)]
pub enum SchemaPath<'s> {
    /// A built-in message with named fields.
    Message(&'static Message),
    /// A map, with the message of its values if they are objects.
    Map(Option<&'static Message>),
    /// A list field of a built-in message.
    List(&'static MessageField),
    /// A node of a custom kind's schema. The flag marks the root.
    Custom(&'s SchemaNode, bool),
    /// A value that is owned as a whole.
    Atomic,
    /// No schema: objects are granular, lists are atomic.
    Untyped,
}

/// How list items are identified (`x-kubernetes-list-type`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ListType<'s> {
    /// `atomic`: the list is owned as a whole.
    Atomic,
    /// `set`: by value.
    Values,
    /// `map`: by these key fields.
    Keys(Vec<&'s str>),
}

impl SchemaPath<'_> {
    /// Returns the root of a kind's schema.
    #[must_use]
    pub fn of(kind: &Kind) -> SchemaPath<'_> {
        match &kind.schema {
            Schema::Message(name) => message(name).map_or(SchemaPath::Untyped, SchemaPath::Message),
            Schema::Custom(schema) => SchemaPath::Custom(schema.root(), true),
        }
    }
}

impl<'s> SchemaPath<'s> {
    /// Returns the schema of the field `name`, and whether it is a declared field rather than a map
    /// key.
    pub(crate) fn field(self, name: &str) -> (Self, bool) {
        match self {
            Self::Message(message) => {
                message.field(name).map_or((Self::Untyped, true), |field| (Self::at(field), true))
            }
            Self::Map(Some(message)) => (Self::one(message), false),
            Self::Custom(_, true) if matches!(name, "apiVersion" | "kind") => (Self::Untyped, true),
            Self::Custom(_, true) if name == "metadata" => {
                (message(OBJECT_META).map_or(Self::Untyped, Self::Message), true)
            }
            Self::Custom(node, _) => match (node.properties.get(name), &node.additional) {
                (Some(node), _) => (Self::node(node), true),
                (None, AdditionalProperties::Of(node)) => (Self::node(node), false),
                (None, _) => (Self::Untyped, false),
            },
            _ => (Self::Untyped, false),
        }
    }

    fn at(field: &'static MessageField) -> Self {
        match field.shape {
            Shape::List if matches!(field.list, "map" | "set") => Self::List(field),
            Shape::List => Self::Atomic,
            _ if field.map == "atomic" || field.kind == Type::Any => Self::Atomic,
            Shape::Map => Self::Map(field.message()),
            // A field can make an atomic message granular.
            Shape::One if field.map == "granular" => {
                field.message().map_or(Self::Untyped, Self::Message)
            }
            Shape::One => field.message().map_or(Self::Untyped, Self::one),
        }
    }

    fn one(message: &'static Message) -> Self {
        if message.atomic { Self::Atomic } else { Self::Message(message) }
    }

    fn node(node: &'s SchemaNode) -> Self {
        let listed = &*node.kind == "array" && matches!(node.unique, Unique::No);
        if node.atomic || listed { Self::Atomic } else { Self::Custom(node, false) }
    }

    /// Returns how the items of this list are identified.
    pub(crate) fn items(self) -> ListType<'s> {
        match self {
            Self::List(field) if field.list == "map" => {
                ListType::Keys(field.list_keys.split(',').collect())
            }
            Self::List(_) => ListType::Values,
            Self::Custom(node, _) => match &node.unique {
                Unique::No => ListType::Atomic,
                Unique::Items => ListType::Values,
                Unique::Keys(keys) => ListType::Keys(keys.iter().map(|key| &**key).collect()),
            },
            _ => ListType::Atomic,
        }
    }

    /// Returns the schema of this list's items.
    pub(crate) fn item(self) -> Self {
        match self {
            Self::List(field) => field.message().map_or(Self::Untyped, Self::one),
            Self::Custom(node, _) => node.items.as_deref().map_or(Self::Untyped, Self::node),
            _ => Self::Untyped,
        }
    }

    /// Returns a list whose items have the defaults of their missing keys, and any other value as
    /// it is.
    #[must_use]
    pub fn with_default_keys(self, value: &Value) -> Cow<'_, Value> {
        let ListType::Keys(keys) = self.items() else { return Cow::Borrowed(value) };
        let mut list = value.clone();
        for item in list.as_array_mut().into_iter().flatten() {
            let found = self.key_fields(&keys, item);
            if let Some(fields) = item.as_object_mut() {
                fields.extend(found);
            }
        }
        Cow::Owned(list)
    }

    /// Returns an item's key fields as canonical JSON.
    pub(crate) fn key(self, keys: &[&str], item: &Value) -> String {
        Value::Object(self.key_fields(keys, item)).to_string()
    }

    /// A missing key takes its default, or is omitted if it has none.
    fn key_fields(self, keys: &[&str], item: &Value) -> Map<String, Value> {
        let mut found = Map::new();
        for &key in keys {
            let default = || match self {
                Self::List(field) if REFERENCES.map(Type::Message).contains(&field.kind) => {
                    Some("".into())
                }
                Self::List(_) if key == "protocol" => Some(Value::from("TCP")),
                Self::List(field) => {
                    let required = field.message()?.field(key).filter(|key| key.always)?;
                    Some(crate::schema::fields::zero(required.kind))
                }
                Self::Custom(node, _) => {
                    node.items.as_deref()?.properties.get(key)?.default.clone()
                }
                _ => None,
            };
            let value = item.get(key).filter(|value| !value.is_null()).cloned().or_else(default);
            found.extend(value.map(|value| (key.to_owned(), value)));
        }
        found
    }
}

/// The key of an item that has none of its key fields.
pub(crate) const NO_KEY: &str = "{}";
/// Their key, the name, defaults to the empty string.
const REFERENCES: [&str; 2] = ["api.core.v1.LocalObjectReference", "api.core.v1.ObjectReference"];
