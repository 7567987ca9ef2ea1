//! Lookup tables for the protobuf encoder, built once from `schema::structure`: messages by number,
//! fields by name.
use crate::codec::protobuf::envelope::{SCHEMA, is_marker};
use crate::schema::structure::{Message, MessageField, Shape, Type, messages};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static PLANS: LazyLock<Plans> = LazyLock::new(Plans::read);

/// A message without fields.
const EMPTY: u16 = 0;
/// An object of any kind, of which only the metadata is written.
const METADATA: u16 = 1;
const OBJECT_META: &str = "apimachinery.pkg.apis.meta.v1.ObjectMeta";
const LIST_META: &str = "apimachinery.pkg.apis.meta.v1.ListMeta";

pub(super) struct Plans {
    plans: Vec<MessagePlan>,
    by_message: BTreeMap<&'static str, u16>,
    pub(super) list_meta: u16,
    /// JSONSchemaProps, which three types wrap.
    pub(super) schema: u16,
}

/// How one message is written.
#[derive(Default)]
pub(super) struct MessagePlan {
    /// Sorted by field number.
    pub(super) steps: Vec<FieldPlan>,
    /// Sorted by name. Each path has an index into `steps`, then one more index per inlined
    /// message.
    by_name: Vec<(&'static str, Box<[u16]>)>,
}

#[derive(Clone, Copy)]
pub(super) struct FieldPlan {
    pub(super) number: u32,
    pub(super) shape: Shape,
    pub(super) kind: FieldType,
}

/// As `structure::Type`, with messages by number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldType {
    Bool,
    Int,
    Double,
    Text,
    Bytes,
    Message(u16),
    Quantity,
    IntOrString,
    Time,
    Any,
    Strings,
    SchemaOrArray,
    SchemaOrBool,
    SchemaOrStrings,
}

pub(super) fn plans() -> &'static Plans {
    &PLANS
}

impl Plans {
    /// The number of a message.
    pub(super) fn find(&self, name: &str) -> Option<u16> {
        self.by_message.get(name).copied()
    }

    pub(super) fn get(&self, number: u16) -> &MessagePlan {
        &self.plans[usize::from(number)]
    }

    pub(super) const fn metadata() -> u16 {
        METADATA
    }

    fn read() -> Self {
        let by_message: BTreeMap<&'static str, u16> =
            messages().zip(METADATA + 1..).map(|(m, at)| (m.name, at)).collect();
        let number = |name: &str| by_message.get(name).copied().unwrap_or(EMPTY);
        let meta = FieldPlan {
            number: 1,
            shape: Shape::One,
            kind: FieldType::Message(number(OBJECT_META)),
        };
        let metadata =
            MessagePlan { steps: vec![meta], by_name: vec![("metadata", Box::new([0]))] };
        let mut plans = vec![MessagePlan::default(), metadata];
        plans.extend(messages().map(|message| plan(message, &number)));
        Self { list_meta: number(LIST_META), schema: number(SCHEMA), plans, by_message }
    }
}

impl MessagePlan {
    /// Returns the index path of the named field.
    pub(super) fn index_path(&self, name: &str) -> Option<&[u16]> {
        let at = self.by_name.binary_search_by(|(known, _)| (*known).cmp(name)).ok()?;
        Some(&self.by_name[at].1)
    }
}

fn plan(message: &Message, number: &impl Fn(&str) -> u16) -> MessagePlan {
    let mut fields: Vec<&MessageField> = message.fields.iter().collect();
    fields.sort_by_key(|field| field.number);
    let step = |field: &&MessageField| FieldPlan {
        number: field.number,
        shape: field.shape,
        kind: kind(field, number),
    };
    let mut by_name = index_paths(&fields);
    by_name.sort();
    MessagePlan { steps: fields.iter().map(step).collect(), by_name }
}

fn index_paths(fields: &[&MessageField]) -> Vec<(&'static str, Box<[u16]>)> {
    let mut found: Vec<(&'static str, Box<[u16]>)> = Vec::new();
    for (field, at) in fields.iter().zip(0_u16..) {
        match field.message() {
            Some(inlined) if field.name.is_empty() => {
                let mut inner: Vec<&MessageField> = inlined.fields.iter().collect();
                inner.sort_by_key(|field| field.number);
                let below = index_paths(&inner).into_iter();
                found.extend(
                    below.map(|(name, path)| (name, [&[at], &*path].concat().into_boxed_slice())),
                );
            }
            _ => found.push((field.name, Box::new([at]))),
        }
    }
    found
}

fn kind(field: &MessageField, number: &impl Fn(&str) -> u16) -> FieldType {
    match field.kind {
        Type::Bool => FieldType::Bool,
        Type::Int32 | Type::Int64 => FieldType::Int,
        Type::Double => FieldType::Double,
        Type::String | Type::Duration => FieldType::Text,
        Type::Bytes => FieldType::Bytes,
        Type::Message(name) => FieldType::Message(number(name)),
        Type::Quantity => FieldType::Quantity,
        Type::IntOrString => FieldType::IntOrString,
        Type::Time | Type::MicroTime => FieldType::Time,
        Type::Any if is_marker(field) => FieldType::Message(EMPTY),
        Type::Any => FieldType::Any,
        Type::Strings => FieldType::Strings,
        Type::SchemaOr("array") => FieldType::SchemaOrArray,
        Type::SchemaOr("bool") => FieldType::SchemaOrBool,
        Type::SchemaOr(_) => FieldType::SchemaOrStrings,
    }
}
