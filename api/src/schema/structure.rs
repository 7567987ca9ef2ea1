//! The messages of the built-in kinds, parsed once from `data/fields.txt`: fields, types, protobuf
//! numbers and merge keys.
//!
//! The file has a line per message (`api.core.v1.PodSpec`, with `atomic` if server-side apply
//! treats it as one value), followed by a line per field: number, JSON name (`~` for an inlined
//! message), type (`[]` list, `{}` map, `!` if zero differs from unset), then `p=` patch strategy
//! and merge key, `l=` list type and keys, `m=` map type, `e=always` if Go encodes the field even
//! when it is unset (not marked in a status). A type without a dot is in the same package.
use std::collections::BTreeMap;
use std::sync::LazyLock;

static TEXT: &str = include_str!("../../data/fields.txt");
static STRUCTURE: LazyLock<Structure> = LazyLock::new(|| Structure::read(TEXT));

/// All messages by name.
#[derive(Debug)]
struct Structure {
    /// Sorted by name.
    messages: Vec<Message>,
}

#[derive(Debug)]
pub struct Message {
    /// `api.core.v1.PodSpec`.
    pub name: &'static str,
    /// By protobuf number.
    pub fields: Vec<MessageField>,
    /// Server-side apply treats it as one value.
    pub atomic: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct MessageField {
    pub number: u32,
    /// Empty for an inlined message.
    pub name: &'static str,
    pub shape: Shape,
    pub kind: Type,
    /// The position of the message that `kind` names.
    message: Option<usize>,
    /// An explicit zero differs from unset.
    pub keeps_zero: bool,
    /// Go encodes it even when it is unset, so unset and zero are the same.
    pub always: bool,
    pub patch: Patch,
    pub list: &'static str,
    pub list_keys: &'static str,
    pub map: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    One,
    List,
    Map,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Bool,
    Int32,
    Int64,
    Double,
    String,
    /// Base64 in JSON.
    Bytes,
    /// Another message, by name.
    Message(&'static str),
    Quantity,
    IntOrString,
    Time,
    MicroTime,
    /// `72h3m0.5s`.
    Duration,
    /// Anything: RawExtension, FieldsV1, JSON. In protobuf its JSON text.
    Any,
    /// A list of strings that protobuf wraps in a message: ExtraValue, Verbs.
    Strings,
    /// A schema or an alternative: `array` of schemas, `bool` or `strings`. Used by
    /// JSONSchemaProps.
    SchemaOr(&'static str),
}

/// What strategic merge patch does with a field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    pub merge: bool,
    pub replace: bool,
    pub retain_keys: bool,
    /// The merge key of list items; empty for lists of scalars.
    pub key: &'static str,
}

/// The message called `name`, if there is one.
#[must_use]
pub fn message(name: &str) -> Option<&'static Message> {
    let structure: &'static Structure = &STRUCTURE;
    let at = structure.messages.binary_search_by_key(&name, |message| message.name).ok()?;
    structure.messages.get(at)
}

/// Returns a hash of the whole table, as a cache key for documents built from it.
#[must_use]
pub fn fingerprint() -> &'static str {
    static HASH: LazyLock<String> =
        LazyLock::new(|| blake3::hash(TEXT.as_bytes()).to_hex().to_string());
    &HASH
}

/// Every message, by name.
pub fn messages() -> impl Iterator<Item = &'static Message> {
    let structure: &'static Structure = &STRUCTURE;
    structure.messages.iter()
}

impl Message {
    /// Finds a field by its JSON name, including the fields of inlined messages.
    #[must_use]
    pub fn field(&'static self, name: &str) -> Option<&'static MessageField> {
        self.fields.iter().find(|field| field.name == name && !name.is_empty()).or_else(|| {
            let inlined = self.fields.iter().filter(|field| field.name.is_empty());
            inlined.filter_map(|field| field.message()).find_map(|message| message.field(name))
        })
    }

    /// Returns all JSON fields, including those of inlined messages.
    #[must_use]
    pub fn json_fields(&'static self) -> Vec<&'static MessageField> {
        let mut all = Vec::new();
        for field in &self.fields {
            match field.message() {
                Some(inlined) if field.name.is_empty() => all.extend(inlined.json_fields()),
                _ => all.push(field),
            }
        }
        all
    }

    /// Whether it may carry `apiVersion` and `kind`: objects do, the templates within them do not.
    #[must_use]
    pub fn typed(&self) -> bool {
        let meta = self.fields.iter().any(|field| field.kind == Type::Message(OBJECT_META));
        let part =
            self.name.ends_with("TemplateSpec") || self.short() == "PersistentVolumeClaimTemplate";
        (meta && !part) || matches!(self.name, DELETE_OPTIONS | STATUS)
    }

    /// `PodSpec`.
    #[must_use]
    pub fn short(&self) -> &'static str {
        short(self.name)
    }
}

pub const OBJECT_META: &str = "apimachinery.pkg.apis.meta.v1.ObjectMeta";
pub const DELETE_OPTIONS: &str = "apimachinery.pkg.apis.meta.v1.DeleteOptions";
const STATUS: &str = "apimachinery.pkg.apis.meta.v1.Status";

impl MessageField {
    #[must_use]
    pub fn message(&self) -> Option<&'static Message> {
        STRUCTURE.messages.get(self.message?)
    }
}

/// Returns the name without its package.
#[must_use]
pub fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

impl Structure {
    fn read(text: &'static str) -> Self {
        let mut messages: BTreeMap<&'static str, Message> = BTreeMap::new();
        let names: BTreeMap<&str, &'static str> = text
            .lines()
            .filter(|line| !line.starts_with('\t'))
            .map(heading)
            .map(|(name, _)| (name, name))
            .collect();
        let mut current = None;
        for line in text.lines() {
            if !line.starts_with('\t') {
                let (name, atomic) = heading(line);
                messages.insert(name, Message { name, fields: Vec::new(), atomic });
                current = Some(name);
            } else if let Some(owner) = current
                && let Some(message) = messages.get_mut(owner)
                && let Some(field) = field(line, owner, &names)
            {
                message.fields.push(field);
            }
        }

        let names: Vec<&str> = names.into_keys().collect();
        for field in messages.values_mut().flat_map(|message| &mut message.fields) {
            if let Type::Message(name) = field.kind {
                field.message = names.binary_search(&name).ok();
            }
        }
        Self { messages: messages.into_values().collect() }
    }
}

fn heading(line: &'static str) -> (&'static str, bool) {
    line.split_once('\t').map_or((line, false), |(name, mark)| (name, mark == "atomic"))
}

fn field(
    line: &'static str,
    owner: &str,
    names: &BTreeMap<&str, &'static str>,
) -> Option<MessageField> {
    let mut cells = line.split('\t').skip(1);
    let number = cells.next()?.parse().ok()?;
    let name = cells.next()?;
    let text = cells.next()?;
    let (shape, text) = match (text.strip_prefix("[]"), text.strip_prefix("{}")) {
        (Some(rest), _) => (Shape::List, rest),
        (_, Some(rest)) => (Shape::Map, rest),
        _ => (Shape::One, text),
    };
    let (text, keeps_zero) = text.strip_suffix('!').map_or((text, false), |rest| (rest, true));
    let mut patch = Patch::default();
    let mut list = "";
    let mut list_keys = "";
    let mut map = "";
    let mut always = false;
    for cell in cells {
        let (what, value) = cell.split_once('=')?;
        let (value, keys) = value.split_once(':').unwrap_or((value, ""));
        match what {
            "p" => {
                let has = |word: &str| value.split('+').any(|known| known == word);
                patch = Patch {
                    merge: has("merge"),
                    replace: has("replace"),
                    retain_keys: has("retainKeys"),
                    key: keys,
                };
            }
            "l" => {
                list = value;
                list_keys = keys;
            }
            "e" => always = true,
            _ => map = value,
        }
    }
    let name = if name == "~" { "" } else { name };
    Some(MessageField {
        number,
        name,
        shape,
        kind: kind(text, owner, names)?,
        message: None,
        keeps_zero,
        always,
        patch,
        list,
        list_keys,
        map,
    })
}

fn kind(text: &'static str, owner: &str, names: &BTreeMap<&str, &'static str>) -> Option<Type> {
    Some(match short(text) {
        "bool" => Type::Bool,
        "int32" => Type::Int32,
        "int64" => Type::Int64,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "Quantity" => Type::Quantity,
        "IntOrString" => Type::IntOrString,
        "Time" => Type::Time,
        "MicroTime" => Type::MicroTime,
        "Duration" => Type::Duration,
        "RawExtension" | "FieldsV1" | "JSON" | "CustomResourceSubresourceStatus" => Type::Any,
        "ExtraValue" | "Verbs" => Type::Strings,
        "JSONSchemaPropsOrArray" => Type::SchemaOr("array"),
        "JSONSchemaPropsOrBool" => Type::SchemaOr("bool"),
        "JSONSchemaPropsOrStringArray" => Type::SchemaOr("strings"),
        _ if text.contains('.') => Type::Message(names.get(text)?),
        _ => {
            let package = owner.rsplit_once('.').map_or("", |(package, _)| package);
            Type::Message(names.get(format!("{package}.{text}").as_str())?)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_read() {
        let lines = TEXT.lines().filter(|line| line.starts_with('\t')).count();
        assert_eq!(messages().map(|message| message.fields.len()).sum::<usize>(), lines);
        assert!(
            crate::kinds::builtin()
                .iter()
                .all(|kind| kind.message().is_some_and(|name| message(name).is_some()))
        );
    }

    #[test]
    fn messages_have_their_fields_and_merge_keys() {
        let spec = message("api.core.v1.PodSpec").expect("known");
        let volumes = spec.field("volumes").expect("known");
        assert_eq!(
            (volumes.shape, volumes.patch.merge, volumes.patch.retain_keys, volumes.patch.key),
            (Shape::List, true, true, "name")
        );
        let volume = volumes.message().expect("a message");
        assert!(volume.field("emptyDir").is_some(), "inlined");
        let container = message("api.core.v1.Container").expect("known");
        assert_eq!(
            container.field("ports").map(|field| (field.patch.key, field.list_keys)),
            Some(("containerPort", "containerPort,protocol"))
        );
        assert!(
            message("api.core.v1.Pod").expect("known").typed()
                && !message("api.core.v1.PodTemplateSpec").expect("known").typed()
        );
    }
}
