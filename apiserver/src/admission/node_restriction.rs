//! The admission plug-in NodeRestriction: a node may write only its own Node, its own pods and a
//! few related objects, and no field that would attract other pods. The plug-in never changes an
//! object.
mod pods;
pub mod tokens;

use api::admission::node_restriction::{addresses, check_new_node, check_node_update, events};
use api::admission::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use api::kinds::core::node::LINK_ANNOTATION;
use api::status::Status;
use api::typed::AnyObject;
use api::user::{AGENT, MASTERS, UserInfo};
use base64::Engine as _;
use serde_json::Value;
use std::collections::BTreeSet;
use x509_parser::prelude::{FromDer, X509CertificationRequest};

pub(crate) const PLUGIN: Plugin =
    Plugin { name: "NodeRestriction", admit: Some(admit), validate: Some(validate) };

pub(crate) const LEASES: &str = "kube-node-lease";
const OWN_LEASE: &str = "can only access node lease with the same name as the requesting node";
const OWN_CSI_NODE: &str = "can only access CSINode with the same name as the requesting node";
/// The signers of node certificates.
const SIGNERS: [&str; 2] =
    ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

/// Checks creates and updates. As in Kubernetes, this is part of the mutating pass, so it comes
/// before validation.
fn admit(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    let Some(node) = restricted_node(request.user) else { return Ok(()) };
    let reason = match request.old {
        None => check_create(request, node, object)?,
        Some(old) => check_update(request, node, old, object),
    };
    forbid(request, reason.or_else(|| check_metadata(node, request.old, object)))
}

/// With a finalizer, a node could keep an object from being deleted. Without the annotation, its
/// session would no longer be its heartbeat.
fn check_metadata(node: &str, old: Option<&Value>, new: &Value) -> Option<String> {
    let [old, new] = [old.unwrap_or(&Value::Null), new].map(|one| AnyObject::new(one).metadata());
    let known: BTreeSet<&str> = old.finalizers().iter().collect();
    if new.finalizers().iter().any(|name| !known.contains(name)) {
        return Some(format!("node {node:?} is not allowed to add finalizers"));
    }
    (old.annotations().get(LINK_ANNOTATION) != new.annotations().get(LINK_ANNOTATION))
        .then(|| format!("node {node:?} is not allowed to modify the annotation {LINK_ANNOTATION}"))
}

/// Checks deletions and evictions, which have no mutating pass.
fn validate(
    request: &AdmissionRequest<'_>,
    object: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let deletes = request.operation == Operation::Delete || request.subresource == "eviction";
    let Some(node) = restricted_node(request.user).filter(|_| deletes) else { return Ok(()) };
    forbid(request, check_delete(request, node, object))
}

/// The name of the node to which these restrictions apply.
pub(crate) fn restricted_node(user: &UserInfo) -> Option<&str> {
    user.node().filter(|_| !user.in_group(MASTERS))
}

fn forbid(request: &AdmissionRequest<'_>, reason: Option<String>) -> Result<(), Status> {
    reason.map_or(Ok(()), |reason| {
        Err(Status::forbidden(&request.kind.group, &request.kind.plural, request.name, &reason))
    })
}

/// The reason why the node may not create the object. Fails with 404 for a mirror pod of a Node
/// that does not exist.
fn check_create(
    request: &AdmissionRequest<'_>,
    node: &str,
    new: &Value,
) -> Result<Option<String>, Status> {
    let name = request.name;
    Ok(match &*request.kind.resource {
        "nodes" if request.user.extra.contains_key(AGENT) => Some(
            "a Rutter agent cannot create its Node through the API; it must register with a \
                join token"
                .into(),
        ),
        "nodes" => {
            check_new_node(node, name, new).or_else(|| check_addresses(request, &Value::Null, new))
        }
        "events" => events::check(request.cluster, node, None, new),
        "pods" | "resourceslices.resource.k8s.io" if request.user.extra.contains_key(AGENT) => {
            Some(format!("a Rutter agent creates no {}", request.kind.plural))
        }
        "pods" => pods::check_create(request.cluster, node, new)?,
        "leases.coordination.k8s.io" => check_lease(request, node, name),
        "csinodes.storage.k8s.io" if name != node => Some(OWN_CSI_NODE.into()),
        "resourceslices.resource.k8s.io" if new["spec"]["nodeName"] != node => Some(
            "can only create ResourceSlice with the same NodeName as the requesting node".into(),
        ),
        // Such a certificate would outlive the Node.
        "certificatesigningrequests.certificates.k8s.io"
            if request.user.extra.contains_key(AGENT) =>
        {
            Some("a Rutter agent renews its certificate over its session".into())
        }
        "certificatesigningrequests.certificates.k8s.io" => check_certificate_request(node, new),
        _ => None,
    })
}

/// The reason why the node may not report the addresses in a Node's or pod's status. A status that
/// was already invalid passes.
fn check_addresses(request: &AdmissionRequest<'_>, old: &Value, new: &Value) -> Option<String> {
    let local = request.from_loopback;
    let known = addresses::check_status(&old["status"], local).is_some();
    addresses::check_status(&new["status"], local).filter(|_| !known)
}

fn check_lease(request: &AdmissionRequest<'_>, node: &str, name: &str) -> Option<String> {
    if request.namespace != LEASES {
        return Some(format!("can only access leases in the {LEASES:?} system namespace"));
    }
    (name != node).then(|| OWN_LEASE.to_owned())
}

/// The reason why the node may not request this certificate: it must have the node's own name.
fn check_certificate_request(node: &str, request: &Value) -> Option<String> {
    let signer = request["spec"]["signerName"].as_str().unwrap_or_default();
    if !SIGNERS.contains(&signer) {
        return None;
    }
    let Some(name) = common_name(request["spec"]["request"].as_str().unwrap_or_default()) else {
        return Some("unable to parse csr: PEM block type must be CERTIFICATE REQUEST".into());
    };
    (name != format!("system:node:{node}"))
        .then(|| format!("can only create a node CSR with CN=system:node:{node}"))
}

fn common_name(request: &str) -> Option<String> {
    let pem = base64::engine::general_purpose::STANDARD.decode(request).ok()?;
    let (_, pem) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
    let (_, request) = X509CertificationRequest::from_der(&pem.contents).ok()?;
    let subject = &request.certification_request_info.subject;
    subject.iter_common_name().next()?.as_str().ok().map(str::to_owned)
}

/// The reason why the node may not make the change.
fn check_update(
    request: &AdmissionRequest<'_>,
    node: &str,
    old: &Value,
    new: &Value,
) -> Option<String> {
    let name = request.name;
    match (&*request.kind.resource, request.subresource) {
        ("nodes", _) => {
            check_node_update(node, name, old, new).or_else(|| check_addresses(request, old, new))
        }
        ("pods", "status") => pods::check_status(node, old, new)
            .or_else(|| check_addresses(request, old, new))
            .or_else(|| addresses::check_pod(request.cluster, node, old, new)),
        ("events", _) => events::check(request.cluster, node, Some(old), new),
        ("pods", "") => Some(format!(
            "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
        )),
        ("pods", other) => Some(format!(
            "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
        )),
        ("persistentvolumeclaims", "status") => check_claim_status(node, old, new),
        ("persistentvolumeclaims", _) => Some("may only update PVC status".into()),
        ("leases.coordination.k8s.io", _) => check_lease(request, node, name),
        ("csinodes.storage.k8s.io", _) if name != node => Some(OWN_CSI_NODE.into()),
        _ => None,
    }
}

/// A node may update only the resize status of a PersistentVolumeClaim.
fn check_claim_status(node: &str, old: &Value, new: &Value) -> Option<String> {
    let rest = |value: &Value| {
        let mut value = value.clone();
        if let Some(meta) = value["metadata"].as_object_mut() {
            meta.remove("resourceVersion");
            meta.remove("managedFields");
        }
        if let Some(status) = value["status"].as_object_mut() {
            for field in
                ["capacity", "conditions", "allocatedResourceStatuses", "allocatedResources"]
            {
                status.remove(field);
            }
        }
        value
    };
    let reason = || {
        format!(
            "node {node:?} is not allowed to update fields other than status.quantity and \
             status.conditions"
        )
    };
    (rest(old) != rest(new)).then(reason)
}

/// The reason why the node may not delete or evict the object.
fn check_delete(request: &AdmissionRequest<'_>, node: &str, object: &Value) -> Option<String> {
    let name = request.name;
    let elsewhere = || object["spec"]["nodeName"] != node;
    match (&*request.kind.resource, request.subresource) {
        ("pods", "eviction") if elsewhere() => {
            Some(format!("node {node} can only evict pods with spec.nodeName set to itself"))
        }
        ("pods", "") if elsewhere() => {
            Some(format!("node {node:?} can only delete pods with spec.nodeName set to itself"))
        }
        ("nodes", _) if name != node => {
            Some(format!("node {node:?} is not allowed to modify node {name:?}"))
        }
        ("persistentvolumeclaims", _) => Some("may only update PVC status".into()),
        ("leases.coordination.k8s.io", _) => check_lease(request, node, name),
        ("csinodes.storage.k8s.io", _) if name != node => Some(OWN_CSI_NODE.into()),
        ("resourceslices.resource.k8s.io", _) if elsewhere() => Some(
            "can only delete ResourceSlice with the same NodeName as the requesting node".into(),
        ),
        _ => None,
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
        assert_eq!(check_certificate_request("n1", &request("system:node:n1", signer)), None);
        assert_eq!(
            check_certificate_request(
                "n1",
                &request("admin", "kubernetes.io/kube-apiserver-client")
            ),
            None
        );
        let want = "can only create a node CSR with CN=system:node:n1";
        for other in ["system:node:n2", "admin", "n1"] {
            assert_eq!(
                check_certificate_request("n1", &request(other, signer)).as_deref(),
                Some(want),
                "{other}"
            );
        }
        let broken = json!({"spec": {"signerName": signer, "request": "eA=="}});
        assert!(
            check_certificate_request("n1", &broken)
                .is_some_and(|reason| reason.starts_with("unable to parse csr"))
        );
    }
}
