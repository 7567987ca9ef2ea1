//! The writes that pass admission in Kubernetes, and that Rutter makes without it.
//!
//! A guard must not fail silently, so the author of a rule that covers such a write gets a warning.
//! The rule still applies to the requests of clients.
use super::matching::{Action, Matcher};
use super::request::Operation::{self, Create, Delete, Update};
use crate::kind::Kind;
use crate::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingWebhookConfiguration, ValidatingAdmissionPolicy,
    ValidatingWebhookConfiguration,
};
use crate::typed::coordination_v1::Lease;
use crate::typed::core_v1::{
    Endpoints, Event, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ServiceAccount,
};
use crate::typed::discovery_v1::EndpointSlice;
use crate::typed::networking_v1::IPAddress;
use serde_json::Value;

/// Some writes of Rutter itself, as the requests that Kubernetes would make for them.
#[derive(Clone, Copy, Debug)]
pub struct Exemption {
    /// Storage resources. `None` stands for each built-in resource that has the subresource.
    resources: Option<&'static [&'static str]>,
    /// Empty for the object itself, as in a request.
    pub subresource: &'static str,
    pub operations: &'static [Operation],
    /// The words for these writes in the warning, and on the page of differences.
    pub writes: &'static str,
}

/// The resources of which admission sees no write of a controller.
const UNSEEN: [&str; 3] = [Event::RESOURCE, Lease::RESOURCE, IPAddress::RESOURCE];

/// All exemptions.
pub const EXEMPTIONS: [Exemption; 9] = [
    Exemption {
        resources: None,
        subresource: "status",
        operations: &[Update],
        writes: "the statuses that controllers, the scheduler and nodes write",
    },
    Exemption {
        resources: Some(&UNSEEN),
        subresource: "",
        operations: &[Create, Update, Delete],
        writes: "Rutter's own Events, Leases and IPAddresses",
    },
    Exemption {
        resources: Some(&[Pod::RESOURCE]),
        subresource: "",
        operations: &[Delete],
        writes: "preemptions, and the removal of a pod whose deletion has begun",
    },
    Exemption {
        resources: Some(&[PersistentVolume::RESOURCE]),
        subresource: "",
        operations: &[Create],
        writes: "the local volumes that the scheduler creates",
    },
    Exemption {
        resources: Some(&[PersistentVolume::RESOURCE, PersistentVolumeClaim::RESOURCE]),
        subresource: "",
        operations: &[Update],
        writes: "the scheduler's changes to claims and volumes, and controllers' annotations",
    },
    Exemption {
        resources: Some(&[Node::RESOURCE, "csinodes.storage.k8s.io"]),
        subresource: "",
        operations: &[Update],
        writes: "what a node or the cloud provider changes in a Node or a CSINode",
    },
    Exemption {
        resources: Some(&[Namespace::RESOURCE]),
        subresource: "finalize",
        operations: &[Update],
        writes: "the end of a namespace's deletion",
    },
    Exemption {
        resources: Some(&[ServiceAccount::RESOURCE]),
        subresource: "token",
        operations: &[Create],
        writes: "the tokens that nodes request for their pods",
    },
    Exemption {
        resources: Some(&[Endpoints::RESOURCE, EndpointSlice::RESOURCE]),
        subresource: "",
        operations: &[Create, Update],
        writes: "the endpoints of the members",
    },
];

impl Exemption {
    /// The kinds whose objects are written.
    pub fn kinds(&self) -> impl Iterator<Item = &'static Kind> {
        crate::kinds::builtin().iter().filter(|kind| match self.resources {
            Some(resources) => resources.contains(&&*kind.resource),
            None => kind.subresource(self.subresource).is_some(),
        })
    }

    /// Whether a rule covers one of these writes.
    fn is_covered_by(&self, matcher: &Matcher) -> bool {
        let subresource = self.subresource;
        self.kinds().any(|kind| {
            let mut operations = self.operations.iter();
            operations.any(|&operation| {
                matcher.could_match_action(Action { operation, kind, subresource })
            })
        })
    }
}

/// Whether all writes of controllers to this storage resource are exempt.
#[must_use]
pub fn covers_resource(resource: &str) -> bool {
    UNSEEN.contains(&resource)
}

/// Returns the warning for an object of the storage resource `resource`, if that is a policy or a
/// configuration of webhooks whose rules cover exempt writes.
#[must_use]
pub fn warning(resource: &str, object: &Value) -> Option<String> {
    let matchers: Vec<Matcher> = match resource {
        MutatingWebhookConfiguration::RESOURCE | ValidatingWebhookConfiguration::RESOURCE => {
            let webhooks = MutatingWebhookConfiguration::new(object).webhooks();
            webhooks.iter().map(Matcher::of_webhook).collect()
        }
        MutatingAdmissionPolicy::RESOURCE | ValidatingAdmissionPolicy::RESOURCE => {
            let constraints = ValidatingAdmissionPolicy::new(object).spec().match_constraints();
            vec![Matcher::of_resources(constraints)]
        }
        _ => return None,
    };
    let covered = EXEMPTIONS
        .iter()
        .filter(|exemption| matchers.iter().any(|matcher| exemption.is_covered_by(matcher)));
    let writes: Vec<&str> = covered.map(|exemption| exemption.writes).collect();
    (!writes.is_empty()).then(|| format!("in Rutter, these rules do not see {}", writes.join("; ")))
}
