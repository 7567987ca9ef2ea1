//! The values of expressions. Each clones in constant time, and those from JSON borrow it.
pub(crate) mod comparison;
mod json;
mod list;
pub(crate) mod map;

use crate::error::Error;
use crate::limits::VALUE_DEPTH_MAX;
use crate::meter::Meter;
use crate::schema::Schema;
use cel_interpreter::common::types::{CelDuration, CelTimestamp};
use serde_json::Value as Json;
use std::any::Any;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

/// A value. Make one with [`Value::from_json`], [`Value::string`] or [`Value::opaque`].
#[derive(Clone)]
pub enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'a>),
    Bytes(Arc<[u8]>),
    Duration(CelDuration),
    Timestamp(CelTimestamp),
    List(List<'a>),
    /// A map, an object of a schema, or the result of `Object{...}` or `JSONPatch{...}`.
    Map(Map<'a>),
    Optional(Option<Rc<Value<'a>>>),
    Type(Text<'a>),
    Opaque(Rc<dyn Opaque + 'a>),
}

/// A string that is borrowed or shared.
#[derive(Clone)]
pub enum Text<'a> {
    Borrowed(&'a str),
    Shared(Arc<str>),
}

#[derive(Clone)]
pub enum List<'a> {
    Json(&'a Vec<Json>, Option<&'a dyn Schema>),
    Built(Rc<BuiltList<'a>>),
}

pub struct BuiltList<'a> {
    items: Vec<Value<'a>>,
    /// The schema of the list that this one extends.
    schema: Option<&'a dyn Schema>,
    depth: u8,
}

#[derive(Clone)]
pub enum Map<'a> {
    Json(&'a serde_json::Map<String, Json>, Option<&'a dyn Schema>),
    Built(Rc<BuiltMap<'a>>),
}

pub struct BuiltMap<'a> {
    entries: Vec<(Value<'a>, Value<'a>)>,
    /// Such as `Object.spec`.
    type_name: Option<Arc<str>>,
    depth: u8,
}

/// A value that has only methods, such as a quantity or `authorizer`. It may borrow, and need not
/// be `Send`. A [`crate::Library`] declares the names of its methods.
pub trait Opaque {
    /// Such as `kubernetes.Quantity`.
    fn type_name(&self) -> &'static str;

    /// Calls a method. The call has been charged 1, and 1 for each ten bytes of the strings among
    /// `arguments`. Charge any further work to `meter`, including copies of the value's own data.
    ///
    /// # Errors
    /// [`Error::NoSuchOverload`] for a method of another type, or arguments of the wrong types.
    fn call<'a>(
        &self,
        method: &str,
        arguments: &[Value<'a>],
        meter: &mut Meter,
    ) -> Result<Value<'a>, Error>
    where
        Self: 'a;

    /// Returns `self` if [`Value::downcast`] shall find it.
    fn as_any(&self) -> Option<&dyn Any> {
        None
    }

    /// The operator `==`.
    fn equals(&self, _other: &Value<'_>) -> bool {
        false
    }

    /// The bytes that [`Opaque::equals`] reads at most.
    fn size_bytes(&self) -> usize {
        0
    }

    /// The result of `string(self)`, if the type has that conversion.
    fn text(&self) -> Option<String> {
        None
    }
}

impl<'a> Value<'a> {
    /// Copies `text`.
    #[must_use]
    pub fn string(text: &str) -> Self {
        Self::String(Text::Shared(text.into()))
    }

    #[must_use]
    pub fn opaque(value: impl Opaque + 'a) -> Self {
        Self::Opaque(Rc::new(value))
    }

    /// `optional.of(value)`, or `optional.none()`.
    #[must_use]
    pub fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Rc::new))
    }

    /// Copies `text`, and charges for it.
    ///
    /// # Errors
    /// If `meter` is spent.
    pub fn new_string(text: &str, meter: &mut Meter) -> Result<Self, Error> {
        meter.allocate_bytes(text.len())?;
        Ok(Self::string(text))
    }

    /// Returns the text of a string.
    ///
    /// # Errors
    /// [`Error::NoSuchOverload`] if this is not a string.
    pub fn as_str(&self) -> Result<&str, Error> {
        match self {
            Self::String(text) => Ok(text),
            _ => Err(Error::NoSuchOverload),
        }
    }

    /// Returns the content of an opaque value.
    ///
    /// # Errors
    /// [`Error::NoSuchOverload`] if this is not an opaque value of the type `T`.
    pub fn downcast<T: Any>(&self) -> Result<&T, Error> {
        let Self::Opaque(opaque) = self else { return Err(Error::NoSuchOverload) };
        opaque.as_any().and_then(<dyn Any>::downcast_ref).ok_or(Error::NoSuchOverload)
    }

    /// The name of the type, such as `int`, `list`, `Object`, `Object.spec` or `JSONPatch`.
    #[must_use]
    pub fn type_name(&self) -> &str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Timestamp(_) => "google.protobuf.Timestamp",
            Self::List(_) => "list",
            Self::Map(Map::Built(built)) => built.type_name.as_deref().unwrap_or("map"),
            Self::Map(Map::Json(..)) => "map",
            Self::Optional(_) => "optional_type",
            Self::Type(_) => "type",
            Self::Opaque(opaque) => opaque.type_name(),
        }
    }

    pub(crate) fn as_int(&self) -> Result<i64, Error> {
        match self {
            Self::Int(number) => Ok(*number),
            _ => Err(Error::NoSuchOverload),
        }
    }

    pub(crate) fn as_list(&self) -> Result<&List<'a>, Error> {
        match self {
            Self::List(list) => Ok(list),
            _ => Err(Error::NoSuchOverload),
        }
    }

    pub(crate) fn as_optional(&self) -> Result<Option<&Self>, Error> {
        match self {
            Self::Optional(inner) => Ok(inner.as_deref()),
            _ => Err(Error::NoSuchOverload),
        }
    }

    pub(crate) fn as_bool(&self) -> Result<bool, Error> {
        match self {
            Self::Bool(value) => Ok(*value),
            _ => Err(Error::NoSuchOverload),
        }
    }

    /// Like [`Value::optional`], for a value that may be nested deeply.
    pub(crate) fn some(self, meter: &mut Meter) -> Result<Self, Error> {
        meter.allocate(1)?;
        depth_around([&self])?;
        Ok(Self::optional(Some(self)))
    }

    /// The length of a string or of bytes, and 0 for other values.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::String(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// The levels of built values. JSON has the limit of its parser.
    fn depth(&self) -> u8 {
        match self {
            Self::List(List::Built(built)) => built.depth,
            Self::Map(Map::Built(built)) => built.depth,
            Self::Optional(Some(inner)) => inner.depth().saturating_add(1),
            _ => 0,
        }
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Self::Borrowed(text) => text,
            Self::Shared(text) => text,
        }
    }
}

/// The depth of a container of `values`. Comparing and dropping are recursive, so it has a limit.
fn depth_around<'v, 'a: 'v>(values: impl IntoIterator<Item = &'v Value<'a>>) -> Result<u8, Error> {
    let depth = values.into_iter().map(Value::depth).max().unwrap_or_default();
    if depth >= VALUE_DEPTH_MAX {
        return Err(Error::failed(format!("values may be nested at most {VALUE_DEPTH_MAX} deep")));
    }
    Ok(depth + 1)
}
