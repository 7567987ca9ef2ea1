//! The scheduler: binds pending pods to nodes (upstream: kube-scheduler). It is pure: equal contexts give equal
//! decisions.
//!
//! All pending pods share one key, so at most one decision is in flight. Each scheduled pod is assumed on its node
//! before the next pod is considered, so the scheduler never overcommits a node.
//!
//! Each binding is a separate command, conditional on the pod's revision, and can fail alone. Therefore resources,
//! ports, anti-affinity and spreading count assumed pods, while required affinity counts only pods that are bound in
//! the view.
mod bind;
pub mod cluster;
pub mod limits;
mod plugins;
mod pod;
mod queue;
mod schedule_one;
mod topology;

use api::decision::Decision;
use api::object::key::Key;
use api::watch_event::WatchEvent;
use cluster::Cluster;
use store::context::Context;

/// The scheduler's name in the log.
pub const NAME: &str = "kube-scheduler";

/// The single key, which covers all pending pods.
#[must_use]
pub fn key() -> Key {
    Key::new("pods", "", "")
}

/// Returns the key if the event can make a pod schedulable.
#[must_use]
pub fn keys(event: &WatchEvent) -> Vec<Key> {
    let matters = match &*event.object.key.resource {
        "pods" => queue::affects_scheduling(event),
        "nodes" | "persistentvolumeclaims" => true,
        _ => false,
    };
    if matters { vec![key()] } else { Vec::new() }
}

/// Schedules the pending pods in O(pending pods x nodes).
///
/// `cache` may be empty, or come from any view of any cluster. It never affects the decision; it only saves decoding
/// unchanged objects. Afterwards it matches the context's view.
#[must_use]
pub fn decide(Context { view, now, .. }: Context<'_>, cache: &mut Cluster) -> Decision {
    // A panic must leave the cache empty, not half updated.
    let mut cluster = std::mem::take(cache);
    cluster.update(view);
    let decision = queue::decide(&mut cluster, view, now);
    *cache = cluster;
    decision
}
