//! Records API requests and responses with their times: the history that is checked for
//! linearizability. Simulated and real clients both use it.
use crate::world::clock::Nanos;
use model::object::Object;
use model::object::key::Key;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;

/// One request and its response.
#[derive(Clone, Debug, Default)]
pub struct ApiCall {
    pub begin: Nanos,
    pub end: Nanos,
    pub method: String,
    pub path: String,
    /// The name in the body of a POST.
    pub name: Option<String>,
    pub preconditions: Preconditions,
    /// The user, if its permissions are limited. Empty for an administrator.
    pub by: String,
    pub code: u16,
    pub answer: Value,
}

/// The object that a write expects to find.
#[derive(Clone, Debug, Default)]
pub struct Preconditions {
    pub uid: Option<String>,
    pub revision: Option<u64>,
}

impl Preconditions {
    /// Reads them from the body of a request: an object, a merge patch or DeleteOptions.
    #[must_use]
    pub fn of(body: &Value) -> Self {
        let fields = body.get("preconditions").unwrap_or(&body["metadata"]);
        Self {
            uid: fields["uid"].as_str().map(str::to_owned),
            revision: fields["resourceVersion"].as_str().and_then(|text| text.parse().ok()),
        }
    }

    /// Whether `object` has the uid and the revision, as far as they are given.
    pub(crate) fn hold_for(&self, object: &Object) -> bool {
        self.revision.is_none_or(|revision| revision == object.revision.0)
            && self.uid.as_ref().is_none_or(|uid| *uid == object.uid.to_string())
    }
}

impl ApiCall {
    /// Returns a query parameter without decoding it.
    #[must_use]
    pub fn parameter(&self, name: &str) -> Option<&str> {
        let parts = self.path.split(['?', '&']).skip(1);
        parts
            .filter_map(|part| part.split_once('='))
            .find_map(|(known, value)| (known == name).then_some(value))
    }
}

/// The calls of all clients. Unanswered calls are left out, because they may or may not have taken
/// effect.
#[derive(Clone, Default)]
pub struct ApiCalls(Arc<Mutex<Vec<ApiCall>>>);

impl ApiCalls {
    pub fn add(&self, call: ApiCall) {
        self.0.lock().push(call);
    }

    /// Removes and returns all calls.
    #[must_use]
    pub fn take(&self) -> Vec<ApiCall> {
        std::mem::take(&mut *self.0.lock())
    }
}

/// The object or collection that an API path refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathTarget {
    One(Key),
    /// A collection, in one namespace or in all.
    All {
        resource: String,
        namespace: Option<String>,
    },
    /// Something else: a subresource, a past revision, discovery.
    Other,
}

/// Parses an API path.
#[must_use]
pub fn parse_path(path: &str) -> PathTarget {
    let path = path.split('?').next().unwrap_or_default();
    let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
    let (group, rest) = match parts.as_slice() {
        ["api", _, rest @ ..] => ("", rest),
        // Metrics and the debugger's answers are not in the log.
        ["apis", api::usage::GROUP | api::history::GROUP, ..] => return PathTarget::Other,
        ["apis", group, _, rest @ ..] => (*group, rest),
        _ => return PathTarget::Other,
    };
    let full = |resource: &str| {
        if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") }
    };
    match rest {
        ["namespaces", name] => PathTarget::One(Key::new("namespaces", "", name)),
        ["namespaces", namespace, resource] => {
            PathTarget::All { resource: full(resource), namespace: Some((*namespace).to_owned()) }
        }
        ["namespaces", namespace, resource, name] => {
            PathTarget::One(Key::new(&full(resource), namespace, name))
        }
        [resource] => PathTarget::All { resource: full(resource), namespace: None },
        ["namespaces", ..] => PathTarget::Other,
        [resource, name] => PathTarget::One(Key::new(&full(resource), "", name)),
        _ => PathTarget::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_paths_are_parsed() {
        let one = |resource: &str, namespace: &str, name: &str| {
            PathTarget::One(Key::new(resource, namespace, name))
        };
        assert_eq!(parse_path("/api/v1/nodes/n1"), one("nodes", "", "n1"));
        assert_eq!(parse_path("/api/v1/namespaces/a"), one("namespaces", "", "a"));
        assert_eq!(
            parse_path("/apis/apps/v1/namespaces/a/deployments/w?x=1"),
            one("deployments.apps", "a", "w")
        );
        assert_eq!(
            parse_path("/api/v1/pods?limit=2"),
            PathTarget::All { resource: "pods".into(), namespace: None }
        );
        let pods = PathTarget::All { resource: "pods".into(), namespace: Some("a".into()) };
        assert_eq!(parse_path("/api/v1/namespaces/a/pods"), pods);
        for other in
            ["/asof/7/api/v1/pods", "/api/v1/namespaces/a/pods/p/eviction", "/version", "/"]
        {
            assert_eq!(parse_path(other), PathTarget::Other, "{other}");
        }
    }
}
