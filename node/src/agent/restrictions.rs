//! Collects what a node without isolation must know in order to refuse a pod: its namespace's Pod
//! Security level, its NetworkPolicies, and its approval. `pod::plain_process` has the rules.
use super::context::NodeContext;
use super::object_cache::{ObjectCache, ObjectKey};
use super::pod_state::PodState;
use crate::pod::plain_process::{self, ProcessContext};
use crate::pod::spec::Pod;
use api::admission::approval::is_approved;
use api::admission::pod_security::ENFORCE;
use api::kinds::core::pod::references;
use api::kinds::core::service_account::ROOT_CA;
use api::network_policy;
use api::typed::AnyObject;
use api::typed::core_v1::{ConfigMap, Namespace, Secret};
use api::typed::networking_v1::NetworkPolicy;

/// Returns `None` on a node that runs containers.
pub(super) fn process_context(state: &PodState, context: &NodeContext) -> Option<ProcessContext> {
    let NodeContext { runtime, cache, .. } = context;
    if !runtime.plain_processes {
        return None;
    }
    // A member sends a pod's Namespace before the pod.
    let namespace = cache.get(&ObjectKey::new(Namespace::RESOURCE, "", &state.namespace));
    let labels = namespace.map(|namespace| AnyObject::new(namespace).metadata().labels());
    let level = labels.and_then(|labels| labels.get(ENFORCE));
    Some(ProcessContext {
        security_level: level.filter(|level| *level != "privileged").map(str::to_owned),
        fixed_user: runtime.fixed_user,
        unapproved: if runtime.needs_approval { first_unapproved(state, cache) } else { None },
    })
}

/// Returns why the files of the pod's volumes must not be written now.
pub(super) fn volume_refusal(state: &PodState, pod: &Pod, context: &NodeContext) -> Option<String> {
    let process = process_context(state, context)?;
    plain_process::volume_refusal(pod, &process, may_run(state))
}

/// Returns why the pod must not run, if a NetworkPolicy selects it on a node without a filter.
pub(super) fn unenforced_policy(state: &PodState, context: &NodeContext) -> Option<String> {
    if !lacks_packet_filter(context) {
        return None;
    }
    // Policies do not apply to a pod that has asked for the machine's network.
    state.pod.as_ref().ok().filter(|pod| !pod.spec.host_network)?;
    let labels = AnyObject::new(context.cache.get(&state.key())?).metadata().labels().json();

    let objects = context.cache.list_shared(NetworkPolicy::RESOURCE, Some(&state.namespace));
    let mut policies = network_policy::read(objects);
    policies.any(|policy| policy.pods.matches_map(labels)).then(|| {
        let cause = match context.runtime.plain_processes {
            true => "runs pods as plain processes",
            false => "has an agent without root",
        };
        format!(
            "this node {cause}, so it cannot apply the NetworkPolicy that selects the pod; remove \
             the policy, or use a node that runs containers as root"
        )
    })
}

/// Whether real programs run here, and the agent cannot filter their packets.
pub(super) fn lacks_packet_filter(context: &NodeContext) -> bool {
    let runtime = &context.runtime;
    let is_unmanaged = runtime.pod_network && context.interfaces.network.is_none();
    !runtime.hollow && (runtime.plain_processes || is_unmanaged)
}

/// Whether a container of the pod runs, or is about to.
pub(super) fn may_run(state: &PodState) -> bool {
    state.observed.running().next().is_some() || state.observed.is_starting_a_container()
}

/// Names the pod or the first of its ConfigMaps and Secrets that no administrator has approved.
fn first_unapproved(state: &PodState, cache: &ObjectCache) -> Option<String> {
    let Some(pod) = cache.get(&state.key()).filter(|pod| is_approved(pod)) else {
        return Some(format!("pod/{}", state.name));
    };
    // A controller keeps the CA's ConfigMap, which every pod reads.
    let config_maps = references::config_maps(pod).filter(|name| *name != ROOT_CA);
    let config_maps = config_maps.map(|name| (ConfigMap::RESOURCE, "configmap", name));
    let secrets = references::secrets(pod).map(|name| (Secret::RESOURCE, "secret", name));
    config_maps.chain(secrets).find_map(|(resource, kind, name)| {
        // A missing object gives the pod no content.
        let object = cache.get(&ObjectKey::new(resource, &state.namespace, name))?;
        (!is_approved(object)).then(|| format!("{kind}/{name}"))
    })
}
