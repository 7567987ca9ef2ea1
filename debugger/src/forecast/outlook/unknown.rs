//! Names the consequences of a change that only a running program could show. Each text completes
//! the words "Not known:". Each function gets the real cluster and its changed copy.
//!
//! Such changes include a new value in a ConfigMap, rights that a ServiceAccount loses, and another
//! `targetPort` of a Service whose pods declare no ports. A forecast also lists a webhook or a
//! policy that its manifest adds or changes as not known.
use super::affected;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::runs::Reading;
use crate::why::gather::{inputs, rules};
use crate::why::render::words;
use crate::why::render::words::enumerate;
use api::admission::configuration::RESOURCES as ADMISSION;
use api::rbac::rule::{Rule, missing};
use api::rbac::{CLUSTER_ROLE_BINDINGS, CLUSTER_ROLES, ROLE_BINDINGS, ROLES};
use api::typed::core_v1::{ConfigMap, Pod, Secret, Service, ServiceAccount};
use api::typed::networking_v1::Ingress;
use api::typed::rbac_v1::{ClusterRole, RoleBinding};
use model::object::Object;
use model::object::key::Key;
use std::collections::BTreeSet;

/// Such as `deployment/web`, or `deployment/web in shop` outside the namespace `home`.
pub(super) fn placed_name(log: LogReader<'_>, key: &Key, home: &str) -> String {
    let name = log.name(key);
    if ["", home].contains(&&*key.namespace) {
        name
    } else {
        format!("{name} in {}", key.namespace)
    }
}

/// The changed entries of ConfigMaps and Secrets that a workload would read.
pub(super) fn of_inputs(
    [real, copy]: [LogReader<'_>; 2],
    key: &Key,
    changed: &BTreeSet<Key>,
    home: &str,
) -> Option<String> {
    let workload = copy.get(key)?;
    let names: Vec<String> = match affected::newest_pod(copy, &workload) {
        // The forecast has already named the untried inputs of a pod that it has started.
        Some(pod) if real.get(&pod.key).is_none_or(|old| old.uid != pod.uid) => return None,
        Some(pod) => {
            let [old, new] = [real, copy].map(|log| Reading::at(&pod, log.revision));
            let differences = inputs::differences(copy, &old, &new, None);
            differences.iter().map(|input| words::changed_input(copy, input)).collect()
        }
        None => affected::references(copy, &workload)
            .intersection(changed)
            .filter(|input| [ConfigMap::RESOURCE, Secret::RESOURCE].contains(&&*input.resource))
            .map(|input| copy.name(input))
            .collect(),
    };
    if names.is_empty() {
        return None;
    }
    let name = placed_name(copy, key, home);
    Some(format!("whether {name} works once it reads the change of {}", enumerate(names)))
}

/// What is not known about one changed object.
pub(super) fn of_object([real, copy]: [LogReader<'_>; 2], key: &Key, home: &str) -> Option<String> {
    let name = placed_name(copy, key, home);
    let remains = copy.get(key).is_some_and(|object| object.facet.deleting.is_none());
    let is_deleted = !remains && real.get(key).is_some();
    match &*key.resource {
        Service::RESOURCE if is_deleted => {
            Some(format!("which clients call {name} without naming it in their configuration"))
        }
        Service::RESOURCE => of_target_ports([real, copy], key, home),
        Ingress::RESOURCE if real.get(key).is_some() => {
            Some(format!("which clients rely on the present hosts and paths of {name}"))
        }
        ServiceAccount::RESOURCE if remains && real.get(key).is_some() => {
            Some(format!("whether the next pods of {name} work with its tokens and pull secrets"))
        }
        resource if remains && ADMISSION.contains(&resource) => {
            Some(format!("whether {name} refuses or changes the next pods that it matches"))
        }
        _ => None,
    }
}

/// The workloads whose ServiceAccount would get fewer rights from a binding.
pub(super) fn of_rights(
    [real, copy]: [LogReader<'_>; 2],
    changed: &BTreeSet<Key>,
    home: &str,
) -> Vec<String> {
    let mut texts = Vec::new();
    for binding in bindings(real, changed).iter().filter_map(|key| real.get(key)) {
        let mut losers = subjects(real, &binding);
        if let Some(kept) = copy.get(&binding.key) {
            let lost = missing(&granted(copy, &kept), &granted(real, &binding));
            // While the role keeps its rules, only a removed subject loses them.
            if lost.is_some_and(|rules| rules.is_empty()) {
                losers = &losers - &subjects(copy, &kept);
            }
        }

        let source = placed_name(real, &binding.key, home);
        for workload in losers.iter().flat_map(|subject| workloads_of(copy, subject)) {
            let name = placed_name(copy, &workload, home);
            texts.push(format!(
                "whether {name} needs the rights that {source} would no longer grant"
            ));
        }
    }
    texts
}

/// The rule for a Service checks a port number only against a pod that declares its ports.
fn of_target_ports([real, copy]: [LogReader<'_>; 2], key: &Key, home: &str) -> Option<String> {
    let added = &target_ports(copy, key)? - &target_ports(real, key)?;
    if added.is_empty() {
        return None;
    }
    let pod = rules::backends(copy, key).into_iter().find(|pod| {
        let value = copy.decode(pod);
        Pod::new(&value).spec().containers().iter().all(|container| container.ports().is_empty())
    })?;
    Some(format!(
        "whether {} listens on port {}, to which {} would send: its pods declare no ports",
        placed_name(copy, &copy.workload_of(&pod).key, home),
        enumerate(added.iter().map(i64::to_string)),
        copy.name(key),
    ))
}

fn target_ports(log: LogReader<'_>, service: &Key) -> Option<BTreeSet<i64>> {
    let value = log.decode(&*log.get(service)?);
    let ports = Service::new(&value).spec().ports().iter();
    Some(ports.filter_map(|port| port.target_port().as_i64()).collect())
}

/// The changed bindings, and those that may refer to a changed role.
fn bindings(real: LogReader<'_>, changed: &BTreeSet<Key>) -> BTreeSet<Key> {
    let mut found = BTreeSet::new();
    let mut scopes = BTreeSet::new();
    for key in changed.iter().filter(|key| real.get(key).is_some()) {
        match &*key.resource {
            ROLE_BINDINGS | CLUSTER_ROLE_BINDINGS => {
                found.insert(key.clone());
            }
            ROLES => {
                scopes.insert((ROLE_BINDINGS, Some(&*key.namespace)));
            }
            CLUSTER_ROLES => scopes.extend([(ROLE_BINDINGS, None), (CLUSTER_ROLE_BINDINGS, None)]),
            _ => {}
        }
    }
    for (resource, namespace) in scopes {
        found.extend(real.list(resource, namespace).map(|binding| binding.key.clone()));
    }
    found
}

/// The rules of a binding's role. A ClusterRoleBinding has the fields of a RoleBinding.
fn granted(log: LogReader<'_>, binding: &Object) -> Vec<Rule> {
    let value = log.decode(binding);
    let reference = RoleBinding::new(&value).role_ref();
    let role = match reference.kind() {
        ClusterRole::KIND => Key::new(CLUSTER_ROLES, "", reference.name()),
        _ => Key::new(ROLES, &binding.key.namespace, reference.name()),
    };
    log.get(&role).iter().flat_map(|role| Rule::all_of(&log.decode(role))).collect()
}

/// The names of a binding's users and groups. A ServiceAccount appears with its user name.
fn subjects(log: LogReader<'_>, binding: &Object) -> BTreeSet<String> {
    let value = log.decode(binding);
    let names = RoleBinding::new(&value).subjects().iter().map(|subject| {
        let name = subject.name();
        match subject.namespace() {
            _ if subject.kind() != ServiceAccount::KIND => name.to_owned(),
            "" => format!("system:serviceaccount:{}:{name}", binding.key.namespace),
            namespace => format!("system:serviceaccount:{namespace}:{name}"),
        }
    });
    names.collect()
}

/// The workloads whose pods act as this user, or as a member of this group.
fn workloads_of(log: LogReader<'_>, subject: &str) -> Vec<Key> {
    let (namespace, account) = match subject.split(':').collect::<Vec<_>>()[..] {
        ["system", "serviceaccount", namespace, name] => (Some(namespace), Some(name)),
        ["system", "serviceaccounts", namespace] => (Some(namespace), None),
        ["system", "serviceaccounts" | "authenticated"] => (None, None),
        _ => return Vec::new(),
    };
    let mut workloads = affected::list(log, namespace);
    if let Some(name) = account {
        workloads.retain(|workload| affected::account(&affected::next_pod(log, workload)) == name);
    }
    workloads.into_iter().map(|workload| workload.key.clone()).collect()
}
