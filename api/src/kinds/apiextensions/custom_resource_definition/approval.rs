//! The approval annotation that a CustomResourceDefinition needs in a Kubernetes API group
//! (kubernetes/enhancements#1111).
use serde_json::Value;

pub const ANNOTATION: &str = "api-approved.kubernetes.io";
/// These groups and their subdomains belong to Kubernetes.
const PROTECTED: [&str; 2] = ["k8s.io", "kubernetes.io"];
const SEE: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Approval {
    Approved,
    Bypassed,
    Missing,
    Invalid,
}

impl Approval {
    /// The reason of the condition `KubernetesAPIApprovalPolicyConformant`.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Approved => "ApprovedAnnotation",
            Self::Bypassed => "UnapprovedAnnotation",
            Self::Missing => "MissingAnnotation",
            Self::Invalid => "InvalidAnnotation",
        }
    }
}

#[must_use]
pub fn is_protected(group: &str) -> bool {
    PROTECTED.iter().any(|domain| {
        group.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    })
}

/// Returns the approval state of a definition and Kubernetes' message for it.
#[must_use]
pub fn state(definition: &Value) -> (Approval, String) {
    let annotation = definition["metadata"]["annotations"][ANNOTATION].as_str().unwrap_or_default();
    let address = annotation.split_once("://").is_some_and(|(scheme, rest)| {
        let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
        !scheme.is_empty() && scheme.chars().all(char::is_alphanumeric) && !host.is_empty()
    });
    if annotation.is_empty() {
        (
            Approval::Missing,
            format!("protected groups must have approval annotation {ANNOTATION:?}, {SEE}"),
        )
    } else if annotation.starts_with("unapproved") {
        (Approval::Bypassed, format!("not approved: {annotation:?}"))
    } else if address {
        (Approval::Approved, format!("approved in {annotation}"))
    } else {
        let either = "with either a URL or a reason starting with \"unapproved\"";
        let detail = format!(
            "protected groups must have approval annotation {ANNOTATION:?} {either}, {SEE}"
        );
        (Approval::Invalid, detail)
    }
}
