//! The formats that expressions can validate strings with (upstream: `library.Format`).
use crate::schema::structural::format::matches_format;
use crate::validation::names::{self, mask_trailing_dash};
use cel::{Error, Function, Library, Meter, Opaque, Value};
use std::any::Any;

/// Declares each format as the function `format.NAME()`, and for `format.named`.
macro_rules! formats {
    ($($name:literal => $check:expr,)*) => {
        const FORMATS: &[NamedFormat] = &[$(NamedFormat { name: $name, check: $check }),*];

        pub(super) static LIBRARY: Library = Library {
            functions: &[
                Function::global("format.named", 1, |only, _| {
                    Ok(Value::optional(named(only[0].as_str()?)))
                }),
                $(Function::global(concat!("format.", $name), 0, |_, _| {
                    Ok(named($name).expect("the format is declared"))
                }),)*
            ],
            methods: &[("validate", 1)],
        };
    };
}

formats! {
    "dns1123Label" => names::label,
    "dns1123Subdomain" => names::subdomain,
    "dns1035Label" => names::label_1035,
    "dns1123LabelPrefix" => |text| names::label(&mask_trailing_dash(text)),
    "dns1123SubdomainPrefix" => |text| names::subdomain(&mask_trailing_dash(text)),
    "dns1035LabelPrefix" => |text| names::label_1035(&mask_trailing_dash(text)),
    "qualifiedName" => names::qualified,
    "labelValue" => names::label_value,
    "uri" => |text| cel::check_url(text).err().into_iter().collect(),
    "uuid" => |text| check("uuid", text, "does not match the UUID format"),
    "byte" => |text| check("byte", text, "invalid base64"),
    "date" => |text| check("date", text, "invalid date"),
    "datetime" => |text| check("datetime", text, "invalid datetime"),
}

#[derive(Clone, Copy)]
struct NamedFormat {
    name: &'static str,
    /// Returns the problems of a string.
    check: fn(&str) -> Vec<String>,
}

impl Opaque for NamedFormat {
    fn type_name(&self) -> &'static str {
        "kubernetes.NamedFormat"
    }

    fn call<'a>(
        &self,
        method: &str,
        arguments: &[Value<'a>],
        meter: &mut Meter,
    ) -> Result<Value<'a>, Error>
    where
        Self: 'a,
    {
        let ("validate", [Value::String(text)]) = (method, arguments) else {
            return Err(Error::NoSuchOverload);
        };
        meter.charge(5 + text.len() as u64 / 2)?;
        let problems = (self.check)(text);
        if problems.is_empty() {
            return Ok(Value::optional(None));
        }

        let problems = problems.iter().map(|problem| Value::new_string(problem, meter));
        let problems = problems.collect::<Result<_, _>>()?;
        Ok(Value::optional(Some(Value::list(problems, meter)?)))
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }

    fn equals(&self, other: &Value<'_>) -> bool {
        other.downcast::<Self>().is_ok_and(|other| self.name == other.name)
    }
}

fn named<'a>(name: &str) -> Option<Value<'a>> {
    FORMATS.iter().find(|format| format.name == name).copied().map(Value::opaque)
}

fn check(format: &str, text: &str, problem: &str) -> Vec<String> {
    if matches_format(format, text) { Vec::new() } else { vec![problem.into()] }
}
