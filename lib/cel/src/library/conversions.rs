//! The standard conversions between types, and the parts of times.
use crate::function::{Function, Library};
use crate::standard::{self, convert};
use crate::value::{Text, Value};

/// A part of a timestamp or duration, with or without a time zone.
macro_rules! part {
    ($name:literal, $arguments:literal) => {
        Function::member($name, $arguments, |all, meter| standard::member($name, all, meter))
    };
}

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("bool", 1, |only, meter| convert("bool", only, meter)),
        Function::global("bytes", 1, |only, meter| convert("bytes", only, meter)),
        Function::global("double", 1, |only, meter| convert("double", only, meter)),
        Function::global("int", 1, |only, meter| convert("int", only, meter)),
        Function::global("uint", 1, |only, meter| convert("uint", only, meter)),
        Function::global("duration", 1, |only, meter| standard::duration(only, meter)),
        Function::global("timestamp", 1, |only, meter| standard::timestamp(only, meter)),
        Function::global("string", 1, |only, meter| {
            Value::new_string(&standard::text(&only[0], meter)?, meter)
        }),
        Function::global("type", 1, |only, meter| {
            meter.allocate_bytes(only[0].type_name().len())?;
            Ok(Value::Type(Text::Shared(only[0].type_name().into())))
        }),
        part!("getFullYear", 0),
        part!("getFullYear", 1),
        part!("getMonth", 0),
        part!("getMonth", 1),
        part!("getDayOfYear", 0),
        part!("getDayOfYear", 1),
        part!("getDayOfMonth", 0),
        part!("getDayOfMonth", 1),
        part!("getDate", 0),
        part!("getDate", 1),
        part!("getDayOfWeek", 0),
        part!("getDayOfWeek", 1),
        part!("getHours", 0),
        part!("getHours", 1),
        part!("getMinutes", 0),
        part!("getMinutes", 1),
        part!("getSeconds", 0),
        part!("getSeconds", 1),
        part!("getMilliseconds", 0),
        part!("getMilliseconds", 1),
    ],
    methods: &[],
};
