//! The rules for a Service and an Ingress.
use crate::limits::WHY_REFERENCES_MAX;
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::{Advice, ObjectState};
use crate::why::gather::log_reader::{WORKLOADS, pod_template};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::connection;
use api::kinds::networking::ingress::class::ServedClasses;
use api::kinds::networking::ingress::route_table;
use api::network_policy::{self, Direction, PolicyRule, Port, PortNumber};
use api::selector::LabelSelector;
use api::typed::ServiceType;
use api::typed::apps_v1::Deployment;
use api::typed::core_v1::{Endpoints, Pod, PodTemplateSpec, Secret, Service, ServicePort};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::{Ingress, IngressClass, IngressServiceBackend, NetworkPolicy};
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

pub(super) fn examine_service(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    let service = Service::new(&value);
    let spec = Service::new(&value).spec();
    if spec.r#type() == ServiceType::ExternalName {
        diagnosis.state(key, ObjectState::Alias(spec.external_name().into()));
        return Vec::new();
    }
    if spec.selector().is_empty() {
        examine_manual_endpoints(diagnosis, key);
        return Vec::new();
    }

    let selector = LabelSelector::of_map(spec.selector().json());
    let selected = log.selected_pods(&key.namespace, &selector).into_iter();
    let (ready, unready): (Vec<_>, Vec<_>) = selected.partition(|pod| log.is_ready(pod));
    let labels =
        Vec::from_iter(spec.selector().iter().map(|(name, text)| format!("{name}={text}")));

    if let Some(pod) = ready.first() {
        diagnosis.state(key, ObjectState::Selects(ready.len()));
        check_workloads(diagnosis, key, service, &ready);
        check_policies(diagnosis, service, pod);
        if spec.r#type() == ServiceType::LoadBalancer
            && service.status().load_balancer().ingress().is_empty()
        {
            let message = diagnosis.quote(&log.newest_warning(object, &[]).unwrap_or_default());
            diagnosis.report_wait(key, Problem::Other, ObjectState::NoExternalAddress(message));
        }
    } else if unready.is_empty() {
        diagnosis.report(key, Problem::Routing, ObjectState::NoPodWith(labels));
        diagnosis.advise(Advice::CorrectSelector(key.clone()));
        return workloads_with_labels(diagnosis, &key.namespace, &selector);
    } else {
        diagnosis.report_wait(key, Problem::Other, ObjectState::NoReadyPodWith(labels));
    }

    let pods = if ready.is_empty() { unready } else { ready };
    let mut owners: Vec<_> =
        pods.iter().take(WHY_REFERENCES_MAX).map(|pod| log.top_owner(pod)).collect();
    owners.dedup_by_key(|owner| owner.uid);
    // A problem of the Service itself is not hidden by one of a single pod.
    if diagnosis.problem == Some(Problem::Routing) {
        for owner in owners.drain(..) {
            diagnosis.relate(owner.key.clone(), Relation::Used);
        }
    }
    owners
}

pub(super) fn examine_ingress(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    let spec = Ingress::new(&value).spec();
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let backends = paths.map(|path| path.backend()).chain([spec.default_backend()]);
    let backends = backends.filter_map(|backend| backend.service().present());
    let backends: Vec<_> = backends.take(WHY_REFERENCES_MAX).collect();

    let mut names: Vec<_> = backends.iter().map(|backend| backend.name()).collect();
    names.sort_unstable();
    names.dedup();
    diagnosis.state(key, ObjectState::RoutesTo(names.iter().copied().map(String::from).collect()));

    let class = Key::new(IngressClass::RESOURCE, "", spec.ingress_class_name());
    let secrets = spec.tls().iter().take(WHY_REFERENCES_MAX);
    let secrets = secrets.map(|tls| Key::new(Secret::RESOURCE, &key.namespace, tls.secret_name()));
    for needed in secrets.chain([class]).filter(|needed| !needed.name.is_empty()) {
        diagnosis.require(needed, Problem::Routing);
    }

    let service = |name: &&str| Key::new(Service::RESOURCE, &key.namespace, name);
    let services = names.iter().map(service);
    let services: Vec<_> =
        services.filter_map(|key| diagnosis.require(key, Problem::Routing)).collect();
    for service in &services {
        let value = log.decode(service);
        let mut own = backends.iter().filter(|backend| backend.name() == &*service.key.name);
        if let Some(port) = own.find_map(|backend| unknown_port(Service::new(&value), *backend)) {
            diagnosis.report(&service.key, Problem::Routing, ObjectState::NoPort(port));
        }
    }
    let proxy = log.get(&Key::new(
        Deployment::RESOURCE,
        route_table::PROXY_NAMESPACE,
        route_table::PROXY_NAME,
    ));
    if let Some(proxy) = proxy
        && diagnosis.problem.is_none()
        && ServedClasses::of(log.past.present).serves_stored(object)
    {
        // Without a proxy, no request reaches the Services, whatever their state is.
        let front = Key::new(Service::RESOURCE, &proxy.key.namespace, &proxy.key.name);
        if connection::backends(log, &front).is_empty() {
            return [proxy].into_iter().chain(services).collect();
        }
        for service in &services {
            if let Some(pod) = connection::backends(log, &service.key).first() {
                connection::examine(diagnosis, &proxy, (service, None), pod);
            }
        }
    } else if diagnosis.problem.is_some() {
        diagnosis.advise(Advice::CorrectIngress(key.clone()));
    }
    if diagnosis.problem.is_some() { Vec::new() } else { services }
}

fn unknown_port(service: Service<'_>, backend: IngressServiceBackend<'_>) -> Option<String> {
    let name = backend.port().name();
    let number = backend.port().number();
    let is_wanted = |port: ServicePort<'_>| match name {
        "" => port.port() == number,
        _ => port.name() == name,
    };
    let spec = service.spec();
    let is_known = spec.r#type() == ServiceType::ExternalName || spec.ports().iter().any(is_wanted);
    let port = if name.is_empty() { number.unwrap_or(0).to_string() } else { name.into() };
    (!is_known).then_some(port)
}

fn examine_manual_endpoints(diagnosis: &mut Diagnosis<'_>, key: &Key) {
    let log = diagnosis.log;
    diagnosis.relate(Key::new(Endpoints::RESOURCE, &key.namespace, &key.name), Relation::Used);
    let slices = log.list(EndpointSlice::RESOURCE, Some(&key.namespace));
    let mut endpoints = 0;
    for slice in
        slices.filter(|one| one.facet.label("kubernetes.io/service-name") == Some(&key.name))
    {
        diagnosis.relate(slice.key.clone(), Relation::Used);
        endpoints += EndpointSlice::new(&log.decode(slice)).endpoints().len();
    }
    match endpoints {
        0 => diagnosis.report(key, Problem::Routing, ObjectState::ManualEndpoints(0)),
        _ => diagnosis.state(key, ObjectState::ManualEndpoints(endpoints)),
    }
}

/// Checks the ports of one pod of each selected workload. Several workloads may be wanted, as for a
/// canary, or one may have the labels by mistake, so the answer names them.
fn check_workloads(
    diagnosis: &mut Diagnosis<'_>,
    key: &Key,
    service: Service<'_>,
    ready: &[Arc<Object>],
) {
    let log = diagnosis.log;
    let mut pods: Vec<_> = ready.iter().collect();
    pods.dedup_by(|pod, other| pod.facet.owners == other.facet.owners);
    let mut workloads = std::collections::BTreeSet::new();
    for pod in pods.into_iter().take(WHY_REFERENCES_MAX) {
        let is_new = workloads.insert(log.workload_of(pod).key.clone());
        if is_new && diagnosis.problem.is_none() {
            check_ports(diagnosis, key, service, pod);
        }
    }
    if workloads.len() > 1 {
        diagnosis.state(key, ObjectState::DividesAmong(workloads.into_iter().collect()));
    }
}

/// Reports a target port that the pod does not declare. A pod need not declare a port number, but
/// one that declares any usually declares all.
fn check_ports(diagnosis: &mut Diagnosis<'_>, key: &Key, service: Service<'_>, pod: &Object) {
    let value = diagnosis.log.decode(pod);
    let spec = Pod::new(&value).spec();
    let containers = spec.containers().iter().chain(spec.init_containers());
    let declared: Vec<_> =
        containers.flat_map(|one| one.ports()).take(WHY_REFERENCES_MAX).collect();

    for port in service.spec().ports().iter().take(WHY_REFERENCES_MAX) {
        let target = port.target_port();
        let number = target.as_i64().or(port.port());
        let state = match target.as_str() {
            Some(name) if declared.iter().all(|port| port.name() != name) => {
                ObjectState::UnknownPortName { name: name.into(), pod: pod.key.clone() }
            }
            None if !declared.is_empty()
                && declared.iter().all(|port| port.container_port() != number) =>
            {
                let declared = declared.iter().filter_map(|port| port.container_port()).collect();
                ObjectState::UndeclaredPort {
                    number: number.unwrap_or(0),
                    pod: pod.key.clone(),
                    declared,
                }
            }
            _ => continue,
        };
        diagnosis.report(key, Problem::Routing, state);
        return diagnosis.advise(Advice::CorrectPort(key.clone()));
    }
}

/// Names the NetworkPolicies that limit the connections to `pod`, and reports a closed target port.
fn check_policies(diagnosis: &mut Diagnosis<'_>, service: Service<'_>, pod: &Object) {
    let log = diagnosis.log;
    let namespace = &*pod.key.namespace;
    let policies = log.list(NetworkPolicy::RESOURCE, Some(namespace));
    let policies = network_policy::read(policies.map(|policy| log.decode(policy)));
    let mut limiting: Vec<(Key, Vec<PolicyRule>)> = Vec::new();
    for policy in policies.filter(|policy| policy.pods.matches(&pod.facet)) {
        let key = Key::new(NetworkPolicy::RESOURCE, namespace, &policy.name);
        let ingress = policy.rules.into_iter().find(|(way, _)| *way == Direction::Ingress);
        limiting.extend(ingress.map(|(_, rules)| (key, rules)));
    }
    let with_rules = limiting.iter().find(|(_, rules)| !rules.is_empty());
    let Some((shown, _)) = with_rules.or(limiting.first()) else { return };

    let value = log.decode(pod);
    let rules: Vec<&PolicyRule> = limiting.iter().flat_map(|(_, rules)| rules).collect();
    let mut ports = service.spec().ports().iter().take(WHY_REFERENCES_MAX);
    let closed = ports.find_map(|port| closed_port(port, Pod::new(&value), &rules));
    for (key, _) in limiting.iter().take(WHY_REFERENCES_MAX) {
        diagnosis.relate(key.clone(), Relation::Used);
    }

    let pod = pod.key.clone();
    if rules.is_empty() {
        diagnosis.report(shown, Problem::Routing, ObjectState::AdmitsNothing(pod));
        diagnosis.advise(Advice::DeletePolicy(shown.clone()));
    } else if let Some(port) = closed {
        diagnosis.report(shown, Problem::Routing, ObjectState::ClosesPort { pod, port });
        diagnosis.advise(Advice::AdmitPort(shown.clone()));
    } else {
        diagnosis.state(shown, ObjectState::AdmitsSome(pod));
    }
}

/// Returns the number of the target port if no rule admits it, from any peer.
fn closed_port(port: ServicePort<'_>, pod: Pod<'_>, rules: &[&PolicyRule]) -> Option<i64> {
    let number_of = |name: &str| {
        let mut declared = network_policy::named_ports(pod);
        declared.find(|one| one.name() == name).and_then(|one| one.container_port())
    };
    let target = port.target_port();
    let number = match target.as_str() {
        Some(name) => number_of(name)?,
        None => target.as_i64().or(port.port())?,
    };
    let protocol = port.json()["protocol"].as_str().unwrap_or("TCP");

    let admits = |allowed: &Port| {
        allowed.protocol == protocol
            && match &allowed.number {
                PortNumber::Range(first, last) => {
                    (i64::from(*first)..=i64::from(*last)).contains(&number)
                }
                PortNumber::Named(name) => number_of(name) == Some(number),
            }
    };
    let is_open = rules.iter().any(|rule| rule.ports.is_empty() || rule.ports.iter().any(admits));
    (!is_open).then_some(number)
}

/// Returns the workloads whose pods `selector` would match.
fn workloads_with_labels(
    diagnosis: &Diagnosis<'_>,
    namespace: &str,
    selector: &LabelSelector,
) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let all = WORKLOADS.iter().flat_map(|resource| log.list(resource, Some(namespace)));
    let matching =
        all.filter(|workload| workload.facet.controller().is_none()).filter(|workload| {
            let value = log.decode(workload);
            let template = pod_template(log.past.kinds, &workload.key, &value);
            selector.matches_map(PodTemplateSpec::new(template).metadata().labels().json())
        });
    matching.cloned().collect()
}
