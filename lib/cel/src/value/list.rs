//! Lists, including those of the types `set` and `map`, whose order does not count.
use super::{BuiltList, List, Value, depth_around};
use crate::error::Error;
use crate::meter::Meter;
use crate::schema::{Form, Schema};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The cost of a list apart from its items.
const LIST_COST: usize = 2;

impl<'a> Value<'a> {
    /// A list of `items`, which the caller has charged for.
    ///
    /// # Errors
    /// If the list would be nested too deeply, or if `meter` is spent.
    pub fn list(items: Vec<Self>, meter: &mut Meter) -> Result<Self, Error> {
        List::build(items, None, meter).map(Self::List)
    }

    /// The items of a list.
    ///
    /// # Errors
    /// [`Error::NoSuchOverload`] if this is not a list, or if `meter` is spent.
    pub fn items(&self, meter: &mut Meter) -> Result<Vec<Self>, Error> {
        let list = self.as_list()?;
        meter.allocate(list.len())?;
        (0..list.len()).map(|at| list.get(at, meter)).collect()
    }
}

impl<'a> List<'a> {
    fn build(
        mut items: Vec<Value<'a>>,
        schema: Option<&'a dyn Schema>,
        meter: &mut Meter,
    ) -> Result<Self, Error> {
        meter.allocate(LIST_COST)?;
        items.shrink_to_fit();
        Ok(Self::Built(Rc::new(BuiltList { depth: depth_around(&items)?, items, schema })))
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Json(items, _) => items.len(),
            Self::Built(built) => built.items.len(),
        }
    }

    /// `at` must be below the length.
    pub(crate) fn get(&self, at: usize, meter: &mut Meter) -> Result<Value<'a>, Error> {
        match self {
            Self::Json(items, schema) => {
                Value::with_schema(&items[at], schema.and_then(Schema::items), meter)
            }
            Self::Built(built) => Ok(built.items[at].clone()),
        }
    }

    /// The operator `+`. A set gains only new items, and a keyed list replaces items by their keys.
    pub(crate) fn concatenate(&self, other: &Self, meter: &mut Meter) -> Result<Self, Error> {
        meter.allocate(self.len() + other.len())?;
        let mut items = Vec::with_capacity(self.len() + other.len());
        for at in 0..self.len() {
            items.push(self.get(at, meter)?);
        }

        let mut positions = self.positions(meter)?;
        for at in 0..other.len() {
            let item = other.get(at, meter)?;
            let position = match &mut positions {
                Some(known) => *known.entry(self.identity(&item, meter)?).or_insert(items.len()),
                None => items.len(),
            };
            match items.get_mut(position) {
                Some(earlier) => *earlier = item,
                None => items.push(item),
            }
        }
        Self::build(items, self.schema(), meter)
    }

    /// The position of each item by its identity, if the order of this list does not count.
    pub(super) fn positions(
        &self,
        meter: &mut Meter,
    ) -> Result<Option<BTreeMap<String, usize>>, Error> {
        if !matches!(self.schema().map(Schema::form), Some(Form::Set | Form::KeyedList(_))) {
            return Ok(None);
        }
        let position = |at| Ok((self.identity(&self.get(at, meter)?, meter)?, at));
        (0..self.len()).map(position).collect::<Result<_, _>>().map(Some)
    }

    /// The JSON of the keys of `item`, or in a set of all of it.
    pub(super) fn identity(&self, item: &Value<'_>, meter: &mut Meter) -> Result<String, Error> {
        let (Some(Form::KeyedList(keys)), Value::Map(fields)) =
            (self.schema().map(Schema::form), item)
        else {
            return Ok(item.copy(meter)?.to_string());
        };

        let mut identity = String::new();
        for key in keys {
            let value = fields.get_unescaped(key, meter)?.unwrap_or(Value::Null);
            identity += &value.copy(meter)?.to_string();
            identity.push(',');
        }
        Ok(identity)
    }

    fn schema(&self) -> Option<&'a dyn Schema> {
        match self {
            Self::Json(_, schema) => *schema,
            Self::Built(built) => built.schema,
        }
    }
}
