//! Semantic versions (upstream: `library.SemverLib`; semver.org 2.0.0).
use crate::error::Error;
use crate::function::{Function, Library};
use crate::meter::Meter;
use crate::value::{Opaque, Value};
use std::any::Any;

pub(super) static LIBRARY: Library = Library {
    functions: &[
        Function::global("semver", 1, semver),
        Function::global("semver", 2, semver),
        Function::global("isSemver", 1, is_semver),
        Function::global("isSemver", 2, is_semver),
    ],
    methods: &[
        ("major", 0),
        ("minor", 0),
        ("patch", 0),
        ("compareTo", 1),
        ("isGreaterThan", 1),
        ("isLessThan", 1),
    ],
};

/// A version without its build metadata, which no comparison reads.
#[derive(PartialEq, Eq)]
struct Version(semver::Version);

impl Version {
    fn parse(text: &str) -> Option<Self> {
        let mut version = semver::Version::parse(text).ok()?;
        version.build = semver::BuildMetadata::EMPTY;
        // Kubernetes refuses a number of a prerelease that exceeds 64 bits.
        let overflows = |word: &str| {
            word.bytes().all(|byte| byte.is_ascii_digit()) && word.parse::<u64>().is_err()
        };
        if version.pre.split_terminator('.').any(overflows) { None } else { Some(Self(version)) }
    }
}

impl Opaque for Version {
    fn type_name(&self) -> &'static str {
        "kubernetes.Semver"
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
        let mut order = || {
            let other = arguments[0].downcast::<Self>()?;
            meter.charge((self.size_bytes() + other.size_bytes()) as u64 / 4)?;
            Ok::<_, Error>(self.0.cmp(&other.0))
        };
        Ok(match method {
            "major" => Value::Int(self.0.major.cast_signed()),
            "minor" => Value::Int(self.0.minor.cast_signed()),
            "patch" => Value::Int(self.0.patch.cast_signed()),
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
        other.downcast::<Self>().is_ok_and(|other| self == other)
    }

    fn size_bytes(&self) -> usize {
        self.0.pre.len()
    }
}

fn semver<'a>(all: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
    let text = all[0].as_str()?;
    let invalid = || Error::failed(format!("{text:?} is not a semantic version"));
    read(all, meter)?.map(Value::opaque).ok_or_else(invalid)
}

fn is_semver<'a>(all: &[Value<'a>], meter: &mut Meter) -> Result<Value<'a>, Error> {
    Ok(Value::Bool(read(all, meter)?.is_some()))
}

/// Reads the first argument. If the second is true, `v1.02` is `1.2.0`.
fn read(all: &[Value<'_>], meter: &mut Meter) -> Result<Option<Version>, Error> {
    let text = all[0].as_str()?;
    meter.allocate(2 + text.len() / 10)?;
    if !all.get(1).map_or(Ok(false), Value::as_bool)? {
        return Ok(Version::parse(text));
    }

    let mut parts: Vec<&str> = text.strip_prefix('v').unwrap_or(text).splitn(3, '.').collect();
    if parts.len() < 3 && text.contains(['+', '-']) {
        return Ok(None);
    }
    for part in &mut parts {
        while let [b'0', b'0'..=b'9', ..] = part.as_bytes() {
            *part = &part[1..];
        }
    }
    parts.resize(3, "0");
    Ok(Version::parse(&parts.join(".")))
}
