//! Applies the NetworkPolicies of the node's pods, and holds a container back until the rules of
//! its pod are in effect.
//!
//! The rules name addresses, and a pod gets its address with its sandbox. So a new pod first gets
//! its sandbox, then an update writes the rules for that address, and only then do its containers
//! start. Addresses are reused, so each update also records for which pod an address stands.
//!
//! One table has the rules for both addresses of a dual-stack pod, and takes effect as a whole. So
//! the primary address tells whether the pod may start.
//!
//! A starting agent removes the rules of pods that were deleted meanwhile, and then stops these
//! pods.
use super::object_cache::{ObjectCache, ObjectKey};
use super::pod_state::PodState;
use crate::limits::POLICIES_NAMED_MAX;
use crate::network::PodNetwork;
use crate::network::policy::{
    Direction, LocalPod, PolicyFilter, PolicyInputs, PolicyTable, policy_table,
};
use crate::service_proxy::ServiceProxy;
use api::network_policy::{self, PEER_NAMESPACES, PEER_PODS};
use api::parts::network::NetworkSettings;
use api::pod_range::Cidrs;
use api::typed::core_v1::Pod;
use api::typed::networking_v1::NetworkPolicy;
use futures::future::BoxFuture;
use model::injected_bugs::{Bug, injected};
use model::ip_family::IpFamily;
use model::revision::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

const NO_FILTER: &str = "NetworkPolicies select pods of this node, which therefore do not run: \
    the agent does not run as root, or its pods use the machine's network";
const CHECKS_OFF: &str = "pods can evade NetworkPolicies with forged addresses or IPv6, because \
    pod-source-checks is off in the ConfigMap kube-system/parts";
const NO_CHECKS: &str = "CNI plug-ins attach the pods, so forged addresses, IPv6 or a link that \
    bypasses netfilter may evade NetworkPolicies; if the plug-ins enforce policies themselves, set \
    network-policy to off in the ConfigMap kube-system/parts";
const PROXIED: &str = "pods can evade NetworkPolicies through Services, because the userspace \
    proxy connects from the node's address; use another Service proxy";

pub(crate) struct PolicySync {
    /// The cluster's primary family.
    family: IpFamily,
    filter: Option<Arc<dyn PolicyFilter>>,
    /// How pods can evade the rules, whatever the cluster's settings are.
    evasion: Option<&'static str>,
    /// The rules in effect; `None` until an update has succeeded, because the rules of an earlier
    /// agent are unknown.
    applied: Option<AppliedPolicies>,
    /// The last update failed.
    failed: bool,
    /// The uids of the pods that have a container to start after the next update.
    waiting: BTreeSet<String>,
}

/// What an update has put into effect.
pub(crate) struct AppliedPolicies {
    isolated: BTreeSet<(Direction, IpAddr)>,
    /// The uid of the pod for which each local address stands in the rules.
    owners: BTreeMap<IpAddr, String>,
    /// Why the rules differ from the policies, or can be evaded.
    warning: Option<String>,
}

impl PolicySync {
    pub(super) fn new(
        family: IpFamily,
        filter: Option<Arc<dyn PolicyFilter>>,
        network: Option<&dyn PodNetwork>,
        services: &dyn ServiceProxy,
    ) -> Self {
        let evasion = if services.hides_clients() {
            Some(PROXIED)
        } else {
            (!network.is_some_and(PodNetwork::can_check_sources)).then_some(NO_CHECKS)
        };
        Self { family, filter, evasion, applied: None, failed: false, waiting: BTreeSet::new() }
    }

    /// Returns whether a change of a local pod can change the rules.
    pub(super) fn is_active(&self, cache: &ObjectCache) -> bool {
        self.has_rules() || cache.list(NetworkPolicy::RESOURCE).next().is_some()
    }

    pub(super) fn has_rules(&self) -> bool {
        self.applied.as_ref().is_some_and(|applied| !applied.isolated.is_empty())
    }

    /// Takes the inputs from the cache and the pods, and returns the call that applies them. The
    /// call also builds the rules, so that this work does not delay the loop. Its result says which
    /// pods are isolated, which [`Self::may_start`] needs.
    pub(super) fn update<'a>(
        &self,
        cache: &ObjectCache,
        pod_range: Option<Cidrs>,
        pods: impl Iterator<Item = &'a PodState>,
    ) -> BoxFuture<'static, Result<AppliedPolicies, String>> {
        let mut inputs = PolicyInputs {
            pod_range,
            policies: cache.list_shared(NetworkPolicy::RESOURCE, None).collect(),
            local_pods: Vec::new(),
            peer_pods: cache.list_shared(PEER_PODS, None).collect(),
            peer_namespaces: cache.list_shared(PEER_NAMESPACES, None).collect(),
        };

        // Find the pod behind each local address.
        let mut owners = BTreeMap::new();
        let mut closed = Vec::new();
        let pods = match self.filter {
            Some(_) => Vec::from_iter(by_address(pods, self.family)),
            // This node has no packet filter for policies, and all its pods may have the machine's
            // address.
            None => pods.filter_map(|state| Some((address(state, self.family)?, state))).collect(),
        };
        let pods = pods.into_iter().flat_map(|(primary, state)| {
            all_addresses(state, primary, pod_range)
                .into_iter()
                .map(move |address| (address, state))
        });
        for (address, state) in pods {
            owners.insert(address, state.uid.clone());
            match cache.get_shared(&state.key()) {
                Some(object) if !state.deleted => {
                    inputs.local_pods.push(LocalPod { address, object });
                }
                // The pod's object is deleted, and perhaps its policies too. A forced deletion must
                // not free its containers, so each direction that was isolated now allows nothing.
                _ => closed.extend(
                    self.isolation(address, &state.uid).map(|direction| (direction, address)),
                ),
            }
        }

        let settings = NetworkSettings(cache.get(&ObjectKey::parts()));
        // `evasion` says how pods could get around the rules. It only leads to a warning.
        let evasion = self.evasion.or((!settings.checks_pod_sources()).then_some(CHECKS_OFF));

        // If the machine is known to have no rules and needs none, the filter is not called.
        let is_clear = self.applied.is_some() && !self.has_rules() && !self.failed;
        let filter = self.filter.clone();
        Box::pin(async move {
            let (mut table, over_limit) = policy_table(&inputs);
            table.isolated.extend(closed.into_iter().map(|key| (key, Vec::new())));
            match filter {
                None if !table.is_empty() => return Err(NO_FILTER.to_owned()),
                Some(filter) if !(table.is_empty() && is_clear) => {
                    filter.apply(&table).await.map_err(|error| error.to_string())?;
                }
                _ => {}
            }
            let warning = warning(&table, evasion, &over_limit);
            Ok(AppliedPolicies { isolated: table.isolated.into_keys().collect(), owners, warning })
        })
    }

    /// Records the rules that are now in effect, and returns the update's warning.
    pub(super) fn record_success(&mut self, applied: AppliedPolicies) -> Option<String> {
        self.failed = false;
        self.applied.insert(applied).warning.clone()
    }

    pub(super) fn record_failure(&mut self) {
        self.failed = true;
    }

    /// Returns the uids of the pods that [`Self::may_start`] has refused since the last call.
    pub(super) fn take_waiting(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.waiting)
    }

    /// Returns whether the rules isolate the pod as its policies demand, and do not take it for an
    /// earlier pod with its address.
    pub(super) fn may_start(&mut self, state: &PodState, cache: &ObjectCache) -> bool {
        let uses_host = state.pod.as_ref().is_ok_and(|pod| pod.spec.host_network);
        if self.filter.is_none() || uses_host || injected(Bug::PodStartsBeforePolicies) {
            return true;
        }

        let mut required = BTreeSet::new();
        if let Some(pod) = cache.get(&state.key()).map(Pod::new) {
            let objects = cache.list_shared(NetworkPolicy::RESOURCE, Some(&state.namespace));
            for policy in network_policy::read(objects) {
                if policy.pods.matches_map(pod.metadata().labels().json()) {
                    required.extend(policy.rules.iter().map(|(direction, _)| *direction));
                }
            }
        }

        let address = address(state, self.family);
        let ready = if required.is_empty() {
            let owner = self
                .applied
                .as_ref()
                .zip(address)
                .and_then(|(applied, address)| applied.owners.get(&address));
            !self.has_rules() || owner.is_none_or(|owner| *owner == state.uid)
        } else {
            let isolated =
                address.into_iter().flat_map(|address| self.isolation(address, &state.uid));
            !self.failed && required.is_subset(&isolated.collect())
        };
        if !ready {
            self.waiting.insert(state.uid.clone());
        }
        ready
    }

    /// Returns the directions in which the applied rules isolate this pod at this address.
    fn isolation(&self, address: IpAddr, uid: &str) -> impl Iterator<Item = Direction> {
        [Direction::Ingress, Direction::Egress].into_iter().filter(move |direction| {
            self.applied.as_ref().is_some_and(|applied| {
                applied.owners.get(&address).is_some_and(|owner| owner == uid)
                    && applied.isolated.contains(&(*direction, address))
            })
        })
    }
}

/// Returns the primary address at which the pod's containers may run. Until the first listing of a
/// restarted agent, only the status has it.
pub(super) fn address(state: &PodState, family: IpFamily) -> Option<IpAddr> {
    let pod = state.pod.as_ref().ok().filter(|pod| !pod.spec.host_network && !state.removed)?;
    match &state.observed.sandbox {
        Some(sandbox) if sandbox.ready || state.observed.running().next().is_some() => {
            sandbox.ips.iter().find_map(|address| family.parse_address(address))
        }
        None if !pod.status().phase().is_terminal() => {
            state.address.or_else(|| family.parse_address(pod.status().pod_ip()))
        }
        _ => None,
    }
}

/// Returns `primary`, the result of [`address`], and the pod's address in the other family.
fn all_addresses(state: &PodState, primary: IpAddr, ranges: Option<Cidrs>) -> Vec<IpAddr> {
    let listed: Vec<&str> = match (&state.observed.sandbox, &state.pod) {
        (Some(sandbox), _) => sandbox.ips.iter().map(String::as_str).collect(),
        (None, Ok(pod)) => pod.status().pod_ips().iter().map(|item| item.ip()).collect(),
        (None, Err(_)) => Vec::new(),
    };
    // A text that is no address receives no packets.
    let listed: Vec<IpAddr> = listed.iter().filter_map(|text| text.parse().ok()).collect();
    if listed.contains(&primary) {
        return listed;
    }
    // The state file is newer than the status, and has only the primary address.
    ranges.map_or_else(|| vec![primary], |ranges| ranges.pod_addresses(primary))
}

/// Returns the pod at each address. If two pods seem to have the same address, the one with the
/// newer sandbox has it.
fn by_address<'a>(
    pods: impl Iterator<Item = &'a PodState>,
    family: IpFamily,
) -> BTreeMap<IpAddr, &'a PodState> {
    let mut pods: Vec<&PodState> = pods.collect();
    pods.sort_by_key(|state| {
        state.observed.sandbox.as_ref().map_or(Millis::EPOCH, |sandbox| sandbox.created)
    });
    pods.into_iter().filter_map(|state| Some((address(state, family)?, state))).collect()
}

fn warning(table: &PolicyTable, evasion: Option<&str>, over_limit: &[String]) -> Option<String> {
    if table.is_empty() {
        return None;
    }
    let limits = over_limit.iter().take(POLICIES_NAMED_MAX).map(|policy| {
        format!(
            "the policies of one namespace are too large: from {policy} on, they allow less than \
             they say; use fewer rules and selectors"
        )
    });
    let warnings: Vec<String> = evasion.map(str::to_owned).into_iter().chain(limits).collect();
    (!warnings.is_empty()).then(|| warnings.join("; "))
}
