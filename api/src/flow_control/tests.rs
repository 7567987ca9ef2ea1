//! Tests that the default flow schemas are valid and classify requests as Kubernetes does.
use super::{FlowSchema, LEVELS, Requester, SCHEMAS, objects};
use crate::authorization::AuthorizationAttributes;
use crate::kinds::registry::KindRegistry;
use serde_json::Value;

#[test]
fn bootstrap_objects_are_valid_and_fully_defaulted() {
    let kinds = KindRegistry::new([]);
    assert_eq!(
        (objects().iter().filter(|(at, _)| *at == LEVELS).count(), objects().len()),
        (8, 21)
    );
    for (resource, object) in objects() {
        let kind = kinds.by_resource(resource).expect("a kind");
        let mut filled = object.clone();
        crate::kinds::default(kind, &mut filled);
        assert_eq!(&filled, object);
        crate::validation::create(kind, object).expect("it is valid");
    }
}

#[test]
fn a_request_belongs_to_the_first_matching_flow_schema() {
    let mut flows: Vec<FlowSchema> = objects()
        .iter()
        .filter(|(at, _)| *at == SCHEMAS)
        .map(|(_, one)| FlowSchema::of(one))
        .collect();
    flows.sort_by(|a, b| (a.precedence, &a.name).cmp(&(b.precedence, &b.name)));
    let read = |resource, namespace| AuthorizationAttributes {
        verb: "get",
        resource,
        namespace,
        ..AuthorizationAttributes::default()
    };
    let lease = AuthorizationAttributes {
        verb: "update",
        group: "coordination.k8s.io",
        resource: "leases",
        namespace: "n",
        ..AuthorizationAttributes::default()
    };
    let path =
        |path| AuthorizationAttributes { verb: "get", path, ..AuthorizationAttributes::default() };
    let status = AuthorizationAttributes { subresource: "status", ..read("nodes", "") };
    for (user, groups, attributes, want) in [
        ("admin", &["system:masters", "system:authenticated"][..], read("pods", "n"), "exempt"),
        ("ann", &["system:authenticated"], read("pods", "n"), "global-default"),
        ("ann", &["system:authenticated"], path("/healthz"), "probes"),
        ("ann", &["system:authenticated"], path("/healthz/ping"), "global-default"),
        ("system:anonymous", &["system:unauthenticated"], path("/version"), "global-default"),
        (
            "system:node:n1",
            &["system:nodes", "system:authenticated"],
            read("nodes", ""),
            "system-node-high",
        ),
        ("system:node:n1", &["system:nodes", "system:authenticated"], status, "system-node-high"),
        (
            "system:node:n1",
            &["system:nodes", "system:authenticated"],
            read("pods", "n"),
            "system-nodes",
        ),
        ("system:kube-scheduler", &["system:authenticated"], lease, "system-leader-election"),
        ("system:kube-scheduler", &["system:authenticated"], read("pods", "n"), "kube-scheduler"),
        (
            "system:serviceaccount:kube-system:x",
            &["system:serviceaccounts"],
            read("pods", "n"),
            "kube-system-service-accounts",
        ),
        (
            "system:serviceaccount:kube-system:endpoint-controller",
            &[],
            read("endpoints", "n"),
            "endpoint-controller",
        ),
        (
            "system:serviceaccount:a:x",
            &["system:serviceaccounts"],
            read("pods", "n"),
            "service-accounts",
        ),
    ] {
        let groups: Vec<Box<str>> = groups.iter().map(|group| (*group).into()).collect();
        let requester = Requester { user, groups: &groups };
        let found =
            flows.iter().find(|flow| flow.matches(requester, &attributes)).map(|flow| &*flow.name);
        assert_eq!(found, Some(want), "{user} {attributes:?}");
    }
}

#[test]
fn an_invalid_flow_schema_matches_nothing() {
    let requester = Requester { user: "u", groups: &[] };
    assert!(!FlowSchema::of(&Value::Null).matches(requester, &AuthorizationAttributes::default()));
}
