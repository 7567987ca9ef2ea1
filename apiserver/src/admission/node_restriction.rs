//! The admission plug-in NodeRestriction: a node may write only its own Node, its own pods and a
//! few related objects, and no field that would attract other pods. The plug-in never changes an
//! object.
mod denial;
mod pods;
pub mod tokens;

use api::admission::node_restriction::{
    NodeViolation, addresses, check_new_node, check_node_update, check_own_node, events,
};
use api::admission::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use api::kinds::core::node::LINK_ANNOTATION;
use api::status::Status;
use api::typed::AnyObject;
use api::user::{AGENT, MASTERS, UserInfo};
use base64::Engine as _;
use denial::{Denial, LEASES};
use serde_json::Value;
use std::collections::BTreeSet;
use x509_parser::prelude::{FromDer, X509CertificationRequest};

pub(crate) const PLUGIN: Plugin =
    Plugin { name: "NodeRestriction", admit: Some(admit), validate: Some(validate) };

/// The signers of node certificates.
const SIGNERS: [&str; 2] =
    ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

/// Checks creates and updates. As in Kubernetes, this is part of the mutating pass, so it comes
/// before validation.
fn admit(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    let Some(node) = restricted_node(request.user) else { return Ok(()) };
    check_write(request, node, object).map_err(|denial| denial.into_status(request))
}

/// Checks deletions and evictions, for which the plug-ins have no mutating pass.
fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let deletes = request.operation == Operation::Delete || request.subresource == "eviction";
    if !deletes {
        return Ok(());
    }
    let Some(node) = restricted_node(request.user) else { return Ok(()) };
    check_delete(request, node, object).map_err(|denial| denial.into_status(request))
}

/// Returns the name of the user's node, or `None` if these restrictions do not apply to the user.
pub(crate) fn restricted_node(user: &UserInfo) -> Option<&str> {
    let node = user.node()?;
    if user.in_group(MASTERS) { None } else { Some(node) }
}

/// Checks a create or an update, first with the rules of its kind and then with those of all kinds.
fn check_write<'a>(
    request: &AdmissionRequest<'a>,
    node: &'a str,
    new: &Value,
) -> Result<(), Denial<'a>> {
    match request.old {
        None => check_create(request, node, new)?,
        Some(old) => check_update(request, node, old, new)?,
    }
    check_metadata(node, request.old, new)
}

/// Checks the metadata of any object that the node writes.
fn check_metadata<'a>(node: &'a str, old: Option<&Value>, new: &Value) -> Result<(), Denial<'a>> {
    let old = AnyObject::new(old.unwrap_or(&Value::Null)).metadata();
    let new = AnyObject::new(new).metadata();
    // With a finalizer, a node could keep an object from being deleted.
    let known: BTreeSet<&str> = old.finalizers().iter().collect();
    if new.finalizers().iter().any(|name| !known.contains(name)) {
        return Err(Denial::AddsFinalizer { node });
    }
    // Without this annotation, the node's session would no longer be its heartbeat.
    if old.annotations().get(LINK_ANNOTATION) != new.annotations().get(LINK_ANNOTATION) {
        let annotation = LINK_ANNOTATION.into();
        return Err(NodeViolation::ChangesAnnotation { node: node.into(), annotation }.into());
    }
    Ok(())
}

/// Checks that the node may create the object. For a kind without a rule here, authorization alone
/// decides.
fn check_create<'a>(
    request: &AdmissionRequest<'a>,
    node: &'a str,
    new: &Value,
) -> Result<(), Denial<'a>> {
    let name = request.name;
    let is_agent = request.user.extra.contains_key(AGENT);
    match &*request.kind.resource {
        "nodes" if is_agent => Err(Denial::AgentCreatesNode),
        "nodes" => {
            check_new_node(node, name, new)?;
            Ok(check_addresses(request, &Value::Null, new)?)
        }
        "events" => Ok(events::check(request.cluster, node, None, new)?),
        "pods" | "resourceslices.resource.k8s.io" if is_agent => {
            Err(Denial::AgentCreatesObject { plural: &request.kind.plural })
        }
        "pods" => pods::check_create(request.cluster, node, new),
        "leases.coordination.k8s.io" => check_lease(request, node),
        "csinodes.storage.k8s.io" if name != node => Err(Denial::ForeignCsiNode),
        "resourceslices.resource.k8s.io" if new["spec"]["nodeName"] != node => {
            Err(Denial::CreatesForeignSlice)
        }
        // Such a certificate would outlive the Node.
        "certificatesigningrequests.certificates.k8s.io" if is_agent => {
            Err(Denial::AgentRequestsCertificate)
        }
        "certificatesigningrequests.certificates.k8s.io" => check_certificate_request(node, new),
        _ => Ok(()),
    }
}

/// Checks the addresses in a Node's or pod's status. A status that was already invalid passes.
fn check_addresses(
    request: &AdmissionRequest<'_>,
    old: &Value,
    new: &Value,
) -> Result<(), NodeViolation> {
    let local = request.from_loopback;
    if addresses::check_status(&old["status"], local).is_err() {
        return Ok(());
    }
    addresses::check_status(&new["status"], local)
}

/// Checks that the request is for the node's own Lease.
fn check_lease(request: &AdmissionRequest<'_>, node: &str) -> Result<(), Denial<'static>> {
    if request.namespace != LEASES {
        return Err(Denial::LeaseNamespace);
    }
    if request.name != node {
        return Err(Denial::ForeignLease);
    }
    Ok(())
}

/// Checks that a request for a node's certificate has the node's own name.
fn check_certificate_request<'a>(node: &'a str, request: &Value) -> Result<(), Denial<'a>> {
    let signer = request["spec"]["signerName"].as_str().unwrap_or_default();
    if !SIGNERS.contains(&signer) {
        return Ok(());
    }
    let Some(name) = common_name(request["spec"]["request"].as_str().unwrap_or_default()) else {
        return Err(Denial::UnreadableCertificateRequest);
    };
    if name != format!("system:node:{node}") {
        return Err(Denial::ForeignCertificate { node });
    }
    Ok(())
}

fn common_name(request: &str) -> Option<String> {
    let pem = base64::engine::general_purpose::STANDARD.decode(request).ok()?;
    let (_, pem) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    subject.iter_common_name().next()?.as_str().ok().map(str::to_owned)
}

/// Checks that the node may change the object from `old` to `new`.
fn check_update<'a>(
    request: &AdmissionRequest<'a>,
    node: &'a str,
    old: &Value,
    new: &Value,
) -> Result<(), Denial<'a>> {
    let name = request.name;
    match (&*request.kind.resource, request.subresource) {
        ("nodes", _) => {
            check_node_update(node, name, old, new)?;
            Ok(check_addresses(request, old, new)?)
        }
        ("pods", "status") => {
            pods::check_status(node, old, new)?;
            check_addresses(request, old, new)?;
            Ok(addresses::check_pod(request.cluster, node, old, new)?)
        }
        ("events", _) => Ok(events::check(request.cluster, node, Some(old), new)?),
        ("pods", "") => Err(Denial::UpdatesPod { node }),
        ("pods", other) => Err(Denial::PodSubresource(other)),
        ("persistentvolumeclaims", "status") => check_claim_status(node, old, new),
        ("persistentvolumeclaims", _) => Err(Denial::WritesVolumeClaim),
        ("leases.coordination.k8s.io", _) => check_lease(request, node),
        ("csinodes.storage.k8s.io", _) if name != node => Err(Denial::ForeignCsiNode),
        _ => Ok(()),
    }
}

/// A node may update only the resize status of a PersistentVolumeClaim.
fn check_claim_status<'a>(node: &'a str, old: &Value, new: &Value) -> Result<(), Denial<'a>> {
    if without_resize_status(old) != without_resize_status(new) {
        return Err(Denial::VolumeClaimStatus { node });
    }
    Ok(())
}

/// Returns a claim without its resize status, and without the metadata that any write may change.
fn without_resize_status(claim: &Value) -> Value {
    let mut claim = claim.clone();
    if let Some(meta) = claim["metadata"].as_object_mut() {
        meta.remove("resourceVersion");
        meta.remove("managedFields");
    }
    if let Some(status) = claim["status"].as_object_mut() {
        for field in ["capacity", "conditions", "allocatedResourceStatuses", "allocatedResources"] {
            status.remove(field);
        }
    }
    claim
}

/// Checks that the node may delete or evict the object.
fn check_delete<'a>(
    request: &AdmissionRequest<'_>,
    node: &'a str,
    object: &Value,
) -> Result<(), Denial<'a>> {
    let name = request.name;
    let is_elsewhere = object["spec"]["nodeName"] != node;
    match (&*request.kind.resource, request.subresource) {
        ("pods", "eviction") if is_elsewhere => Err(Denial::EvictsForeignPod { node }),
        ("pods", "") if is_elsewhere => Err(Denial::DeletesForeignPod { node }),
        ("nodes", _) => Ok(check_own_node(node, name)?),
        ("persistentvolumeclaims", _) => Err(Denial::WritesVolumeClaim),
        ("leases.coordination.k8s.io", _) => check_lease(request, node),
        ("csinodes.storage.k8s.io", _) if name != node => Err(Denial::ForeignCsiNode),
        ("resourceslices.resource.k8s.io", _) if is_elsewhere => Err(Denial::DeletesForeignSlice),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_may_request_only_its_own_certificate() {
        let key = rcgen::KeyPair::generate().expect("a key");
        let request = |name: &str, signer: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            let pem = params.serialize_request(&key).expect("a request").pem().expect("PEM");
            let request = base64::engine::general_purpose::STANDARD.encode(pem);
            json!({"spec": {"signerName": signer, "request": request}})
        };
        let signer = SIGNERS[0];
        assert_eq!(check_certificate_request("n1", &request("system:node:n1", signer)), Ok(()));
        assert_eq!(
            check_certificate_request(
                "n1",
                &request("admin", "kubernetes.io/kube-apiserver-client")
            ),
            Ok(())
        );
        let want = "can only create a node CSR with CN=system:node:n1";
        for other in ["system:node:n2", "admin", "n1"] {
            assert_eq!(
                check_certificate_request("n1", &request(other, signer))
                    .map_err(|denial| denial.to_string()),
                Err(want.to_owned()),
                "{other}"
            );
        }
        let broken = json!({"spec": {"signerName": signer, "request": "eA=="}});
        assert!(
            check_certificate_request("n1", &broken)
                .is_err_and(|denial| denial.to_string().starts_with("unable to parse csr"))
        );
    }
}
