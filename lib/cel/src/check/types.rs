//! The static types of expressions and variables (cel-spec, "Gradual Type Checking").
use crate::limits::TYPE_PARTS_MAX;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub enum Type {
    /// Known only when the expression runs.
    Dyn,
    /// That of the items of an empty list. It adapts to any other.
    Free,
    /// A type without parts, such as `int` or `net.IP`.
    Named(&'static str),
    /// `list`, `map` or `optional_type`, with its parameters.
    Generic(&'static str, Arc<[Type]>),
    /// Objects at two places of a schema have different types, even with equal fields.
    Object(Arc<BTreeMap<Box<str>, Declared>>),
}

/// The type of a variable or of a field, with the bounds that its schema gives.
#[derive(Clone, Debug)]
pub struct Declared {
    pub r#type: Type,
    /// The items of a list or a map, or the bytes of a string; 0 for other types.
    pub size_max: u64,
    /// The length of the shortest JSON.
    pub bytes_min: u64,
    /// The items of a list, or the values of a map.
    pub element: Option<Arc<Declared>>,
}

impl Declared {
    /// A declaration for which no cost will be estimated.
    #[must_use]
    pub const fn of(r#type: Type) -> Self {
        Self { r#type, size_max: 0, bytes_min: 1, element: None }
    }

    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Self> {
        let Type::Object(fields) = &self.r#type else { return None };
        fields.get(name)
    }
}

impl Type {
    pub const BOOL: Self = Self::Named("bool");
    pub const INT: Self = Self::Named("int");
    pub const STRING: Self = Self::Named("string");

    /// Reads a type without spaces, such as `map(string,list(int))`. A key has no parameters.
    #[must_use]
    pub fn parse(text: &'static str) -> Self {
        match text.strip_suffix(')').and_then(|text| text.split_once('(')) {
            Some((name, inner)) => {
                let count = if name == "map" { 2 } else { 1 };
                Self::Generic(name, inner.splitn(count, ',').map(Self::parse).collect())
            }
            None if text == "dyn" => Self::Dyn,
            None => Self::Named(text),
        }
    }

    #[must_use]
    pub fn list(item: Self) -> Self {
        Self::generic("list", [item].into())
    }

    #[must_use]
    pub fn map(key: Self, value: Self) -> Self {
        Self::generic("map", [key, value].into())
    }

    #[must_use]
    pub fn optional(value: Self) -> Self {
        Self::generic("optional_type", [value].into())
    }

    /// This type with `dyn` for each part that is no scalar, list or map. Policies give their
    /// `variables` such types.
    #[must_use]
    pub fn erased(&self) -> Self {
        match self {
            Self::Generic(name @ ("list" | "map"), parts) => {
                Self::Generic(name, parts.iter().map(Self::erased).collect())
            }
            Self::Named(name) if self.has_fixed_size() || self.is_text() || *name == "null" => {
                self.clone()
            }
            _ => Self::Dyn,
        }
    }

    /// A short expression can double a type many times, so a large one becomes `dyn`.
    pub(super) fn generic(name: &'static str, parts: Arc<[Self]>) -> Self {
        let whole = Self::Generic(name, parts);
        if whole.count() > TYPE_PARTS_MAX { Self::Dyn } else { whole }
    }

    fn count(&self) -> usize {
        1 + self.split().1.iter().map(Self::count).sum::<usize>()
    }

    /// The name and the parameters.
    pub(super) fn split(&self) -> (&'static str, &[Self]) {
        match self {
            Self::Dyn | Self::Free => ("dyn", &[]),
            Self::Named(name) => (name, &[]),
            Self::Generic(name, parts) => (name, parts),
            Self::Object(_) => ("object", &[]),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.split().0
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.name(), "string" | "bytes")
    }

    pub(super) fn has_fixed_size(&self) -> bool {
        match self.split() {
            ("optional_type", [inner]) => inner.has_fixed_size(),
            (name, _) => {
                matches!(name, "bool" | "int" | "uint" | "double" | "duration" | "timestamp")
            }
        }
    }

    /// The type that covers both, or `None` if no value can have both.
    pub(super) fn join(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Self::Free, known) | (known, Self::Free) => Some(known.clone()),
            (Self::Dyn, _) | (_, Self::Dyn) => Some(Self::Dyn),
            (Self::Named("null"), one) | (one, Self::Named("null")) => {
                let never_null =
                    ["bool", "int", "uint", "double", "string", "bytes", "list", "map", "type"];
                (!never_null.contains(&one.name())).then(|| self.clone())
            }
            (Self::Generic(name, left), Self::Generic(other, right)) if name == other => {
                let parts = left.iter().zip(&**right).map(|(left, right)| left.join(right));
                Some(Self::generic(name, parts.collect::<Option<_>>()?))
            }
            _ => self.is(other).then(|| self.clone()),
        }
    }

    /// Whether the types are the same. `dyn` equals only itself.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Free, _) | (_, Self::Free) => true,
            (Self::Object(left), Self::Object(right)) => Arc::ptr_eq(left, right),
            _ => {
                self.name() == other.name()
                    && self
                        .split()
                        .1
                        .iter()
                        .zip(other.split().1)
                        .all(|(left, right)| left.is(right))
            }
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.split() {
            (name, [only]) => write!(out, "{name}({only})"),
            (name, [key, value]) => write!(out, "{name}({key}, {value})"),
            (name, _) => out.write_str(name),
        }
    }
}
