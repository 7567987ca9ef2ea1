//! Decides how a changed object is connected with a problem.
use crate::why::diagnosis::{Diagnosis, Relation};
use crate::why::inquiry::{WORKLOADS, pod_template};
use crate::why::problem::{LIMIT_RANGES, Problem, is_restriction};
use crate::why::text::mentions;
use api::typed::admissionregistration_v1::{
    MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, MutatingWebhookConfiguration,
};
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{ConfigMap, Event, Namespace, Pod, PodTemplateSpec, ServiceAccount};
use api::typed::node_v1::RuntimeClass;
use api::typed::rbac_v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use api::typed::scheduling_v1::PriorityClass;
use model::object::Object;
use model::object::key::Key;
use std::sync::Arc;

/// The ConfigMaps of `kube-system` that switch and configure parts of Rutter.
const SETTINGS: [&str; 2] = ["parts", "kube-scheduler"];
/// A pod has this annotation if a LimitRange gave it a default.
const LIMIT_RANGER: [&str; 3] = ["metadata", "annotations", "kubernetes.io/limit-ranger"];

/// `None` if a change of `object` cannot have caused the problem. `namespaces` has those of the
/// examined objects; `None` stands for all.
pub(super) fn of(
    diagnosis: &Diagnosis<'_>,
    namespaces: Option<&[&str]>,
    object: &Object,
) -> Option<Relation> {
    let key = &object.key;
    let resource = &*key.resource;
    let known = diagnosis.related.get(key).copied();
    // A controller takes back changes of its objects, or replaces them.
    let is_managed = object.facet.controller().is_some() && known.is_none();
    if is_managed || matches!(resource, Event::RESOURCE | Lease::RESOURCE) {
        return None;
    }
    if known == Some(Relation::Own) {
        return known;
    }

    let home = if resource == Namespace::RESOURCE { &key.name } else { &key.namespace };
    let is_near = namespaces.is_none_or(|namespaces| namespaces.contains(&&**home));
    let problem = diagnosis.problem;
    let is_policy = problem
        .map_or(is_restriction(resource), |it| it.policies().contains(&resource))
        && (is_near || home.is_empty());
    let is_setting = (resource, &**home) == (ConfigMap::RESOURCE, "kube-system")
        && SETTINGS.contains(&&*key.name);
    let is_used = known.is_some() || is_policy || is_setting || shapes_pod(diagnosis, key);
    let names = |text| mentions(text, &key.name) && (is_near || mentions(text, home));
    // Pods of any namespace compete for nodes.
    let competes = matches!(problem, Some(Problem::Scheduling | Problem::Eviction))
        && (resource == Pod::RESOURCE || WORKLOADS.contains(&resource));

    let relation = if is_used && mentions(&diagnosis.evidence, &key.name) {
        Relation::Named
    } else if is_used {
        Relation::Used
    } else if concerns_account(diagnosis, object) {
        if diagnosis.blocked.is_empty() { Relation::Used } else { Relation::Named }
    } else if names(&diagnosis.configuration) || names(&diagnosis.evidence) {
        Relation::Mentioned
    } else if is_near || competes {
        Relation::Neighbour
    } else {
        return None;
    };
    known.max(Some(relation))
}

pub(super) fn failing_pod<'a>(diagnosis: &'a Diagnosis<'_>) -> Option<&'a Arc<Object>> {
    let mut pods = diagnosis.path.iter().filter(|object| &*object.key.resource == Pod::RESOURCE);
    diagnosis.problem.and(pods.next_back())
}

/// Whether admission may have put something from this object into the failing pod.
pub(super) fn shapes_pod(diagnosis: &Diagnosis<'_>, key: &Key) -> bool {
    let Some(pod) = failing_pod(diagnosis) else { return false };
    if !diagnosis.problem.is_some_and(Problem::is_of_pod) {
        return false;
    }
    match &*key.resource {
        LIMIT_RANGES => {
            key.namespace == pod.key.namespace
                && diagnosis.inquiry.decode_at(pod, &LIMIT_RANGER).is_string()
        }
        MutatingAdmissionPolicy::RESOURCE
        | MutatingAdmissionPolicyBinding::RESOURCE
        | MutatingWebhookConfiguration::RESOURCE => true,
        PriorityClass::RESOURCE | RuntimeClass::RESOURCE => {
            diagnosis.related.contains_key(key) && diagnosis.missing.as_ref() != Some(key)
        }
        _ => false,
    }
}

/// Whether the object gives rights to one of the accounts, or runs a finalizer's program as one.
fn concerns_account(diagnosis: &Diagnosis<'_>, object: &Object) -> bool {
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    let accounts = &diagnosis.accounts;
    let account = |namespace: &str, name: &str| Key::new(ServiceAccount::RESOURCE, namespace, name);
    let is_binding_of_account = |binding: &Object| {
        // A ClusterRoleBinding has these fields too.
        let value = inquiry.decode(binding);
        let mut subjects = RoleBinding::new(&value).subjects().iter();
        subjects.any(|subject| accounts.contains(&account(subject.namespace(), subject.name())))
    };

    match &*key.resource {
        _ if accounts.is_empty() => false,
        RoleBinding::RESOURCE | ClusterRoleBinding::RESOURCE => is_binding_of_account(object),
        Role::RESOURCE | ClusterRole::RESOURCE => {
            let everywhere = inquiry.list(ClusterRoleBinding::RESOURCE, None);
            let homes = accounts.iter().map(|account| &*account.namespace);
            let local = homes.flat_map(|home| inquiry.list(RoleBinding::RESOURCE, Some(home)));
            local.chain(everywhere).any(|binding| {
                binding.mentions(&RoleBinding::FIELD.role_ref(), &format!("\"{}\"", key.name))
                    && (key.namespace.is_empty() || key.namespace == binding.key.namespace)
                    && is_binding_of_account(binding)
            })
        }
        resource if WORKLOADS.contains(&resource) && !diagnosis.blocked.is_empty() => {
            accounts.contains(&account_of(diagnosis, object))
        }
        _ => accounts.contains(key),
    }
}

/// The service account as which the pods of a workload run.
pub(super) fn account_of(diagnosis: &Diagnosis<'_>, workload: &Object) -> Key {
    let value = diagnosis.inquiry.decode(workload);
    let template = pod_template(diagnosis.inquiry.past.kinds, &workload.key, &value);
    let name = PodTemplateSpec::new(template).spec().service_account_name();
    let name = if name.is_empty() { "default" } else { name };
    Key::new(ServiceAccount::RESOURCE, &workload.key.namespace, name)
}
