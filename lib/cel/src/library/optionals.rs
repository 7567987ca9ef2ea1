//! The functions on optional values (upstream: `cel.OptionalTypes`).
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::value::Value;

/// The seconds from the year 1 to 1970.
const EPOCH_SECONDS: i64 = 62_135_596_800;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("optional.of", 1, |only, meter| only[0].clone().some(meter)),
        Function::global("optional.none", 0, |_, _| Ok(Value::Optional(None))),
        Function::global("optional.ofNonZeroValue", 1, |only, meter| {
            if is_zero(&only[0]) { Ok(Value::Optional(None)) } else { only[0].clone().some(meter) }
        }),
        Function::global("optional.unwrap", 1, unwrap),
        Function::member("unwrapOpt", 0, unwrap),
        Function::member("hasValue", 0, |only, _| {
            Ok(Value::Bool(only[0].as_optional()?.is_some()))
        }),
        Function::member("value", 0, |only, _| {
            let value = only[0].as_optional()?.cloned();
            value.ok_or_else(|| Error::failed("optional.none() dereference"))
        }),
        Function::member("first", 0, |only, meter| item(&only[0], |_| 0, meter)),
        Function::member("last", 0, |only, meter| item(&only[0], |length| length - 1, meter)),
    ],
    methods: &[],
};

fn is_zero(value: &Value<'_>) -> bool {
    match value {
        Value::Null | Value::Bool(false) | Value::Int(0) | Value::Uint(0) => true,
        Value::Double(number) => *number == 0.0,
        Value::String(_) | Value::Bytes(_) => value.size_bytes() == 0,
        Value::Duration(duration) => duration.is_zero(),
        Value::Timestamp(time) => time.inner().timestamp_micros() == -EPOCH_SECONDS * 1_000_000,
        Value::List(list) => list.len() == 0,
        Value::Map(map) => map.len() == 0,
        _ => false,
    }
}

fn unwrap<'a>(only: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
    let mut values = Vec::new();
    for item in only[0].items(meter)? {
        values.extend(item.as_optional()?.cloned());
    }
    Value::list(values, meter)
}

fn item<'a>(
    list: &Value<'a>,
    position: fn(usize) -> usize,
    meter: &mut Meter,
) -> Result<Value<'a>, Error> {
    let list = list.as_list()?;
    match list.len() {
        0 => Ok(Value::Optional(None)),
        length => list.get(position(length), meter)?.some(meter),
    }
}
