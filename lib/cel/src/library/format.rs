//! The function `format` of strings, as version 2 of `ext.Strings` has it. The crate `cel` has a
//! later version, which writes lists, maps and doubles differently.
use crate::error::Error;
use crate::meter::Meter;
use crate::standard;
use crate::value::Value;
use data_encoding::HEXLOWER;

const PRECISION_DEFAULT: usize = 6;
/// The most digits after the decimal point that a clause of `format` may ask for, as in `%.3f`.
/// An expression that asks for more fails.
const PRECISION_MAX: usize = 100;
/// The cost of writing a double with a precision.
const DOUBLE_COST: u64 = 50;

/// A string that charges for each part before it grows.
struct Writer<'w> {
    text: String,
    meter: &'w mut Meter,
}

pub(super) fn format<'a>(both: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
    let mut arguments = both[1].items(meter)?.into_iter();
    let count = arguments.len();
    let mut writer = Writer { text: String::new(), meter };

    let mut rest = both[0].as_str()?;
    while let Some((plain, clause)) = rest.split_once('%') {
        writer.push(plain)?;
        if let Some(after) = clause.strip_prefix('%') {
            writer.push("%")?;
            rest = after;
            continue;
        }
        let missing = || Error::failed(format!("index {count} out of range"));
        let argument = arguments.next().ok_or_else(missing)?;
        let (precision, after) = precision(clause)?;
        let mut after = after.chars();
        let verb = after.next().ok_or_else(|| Error::failed("unexpected end of string"))?;
        writer.clause(verb, precision, &argument)?;
        rest = after.as_str();
    }
    writer.push(rest)?;
    Ok(Value::string(&writer.text))
}

impl Writer<'_> {
    fn push(&mut self, part: &str) -> Result<(), Error> {
        self.meter.allocate_bytes(part.len())?;
        self.text += part;
        Ok(())
    }

    fn clause(&mut self, verb: char, precision: usize, value: &Value<'_>) -> Result<(), Error> {
        self.meter.charge(1 + value.size_bytes() as u64 / 2)?;
        let text = match (verb, value) {
            ('s', Value::List(_) | Value::Map(_) | Value::Null) => return self.literal(value),
            ('s', _) => standard::text(value, self.meter)?,
            ('d' | 'b' | 'o' | 'x' | 'X', Value::Int(number)) => integer(verb, (*number).into()),
            ('d' | 'b' | 'o' | 'x' | 'X', Value::Uint(number)) => integer(verb, (*number).into()),
            ('b', Value::Bool(value)) => u8::from(*value).to_string(),
            ('x' | 'X', Value::String(text)) => HEXLOWER.encode(text.as_bytes()),
            ('x' | 'X', Value::Bytes(bytes)) => HEXLOWER.encode(bytes),
            ('f' | 'e', Value::Double(number)) => {
                self.meter.charge(DOUBLE_COST)?;
                double(verb, precision, *number)
            }
            _ => {
                let given = value.type_name();
                let problem = format!("the clause %{verb} cannot be used on {given}");
                return Err(Error::failed(format!("error during formatting: {problem}")));
            }
        };
        if verb == 'X' { self.push(&text.to_ascii_uppercase()) } else { self.push(&text) }
    }

    /// Writes a value as the source of an expression has it.
    fn literal(&mut self, value: &Value<'_>) -> Result<(), Error> {
        self.meter.charge(1)?;
        let (prefix, suffix) = match value {
            Value::Null => return self.push("null"),
            Value::Double(number) => {
                self.meter.charge(DOUBLE_COST)?;
                return self.push(&format!("{number:.6}"));
            }
            Value::List(list) => {
                self.push("[")?;
                for at in 0..list.len() {
                    self.push(if at == 0 { "" } else { ", " })?;
                    let item = list.get(at, self.meter)?;
                    self.literal(&item)?;
                }
                return self.push("]");
            }
            Value::Map(map) => {
                self.push("{")?;
                for (at, (key, value)) in map.entries().enumerate() {
                    self.push(if at == 0 { "" } else { ", " })?;
                    self.literal(&key)?;
                    self.push(":")?;
                    let value = value.read(self.meter)?;
                    self.literal(&value)?;
                }
                return self.push("}");
            }
            Value::String(_) => ("", ""),
            Value::Bytes(_) => ("b", ""),
            Value::Duration(_) => ("duration(", ")"),
            Value::Timestamp(_) => ("timestamp(", ")"),
            _ => return self.clause('s', PRECISION_DEFAULT, value),
        };
        let text = standard::text(value, self.meter)?;
        self.push(&format!("{prefix}{text:?}{suffix}"))
    }
}

/// Splits a precision such as `.2` from the start of a clause.
fn precision(clause: &str) -> Result<(usize, &str), Error> {
    let Some(rest) = clause.strip_prefix('.') else { return Ok((PRECISION_DEFAULT, clause)) };
    let (digits, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    match digits.parse() {
        Ok(precision) if precision <= PRECISION_MAX => Ok((precision, rest)),
        _ => Err(Error::failed(format!("the precision must be from 0 to {PRECISION_MAX}"))),
    }
}

fn integer(verb: char, number: i128) -> String {
    let sign = if number < 0 { "-" } else { "" };
    let size = number.unsigned_abs();
    match verb {
        'b' => format!("{sign}{size:b}"),
        'o' => format!("{sign}{size:o}"),
        'd' => number.to_string(),
        _ => format!("{sign}{size:x}"),
    }
}

/// Writes a double for the locale `en_US`: `1,234.500000` or `1.234500×10⁰³`.
fn double(verb: char, precision: usize, number: f64) -> String {
    const RAISED: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
    if !number.is_finite() {
        return number.to_string().replace("inf", "∞");
    }

    if verb == 'e' {
        let text = format!("{number:.PRECISION_DEFAULT$e}");
        let (digits, power) = text.split_once('e').unwrap_or_default();
        let sign = if power.starts_with('-') { "⁻" } else { "" };
        let power = format!("{:0>2}", power.trim_start_matches('-'));
        let power: String = power.bytes().map(|digit| RAISED[usize::from(digit - b'0')]).collect();
        return format!("{digits}×10{sign}{power}");
    }

    let mut text = format!("{number:.precision$}");
    let first = usize::from(text.starts_with('-'));
    let mut group = text.find('.').unwrap_or(text.len());
    while group > first + 3 {
        group -= 3;
        text.insert(group, ',');
    }
    text
}
