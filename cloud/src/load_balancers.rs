//! Compares the Services of type LoadBalancer with the provider's load balancers. Pure.
//!
//! A late call of a former leader may change, create or delete a load balancer. The next list shows
//! that, and it is corrected.
use crate::calls::Call;
use crate::limits::CLOUD_ITEMS_MAX;
use crate::messages::{LoadBalancer, LoadBalancerSpec, Port, Target};
use crate::provider::CloudError;
use api::event_recorder::KubernetesEvent;
use api::kinds::core::service::guards;
use api::typed::core_v1::{Service, ServicePort};
use api::validation::names;
use controllers::cloud::load_balancer::{asks_for_one, is_claimed, release};
use controllers::framework::events;
use controllers::framework::writes::replace;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use store::context::Context;

/// The reporting component of the Events about load balancers, as in Kubernetes.
pub const COMPONENT: &str = "service-controller";

/// A Service that has or needs a load balancer, decoded once for each change.
struct KnownService {
    object: Arc<Object>,
    is_claimed: bool,
    /// Without targets and digest. `None` if the Service no longer asks for a load balancer.
    spec: Option<LoadBalancerSpec>,
    ingress: Vec<Value>,
}

/// The Services, and what the provider has said about their load balancers. Keys are uids.
#[derive(Default)]
pub struct LoadBalancers {
    services: BTreeMap<String, KnownService>,
    existing: BTreeMap<String, LoadBalancer>,
    has_listed: bool,
    /// The Services whose load balancer this leader has deleted, and has not wanted since.
    deleted: BTreeSet<String>,
}

/// Checks that the reply is about this request, and that a Service can store its addresses.
pub fn check(found: &LoadBalancer, spec: &LoadBalancerSpec) -> Result<(), CloudError> {
    let problem = if (&found.service_uid, &found.digest) != (&spec.service_uid, &spec.digest) {
        "it must repeat the Service's uid and the digest"
    } else if ingress(found).is_none() {
        "it must have at most 64 addresses, each an IP address or a host name"
    } else {
        return Ok(());
    };
    Err(CloudError::Failed(format!("the load balancer is invalid: {problem}")))
}

/// The entries for the Service's status. With `ipMode: VIP`, every node would intercept the traffic
/// to whatever address the provider names.
fn ingress(found: &LoadBalancer) -> Option<Vec<Value>> {
    let entry = |address: &String| match address.parse::<IpAddr>() {
        Ok(ip) => Some(json!({"ip": ip.to_string(), "ipMode": "Proxy"})),
        Err(_) => names::subdomain(address).is_empty().then(|| json!({"hostname": address})),
    };
    (found.addresses.len() <= CLOUD_ITEMS_MAX)
        .then(|| found.addresses.iter().map(entry).collect())?
}

fn spec_of(object: &Object, service: Service<'_>) -> LoadBalancerSpec {
    let number = |port: Option<i64>| port.and_then(|port| port.try_into().ok()).unwrap_or(0);
    let port = |port: ServicePort<'_>| Port {
        protocol: port.protocol().to_string(),
        port: number(port.port()),
        node_port: number(port.node_port()),
    };
    LoadBalancerSpec {
        service_uid: object.uid.to_string(),
        service_name: format!("{}/{}", object.key.namespace, object.key.name),
        ports: service.spec().ports().iter().map(port).collect(),
        health_check_port: number(service.spec().health_check_node_port()),
        source_ranges: guards::source_ranges(service).into_iter().map(str::to_owned).collect(),
        ..LoadBalancerSpec::default()
    }
}

impl LoadBalancers {
    /// Takes note of a changed Service. Returns whether it concerns a load balancer.
    pub fn set_service(&mut self, old: Option<&Object>, new: Option<&Arc<Object>>) -> bool {
        let removed = old.and_then(|old| self.services.remove(&old.uid.to_string()));
        let Some(object) = new.filter(|new| is_claimed(new) || asks_for_one(new)) else {
            return removed.is_some();
        };
        let value = object.value();
        let service = Service::new(&value);
        let known = KnownService {
            object: object.clone(),
            is_claimed: is_claimed(object),
            spec: asks_for_one(object).then(|| spec_of(object, service)),
            ingress: service.status().load_balancer().ingress().as_slice().to_vec(),
        };
        self.services.insert(object.uid.to_string(), known);
        true
    }

    pub fn listed(&mut self, list: Vec<LoadBalancer>) {
        let earlier = std::mem::take(&mut self.existing);
        self.existing = list.into_iter().map(|found| (found.service_uid.clone(), found)).collect();
        for (uid, found) in earlier {
            if !self.existing.contains_key(&uid) && injected(Bug::LostLoadBalancerNotNoticed) {
                self.existing.insert(uid, found);
            }
        }
        self.has_listed = true;
    }

    pub fn ensured(&mut self, found: LoadBalancer) {
        self.existing.insert(found.service_uid.clone(), found);
    }

    pub fn deleted(&mut self, uid: String) {
        self.existing.remove(&uid);
        self.deleted.insert(uid);
    }

    /// Releases all Services, because the provider has no load balancers.
    pub fn release_all(&self, writes: &mut Decision) {
        for service in self.services.values().filter(|service| service.is_claimed) {
            writes
                .push(Vec::from_iter(release(&service.object)), "the cloud has no load balancers");
        }
    }

    /// Adds the writes of the Services' addresses, and the calls that make the load balancers
    /// match. `targets` is `None` while the part `load-balancer` is off.
    pub fn plan(
        &mut self,
        context: Context<'_>,
        targets: Option<&[Target]>,
        calls: &mut Vec<Call>,
        writes: &mut Decision,
    ) {
        let is_wanted = |service: &KnownService| service.spec.is_some() && targets.is_some();
        self.deleted.retain(|uid| self.services.get(uid).is_some_and(|one| !is_wanted(one)));
        let targets = targets.unwrap_or_default().to_vec();
        let shared = LoadBalancerSpec { targets, ..LoadBalancerSpec::default() };
        let targets_hash = if injected(Bug::LoadBalancerTargetsKept) {
            blake3::hash(&[])
        } else {
            blake3::hash(&shared.encode_to_vec())
        };
        let shared: Arc<[Target]> = shared.targets.into();

        for (uid, service) in self.services.iter().filter(|(_, service)| service.is_claimed) {
            let key = service.object.key.clone();
            let Some(spec) = service.spec.as_ref().filter(|_| is_wanted(service)) else {
                if self.deleted.contains(uid) {
                    let note = "the load balancer is deleted";
                    writes.push(Vec::from_iter(release(&service.object)), note);
                } else {
                    calls.push(Call::DeleteLoadBalancer { service: Some(key), uid: uid.clone() });
                }
                continue;
            };
            let hash = blake3::keyed_hash(targets_hash.as_bytes(), &spec.encode_to_vec());
            let digest = hash.to_hex()[..32].to_owned();
            let found = self.existing.get(uid).filter(|found| found.digest == digest);
            match found.and_then(ingress) {
                Some(entries) => write_addresses(context, service, entries, writes),
                // A new leader first looks at what exists.
                None if !self.has_listed && !service.ingress.is_empty() => {
                    model::mark!("load-balancer-waits-for-first-list")
                }
                None => {
                    model::mark!("load-balancer-outdated", if self.existing.contains_key(uid));
                    model::mark!(
                        "load-balancer-vanished",
                        if !self.existing.contains_key(uid) && !service.ingress.is_empty()
                    );
                    let spec = Arc::new(LoadBalancerSpec { digest, ..spec.clone() });
                    calls.push(Call::EnsureLoadBalancer {
                        service: key,
                        spec,
                        targets: shared.clone(),
                    });
                }
            }
        }

        let is_left = |uid: &&String| {
            self.services.get(*uid).is_none_or(|one| !one.is_claimed && !is_wanted(one))
                && !injected(Bug::LeftLoadBalancersKept)
        };
        for uid in self.existing.keys().filter(is_left) {
            model::mark!("load-balancer-outlived-its-service");
            calls.push(Call::DeleteLoadBalancer { service: None, uid: uid.clone() });
        }
    }
}

fn write_addresses(
    Context { view, now, .. }: Context<'_>,
    service: &KnownService,
    entries: Vec<Value>,
    writes: &mut Decision,
) {
    if service.ingress == entries {
        return;
    }
    let mut value = service.object.value();
    let message = "Ensured load balancer";
    let reason = "EnsuredLoadBalancer";
    let event = KubernetesEvent { component: COMPONENT, warning: false, reason, message };
    let event = events::write(view, &value, event, now).filter(|_| !entries.is_empty());
    Service::FIELD.status().load_balancer().ingress().set_items(&mut value, entries);
    match replace(&service.object, &value) {
        Ok(write) => writes.push(write.into_iter().chain(event).collect(), message),
        Err(error) => writes.push(Vec::from_iter(error.warning(view, now)), error.to_string()),
    }
}
