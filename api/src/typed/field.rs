//! The path to a field, checked by the compiler.
use super::values::{FromJson, List, Map};
use crate::unstructured;
use model::object::Object;
use serde_json::Value;
use std::marker::PhantomData;
use std::ops::Deref;

/// The longest path without a list or a map on the way is in a CronJob's pod template.
const DEPTH_MAX: usize = 10;

/// The path from a message to a field of type `T`, such as `Pod::FIELD.status().phase()`. It
/// dereferences to the JSON names on the way.
pub struct Field<T> {
    names: [&'static str; DEPTH_MAX],
    depth: usize,
    field_type: PhantomData<T>,
}

impl<T> Field<T> {
    pub(super) const ROOT: Self =
        Self { names: [""; DEPTH_MAX], depth: 0, field_type: PhantomData };

    #[inline]
    pub(super) const fn child<U>(self, name: &'static str) -> Field<U> {
        let mut names = self.names;
        names[self.depth] = name;
        Field { names, depth: self.depth + 1, field_type: PhantomData }
    }

    /// Reads the field of `message`.
    pub fn get<'a>(self, message: &'a Value) -> T
    where
        T: FromJson<'a>,
    {
        T::from_json(self.json(message))
    }

    /// Returns the field of `message` as JSON; null if it is missing.
    pub fn json(self, message: &Value) -> &Value {
        self.iter().fold(message, |value, name| &value[*name])
    }

    /// Returns the field of `message`, if it exists.
    pub fn json_mut(self, message: &mut Value) -> Option<&mut Value> {
        self.iter().try_fold(message, |value, name| value.get_mut(*name))
    }

    /// Decodes only this field of a stored object, which is many times faster than decoding the
    /// object. A missing field gives null.
    pub fn decode(self, object: &Object) -> Value {
        object.value_at(&self)
    }

    /// Sets the field, and creates the missing messages on the way.
    pub fn set(self, message: &mut Value, new: impl Into<Value>) {
        unstructured::set(message, &self, new);
    }

    /// Removes the field, if it exists.
    pub fn remove(self, message: &mut Value) {
        unstructured::unset(message, &self);
    }

    /// Sets the field, or removes it if `new` is `None`.
    pub fn set_or_remove(self, message: &mut Value, new: Option<impl Into<Value>>) {
        match new {
            Some(new) => self.set(message, new),
            None => self.remove(message),
        }
    }
}

impl<T> Field<List<'_, T>> {
    /// Returns the items of the list; none if it is missing.
    pub fn items_mut(self, message: &mut Value) -> &mut [Value] {
        self.json_mut(message).and_then(Value::as_array_mut).map_or(&mut [], Vec::as_mut_slice)
    }

    /// Sets the list, or removes it if `items` is empty.
    pub fn set_items(self, message: &mut Value, items: Vec<Value>) {
        self.set_or_remove(message, (!items.is_empty()).then_some(items));
    }

    /// Appends an item, and creates the list if it is missing.
    pub fn push(self, message: &mut Value, item: impl Into<Value>) {
        match self.json_mut(message).and_then(Value::as_array_mut) {
            Some(items) => items.push(item.into()),
            None => self.set(message, vec![item.into()]),
        }
    }
}

impl<T> Field<Map<'_, T>> {
    /// Sets one entry, and creates the map if it is missing.
    pub fn insert(self, message: &mut Value, key: &str, new: impl Into<Value>) {
        unstructured::set(message, &[&self[..], &[key]].concat(), new);
    }

    /// Removes one entry, if it exists. An empty map stays.
    pub fn remove_key(self, message: &mut Value, key: &str) {
        if let Some(entries) = self.json_mut(message).and_then(Value::as_object_mut) {
            entries.remove(key);
        }
    }
}

impl<T> Deref for Field<T> {
    type Target = [&'static str];

    fn deref(&self) -> &Self::Target {
        &self.names[..self.depth]
    }
}

impl<T> Clone for Field<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Field<T> {}
