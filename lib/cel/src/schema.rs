//! What an OpenAPI schema says about the CEL type of a JSON value (upstream: `common.Schema`).

/// The schema of a JSON value. It is a trait because the schemas belong to a higher crate.
pub trait Schema {
    fn form(&self) -> Form<'_>;

    /// The schema of a field of an object, or of any entry of a map.
    fn field(&self, name: &str) -> Option<&dyn Schema>;

    /// The schema of the items of a list.
    fn items(&self) -> Option<&dyn Schema>;

    /// Writes a duration or timestamp of this schema as `duration()` or `timestamp()` reads it.
    ///
    /// # Errors
    /// The message for a `text` that does not have the schema's format.
    fn normalize(&self, text: &str) -> Result<String, String>;
}

/// How a value differs from what its JSON alone suggests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form<'a> {
    Plain,
    /// `type: number`: a double, also without a fraction.
    Number,
    /// `format: byte`
    Bytes,
    /// `format: duration`
    Duration,
    /// `format: date` or `date-time`
    Timestamp,
    /// An object with `properties`: names are escaped, and a null field is absent.
    Object,
    /// `x-kubernetes-list-type: set`
    Set,
    /// `x-kubernetes-list-type: map`, with its keys.
    KeyedList(&'a [Box<str>]),
}
