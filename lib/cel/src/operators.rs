//! The operators, selection and `size`. Each charges for the size of its operands itself.
use crate::error::Error;
use crate::function::Body;
use crate::meter::Meter;
use crate::standard;
use crate::tree::Selection;
use crate::value::Value;
use crate::value::comparison::{self, compare, equals};
use std::cmp::Ordering;

type Evaluated<'a> = Result<Value<'a>, Error>;

/// The operator with the parser's name for it.
pub(crate) fn find(name: &str, operands: usize) -> Option<Body> {
    Some(match (name, operands) {
        ("_==_", 2) => |both, meter| equals(&both[0], &both[1], meter).map(Value::Bool),
        ("_!=_", 2) => |both, meter| Ok(Value::Bool(!equals(&both[0], &both[1], meter)?)),
        ("_<_", 2) => |both, meter| order(both, Ordering::is_lt, meter),
        ("_<=_", 2) => |both, meter| order(both, Ordering::is_le, meter),
        ("_>_", 2) => |both, meter| order(both, Ordering::is_gt, meter),
        ("_>=_", 2) => |both, meter| order(both, Ordering::is_ge, meter),
        ("_+_", 2) => add,
        ("_-_", 2) => subtract,
        ("_*_", 2) => |both, _| arithmetic(both, i128::checked_mul, |left, right| left * right),
        ("_/_", 2) => divide,
        ("_%_", 2) => remainder,
        ("@in", 2) => contains,
        ("!_", 1) => |only, _| Ok(Value::Bool(!only[0].as_bool()?)),
        ("-_", 1) => negate,
        ("size", 1) => size,
        ("dyn", 1) => |only, _| Ok(only[0].clone()),
        _ => return None,
    })
}

/// Selects a field or an index. Whatever is selected from an optional is optional.
pub(crate) fn select<'a>(
    container: &Value<'a>,
    key: &Value<'_>,
    selection: Selection,
    meter: &mut Meter,
) -> Evaluated<'a> {
    let (container, selection) = match (container, selection) {
        (Value::Optional(inner), Selection::Presence) => (inner.as_deref(), selection),
        (Value::Optional(inner), _) => (inner.as_deref(), Selection::Optional),
        _ => (Some(container), selection),
    };
    let found = match container {
        Some(Value::Map(map)) => match map.find(key, meter)? {
            found if selection == Selection::Presence => return Ok(Value::Bool(found.is_some())),
            found => found.map(|found| found.read(meter)).transpose()?,
        },
        Some(Value::List(list)) => {
            let at = usize::try_from(index(key)?).ok().filter(|at| *at < list.len());
            at.map(|at| list.get(at, meter)).transpose()?
        }
        _ => None,
    };

    match (selection, found) {
        (Selection::Presence, found) => Ok(Value::Bool(found.is_some())),
        (Selection::Optional, Some(found)) => found.some(meter),
        (Selection::Optional, None) => Ok(Value::Optional(None)),
        (Selection::Required, Some(found)) => Ok(found),
        (Selection::Required, None) => {
            let is_list = matches!(container, Some(Value::List(_)));
            let problem = if is_list { "index out of bounds" } else { "no such key" };
            Err(Error::failed(format!("{problem}: {}", standard::text(key, meter)?)))
        }
    }
}

pub(crate) fn size<'a>(only: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let size = match &only[0] {
        Value::String(text) => {
            meter.charge_scan(text.len())?;
            text.chars().count()
        }
        Value::Bytes(bytes) => bytes.len(),
        Value::List(list) => list.len(),
        Value::Map(map) => map.len(),
        _ => return Err(Error::NoSuchOverload),
    };
    Ok(Value::Int(size as i64))
}

pub(crate) fn add<'a>(both: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    meter.allocate_bytes(both[0].size_bytes() + both[1].size_bytes())?;
    match (&both[0], &both[1]) {
        (Value::String(left), Value::String(right)) => {
            Ok(Value::string(&[&**left, right].concat()))
        }
        (Value::Bytes(left), Value::Bytes(right)) => {
            Ok(Value::Bytes([&**left, right].concat().into()))
        }
        (Value::List(left), Value::List(right)) => left.concatenate(right, meter).map(Value::List),
        (Value::Duration(_) | Value::Timestamp(_), _) => standard::global("_+_", both, meter),
        _ => arithmetic(both, i128::checked_add, |left, right| left + right),
    }
}

fn subtract<'a>(both: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    match both[0] {
        Value::Duration(_) | Value::Timestamp(_) => standard::global("_-_", both, meter),
        _ => arithmetic(both, i128::checked_sub, |left, right| left - right),
    }
}

fn divide<'a>(both: &[Value<'a>], _: &mut Meter) -> Evaluated<'a> {
    match both[1] {
        Value::Int(0) | Value::Uint(0) => Err(Error::failed("division by zero")),
        _ => arithmetic(both, i128::checked_div, |left, right| left / right),
    }
}

fn remainder<'a>(both: &[Value<'a>], _: &mut Meter) -> Evaluated<'a> {
    match (&both[0], &both[1]) {
        (_, Value::Double(_)) => Err(Error::NoSuchOverload),
        (_, Value::Int(0) | Value::Uint(0)) => Err(Error::failed("modulus by zero")),
        (Value::Int(i64::MIN), Value::Int(-1)) => Err(Error::failed("integer overflow")),
        _ => arithmetic(both, i128::checked_rem, |left, right| left % right),
    }
}

fn negate<'a>(only: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    match &only[0] {
        Value::Double(number) => Ok(Value::Double(-number)),
        Value::Int(number) => subtract(&[Value::Int(0), Value::Int(*number)], meter),
        _ => Err(Error::NoSuchOverload),
    }
}

/// Applies an operator to two numbers of the same type.
fn arithmetic<'a>(
    both: &[Value<'a>],
    integers: fn(i128, i128) -> Option<i128>,
    doubles: fn(f64, f64) -> f64,
) -> Evaluated<'a> {
    match (&both[0], &both[1]) {
        (Value::Int(left), Value::Int(right)) => integers((*left).into(), (*right).into())
            .and_then(|result| result.try_into().ok())
            .map(Value::Int)
            .ok_or_else(|| Error::failed("integer overflow")),
        (Value::Uint(left), Value::Uint(right)) => integers((*left).into(), (*right).into())
            .and_then(|result| result.try_into().ok())
            .map(Value::Uint)
            .ok_or_else(|| Error::failed("unsigned integer overflow")),
        (Value::Double(left), Value::Double(right)) => Ok(Value::Double(doubles(*left, *right))),
        _ => Err(Error::NoSuchOverload),
    }
}

fn order<'a>(both: &[Value<'a>], holds: fn(Ordering) -> bool, meter: &mut Meter) -> Evaluated<'a> {
    meter.charge_scan(both[0].size_bytes().min(both[1].size_bytes()))?;
    Ok(Value::Bool(holds(compare(&both[0], &both[1])?)))
}

fn contains<'a>(both: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    match &both[1] {
        Value::Map(map) => Ok(Value::Bool(map.find(&both[0], meter)?.is_some())),
        list => comparison::contains(list.as_list()?, &both[0], meter).map(Value::Bool),
    }
}

fn index(key: &Value<'_>) -> Result<i128, Error> {
    match key {
        Value::Int(at) => Ok((*at).into()),
        Value::Uint(at) => Ok((*at).into()),
        Value::Double(at) if at.fract() == 0.0 => Ok(*at as i128),
        _ => Err(Error::failed(format!("unsupported index type '{}' in list", key.type_name()))),
    }
}
