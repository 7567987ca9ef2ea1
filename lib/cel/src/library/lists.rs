//! The functions on lists and sets (upstream: `library.Lists`, `ext.Lists` and `ext.Sets`).
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::value::Value;
use crate::value::comparison::{compare, contains, position};
use crate::{operators, standard};
use std::cmp::Ordering;

type Evaluated<'a> = Result<Value<'a>, Error>;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::member("isSorted", 0, is_sorted),
        Function::member("sum", 0, sum),
        Function::member("min", 0, |only, meter| extreme(&only[0], "min", Ordering::Less, meter)),
        Function::member("max", 0, |only, meter| {
            extreme(&only[0], "max", Ordering::Greater, meter)
        }),
        Function::member("indexOf", 1, |all, meter| index_of("indexOf", all, meter)),
        Function::member("indexOf", 2, |all, meter| index_of("indexOf", all, meter)),
        Function::member("lastIndexOf", 1, |all, meter| index_of("lastIndexOf", all, meter)),
        Function::member("lastIndexOf", 2, |all, meter| index_of("lastIndexOf", all, meter)),
        Function::member("slice", 2, slice),
        Function::member("flatten", 0, flatten),
        Function::member("flatten", 1, flatten),
        Function::member("distinct", 0, distinct),
        Function::member("reverse", 0, |only, meter| {
            Value::list(only[0].items(meter)?.into_iter().rev().collect(), meter)
        }),
        Function::member("sort", 0, |only, meter| {
            let items = only[0].items(meter)?;
            meter.allocate(items.len())?;
            sort_by_keys(items.into_iter().map(|item| (item.clone(), item)).collect(), meter)
        }),
        Function::global("lists.range", 1, |only, meter| {
            let end = only[0].as_int()?;
            meter.allocate(usize::try_from(end).unwrap_or_default())?;
            Value::list((0..end).map(Value::Int).collect(), meter)
        }),
        Function::global("sets.contains", 2, |both, meter| {
            Ok(Value::Bool(!has_item(&both[1], Position::Outside, &both[0], meter)?))
        }),
        Function::global("sets.equivalent", 2, |both, meter| {
            let differ = has_item(&both[1], Position::Outside, &both[0], meter)?
                || has_item(&both[0], Position::Outside, &both[1], meter)?;
            Ok(Value::Bool(!differ))
        }),
        Function::global("sets.intersects", 2, |both, meter| {
            has_item(&both[0], Position::Inside, &both[1], meter).map(Value::Bool)
        }),
    ],
    methods: &[],
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Inside,
    Outside,
}

/// Sorts items by the keys that follow them. The sort is stable.
pub(crate) fn sort_by_keys<'a>(
    mut pairs: Vec<(Value<'a>, Value<'a>)>,
    meter: &mut Meter,
) -> Evaluated<'a> {
    let rounds = u64::from(pairs.len().max(1).ilog2());
    for (_, key) in &pairs {
        meter.charge(1 + rounds * (50 + key.size_bytes() as u64) / 100)?;
        if std::mem::discriminant(key) != std::mem::discriminant(&pairs[0].1) {
            return Err(Error::failed("list elements must have the same type"));
        }
        if compare(key, key).is_err() {
            return Err(Error::failed("list elements must be comparable"));
        }
    }

    pairs.sort_by(|left, right| compare(&left.1, &right.1).expect("the keys are comparable"));
    Value::list(pairs.into_iter().map(|(item, _)| item).collect(), meter)
}

/// Whether an item of `list` is inside or outside `other`.
fn has_item(
    list: &Value<'_>,
    place: Position,
    other: &Value<'_>,
    meter: &mut Meter,
) -> Result<bool, Error> {
    let list = list.as_list()?;
    let other = other.as_list()?;
    for at in 0..list.len() {
        meter.charge(1)?;
        if contains(other, &list.get(at, meter)?, meter)? == (place == Position::Inside) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `indexOf` or `lastIndexOf`, of a list or a string.
fn index_of<'a>(name: &str, all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let [Value::List(list), item] = all else {
        // The search compares at each position, four bytes for a character.
        meter.charge_scan(all[0].size_bytes().saturating_mul(all[1].size_bytes()))?;
        return standard::member(name, all, meter);
    };
    let found = match name {
        "indexOf" => position(list, 0..list.len(), item, meter)?,
        _ => position(list, (0..list.len()).rev(), item, meter)?,
    };
    Ok(Value::Int(found.map_or(-1, |at| at as i64)))
}

/// The items of a list, charged for comparing each of them twice.
fn items_to_compare<'a>(list: &Value<'a>, meter: &mut Meter) -> Result<Vec<Value<'a>>, Error> {
    let items = list.items(meter)?;
    meter.charge_scan(2 * items.iter().map(Value::size_bytes).sum::<usize>())?;
    Ok(items)
}

fn is_sorted<'a>(only: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    for pair in items_to_compare(&only[0], meter)?.windows(2) {
        if compare(&pair[0], &pair[1])?.is_gt() {
            return Ok(Value::Bool(false));
        }
    }
    Ok(Value::Bool(true))
}

fn extreme<'a>(list: &Value<'a>, name: &str, better: Ordering, meter: &mut Meter) -> Evaluated<'a> {
    let mut items = items_to_compare(list, meter)?.into_iter();
    let first =
        items.next().ok_or_else(|| Error::failed(format!("{name} called on empty list")))?;
    items.try_fold(first, |best, item| {
        Ok(if compare(&item, &best)? == better { item } else { best })
    })
}

fn sum<'a>(only: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let mut items = only[0].items(meter)?.into_iter();
    match items.next().unwrap_or(Value::Int(0)) {
        first @ (Value::Int(_) | Value::Uint(_) | Value::Double(_) | Value::Duration(_)) => {
            items.try_fold(first, |sum, item| operators::add(&[sum, item], meter))
        }
        _ => Err(Error::NoSuchOverload),
    }
}

fn slice<'a>(all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let list = all[0].as_list()?;
    let start = all[1].as_int()?;
    let end = all[2].as_int()?;
    let invalid = |reason: &str| Error::failed(format!("cannot slice({start}, {end}), {reason}"));
    let (Ok(from), Ok(to)) = (usize::try_from(start), usize::try_from(end)) else {
        return Err(invalid("negative indexes not supported"));
    };
    if from > to {
        return Err(invalid("start index must be less than or equal to end index"));
    }
    if to > list.len() {
        return Err(invalid(&format!("list is length {}", list.len())));
    }

    meter.allocate(to - from)?;
    let items = (from..to).map(|at| list.get(at, meter)).collect::<Result<_, _>>()?;
    Value::list(items, meter)
}

fn flatten<'a>(all: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let levels = all.get(1).map_or(Ok(1), Value::as_int)?;
    if levels < 0 {
        return Err(Error::failed("level must be non-negative"));
    }
    let mut flat = Vec::new();
    append_flat(&all[0], levels, &mut flat, meter)?;
    Value::list(flat, meter)
}

fn append_flat<'a>(
    list: &Value<'a>,
    levels: i64,
    flat: &mut Vec<Value<'a>>,
    meter: &mut Meter,
) -> Result<(), Error> {
    for item in list.items(meter)? {
        match item {
            Value::List(_) if levels > 0 => append_flat(&item, levels - 1, flat, meter)?,
            _ => flat.push(item),
        }
    }
    Ok(())
}

fn distinct<'a>(only: &[Value<'a>], meter: &mut Meter) -> Evaluated<'a> {
    let list = only[0].as_list()?;
    let mut kept = Vec::new();
    for (at, item) in only[0].items(meter)?.into_iter().enumerate() {
        if position(list, 0..at, &item, meter)?.is_none() {
            kept.push(item);
        }
    }
    Value::list(kept, meter)
}
