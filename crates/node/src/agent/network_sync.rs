//! Keeps the node's network up to date: Service rules, routes to other nodes, and DNS records. Each part is applied as a whole, one
//! update at a time, and retried with back-off.
use super::object_cache::{ENDPOINT_SLICES, ObjectCache, ObjectKey};
use crate::dns::{ClusterDns, DnsInputs};
use crate::limits::{MAKE_WAIT_FIRST, MAKE_WAIT_MAX, ROUTES_EVERY, ROUTES_SETTLE_MAX, SERVICE_SETTLE};
use crate::network::PodNetwork;
use crate::network::address::Cidr;
use crate::network::routes::{DesiredRoutes, Route, Routes};
use crate::pod::backoff::doubling;
use crate::service_proxy::ServiceProxy;
use futures::future::BoxFuture;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The interfaces that configure the network for all pods of the node.
#[derive(Clone)]
pub(crate) struct NetworkInterfaces {
    pub(crate) network: Option<Arc<dyn PodNetwork>>,
    pub(crate) services: Arc<dyn ServiceProxy>,
    pub(crate) routes: Arc<dyn Routes>,
    pub(crate) names: Arc<dyn ClusterDns>,
}

pub(crate) struct NetworkSync {
    interfaces: NetworkInterfaces,
    host_ip: Option<Ipv4Addr>,
    /// In the order of `NetworkPart::ALL`.
    schedules: [UpdateSchedule; 3],
    /// The pod ranges of other agents on the same host. Service rules depend on these and on no other route.
    ranges_on_host: Vec<Cidr>,
}

impl NetworkSync {
    pub(crate) fn new(interfaces: NetworkInterfaces, host_ip: &str) -> Self {
        Self { interfaces, host_ip: host_ip.parse().ok(), schedules: Default::default(), ranges_on_host: Vec::new() }
    }

    /// Schedules an update after a short delay, so that a burst of changes is applied together.
    pub(crate) fn schedule(&mut self, parts: &[NetworkPart], now: u64) {
        parts.iter().for_each(|part| self.schedules[*part as usize].plan(now + SERVICE_SETTLE));
    }

    /// Schedules an update of the routes. Its cost grows with the cluster, so the delay grows too: one millisecond for each node.
    pub(crate) fn schedule_routes(&mut self, cache: &ObjectCache, now: u64) {
        let delay = (cache.routes().len() as u64).clamp(SERVICE_SETTLE, ROUTES_SETTLE_MAX);
        self.schedules[NetworkPart::Routes as usize].plan(now + delay);
    }

    pub(crate) fn next_update(&self) -> Option<u64> {
        self.schedules.iter().filter_map(UpdateSchedule::next_due).min()
    }

    /// Returns a part whose update is due, and marks the update as running.
    pub(crate) fn begin_due(&mut self, now: u64) -> Option<NetworkPart> {
        NetworkPart::ALL.into_iter().find(|part| self.schedules[*part as usize].begin(now))
    }

    /// Takes the part's inputs from the cache, and returns the call that applies them. `range` is the node's podCIDR.
    pub(crate) fn update(
        &mut self,
        part: NetworkPart,
        cache: &ObjectCache,
        range: Option<Cidr>,
        domain: &str,
    ) -> BoxFuture<'static, Result<Option<String>, String>> {
        let list = |resource| -> Vec<Value> { cache.list(resource).cloned().collect() };
        let interfaces = self.interfaces.clone();
        match part {
            NetworkPart::Routes => {
                let others: Vec<Route> = cache.routes().collect();
                let on_host = others.iter().filter(|route| Some(route.address) == self.host_ip);
                let on_host = on_host.map(|route| route.range).collect();
                if std::mem::replace(&mut self.ranges_on_host, on_host) != self.ranges_on_host {
                    self.schedules[NetworkPart::Services as usize].plan(0);
                }
                Box::pin(async move {
                    // Another program may have flushed the nftables rules.
                    interfaces.services.restore().await?;
                    if let Some(network) = &interfaces.network {
                        network.restore().await?;
                    }
                    interfaces.routes.apply(&DesiredRoutes { own: range, others }).await
                })
            }
            NetworkPart::Services => {
                let (services, slices) = (list("services"), list(ENDPOINT_SLICES));
                let ranges: Vec<Cidr> = range.iter().chain(&self.ranges_on_host).copied().collect();
                Box::pin(async move {
                    interfaces.services.set_pod_ranges(&ranges);
                    interfaces.services.apply(&services, &slices).await.map(|()| None)
                })
            }
            NetworkPart::Dns => {
                let (services, slices) = (list("services"), list(ENDPOINT_SLICES));
                let settings = cache.get(&dns_config_key()).cloned();
                let input = DnsInputs { domain: domain.to_owned(), range, services, slices, settings };
                Box::pin(async move { interfaces.names.apply(&input).await })
            }
        }
    }

    /// Records the result of an update. Returns whether the part's problem has changed.
    pub(crate) fn finish(&mut self, part: NetworkPart, result: Result<Option<String>, String>, now: u64) -> bool {
        let schedule = &mut self.schedules[part as usize];
        let changed = schedule.end(result, now);
        part.resync_period().into_iter().for_each(|period| schedule.plan(now + period));
        let part = part.name();
        match &schedule.problem {
            _ if !changed => {}
            Some(NetworkProblem { failed: true, message }) => {
                tracing::warn!(part, error = message, "network update failed; will retry with back-off");
            }
            Some(NetworkProblem { message, .. }) => {
                tracing::warn!(part, error = message, "network update was applied, but the network is impaired");
            }
            None => tracing::info!(part, "network update was applied; the earlier problem is resolved"),
        }
        changed
    }

    pub(crate) fn problem(&self, part: NetworkPart) -> Option<&NetworkProblem> {
        self.schedules[part as usize].problem.as_ref()
    }
}

/// The ConfigMap with stub domains and upstream DNS servers.
pub(crate) fn dns_config_key() -> ObjectKey {
    ObjectKey::new("configmaps", "kube-system", "kube-dns")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NetworkPart {
    Routes,
    Services,
    Dns,
}

impl NetworkPart {
    pub(crate) const ALL: [Self; 3] = [Self::Routes, Self::Services, Self::Dns];

    /// The Node condition that is true while this part cannot be applied. Services have none.
    pub(crate) fn condition(self) -> Option<&'static str> {
        match self {
            Self::Services => None,
            // Kubernetes' own condition, whose taint keeps new pods off the node.
            Self::Routes => Some("NetworkUnavailable"),
            Self::Dns => Some("DNSUnavailable"),
        }
    }

    /// The condition's message while this part is healthy.
    pub(crate) fn healthy_message(self) -> &'static str {
        match self {
            Self::Services => "Services are reachable",
            Self::Routes => "pods of other nodes are reachable",
            Self::Dns => "names of Services resolve",
        }
    }

    /// The reason of Events about this part.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Services => "ServicesImpaired",
            Self::Routes => "NetworkImpaired",
            Self::Dns => "DNSImpaired",
        }
    }

    /// Milliseconds after which the part is applied again without a change, because other programs may have modified
    /// it.
    pub(crate) fn resync_period(self) -> Option<u64> {
        (self == Self::Routes).then_some(ROUTES_EVERY)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Services => "services",
            Self::Routes => "routes",
            Self::Dns => "dns",
        }
    }
}

/// A problem with one part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NetworkProblem {
    /// True: the update failed. False: it was applied, but the part is impaired.
    pub(crate) failed: bool,
    pub(crate) message: String,
}

/// The update schedule of one part.
#[derive(Debug, Default)]
struct UpdateSchedule {
    /// The time of the next update.
    at: Option<u64>,
    running: bool,
    /// Consecutive failures.
    failures: u32,
    problem: Option<NetworkProblem>,
}

impl UpdateSchedule {
    /// Schedules an update for `at`, unless an earlier one is scheduled.
    fn plan(&mut self, at: u64) {
        self.at = Some(self.at.map_or(at, |planned| planned.min(at)));
    }

    /// The time of the next update; `None` while an update is running.
    fn next_due(&self) -> Option<u64> {
        self.at.filter(|_| !self.running)
    }

    /// Marks an update as running if one is due, and returns whether it did.
    fn begin(&mut self, now: u64) -> bool {
        let due = self.next_due().is_some_and(|at| at <= now);
        if due {
            (self.at, self.running) = (None, true);
        }
        due
    }

    /// Records the result of an update. Returns whether the problem has changed.
    fn end(&mut self, result: Result<Option<String>, String>, now: u64) -> bool {
        self.running = false;
        let problem = match result {
            Ok(problem) => {
                self.failures = 0;
                problem.map(|message| NetworkProblem { failed: false, message })
            }
            Err(message) => {
                self.plan(now + doubling(MAKE_WAIT_FIRST, MAKE_WAIT_MAX, self.failures));
                self.failures = self.failures.saturating_add(1);
                Some(NetworkProblem { failed: true, message })
            }
        };
        let changed = problem != self.problem;
        self.problem = problem;
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_write_at_a_time_and_failures_wait_longer_and_longer() {
        let mut schedule = UpdateSchedule::default();
        assert!(!schedule.begin(0), "nothing is planned");
        schedule.plan(5);
        schedule.plan(9);
        assert!(!schedule.begin(4) && schedule.begin(5));
        schedule.plan(6);
        assert_eq!((schedule.next_due(), schedule.begin(7)), (None, false), "one is under way");
        assert!(!schedule.end(Ok(None), 7) && schedule.begin(7));
        let mut now = 10;
        let mut pauses = Vec::new();
        for _ in 0..8 {
            schedule.end(Err("no".into()), now);
            let at = schedule.next_due().expect("it is tried again");
            pauses.push(at - now);
            now = at;
            assert!(schedule.begin(now));
        }
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]) && pauses[0] < pauses[7], "{pauses:?}");
        assert!(!schedule.end(Err("no".into()), now), "the same problem is no change");
        assert!(
            schedule.begin(now + MAKE_WAIT_MAX) && schedule.end(Ok(Some("slow".into())), now),
            "another problem is a change"
        );
        assert_eq!(
            (schedule.next_due(), schedule.problem),
            (None, Some(NetworkProblem { failed: false, message: "slow".into() }))
        );
    }
}
