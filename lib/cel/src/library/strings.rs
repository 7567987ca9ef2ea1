//! The functions on strings (upstream: the standard ones, and version 2 of `ext.Strings`).
use super::format;
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::standard;
use crate::value::Value;

type Evaluated<'a> = Result<Value<'a>, Error>;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::member("contains", 1, |both, _| {
            Ok(Value::Bool(both[0].as_str()?.contains(both[1].as_str()?)))
        }),
        Function::member("startsWith", 1, |both, _| {
            Ok(Value::Bool(both[0].as_str()?.starts_with(both[1].as_str()?)))
        }),
        Function::member("endsWith", 1, |both, _| {
            Ok(Value::Bool(both[0].as_str()?.ends_with(both[1].as_str()?)))
        }),
        Function::member("lowerAscii", 0, |only, meter| {
            Value::new_string(&only[0].as_str()?.to_ascii_lowercase(), meter)
        }),
        Function::member("upperAscii", 0, |only, meter| {
            Value::new_string(&only[0].as_str()?.to_ascii_uppercase(), meter)
        }),
        Function::member("trim", 0, |only, meter| {
            Value::new_string(only[0].as_str()?.trim(), meter)
        }),
        Function::member("charAt", 1, |all, meter| standard::member("charAt", all, meter)),
        Function::member("substring", 1, |all, meter| standard::member("substring", all, meter)),
        Function::member("substring", 2, |all, meter| standard::member("substring", all, meter)),
        Function::global("strings.quote", 1, |only, meter| {
            standard::global("strings.quote", only, meter)
        }),
        Function::member("replace", 2, replace),
        Function::member("replace", 3, replace),
        Function::member("split", 1, split),
        Function::member("split", 2, split),
        Function::member("join", 0, join),
        Function::member("join", 1, join),
        Function::member("format", 1, format::format),
    ],
    methods: &[],
};

/// An optional argument that limits a number of results. A negative one does not.
pub(super) fn limit(argument: Option<&Value<'_>>) -> Result<usize, Error> {
    Ok(argument.map_or(Ok(-1), Value::as_int)?.try_into().unwrap_or(usize::MAX))
}

fn replace<'a>(all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let text = all[0].as_str()?;
    let old = all[1].as_str()?;
    let new = all[2].as_str()?;
    let count = text.matches(old).take(limit(all.get(3))?).count();
    meter.charge(count as u64 / 2)?;
    meter.allocate_bytes(text.len().saturating_add(count.saturating_mul(new.len())))?;
    Ok(Value::string(&text.replacen(old, new, count)))
}

fn split<'a>(all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let text = all[0].as_str()?;
    let separator = all[1].as_str()?;
    let limit = limit(all.get(2))?;
    let mut parts = Vec::new();
    let mut rest = Some(text).filter(|text| !text.is_empty() || !separator.is_empty());
    while let Some(text) = rest.filter(|_| parts.len() < limit) {
        let cut = match separator {
            _ if parts.len() + 1 == limit => None,
            "" => text.char_indices().nth(1).map(|(at, _)| text.split_at(at)),
            _ => text.split_once(separator),
        };
        meter.allocate(1)?;
        parts.push(Value::new_string(cut.map_or(text, |(part, _)| part), meter)?);
        rest = cut.map(|(_, rest)| rest);
    }
    Value::list(parts, meter)
}

fn join<'a>(all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let separator = all.get(1).map_or(Ok(""), Value::as_str)?;
    let items = all[0].items(meter)?;
    let parts = items.iter().map(Value::as_str).collect::<Result<Vec<_>, _>>()?;
    meter.allocate_bytes(parts.iter().map(|part| part.len() + separator.len()).sum())?;
    Ok(Value::string(&parts.join(separator)))
}
