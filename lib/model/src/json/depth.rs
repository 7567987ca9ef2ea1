//! Measures how deeply a JSON value nests. Dropping, printing and comparing are recursive, so a
//! very deep value would overflow the stack.
use crate::limits::JSON_DEPTH_MAX;
use serde_json::Value;

/// The deepest nesting that the JSON parser accepts.
pub const LEVELS_MAX: usize = JSON_DEPTH_MAX - 1;

/// Returns the depth of `value` and the total number of values in it.
pub fn measure(value: &Value) -> (usize, usize) {
    let children = |inner: &mut dyn Iterator<Item = &Value>| {
        inner
            .map(measure)
            .fold((1, 1), |(levels, count), (inner, more)| (levels.max(inner + 1), count + more))
    };
    match value {
        Value::Array(items) => children(&mut items.iter()),
        Value::Object(fields) => children(&mut fields.values()),
        _ => (0, 1),
    }
}

/// Whether `value` is shallow enough to be parsed again after printing. The recursion stops at the
/// limit.
pub fn readable(value: &Value) -> bool {
    within(value, LEVELS_MAX)
}

fn within(value: &Value, left: usize) -> bool {
    match value {
        Value::Array(items) => left > 0 && items.iter().all(|item| within(item, left - 1)),
        Value::Object(fields) => left > 0 && fields.values().all(|field| within(field, left - 1)),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_agrees_with_the_parsers_depth_limit() {
        for levels in [0, 1, LEVELS_MAX, LEVELS_MAX + 1, 600] {
            let value = (0..levels).fold(Value::Null, |value, _| Value::Array(vec![value]));
            let reads = crate::json::parse_nested(value.to_string().as_bytes()).is_ok();
            assert_eq!(
                (readable(&value), measure(&value)),
                (reads, (levels, levels + 1)),
                "{levels}"
            );
        }
    }
}
