//! The input and result of a pod security check, and helpers that format Kubernetes' messages.
use serde_json::Value;
use std::collections::BTreeSet;

/// The parts of a pod or pod template that checks read.
#[derive(Clone, Copy, Debug)]
pub struct PodParts<'a> {
    pub annotations: &'a Value,
    pub spec: &'a Value,
}

/// A failed check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub reason: String,
    pub detail: String,
}

pub(super) fn violation(reason: &str, detail: String) -> Option<Violation> {
    Some(Violation { reason: reason.to_owned(), detail })
}

impl<'a> PodParts<'a> {
    /// Returns init containers, containers and ephemeral containers, in that order.
    pub(super) fn containers(self) -> impl Iterator<Item = &'a Value> {
        let lists = ["initContainers", "containers", "ephemeralContainers"];
        lists.into_iter().filter_map(move |list| self.spec[list].as_array()).flatten()
    }

    /// Returns the names of the containers that match the predicate.
    pub(super) fn containers_where(self, bad: impl Fn(&'a Value) -> bool) -> Vec<&'a str> {
        self.containers().filter(|container| bad(container)).map(name).collect()
    }

    /// Returns the pod-level security context.
    pub(super) fn context(self) -> &'a Value {
        &self.spec["securityContext"]
    }

    pub(super) fn windows(self) -> bool {
        self.spec["os"]["name"] == "windows"
    }
}

pub(super) fn name(of: &Value) -> &str {
    of["name"].as_str().unwrap_or_default()
}

/// A container's security context.
pub(super) fn context(container: &Value) -> &Value {
    &container["securityContext"]
}

pub(super) fn plural<'a>(one: &'a str, more: &'a str, count: usize) -> &'a str {
    if count == 1 { one } else { more }
}

/// `"a", "b"`.
pub(super) fn quoted<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    names.into_iter().map(|name| format!("\"{}\"", name.as_ref())).collect::<Vec<_>>().join(", ")
}

/// `container "a"`, `containers "a", "b"`.
pub(super) fn describe_containers(containers: &[&str]) -> String {
    format!("{} {}", plural("container", "containers", containers.len()), quoted(containers))
}

/// Names the places that set a field, as in `pod and container "a"`. Returns `None` if there are
/// none.
pub(super) fn describe_setters(pod: bool, containers: &[&str]) -> Option<String> {
    let pod = pod.then(|| "pod".to_owned());
    let containers = (!containers.is_empty()).then(|| describe_containers(containers));
    let all: Vec<String> = pod.into_iter().chain(containers).collect();
    (!all.is_empty()).then(|| all.join(" and "))
}

/// Returns the strings that are not in `allowed`.
pub(super) fn disallowed<'a>(
    texts: impl Iterator<Item = &'a Value>,
    allowed: &[&str],
) -> BTreeSet<&'a str> {
    texts.filter_map(Value::as_str).filter(|text| !allowed.contains(text)).collect()
}
