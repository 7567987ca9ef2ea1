//! Checks a call of `format` whose text and list are literals, as `ext.Strings` does.
use super::types::Type;

const INTEGERS: [&str; 2] = ["int", "uint"];
const PRINTABLE: [&str; 10] =
    ["bool", "bytes", "double", "duration", "list", "map", "null", "string", "timestamp", "type"];

/// Returns what is wrong with `text` for arguments of these `types`.
pub(super) fn check(text: &str, types: &[Type]) -> Result<(), String> {
    let mut used = 0;
    let mut rest = text;
    while let Some((_, clause)) = rest.split_once('%') {
        if let Some(after) = clause.strip_prefix('%') {
            rest = after;
            continue;
        }
        let given = types.get(used).ok_or_else(|| format!("index {used} out of range"))?;
        let digits =
            clause.strip_prefix('.').filter(|it| it.starts_with(|c: char| c.is_ascii_digit()));
        let mut after =
            digits.map_or(clause, |it| it.trim_start_matches(|c: char| c.is_ascii_digit())).chars();
        let verb = after.next().ok_or("unexpected end of string")?;

        let name = given.name();
        let is_integer = INTEGERS.contains(&name);
        let fits = match verb {
            's' => is_integer || PRINTABLE.contains(&name),
            'd' | 'o' => is_integer,
            'b' => is_integer || name == "bool",
            'x' | 'X' => is_integer || matches!(name, "string" | "bytes"),
            'f' | 'e' => matches!(name, "double" | "string"),
            _ => return Err(format!("unrecognized formatting clause \"{verb}\"")),
        };
        if !fits && !matches!(given, Type::Dyn | Type::Free) {
            return Err(format!(
                "error during formatting: the clause %{verb} cannot be used on {given}"
            ));
        }
        used += 1;
        rest = after.as_str();
    }
    match types.len() {
        count if count > used => Err(format!(
            "too many arguments supplied to string.format (expected {used}, got {count})"
        )),
        _ => Ok(()),
    }
}
