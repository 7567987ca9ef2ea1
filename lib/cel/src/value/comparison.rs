//! Equality and order. Numbers of different types are compared by their values.
use super::{List, Map, Value};
use crate::error::Error;
use crate::meter::Meter;
use std::cmp::Ordering;

/// The operator `==`. It charges for each item as it compares.
pub(crate) fn equals(
    left: &Value<'_>,
    right: &Value<'_>,
    meter: &mut Meter,
) -> Result<bool, Error> {
    meter.charge_scan(left.size_bytes().min(right.size_bytes()))?;
    match (left, right) {
        (Value::Null, Value::Null) | (Value::Optional(None), Value::Optional(None)) => Ok(true),
        (Value::String(left), Value::String(right)) | (Value::Type(left), Value::Type(right)) => {
            Ok(**left == **right)
        }
        (Value::Optional(Some(left)), Value::Optional(Some(right))) => {
            meter.charge(1)?;
            equals(left, right, meter)
        }
        (Value::List(left), Value::List(right)) => equal_lists(left, right, meter),
        (Value::Map(left), Value::Map(right)) => equal_maps(left, right, meter),
        (Value::Opaque(left), _) => {
            meter.charge_bytes(left.size_bytes())?;
            Ok(left.equals(right))
        }
        _ => Ok(compare(left, right).is_ok_and(Ordering::is_eq)),
    }
}

/// The order of two scalars. The caller charges for the bytes of strings.
pub(crate) fn compare(left: &Value<'_>, right: &Value<'_>) -> Result<Ordering, Error> {
    let doubles = |left: f64, right: f64| {
        left.partial_cmp(&right).ok_or_else(|| Error::failed("NaN values cannot be ordered"))
    };
    match (left, right) {
        (Value::Int(left), Value::Int(right)) => Ok(left.cmp(right)),
        (Value::Uint(left), Value::Uint(right)) => Ok(left.cmp(right)),
        (Value::Int(left), Value::Uint(right)) => Ok(i128::from(*left).cmp(&i128::from(*right))),
        (Value::Double(left), Value::Double(right)) => doubles(*left, *right),
        (Value::Double(left), Value::Int(right)) => doubles(*left, *right as f64),
        (Value::Double(left), Value::Uint(right)) => doubles(*left, *right as f64),
        (Value::Uint(_), Value::Int(_)) | (Value::Int(_) | Value::Uint(_), Value::Double(_)) => {
            compare(right, left).map(Ordering::reverse)
        }
        (Value::Bool(left), Value::Bool(right)) => Ok(left.cmp(right)),
        (Value::String(left), Value::String(right)) => Ok((**left).cmp(right)),
        (Value::Bytes(left), Value::Bytes(right)) => Ok(left.cmp(right)),
        (Value::Duration(left), Value::Duration(right)) => Ok(left.inner().cmp(right.inner())),
        (Value::Timestamp(left), Value::Timestamp(right)) => Ok(left.inner().cmp(right.inner())),
        _ => Err(Error::NoSuchOverload),
    }
}

pub(crate) fn contains(
    list: &List<'_>,
    item: &Value<'_>,
    meter: &mut Meter,
) -> Result<bool, Error> {
    Ok(position(list, 0..list.len(), item, meter)?.is_some())
}

/// The first of `positions` at which `list` has `item`.
pub(crate) fn position(
    list: &List<'_>,
    positions: impl Iterator<Item = usize>,
    item: &Value<'_>,
    meter: &mut Meter,
) -> Result<Option<usize>, Error> {
    for at in positions {
        meter.charge(1)?;
        if equals(&list.get(at, meter)?, item, meter)? {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// As in Kubernetes, the left list decides whether the order counts.
fn equal_lists(left: &List<'_>, right: &List<'_>, meter: &mut Meter) -> Result<bool, Error> {
    if left.len() != right.len() {
        return Ok(false);
    }

    let positions = left.positions(meter)?;
    for at in 0..right.len() {
        meter.charge(1)?;
        let item = right.get(at, meter)?;
        let position = match &positions {
            Some(positions) => positions.get(&left.identity(&item, meter)?).copied(),
            None => Some(at),
        };
        let Some(position) = position else { return Ok(false) };
        if !equals(&left.get(position, meter)?, &item, meter)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn equal_maps(left: &Map<'_>, right: &Map<'_>, meter: &mut Meter) -> Result<bool, Error> {
    if left.len() != right.len() {
        return Ok(false);
    }

    for (key, value) in left.entries() {
        meter.charge(1 + key.size_bytes() as u64 / 100)?;
        let Some(other) = right.find_unescaped(&key) else { return Ok(false) };
        if !equals(&value.read(meter)?, &other.read(meter)?, meter)? {
            return Ok(false);
        }
    }
    Ok(true)
}
