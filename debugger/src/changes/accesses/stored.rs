//! How the log holds accesses. Members write this form, and every later version must read it.
//!
//! Each member has one object of the reserved resource `model::cluster::RESOURCE`, which the API
//! does not serve, so no client can change it. The object has only the member's newest batch, and
//! the history has the earlier ones. So the state does not grow, accesses are kept for as long as
//! changes are, and a member of an older version ignores them.
use model::object::Object;
use model::revision::{Millis, Revision};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// No `StoredAccess::repeats_until` is further from its `time`, so a reader looks back this far.
pub const LONGEST_WINDOW: Duration = Duration::from_hours(24);
/// A client chooses the names in its request, so they are cut. No object has a longer one.
const NAME_BYTES_MAX: usize = 512;
const OBJECT_PREFIX: &str = "accesses.";

/// The fields of a member's object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessBatch {
    /// A random number that the member draws at each start.
    pub run: u32,
    /// The member is stopping, and had no further accesses.
    pub is_last: bool,
    /// Why accesses before this batch may be missing.
    pub gaps: Vec<Gap>,
    pub accesses: Vec<StoredAccess>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Gap {
    /// The member has run before, with a version that does not record accesses.
    Upgrade,
    /// Its previous run has ended without a last batch.
    Crash,
    /// It has served more accesses than it could hold while it waited for the log.
    Overflow,
    #[serde(other)]
    Unknown,
}

/// One request, and perhaps its repetitions. It has no value, argument, port or path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredAccess {
    pub time: Millis,
    /// The revision of the member's view at that time.
    pub revision: Revision,
    #[serde(flatten)]
    pub subject: Subject,
    /// The member does not record the same subject again before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats_until: Option<Millis>,
}

/// Who did what to which objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Subject {
    pub user: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impersonator: Option<String>,
    pub act: Act,
    /// Plural and group.
    pub resource: String,
    /// `None` for all namespaces, and for a resource without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// `None` if it may be any object of the resource, as in a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The lifetime of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Act {
    Exec,
    Attach,
    PortForward,
    /// To a pod, a Service or a node.
    Proxy,
    EphemeralContainer,
    /// Any response that has the values of a Secret.
    SecretRead,
    Token,
    /// It is not stored, because the log has the CertificateSigningRequest.
    Certificate,
    /// A write as another user, which the log has under that user's name.
    Impersonation,
    #[serde(other)]
    Unknown,
}

impl AccessBatch {
    /// Decodes a member's object.
    ///
    /// # Errors
    /// If it is no batch.
    pub fn read(object: &Object) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(&object.bytes)
    }
}

/// Returns the name of a member's object. A replacement of the same name continues it.
#[must_use]
pub fn object_name(member: &str) -> String {
    format!("{OBJECT_PREFIX}{member}")
}

/// Returns the member whose batches an object of the reserved resource has.
#[must_use]
pub fn member_of(object: &Object) -> Option<&str> {
    object.key.name.strip_prefix(OBJECT_PREFIX)
}

/// Returns as much of a name as a `Subject` has.
#[must_use]
pub fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}
