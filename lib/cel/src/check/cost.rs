//! The worst-case cost of each function. The figures are those of kube-apiserver, because a
//! definition must get the same verdict from both.
use super::estimate::{Amount, Estimate, UNBOUNDED};
use super::types::Type;
use std::num::Saturating;

pub(super) const ZERO: Amount = Saturating(0);
pub(super) const ONE: Amount = Saturating(1);
pub(super) const TWO: Amount = Saturating(2);
pub(super) const NEW_LIST: Amount = Saturating(10);
pub(super) const NEW_MAP: Amount = Saturating(30);

/// The cost of one overload without that of its arguments, and the size of its result if known.
pub(super) fn of_call(
    name: &str,
    parameters: &[Type],
    arguments: &[Estimate<'_>],
) -> (Amount, Option<Amount>) {
    let Some(first) = arguments.first() else { return (ONE, None) };
    let size = first.size();
    let second = arguments.get(1).map_or(ZERO, Estimate::size);
    let integer = |at: usize| arguments.get(at).and_then(Estimate::integer);
    let search = scan(size + ONE) * divide(second, 4);
    let list = |work: Amount, items| (work + NEW_LIST + ONE, Some(items));

    match (name, parameters[0].name()) {
        ("_+_", "list") => (ONE, Some(size + second)),
        ("_+_", "string" | "bytes") => (scan(size + second), Some(size + second)),
        ("dyn", _) => (ONE, Some(size)),
        ("bytes", "string") => (scan(size), Some(size * Saturating(4))),
        ("string", "bytes")
        | (
            "url" | "jsonpatch.escapeKey" | ".lowerAscii" | ".upperAscii" | ".substring" | ".trim",
            _,
        ) => (scan(size), Some(size)),
        ("strings.quote", _) => (scan(size), Some(size * TWO + TWO)),
        (".replace", _) => {
            (scan(size * TWO), Some(replaced_size(size, &arguments[1], arguments[2].size())))
        }
        (".split", _) => (scan(size * TWO), Some(integer(2).unwrap_or(size))),
        (".join", _) => {
            let items = if first.r#type.name() == "list" { size * first.item_size() } else { ZERO };
            let joined = items + second * (size - ONE);
            (scan(joined), Some(joined))
        }
        (".find" | ".findAll", _) => (search, Some(size)),
        (".matches", _) => (search, None),
        (".slice", _) => {
            let items = integer(2).unwrap_or(size) - integer(1).unwrap_or(ZERO);
            list(items, items)
        }
        ("lists.range", _) => {
            list(integer(0).unwrap_or(UNBOUNDED), integer(0).unwrap_or(UNBOUNDED))
        }
        (".flatten", _) if arguments.len() == 2 => {
            list(size * integer(1).unwrap_or(UNBOUNDED), size)
        }
        (".reverse" | ".flatten", _) => list(size, size),
        (".distinct" | ".sort" | ".sortBy", _) => {
            let pairs = size * size;
            let is_text = parameters[parameters.len() - 1].split().1[0].is_text();
            list(pairs * TWO + if is_text { scan(pairs) } else { ZERO }, pairs)
        }
        _ => (of_unsized_call(name, parameters, first, second), None),
    }
}

fn of_unsized_call(
    name: &str,
    parameters: &[Type],
    first: &Estimate<'_>,
    second: Amount,
) -> Amount {
    let size = first.size();
    let parsing = || if parameters[1].is_text() { scan(second) } else { ZERO };
    match name {
        "_==_" => match first.r#type.name() {
            "net.IP" | "net.CIDR" | "Quantity" | "Semver" => ONE,
            "NamedFormat" => Saturating(7),
            _ => scan(size.min(second)),
        },
        "_!=_" => scan(size.min(second)),
        "_<_" | "_<=_" | "_>_" | "_>=_" if parameters[0].is_text() => scan(size.min(second)),
        "@in" if parameters[1].name() == "list" => second,
        ".startsWith" | ".endsWith" => scan(second),
        ".contains" => scan(size) * scan(second),
        ".isSorted" | ".sum" | ".min" | ".max" | ".indexOf" | ".lastIndexOf" => {
            match first.r#type.split() {
                (_, [item]) if item.is_text() => size * (ONE + scan(first.item_size())),
                (_, [_]) => size,
                _ => scan(size),
            }
        }
        ".format" | "ip" | "isIP" | "cidr" | "isCIDR" | "quantity" | "isQuantity" | "semver"
        | "isSemver" => scan(size),
        "ip.isCanonical" => scan(size * TWO),
        ".containsIP" => Saturating(4) + parsing(),
        ".containsCIDR" => Saturating(7) + parsing(),
        ".validate" => scan(second) * Saturating(32),
        "sets.contains" | "sets.intersects" => size * second + ONE,
        "sets.equivalent" => size * second * TWO + ONE,
        _ => ONE,
    }
}

fn replaced_size(size: Amount, old: &Estimate<'_>, new: Amount) -> Amount {
    let shortest = if old.literal.is_some() { old.size() } else { ZERO };
    match shortest.0 {
        0 => (size + ONE) * new + size,
        _ if new <= shortest => size,
        shortest => divide(size, shortest) * new,
    }
}

/// The cost of reading so many bytes.
fn scan(bytes: Amount) -> Amount {
    divide(bytes, 10)
}

fn divide(amount: Amount, by: u64) -> Amount {
    Saturating(amount.0.div_ceil(by))
}
