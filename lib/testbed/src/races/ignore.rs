//! Decides what `--faults` leaves out when it compares two runs: what the user names with
//! `--ignore`, and what tells only how a result was reached. Pure.
use api::typed::apps_v1::{ControllerRevision, ReplicaSet};
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{ConfigMap, Endpoints, Event, Pod, Secret, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::IPAddress;
use model::object::Object;
use model::object::key::Key;
use std::fmt;

/// The annotations and labels that count the versions of a workload. A correct operator may skip a
/// version that was soon replaced.
const VERSION_COUNTERS: [&str; 4] = [
    "deployment.kubernetes.io/revision",
    "deployment.kubernetes.io/revision-history",
    "deprecated.daemonset.template.generation",
    "pod-template-generation",
];

/// One value of `--ignore`: a resource, or a field of it with all that the field contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IgnoreRule {
    /// A plural, with or without its group, or `*`.
    resource: String,
    path: Option<String>,
}

impl IgnoreRule {
    pub(super) fn covers_object(&self, key: &Key) -> bool {
        self.path.is_none() && self.names_resource(key)
    }

    /// `path` is as in a finding, such as `spec.ports[http].port`.
    pub(super) fn covers_field(&self, key: &Key, path: &str) -> bool {
        let rest = path.strip_prefix(self.path.as_deref().unwrap_or(path));
        self.names_resource(key)
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    }

    fn names_resource(&self, key: &Key) -> bool {
        [plural(key), &*key.resource, "*"].contains(&self.resource.as_str())
    }
}

impl std::str::FromStr for IgnoreRule {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (resource, path) = match text.split_once(':') {
            Some((resource, path)) => (resource, Some(path)),
            None => (text, None),
        };
        let is_plural = |name: &str| {
            let is_allowed = |sign: char| matches!(sign, 'a'..='z' | '0'..='9' | '.' | '-');
            !name.is_empty() && name.chars().all(is_allowed)
        };
        if path == Some("") || !(is_plural(resource) || resource == "*" && path.is_some()) {
            return Err("expected a plural such as jobs, or a field such as sites:status.attempts");
        }
        Ok(Self { resource: resource.into(), path: path.map(Into::into) })
    }
}

impl fmt::Display for IgnoreRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "{}:{path}", self.resource),
            None => f.write_str(&self.resource),
        }
    }
}

/// The resource without its group.
pub(super) fn plural(key: &Key) -> &str {
    key.resource.split('.').next().unwrap_or_default()
}

/// Whether an object is a result. The others follow from results, tell their history, or change all
/// the time.
pub(super) fn is_result(object: &Object) -> bool {
    let label = |name| object.facet.label(name);
    let name = (&*object.key.namespace, &*object.key.name);
    match &*object.key.resource {
        Event::RESOURCE | Lease::RESOURCE | IPAddress::RESOURCE => false,
        ControllerRevision::RESOURCE => false,
        // These have the certificate of the run's authority.
        ConfigMap::RESOURCE => !matches!(
            name,
            (_, "kube-root-ca.crt")
                | ("kube-system", "cluster-ca" | "extension-apiserver-authentication")
        ),
        // Helm keeps a Secret for each version of a release, and a Deployment keeps a ReplicaSet.
        Secret::RESOURCE => label("owner") != Some("helm"),
        ReplicaSet::RESOURCE => {
            label("pod-template-hash").is_none()
                || ReplicaSet::FIELD.spec().replicas().decode(object) != 0
        }
        // These have the port of the run's API server.
        Service::RESOURCE | Endpoints::RESOURCE | EndpointSlice::RESOURCE
            if name == ("default", "kubernetes") =>
        {
            false
        }
        // An operator may write these itself, for a Service without a selector.
        Endpoints::RESOURCE => label("endpoints.kubernetes.io/managed-by").is_none(),
        EndpointSlice::RESOURCE => {
            let manager = label("endpointslice.kubernetes.io/managed-by").unwrap_or_default();
            !manager.ends_with("-controller.k8s.io") && !manager.ends_with(".rutter.dev")
        }
        // No client sees Rutter's own records.
        resource => !resource.ends_with(".rutter.dev"),
    }
}

/// Whether the field `name` is part of the result. `parent` is the path of the field that contains
/// it, with a leading dot.
pub(super) fn is_result_field(key: &Key, parent: &str, name: &str) -> bool {
    let is_status = parent.starts_with(".status");
    match (&*key.resource, parent, name) {
        // The keys of a ConfigMap or a Secret are the user's, whatever they are called.
        (_, ".data" | ".binaryData", _) => true,
        (_, ".metadata", "managedFields" | "generation") => false,
        (_, _, "generation") => !is_status,
        (_, _, "resourceVersion" | "observedGeneration") => false,
        (_, ".metadata.annotations" | ".metadata.labels", _) => !VERSION_COUNTERS.contains(&name),
        // The cluster chooses these, and a pod's details depend on when it was started.
        (Service::RESOURCE, _, "nodePort" | "healthCheckNodePort") => false,
        (Pod::RESOURCE | Endpoints::RESOURCE | EndpointSlice::RESOURCE, _, "nodeName") => false,
        (Pod::RESOURCE, ".status", _) => name != "conditions" && !name.ends_with("Statuses"),
        (_, _, "nodeName" | "nodePort") => !is_status,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_covers_its_field_and_what_that_contains_but_no_longer_name() {
        let site = Key::new("sites.example.test", "default", "a");
        let cases = [
            ("sites", "spec.image", true),
            ("sites.example.test:status", "status.ready", true),
            ("*:status.conditions", "status.conditions[Ready].reason", true),
            ("sites:status.ready", "status.readyReplicas", false),
            ("site", "spec.image", false),
        ];
        for (text, path, is_covered) in cases {
            let rule: IgnoreRule = text.parse().expect("it is valid");
            assert_eq!(rule.covers_field(&site, path), is_covered, "{text}");
            assert_eq!(rule.covers_object(&site), text == "sites");
            assert_eq!(rule.to_string(), text);
        }
    }

    #[test]
    fn a_rule_that_names_nothing_or_everything_is_refused() {
        for text in ["", "*", "sites:", ":status", "Site", "sites/a"] {
            assert!(text.parse::<IgnoreRule>().is_err(), "{text}");
        }
    }
}
