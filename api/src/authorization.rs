//! The attributes of a request (Kubernetes: `authorizer.Attributes`), as used by authorization,
//! admission and the audit policy.

/// A verb on a resource or on a non-resource URL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuthorizationAttributes<'a> {
    pub verb: &'a str,
    pub group: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    /// The URL path of a non-resource request; otherwise empty.
    pub path: &'a str,
    /// The equality requirements of the field selector, as path and value.
    pub fields: &'a [(String, String)],
}

impl<'a> AuthorizationAttributes<'a> {
    /// Returns the value that the field selector requires at `path`.
    #[must_use]
    pub fn required_value(&self, path: &str) -> Option<&'a str> {
        self.fields.iter().find(|(known, _)| known == path).map(|(_, value)| value.as_str())
    }
}
