//! Quantities in expressions (upstream: `library.Quantity`).
use crate::quantity::Quantity;
use cel::{Error, Function, Library, Meter, Opaque, Value};
use std::any::Any;

const NANOS: i128 = 1_000_000_000;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("quantity", 1, |only, meter| parse(&only[0], meter).map(Value::opaque)),
        Function::global("isQuantity", 1, |only, meter| match parse(&only[0], meter) {
            Err(Error::Failed(_)) => Ok(Value::Bool(false)),
            parsed => parsed.map(|_| Value::Bool(true)),
        }),
        Function::global("sign", 1, |only, meter| {
            only[0].downcast::<Quantity>()?.call("sign", &[], meter)
        }),
    ],
    methods: &[
        ("sign", 0),
        ("isInteger", 0),
        ("asInteger", 0),
        ("asApproximateFloat", 0),
        ("add", 1),
        ("sub", 1),
        ("compareTo", 1),
        ("isGreaterThan", 1),
        ("isLessThan", 1),
    ],
};

impl Opaque for Quantity {
    fn type_name(&self) -> &'static str {
        "kubernetes.Quantity"
    }

    fn call<'a>(&self, method: &str, other: &[Value<'a>], _: &mut Meter) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        // The largest amount stands for all that exceed it.
        let integer = i64::try_from(self.nanos() / NANOS).ok();
        let integer = integer.filter(|integer| self.is_whole() && integer.abs() < i64::MAX);
        let operand = || match &other[0] {
            Value::Int(number) => Self::parse(&number.to_string()).or(Err(Error::NoSuchOverload)),
            other => other.downcast::<Self>().copied(),
        };
        let order = || Ok::<_, Error>(self.nanos().cmp(&other[0].downcast::<Self>()?.nanos()));
        Ok(match method {
            "sign" => Value::Int(self.nanos().signum() as i64),
            "isInteger" => Value::Bool(integer.is_some()),
            "asInteger" => {
                Value::Int(integer.ok_or_else(|| Error::failed("cannot convert value to integer"))?)
            }
            "asApproximateFloat" => Value::Double(self.nanos() as f64 / NANOS as f64),
            "add" => Value::opaque(self.plus(operand()?)),
            "sub" => Value::opaque(self.minus(operand()?)),
            "compareTo" => Value::Int(order()? as i64),
            "isGreaterThan" => Value::Bool(order()?.is_gt()),
            "isLessThan" => Value::Bool(order()?.is_lt()),
            _ => return Err(Error::NoSuchOverload),
        })
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        other.downcast::<Self>().is_ok_and(|other| self.nanos() == other.nanos())
    }
}

fn parse(text: &Value<'_>, meter: &mut Meter) -> Result<Quantity, Error> {
    // An exponent such as `1e-64` takes a division for each digit.
    meter.charge(5)?;
    Quantity::parse(text.as_str()?).map_err(|error| Error::failed(error.to_string()))
}
