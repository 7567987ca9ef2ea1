//! Reads the annotations that restrict who can reach the load balancer of a Service.
//!
//! Rutter applies the address ranges. The other annotations are meant for the load balancers of
//! particular clouds. Rutter's load balancers do not serve a Service that has one, so that an
//! internal Service does not become public when it moves to Rutter.
use crate::kinds::networking::ingress::annotations::IGNORE_GUARDS;
use crate::typed::core_v1::Service;
use crate::validation::annotations::AnnotationRule;
use crate::validation::errors::FieldErrors;
use crate::validation::ip;
use serde_json::Value;
use std::collections::BTreeSet;

/// The older form of `spec.loadBalancerSourceRanges`: ranges, separated by commas.
pub const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

/// The annotations that restrict the clients, the networks or the nodes of a load balancer, or that
/// demand TLS, unless their value is empty or `false`.
const GUARDS: [&str; 14] = [
    "service.beta.kubernetes.io/aws-load-balancer-extra-security-groups",
    "service.beta.kubernetes.io/aws-load-balancer-internal",
    "service.beta.kubernetes.io/aws-load-balancer-private-ipv4-addresses",
    "service.beta.kubernetes.io/aws-load-balancer-security-groups",
    "service.beta.kubernetes.io/aws-load-balancer-ssl-cert",
    "service.beta.kubernetes.io/aws-load-balancer-ssl-negotiation-policy",
    "service.beta.kubernetes.io/aws-load-balancer-ssl-ports",
    "service.beta.kubernetes.io/aws-load-balancer-subnets",
    "service.beta.kubernetes.io/aws-load-balancer-target-node-labels",
    "service.beta.kubernetes.io/azure-allowed-ip-ranges",
    "service.beta.kubernetes.io/azure-allowed-service-tags",
    "service.beta.kubernetes.io/azure-load-balancer-internal",
    "service.beta.kubernetes.io/oci-load-balancer-internal",
    "service.beta.kubernetes.io/openstack-internal-load-balancer",
];
/// The annotations that restrict access or demand TLS if their value is one of `GUARDED_SCHEMES`.
const SCHEMES: [&str; 5] = [
    "cloud.google.com/load-balancer-type",
    "networking.gke.io/load-balancer-type",
    "service.beta.kubernetes.io/aws-load-balancer-backend-protocol",
    "service.beta.kubernetes.io/aws-load-balancer-scheme",
    "service.kubernetes.io/ibm-load-balancer-cloud-provider-ip-type",
];
const GUARDED_SCHEMES: [&str; 4] = ["internal", "private", "https", "ssl"];

pub(super) const RULES: &[AnnotationRule] = &[AnnotationRule {
    name: SOURCE_RANGES,
    problem: |value| {
        let problem = "must be a list of address ranges, such as 10.0.0.0/8,192.0.2.0/24";
        let is_valid = split_ranges(value).all(|range| ip::parse_cidr(range).is_some());
        (!is_valid).then(|| problem.to_owned())
    },
    is_own: false,
}];

/// Returns the ranges of the clients that may use the load balancer, in CIDR notation. An empty
/// list allows all. As in Kubernetes, the field wins over the annotation.
#[must_use]
pub fn source_ranges(service: Service<'_>) -> Vec<&str> {
    let field = service.spec().load_balancer_source_ranges();
    if !field.is_empty() {
        return field.iter().map(str::trim).collect();
    }
    split_ranges(service.metadata().annotations().get(SOURCE_RANGES).unwrap_or_default()).collect()
}

/// Returns the name of an annotation that restricts access in a way that Rutter cannot apply.
/// Returns `None` if there is none, or if the Service says that it may be served without it.
#[must_use]
pub fn unapplied(service: Service<'_>) -> Option<&'static str> {
    let annotations = service.metadata().annotations();
    if annotations.get(IGNORE_GUARDS) == Some("true") {
        return None;
    }
    let value = |name| annotations.get(name).unwrap_or_default().trim().to_ascii_lowercase();
    let guard = GUARDS.into_iter().find(|name| !matches!(&*value(name), "" | "false"));
    guard.or_else(|| SCHEMES.into_iter().find(|name| GUARDED_SCHEMES.contains(&&*value(name))))
}

/// Refuses source ranges in the annotation that would have no effect, unless those of `old` are the
/// same and have none either. `old` is null for a new Service.
pub(super) fn validate_source_ranges(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let Some((ranges, reason)) = ignored_ranges(new) else { return };
    // Kubernetes lets the field of a load balancer override the annotation.
    if new["spec"]["type"] == "LoadBalancer" && !errors.has_own_rules() {
        return;
    }
    if ignored_ranges(old).is_none_or(|(old_ranges, _)| old_ranges != ranges) {
        errors.forbidden(format!("metadata.annotations[{SOURCE_RANGES}]"), reason);
    }
}

/// Returns the ranges of the annotation if no load balancer applies them, and the reason.
fn ignored_ranges(service: &Value) -> Option<(BTreeSet<&str>, &'static str)> {
    let annotation = service["metadata"]["annotations"][SOURCE_RANGES].as_str()?;
    let ranges: BTreeSet<&str> = split_ranges(annotation).collect();
    if ranges.is_empty() {
        return None;
    }
    if service["spec"]["type"] != "LoadBalancer" {
        return Some((ranges, "may only be used when `type` is 'LoadBalancer'"));
    }

    // The field may be stricter than the annotation, but it may not add a range.
    let applied = source_ranges(Service::new(service));
    if applied.iter().all(|range| ranges.contains(range)) {
        return None;
    }
    Some((ranges, "spec.loadBalancerSourceRanges has other ranges: remove one of the two"))
}

/// Only a blank text has no ranges. In any other, an empty item counts as an invalid range, so that
/// a list such as `,` does not allow all.
fn split_ranges(text: &str) -> impl Iterator<Item = &str> {
    let is_blank = text.trim().is_empty();
    text.split(',').map(str::trim).filter(move |_| !is_blank)
}
