//! Parses JSON into the tree that the protobuf encoder writes. Strings are borrowed where possible.
//! Unknown fields and values of the wrong type are dropped, because stored objects were already
//! validated.
use crate::codec::protobuf::plan::{FieldType, Plans, plans};
use crate::schema::structure::Shape;
use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt::Formatter;

pub(super) enum FieldValue<'a> {
    Bool(bool),
    Int(i64),
    Double(f64),
    Text(Cow<'a, str>),
    /// JSON text.
    Raw(&'a str),
    List(Vec<FieldValue<'a>>),
    Map(Vec<(Cow<'a, str>, FieldValue<'a>)>),
    Message(MessageFields<'a>),
}

/// The fields of a message, unsorted, each with its index in the plan.
pub(super) type MessageFields<'a> = Vec<(u16, FieldValue<'a>)>;

/// Reads `json` as the message.
pub(super) fn read(json: &[u8], message: u16) -> Result<MessageFields<'_>, serde_json::Error> {
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    let seed = FieldSeed { plans: plans(), shape: Shape::One, kind: FieldType::Message(message) };
    match seed.deserialize(&mut deserializer)? {
        Some(FieldValue::Message(fields)) => Ok(fields),
        _ => Err(serde_json::Error::custom("expected a JSON object")),
    }
}

#[derive(Clone, Copy)]
struct FieldSeed {
    plans: &'static Plans,
    shape: Shape,
    kind: FieldType,
}

impl FieldSeed {
    fn of(self, kind: FieldType) -> Self {
        Self { shape: Shape::One, kind, ..self }
    }

    fn text<'a>(self, text: Cow<'a, str>) -> Option<FieldValue<'a>> {
        let is = matches!(
            self.kind,
            FieldType::Text
                | FieldType::Bytes
                | FieldType::Quantity
                | FieldType::IntOrString
                | FieldType::Time
        );
        (is && self.shape == Shape::One).then_some(FieldValue::Text(text))
    }

    fn read_fields<'de, A: MapAccess<'de>>(
        self,
        message: u16,
        mut map: A,
    ) -> Result<MessageFields<'de>, A::Error> {
        let plan = self.plans.get(message);
        let mut fields = MessageFields::with_capacity(map.size_hint().unwrap_or(8));
        while let Some(FieldName(name)) = map.next_key()? {
            let Some(path) = plan.index_path(&name) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let mut inner = plan;
            let mut step = None;
            for at in path {
                let found = inner.steps[usize::from(*at)];
                if let FieldType::Message(number) = found.kind {
                    inner = self.plans.get(number);
                }
                step = Some(found);
            }
            let Some(step) = step else { continue };
            let seed = Self { shape: step.shape, kind: step.kind, ..self };
            if let Some(node) = map.next_value_seed(seed)? {
                insert_at(&mut fields, path, node);
            }
        }
        Ok(fields)
    }
}

/// Inserts a field at the index path, creating inlined messages as needed.
fn insert_at<'a>(fields: &mut MessageFields<'a>, path: &[u16], node: FieldValue<'a>) {
    let Some((at, rest)) = path.split_first() else { return };
    if rest.is_empty() {
        fields.push((*at, node));
        return;
    }
    let known = fields.iter().position(|(known, _)| known == at).unwrap_or_else(|| {
        fields.push((*at, FieldValue::Message(Vec::new())));
        fields.len() - 1
    });
    if let FieldValue::Message(inner) = &mut fields[known].1 {
        insert_at(inner, rest, node);
    }
}

impl<'de> DeserializeSeed<'de> for FieldSeed {
    type Value = Option<FieldValue<'de>>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        if self.kind == FieldType::Any && self.shape == Shape::One {
            return <&RawValue>::deserialize(deserializer)
                .map(|raw| Some(FieldValue::Raw(raw.get())));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldSeed {
    type Value = Option<FieldValue<'de>>;

    fn expecting(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<Self::Value, E> {
        let is = matches!(self.kind, FieldType::Bool | FieldType::SchemaOrBool)
            && self.shape == Shape::One;
        Ok(is.then_some(FieldValue::Bool(flag)))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(match self.kind {
            _ if self.shape != Shape::One => None,
            FieldType::Int | FieldType::IntOrString => Some(FieldValue::Int(number)),
            FieldType::Double => Some(FieldValue::Double(number as f64)),
            FieldType::Quantity => Some(FieldValue::Text(Cow::Owned(number.to_string()))),
            _ => None,
        })
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        match i64::try_from(number) {
            Ok(number) => self.visit_i64(number),
            Err(_) => self.visit_f64(number as f64),
        }
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok((self.kind == FieldType::Double && self.shape == Shape::One)
            .then_some(FieldValue::Double(number)))
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(self.text(Cow::Borrowed(text)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(self.text(Cow::Owned(text.to_owned())))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Self::Value, E> {
        Ok(self.text(Cow::Owned(text)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let item = match (self.shape, self.kind) {
            (Shape::List, kind) => self.of(kind),
            (Shape::One, FieldType::SchemaOrArray) => {
                self.of(FieldType::Message(self.plans.schema))
            }
            (Shape::One, FieldType::Strings | FieldType::SchemaOrStrings) => {
                self.of(FieldType::Text)
            }
            _ => {
                while seq.next_element::<IgnoredAny>()?.is_some() {}
                return Ok(None);
            }
        };
        let mut items = Vec::with_capacity(seq.size_hint().unwrap_or(4));
        while let Some(node) = seq.next_element_seed(item)? {
            items.extend(node);
        }
        Ok(Some(FieldValue::List(items)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        match (self.shape, self.kind) {
            (Shape::Map, kind) => {
                let value = self.of(kind);
                let mut entries = Vec::new();
                while let Some(FieldName(name)) = map.next_key()? {
                    if let Some(node) = map.next_value_seed(value)? {
                        entries.push((name, node));
                    }
                }
                Ok(Some(FieldValue::Map(entries)))
            }
            (Shape::One, FieldType::Message(message)) => {
                Ok(Some(FieldValue::Message(self.read_fields(message, map)?)))
            }
            (
                Shape::One,
                FieldType::SchemaOrArray | FieldType::SchemaOrBool | FieldType::SchemaOrStrings,
            ) => Ok(Some(FieldValue::Message(self.read_fields(self.plans.schema, map)?))),
            _ => {
                while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
                Ok(None)
            }
        }
    }
}

/// A field name, borrowed if possible.
struct FieldName<'a>(Cow<'a, str>);

impl<'de> serde::Deserialize<'de> for FieldName<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl<'de> Visitor<'de> for Text {
            type Value = FieldName<'de>;

            fn expecting(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
                f.write_str("a name")
            }

            fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Borrowed(text)))
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(Text)
    }
}
