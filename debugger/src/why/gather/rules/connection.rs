//! The rule for the connections of a workload. It asks the table with which nodes enforce
//! NetworkPolicies.
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::ObjectState;
use crate::why::gather::log_reader::{LogReader, pod_template};
use crate::why::gather::problem::Problem;
use api::network_policy::builder::{LocalPod, PolicyInputs, policy_table};
use api::network_policy::table::{self, DNS_PORT, Protocol};
use api::network_policy::{self, Direction};
use api::pod_range::Cidr;
use api::selector::LabelSelector;
use api::typed::core_v1::{Namespace, Pod, Service, ServicePort};
use api::typed::networking_v1::NetworkPolicy;
use core::net::{IpAddr, Ipv4Addr};
use model::ip_family::IpFamily;
use model::object::Object;
use model::object::key::Key;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Stands for the address of a pod that has none yet.
const NO_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 244, 255, 254));

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Connection {
    /// A workload or a pod.
    pub(crate) client: Key,
    /// `None` for the name server.
    pub(crate) service: Option<Key>,
    /// `None` for any port of the Service.
    pub(crate) port: Option<i64>,
}

/// The ready pods that a Service selects.
pub(crate) fn backends(log: LogReader<'_>, service: &Key) -> Vec<Arc<Object>> {
    let labels = log.get(service).map(|it| log.decode_at(&it, &Service::FIELD.spec().selector()));
    let labels = labels.filter(|it| it.as_object().is_some_and(|all| !all.is_empty()));
    let Some(labels) = labels else { return Vec::new() };
    let mut pods = log.selected_pods(&service.namespace, &LabelSelector::of_map(&labels));
    pods.retain(|pod| log.is_ready(pod));
    pods
}

/// The policies that limit a pod's connections in one direction.
pub(crate) fn isolating_policies(
    log: LogReader<'_>,
    pod: &Value,
    direction: Direction,
) -> Vec<Key> {
    let metadata = Pod::new(pod).metadata();
    let objects = log.list(NetworkPolicy::RESOURCE, Some(metadata.namespace()));
    let policies =
        network_policy::read(objects.map(|policy| log.decode(policy))).filter(|policy| {
            policy.pods.matches_map(metadata.labels().json())
                && policy.rules.iter().any(|(own, _)| *own == direction)
        });
    policies
        .map(|policy| Key::new(NetworkPolicy::RESOURCE, metadata.namespace(), &policy.name))
        .collect()
}

pub(super) fn examine_lookup(diagnosis: &mut Diagnosis<'_>, client: &Arc<Object>) {
    let from = pod_of(diagnosis.log, client);
    if let Some(policies) = refusal(diagnosis, from, None, &[(Protocol::Udp, DNS_PORT)]) {
        diagnosis.report(&client.key, Problem::Connection, ObjectState::LookupRefused { policies });
    }
}

/// `backend` is a ready pod of the Service.
pub(super) fn examine(
    diagnosis: &mut Diagnosis<'_>,
    client: &Arc<Object>,
    (service, port): (&Object, Option<i64>),
    backend: &Object,
) {
    let log = diagnosis.log;
    let value = log.decode(service);
    let spec = Service::new(&value).spec();
    let to = log.decode(backend);
    let target = |own: ServicePort<'_>| {
        let number = match own.target_port().as_str() {
            Some(name) => network_policy::named_ports(Pod::new(&to))
                .find(|it| it.name() == name)?
                .container_port(),
            None => own.target_port().as_i64().or(own.port()),
        };
        Some((
            Protocol::parse(own.json()["protocol"].as_str().unwrap_or_default())?,
            number?.try_into().ok()?,
        ))
    };
    let wanted = spec.ports().iter().filter(|own| port.is_none() || own.port() == port);
    let targets: Vec<_> = match port.and_then(|port| port.try_into().ok()) {
        Some(port) if spec.cluster_ip() == "None" => vec![(Protocol::Tcp, port)],
        _ => wanted.take(WHY_REFERENCES_MAX).filter_map(target).collect(),
    };

    if let Some((_, number)) = targets.first() {
        if let Some(policies) = refusal(diagnosis, pod_of(log, client), Some(to), &targets) {
            let state = ObjectState::ConnectionRefused {
                backend: backend.key.clone(),
                port: *number,
                policies,
            };
            diagnosis.report(&client.key, Problem::Connection, state);
        }
    } else if let Some(port) = port {
        diagnosis.report(&service.key, Problem::Connection, ObjectState::NoPort(port.to_string()));
    }
}

/// The newest pod of a workload, or else its template.
fn pod_of(log: LogReader<'_>, client: &Arc<Object>) -> Value {
    let pods = log.pods_of(client).into_iter().filter(|pod| pod.facet.deleting.is_none());
    let object = pods.max_by_key(|pod| pod.created).unwrap_or_else(|| client.clone());
    let value = log.decode(&object);
    let mut pod = Some(pod_template(log.past.kinds, &object.key, &value))
        .filter(|it| it.is_object())
        .unwrap_or(&value)
        .clone();
    Pod::FIELD.metadata().namespace().set(&mut pod, &*client.key.namespace);
    pod
}

/// Returns the policies at both ends, if they allow none of these ports.
fn refusal(
    diagnosis: &mut Diagnosis<'_>,
    from: Value,
    to: Option<Value>,
    ports: &[(Protocol, u16)],
) -> Option<Vec<Key>> {
    let log = diagnosis.log;
    let mut policies = BTreeSet::from_iter(isolating_policies(log, &from, Direction::Egress));
    policies.extend(to.iter().flat_map(|to| isolating_policies(log, to, Direction::Ingress)));
    if policies.is_empty()
        || to.iter().chain([&from]).any(|pod| Pod::new(pod).spec().host_network())
    {
        return None;
    }
    let local = |pod: Value| LocalPod {
        address: Pod::new(&pod).status().pod_ip().parse().unwrap_or(NO_ADDRESS),
        object: pod.into(),
    };
    let local_pods: Vec<_> = [from].into_iter().chain(to).map(local).collect();
    let from = local_pods[0].address;
    let range = Cidr::around(from, IpFamily::of(from).bits() - 8);
    let to = local_pods.get(1).map_or(range.gateway(), |pod| pod.address);

    let mut namespaces = vec![Key::new(Namespace::RESOURCE, "", "kube-system")];
    for pod in &local_pods {
        let key = Key::new(Namespace::RESOURCE, "", Pod::new(&pod.object).metadata().namespace());
        diagnosis.relate(key.clone(), Relation::Used);
        namespaces.push(key);
    }
    // A connection shows the result to the tenant anyway, so all labels count.
    let decode = |key| log.past.present.get_key(key).map(|it| Arc::new(log.decode(it)));
    let (table, _) = policy_table(&PolicyInputs {
        pod_range: Some(range.into()),
        policies: policies.iter().filter_map(decode).collect(),
        local_pods,
        peer_pods: Vec::new(),
        peer_namespaces: namespaces.iter().filter_map(decode).collect(),
    });
    let is_open = ports
        .iter()
        .any(|&(protocol, port)| table.allows(table::Connection { from, to, protocol, port }));
    (!is_open).then(|| policies.into_iter().collect())
}
