//! Parses and validates query parameters: Kubernetes' Get-, List-, Create-, Update-, Patch- and
//! DeleteOptions. An invalid value that would change the request's meaning is rejected, never
//! ignored.
use crate::limits::QUERY_PARAMETERS_MAX;
use crate::request::info::unescape;
use api::format::go;
use api::status::{Cause, CauseReason, Reason, Status};
use model::revision::Revision;
use serde_json::Value;

/// The parameters in the order written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Decodes the query of a URL.
    ///
    /// # Errors
    /// 400 if an escape is broken or there are too many.
    pub fn parse(query: Option<&str>) -> Result<Self, Status> {
        let mut list = Vec::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            if list.len() == QUERY_PARAMETERS_MAX {
                return Err(Status::bad_request(format!(
                    "more than {QUERY_PARAMETERS_MAX} query parameters"
                )));
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let decoded = unescape(name, true).zip(unescape(value, true));
            list.push(decoded.ok_or_else(|| {
                Status::bad_request(format!("invalid URL escape in query parameter {name:?}"))
            })?);
        }
        Ok(Self(list))
    }

    /// Returns the first value of `name`. An empty value counts as absent.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next().filter(|value| !value.is_empty())
    }

    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(have, _)| have == name).map(|(_, value)| value.as_str())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(have, _)| have == name)
    }

    /// Reads a boolean as Kubernetes does: any value but `0` and `false` is true, even an empty
    /// one.
    #[must_use]
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.all(name)
            .next()
            .is_some_and(|value| !matches!(value.to_ascii_lowercase().as_str(), "0" | "false"))
    }

    /// Parses a signed integer. An empty value is invalid.
    ///
    /// # Errors
    /// 400 with the message of Go's `strconv`.
    pub fn signed(&self, name: &str) -> Result<Option<i64>, Status> {
        self.all(name).next().map(parse_integer).transpose()
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Parameters {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}

fn parse_integer(text: &str) -> Result<i64, Status> {
    text.parse().map_err(|error: std::num::ParseIntError| {
        use std::num::IntErrorKind::{NegOverflow, PosOverflow};
        let overflow = matches!(error.kind(), PosOverflow | NegOverflow);
        let reason = if overflow { "value out of range" } else { "invalid syntax" };
        Status::bad_request(format!("strconv.ParseInt: parsing {text:?}: {reason}"))
    })
}

/// The options of create, update and patch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteOptions {
    pub dry_run: bool,
    pub validation: FieldValidation,
    pub manager: String,
    pub force: bool,
    /// Server-side apply, which computes the managed fields itself.
    pub applies: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FieldValidation {
    Ignore,
    #[default]
    Warn,
    Strict,
}

/// Parses the query of a create, update or patch. `kind` is `CreateOptions`, `UpdateOptions` or
/// `PatchOptions`, because Kubernetes reports a wrong parameter as an invalid object of that kind.
///
/// # Errors
/// 422 with Kubernetes' message.
pub(crate) fn write_options(kind: &str, query: &Parameters) -> Result<WriteOptions, Status> {
    let dry_run = dry_run(kind, query.all("dryRun"))?;
    let validation = match query.get("fieldValidation").unwrap_or_default() {
        "Ignore" => FieldValidation::Ignore,
        "Strict" => FieldValidation::Strict,
        "Warn" | "" => FieldValidation::Warn,
        other => {
            let message = format!(
                "Unsupported value: {other:?}: supported values: \"\", \"Ignore\", \"Strict\", \
                 \"Warn\""
            );
            return Err(invalid(
                kind,
                "fieldValidation",
                CauseReason::FieldValueNotSupported,
                &message,
            ));
        }
    };

    // The name is stored in the object's managed fields. As in Kubernetes, it must be short and
    // printable.
    let manager = query.get("fieldManager").unwrap_or_default().to_owned();
    if manager.len() > 128 {
        return Err(invalid(
            kind,
            "fieldManager",
            CauseReason::FieldValueTooLong,
            "Too long: may not be more than 128 bytes",
        ));
    }
    if let Some((at, c)) =
        manager.char_indices().find(|(_, c)| c.is_control() || (c.is_whitespace() && *c != ' '))
    {
        let code = u32::from(c);
        let message = format!(
            "Invalid value: {}: invalid character U+{code:04X} (at position {at})",
            go::quoted(&manager)
        );
        return Err(invalid(kind, "fieldManager", CauseReason::FieldValueInvalid, &message));
    }

    // Whether a patch is an apply depends on its media type, which the query does not show.
    Ok(WriteOptions { dry_run, validation, manager, force: query.flag("force"), applies: false })
}

/// Whether a dry run is requested. An unknown value is refused, because ignoring it would write.
fn dry_run<'a>(kind: &str, values: impl Iterator<Item = &'a str>) -> Result<bool, Status> {
    let mut requested = false;
    for value in values {
        if value != "All" {
            let message =
                format!("Unsupported value: []string{{{value:?}}}: supported values: \"All\"");
            return Err(invalid(kind, "dryRun", CauseReason::FieldValueNotSupported, &message));
        }
        requested = true;
    }
    Ok(requested)
}

/// What happens to the dependents of a deleted object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionPropagation {
    Background,
    Foreground,
    Orphan,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeleteOptions {
    pub dry_run: bool,
    pub grace_seconds: Option<u64>,
    pub propagation: Option<DeletionPropagation>,
    pub uid: Option<String>,
    pub revision: Option<String>,
    /// Respond with 202 if the object is not removed immediately. Set by `orphanDependents=false`.
    pub accepts: bool,
}

/// Reads the options from the body if there is one, or else from the query, as in Kubernetes;
/// `dryRun` from both. `decode::message` has checked the body's types.
///
/// # Errors
/// 400 for a body of another kind and for values of the wrong type, 422 for unsupported or
/// conflicting values.
pub(crate) fn delete_options(
    query: &Parameters,
    body: Option<&Value>,
) -> Result<DeleteOptions, Status> {
    const KIND: &str = "DeleteOptions";
    let text = |value: &Value| value.as_str().map(str::to_owned);
    if let Some(kind) =
        body.and_then(|body| body.get("kind")).and_then(text).filter(|kind| kind != KIND)
    {
        let message =
            format!("the body is of kind {kind:?}, and cannot be converted to DeleteOptions");
        return Err(Status::bad_request(message));
    }

    let (grace, policy, orphan) = match body {
        None => {
            let grace = query.signed("gracePeriodSeconds")?;
            let orphan = query.has("orphanDependents").then(|| query.flag("orphanDependents"));
            (grace, query.all("propagationPolicy").next().map(str::to_owned), orphan)
        }
        Some(body) => {
            let grace = body
                .get("gracePeriodSeconds")
                .filter(|value| !value.is_null())
                .map(grace_seconds)
                .transpose()?;
            (
                grace,
                body.get("propagationPolicy").and_then(text),
                body.get("orphanDependents").and_then(Value::as_bool),
            )
        }
    };

    // `orphanDependents` is the older form of `propagationPolicy`. A client may use only one of
    // them, and both lead to the same value.
    if let (Some(policy), Some(_)) = (policy.as_deref(), orphan) {
        let message = format!(
            "Invalid value: {policy:?}: orphanDependents and deletionPropagation cannot be both set"
        );
        return Err(invalid(KIND, "propagationPolicy", CauseReason::FieldValueInvalid, &message));
    }
    let propagation = match policy.as_deref() {
        Some("Background") => Some(DeletionPropagation::Background),
        Some("Foreground") => Some(DeletionPropagation::Foreground),
        Some("Orphan") => Some(DeletionPropagation::Orphan),
        Some(other) => {
            let message = format!(
                "Unsupported value: {other:?}: supported values: \"Foreground\", \"Background\", \
                 \"Orphan\", \"nil\""
            );
            return Err(invalid(
                KIND,
                "propagationPolicy",
                CauseReason::FieldValueNotSupported,
                &message,
            ));
        }
        _ => orphan.map(|orphan| {
            if orphan { DeletionPropagation::Orphan } else { DeletionPropagation::Background }
        }),
    };

    let precondition = |name: &str| match body {
        Some(body) => text(&body["preconditions"][name]),
        None => query.get(name).map(str::to_owned),
    };

    // A dry run counts wherever it is asked for, because ignoring it would delete the object.
    let dry_in_body = body.and_then(|body| body.get("dryRun")).and_then(Value::as_array);
    let dry_in_body = dry_in_body.into_iter().flatten().filter_map(Value::as_str);
    Ok(DeleteOptions {
        dry_run: dry_run(KIND, query.all("dryRun").chain(dry_in_body))?,
        // As in Kubernetes, a negative grace period counts as one second.
        grace_seconds: grace.map(|seconds| u64::try_from(seconds).unwrap_or(1)),
        propagation,
        uid: precondition("uid"),
        revision: precondition("resourceVersion"),
        // Only with `orphanDependents=false` does a deletion that leaves the object in place answer
        // 202 (Accepted) instead of 200.
        accepts: orphan == Some(false),
    })
}

/// Reads `gracePeriodSeconds` from the body of a delete.
fn grace_seconds(value: &Value) -> Result<i64, Status> {
    value.as_i64().ok_or_else(|| {
        let reason = format!(
            "gracePeriodSeconds: Invalid value: {value}: must be a whole number of seconds"
        );
        Status::bad_request(reason)
    })
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResourceVersionMatch {
    /// Linearizable: includes every write acknowledged before the request.
    Newest,
    /// This member's current view, which may be stale.
    Any,
    /// The view must have at least this revision.
    NotBefore(Revision),
    /// The view must be that of this revision, which may have to be rebuilt from the log.
    Exactly(Revision),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListOptions {
    pub freshness: ResourceVersionMatch,
    pub limit: Option<usize>,
    pub continuing: Option<String>,
    pub watch: bool,
    pub bookmarks: bool,
    /// Send the present state as ADDED events, then a marked bookmark.
    pub initial_events: Option<bool>,
    pub timeout_seconds: Option<u64>,
    pub labels: String,
    pub fields: String,
}

/// Reads and validates the options of a list or watch. The rules and messages are Kubernetes',
/// because clients rely on them. `watch_prefix` makes the request a watch, whatever its query says.
/// It is true for every request that is served as a watch, and not only for a path with `/watch/`.
///
/// # Errors
/// 400 or 422 with Kubernetes' message.
pub(crate) fn list_options(query: &Parameters, watch_prefix: bool) -> Result<ListOptions, Status> {
    // A limit of zero or less means no limit.
    let limit = query
        .signed("limit")?
        .and_then(|limit| usize::try_from(limit).ok())
        .filter(|limit| *limit > 0);
    let watch = watch_prefix || query.flag("watch");
    let version = query.get("resourceVersion");
    let revision = version.map(revision).transpose()?;
    let matching = query.get("resourceVersionMatch");
    let initial_events = query.has("sendInitialEvents").then(|| query.flag("sendInitialEvents"));
    let continuing = query.get("continue").map(str::to_owned);

    // Refuse the combinations that contradict each other. For example, a continue token already
    // names its revision.
    if continuing.is_some() && version.is_some_and(|version| version != "0") {
        return Err(Status::bad_request(
            "specifying resource version is not allowed when using continue",
        ));
    }
    if continuing.is_some() && matching.is_some() {
        let reason = "resourceVersionMatch is forbidden when continue is provided";
        return Err(forbid("resourceVersionMatch", reason));
    }
    if watch {
        check_watch_options(initial_events, matching)?;
    } else if initial_events.is_some() {
        return Err(forbid("sendInitialEvents", "sendInitialEvents is forbidden for list"));
    } else if matching.is_some() && version.is_none() {
        let reason = "resourceVersionMatch is forbidden unless resourceVersion is provided";
        return Err(forbid("resourceVersionMatch", reason));
    }

    // Reduce `resourceVersion` and `resourceVersionMatch` to one value. No version asks for the
    // newest state, 0 for any state, and another number for at least that revision.
    let freshness = match (matching, revision) {
        (Some("Exact"), Some(Revision(0))) => {
            let reason = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
            return Err(forbid("resourceVersionMatch", reason));
        }
        (Some("Exact"), Some(revision)) => ResourceVersionMatch::Exactly(revision),
        (Some("NotOlderThan") | None, _) if revision.is_none() => ResourceVersionMatch::Newest,
        (Some("NotOlderThan") | None, Some(Revision(0))) => ResourceVersionMatch::Any,
        // In Kubernetes, a list with a limit and without a match reads exactly its version.
        (None, Some(revision)) if limit.is_some() && !watch => {
            ResourceVersionMatch::Exactly(revision)
        }
        (Some("NotOlderThan") | None, Some(revision)) => ResourceVersionMatch::NotBefore(revision),
        (other, _) => {
            let message = format!(
                "Unsupported value: {:?}: supported values: \"Exact\", \"NotOlderThan\", \"\"",
                other.unwrap_or_default()
            );
            return Err(invalid(
                LIST_OPTIONS,
                "resourceVersionMatch",
                CauseReason::FieldValueNotSupported,
                &message,
            ));
        }
    };

    Ok(ListOptions {
        freshness,
        limit,
        continuing,
        watch,
        bookmarks: query.flag("allowWatchBookmarks"),
        initial_events,
        // As in Kubernetes, zero means the default and a negative timeout expires immediately.
        timeout_seconds: query
            .signed("timeoutSeconds")?
            .filter(|seconds| *seconds != 0)
            .map(|seconds| u64::try_from(seconds).unwrap_or(0)),
        labels: query.get("labelSelector").unwrap_or_default().to_owned(),
        fields: query.get("fieldSelector").unwrap_or_default().to_owned(),
    })
}

const LIST_OPTIONS: &str = "ListOptions";

fn forbid(field: &str, reason: &str) -> Status {
    invalid(LIST_OPTIONS, field, CauseReason::FieldValueForbidden, &format!("Forbidden: {reason}"))
}

/// Checks that a watch has `sendInitialEvents` and `resourceVersionMatch=NotOlderThan` together, or
/// neither.
fn check_watch_options(initial_events: Option<bool>, matching: Option<&str>) -> Result<(), Status> {
    match (initial_events, matching) {
        (None, Some(_)) => {
            let reason = "resourceVersionMatch is forbidden for watch unless sendInitialEvents \
                    is provided";
            Err(forbid("resourceVersionMatch", reason))
        }
        (Some(_), None) => {
            let reason = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan";
            Err(forbid("resourceVersionMatch", reason))
        }
        (Some(_), Some(other)) if other != "NotOlderThan" => {
            let message =
                format!("Unsupported value: {other:?}: supported values: \"NotOlderThan\"");
            Err(invalid(
                LIST_OPTIONS,
                "resourceVersionMatch",
                CauseReason::FieldValueNotSupported,
                &message,
            ))
        }
        _ => Ok(()),
    }
}

/// Parses a resourceVersion.
///
/// # Errors
/// 500 if it is not a decimal number.
pub(crate) fn revision(text: &str) -> Result<Revision, Status> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let reason = if digits { "value out of range" } else { "invalid syntax" };
    let message = format!(
        "resourceVersion: Invalid value: {text:?}: strconv.ParseUint: parsing {text:?}: {reason}"
    );
    // Kubernetes also reports this as a server error.
    text.parse().map(Revision).map_err(|_| Status::new(500, Reason::Unspecified, message))
}

/// 422 about an options object of group meta.k8s.io.
#[must_use]
pub(crate) fn invalid(kind: &str, field: &str, reason: CauseReason, message: &str) -> Status {
    let mut status = Status::new(
        422,
        Reason::Invalid,
        format!("{kind}.meta.k8s.io \"\" is invalid: {field}: {message}"),
    );
    status.causes = vec![Cause { reason, message: message.into(), field: field.into() }];
    status.about("meta.k8s.io", kind, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(query: &str) -> Result<ListOptions, Status> {
        list_options(&Parameters::parse(Some(query))?, false)
    }

    #[test]
    fn resource_version_semantics_match_kubernetes() {
        let table = [
            ("", ResourceVersionMatch::Newest),
            ("resourceVersion=0", ResourceVersionMatch::Any),
            ("resourceVersion=7", ResourceVersionMatch::NotBefore(Revision(7))),
            ("limit=5", ResourceVersionMatch::Newest),
            ("limit=5&resourceVersion=0", ResourceVersionMatch::Any),
            ("limit=5&resourceVersion=7", ResourceVersionMatch::Exactly(Revision(7))),
            (
                "resourceVersion=7&resourceVersionMatch=Exact",
                ResourceVersionMatch::Exactly(Revision(7)),
            ),
            (
                "limit=5&resourceVersion=7&resourceVersionMatch=NotOlderThan",
                ResourceVersionMatch::NotBefore(Revision(7)),
            ),
            ("watch=1&resourceVersion=7", ResourceVersionMatch::NotBefore(Revision(7))),
            (
                "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan",
                ResourceVersionMatch::Newest,
            ),
        ];
        for (query, want) in table {
            assert_eq!(list(query).map(|options| options.freshness), Ok(want), "{query}");
        }
        let refused = [
            ("resourceVersionMatch=Exact", 422),
            ("resourceVersionMatch=NotOlderThan", 422),
            ("resourceVersion=0&resourceVersionMatch=Exact", 422),
            ("resourceVersion=1&resourceVersionMatch=Foo", 422),
            ("continue=x&resourceVersion=5", 400),
            ("resourceVersion=abc", 500),
            ("resourceVersion=-1", 500),
            ("limit=", 400),
            ("timeoutSeconds=99999999999999999999", 400),
            ("watch=1&sendInitialEvents=true", 422),
            ("sendInitialEvents=true", 422),
            ("a=%zz", 400),
        ];
        assert_eq!(list("limit=-1").map(|options| options.limit), Ok(None));
        let message = list("limit=x").map_err(|status| status.message.clone()).err();
        assert_eq!(message.as_deref(), Some("strconv.ParseInt: parsing \"x\": invalid syntax"));
        for (query, code) in refused {
            assert_eq!(list(query).map_err(|status| status.code).err(), Some(code), "{query}");
        }
    }

    #[test]
    fn delete_options_in_the_body_override_the_query() {
        let query = Parameters::parse(Some("propagationPolicy=Orphan&gracePeriodSeconds=3"))
            .expect("parses");
        let from_query = delete_options(&query, None).expect("options");
        assert_eq!(
            (from_query.propagation, from_query.grace_seconds),
            (Some(DeletionPropagation::Orphan), Some(3))
        );
        let body =
            serde_json::json!({"propagationPolicy": "Foreground", "preconditions": {"uid": "u"}});
        let from_body = delete_options(&query, Some(&body)).expect("options");
        assert_eq!(
            (from_body.propagation, from_body.grace_seconds),
            (Some(DeletionPropagation::Foreground), None)
        );
        assert_eq!(from_body.uid.as_deref(), Some("u"));
        let bad = serde_json::json!({"gracePeriodSeconds": "soon"});
        assert_eq!(
            delete_options(&query, Some(&bad)).map_err(|status| status.code).err(),
            Some(400)
        );
    }
}
