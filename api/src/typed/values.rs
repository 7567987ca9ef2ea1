//! The types of fields that are not messages.
use crate::quantity::Quantity;
use crate::unstructured;
use model::revision::Millis;
use serde_json::Value;
use std::marker::PhantomData;

/// A type that can be read from any JSON value. Null or a value of another type reads as empty.
pub trait FromJson<'a> {
    fn from_json(json: &'a Value) -> Self;
}

#[inline]
pub(super) fn read<'a, T: FromJson<'a>>(message: &'a Value, name: &str) -> T {
    T::from_json(field(message, name))
}

/// Not generic, so that the search in the map is compiled once.
#[inline(never)]
fn field<'a>(message: &'a Value, name: &str) -> &'a Value {
    &message[name]
}

impl<'a> FromJson<'a> for &'a Value {
    fn from_json(json: &'a Value) -> Self {
        json
    }
}

impl<'a> FromJson<'a> for &'a str {
    fn from_json(json: &'a Value) -> Self {
        json.as_str().unwrap_or("")
    }
}

impl FromJson<'_> for Option<i64> {
    fn from_json(json: &Value) -> Self {
        json.as_i64()
    }
}

impl FromJson<'_> for bool {
    fn from_json(json: &Value) -> Self {
        json.as_bool().unwrap_or(false)
    }
}

impl FromJson<'_> for Option<bool> {
    fn from_json(json: &Value) -> Self {
        json.as_bool()
    }
}

/// A list whose items have the type `T`.
#[derive(Clone, Copy)]
pub struct List<'a, T>(&'a Value, PhantomData<T>);

impl<'a, T: FromJson<'a>> List<'a, T> {
    /// The list as JSON; null if it is missing.
    pub fn json(self) -> &'a Value {
        self.0
    }

    /// The items as JSON.
    pub fn as_slice(&self) -> &'a [Value] {
        self.0.as_array().map_or(&[], Vec::as_slice)
    }

    pub fn iter(&self) -> Items<'a, T> {
        self.as_slice().iter().map(T::from_json)
    }

    pub fn get(&self, index: usize) -> Option<T> {
        self.as_slice().get(index).map(T::from_json)
    }

    pub fn first(&self) -> Option<T> {
        self.get(0)
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    pub fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }
}

impl<'a> List<'a, &'a str> {
    pub fn contains(&self, wanted: &str) -> bool {
        self.iter().any(|item| item == wanted)
    }
}

type Items<'a, T> = std::iter::Map<std::slice::Iter<'a, Value>, fn(&'a Value) -> T>;

impl<'a, T: FromJson<'a>> IntoIterator for List<'a, T> {
    type Item = T;
    type IntoIter = Items<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T> FromJson<'a> for List<'a, T> {
    fn from_json(json: &'a Value) -> Self {
        Self(json, PhantomData)
    }
}

/// A map from strings to values of the type `T`, such as labels.
#[derive(Clone, Copy)]
pub struct Map<'a, T>(&'a Value, PhantomData<T>);

impl<'a, T: FromJson<'a>> Map<'a, T> {
    /// The map as JSON; null if it is missing.
    pub fn json(self) -> &'a Value {
        self.0
    }

    pub fn get(&self, key: &str) -> Option<T> {
        Some(field(self.0, key)).filter(|value| !value.is_null()).map(T::from_json)
    }

    /// The entries, ordered by key.
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, T)> + use<'a, T> {
        self.0
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.as_str(), T::from_json(value)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.as_object().is_none_or(serde_json::Map::is_empty)
    }
}

impl<'a, T> FromJson<'a> for Map<'a, T> {
    fn from_json(json: &'a Value) -> Self {
        Self(json, PhantomData)
    }
}

/// Declares a type that wraps one JSON scalar.
macro_rules! scalar {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy)]
        pub struct $name<'a>(&'a Value);

        impl<'a> $name<'a> {
            /// The value as JSON; null if it is missing.
            pub fn json(self) -> &'a Value {
                self.0
            }

            /// The value as it is written; `None` if it is missing or not a string.
            pub fn as_str(self) -> Option<&'a str> {
                self.0.as_str()
            }

            pub fn is_set(self) -> bool {
                !self.0.is_null()
            }
        }

        impl<'a> FromJson<'a> for $name<'a> {
            fn from_json(json: &'a Value) -> Self {
                Self(json)
            }
        }
    };
}

scalar! {
    /// A time in the form of RFC 3339 (upstream: `Time` and `MicroTime`).
    Time
}
scalar! {
    /// A resource quantity such as `100m` (upstream: `Quantity`).
    Amount
}
scalar! {
    /// A number, or a string such as `25%` or the name of a port.
    IntOrString
}

impl Time<'_> {
    /// Returns `None` if the time is missing or invalid.
    pub fn millis(self) -> Option<Millis> {
        Millis::parse(self.as_str()?)
    }
}

impl Amount<'_> {
    /// Returns `None` if the quantity is missing or invalid. Stored quantities are strings.
    pub fn quantity(self) -> Option<Quantity> {
        Quantity::parse(self.as_str()?).ok()
    }
}

/// How a percentage becomes an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    Down,
    Up,
}

impl IntOrString<'_> {
    pub fn as_i64(self) -> Option<i64> {
        self.0.as_i64()
    }

    /// Returns the number, or the percentage of `whole`; `None` if the value is missing or invalid.
    pub fn scaled(self, whole: i64, rounding: Rounding) -> Option<i64> {
        unstructured::share(self.0, whole, rounding == Rounding::Up)
    }
}
