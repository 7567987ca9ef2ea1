//! Calls the functions of the crate `cel` on scalars: conversions, times and parts of strings. The
//! crate never sees a list or a map, so its work is bounded by the size of the arguments.
use crate::error::Error;
use crate::meter::Meter;
use crate::value::Value;
use cel_interpreter::common::ast::{CallExpr, Expr};
use cel_interpreter::common::types::{
    CelBool, CelBytes, CelDouble, CelDuration, CelInt, CelString, CelTimestamp, CelUInt,
};
use cel_interpreter::common::value::Val;
use cel_interpreter::{Context, Env, ExecutionError, IdedExpr, extensions};
use std::sync::{Arc, LazyLock};

/// The cost of a call into the crate.
const CALL_COST: u64 = 5;

static FUNCTIONS: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut functions = Env::stdlib();
    functions.add_extension(extensions::strings).expect("the extension is added once");
    Arc::new(functions)
});

type Evaluated<'a> = Result<Value<'a>, Error>;

pub(crate) fn global<'a>(name: &str, arguments: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    let call = CallExpr { func_name: name.into(), target: None, args: names(0..arguments.len()) };
    run(call, arguments, meter)
}

/// The first argument is the receiver.
pub(crate) fn member<'a>(name: &str, arguments: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    let target = names(0..1).pop().map(Box::new);
    run(
        CallExpr { func_name: name.into(), target, args: names(1..arguments.len()) },
        arguments,
        meter,
    )
}

/// Converts the only argument to the type `name`.
pub(crate) fn convert<'a>(name: &str, only: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    global(name, only, meter).map_err(|error| match (error, &only[0]) {
        (Error::Failed(_), Value::String(_)) => not_convertible(name),
        (Error::Failed(_), Value::Int(_) | Value::Uint(_) | Value::Double(_)) => {
            Error::failed(if name == "uint" {
                "unsigned integer overflow"
            } else {
                "integer overflow"
            })
        }
        (error, _) => error,
    })
}

pub(crate) fn duration<'a>(only: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    let Value::String(text) = &only[0] else { return global("duration", only, meter) };
    meter.charge(text.len() as u64 / 2)?;

    // The crate lacks `µs`, allows exponents, and ignores whatever follows the last valid unit.
    let text = text.replace(['µ', 'μ'], "u");
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let mut units = unsigned.split(|c: char| c.is_ascii_digit() || c == '.');
    let is_valid = unsigned == "0"
        || unsigned.ends_with(['s', 'm', 'h'])
            && units.all(|unit| ["", "ns", "us", "ms", "s", "m", "h"].contains(&unit));
    let converted = match global("duration", &[Value::string(text.trim_start_matches('+'))], meter)
    {
        Err(error) if error.is_cost() => return Err(error),
        converted => converted.ok().filter(|_| is_valid),
    };
    converted.ok_or_else(|| not_convertible("google.protobuf.Duration"))
}

/// The result is in UTC, which the functions such as `getHours` use by default.
pub(crate) fn timestamp<'a>(only: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    match (global("timestamp", only, meter), &only[0]) {
        (Ok(Value::Timestamp(time)), _) => {
            Ok(Value::Timestamp(time.inner().to_utc().fixed_offset().into()))
        }
        (Err(Error::Failed(_)), Value::String(_)) => {
            Err(not_convertible("google.protobuf.Timestamp"))
        }
        (other, _) => other,
    }
}

/// The conversion `string(value)`.
pub(crate) fn text(value: &Value<'_>, meter: &mut Meter) -> Result<String, Error> {
    meter.charge_bytes(value.size_bytes())?;
    match value {
        Value::String(text) | Value::Type(text) => Ok(text.to_string()),
        Value::Int(number) => Ok(number.to_string()),
        Value::Double(number) => Ok(double_text(*number)),
        Value::Opaque(opaque) => opaque.text().ok_or(Error::NoSuchOverload),
        _ => Ok(global("string", std::slice::from_ref(value), meter)?.as_str()?.to_owned()),
    }
}

/// Formats as Go's `%g` does.
fn double_text(number: f64) -> String {
    if number.is_infinite() {
        return if number > 0.0 { "+Inf" } else { "-Inf" }.into();
    }
    let scientific = format!("{number:e}");
    let (digits, power) = scientific.split_once('e').unwrap_or_default();
    match power.parse::<i32>() {
        Ok(power) if !(-4..6).contains(&power) => format!("{digits}e{power:+03}"),
        _ => number.to_string(),
    }
}

fn not_convertible(name: &str) -> Error {
    Error::failed(format!("type conversion error from 'string' to '{name}'"))
}

/// The variables that stand for arguments.
fn names(positions: std::ops::Range<usize>) -> Vec<IdedExpr> {
    positions.map(|at| IdedExpr { id: 0, expr: Expr::Ident(at.to_string()) }).collect()
}

fn run<'a>(call: CallExpr, arguments: &[Value<'_>], meter: &mut Meter) -> Evaluated<'a> {
    meter.charge(CALL_COST)?;
    let mut context = Context::with_env(FUNCTIONS.clone());
    for (at, argument) in arguments.iter().enumerate() {
        context.add_variable_as_val(at.to_string(), lend(argument)?);
    }

    let call = IdedExpr { id: 0, expr: Expr::Call(call) };
    match cel_interpreter::Value::resolve(&call, &context) {
        Ok(result) => {
            let result = take(result)?;
            meter.allocate_bytes(result.size_bytes())?;
            Ok(result)
        }
        Err(ExecutionError::FunctionError { message, .. }) => Err(Error::failed(message)),
        Err(ExecutionError::Overflow(..)) => Err(Error::failed("integer overflow")),
        Err(_) => Err(Error::NoSuchOverload),
    }
}

fn lend<'v>(value: &'v Value<'_>) -> Result<Box<dyn Val + 'v>, Error> {
    Ok(match value {
        Value::Bool(value) => Box::new(CelBool::from(*value)),
        Value::Int(value) => Box::new(CelInt::from(*value)),
        Value::Uint(value) => Box::new(CelUInt::from(*value)),
        Value::Double(value) => Box::new(CelDouble::from(*value)),
        Value::String(text) => Box::new(CelString::from(&**text)),
        Value::Bytes(bytes) => Box::new(CelBytes::from(&**bytes)),
        Value::Duration(duration) => Box::new(*duration),
        Value::Timestamp(time) => Box::new(time.clone()),
        _ => return Err(Error::NoSuchOverload),
    })
}

fn take<'a>(value: cel_interpreter::Value) -> Evaluated<'a> {
    use cel_interpreter::Value as Foreign;
    Ok(match value {
        Foreign::Bool(value) => Value::Bool(value),
        Foreign::Int(value) => Value::Int(value),
        Foreign::UInt(value) => Value::Uint(value),
        Foreign::Float(value) => Value::Double(value),
        Foreign::String(text) => Value::string(&text),
        Foreign::Bytes(bytes) => Value::Bytes(bytes.as_slice().into()),
        // The crate allows the 10,000 years of protobuf. Kubernetes counts nanoseconds in 64 bits,
        // which last for 292 years.
        Foreign::Duration(duration) if duration.num_nanoseconds().is_none() => {
            return Err(Error::failed("integer overflow"));
        }
        Foreign::Duration(duration) => Value::Duration(CelDuration::from(duration)),
        Foreign::Timestamp(time) => Value::Timestamp(CelTimestamp::from(time)),
        _ => return Err(Error::NoSuchOverload),
    })
}
