//! Claims the ports of load balancers. A claim has the same form as the record of a node port.
//!
//! A claim is released when its port or its Service is removed. A refusal names the Service that
//! has the port only if both are in one namespace. In a namespace that enforces no Pod Security
//! level, the first Service gets 80/TCP or 443/TCP, because many charts ask for them.
use crate::framework::objects::ObjectError;
use crate::framework::service_endpoints::protocol_or_tcp;
use crate::framework::writes::{create, remove};
use crate::limits::LOAD_BALANCER_PORTS;
use api::kinds::core::service::allocation::{self, PORTS};
use api::kinds::core::service::node_ports::reserved_for;
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use api::parts::network::{LOAD_BALANCER_NAMESPACES, NetworkSettings};
use api::parts::settings::DEFAULT_NODE_PORTS;
use api::parts::{self, Choice, Part};
use api::typed::AnyObject;
use api::typed::core_v1::{Endpoints, Namespace, PortStatus, Service};
use api::typed::networking_v1::IPAddress;
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Value, json};
use store::view::View;

/// The label of a claim, with the value `<namespace>.<name>` of its Service. Records of node ports
/// do not have it.
const HOLDER_LABEL: &str = "rutter.dev/load-balancer";
/// The label of a namespace that names the level that Pod Security enforces.
const POD_SECURITY_LABEL: &str = "pod-security.kubernetes.io/enforce";

/// The ports that one Service gets.
#[derive(Default)]
pub(super) struct Assignment {
    /// The value of `status.loadBalancer.ingress[].ports`; empty if the Service gets no port.
    pub(super) status: Vec<Value>,
    /// The reason and the remedy for each port that the Service does not get.
    pub(super) refusals: Vec<String>,
    /// The creations and deletions of claims.
    pub(super) writes: Vec<Write>,
}

/// Returns the namespace and the name of the Service that has the claim.
fn holder(claim: &Object) -> Option<(&str, &str)> {
    claim.facet.label(HOLDER_LABEL)?.split_once('.')
}

/// Returns the Service of each claim.
pub fn holders(view: &View) -> impl Iterator<Item = Key> {
    let holders = view.list(PORTS, None).filter_map(|claim| holder(claim));
    holders.map(|(namespace, name)| Key::new(Service::RESOURCE, namespace, name))
}

/// Returns the claims of one Service.
pub(super) fn claims<'a>(view: &'a View, service: &'a Key) -> impl Iterator<Item = &'a Object> {
    let all = view.list(PORTS, None).map(|claim| &**claim);
    all.filter(|claim| holder(claim) == Some((&service.namespace, &service.name)))
}

/// Decides which of its ports a Service gets, and returns the changes of its claims.
///
/// A new Service gets all its ports or none. A Service that is already served keeps its ports if an
/// added one is refused, so that an edit does not interrupt its traffic.
pub(super) fn assign(
    view: &View,
    key: &Key,
    service: Service<'_>,
) -> Result<Assignment, ObjectError> {
    // This object lists the ports of the members, which are reserved.
    let members = view
        .get(Endpoints::RESOURCE, "default", "kubernetes")
        .map(|object| object.value())
        .unwrap_or_default();
    let mut assignment = Assignment::default();
    let mut granted = Vec::new();
    let ports = service.spec().ports();
    if ports.len() > LOAD_BALANCER_PORTS {
        assignment.refusals.push(format!(
            "a load balancer has at most {LOAD_BALANCER_PORTS} ports: split the Service"
        ));
    }

    // Judge every port up to that limit, also after a refusal, so that the user sees all problems
    // at once.
    for port in ports.iter().take(LOAD_BALANCER_PORTS) {
        let number = port.port().and_then(|number| number.try_into().ok()).unwrap_or(0);
        let protocol = protocol_or_tcp(port.protocol());
        let claim = allocation::port_key(number, protocol);
        let mut status = json!({"port": number, "protocol": protocol});
        // A claim in this range would use up a node port without counting against the quota of node
        // ports. The range that an operator sets does not count, because it may cover all ports.
        let in_range = u16::try_from(number)
            .is_ok_and(|number| DEFAULT_NODE_PORTS.contains(&number))
            && port.node_port() != port.port();
        let reserved = reserved_for(Endpoints::new(&members), number, protocol)
            .or(in_range.then_some("node ports, unless nodePort is the same number"));
        let reserved =
            reserved.map(|purpose| format!("is reserved for {purpose}: choose another port"));
        // `kept_for_cluster` can refuse a new claim of a port of DNS or ingress, because the
        // cluster's operator will probably need it.
        let refusal = reserved
            .or_else(|| claimed_by_other(view, &claim, key))
            .or_else(|| kept_for_cluster(view, &claim, &key.namespace));
        match refusal {
            None => granted.push(claim),
            Some(reason) => {
                PortStatus::FIELD.error().set(&mut status, "rutter.dev/PortUnavailable");
                assignment.refusals.push(format!("port {number}/{protocol} {reason}"));
            }
        }
        assignment.status.push(status);
    }

    // A Service that keeps no claim counts as new.
    let (kept, released): (Vec<_>, Vec<_>) =
        claims(view, key).partition(|claim| granted.contains(&claim.key));
    let stays_pending = kept.is_empty() && !assignment.refusals.is_empty();
    if stays_pending {
        granted.clear();
        assignment.status.clear();
    }

    // A claim is named after its port, so of two Services that create it only one succeeds.
    let added = granted.iter().filter(|claim| view.get_key(claim).is_none()).map(|claim| {
        let mut record = allocation::record(claim, &key.namespace, &key.name);
        let holder = format!("{}.{}", key.namespace, key.name);
        AnyObject::FIELD.metadata().labels().insert(&mut record, HOLDER_LABEL, holder);
        create(PORTS, &record)
    });
    assignment.writes =
        added.chain(released.into_iter().map(remove).map(Ok)).collect::<Result<_, _>>()?;
    Ok(assignment)
}

/// Refuses a new claim of a port that the cluster's operator will probably need. The ports of
/// ingress are refused only where Pod Security forbids host ports too, because many charts use
/// them.
fn kept_for_cluster(view: &View, claim: &Key, namespace: &str) -> Option<String> {
    if namespace == "kube-system" || view.get_key(claim).is_some() {
        return None;
    }
    let settings = view.get_key(&parts::key());
    let purpose = match &*claim.name {
        "53-udp" | "53-tcp" => "DNS",
        "80-tcp" | "443-tcp"
            if forbids_host_ports(view, namespace)
                && Part::Ingress.choice(settings) != Choice::Off =>
        {
            "ingress"
        }
        _ => return None,
    };
    let settings = settings.map(|settings| settings.value());
    (!NetworkSettings(settings.as_ref()).is_load_balancer_namespace(namespace)).then(|| {
        format!(
            "is reserved for {purpose}: choose another port, or add {namespace} to the key \
             {LOAD_BALANCER_NAMESPACES} of the ConfigMap kube-system/parts"
        )
    })
}

/// Whether the namespace enforces a level of Pod Security other than `privileged`.
fn forbids_host_ports(view: &View, namespace: &str) -> bool {
    let namespace = view.get(Namespace::RESOURCE, "", namespace);
    let level = namespace.and_then(|namespace| namespace.facet.label(POD_SECURITY_LABEL));
    level.is_some_and(|level| level != "privileged")
}

/// Returns the refusal of a port that another Service has, with the remedy. A Service of another
/// namespace may be another tenant's, so it is not named.
fn claimed_by_other(view: &View, claim: &Key, service: &Key) -> Option<String> {
    let claim = view.get_key(claim)?.value();
    // The record of a port has the spec of an IPAddress.
    let parent = IPAddress::new(&claim).spec().parent_ref();
    let namespace = parent.namespace();
    let name = parent.name();
    let remedy = if (namespace, name) == (&service.namespace, &service.name) {
        return None;
    } else if (namespace, name) == (PROXY_NAMESPACE, PROXY_NAME) {
        r#"create an Ingress instead, or set ingress to "off" in the ConfigMap kube-system/parts"#
    } else if namespace == &*service.namespace {
        "or remove it from that Service"
    } else {
        let refusal = "belongs to a Service in another namespace: choose another port, or ask an \
                       administrator, who finds it with `kubectl get services -A`";
        return Some(refusal.into());
    };
    Some(format!("belongs to the Service {namespace}/{name}: choose another port, {remedy}"))
}
